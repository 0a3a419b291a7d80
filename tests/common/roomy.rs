//! Temporary directories for tests that expect a healthy cluster.

use std::{env, path::Path};

use storage::disk;
use tempfile::TempDir;

/// Creates a temporary directory that a broker does not warn of, even if this machine's disk is nearly full.
///
/// The warning begins at a tenth of free space, and other tests fill the same disk meanwhile.
pub(crate) fn roomy_dir() -> TempDir {
    let has_room = |path: &&Path| disk::real().space(path).is_ok_and(|it| it.total / 5 < it.usable);
    let usual = env::temp_dir();
    let parent = [&usual, Path::new("/dev/shm")].into_iter().find(has_room);
    tempfile::tempdir_in(parent.unwrap_or(&usual)).expect("a temporary directory")
}

//! Calls on a log directory that is not open.

use std::{io, path::Path};

use uuid::Uuid;

use super::{GIVEN_ID, LOCK, META, group_commit::FILES};
use crate::{
    checkpoint,
    disk::Disk,
    error::Error,
    files::read_small,
    properties::{self, NodeIdentity},
};

/// Creates a log directory and its parents, unless it exists.
pub fn create(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    match disk.size(path) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => (),
        _ => return Ok(()),
    }
    let parent = path.parent().filter(|it| !it.is_empty()).unwrap_or(Path::new("."));
    if parent != path {
        create(disk, parent)?;
    }
    // Without the sync, a power cut can remove the directory with all that was synced in it.
    let created = disk.create_dir(path).and_then(|()| match disk.sync_dir(parent) {
        // The sync is skipped if the parent is not readable, because it cannot be opened then.
        Err(err) if err.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    });
    created.map_err(|source| Error::Io { op: "create", path: path.to_owned(), source })
}

/// Whether another process has locked the log directory at `path`.
pub fn is_in_use(disk: &dyn Disk, path: &Path) -> bool {
    let path = path.join(LOCK);
    // The file's existence is checked first, because taking the lock would create a missing lock file.
    disk.size(&path).is_ok()
        && disk.lock(&path).is_err_and(|err| err.kind() == io::ErrorKind::WouldBlock)
}

/// Whether the log directory at `path` may have records that only [`Directory::open`](super::Directory::open) puts into its segments.
pub fn has_journal(disk: &dyn Disk, path: &Path) -> bool {
    FILES.iter().any(|name| disk.size(&path.join(name)).is_ok())
}

/// Formats the log directory at `path` with this `directory.id`. It must exist, and must not be formatted yet.
pub fn format(
    disk: &dyn Disk,
    path: &Path,
    identity: &NodeIdentity,
    id: Uuid,
    now: i64,
) -> Result<(), Error> {
    let meta = properties::render_meta(identity, id, now);
    for (name, content) in [(GIVEN_ID, ""), (META, &meta)] {
        let path = path.join(name);
        checkpoint::replace(disk, &path, content.as_bytes()).map_err(|source| Error::Io {
            op: "write",
            path,
            source,
        })?;
    }
    Ok(())
}

/// Whether the log directory at `path` has a `meta.properties` whose content never reached the disk.
pub fn has_blank_meta(disk: &dyn Disk, path: &Path) -> bool {
    read_meta(disk, path).is_ok_and(|it| it.is_some_and(|it| properties::is_blank(&it)))
}

/// Reads the cluster id of the log directory at `path`, if the directory exists and belongs to a cluster.
pub fn cluster_id(disk: &dyn Disk, path: &Path) -> Result<Option<String>, Error> {
    Ok(read_meta(disk, path)?.and_then(|meta| properties::cluster_id(&meta)))
}

/// Reads the `directory.id` of the log directory at `path`, if it is formatted and has a valid one. Takes no lock.
pub fn id(disk: &dyn Disk, path: &Path) -> Result<Option<Uuid>, Error> {
    Ok(read_meta(disk, path)?.and_then(|meta| properties::directory_id(&meta)))
}

/// Reads the node id of the log directory at `path`. A read error also gives `None`, and is reported when the directory is opened.
pub fn node_id(disk: &dyn Disk, path: &Path) -> Option<i32> {
    properties::node_id(&read_meta(disk, path).ok()??)
}

fn read_meta(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let path = path.join(META);
    read_small(disk, &path).map_err(|source| Error::Io { op: "read", path, source })
}

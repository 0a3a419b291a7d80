//! The location of the index of remote segments: a log directory that can hold it, or else memory.
//!
//! The index is a cache, so its disk never stops the broker. Local retention needs the index in order to free a full disk.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use tiered::{index::RemoteIndex, metadata::TOPIC};
use tracing::{info, warn};

use super::{Error, INDEX_DIR, Result, Tiering};

/// An index that fails twice within this time leaves its disk, and stays in memory for at least this time.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct IndexHome {
    /// The log directory that has the index, or that had it last.
    log_dir: PathBuf,
    damaged_at: Option<Instant>,
    /// When a disk that accepts writes last failed to hold the index.
    given_up_at: Option<Instant>,
}

impl IndexHome {
    pub(super) fn new(log_dir: &Path) -> Self {
        Self { log_dir: log_dir.to_owned(), damaged_at: None, given_up_at: None }
    }

    /// Returns an empty index in the place of `old`, or an error if that place keeps failing. Blocks.
    fn rebuild(&mut self, old: &RemoteIndex) -> Result<RemoteIndex> {
        let fails_again = old.is_damaged() && is_recent(self.damaged_at.replace(Instant::now()));
        let new = old.rebuild()?;
        if fails_again {
            self.given_up_at = Some(Instant::now());
            return Err(Error::Unavailable(format!(
                "the index of remote segments keeps failing in {}",
                self.log_dir.display()
            )));
        }
        Ok(new)
    }
}

/// Opens the index in `log_dir`, or else in memory. Blocks.
pub(super) fn open(log_dir: &Path) -> Result<RemoteIndex> {
    RemoteIndex::open(&log_dir.join(INDEX_DIR)).or_else(|err| in_memory(log_dir, &err.into()))
}

impl Tiering {
    /// Replaces `old` with an empty index, unless another task has done so.
    pub(super) async fn rebuild(&self, old: Arc<RemoteIndex>) {
        let remote = Arc::clone(&self.remote);
        let directories = self.host.partitions().directories().to_vec();
        let rebuilt = self.blocking(move || {
            let mut home = remote.index_home.lock();
            if !Arc::ptr_eq(&remote.index(), &old) {
                return Ok(());
            }
            let mut new = home.rebuild(&old);
            // The index's disk may have failed, and the partitions on the other disks need an index.
            for other in directories.iter().filter(|it| !it.is_offline()) {
                if new.is_err()
                    && other.path() != home.log_dir
                    && let Ok(index) = RemoteIndex::open(&other.path().join(INDEX_DIR))
                {
                    other.path().clone_into(&mut home.log_dir);
                    new = Ok(index);
                }
            }
            let new = new.or_else(|err| in_memory(&home.log_dir, &err))?;
            remote.index.store(Arc::new(new.into()));
            Ok(())
        });
        if let Err(err) = rebuilt.await {
            self.report("replace the index of remote segments", TOPIC, 0, &err);
        }
    }

    /// Replaces an index in memory with one in a log directory, if one has room.
    pub(super) async fn move_index_to_disk(&self) {
        if !self.remote.index().is_in_memory() {
            return;
        }
        let remote = Arc::clone(&self.remote);
        let directories = self.host.partitions().directories().to_vec();
        let moved = self.blocking(move || {
            let mut home = remote.index_home.lock();
            let old = remote.index();
            if is_recent(home.given_up_at) {
                return Ok(());
            }
            let mut online = directories.iter().filter(|it| !it.is_offline());
            let fitting =
                online.find(|it| old.is_in_memory() && old.fits_into(&it.path().join(INDEX_DIR)));
            let Some(log_dir) = fitting.map(|it| it.path()) else {
                return Ok(());
            };
            let new = RemoteIndex::open(&log_dir.join(INDEX_DIR));
            let new = new.inspect_err(|_| home.given_up_at = Some(Instant::now()))?;
            // A task that still has the old index must fail, because no record is applied to that any more.
            old.close()?;
            remote.index.store(Arc::new(new.into()));
            log_dir.clone_into(&mut home.log_dir);
            info!(dir = %log_dir.display(), "the index of remote segments is on a disk again");
            Ok(())
        });
        if let Err(err) = moved.await {
            self.report("move the index of remote segments to a disk", TOPIC, 0, &err);
        }
    }
}

fn in_memory(log_dir: &Path, cause: &Error) -> Result<RemoteIndex> {
    let index = RemoteIndex::in_memory(&log_dir.join(INDEX_DIR))?;
    warn!("{cause}. It is kept in memory until a log directory can hold it");
    Ok(index)
}

fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|it| it.elapsed() < FAILURE_PAUSE)
}

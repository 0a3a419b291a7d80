//! The place of the index of remote segments: a log directory that can hold it, or else memory.
//!
//! The index is a cache, so its disk never stops the broker. Local retention needs the index in order to free a full disk.

use std::{path::Path, sync::Arc};

use tiered::{
    index::{self, Index},
    metadata::TOPIC,
};
use tracing::{info, warn};

use super::{Error, INDEX_DIR, Tiering};
use crate::process::lock;

const LOG: &str = "sordini::broker::tiering";

/// Opens the index in `log_dir`, or else in memory. Blocks.
pub(super) fn open(log_dir: &Path) -> Result<Index, Error> {
    Index::open(&log_dir.join(INDEX_DIR)).or_else(|err| in_memory(log_dir, &err))
}

impl Tiering {
    /// Replaces `old` with an empty index, unless another task has done so.
    pub(super) async fn rebuild(&self, old: Arc<Index>) {
        let remote = Arc::clone(&self.remote);
        let directories = self.host.partitions().directories().to_vec();
        let rebuilt = self.blocking(move || {
            let mut home = lock(&remote.index_home);
            if !Arc::ptr_eq(&remote.index(), &old) {
                return Ok(());
            }
            let mut new = old.rebuild();
            // Its disk may have failed, and the partitions on the others need an index.
            for other in directories.iter().filter(|it| !it.is_offline()) {
                if new.is_err()
                    && other.path() != *home
                    && let Ok(index) = Index::open(&other.path().join(INDEX_DIR))
                {
                    other.path().clone_into(&mut home);
                    new = Ok(index);
                }
            }
            let new = new.or_else(|err| in_memory(&home, &err))?;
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
            let mut home = lock(&remote.index_home);
            let old = remote.index();
            let mut online = directories.iter().filter(|it| !it.is_offline());
            let fitting = online.find(|it| old.is_in_memory() && old.fits_into(&it.path().join(INDEX_DIR)));
            let Some(log_dir) = fitting.map(|it| it.path()) else {
                return Ok(());
            };
            let new = Index::open(&log_dir.join(INDEX_DIR))?;
            // A task that still has the old index must fail, because no record is applied to that any more.
            old.close()?;
            remote.index.store(Arc::new(new.into()));
            log_dir.clone_into(&mut home);
            info!(target: LOG, dir = %log_dir.display(), "the index of remote segments is on a disk again");
            Ok(())
        });
        if let Err(err) = moved.await {
            self.report(
                "move the index of remote segments to a disk",
                TOPIC,
                0,
                &err,
            );
        }
    }
}

fn in_memory(log_dir: &Path, cause: &index::Error) -> Result<Index, Error> {
    let index = Index::in_memory(&log_dir.join(INDEX_DIR))?;
    warn!(target: LOG, "{cause}. It is kept in memory until a log directory can hold it");
    Ok(index)
}

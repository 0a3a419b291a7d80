//! The renamed logs of deleted replicas, which wait for the removal of their files.
//!
//! The list has a lock of its own, which is never held across a file system call. A removal therefore waits neither for an image
//! that is being applied, nor for another directory.

use std::sync::Arc;

use storage::directory::Directory;
use tracing::{error, warn};

use super::Partitions;
use crate::mutex::lock;

/// A renamed log.
pub(super) struct Doomed {
    /// When it was deleted (ms).
    pub(super) since: i64,
    /// When its files may go (ms).
    pub(super) at: i64,
    pub(super) directory: Arc<Directory>,
    pub(super) name: String,
}

impl Doomed {
    pub(super) fn new(directory: &Arc<Directory>, name: String, now: i64, delay_ms: i64) -> Self {
        Self {
            since: now,
            at: now.saturating_add(delay_ms),
            directory: Arc::clone(directory),
            name,
        }
    }

    fn is_in(&self, directory: &Arc<Directory>) -> bool {
        Arc::ptr_eq(&self.directory, directory)
    }
}

impl Partitions {
    /// Removes the files of deleted logs whose time has come. Blocks.
    pub fn remove_doomed(&self, now: i64) {
        for directory in &self.directories {
            self.remove_doomed_in(directory, now);
        }
    }

    /// [`Self::remove_doomed`] for one directory. Blocks.
    #[doc(hidden)]
    pub fn remove_doomed_in(&self, directory: &Arc<Directory>, now: i64) {
        let is_due = |it: &mut Doomed| it.is_in(directory) && it.at <= now;
        let due: Vec<Doomed> = lock(&self.doomed).extract_if(.., is_due).collect();
        remove(directory, &due);
    }

    /// Frees space: removes the files of the oldest deleted topic or moved replica in `directory`, before its time. Returns `false`
    /// if there is none. Blocks.
    #[doc(hidden)]
    pub fn remove_oldest_deleted(&self, directory: &Arc<Directory>) -> bool {
        let oldest: Vec<Doomed> = {
            let mut doomed = lock(&self.doomed);
            let here = doomed.iter().filter(|it| it.is_in(directory));
            let Some(since) = here.map(|it| it.since).min() else {
                return false;
            };
            let is_oldest = |it: &mut Doomed| it.is_in(directory) && it.since == since;
            doomed.extract_if(.., is_oldest).collect()
        };
        let (dir, first) = (directory.path().display(), &oldest[0].name);
        warn!(%dir, first, logs = oldest.len(), "the disk is nearly full, so the oldest deleted logs are removed early");
        remove(directory, &oldest);
        true
    }

    pub(super) fn doom(&self, logs: impl IntoIterator<Item = Doomed>) {
        lock(&self.doomed).extend(logs);
    }
}

fn remove(directory: &Directory, logs: &[Doomed]) {
    if logs.is_empty() {
        return;
    }
    if let Err(err) = directory.sync_names() {
        return error!(%err, "cannot remove deleted logs");
    }
    for Doomed { name, .. } in logs {
        if let Err(err) = directory.remove(name) {
            error!(name, %err, "cannot remove a deleted log");
        }
    }
}

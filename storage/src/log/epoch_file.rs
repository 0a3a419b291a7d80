//! The file `leader-epoch-checkpoint`, which has the leader epochs of a log's view.

use std::{io, path::Path};

use super::Log;
use crate::{
    checkpoint,
    disk::Disk,
    error::Error,
    lock_order::{RankedMutex, ranks},
    recovery::EPOCHS_FILE,
};

#[derive(Debug, Default)]
pub(super) struct EpochFile {
    /// An append and a flush may both replace the file. Without the lock they would share its temporary file, and older epochs could
    /// replace newer ones.
    lock: RankedMutex<(), { ranks::EPOCH_FILE }>,
}

impl EpochFile {
    /// Replaces the file so that it survives a crash of the process, but not a power cut.
    pub(super) fn write(&self, log: &Log) -> Result<(), Error> {
        self.replace(log, checkpoint::replace_unsynced)
    }

    /// Replaces the file durably, which also syncs the log's folder.
    pub(super) fn write_and_sync(&self, log: &Log) -> Result<(), Error> {
        self.replace(log, checkpoint::replace)
    }

    fn replace(
        &self,
        log: &Log,
        replace: fn(&dyn Disk, &Path, &[u8]) -> io::Result<()>,
    ) -> Result<(), Error> {
        let _lock = self.lock.lock();
        let content = checkpoint::render_epochs(&log.epochs());
        log.folder
            .with_path("write", EPOCHS_FILE, |path| replace(log.folder.disk(), path, &content))
    }
}

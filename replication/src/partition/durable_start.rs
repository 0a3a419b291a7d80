//! Deleting records from the front of a partition's log.

use std::sync::{Arc, atomic::Ordering};

use super::{Error, Home, Partition, readers::Event};

/// A log start offset on its way into the checkpoint.
pub(super) struct PendingStart {
    home: Arc<Home>,
    offset: i64,
    truncations: u64,
}

/// Makes the log start offsets of these partitions durable, with one write for each log directory. Returns an outcome for each
/// partition, in their order. Waits for the disk.
pub fn checkpoint_start_offsets(partitions: &[Arc<Partition>]) -> Vec<Result<(), Error>> {
    let starts = Vec::from_iter(partitions.iter().map(|it| it.start_to_checkpoint()));
    let mut written = Vec::new();
    let outcomes = partitions.iter().zip(starts);
    let outcomes = outcomes.map(|(partition, start)| {
        let start = start?;
        let directory = &start.home.directory;
        if !written.contains(&directory.id()) {
            directory.checkpoint_start_offsets()?;
            written.push(directory.id());
        }
        partition.note_checkpointed(&start)
    });
    outcomes.collect()
}

impl Partition {
    /// Moves the log's start to `before` (-1: the high watermark), as DeleteRecords asks.
    /// Returns the new low watermark.
    pub fn delete_records(&self, before: i64) -> Result<i64, Error> {
        let _held = self.lock()?;
        self.check_leader()?;
        let high_watermark = self.high_watermark.get();
        let before = if before == -1 { high_watermark } else { before };
        let home = self.home.load();
        let log = &home.log;
        if before < 0 || high_watermark < before {
            return Err(Error::Storage(storage::error::Error::OffsetOutOfRange {
                offset: before,
                start: log.start_offset(),
                end: high_watermark,
            }));
        }
        log.delete_records(before)?;
        self.readers.notify(Event::Other);
        Ok(log.start_offset())
    }

    /// Deletes what retention allows. Returns how many segments were deleted. Waits for the disk.
    pub fn retain(&self, now: i64) -> Result<usize, storage::error::Error> {
        self.retain_copied(0, now)
    }

    /// As [`Self::retain`], for a partition whose records below `copied_end` are in remote storage.
    pub fn retain_copied(&self, copied_end: i64, now: i64) -> Result<usize, storage::error::Error> {
        let deleted = self.log().retain_copied(self.high_watermark(), copied_end, now)?;
        if 0 < deleted {
            self.readers.notify(Event::Other);
        }
        Ok(deleted)
    }

    pub(super) fn start_to_checkpoint(&self) -> Result<PendingStart, Error> {
        // Under the lock, the directory knows of every start offset that the log has.
        let _held = self.lock()?;
        let home = self.home.load_full();
        Ok(PendingStart {
            offset: home.log.start_offset(),
            truncations: home.log.truncations(),
            home,
        })
    }

    pub(super) fn note_checkpointed(&self, start: &PendingStart) -> Result<(), Error> {
        let _held = self.lock()?;
        // A truncation in the meantime may have written a lower start offset, also in a directory that the log has moved to.
        if Arc::ptr_eq(&start.home, &self.home.load())
            && start.home.log.truncations() == start.truncations
        {
            self.durable_start.store(start.offset, Ordering::Relaxed);
        }
        Ok(())
    }
}

//! The lock that keeps a log's segments in place, with the work that depends on it. Appends go on while it is held.

use parking_lot::MutexGuard;

use super::{Log, producer_snapshots::SnapshotFile};
use crate::{
    aborted::AbortedTxnCollector, error::Error, lock_order::RankedGuard, producers::ProducerTable,
    segment::Segment,
};

/// While this guard exists, no other thread takes a segment out of the log or removes the files of a deleted one.
pub(super) struct RemovalGuard<'a> {
    log: &'a Log,
    _lock: RankedGuard<MutexGuard<'a, ()>>,
}

impl<'a> RemovalGuard<'a> {
    #[track_caller]
    pub(super) fn lock(log: &'a Log) -> Self {
        Self { log, _lock: log.removal_lock.lock() }
    }

    /// Removes stale snapshots, and the deleted segments that are due. It needs the guard, because a compaction that has just looked at a
    /// segment must still find its files.
    pub(super) fn remove_due_files(&self, now: i64) -> Result<(), Error> {
        let mut writer = self.log.writer()?;
        let due = writer.deleted_mut().take_due(now);
        writer.unlock_and_remove_stale_snapshots()?;
        due.iter().try_for_each(|segment| segment.remove())
    }

    /// Writes the snapshot at a segment's base offset again if it is missing or damaged.
    pub(super) fn ensure_snapshot(&self, offset: i64, now: i64) -> Result<(), Error> {
        let folder = &self.log.folder;
        if SnapshotFile::new(folder, offset).read_valid()?.is_none() {
            let bytes = self.rebuild_snapshot(offset, now)?;
            self.log.writer()?.snapshots_mut().write(folder, offset, &bytes)?;
        }
        Ok(())
    }

    /// Computes a snapshot from the batches before `offset`.
    pub(super) fn rebuild_snapshot(&self, offset: i64, now: i64) -> Result<Vec<u8>, Error> {
        let mut earlier = self.log.writer()?.snapshots().before(offset);
        Ok(earlier.load(self.log, offset, now)?.encode())
    }

    /// Returns a collector of aborted transactions that starts with the transactions that are open at the segment's base offset.
    pub(super) fn aborted_txn_collector_at(
        &self,
        segment: &Segment,
        now: i64,
    ) -> Result<AbortedTxnCollector, Error> {
        let base_offset = segment.base_offset;
        let is_after_first = self.log.view().first_base_offset() < base_offset
            && self.log.view().segments().contains_key(&base_offset);
        if is_after_first && segment.has_aborted() {
            self.ensure_snapshot(base_offset, now)?;
        }
        let snapshot = SnapshotFile::new(&self.log.folder, base_offset).read_valid()?;
        let producers = snapshot.and_then(|bytes| ProducerTable::decode(&bytes).ok());
        Ok(AbortedTxnCollector::new(producers.unwrap_or_default()))
    }
}

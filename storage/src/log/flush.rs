//! Flushes, which make a log's own files survive a power cut. Appends go on while the disk syncs.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::MutexGuard;

use super::{Log, removal_guard::RemovalGuard};
use crate::{
    directory::Volume, error::Error, files::LogFolder, lock_order::RankedGuard, segment::Segment,
};

/// While this guard exists, no other thread flushes or truncates the log.
pub(super) struct FlushGuard<'a> {
    log: &'a Log,
    _lock: RankedGuard<MutexGuard<'a, ()>>,
}

/// The end of the log that a flush has made durable.
struct FlushedEnd {
    offset: i64,
    /// The segment that was active when the flush began, and its size then.
    segment: Arc<Segment>,
    size: u64,
}

impl<'a> FlushGuard<'a> {
    #[track_caller]
    pub(super) fn lock(log: &'a Log) -> Self {
        Self { log, _lock: log.flush_lock.lock() }
    }

    /// Syncs the files, and lets later appends use the journal. Returns the flushed offset.
    pub(super) fn flush(&self) -> Result<i64, Error> {
        let end = self.sync_files()?;
        // The flush has succeeded even if the log was deleted meanwhile.
        if let Ok(writer) = self.log.writer()
            && Arc::ptr_eq(&writer.active().segment, &end.segment)
        {
            self.log.journal_cursor.advance(&writer, end.size);
        }
        Ok(end.offset)
    }

    /// Makes the log independent of the journal until its next flush. The caller must hold no lock of the log that
    /// [ranks](crate::lock_order::ranks) after the flush lock.
    pub(super) fn leave_journal(&self) -> Result<(), Error> {
        let log = self.log;
        log.journal_cursor.exclude_until_flush(&log.writer()?);
        if log.is_in_journal() {
            self.sync_files()?;
            // This also waits for a commit in progress, which would raise the flushed offset after a truncation.
            log.folder.volume.revoke_entries(log)?;
            log.journal_cursor.note_revoked();
        }
        Ok(())
    }

    fn sync_files(&self) -> Result<FlushedEnd, Error> {
        let log = self.log;
        // The flush waits for retention, because it does not sync a segment that retention has just taken out of the log. The removal of
        // that segment must be on the disk first, or a power cut could bring it back.
        let no_removal = RemovalGuard::lock(log);
        let mut writer = log.writer()?;
        let end = FlushedEnd {
            offset: writer.next_offset(),
            segment: Arc::clone(&writer.active().segment),
            size: writer.active().size,
        };
        if log.view().recovery_point() == end.offset && !writer.unsynced().has_metadata_changes() {
            return Ok(end);
        }
        let work = writer.unsynced_mut().take();
        let bytes = log.unflushed.take();
        drop(writer);
        drop(no_removal);

        for segment in work.sealed_segments {
            self.sync_unless_deleted(&segment, |segment| segment.sync(true))?;
        }
        self.sync_unless_deleted(&end.segment, |segment| segment.sync(false))?;
        // Recovery does not read the batches below the flushed offset, so their epochs are written before that offset moves.
        if work.have_epochs_changed {
            log.epoch_file.write_and_sync(log)?;
        } else if work.has_folder_changed {
            log.folder.sync_dir()?;
        }
        if work.is_folder_new {
            sync_log_directory(&log.folder)?;
        }
        log.folder.volume.subtract_unflushed(bytes);

        let mut view = log.view_mut();
        view.advance_recovery_point(end.offset);
        let recovery_point = view.recovery_point();
        let offset = view.flushed_offset();
        drop(view);
        log.folder.volume.set_recovery_point(log, recovery_point);
        Ok(FlushedEnd { offset, ..end })
    }

    /// Syncs a segment, unless retention deletes it before or meanwhile.
    fn sync_unless_deleted(
        &self,
        segment: &Segment,
        sync: impl FnOnce(&Segment) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let is_deleted = || {
            let _no_removal = RemovalGuard::lock(self.log);
            !self.log.view().segments().contains_key(&segment.base_offset)
        };
        if is_deleted() {
            // Retention may have failed before the deletion was on the disk. The directory is then offline, and the flush must fail too.
            return self.log.folder.volume.check_online();
        }
        match sync(segment) {
            Err(Error::Gone { .. }) if is_deleted() => Ok(()),
            synced => synced,
        }
    }
}

/// The bytes that were appended since the last flush of the log's own files began. The directory keeps the sum over its logs.
///
/// While the log is in use, the count changes only under the writer's lock.
#[derive(Debug, Default)]
pub(super) struct UnflushedBytes(AtomicU64);

impl UnflushedBytes {
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, volume: &Volume, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        volume.add_unflushed(bytes);
    }

    pub(super) fn limit(&self, volume: &Volume, max_bytes: u64) {
        let excess = self.get().saturating_sub(max_bytes);
        self.0.fetch_sub(excess, Ordering::Relaxed);
        volume.subtract_unflushed(excess);
    }

    /// Resets the count, because the bytes need no flush any more.
    pub(super) fn discard(&self, volume: &Volume) {
        volume.subtract_unflushed(self.take());
    }

    /// Resets the count for a flush, and returns it. The directory's sum includes these bytes until the flush has ended.
    fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// Makes the name of the log's folder durable.
pub(super) fn sync_log_directory(folder: &LogFolder) -> Result<(), Error> {
    let root = &folder.volume.root;
    folder.volume.check_io("fsync", root, folder.disk().sync_dir(root))
}

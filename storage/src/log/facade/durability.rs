//! The methods that make records survive a power cut: flushes, group commit, and a clean stop.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use crate::{
    config::LogSettings,
    directory::CommitFrame,
    error::Error,
    log::{
        Log, flush::FlushGuard, journal_cursor::JournaledRecords, producer_snapshots::SnapshotFile,
        retention, writer::LogWriter,
    },
};

/// Flushes.
impl Log {
    /// Makes all records that were appended so far survive a power cut. Returns the flushed offset.
    pub fn flush(&self) -> Result<i64, Error> {
        FlushGuard::lock(self).flush()
    }

    /// Notes that the records below `end_offset` must be flushed, even if their writer does not wait for that any more.
    pub fn demand_flush(&self, end_offset: i64) {
        self.demanded_end.fetch_max(end_offset, Relaxed);
        self.expect_flushes();
    }

    /// The offset up to which a flush was demanded, or 0.
    pub fn demanded_end(&self) -> i64 {
        self.demanded_end.load(Relaxed)
    }

    /// Whether a demanded flush is still to be made.
    pub fn awaits_flush(&self) -> bool {
        self.flushed_offset() < self.demanded_end().min(self.end_offset())
    }

    /// Lets the log use the journal. A log that is never flushed is spared the journal's copy of each write.
    pub fn expect_flushes(&self) {
        if !self.settings.read().is_flushed_on_demand {
            let mut settings = self.settings.write();
            *settings =
                Arc::new(LogSettings { is_flushed_on_demand: true, ..(**settings).clone() });
            drop(settings);
            self.list_as_pending_if_flush_policy();
        }
    }

    /// Whether `flush.messages` or `flush.ms` requires a flush.
    pub fn flush_due(&self, now: i64) -> bool {
        let settings = self.settings();
        if settings.flush_messages == i64::MAX && settings.flush_ms == i64::MAX {
            return false;
        }
        let view = self.view();
        let unflushed_count = view.end_offset() - view.flushed_offset();
        drop(view);
        if unflushed_count == 0 {
            return false;
        }
        if unflushed_count >= settings.flush_messages {
            return true;
        }
        let oldest_ms = LogWriter::lock_unchecked(self).unsynced().oldest_append_ms();
        oldest_ms.is_some_and(|oldest_ms| now.saturating_sub(oldest_ms) >= settings.flush_ms)
    }

    /// The bytes that were appended since the last flush of the log's own files began.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.unflushed.get()
    }

    /// Whether a flush would have to wait for another thread. The bytes that the other thread syncs no longer count as unflushed.
    pub(crate) fn is_flushing(&self) -> bool {
        self.flush_lock.try_lock().is_none()
    }

    /// Makes the producer state durable up to the start offset, which may then go into its checkpoint.
    pub(crate) fn sync_start_offset(&self) -> Result<(), Error> {
        retention::sync_start_offset(self)
    }

    /// Puts the log back on its directory's list of pending logs if it still has a flush or a removal of files ahead, and returns whether
    /// it has. The caller has taken it off that list.
    pub(crate) fn relist_if_pending(&self) -> bool {
        self.writer().is_ok_and(|mut writer| writer.relist_if_pending())
    }
}

/// Group commit.
impl Log {
    /// Adds the bytes that are not durable yet to a frame. Returns `None` if the log's own files must be flushed instead.
    pub(crate) fn copy_to_journal(
        &self,
        frame: &mut CommitFrame,
        frame_bytes_max: u64,
        generation: u64,
    ) -> Option<JournaledRecords> {
        self.journal_cursor.copy_to_frame(self, frame, frame_bytes_max, generation)
    }

    /// Records that the commit with the records below `end_offset` is on the disk.
    pub(crate) fn note_journaled(&self, end_offset: i64) {
        self.view_mut().advance_flushed_offset(end_offset);
    }

    /// Whether a replay of the journal could write to this log.
    pub(crate) fn is_in_journal(&self) -> bool {
        self.folder.volume.is_generation_live(self.journal_cursor.generation())
    }

    /// Makes the log independent of the journal until its next flush.
    pub(crate) fn leave_journal(&self) -> Result<(), Error> {
        FlushGuard::lock(self).leave_journal()
    }
}

/// A clean stop. A directory does not call [`Log::close`]: it runs each step for all its logs before the next, so that they share one sync.
impl Log {
    /// Seals the active segment, snapshots any loaded producer state, and syncs the files, so that the next start has nothing to recover.
    /// No append may follow.
    pub fn close(&self) -> Result<(), Error> {
        if self.complete_files()? {
            self.sync_files()?;
        }
        self.mark_closed();
        Ok(())
    }

    /// Seals the active segment and snapshots any loaded producer state. Does nothing and returns `false` if no file has changed since the
    /// log was opened.
    pub(crate) fn complete_files(&self) -> Result<bool, Error> {
        self.writer()?.complete_files()
    }

    /// Makes the completed files durable, one by one.
    pub(crate) fn sync_files(&self) -> Result<(), Error> {
        SnapshotFile::new(&self.folder, self.flush()?).sync()?;
        let active = Arc::clone(&self.writer()?.active().segment);
        active.sync(true)
    }

    /// Records that the whole log is on the disk, by its own syncs or by one of the file system.
    pub(crate) fn mark_closed(&self) {
        let mut view = self.view_mut();
        view.close();
        let end_offset = view.end_offset();
        drop(view);
        self.unflushed.discard(&self.folder.volume);
        self.folder.volume.set_recovery_point(self, end_offset);
    }
}

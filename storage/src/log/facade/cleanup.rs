//! The methods by which records leave the disk: retention, truncation, compaction and tiered storage.

use std::{path::PathBuf, sync::atomic::Ordering};

use parking_lot::MutexGuard;

use crate::{
    compaction::{CompactionSettings, CompactionStats, DirtyRange, PaceCallback},
    error::Error,
    log::{
        LocalSegment, Log, LogState, PostponedSegment, SegmentFiles,
        compaction_pass::CompactionPass,
        removal_guard::RemovalGuard,
        retention::{self, RetentionPass},
        tiered::TieredLog,
        truncation::Truncation,
        writer::LogWriter,
    },
    producers::ProducerTable,
};

/// Retention.
impl Log {
    /// Raises the start offset to `before`, and returns the start offset. The next [`Self::retain`] deletes the segments below it.
    pub fn delete_records(&self, before: i64) -> Result<i64, Error> {
        retention::delete_records(self, before)
    }

    /// Deletes the segments that are past their retention, and removes the files of earlier deletions. Returns the number of deleted
    /// segments. It waits for the disk, and appends go on meanwhile.
    pub fn retain(&self, high_watermark: i64, now: i64) -> Result<usize, Error> {
        self.retain_copied(high_watermark, 0, now)
    }

    /// Works like [`Self::retain`], for a log whose records below `uploaded_end` are in remote storage. A tiered log deletes only such
    /// records, by its local retention, and its start offset stays.
    pub fn retain_copied(
        &self,
        high_watermark: i64,
        uploaded_end: i64,
        now: i64,
    ) -> Result<usize, Error> {
        RetentionPass::run(self, high_watermark, uploaded_end, now)
    }

    /// Lets retention delete the records of a mirrored log below `offset`, because its source no longer has them.
    pub fn note_source_start(&self, offset: i64) {
        self.source_start_offset.store(offset, Ordering::Relaxed);
    }

    /// Returns the offset from which on retention must keep all records.
    ///
    /// A mirrored log keeps the records that its source still has, because its own settings may be out of date. Only the leader learns the
    /// source's start, and the followers take the leader's.
    pub fn retention_boundary(&self, high_watermark: i64) -> i64 {
        if !self.settings().is_mirrored {
            return high_watermark;
        }
        let source_start = self.source_start_offset.load(Ordering::Relaxed);
        high_watermark.min(source_start.max(self.start_offset()))
    }

    /// Removes stale snapshots, and the files of the segments that were deleted more than `file.delete.delay.ms` ago. Call it
    /// periodically: it costs nothing if there are none.
    pub fn remove_deleted(&self, now: i64) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let has_due_segments = writer.deleted_mut().has_due(now);
        writer.unlock_and_remove_stale_snapshots()?;
        if has_due_segments {
            RemovalGuard::lock(self).remove_due_files(now)?;
        }
        Ok(())
    }

    /// Returns the oldest segment if a timestamp in the future postpones its retention. No newer segment can be deleted for its age before
    /// it. Each segment is returned only once.
    pub fn take_postponed_segment(&self, now: i64) -> Result<Option<PostponedSegment>, Error> {
        self.postponement.take(self, now)
    }
}

/// Truncation.
impl Log {
    /// Truncates the log so that it ends at `to`, and returns the log end offset.
    ///
    /// If `to` is inside a batch, the log ends before that batch. If the records there are damaged, it ends before the damage. If `to` is
    /// below the local part of a tiered log, the log ends at its start offset.
    pub fn truncate(&self, to: i64, now: i64) -> Result<i64, Error> {
        Truncation::new(self, now).truncate_to(to)
    }

    /// Copies the bytes that a truncation to `to` takes from the segment in which the log will go on. Returns the copy, which lies beside
    /// the log until retention removes it. This can take seconds, and holds up nothing else.
    pub fn copy_before_cut(&self, to: i64, now: i64) -> Result<Option<PathBuf>, Error> {
        Truncation::new(self, now).copy_partial_segment(to)
    }

    /// Truncates like [`Self::truncate`], but keeps the segments that leave the log, by renaming them to `.cut` files. Returns their paths
    /// too.
    pub fn truncate_and_keep(&self, to: i64, now: i64) -> Result<(i64, Vec<PathBuf>), Error> {
        let mut truncation = Truncation::keeping_segments(self, now);
        let end_offset = truncation.truncate_to(to)?;
        Ok((end_offset, truncation.into_kept_paths()))
    }

    /// Deletes all records, so that the next batch gets the offset `new_start`. A follower does this when the leader's log starts after
    /// its own end.
    pub fn truncate_fully(&self, new_start: i64, now: i64) -> Result<(), Error> {
        self.truncate_fully_with_producers(new_start, ProducerTable::default(), now)
    }

    /// Works like [`Self::truncate_fully`], for a log that will copy another one from `new_start` on. `original` is the other log's
    /// producer state at `new_start` or later. This log takes from it what it says about the batches before `new_start`.
    pub fn truncate_fully_with_producers(
        &self,
        new_start: i64,
        original: ProducerTable,
        now: i64,
    ) -> Result<(), Error> {
        let _segments = self.lock_segments_outside_journal()?;
        let mut writer = self.writer()?;
        Truncation::new(self, now).reset_to(
            &mut writer,
            new_start,
            &original.state_before(new_start),
        )
    }

    /// A count that rises with each truncation since the log was opened. A caller that copies the log compares it before and after.
    pub fn truncation_count(&self) -> u64 {
        LogWriter::lock_unchecked(self).truncation_count()
    }
}

/// Compaction.
impl Log {
    /// Returns the part of the log that is to be compacted. `cleaned` is the offset at which the last compaction ended.
    pub fn dirty_range(
        &self,
        cleaned: Option<i64>,
        high_watermark: i64,
        now: i64,
    ) -> Result<DirtyRange, Error> {
        CompactionPass::find_dirty(self, cleaned, high_watermark, now)
    }

    /// Compacts the part that [`Self::dirty_range`] has found, and checkpoints the progress. It blocks for long, so it must not run on a
    /// thread that serves connections. It does nothing during another compaction, or while a guard of [`Self::keep_from_compaction`]
    /// exists.
    ///
    /// An error other than [`Error::Io`] and [`Error::Offline`] says that this log cannot be compacted as it is. The log is unchanged from
    /// the place of the error on.
    pub fn compact(
        &self,
        dirty: &DirtyRange,
        settings: &CompactionSettings,
        now: i64,
        pace: PaceCallback<'_>,
    ) -> Result<CompactionStats, Error> {
        CompactionPass::run(self, dirty, settings, now, pace)
    }

    /// Rolls the active segment if its first record is older than `max.compaction.lag.ms`. Otherwise only the next write would.
    pub fn roll_if_overdue(&self, now: i64) -> Result<(), Error> {
        let settings = self.settings();
        if settings.max_compaction_lag_ms == i64::MAX {
            return Ok(());
        }
        let mut writer = self.writer()?;
        if writer.active_mut().is_overdue(settings.max_compaction_lag_ms, now)? {
            writer.roll(writer.next_offset(), &settings, now)?;
        }
        Ok(())
    }

    /// Waits for a compaction in progress, and excludes others. A caller that copies the log needs this, or its copy could have a record
    /// from before a compaction and lack the tombstone that the compaction has dropped.
    pub fn keep_from_compaction(&self) -> MutexGuard<'_, ()> {
        self.compaction.lock()
    }

    /// Discards the result of a compaction in progress, and of all later ones, so that the log keeps its size.
    pub fn end_compaction(&self) {
        self.compaction.end(&RemovalGuard::lock(self));
    }
}

impl Log {
    /// Sets whether later compactions keep tombstones and markers beyond `delete.retention.ms`.
    pub fn set_keeps_tombstones(&self, keeps: bool) {
        self.compaction.set_keeps_tombstones(keeps);
    }
}

/// Tiered storage.
impl Log {
    /// Returns the segment that holds `offset`, and all later ones. The last is the active one. May wait for the disk.
    pub fn local_segments(&self, offset: i64) -> Result<Vec<LocalSegment>, Error> {
        TieredLog::new(self).local_segments(offset)
    }

    /// Returns when the segment was last written, in ms since the epoch. Fails with [`Error::Gone`] if the log no longer has it.
    pub fn modified(&self, local: &LocalSegment) -> Result<i64, Error> {
        TieredLog::new(self).segment(local)?.modified()
    }

    /// Returns the files of a sealed segment. Waits for the disk. Fails with [`Error::Gone`] if the log no longer has the segment.
    pub fn segment_files(&self, local: &LocalSegment, now: i64) -> Result<SegmentFiles, Error> {
        TieredLog::new(self).segment_files(local, now)
    }

    /// Returns the state at the base offset of a segment. A missing or damaged snapshot is rebuilt from the batches before it.
    pub fn state_at(&self, offset: i64, now: i64) -> Result<LogState, Error> {
        TieredLog::new(self).state_at(offset, now)
    }

    /// Deletes all records of a tiered log. It then starts at `start_offset`, and its local part at `state.offset`. After a crash
    /// it is either whole, or has no records and ends at `start_offset`.
    ///
    /// # Errors
    /// [`Error::InvalidRecord`] if the state cannot be used. Nothing has changed then.
    pub fn begin_at(&self, start_offset: i64, state: &LogState, now: i64) -> Result<(), Error> {
        TieredLog::new(self).begin_at(start_offset, state, now)
    }

    /// Adds leader epochs that lie before the known ones, after the loss of `leader-epoch-checkpoint`. `earlier` is in ascending order.
    pub fn prepend_epochs(&self, earlier: &[(i32, i64)]) -> Result<(), Error> {
        TieredLog::new(self).prepend_epochs(earlier)
    }
}

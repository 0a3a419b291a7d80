//! The deletion of a log's oldest records, by DeleteRecords and by retention. The rules are in [`crate::retention`].
//!
//! Retention does its disk I/O without the writer's lock, because holding that lock would stall the whole partition. That is safe because
//! sealed segments do not change, and only the holder of the [`RemovalGuard`] takes them away. Retention does not wait for a flush either,
//! which can take many seconds.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use super::{
    Log, holes::HoleDetector, producer_snapshots::SnapshotFile, removal_guard::RemovalGuard,
    writer::LogWriter,
};
use crate::{
    config::LogSettings,
    error::Error,
    files::LogFolder,
    retention::{self, DeletionReason, RetentionCandidate},
    segment::Segment,
};

/// A segment that stays longer than `retention.ms`, because a record in it has a timestamp in the future.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PostponedSegment {
    pub base_offset: i64,
    /// The time at which the segment's retention begins, in ms since the epoch.
    pub largest_timestamp: i64,
}

/// Reports each postponed segment once. It holds the base offset of the last one that it has reported, or -1.
#[derive(Debug)]
pub(super) struct PostponementNotice(AtomicI64);

impl PostponementNotice {
    pub(super) fn new() -> Self {
        Self(AtomicI64::new(-1))
    }

    pub(super) fn take(&self, log: &Log, now: i64) -> Result<Option<PostponedSegment>, Error> {
        let oldest = log.view().segments().values().next().cloned();
        let Some(segment) = oldest else {
            return Ok(None);
        };
        let base_offset = segment.base_offset;
        let size = segment.size();
        let (largest_timestamp, _) = segment.max_timestamp_and_offset()?;
        let candidate = RetentionCandidate { size, largest_timestamp, end_offset: base_offset };
        let settings = log.settings();
        if settings.local_retention().is_some()
            || !retention::is_postponed_by_timestamp(&candidate, &settings, now)
        {
            return Ok(None);
        }
        let is_new = self.0.swap(base_offset, Ordering::Relaxed) != base_offset;
        Ok(is_new.then_some(PostponedSegment { base_offset, largest_timestamp }))
    }
}

/// One check of a log's retention, with the deletions that follow from it.
pub(super) struct RetentionPass<'a> {
    log: &'a Log,
    removal: RemovalGuard<'a>,
    settings: Arc<LogSettings>,
    /// The rules of `local.retention.ms` and `local.retention.bytes`, if the log is tiered.
    local_retention_settings: Option<LogSettings>,
    high_watermark: i64,
    /// The offset below which the records are in remote storage.
    uploaded_end: i64,
    now: i64,
    /// The log's offsets and segments when the pass began, each segment with its size.
    start_offset: i64,
    end_offset: i64,
    segments: Vec<(Arc<Segment>, u64)>,
}

impl<'a> RetentionPass<'a> {
    /// Removes expired files and producers, and then deletes segments. Returns the number of deleted segments.
    pub(super) fn run(
        log: &'a Log,
        high_watermark: i64,
        uploaded_end: i64,
        now: i64,
    ) -> Result<usize, Error> {
        log.folder.volume.check_online()?;
        // Ended transactions are normally forgotten when the last stable offset is computed, which a log without readers never does.
        log.forget_ended_transactions(high_watermark);
        let settings = log.settings();
        log.kept_copies.remove_expired(&log.folder, &settings, now)?;
        // The first pass after a start reads the timestamps from the indexes. It holds no lock yet, so that no flush waits for that.
        let (_, segments) = log.view().start_offset_and_segments();
        for (segment, _) in segments {
            match segment.max_timestamp_and_offset() {
                Ok(_) | Err(Error::Gone { .. }) => (),
                Err(err) => return Err(err),
            }
        }
        let removal = RemovalGuard::lock(log);
        removal.remove_due_files(now)?;
        log.expire_producers(now)?;
        let end_offset = log.writer()?.next_offset();
        let (start_offset, segments) = log.view().start_offset_and_segments();
        // An empty active segment stays, whatever its age. Reading that age would cost each idle log a system call.
        if let [(_, 0)] = segments[..] {
            return Ok(0);
        }
        let pass = RetentionPass {
            log,
            removal,
            local_retention_settings: settings.local_retention(),
            settings,
            high_watermark,
            uploaded_end,
            now,
            start_offset,
            end_offset,
            segments,
        };
        pass.delete_segments()
    }

    fn delete_segments(&self) -> Result<usize, Error> {
        let log = self.log;
        let candidates = self.candidates()?;
        let remote_end = self.uploaded_end.max(self.start_offset);
        // A tiered log deletes only segments that are in remote storage.
        let count_max = if self.is_tiered() {
            candidates.partition_point(|candidate| candidate.end_offset <= remote_end)
        } else {
            candidates.len()
        };
        // One more segment is considered: if that is the active one, it is rolled, so that it can be copied to remote storage.
        let mut reasons = self.reasons(&candidates, count_max + 1)?;
        if reasons.is_empty() {
            return Ok(0);
        }
        let sealed_count = reasons.len().min(count_max).min(self.segments.len() - 1);
        if !self.verify_max_timestamps(sealed_count)? {
            return Ok(0);
        }
        if 0 < sealed_count {
            self.removal.ensure_snapshot(self.segments[sealed_count].0.base_offset, self.now)?;
        }

        let mut writer = log.writer()?;
        if reasons.len() == self.segments.len() {
            if writer.next_offset() == self.end_offset {
                writer.roll(self.end_offset, &self.settings, self.now)?;
            } else {
                // The last segment stays, because it has more records by now, or is not the last any more.
                reasons.pop();
            }
        }
        reasons.truncate(count_max);
        let Some(last) = candidates[..reasons.len()].last() else {
            return Ok(0);
        };
        let deleted_end = last.end_offset;
        debug_assert!(
            deleted_end <= self.high_watermark.max(self.start_offset),
            "retention deletes up to {deleted_end}, beyond the high watermark {}",
            self.high_watermark
        );
        debug_assert!(
            !self.is_tiered() || deleted_end <= remote_end,
            "local retention deletes up to {deleted_end}, but remote storage ends at {}",
            self.uploaded_end
        );
        let deleted: Vec<_> =
            self.segments[..reasons.len()].iter().map(|(segment, _)| Arc::clone(segment)).collect();
        // Only a tiered log keeps its start offset. The setting is read again, because tiering may have been switched off during the pass,
        // and the log must then not start below its first segment.
        let moved = if self.is_tiered() && log.settings().tiering.is_some() {
            None
        } else {
            StartOffsetMove::apply(log, &mut writer, deleted_end)
        };
        let snapshot_offsets = writer.detach_segments(&deleted, self.now);
        drop(writer);

        let by = if self.is_tiered() { " from the disk only, by the local retention" } else { "" };
        for ((segment, candidate), reason) in deleted.iter().zip(&candidates).zip(&reasons) {
            tracing::info!(
                log = log.name(),
                base_offset = segment.base_offset,
                end_offset = candidate.end_offset,
                bytes = candidate.size,
                largest_timestamp = candidate.largest_timestamp,
                "deleting a segment{by}: {reason}"
            );
        }
        if let Some(moved) = moved {
            moved.report(log, "segments were deleted");
            if moved.have_epochs_changed {
                log.epoch_file.write(log)?;
            }
        }
        self.persist_deletion(&deleted, snapshot_offsets, deleted_end)?;
        Ok(deleted.len())
    }

    fn is_tiered(&self) -> bool {
        self.local_retention_settings.is_some()
    }

    fn candidates(&self) -> Result<Vec<RetentionCandidate>, Error> {
        let mut candidates = Vec::with_capacity(self.segments.len());
        for (index, (segment, size)) in self.segments.iter().enumerate() {
            let next = self.segments.get(index + 1);
            candidates.push(RetentionCandidate {
                size: *size,
                largest_timestamp: match segment.largest_timestamp()? {
                    // A record with a future timestamp stays in remote storage until it expires, so the local copy expires by the file's
                    // modification time.
                    future if self.is_tiered() && self.now < future => segment.modified()?,
                    timestamp => timestamp,
                },
                end_offset: next.map_or(self.end_offset, |(next, _)| next.base_offset),
            });
        }
        Ok(candidates)
    }

    /// Returns the reason for each of the oldest segments that may be deleted, for `count_max` at most.
    fn reasons(
        &self,
        candidates: &[RetentionCandidate],
        count_max: usize,
    ) -> Result<Vec<DeletionReason>, Error> {
        let retention_settings = self.local_retention_settings.as_ref().unwrap_or(&self.settings);
        // Local retention loses no record, because remote storage has them.
        let boundary = if self.is_tiered() {
            self.high_watermark
        } else {
            self.log.retention_boundary(self.high_watermark)
        };
        let mut reasons = retention::deletion_reasons(
            candidates,
            self.start_offset,
            boundary,
            retention_settings,
            self.now,
        );
        reasons.truncate(count_max);
        // The size and the age of the records that an emptied segment has lost are unknown, so it is deleted only together with the next
        // segment.
        while let Some(last) = reasons.len().checked_sub(1)
            && let (segment, 0) = &self.segments[last]
            && HoleDetector::new(self.log).find(segment, candidates[last].end_offset)?.is_some()
        {
            reasons.pop();
        }
        Ok(reasons)
    }

    /// Checks the largest timestamps of the first `count` segments against their batches, because a damaged time index must not shorten the
    /// retention. Returns `false` if one was too low. The next pass then has the true timestamp.
    fn verify_max_timestamps(&self, count: usize) -> Result<bool, Error> {
        for (segment, size) in &self.segments[..count] {
            let (indexed, _) = segment.max_timestamp_and_offset()?;
            segment.reread_max_timestamp(*size)?;
            if indexed < segment.max_timestamp_and_offset()?.0 {
                self.log.folder.mark_suspect(segment.base_offset);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Renames the files of the detached segments, after the producer state at `deleted_end` is on the disk.
    fn persist_deletion(
        &self,
        deleted: &[Arc<Segment>],
        mut snapshot_offsets: Vec<i64>,
        deleted_end: i64,
    ) -> Result<(), Error> {
        let folder = &self.log.folder;
        SnapshotFile::new(folder, deleted_end).sync()?;
        folder.volume.advance_start(self.log, deleted_end);
        if self.is_tiered() {
            // The first local segment will no longer show the log start offset, so that offset is checkpointed first.
            folder.volume.write_start_offsets()?;
        }
        // A power cut could bring segments back. A tiered log deletes and syncs them one by one, because a gap would hide remote records.
        for step in deleted.chunks(if self.is_tiered() { 1 } else { deleted.len() }) {
            mark_deleted(folder, step, &mem::take(&mut snapshot_offsets))?;
            // The sync must come before the checkpoint drops the start offset, which a restart then takes from the first segment.
            folder.sync_dir()?;
        }
        self.log.writer()?.report_start_offset();
        Ok(())
    }
}

/// A rise of the log start offset.
struct StartOffsetMove {
    from: i64,
    to: i64,
    /// The leader epochs were shortened, and the caller must write them.
    have_epochs_changed: bool,
}

impl StartOffsetMove {
    /// Raises the start offset, unless it is at or beyond `to` already.
    fn apply(log: &Log, writer: &mut LogWriter<'_>, to: i64) -> Option<Self> {
        let mut view = log.view_mut();
        let from = view.start_offset();
        if to <= from {
            return None;
        }
        let have_epochs_changed = view.advance_start_offset(to);
        drop(view);
        writer.report_start_offset();
        writer.unsynced_mut().note_start_offset_change(have_epochs_changed);
        Some(Self { from, to, have_epochs_changed })
    }

    fn report(&self, log: &Log, reason: &str) {
        let Self { from, to, .. } = self;
        tracing::info!(log = log.name(), from, to, "start offset moved: {reason}");
    }
}

pub(super) fn delete_records(log: &Log, before: i64) -> Result<i64, Error> {
    let mut writer = log.writer()?;
    let start_offset = before.min(writer.next_offset());
    let moved = StartOffsetMove::apply(log, &mut writer, start_offset);
    // The epochs are trimmed even if the start offset has not moved, because they may begin before it. `TieredLog::restore_start_offset`
    // would otherwise lower the start offset to the first epoch, and bring the deleted records back.
    let have_epochs_changed = log.view_mut().epochs_mut().truncate_from_start(start_offset);
    if have_epochs_changed || moved.as_ref().is_some_and(|moved| moved.have_epochs_changed) {
        writer.write_epochs()?;
    }
    drop(writer);
    if let Some(moved) = moved {
        moved.report(log, "records were deleted by request");
    }
    Ok(log.start_offset())
}

pub(super) fn sync_start_offset(log: &Log) -> Result<(), Error> {
    let start_offset = log.start_offset();
    if log.flushed_offset() < start_offset {
        // At a segment boundary, a sync of the snapshot there is enough. A leader's retention ends at such a boundary, so its followers
        // need not flush the records that they are about to delete.
        let begins_segment = log.view().segments().contains_key(&start_offset);
        let snapshot = SnapshotFile::new(&log.folder, start_offset);
        if begins_segment && snapshot.read_valid()?.is_some() {
            snapshot.sync()?;
        } else {
            log.flush()?;
        }
    }
    log.folder.volume.advance_start(log, start_offset);
    Ok(())
}

/// Renames the files of [detached](LogWriter::detach_segments) segments to `.deleted`, and removes their snapshots.
pub(super) fn mark_deleted(
    folder: &LogFolder,
    segments: &[Arc<Segment>],
    snapshot_offsets: &[i64],
) -> Result<(), Error> {
    segments.iter().try_for_each(|segment| segment.mark_deleted())?;
    snapshot_offsets.iter().try_for_each(|offset| SnapshotFile::new(folder, *offset).remove())
}

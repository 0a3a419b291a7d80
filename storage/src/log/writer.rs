//! The writer of a log: the guard that lets one thread at a time append, roll or truncate.

use std::{io::IoSlice, mem, ops::Range, sync::Arc};

use parking_lot::MutexGuard;
use protocol::batch::BatchHeader;

use super::{
    Log,
    deleted_segments::DeletedSegments,
    producer_snapshots::ProducerSnapshots,
    producer_state::{self, ProducerState},
    unsynced_files::UnsyncedFiles,
};
use crate::{
    aborted::AbortedTxn,
    config::LogSettings,
    error::Error,
    lock_order::RankedGuard,
    producers::{ProducerControl, ProducerTable},
    segment::{ActiveSegment, Segment},
    tail_cache::CachedWrite,
};

/// The state that the writer's lock guards. Only a [`LogWriter`] reaches it.
#[derive(Debug)]
pub(super) struct WriterState {
    active: ActiveSegment,
    next_offset: i64,
    /// The last epoch in which this process has begun to lead, or -1.
    own_leader_epoch: i32,
    /// The newest leader epoch has no batch yet, and may not be in the epoch file.
    has_unwritten_epoch: bool,
    /// The number of truncations since the log was opened. A job that reads the log without a lock compares it before and after.
    truncation_count: u64,
    /// The log is on its directory's list of pending logs.
    is_listed_as_pending: bool,
    producers: ProducerState,
    snapshots: ProducerSnapshots,
    unsynced: UnsyncedFiles,
    deleted: DeletedSegments,
}

impl WriterState {
    pub(super) fn new(
        active: ActiveSegment,
        next_offset: i64,
        producers: ProducerState,
        snapshots: ProducerSnapshots,
        unsynced: UnsyncedFiles,
    ) -> Self {
        Self {
            active,
            next_offset,
            own_leader_epoch: -1,
            has_unwritten_epoch: false,
            truncation_count: 0,
            is_listed_as_pending: false,
            producers,
            snapshots,
            unsynced,
            deleted: DeletedSegments::default(),
        }
    }
}

/// The guard of the writer's lock. All appends to the partition wait while it exists.
pub(super) struct LogWriter<'a> {
    log: &'a Log,
    state: RankedGuard<MutexGuard<'a, WriterState>>,
}

impl<'a> LogWriter<'a> {
    /// Fails if the directory is offline or the log is abandoned.
    #[track_caller]
    pub(super) fn lock(log: &'a Log) -> Result<Self, Error> {
        log.folder.volume.check_online()?;
        let writer = Self::lock_unchecked(log);
        if log.folder.is_abandoned() {
            return Err(Error::Gone { path: log.folder.dir() });
        }
        Ok(writer)
    }

    /// Takes the lock even if the log must not be written any more.
    #[track_caller]
    pub(super) fn lock_unchecked(log: &'a Log) -> Self {
        Self { log, state: log.writer.lock() }
    }

    pub(super) fn active(&self) -> &ActiveSegment {
        &self.state.active
    }

    pub(super) fn active_mut(&mut self) -> &mut ActiveSegment {
        &mut self.state.active
    }

    pub(super) fn next_offset(&self) -> i64 {
        self.state.next_offset
    }

    pub(super) fn own_leader_epoch(&self) -> i32 {
        self.state.own_leader_epoch
    }

    pub(super) fn truncation_count(&self) -> u64 {
        self.state.truncation_count
    }

    pub(super) fn producer_state(&self) -> &ProducerState {
        &self.state.producers
    }

    pub(super) fn producer_state_mut(&mut self) -> &mut ProducerState {
        &mut self.state.producers
    }

    pub(super) fn snapshots(&self) -> &ProducerSnapshots {
        &self.state.snapshots
    }

    pub(super) fn snapshots_mut(&mut self) -> &mut ProducerSnapshots {
        &mut self.state.snapshots
    }

    pub(super) fn unsynced(&self) -> &UnsyncedFiles {
        &self.state.unsynced
    }

    pub(super) fn unsynced_mut(&mut self) -> &mut UnsyncedFiles {
        &mut self.state.unsynced
    }

    pub(super) fn deleted_mut(&mut self) -> &mut DeletedSegments {
        &mut self.state.deleted
    }

    /// Writes batches into the active segment, applies them to the producer state, and publishes them to readers.
    pub(super) fn write(
        &mut self,
        parts: &mut [IoSlice<'_>],
        batches: &[(BatchHeader, Option<ProducerControl>)],
        settings: &LogSettings,
        now: i64,
    ) -> Result<(), Error> {
        let log = self.log;
        let Some((last, _)) = batches.last() else {
            return Ok(());
        };
        self.check_ascending(batches)?;
        let start = self.state.active.size;
        // The cache comes first, because the write consumes `parts`.
        let cached = self.copy_to_tail_cache(start, parts, settings);
        self.state.active.append(parts, batches.iter().map(|(header, _)| *header), settings)?;
        let end = self.state.active.size;
        self.state.next_offset = last.next_offset();
        self.state.unsynced.note_append(now);
        if settings.has_flush_policy() {
            self.list_as_pending();
        }

        // The producer state is updated before readers can see the records, because a new transaction holds back the last stable offset.
        let mut has_reset = false;
        for (header, control) in batches {
            if header.has_producer() {
                self.apply_to_producers(header, *control, settings, now)?;
            } else if control.is_some() {
                let producers = self.load_producers(now)?;
                producers.apply_batch(header, *control, settings.mirror_stop_epoch, now);
                log.producer_summary.note_loaded(producers);
                has_reset = true;
            }
        }
        if settings.is_mirrored {
            self.expire_producers(now);
        }

        let mut begins_epoch = mem::take(&mut self.state.has_unwritten_epoch);
        let mut view = log.view_mut();
        let headers = batches.iter().map(|(header, _)| header);
        begins_epoch |= view.publish_batches(headers, start, cached, &self.state.active);
        view.assert_ends_with(&self.state.active, self.state.next_offset);
        debug_assert!(
            last.leader_epoch < 0 || view.epochs().at(last.base_offset) == Some(last.leader_epoch),
            "{last:?} contradicts {:?}",
            view.epochs()
        );
        drop(view);
        if begins_epoch {
            self.write_epochs()?;
        }

        self.state.active.segment.note_written(start..end, settings);
        log.unflushed.add(&log.folder.volume, end - start);
        self.state.snapshots.note_append(end - start, batches.len());
        // Apache Kafka keeps its producers at a gap filler, so it must never have to replay one.
        if has_reset || self.state.snapshots.is_due() {
            // The producer state is loaded for the snapshot. Even a log without producers needs one, or the next load would scan the log.
            self.producers(now)?;
            self.write_snapshot()?;
        }
        Ok(())
    }

    fn check_ascending(
        &self,
        batches: &[(BatchHeader, Option<ProducerControl>)],
    ) -> Result<(), Error> {
        let mut end = self.state.next_offset;
        for (header, _) in batches {
            let first = header.base_offset;
            let next = header.next_offset();
            if first < end || next <= first {
                let what = format_args!("the offsets {first}..{next} do not ascend from {end}");
                return Err(self.log.fail_invariant(what));
            }
            end = next;
        }
        Ok(())
    }

    /// Keeps a write in memory if the journal will copy it, or if the log has lately had a reader at its end.
    fn copy_to_tail_cache(
        &self,
        position: u64,
        parts: &[IoSlice<'_>],
        settings: &LogSettings,
    ) -> Option<CachedWrite> {
        if !settings.has_flush_policy() && !self.log.tail_demand.take_one() {
            return None;
        }
        let previous = self.log.view().tail().cached();
        self.log.folder.volume.tail_cache.insert(previous, position, parts)
    }

    fn apply_to_producers(
        &mut self,
        header: &BatchHeader,
        control: Option<ProducerControl>,
        settings: &LogSettings,
        now: i64,
    ) -> Result<(), Error> {
        let summary = &self.log.producer_summary;
        let backlog = self.state.producers.backlog();
        let last_seen = backlog.and_then(|backlog| backlog.last_seen(header)).unwrap_or(now);
        let producers = self.load_producers(now)?;
        let completed =
            producers.apply_batch(header, control, settings.mirror_stop_epoch, last_seen);
        producer_state::assert_applied(producers, header, control.is_some());
        let oldest_open = producers.oldest_ongoing();
        summary.note_producer_count(producers);
        if let Some(completed) = completed
            && !completed.commit
        {
            let is_index_new =
                self.state.active.segment.add_aborted(&AbortedTxn::from(completed))?;
            if is_index_new {
                self.state.unsynced.note_folder_change();
            }
        }
        if header.is_transactional() {
            let ended = completed.map(|ended| (ended.first_offset, ended.last_offset));
            summary.note_transactions(oldest_open, ended);
        }
        Ok(())
    }

    /// Seals the active segment, and begins a new one at `base_offset`.
    pub(super) fn roll(
        &mut self,
        base_offset: i64,
        settings: &LogSettings,
        now: i64,
    ) -> Result<(), Error> {
        let log = self.log;
        if self.state.active.segment.base_offset == base_offset {
            // The active segment is still empty.
            return Ok(());
        }
        log.journal_cursor.exclude_until_flush(self);
        self.state.active.seal()?;
        if settings.compact {
            // A compacted log syncs the sealed segment now. If a power cut took the segment's end, recovery could not tell that gap from
            // one of compaction. The sync is cheap, because write-back has left little to do.
            self.state.active.segment.sync(false)?;
        }
        // A follower's next batch may come after a gap. The gap is recorded as compacted, so that it is not mistaken for lost records.
        let is_after_gap = self.state.next_offset < base_offset;
        if settings.compact || is_after_gap {
            let compacted_end = if is_after_gap { base_offset } else { 0 };
            log.marks.note_compacted(compacted_end, 0, &log.settings())?;
        }
        // Each segment has a snapshot at its base offset, from which truncation and recovery rebuild the producer state.
        self.producers(now)?;
        self.write_snapshot_at(base_offset)?;
        let active = ActiveSegment::create(&log.folder, base_offset, settings, now)?;
        log.view_mut().push_active_segment(&active.segment);
        let sealed = mem::replace(&mut self.state.active, active);
        self.state.unsynced.add_segment(sealed.segment);
        self.state.unsynced.note_folder_change();
        Ok(())
    }

    /// Continues the log at `next_offset` in another active segment, after a truncation.
    pub(super) fn resume(&mut self, active: ActiveSegment, next_offset: i64) {
        self.state.active = active;
        self.state.next_offset = next_offset;
    }

    pub(super) fn count_truncation(&mut self) {
        self.state.truncation_count += 1;
    }

    /// Takes segments away from readers and from the writer, and queues them for removal. Returns the offsets of their snapshots.
    /// The caller then renames the segments' files, and removes those snapshots.
    pub(super) fn detach_segments(&mut self, segments: &[Arc<Segment>], now: i64) -> Vec<i64> {
        let settings = self.log.settings();
        self.log.view_mut().replace_segments(segments, &[]);
        let mut snapshot_offsets = Vec::new();
        for segment in segments {
            if self.state.snapshots.forget(segment.base_offset) {
                snapshot_offsets.push(segment.base_offset);
            }
            self.state.unsynced.forget_segments(|other| Arc::ptr_eq(other, segment));
        }
        self.state.deleted.add(segments, &settings, now);
        self.list_as_pending();
        self.recount_unflushed_bytes();
        self.state.unsynced.note_folder_change();
        snapshot_offsets
    }

    /// Lowers the count of unflushed bytes to the size of the segments that a flush would still sync.
    pub(super) fn recount_unflushed_bytes(&self) {
        let left = self.state.unsynced.sealed_bytes() + self.state.active.size;
        self.log.unflushed.limit(&self.log.folder.volume, left);
    }

    /// Treats the segments that recovery has found above the flushed offset as if this process had appended them.
    pub(super) fn adopt_unflushed_segments(&mut self) {
        let view = self.log.view();
        let flushed_offset = view.flushed_offset();
        // A segment that ends at the flushed offset counts too, because it may have been sealed after the flush.
        let first = view.segments().range(..flushed_offset).next_back();
        let mut segments = view.segments_from(first.map_or(flushed_offset, |(offset, _)| *offset));
        let bytes = if flushed_offset < view.end_offset() {
            segments.iter().map(|segment| segment.size()).sum()
        } else {
            0
        };
        drop(view);
        // The active segment is left out, because every flush syncs it anyway.
        segments.pop();
        for segment in segments {
            if !self.state.unsynced.has_segment(&segment) {
                self.state.unsynced.add_segment(segment);
            }
        }
        self.log.unflushed.add(&self.log.folder.volume, bytes);
    }

    /// Gives the directory the start offset for its checkpoint.
    pub(super) fn report_start_offset(&self) {
        let log = self.log;
        // The checkpoint omits a start offset that equals the base offset of the first segment. In a tiered log, the first local segment
        // does not imply the start offset.
        let implied_start =
            if log.settings().tiering.is_some() { 0 } else { log.view().first_base_offset() };
        let volume = &log.folder.volume;
        volume.set_start_offset(
            &log.name(),
            log.start_offset(),
            implied_start,
            log.flushed_offset(),
        );
    }

    /// Starts a leader epoch at the log end offset. The epoch's first append writes it to the epoch file.
    pub(super) fn begin_epoch(&mut self, leader_epoch: i32) {
        let state = &mut *self.state;
        state.own_leader_epoch = leader_epoch;
        state.producers.end_backlog();
        state.has_unwritten_epoch |=
            self.log.view_mut().epochs_mut().assign(leader_epoch, state.next_offset);
    }

    /// Writes the leader epochs at once, so that they survive a crash of the process. The next flush syncs them.
    pub(super) fn write_epochs(&mut self) -> Result<(), Error> {
        self.state.unsynced.note_epoch_change();
        self.log.epoch_file.write(self.log)
    }

    /// Replaces the leader epochs of `offsets` by those that were `found` in their batches. Does nothing if the log was truncated since the
    /// caller read `truncation_count`. Returns whether the epochs have changed.
    pub(super) fn correct_epochs(
        &mut self,
        offsets: Range<i64>,
        found: &[(i32, i64)],
        truncation_count: u64,
    ) -> Result<bool, Error> {
        let mut view = self.log.view_mut();
        let mut epochs = view.epochs().corrected(&offsets, found, view.end_offset());
        epochs.truncate_from_start(view.start_offset());
        if self.state.truncation_count != truncation_count || epochs == *view.epochs() {
            return Ok(false);
        }
        *view.epochs_mut() = epochs;
        drop(view);
        // The next segment is marked for the scrub, because a wrong epoch entry may cover its offsets too.
        self.log.folder.mark_suspect(offsets.end);
        self.write_epochs()?;
        Ok(true)
    }

    /// Returns the producer state, without the producers that a stopped mirror has copied.
    pub(super) fn producers(&mut self, now: i64) -> Result<&mut ProducerTable, Error> {
        let log = self.log;
        let producers = self.load_producers(now)?;
        let stop_epoch = log.settings.read().mirror_stop_epoch;
        if stop_epoch.is_some_and(|epoch| producers.forget_copied_producers(epoch)) {
            log.producer_summary.note_producer_count(producers);
        }
        Ok(producers)
    }

    /// Returns the producer state. The first call loads it from the last snapshot and the batches after that.
    fn load_producers(&mut self, now: i64) -> Result<&mut ProducerTable, Error> {
        let log = self.log;
        let WriterState { producers, snapshots, .. } = &mut *self.state;
        producers.get_or_load(&log.producer_summary, || snapshots.load(log, log.end_offset(), now))
    }

    /// Drops the producer state and its snapshots above `offset`, after a truncation or a repair. Its next use loads it again.
    pub(super) fn unload_producers(&mut self, offset: i64) -> Result<(), Error> {
        self.state.producers.unload(&self.log.producer_summary);
        self.state.snapshots.remove_after(&self.log.folder, offset)
    }

    /// Removes the expired producers, and returns whether there were any.
    pub(super) fn expire_producers(&mut self, now: i64) -> bool {
        let settings = self.log.settings();
        // Zero would keep the producers whose timestamps lie in the future.
        let expiration_ms =
            if settings.is_mirrored { i64::MIN } else { settings.producer_id_expiration_ms };
        self.state.producers.expire(&self.log.producer_summary, expiration_ms, now)
    }

    /// Writes the producer state and the buffered index entries to their files, where they survive a crash of the process.
    pub(super) fn write_snapshot(&mut self) -> Result<(), Error> {
        self.state.active.write_index_entries()?;
        self.write_snapshot_at(self.state.next_offset)
    }

    fn write_snapshot_at(&mut self, offset: i64) -> Result<(), Error> {
        let WriterState { active, producers, snapshots, .. } = &mut *self.state;
        let stale_before = snapshots.stale_file_count();
        let active_base_offset = active.segment.base_offset;
        snapshots.write_newest(&self.log.folder, producers.get(), offset, active_base_offset)?;
        if stale_before < snapshots.stale_file_count() {
            self.list_as_pending();
        }
        Ok(())
    }

    /// Removes the files of the snapshots that newer ones have replaced. The lock is released first, because removing a file can wait for
    /// the disk.
    pub(super) fn unlock_and_remove_stale_snapshots(mut self) -> Result<(), Error> {
        let folder = &self.log.folder;
        let stale_files = self.state.snapshots.take_stale_files();
        drop(self);
        stale_files.iter().try_for_each(|name| folder.remove(name))
    }

    /// Seals the active segment and writes a last snapshot, for a clean stop. Returns `false` if no file has changed since the log was
    /// opened.
    pub(super) fn complete_files(mut self) -> Result<bool, Error> {
        if !self.state.unsynced.has_changed_since_open() {
            return Ok(false);
        }
        self.state.active.seal()?;
        let is_blank = self.state.active.size == 0 && self.state.snapshots.is_empty();
        if self.state.producers.get().is_some() && !is_blank {
            self.write_snapshot_at(self.state.next_offset)?;
        }
        self.unlock_and_remove_stale_snapshots()?;
        Ok(true)
    }

    /// Puts the log on its directory's list of pending logs, unless it is there.
    ///
    /// A pending log has work that becomes due with time: a flush for `flush.ms`, or the removal of deleted files. The list spares the
    /// timer a visit to each idle log.
    pub(super) fn list_as_pending(&mut self) {
        if !mem::replace(&mut self.state.is_listed_as_pending, true) {
            self.log.folder.volume.pending_logs().push(self.log.weak_self.clone());
        }
    }

    /// Puts a log that was taken off the list back if it still has work. Returns whether it has.
    pub(super) fn relist_if_pending(&mut self) -> bool {
        self.state.is_listed_as_pending = false;
        let has_work = !self.state.deleted.is_empty()
            || self.state.snapshots.stale_file_count() > 0
            || (self.log.settings().has_flush_policy()
                && self.log.flushed_offset() < self.state.next_offset);
        if has_work {
            self.list_as_pending();
        }
        has_work
    }
}

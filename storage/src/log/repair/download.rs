//! The replacement of all records of a compacted log by those that another replica has at the same offsets.
//!
//! A follower that has missed a [purge](crate::log::purges) replaces one segment after the other. Its leader has compacted all of these
//! offsets, so the log is valid after each step. The copy needs room for one segment, and goes on where it was interrupted.
//!
//! Other sources may have compacted less: the replica from which a damaged log is repaired, or a leader that has not made its purges
//! itself, but got them by copying another replica. A partial copy of such a source could bring back deleted keys, so all segments are then
//! replaced at once.

use std::{collections::VecDeque, mem, ops::Range, slice, sync::Arc};

use parking_lot::MutexGuard;
use protocol::batch::Batch;

use super::{
    RepairError, RepairSource, offset_after, roll_past,
    segment_copy::{SegmentCopy, check_room},
};
use crate::{
    aborted::AbortedTxnCollector,
    compaction::PaceCallback,
    epochs::LeaderEpochCache,
    error::Error,
    log::{Log, PurgeState, removal_guard::RemovalGuard, swap::SourceSegments},
    producers::ProducerTable,
    segment::Segment,
};

/// The segments that an earlier attempt has copied are read this many bytes at a time.
const CHUNK: usize = 1 << 20;

/// One attempt to copy a log. It excludes compaction while it exists.
pub(in crate::log) struct LogDownload<'a> {
    log: &'a Log,
    replica: &'a dyn RepairSource,
    /// The closed segments of the log when the attempt began.
    sources: Vec<Arc<Segment>>,
    offsets: Range<i64>,
    /// [`Log::truncation_count`] when the attempt began.
    truncation_count: u64,
    /// The batches that are fetched and not yet copied.
    fetched: VecDeque<Batch>,
    fetch_offset: i64,
    /// Tracks the open and the aborted transactions of the batches that were copied so far.
    aborts: AbortedTxnCollector,
    now: i64,
    _no_compaction: MutexGuard<'a, ()>,
}

impl<'a> LogDownload<'a> {
    pub(in crate::log) fn begin(
        log: &'a Log,
        replica: &'a dyn RepairSource,
        now: i64,
    ) -> Result<Self, RepairError> {
        let no_compaction = log.compaction.lock();
        let truncation_count = log.truncation_count();
        roll_past(log, i64::MAX, now)?;
        let mut sources = Vec::from_iter(log.view().segments().values().cloned());
        let end = sources.pop().ok_or(RepairError::Stale)?.base_offset;
        let start = log.local_start_offset();
        Ok(Self {
            log,
            replica,
            sources,
            offsets: start..end,
            truncation_count,
            fetched: VecDeque::new(),
            fetch_offset: start,
            aborts: AbortedTxnCollector::new(ProducerTable::default()),
            now,
            _no_compaction: no_compaction,
        })
    }

    /// Replaces one segment after the other, from where an earlier attempt has ended. The replica must be the partition's leader, and
    /// `leader` is its purge state.
    pub(in crate::log) fn replace_one_by_one(
        mut self,
        leader: PurgeState,
        pace: PaceCallback<'_>,
    ) -> Result<(), RepairError> {
        let log = self.log;
        let sources = mem::take(&mut self.sources);
        let end = self.offsets.end;
        log.marks.update(&log.settings(), |marks| marks.resume_or_begin_copy(leader))?;
        log.marks.note_compacted(end, leader.purged_end, &log.settings())?;
        let copied_end = log.marks.get()?.copied_end().max(self.offsets.start);
        let ends = Vec::from_iter(sources.iter().skip(1).map(|next| next.base_offset).chain([end]));
        let copied_count = ends.partition_point(|end| *end <= copied_end).min(sources.len());
        // This check comes first, so that an attempt without room reads nothing.
        check_room(log, sources.get(copied_count).map_or(0, |source| source.size()))?;
        sources[..copied_count].iter().try_for_each(|source| self.replay_transactions(source))?;
        for (source, &end) in sources.iter().zip(&ends).skip(copied_count) {
            self.replace(slice::from_ref(source), end, pace, || Ok(()))?;
            log.marks.update(&log.settings(), |marks| marks.advance_copy(end))?;
            self.remove_replaced(source)?;
        }
        self.drop_ended_transactions_from_snapshot()?;
        Ok(log.marks.update(&log.settings(), |marks| marks.finish_copy())?)
    }

    /// Replaces all closed segments in one swap. Returns the end offset of the copy.
    pub(in crate::log) fn replace_at_once(
        mut self,
        pace: PaceCallback<'_>,
    ) -> Result<i64, RepairError> {
        let Self { log, replica, offsets: Range { start, end }, .. } = self;
        let sources = mem::take(&mut self.sources);
        if sources.is_empty() {
            return Ok(end);
        }
        self.replace(&sources, end, pace, || {
            let purged_end = replica.purges()?.map_or(end, |purges| purges.purged_end);
            log.marks.note_compacted(end, purged_end, &log.settings())?;
            // The replica may have outdated records that this log had removed, so the whole log counts as not compacted again.
            log.marks.update(&log.settings(), |marks| marks.forget_source())?;
            Ok(log.folder.volume.note_compacted_below(log, start)?)
        })?;
        self.drop_ended_transactions_from_snapshot()?;
        Ok(end)
    }

    /// Learns the open transactions from a segment that an earlier attempt has already replaced.
    fn replay_transactions(&mut self, segment: &Segment) -> Result<(), Error> {
        segment.walk(0, segment.size(), CHUNK, |walk| {
            while let Some((position, header)) = walk.next_skipping_damage()? {
                if self.offsets.start <= header.last_offset() {
                    self.aborts.add(&header, || walk.batch(position, header.size))?;
                }
            }
            self.aborts.take();
            Ok(())
        })
    }

    /// Replaces `segments`, which end at `end`. It calls `before_swap` when all their batches are fetched.
    fn replace(
        &mut self,
        segments: &[Arc<Segment>],
        end: i64,
        pace: PaceCallback<'_>,
        before_swap: impl FnOnce() -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let Self { log, truncation_count, .. } = *self;
        let first_base_offset = segments.first().map_or(end, |first| first.base_offset);
        let offsets = self.offsets.start.max(first_base_offset)..end;
        self.fetch_offset = self.fetch_offset.max(offsets.start);
        let aborts = AbortedTxnCollector::new(mem::take(&mut self.aborts.producers));
        let sources = SourceSegments { log, segments, truncation_count };
        let mut copy = SegmentCopy::begin(sources, offsets.clone(), aborts, self.now, pace)?;
        let epochs = log.view().epochs().clone();
        let mut copied_epochs = LeaderEpochCache::default();
        let mut is_checkpoint_wrong = false;
        while let Some(batch) = self.next_before(end)? {
            let header = batch.header();
            if !epochs.fits_history(header) {
                return Err(RepairError::NoCopy);
            }
            copied_epochs.assign(header.leader_epoch, header.base_offset);
            is_checkpoint_wrong |= epochs.contradicts(header);
            copy.push(header, &batch)?;
        }
        before_swap()?;
        self.aborts.producers = copy.finish()?;
        if is_checkpoint_wrong {
            log.writer()?.correct_epochs(offsets, copied_epochs.entries(), truncation_count)?;
        }
        Ok(())
    }

    /// Returns the replica's next batch, if that begins before `end`.
    fn next_before(&mut self, end: i64) -> Result<Option<Batch>, RepairError> {
        if self.fetched.is_empty() && self.fetch_offset < end {
            let batches = self.replica.fetch_range(self.fetch_offset..self.offsets.end);
            // A replica that is damaged too counts as unavailable, because it may be repaired soon.
            self.fetched = batches.or(Err(RepairError::Unavailable))?.into();
            self.fetch_offset = offset_after(self.fetched.back(), self.fetch_offset)?;
        }
        match self.fetched.front() {
            Some(batch) if batch.header().base_offset < end => Ok(self.fetched.pop_front()),
            _ => Ok(None),
        }
    }

    /// Frees the space of a replaced segment without waiting for `file.delete.delay.ms`. This replica is outside the ISR, so it has no
    /// readers to wait for.
    fn remove_replaced(&self, segment: &Segment) -> Result<(), Error> {
        let removal = RemovalGuard::lock(self.log);
        removal.remove_due_files(i64::MAX)?;
        if let Some(file_system) = &self.log.folder.volume.file_system {
            file_system.note_removed(segment.size());
        }
        Ok(())
    }

    /// Corrects the snapshot at the end of the copy, so that no transaction is open there unless it is open in the copied batches.
    fn drop_ended_transactions_from_snapshot(&self) -> Result<(), Error> {
        let Self { log, now, .. } = *self;
        let offset = self.offsets.end;
        let copied = &self.aborts.producers;
        let _no_removal = RemovalGuard::lock(log);
        let mut writer = log.writer()?;
        if writer.truncation_count() != self.truncation_count
            || !writer.producers(now)?.has_open_transaction_ended_in(copied, offset)
        {
            return Ok(());
        }
        let mut producers = writer.snapshots_mut().load(log, offset, now)?;
        producers.retain_transactions_open_in(copied);
        writer.unload_producers(offset)?;
        writer.snapshots_mut().replace(&log.folder, offset, &producers.encode())?;
        writer.producers(now).map(drop)
    }
}

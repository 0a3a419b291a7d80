//! Replaces all records of a compacted log by those that another replica has at the same offsets.
//!
//! A follower that has missed a [purge](crate::log::purges) replaces one segment after the other. Its leader has compacted all of these
//! offsets, so the log is valid after each step. The copy needs room for one segment, and goes on where it was interrupted.
//!
//! The replica that repairs a damaged log may have compacted less, and so may a leader that has only inherited its purges. A part of
//! such a log could bring back deleted keys, so all segments are then replaced at once.

use std::{collections::VecDeque, mem, ops::Range, slice, sync::Arc};

use protocol::batch::Batch;

use super::{
    Replica, Unrepaired,
    segment_copy::{Copy, check_room},
};
use crate::{
    aborted::Aborts,
    compaction::Pace,
    epochs::Epochs,
    error::Error,
    log::{Log, Purges, purges::ALL_COPIED},
    producers::Producers,
    segment::Segment,
};

/// The read-ahead for the segments that an earlier attempt has copied.
const CHUNK: usize = 1 << 20;

/// One attempt to copy a log.
struct Download<'a> {
    log: &'a Log,
    replica: &'a dyn Replica,
    /// The closed segments of the log when the attempt began.
    sources: Vec<Arc<Segment>>,
    offsets: Range<i64>,
    truncations: u64,
    /// They are fetched, and belong into later segments.
    batches: VecDeque<Batch>,
    /// Where the next fetch begins.
    next_offset: i64,
    /// Of all batches so far.
    aborts: Aborts,
    now: i64,
}

#[doc(hidden)]
impl Log {
    /// Afterwards the log misses none of the `leader`'s purges, and no transaction is open that a purged marker had ended. `replica` is
    /// that leader, and has told its purges before this call.
    pub fn copy_in_place(
        &self,
        replica: &dyn Replica,
        leader: Purges,
        now: i64,
        pace: Pace<'_>,
    ) -> Result<(), Unrepaired> {
        if leader.cleaned_end < self.end_offset() {
            return self.copy_anew(replica, now, pace).map(drop);
        }
        let _no_compaction = self.keep_from_compaction();
        let mut download = Download::begin(self, replica, now)?;
        let sources = download.sources.clone();
        let end = download.offsets.end;
        self.update_marks(|marks| {
            if !marks.source_covers(leader) {
                marks.begin_copy(leader);
            }
            marks.source_cleaned_end = marks.source_cleaned_end.min(leader.cleaned_end);
        })?;
        self.note_compacted(end, leader.end_offset)?;
        let copied_end = self.marks()?.copied_end.max(download.offsets.start);
        let ends = Vec::from_iter(sources.iter().skip(1).map(|it| it.base_offset).chain([end]));
        let done = ends.partition_point(|it| *it <= copied_end).min(sources.len());
        // Waiting for room must cost no reading.
        check_room(self, sources.get(done).map_or(0, |it| it.size()))?;
        sources[..done].iter().try_for_each(|it| download.pass(it))?;
        for (source, &end) in sources.iter().zip(&ends).skip(done) {
            download.replace(slice::from_ref(source), end, pace, || Ok(()))?;
            self.update_marks(|marks| marks.copied_end = end)?;
            self.remove_replaced(source)?;
        }
        download.end_transactions()?;
        Ok(self.update_marks(|marks| marks.copied_end = ALL_COPIED)?)
    }

    /// As [`Self::copy_in_place`], from any replica in sync and in one step. The replica keeps its tombstones while it is read. Returns
    /// the end of the copy.
    pub fn copy_anew(
        &self,
        replica: &dyn Replica,
        now: i64,
        pace: Pace<'_>,
    ) -> Result<i64, Unrepaired> {
        let _no_compaction = self.keep_from_compaction();
        let mut download = Download::begin(self, replica, now)?;
        let (sources, Range { start, end }) = (download.sources.clone(), download.offsets.clone());
        if sources.is_empty() {
            return Ok(end);
        }
        download.replace(&sources, end, pace, || {
            self.note_compacted(end, replica.purges()?.map_or(end, |it| it.end_offset))?;
            // The replica may have outdated records that this log had removed.
            self.update_marks(|marks| marks.source_cleaned_end = 0)?;
            Ok(self.place.volume.set_cleaned(self, start)?)
        })?;
        download.end_transactions()?;
        Ok(end)
    }

    /// A replica outside the ISR may itself have missed tombstones.
    pub(super) fn copy_from_any(
        &self,
        replicas: &[&dyn Replica],
        now: i64,
        pace: Pace<'_>,
    ) -> Result<(), Unrepaired> {
        let mut outcome = Err(Unrepaired::Unavailable);
        for replica in replicas.iter().filter(|it| it.is_in_sync()) {
            outcome = outcome.or_else(|_| self.copy_anew(*replica, now, pace).map(drop));
        }
        outcome
    }

    /// Frees the room of a segment without the usual delay. A replica outside the ISR has no readers to wait for.
    fn remove_replaced(&self, segment: &Segment) -> Result<(), Error> {
        let _no_change = self.removing();
        self.remove_due(i64::MAX)?;
        if let Some(file_system) = &self.place.volume.file_system {
            file_system.note_removed(segment.size());
        }
        Ok(())
    }

    /// Corrects the snapshot at `offset`, so that no transaction is open there unless it is in `copied`.
    fn end_transactions_at(
        &self,
        offset: i64,
        copied: &Producers,
        truncations: u64,
        now: i64,
    ) -> Result<(), Error> {
        let _no_change = self.removing();
        let mut writer = self.writer()?;
        if writer.truncations != truncations
            || !self.producers_of(&mut writer, now)?.has_ended_in(copied, offset)
        {
            return Ok(());
        }
        let mut producers = self.producers_at(offset, &mut writer.snapshots, now)?;
        producers.keep_transactions_of(copied);
        self.forget_producers(&mut writer, offset)?;
        self.replace_snapshot(&mut writer, offset, &producers)?;
        self.producers_of(&mut writer, now).map(drop)
    }
}

impl<'a> Download<'a> {
    /// The caller keeps compaction off.
    fn begin(log: &'a Log, replica: &'a dyn Replica, now: i64) -> Result<Self, Unrepaired> {
        let truncations = log.truncations();
        log.close_segment(i64::MAX, now)?;
        let mut sources = Vec::from_iter(log.view().segments.values().cloned());
        let end = sources.pop().ok_or(Unrepaired::Stale)?.base_offset;
        let start = log.local_start_offset();
        Ok(Self {
            log,
            replica,
            sources,
            offsets: start..end,
            truncations,
            batches: VecDeque::new(),
            next_offset: start,
            aborts: Aborts::after(Producers::default()),
            now,
        })
    }

    /// Learns the open transactions from a segment that needs no copy.
    fn pass(&mut self, segment: &Segment) -> Result<(), Error> {
        segment.walk(0, segment.size(), CHUNK, |walk| {
            while let Some((at, header)) = walk.next_whole()? {
                if self.offsets.start <= header.last_offset() {
                    self.aborts.add(&header, || walk.batch(at, header.size))?;
                }
            }
            self.aborts.take();
            Ok(())
        })
    }

    /// Replaces `sources`, which end at `end`. It calls `prepare` when all their batches are fetched.
    fn replace(
        &mut self,
        sources: &[Arc<Segment>],
        end: i64,
        pace: Pace<'_>,
        prepare: impl FnOnce() -> Result<(), Unrepaired>,
    ) -> Result<(), Unrepaired> {
        let first_base = sources.first().map_or(end, |it| it.base_offset);
        let offsets = self.offsets.start.max(first_base)..end;
        self.next_offset = self.next_offset.max(offsets.start);
        let aborts = Aborts::after(mem::take(&mut self.aborts.producers));
        let mut copy = Copy::begin(self.log, sources, offsets.clone(), aborts, self.now, pace)?;
        let epochs = self.log.view().epochs.clone();
        let mut copied_epochs = Epochs::default();
        let mut is_checkpoint_wrong = false;
        while let Some(batch) = self.next_before(end)? {
            let header = batch.header();
            if !epochs.allow(header) {
                return Err(Unrepaired::NoCopy);
            }
            copied_epochs.assign(header.leader_epoch, header.base_offset);
            is_checkpoint_wrong |= epochs.contradict(header);
            copy.push(header, &batch)?;
        }
        prepare()?;
        copy.finish(self.truncations)?;
        self.aborts.producers = mem::take(&mut copy.aborts.producers);
        if is_checkpoint_wrong {
            (self.log).correct_epochs(offsets, copied_epochs.entries(), self.truncations)?;
        }
        Ok(())
    }

    /// The replica's next batch, if it begins before `end`.
    fn next_before(&mut self, end: i64) -> Result<Option<Batch>, Unrepaired> {
        if self.batches.is_empty() && self.next_offset < end {
            // If it is damaged too, it may be repaired soon.
            let batches = self.replica.fetch_range(self.next_offset..self.offsets.end);
            self.batches = batches.or(Err(Unrepaired::Unavailable))?.into();
            let next = self.batches.back().map(|it| it.header().next_offset());
            self.next_offset =
                next.filter(|it| self.next_offset < *it).ok_or(Unrepaired::Unavailable)?;
        }
        let is_before = |it: &Batch| it.header().base_offset < end;
        let has_next = self.batches.front().is_some_and(is_before);
        Ok(has_next.then(|| self.batches.pop_front()).flatten())
    }

    fn end_transactions(&self) -> Result<(), Error> {
        let end = self.offsets.end;
        let copied = &self.aborts.producers;
        (self.log).end_transactions_at(end, copied, self.truncations, self.now)
    }
}

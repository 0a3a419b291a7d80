//! The state of a log that the writer publishes to readers.
//!
//! Debug builds assert the view's invariants wherever it changes.

use std::{
    collections::BTreeMap,
    ops::{Bound, Range},
    sync::Arc,
};

use protocol::batch::BatchHeader;

use super::tail::Tail;
use crate::{
    batch_walk::BatchConstraints,
    epochs::LeaderEpochCache,
    error::Error,
    segment::{ActiveSegment, Segment},
    tail_cache::CachedWrite,
};

#[derive(Debug)]
pub(super) struct LogView {
    start_offset: i64,
    end_offset: i64,
    flushed_offset: i64,
    /// The offset below which the log's own files are on the disk. The records from here to `flushed_offset` may be only in the journal.
    recovery_point: i64,
    /// The segments by their base offsets. The map is never empty, and its last segment is the active one.
    segments: BTreeMap<i64, Arc<Segment>>,
    epochs: LeaderEpochCache,
    tail: Tail,
}

impl LogView {
    pub(super) fn new(
        segments: BTreeMap<i64, Arc<Segment>>,
        offsets: Range<i64>,
        flushed_offset: i64,
        epochs: LeaderEpochCache,
    ) -> Self {
        Self {
            start_offset: offsets.start,
            end_offset: offsets.end,
            flushed_offset,
            recovery_point: flushed_offset,
            segments,
            epochs,
            tail: Tail::default(),
        }
    }

    pub(super) fn start_offset(&self) -> i64 {
        self.start_offset
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    pub(super) fn flushed_offset(&self) -> i64 {
        self.flushed_offset
    }

    pub(super) fn recovery_point(&self) -> i64 {
        self.recovery_point
    }

    pub(super) fn segments(&self) -> &BTreeMap<i64, Arc<Segment>> {
        &self.segments
    }

    pub(super) fn epochs(&self) -> &LeaderEpochCache {
        &self.epochs
    }

    pub(super) fn epochs_mut(&mut self) -> &mut LeaderEpochCache {
        &mut self.epochs
    }

    pub(super) fn tail(&self) -> &Tail {
        &self.tail
    }

    pub(super) fn check_in_range(&self, offset: i64) -> Result<(), Error> {
        if offset < self.start_offset || self.end_offset < offset {
            let start = self.start_offset;
            return Err(Error::OffsetOutOfRange { offset, start, end: self.end_offset });
        }
        Ok(())
    }

    pub(super) fn first_base_offset(&self) -> i64 {
        self.segments.keys().next().copied().unwrap_or(self.end_offset)
    }

    /// The last segment that begins at or before `offset`.
    pub(super) fn floor_segment(&self, offset: i64) -> Option<&Arc<Segment>> {
        self.segments.range(..=offset).next_back().map(|(_, segment)| segment)
    }

    /// The base offset of the first segment that begins after `offset`.
    pub(super) fn next_base_offset(&self, offset: i64) -> Option<i64> {
        let mut later = self.segments.range((Bound::Excluded(offset), Bound::Unbounded));
        later.next().map(|(base_offset, _)| *base_offset)
    }

    /// The segments that begin at or after `offset`.
    pub(super) fn segments_from(&self, offset: i64) -> Vec<Arc<Segment>> {
        self.segments.range(offset..).map(|(_, segment)| Arc::clone(segment)).collect()
    }

    /// The start offset, and each segment with its present size.
    pub(super) fn start_offset_and_segments(&self) -> (i64, Vec<(Arc<Segment>, u64)>) {
        let segments = self.segments.values().map(|segment| (Arc::clone(segment), segment.size()));
        (self.start_offset, segments.collect())
    }

    /// The segment with this base offset, its present size, and the offsets and epochs that its batches must have up to that size.
    pub(super) fn segment_at(
        &self,
        base_offset: i64,
    ) -> Option<(Arc<Segment>, u64, BatchConstraints)> {
        let segment = self.segments.get(&base_offset)?;
        let constraints = BatchConstraints {
            end_offset: self.next_base_offset(base_offset).unwrap_or(self.end_offset),
            epochs: self.epochs.clone(),
        };
        Some((Arc::clone(segment), segment.size(), constraints))
    }

    /// Whether this very segment is in the log, and not a replacement with the same base offset.
    pub(super) fn contains(&self, segment: &Arc<Segment>) -> bool {
        self.segments.get(&segment.base_offset).is_some_and(|own| Arc::ptr_eq(own, segment))
    }

    /// Shows readers the batches that were written from `position` to the end of the active segment. Returns whether one of them begins
    /// a leader epoch.
    pub(super) fn publish_batches<'a>(
        &mut self,
        headers: impl Iterator<Item = &'a BatchHeader>,
        mut position: u64,
        cached: Option<CachedWrite>,
        active: &ActiveSegment,
    ) -> bool {
        let mut begins_epoch = false;
        for header in headers {
            begins_epoch |= self.epochs.assign(header.leader_epoch, header.base_offset);
            self.tail.push(header, position);
            self.end_offset = header.next_offset();
            position += header.size as u64;
        }
        self.tail.set_cached(cached);
        active.segment.set_size(active.size);
        debug_assert_eq!(position, active.size, "the batches end where the segment does");
        begins_epoch
    }

    pub(super) fn push_active_segment(&mut self, segment: &Arc<Segment>) {
        self.segments.insert(segment.base_offset, Arc::clone(segment));
        self.tail = Tail::default();
        self.assert_invariants();
    }

    /// Makes the log start at a segment that lies before all others.
    pub(super) fn prepend_segment(&mut self, segment: &Arc<Segment>) {
        self.segments.insert(segment.base_offset, Arc::clone(segment));
        self.start_offset = segment.base_offset;
    }

    pub(super) fn replace_segments(&mut self, old: &[Arc<Segment>], new: &[Arc<Segment>]) {
        for segment in old {
            self.segments.remove(&segment.base_offset);
        }
        self.segments.extend(new.iter().map(|segment| (segment.base_offset, Arc::clone(segment))));
        self.assert_invariants();
    }

    /// Raises the start offset. Returns whether that has changed the leader epochs.
    pub(super) fn advance_start_offset(&mut self, start_offset: i64) -> bool {
        self.start_offset = start_offset;
        self.assert_invariants();
        self.epochs.truncate_from_start(start_offset)
    }

    pub(super) fn lower_start_offset_to_first_epoch(&mut self) {
        if let Some(&(_, epoch_start)) = self.epochs.entries().first() {
            self.start_offset = self.start_offset.min(epoch_start);
        }
    }

    /// Makes the log end at `end_offset`, which lies `size` bytes into the segment `last`. The caller removes the later segments.
    pub(super) fn truncate(&mut self, end_offset: i64, last: &Segment, size: u64) {
        self.end_offset = end_offset;
        self.flushed_offset = self.flushed_offset.min(end_offset);
        self.recovery_point = self.recovery_point.min(end_offset);
        self.tail = Tail::default();
        self.epochs.truncate_from_end(end_offset);
        last.set_size(size);
        self.assert_invariants();
    }

    /// Replaces all segments by an empty one, which is on the disk.
    pub(super) fn reset(
        &mut self,
        start_offset: i64,
        empty: &Arc<Segment>,
        epochs: LeaderEpochCache,
    ) {
        let end_offset = empty.base_offset;
        let segments = BTreeMap::from([(end_offset, Arc::clone(empty))]);
        *self = LogView::new(segments, start_offset..end_offset, end_offset, epochs);
        self.assert_invariants();
    }

    /// Records that the log's own files are on the disk below `offset`, or below the log end offset if a truncation has lowered that.
    pub(super) fn advance_recovery_point(&mut self, offset: i64) {
        self.recovery_point = self.recovery_point.max(offset.min(self.end_offset));
        self.advance_flushed_offset(self.recovery_point);
    }

    pub(super) fn advance_flushed_offset(&mut self, offset: i64) {
        self.flushed_offset = self.flushed_offset.max(offset);
        self.assert_invariants();
    }

    /// Records that the whole log is on the disk, and closes its files.
    pub(super) fn close(&mut self) {
        self.flushed_offset = self.end_offset;
        self.recovery_point = self.end_offset;
        self.segments.values().for_each(|segment| segment.close());
    }

    /// Asserts that readers and the writer agree on the end of the log. That holds after recovery and after each successful write.
    #[track_caller]
    pub(super) fn assert_ends_with(&self, active: &ActiveSegment, next_offset: i64) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.assert_invariants();
        let end = self.end_offset;
        debug_assert!(
            end == next_offset,
            "the log ends at {end} for readers, and at {next_offset} for the writer"
        );
        let active = active.segment.base_offset;
        let last = self.segments.keys().next_back();
        debug_assert!(
            last == Some(&active),
            "the active segment is {active}, but the last one is {last:?}"
        );
        debug_assert!(active <= end, "the active segment {active} begins after the log end {end}");
    }

    /// Asserts the invariants that hold whenever the view's lock is released.
    #[track_caller]
    fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let start = self.start_offset;
        let end = self.end_offset;
        let synced = self.recovery_point;
        let flushed = self.flushed_offset;
        debug_assert!(start <= end, "the log starts at {start}, after its end {end}");
        debug_assert!(flushed <= end, "the flushed offset {flushed} is beyond the log end {end}");
        debug_assert!(
            synced <= flushed,
            "the recovery point {synced} is beyond the flushed offset {flushed}"
        );
        debug_assert!(!self.segments.is_empty(), "the log {start}..{end} has no segment");
        let tail_end = self.tail.end_offset();
        debug_assert!(
            tail_end.is_none_or(|offset| offset == end),
            "the last batch ends at {tail_end:?}, and not at the log end {end}"
        );
    }
}

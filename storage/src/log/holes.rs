//! Records that are missing although all files are well formed, because a segment was emptied, cut between two batches, or removed.
//!
//! Compaction leaves gaps too. A gap at the end of a closed segment is a *hole* if no compaction has been there, or if the segment's
//! indexes know a batch in it. No reader passes a hole, and no compaction or upload takes a segment that has one.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use super::Log;
use crate::{
    error::{Error, HOLE},
    index::Entry,
    segment::{Active, NO_TIMESTAMP, Segment},
};

/// Where the batches of a segment end.
#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    pub(super) offset: i64,
    /// Of the last batches, or of all.
    pub(super) max_timestamp: i64,
}

#[doc(hidden)]
impl Log {
    /// Makes the oldest records a hole if their segments were removed while the log was closed, so that a repair brings them back. A
    /// leader would otherwise have its followers delete their copies.
    pub fn restore_lost_start(&self, now: i64) -> Result<(), Error> {
        let Some(lost) = self.lost_start() else {
            return Ok(());
        };
        let _writer = self.writer()?;
        let mut empty = Active::create(&self.place, lost.start, &self.config(), now)?;
        empty.seal()?;
        empty.segment.sync(true)?;
        self.place.sync_dir()?;
        let mut view = self.view_mut();
        view.segments.insert(lost.start, Arc::clone(&empty.segment));
        view.start_offset = lost.start;
        drop(view);
        self.place.suspect(lost.start);
        Ok(())
    }

    /// As [`Self::restore_lost_start`], for a log without another replica. It only names the offsets.
    pub fn report_lost_start(&self) {
        if let Some(lost) = self.lost_start() {
            tracing::warn!(
                dir = %self.dir().display(),
                from_offset = lost.start,
                to_offset = lost.end,
                "the oldest segments were removed from the disk: their records are lost, and the log starts after them"
            );
        }
    }

    /// Lets readers pass the segments that are missing now, because the operator does without them.
    pub fn accept_lost_segments(&self) -> Result<(), Error> {
        self.delete_records(self.start_offset())?;
        self.note_compacted(self.end_offset(), 0)
    }

    /// Names the records that a log which was just opened lacks below its recovery point.
    pub(super) fn note_lost_end(&self, recovery_point: i64) -> Result<(), Error> {
        let end_offset = self.end_offset();
        if recovery_point <= end_offset {
            return Ok(());
        }
        // A truncation into a gap leaves the log's end after its last batch.
        if self.marks()?.compacted_end != recovery_point {
            self.has_lost_end.store(true, Ordering::Relaxed);
            tracing::error!(
                dir = %self.dir().display(),
                from_offset = end_offset,
                to_offset = recovery_point,
                "records that were on the disk are missing at the end of the log: its newest segment was cut or removed. A follower \
                 fetches them again. Otherwise they are lost, and new records get their offsets"
            );
        }
        self.place.volume.lower_positions(&self.name(), end_offset)?;
        self.note_truncated(end_offset)
    }

    /// Every deletion shortens the leader epochs first, so they tell where the log has started. Compaction and tiering do not.
    fn lost_start(&self) -> Option<Range<i64>> {
        let config = self.config();
        if config.compact || config.tiering.is_some() {
            return None;
        }
        let view = self.view();
        let (_, first) = *view.epochs.entries().first()?;
        (first < view.start_offset).then_some(first..view.start_offset)
    }

    /// Fails with [`Error::Corrupt`] if there is a hole before the segment at `next_base`, and has the segment repaired.
    pub(super) fn check_end(&self, segment: &Segment, next_base: i64) -> Result<(), Error> {
        match self.hole(segment, next_base)? {
            Some(_) => Err(segment.suspect(segment.corrupt(segment.size(), HOLE))),
            None => Ok(()),
        }
    }

    /// The offsets that are lost between a closed segment and the one at `next_base`. Reads the segment's last headers.
    pub(super) fn hole(
        &self,
        segment: &Segment,
        next_base: i64,
    ) -> Result<Option<Range<i64>>, Error> {
        let mut walk = segment.walk_to(next_base, segment.size())?;
        let mut max_timestamp = NO_TIMESTAMP;
        while let Some((_, header)) = walk.next_whole()? {
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        let end = End { offset: walk.next_offset(), max_timestamp };
        self.hole_after(segment, end, next_base)
    }

    pub(super) fn hole_after(
        &self,
        segment: &Segment,
        end: End,
        next_base: i64,
    ) -> Result<Option<Range<i64>>, Error> {
        let gap = end.offset..next_base;
        if gap.is_empty() || next_base <= self.start_offset() {
            return Ok(None);
        }
        let is_hole = !self.may_have_gaps(segment.base_offset)? || is_indexed(segment, end, &gap)?;
        Ok(is_hole.then_some(gap))
    }
}

/// Both fields of an entry must say so, or a flipped bit in an index would pass for lost records.
fn is_indexed(segment: &Segment, end: End, gap: &Range<i64>) -> Result<bool, Error> {
    let is_in_gap = |relative: i32| gap.contains(&(segment.base_offset + i64::from(relative)));
    let by_position = segment.offsets.last(&segment.place)?.is_some_and(|it| {
        let is_beyond = u64::try_from(it.position).is_ok_and(|at| segment.size() <= at);
        !it.is_zero() && is_in_gap(it.relative_offset) && is_beyond
    });
    let by_time = segment.times.last(&segment.place)?.is_some_and(|it| {
        !it.is_zero() && is_in_gap(it.relative_offset) && end.max_timestamp < it.timestamp
    });
    Ok(by_position || by_time)
}

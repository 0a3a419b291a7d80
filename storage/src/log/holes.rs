//! Records that are missing although all files are well formed, because a segment was emptied, cut between two batches, or removed.
//!
//! Compaction leaves gaps too. A gap at the end of a closed segment is a *hole* if those offsets were never compacted, or if the segment's
//! indexes have an entry in it. No read skips a hole, and a segment that has one is neither compacted nor uploaded.

use std::ops::Range;

use super::{Log, tiered::TieredLog};
use crate::{
    error::{Error, HOLE},
    index::IndexEntry,
    segment::{ActiveSegment, NO_TIMESTAMP, Segment},
};

/// The end of a segment's batches.
#[derive(Debug, Clone, Copy)]
pub(super) struct SegmentEnd {
    pub(super) offset: i64,
    /// The largest timestamp of the batches that were read, which may be only the last ones.
    pub(super) max_timestamp: i64,
}

/// Finds the records that are missing between the segments of a log, at its start, and at its end.
pub(super) struct HoleDetector<'a> {
    log: &'a Log,
}

impl<'a> HoleDetector<'a> {
    pub(super) fn new(log: &'a Log) -> Self {
        Self { log }
    }

    /// Fails with [`Error::Corrupt`] if a hole follows the segment, and has the segment repaired.
    pub(super) fn check(&self, segment: &Segment, next_base_offset: i64) -> Result<(), Error> {
        match self.find(segment, next_base_offset)? {
            Some(_) => Err(segment.mark_suspect(segment.corrupt(segment.size(), HOLE))),
            None => Ok(()),
        }
    }

    /// Returns the offsets that are lost between a closed segment and the next one. Reads the segment's last headers.
    pub(super) fn find(
        &self,
        segment: &Segment,
        next_base_offset: i64,
    ) -> Result<Option<Range<i64>>, Error> {
        let mut walk = segment.walk_to(next_base_offset, segment.size())?;
        let mut max_timestamp = NO_TIMESTAMP;
        while let Some((_, header)) = walk.next_skipping_damage()? {
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        let end = SegmentEnd { offset: walk.next_offset(), max_timestamp };
        self.find_after(segment, end, next_base_offset)
    }

    /// Works like [`Self::find`], for a caller that has read the segment.
    pub(super) fn find_after(
        &self,
        segment: &Segment,
        end: SegmentEnd,
        next_base_offset: i64,
    ) -> Result<Option<Range<i64>>, Error> {
        let gap = end.offset..next_base_offset;
        if gap.is_empty() || next_base_offset <= self.log.start_offset() {
            return Ok(None);
        }
        let is_hole = !self.log.marks.may_have_gaps(segment.base_offset)?
            || has_index_entry_in_gap(segment, end, &gap)?;
        Ok(is_hole.then_some(gap))
    }

    /// Puts an empty segment in the place of the lost oldest ones, which makes their records a hole.
    pub(super) fn restore_lost_start(&self, now: i64) -> Result<(), Error> {
        let log = self.log;
        let Some(lost) = self.lost_start() else {
            return Ok(());
        };
        let _writer = log.writer()?;
        let mut empty = ActiveSegment::create(&log.folder, lost.start, &log.settings(), now)?;
        empty.index_lost_records(now)?;
        empty.seal()?;
        empty.segment.sync(true)?;
        log.folder.sync_dir()?;
        log.view_mut().prepend_segment(&empty.segment);
        log.folder.mark_suspect(lost.start);
        Ok(())
    }

    pub(super) fn report_lost_start(&self) {
        if let Some(lost) = self.lost_start() {
            tracing::warn!(
                dir = %self.log.dir().display(),
                from_offset = lost.start,
                to_offset = lost.end,
                "the oldest segments were removed from the disk: their records are lost, and the log starts after them"
            );
        }
    }

    /// Reports the records that a log which was just opened lacks below its recovery point, and lowers its checkpoints.
    pub(super) fn report_lost_end(&self, recovery_point: i64) -> Result<(), Error> {
        let log = self.log;
        let end_offset = log.end_offset();
        if recovery_point <= end_offset {
            return Ok(());
        }
        // Nothing is lost if the recovery point is where the compacted part ends. A truncation into a gap of compaction puts the log end
        // offset beyond the last batch, and the reopened log ends with that batch.
        if log.marks.get()?.compacted_end() != recovery_point {
            log.damage.note_lost_end();
            tracing::error!(
                dir = %log.dir().display(),
                from_offset = end_offset,
                to_offset = recovery_point,
                "records that were on the disk are missing at the end of the log: its newest segment was cut or removed. A follower \
                 fetches them again. Otherwise they are lost, and new records get their offsets"
            );
        }
        log.folder.volume.lower_checkpoints(&log.name(), end_offset)?;
        log.marks.note_truncated(end_offset, &log.settings())
    }

    /// Returns the offsets of the oldest segments, if those were removed while the log was closed.
    ///
    /// Every deletion of records trims the leader epoch cache first, so its first entry shows where the log should start. Compaction keeps
    /// the first base offset. The oldest segments of a tiered log are removed without that.
    fn lost_start(&self) -> Option<Range<i64>> {
        if self.log.settings().tiering.is_some() {
            return None;
        }
        let (_, epoch_start) = *self.log.view().epochs().entries().first()?;
        let lost = epoch_start..self.log.start_offset();
        (!lost.is_empty() && !TieredLog::new(self.log).has_marker()).then_some(lost)
    }
}

/// Whether an index has an entry for a batch in the gap. Both fields of the entry must lie beyond the segment's end, or a flipped bit would
/// pass for lost records.
fn has_index_entry_in_gap(
    segment: &Segment,
    end: SegmentEnd,
    gap: &Range<i64>,
) -> Result<bool, Error> {
    let is_in_gap = |relative: i32| gap.contains(&(segment.base_offset + i64::from(relative)));
    let by_position = segment.offset_index.last(&segment.folder)?.is_some_and(|entry| {
        let is_beyond_file = u64::try_from(entry.position).is_ok_and(|at| segment.size() <= at);
        !entry.is_zero() && is_in_gap(entry.relative_offset) && is_beyond_file
    });
    let by_time = segment.time_index.last(&segment.folder)?.is_some_and(|entry| {
        !entry.is_zero() && is_in_gap(entry.relative_offset) && end.max_timestamp < entry.timestamp
    });
    Ok(by_position || by_time)
}

//! Reads: from an offset to the file range that holds its batches, and from a time to its offset.

use std::sync::Arc;

use super::{
    Log, LogSlice,
    holes::HoleDetector,
    slice::{ReadLimits, ReadPlan},
};
use crate::{
    aborted::AbortedTxn,
    batch_walk::BatchConstraints,
    error::Error,
    segment::{Segment, TimestampOffset},
};

/// A read fails when compaction or retention has removed its segment this many times in a row.
const ATTEMPTS_MAX: usize = 16;

/// Finds batches through the readers' [view](super::view) of the log. It waits for the writer's lock only to have the producer state
/// loaded.
pub(super) struct LogReader<'a> {
    log: &'a Log,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(log: &'a Log) -> Self {
        Self { log }
    }

    pub(super) fn read(&self, offset: i64, limits: ReadLimits) -> Result<LogSlice, Error> {
        self.log.folder.volume.check_online()?;
        self.retry_if_gone(|| self.read_once(offset, limits))
    }

    pub(super) fn read_committed(
        &self,
        offset: i64,
        limits: ReadLimits,
        now: i64,
    ) -> Result<(LogSlice, Vec<AbortedTxn>), Error> {
        self.log.folder.volume.check_online()?;
        // Loading also restores the entries of the transaction index that a crash has lost.
        self.log.load_producers(now)?;
        self.retry_if_gone(|| {
            let slice = self.read_once(offset, limits)?;
            if slice.is_empty() {
                return Ok((slice, Vec::new()));
            }
            let segments = self.segments_from(slice.segment())?;
            if !segments.iter().any(|segment| segment.has_aborted()) {
                return Ok((slice, Vec::new()));
            }
            // The search for aborted transactions ends with the slice, because a million of them may lie before the last stable offset.
            let next_base_offset = segments.get(1).map(|next| next.base_offset);
            let bound = slice.end_offset_bound()?.or(next_base_offset);
            let to = bound.map_or(limits.end_offset, |bound| bound.min(limits.end_offset));
            let aborted = aborted_in(&segments, offset, to)?;
            Ok((slice, aborted))
        })
    }

    pub(super) fn aborted(&self, from: i64, to: i64, now: i64) -> Result<Vec<AbortedTxn>, Error> {
        // Loading also restores the entries of the transaction index that a crash has lost.
        self.log.load_producers(now)?;
        self.retry_if_gone(|| {
            let view = self.log.view();
            let first = view.floor_segment(from).map_or(from, |segment| segment.base_offset);
            let segments = view.segments_from(first);
            drop(view);
            aborted_in(&segments, from, to)
        })
    }

    pub(super) fn next_batch(&self, offset: i64) -> Result<i64, Error> {
        self.retry_if_gone(|| {
            let plan = self.plan(offset, offset, i64::MAX)?;
            let next = plan.segment.next_intact_base_offset(
                offset,
                plan.segment_size,
                &plan.constraints,
            )?;
            Ok(next.or(plan.next_base_offset).unwrap_or_else(|| self.log.end_offset()))
        })
    }

    pub(super) fn offset_for_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<TimestampOffset>, Error> {
        self.log.folder.volume.check_online()?;
        self.retry_if_gone(|| {
            let (start_offset, segments) = self.log.view().start_offset_and_segments();
            for (index, (segment, size)) in segments.iter().enumerate() {
                // The search may find nothing in a segment whose largest timestamp is late enough, because the matching records may lie
                // below the start offset.
                if segment.largest_timestamp()? >= timestamp
                    && let Some(found) = segment.find_timestamp(timestamp, start_offset, *size)?
                {
                    let may_follow_hole = 0 < index
                        && found.offset == segment.base_offset
                        && timestamp < found.timestamp;
                    if may_follow_hole
                        && let Some(hole) = HoleDetector::new(self.log)
                            .find(&segments[index - 1].0, segment.base_offset)?
                    {
                        let offset = hole.start.max(start_offset);
                        return Ok(Some(TimestampOffset { offset, timestamp, leader_epoch: None }));
                    }
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
    }

    pub(super) fn offset_of_max_timestamp(&self) -> Result<Option<TimestampOffset>, Error> {
        self.log.folder.volume.check_online()?;
        self.retry_if_gone(|| {
            let (_, segments) = self.log.view().start_offset_and_segments();
            let mut newest: Option<(i64, Arc<Segment>, u64)> = None;
            for (segment, size) in segments {
                let (timestamp, _) = segment.max_timestamp_and_offset()?;
                if newest.as_ref().is_none_or(|(largest, ..)| *largest < timestamp) {
                    newest = Some((timestamp, segment, size));
                }
            }
            match newest {
                Some((_, segment, size)) => segment.find_max_timestamp(size),
                None => Ok(None),
            }
        })
    }

    /// Repeats `attempt` if compaction or retention has removed a segment between its lookup and its read.
    pub(super) fn retry_if_gone<T>(
        &self,
        attempt: impl Fn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        for _ in 1..ATTEMPTS_MAX {
            match attempt() {
                Err(Error::Gone { .. }) if !self.log.folder.is_abandoned() => (),
                result => return result,
            }
        }
        attempt()
    }

    fn read_once(&self, offset: i64, limits: ReadLimits) -> Result<LogSlice, Error> {
        let mut from = offset;
        loop {
            let plan = self.plan(from, offset, limits.end_offset)?;
            let next_base_offset = plan.next_base_offset;
            let slice = plan.into_slice(from, limits)?;
            match next_base_offset {
                Some(next_base_offset) if slice.is_after_last_batch() => {
                    HoleDetector::new(self.log).check(slice.segment(), next_base_offset)?;
                    from = next_base_offset;
                }
                _ => return Ok(slice),
            }
        }
    }

    /// Plans a read from the offset `from`, which is the `requested` one or the base offset of a later segment.
    fn plan(&self, from: i64, requested: i64, end_offset: i64) -> Result<ReadPlan, Error> {
        let view = self.log.view();
        view.check_in_range(requested)?;
        let Some(segment) = view.floor_segment(from) else {
            let local_start = view.first_base_offset();
            return Err(Error::NotLocal { offset: requested, local_start });
        };
        let next_base_offset = view.next_base_offset(from);
        let segment_size = segment.size();
        let end_offset = end_offset.min(view.end_offset());
        // The tail has positions in the active segment only.
        let tail = next_base_offset.is_none().then(|| view.tail());
        let first_batch = tail.and_then(|tail| tail.locate(from, segment_size));
        if first_batch.is_some() {
            self.log.tail_demand.renew();
        }
        let reaches_segment_end = next_base_offset.is_some_and(|next| next <= end_offset)
            || end_offset == view.end_offset();
        let end_position = if reaches_segment_end {
            Some(segment_size)
        } else {
            tail.and_then(|tail| tail.locate(end_offset, segment_size)).map(|batch| batch.position)
        };
        Ok(ReadPlan {
            segment: Arc::clone(segment),
            segment_size,
            next_base_offset,
            constraints: BatchConstraints {
                end_offset: next_base_offset.unwrap_or(view.end_offset()),
                epochs: view.epochs().clone(),
            },
            is_empty: from >= end_offset,
            first_batch,
            cached: tail.and_then(|tail| tail.cached()),
            end_position,
        })
    }

    /// Returns the segment and all later ones. Fails if compaction has replaced the segment, because the replacement may have dropped
    /// aborted transactions that the slice still contains.
    fn segments_from(&self, segment: &Arc<Segment>) -> Result<Vec<Arc<Segment>>, Error> {
        let segments = self.log.view().segments_from(segment.base_offset);
        match segments.first() {
            Some(first) if Arc::ptr_eq(first, segment) => Ok(segments),
            _ => Err(Error::Gone { path: segment.log.path(&segment.folder) }),
        }
    }
}

/// Returns the aborted transactions with records in `from..to`. `segments` begins with the segment that holds `from`.
fn aborted_in(segments: &[Arc<Segment>], from: i64, to: i64) -> Result<Vec<AbortedTxn>, Error> {
    let mut aborted = Vec::new();
    for segment in segments {
        if segment.aborted_within(from, to, &mut aborted)? {
            break;
        }
    }
    Ok(aborted)
}

//! The histories that the remote segments of one partition belong to (pure).
//!
//! A partition has several histories after its log has lost records and given their offsets to others. Leader epochs usually tell them
//! apart, but not if a cluster was put back from a backup, and has used an epoch twice. So segments that overlap in one epoch are compared
//! by a batch, and the times of their uploads say which later segments continue which of them.

use std::{
    collections::{BTreeSet, HashSet},
    ops::Range,
};

use protocol::batch::BatchHeader;
use storage::checkpoint::parse_epochs;
use uuid::Uuid;

use crate::{lineage::Lineage, segment::RemoteSegment};

/// One version of a partition's records, up to the end of the segment `last`.
#[derive(Debug, Clone)]
pub struct LogHistory {
    pub lineage: Lineage,
    /// The segments with any of the history's records, by start offset. The end of a segment may belong to another history.
    pub segments: Vec<RemoteSegment>,
    pub last: RemoteSegment,
}

/// Two segments that have the same leader epoch at the last offset that both have.
#[derive(Debug, Clone, Copy)]
pub struct SegmentOverlap<'a> {
    /// The two segments, in the order of their uploads.
    pub segments: [&'a RemoteSegment; 2],
    pub offset: i64,
}

impl LogHistory {
    /// Builds the history that ends with `last`, which is among `all`. `epoch_file` is its leader epoch file, and may be empty. `conflicts`
    /// are the [`overlaps`] whose segments have different batches.
    pub fn of(
        last: &RemoteSegment,
        all: &[RemoteSegment],
        conflicts: &[SegmentOverlap<'_>],
        epoch_file: &[u8],
    ) -> Self {
        let excluded: HashSet<Uuid> = conflicts
            .iter()
            .map(|it| match it.segments {
                [earlier, later] if upload_order(later) <= upload_order(last) => earlier.id,
                [_, later] => later.id,
            })
            .collect();
        let earlier = all.iter().filter(|it| rank(it) <= rank(last) && !excluded.contains(&it.id));
        let mut segments: Vec<RemoteSegment> = earlier.cloned().collect();
        let lineage = lineage(last, &segments, epoch_file);
        segments.retain(|it| !lineage.shared(it).is_empty());
        segments.sort_by_key(|it| it.start_offset);
        Self { lineage, segments, last: last.clone() }
    }

    /// Returns the segments that have no record of another history, by start offset.
    pub fn whole(&self) -> impl Iterator<Item = &RemoteSegment> {
        self.segments.iter().filter(|it| self.lineage.has(it))
    }
}

/// Returns the segment with the highest leader epoch, and among those the highest offset.
pub(crate) fn newest<'a>(
    segments: impl IntoIterator<Item = &'a RemoteSegment>,
) -> Option<&'a RemoteSegment> {
    segments.into_iter().max_by_key(|it| rank(it))
}

pub(crate) fn overlaps(segments: &[RemoteSegment]) -> Vec<SegmentOverlap<'_>> {
    let mut sorted: Vec<&RemoteSegment> = segments.iter().collect();
    sorted.sort_by_key(|it| it.start_offset);
    let mut overlaps = Vec::new();
    for (at, one) in sorted.iter().enumerate() {
        let later = sorted[at + 1..].iter();
        for other in later.take_while(|it| it.start_offset <= one.end_offset) {
            let offset = one.end_offset.min(other.end_offset);
            if one.epoch_at(offset) == other.epoch_at(offset) {
                let mut segments = [*one, *other];
                segments.sort_by_key(|it| upload_order(it));
                overlaps.push(SegmentOverlap { segments, offset });
            }
        }
    }
    overlaps
}

/// Whether two logs have the same batch at an offset. Returns `None` if one has none, or if compaction may have changed it: replicas
/// compact at different times.
pub fn is_same_batch(one: Option<BatchHeader>, other: Option<BatchHeader>) -> Option<bool> {
    let is_as_written = |it: &BatchHeader| {
        i64::from(it.record_count) == it.next_offset() - it.base_offset && !it.has_delete_horizon()
    };
    let one = one.filter(is_as_written)?;
    let other = other.filter(is_as_written)?;
    let overlap = one.base_offset <= other.last_offset() && other.base_offset <= one.last_offset();
    let identity = |it: BatchHeader| (it.base_offset, it.leader_epoch, it.crc);
    overlap.then(|| identity(one) == identity(other))
}

/// Returns the ranges within `offsets` that no segment covers. The segments must ascend by start offset.
pub fn gaps<'a>(
    segments: impl Iterator<Item = &'a RemoteSegment>,
    offsets: &Range<i64>,
) -> Vec<Range<i64>> {
    let mut gaps = Vec::new();
    let mut end = offsets.start;
    for segment in segments {
        gaps.push(end..segment.start_offset.min(offsets.end));
        end = end.max(segment.next_offset());
    }
    gaps.push(end..offsets.end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}

fn rank(segment: &RemoteSegment) -> (Option<i32>, i64, Uuid) {
    let epoch = segment.epoch_at(segment.end_offset);
    (epoch, segment.end_offset, segment.id)
}

fn upload_order(segment: &RemoteSegment) -> (i64, Uuid) {
    (segment.event_timestamp_ms, segment.id)
}

/// Returns the leader epochs before the end of `last`, as far back as its epoch file and the other segments have them.
fn lineage(last: &RemoteSegment, segments: &[RemoteSegment], epoch_file: &[u8]) -> Lineage {
    let mut lineage = Lineage {
        epochs: parse_epochs(epoch_file).unwrap_or_default(),
        end_offset: last.next_offset(),
    };
    let ascends = lineage.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1);
    if !ascends || !lineage.has(last) {
        lineage.epochs.clone_from(&last.epochs);
    }
    // Going back, the history continues with the latest leader that has written a lower offset. Gaps make no difference to that.
    let with_records = segments
        .iter()
        .flat_map(|segment| segment.epochs.iter().filter(|it| it.1 <= segment.end_offset));
    let known: BTreeSet<(i32, i64)> = with_records.copied().collect();
    lineage.epochs.reverse();
    for (epoch, offset) in known.into_iter().rev() {
        match lineage.epochs.last_mut() {
            Some(first) if first.0 == epoch => first.1 = first.1.min(offset),
            Some(first) if epoch < first.0 && offset < first.1 => {
                lineage.epochs.push((epoch, offset))
            }
            _ => {}
        }
    }
    lineage.epochs.reverse();
    lineage
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;
    use crate::lineage::tests::segment;

    #[test]
    fn two_runs_in_one_epoch_keep_their_own_segments() {
        // The backup ends at 10. The lost run has come to 40, and the restored one to 30.
        let starts = [0, 10, 20, 30, 10, 20].into_iter().zip(1..);
        let all = Vec::from_iter(starts.map(|(start, time)| RemoteSegment {
            id: Uuid::from_u128(time),
            event_timestamp_ms: time.try_into().unwrap(),
            ..segment(&[(0, start)], start + 10)
        }));
        let conflicts = overlaps(&all);
        let ids = |last: usize| {
            let history = LogHistory::of(&all[last], &all, &conflicts, b"");
            Vec::from_iter(history.whole().map(|it| it.id.as_u128()))
        };
        assert_eq!((ids(3), ids(5)), (vec![1, 2, 3, 4], vec![1, 5, 6]));
    }

    #[test]
    fn a_compacted_batch_shows_no_difference() {
        let header = |value: &[u8]| {
            let mut batch = BatchBuilder::new().base_offset(5);
            batch.push(0, None, Some(value), &[]);
            batch.build().map(|it| *it.header())
        };
        assert_eq!(is_same_batch(header(b"a"), header(b"a")), Some(true));
        assert_eq!(is_same_batch(header(b"a"), header(b"b")), Some(false));
        let compacted = header(b"b").map(|it| BatchHeader { last_offset_delta: 3, ..it });
        assert_eq!(is_same_batch(header(b"a"), compacted), None);
    }
}

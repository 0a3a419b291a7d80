//! Which remote segments belong to a replica's history (pure).
//!
//! Remote segments overlap, because replicas roll at different offsets, and some are from a history that lost an unclean election.
//! Two logs with the same leader epoch at an offset have the same records up to there. So epochs alone decide.
//!
//! After an unclean election, a segment is read only as far as it belongs to the replica's history, and does not count as a copy.

use std::ops::Range;

use crate::segment::{RemoteSegment, SegmentState};

/// The history of a replica's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lineage {
    /// Leader epochs and their first offsets, ascending.
    pub epochs: Vec<(i32, i64)>,
    /// The offset after the log's last record.
    pub end_offset: i64,
}

impl Lineage {
    /// Returns the offsets of a finished segment that hold this log's records. They are its first ones, and may be none.
    pub fn shared(&self, segment: &RemoteSegment) -> Range<i64> {
        let ends = spans(&segment.epochs, segment.next_offset()).filter_map(|(epoch, theirs)| {
            let at = self.epochs.binary_search_by_key(&epoch, |it| it.0).ok()?;
            let (_, ours) = spans(&self.epochs[at..], self.end_offset).next()?;
            let end = ours.end.min(theirs.end);
            (ours.start.max(theirs.start) < end).then_some(end)
        });
        let end = ends.max().filter(|_| segment.state == SegmentState::CopyFinished);
        segment.start_offset..end.unwrap_or(segment.start_offset)
    }

    /// Whether the segment is finished, and all of it is this log's. Only such a segment counts as a copy.
    pub fn has(&self, segment: &RemoteSegment) -> bool {
        let shared = self.shared(segment);
        !shared.is_empty() && shared.end == segment.next_offset()
    }

    /// Returns the end of the copied offsets: `end`, or the segment's end if it is a copy that continues them without a gap. Segments must
    /// come by ascending end.
    pub fn extend(&self, end: i64, segment: &RemoteSegment) -> i64 {
        if segment.start_offset <= end && self.has(segment) {
            end.max(segment.next_offset())
        } else {
            end
        }
    }

    /// Whether the segment has records of a later leader than any that this log knows.
    pub(crate) fn is_before(&self, segment: &RemoteSegment) -> bool {
        self.epochs.last().map(|it| it.0) < segment.epochs.last().map(|it| it.0)
    }

    /// Returns the leader epoch of the record at `offset`, or `None` before the first known epoch.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|it| it.1 <= offset).map(|it| it.0)
    }

    /// Returns the first offset with a known epoch.
    pub fn start_offset(&self) -> i64 {
        self.epochs.first().map_or(self.end_offset, |it| it.1)
    }

    /// Returns the epochs of these offsets, in the form that their segment's metadata has.
    pub fn epochs_of(&self, offsets: Range<i64>) -> Vec<(i32, i64)> {
        let spans = spans(&self.epochs, self.end_offset);
        let within = spans.filter(|(_, span)| span.start < offsets.end && offsets.start < span.end);
        within.map(|(epoch, span)| (epoch, span.start.max(offsets.start))).collect()
    }

    /// Returns the epochs before the known ones, as far back as `segments` have them. Segments must come by ascending end.
    ///
    /// If two histories lead up to the known one, that of the later leader is chosen.
    pub fn earlier_epochs(&self, mut segments: Vec<RemoteSegment>) -> Vec<(i32, i64)> {
        let Some(&(mut epoch, mut offset)) = self.epochs.first() else {
            return Vec::new();
        };
        let mut earlier = Vec::new();
        loop {
            while segments.pop_if(|last| offset <= last.start_offset).is_some() {}
            let reaching = segments.iter().rev().take_while(|it| offset <= it.next_offset());
            let fitting = reaching.filter_map(|it| {
                let before = it.epoch_at(offset - 1).filter(|before| *before <= epoch)?;
                (it.state == SegmentState::CopyFinished).then_some((before, it))
            });
            let Some((_, segment)) = fitting.max_by_key(|(before, _)| *before) else {
                break;
            };
            let before = segment.epochs.iter().rev().filter(|it| it.1 < offset);
            earlier.extend(before);
            // The segment has an epoch below `offset`, so the loop ends.
            (epoch, offset) = earlier[earlier.len() - 1];
        }
        earlier.reverse();
        earlier
    }
}

/// Returns each epoch with its offsets. The last one ends at `end`.
fn spans(epochs: &[(i32, i64)], end: i64) -> impl Iterator<Item = (i32, Range<i64>)> {
    let ends = epochs.iter().skip(1).map(|next| next.1).chain([end]);
    let spans = epochs.iter().zip(ends);
    spans.map(move |(&(epoch, start), next)| (epoch, start..next.min(end)))
}

#[cfg(test)]
pub(crate) mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::segment::PartitionId;

    /// A finished segment of 100 bytes that ends before `next_offset`.
    pub(crate) fn segment(epochs: &[(i32, i64)], next_offset: i64) -> RemoteSegment {
        RemoteSegment {
            partition: PartitionId { topic_id: Uuid::nil(), index: 0 },
            topic: "t".to_owned(),
            id: Uuid::nil(),
            start_offset: epochs[0].1,
            end_offset: next_offset - 1,
            broker_id: 1,
            max_timestamp_ms: next_offset,
            event_timestamp_ms: 0,
            epochs: epochs.to_vec(),
            size_bytes: 100,
            custom_metadata: None,
            txn_index_empty: true,
            state: SegmentState::CopyFinished,
        }
    }

    pub(crate) fn lineage(epochs: &[(i32, i64)], end_offset: i64) -> Lineage {
        Lineage { epochs: epochs.to_vec(), end_offset }
    }

    #[test]
    fn a_segment_is_shared_up_to_where_its_history_diverges() {
        let log = lineage(&[(1, 5), (3, 20), (6, 40)], 50);
        for (epochs, next, shared) in [
            (&[(1, 5)][..], 20, 5..20),
            // The log start offset has moved into the segment.
            (&[(0, 0), (1, 3)], 10, 0..10),
            // Epoch 2 wrote nothing.
            (&[(1, 10), (2, 20), (3, 20)], 30, 10..30),
            // The leader of epoch 1 went on, and lost.
            (&[(1, 10)], 30, 10..20),
            (&[(1, 10), (2, 15)], 30, 10..15),
            (&[(1, 20)], 30, 20..20),
            (&[(4, 30)], 35, 30..30),
            // This replica has not fetched all of it yet.
            (&[(6, 45)], 60, 45..50),
        ] {
            let segment = segment(epochs, next);
            assert_eq!(log.shared(&segment), shared, "{epochs:?}");
            assert_eq!(log.has(&segment), shared.end == next, "{epochs:?}");
        }
    }

    #[test]
    fn only_finished_segments_without_a_gap_count_as_copied() {
        let log = lineage(&[(0, 0)], 100);
        let unfinished =
            RemoteSegment { state: SegmentState::CopyStarted, ..segment(&[(0, 25)], 40) };
        let segments = [
            segment(&[(0, 0)], 10),
            segment(&[(0, 15)], 20),
            segment(&[(0, 5)], 25),
            unfinished,
            segment(&[(0, 40)], 50),
        ];
        assert_eq!(segments.iter().fold(0, |end, it| log.extend(end, it)), 25);
    }

    #[test]
    fn a_segment_gets_the_epochs_of_its_offsets() {
        let log = lineage(&[(1, 5), (3, 20), (6, 40)], 50);
        assert_eq!(log.epochs_of(10..40), [(1, 10), (3, 20)]);
        assert_eq!(log.epochs_of(20..41), [(3, 20), (6, 40)]);
    }

    #[test]
    fn lost_epochs_are_those_of_the_history_that_won() {
        let segments = vec![
            segment(&[(0, 0)], 10),
            segment(&[(0, 10)], 30),
            segment(&[(0, 10), (2, 15)], 30),
            segment(&[(2, 30)], 40),
            segment(&[(7, 35)], 45),
        ];
        let earlier = lineage(&[(3, 40)], 50).earlier_epochs(segments);
        assert_eq!(earlier, [(0, 0), (0, 10), (2, 15), (2, 30)]);
    }
}

//! The choice of the remote segments that a leader deletes (pure).

use std::ops::ControlFlow;

use storage::config::LogSettings;

use crate::{
    lineage::Lineage,
    segment::{RemoteSegment, SegmentState},
};

/// One pass of retention over a partition's segments, by ascending end.
#[derive(Debug)]
pub struct RemoteRetention<'a> {
    pub lineage: &'a Lineage,
    pub config: &'a LogSettings,
    /// The log start offset. The pass raises it, and it must be durable before a segment is deleted.
    pub start_offset: i64,
    pub high_watermark: i64,
    /// The size of the log: the remote segments of its lineage, and the local ones that are not copied. The pass lowers it.
    pub size_bytes: u64,
    /// The current time, in ms since the epoch.
    pub now: i64,
}

impl RemoteRetention<'_> {
    /// Decides whether the next segment is deleted. Returns `Break` if it and all later ones stay.
    pub fn deletes(&mut self, segment: &RemoteSegment) -> ControlFlow<(), bool> {
        // A leader that has not heard of its successor must leave the successor's copies alone.
        if segment.state != SegmentState::CopyFinished || self.lineage.is_before(segment) {
            return ControlFlow::Continue(false);
        }
        if segment.end_offset < self.start_offset {
            return ControlFlow::Continue(true);
        }
        let LogSettings { retention_ms, retention_bytes, delete, .. } = *self.config;
        let left = self.size_bytes.saturating_sub(segment.size_bytes);
        let is_old =
            0 <= retention_ms && retention_ms < self.now.saturating_sub(segment.max_timestamp_ms);
        if !self.lineage.has(segment) {
            // The segment is of another history, and may be the only copy of its records, so only its age deletes it.
            return ControlFlow::Continue(delete && is_old);
        }
        let is_excess = u64::try_from(retention_bytes).is_ok_and(|keep| keep <= left);
        if !(delete && (is_old || is_excess) && segment.end_offset < self.high_watermark) {
            return ControlFlow::Break(());
        }
        self.start_offset = segment.next_offset();
        self.size_bytes = left;
        ControlFlow::Continue(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lineage::tests::{lineage, segment};

    /// The ends of the deleted segments, and the new start offset. The time is 100, and a segment's timestamp is its end.
    fn check(
        lineage: &Lineage,
        segments: &[RemoteSegment],
        start_offset: i64,
        (retention_ms, retention_bytes): (i64, i64),
    ) -> (Vec<i64>, i64) {
        let config = LogSettings { retention_ms, retention_bytes, ..LogSettings::default() };
        let mut pass = RemoteRetention {
            lineage,
            config: &config,
            start_offset,
            high_watermark: 35,
            size_bytes: 450,
            now: 100,
        };
        let verdicts =
            segments.iter().map_while(|it| Some((it, pass.deletes(it).continue_value()?)));
        let deleted = verdicts.filter_map(|(it, deletes)| deletes.then_some(it.next_offset()));
        (deleted.collect(), pass.start_offset)
    }

    #[test]
    fn the_oldest_segments_go_by_start_offset_age_and_size() {
        let log = lineage(&[(0, 0)], 45);
        let segments = [0, 10, 20, 30].map(|start| segment(&[(0, start)], start + 10));
        assert_eq!(check(&log, &segments, 0, (-1, -1)), (vec![], 0));
        assert_eq!(check(&log, &segments, 19, (-1, -1)), (vec![10], 19));
        assert_eq!(check(&log, &segments, 0, (75, -1)), (vec![10, 20], 20));
        assert_eq!(check(&log, &segments, 0, (-1, 251)), (vec![10], 10));
        // The start offset does not pass the high watermark.
        assert_eq!(check(&log, &segments, 0, (0, 0)), (vec![10, 20, 30], 30));
    }

    #[test]
    fn overlapping_and_failed_copies_do_not_stop_retention() {
        let failed = RemoteSegment { state: SegmentState::CopyStarted, ..segment(&[(0, 0)], 9) };
        let segments =
            [failed, segment(&[(0, 0)], 10), segment(&[(0, 5)], 20), segment(&[(0, 20)], 30)];
        assert_eq!(check(&lineage(&[(0, 0)], 45), &segments, 0, (75, -1)), (vec![10, 20], 20));
    }

    #[test]
    fn a_former_leader_deletes_nothing_of_its_successor() {
        let successors = [segment(&[(1, 0)], 10)];
        assert_eq!(check(&lineage(&[(0, 20)], 45), &successors, 20, (0, 0)), (vec![], 20));
    }

    #[test]
    fn a_losing_segment_never_moves_the_start_and_goes_only_when_it_has_expired() {
        let losing = [segment(&[(0, 10)], 60)];
        let log = lineage(&[(0, 0), (1, 10)], 45);
        assert_eq!(check(&log, &losing, 0, (40, 0)), (vec![], 0));
        assert_eq!(check(&log, &losing, 0, (39, 0)), (vec![60], 0));
        // An empty log has replaced the one that the segment is from.
        assert_eq!(check(&lineage(&[(1, 0)], 0), &losing, 0, (-1, -1)), (vec![], 0));
    }
}

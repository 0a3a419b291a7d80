//! The holes in a copy whose replacements may still be missing (pure).
//!
//! A *hole* is an offset that the source does not serve, although it lies within its log. Compaction leaves holes, and so does Redpanda at
//! the start of each transaction. The two look alike, so each hole is taken for a record that a later one of the same key has replaced.
//!
//! That later record lies below the high watermark of the response that has shown the hole. A round must therefore not count the offsets
//! from the hole on as copied, until the copy has reached that high watermark. A copy that keeps up reaches it with the same response.

use std::{collections::VecDeque, ops::Range};

#[derive(Debug, Clone, Default)]
pub(super) struct OpenHoles {
    /// Each range begins at a hole, and contains the replacements of all its holes. The ranges ascend, and do not overlap.
    ranges: VecDeque<Range<i64>>,
}

impl OpenHoles {
    /// Notes a response of the source, before its batches are appended.
    pub(super) fn note_response(&mut self, first_hole: Option<i64>, source_high_watermark: i64) {
        if let Some(last) = self.ranges.back_mut() {
            // A replacement can have been replaced in turn.
            if first_hole.is_some_and(|it| it < last.end) {
                last.end = source_high_watermark;
                return;
            }
            // A source that has lost records may never reach its earlier high watermark again.
            last.end = last.end.min(source_high_watermark);
        }
        self.ranges.extend(first_hole.map(|it| it..source_high_watermark));
    }

    /// Forgets the holes whose replacements lie below the copy's high watermark. Returns the first of the others.
    pub(super) fn close_below(&mut self, high_watermark: i64) -> Option<i64> {
        while self.ranges.front().is_some_and(|it| it.end <= high_watermark) {
            self.ranges.pop_front();
        }
        self.ranges.front().map(|it| it.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_keeps_up_closes_each_hole_although_new_ones_follow() {
        let mut holes = OpenHoles::default();
        holes.note_response(Some(0), 5);
        holes.note_response(Some(5), 9);
        assert_eq!([4, 5, 9].map(|it| holes.close_below(it)), [Some(0), Some(5), None]);
    }

    #[test]
    fn a_hole_stays_open_while_its_replacement_may_be_a_hole_too() {
        let mut holes = OpenHoles::default();
        holes.note_response(Some(3), 100);
        holes.note_response(None, 150);
        holes.note_response(Some(99), 200);
        assert_eq!([199, 200].map(|it| holes.close_below(it)), [Some(3), None]);
    }

    #[test]
    fn a_hole_does_not_wait_for_records_that_the_source_has_lost() {
        let mut holes = OpenHoles::default();
        holes.note_response(Some(3), 100);
        holes.note_response(None, 80);
        assert_eq!(holes.close_below(80), None);
    }
}

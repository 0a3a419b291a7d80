//! The parts of a segment's file that may have come from the disk since their batches were last checked.
//!
//! Bytes that this process has written or checked stay as they are while the page cache has them.

use std::ops::Range;

use parking_lot::Mutex;

/// The limit on the number of ranges. Each consumer of a backlog splits one range. At the limit no range is split, so further consumers
/// check some batches twice.
const RANGES_MAX: usize = 32;

/// The unchecked ranges of positions, in no order.
#[derive(Debug, Default)]
pub(crate) struct UncheckedRanges(Mutex<Vec<Range<u64>>>);

impl UncheckedRanges {
    /// Marks the first `size` bytes as unchecked again.
    pub(crate) fn reset(&self, size: u64) {
        *self.0.lock() = Vec::from_iter((0 < size).then_some(0..size));
    }

    pub(crate) fn overlaps(&self, range: &Range<u64>) -> bool {
        self.0
            .lock()
            .iter()
            .any(|unchecked| unchecked.start < range.end && range.start < unchecked.end)
    }

    pub(crate) fn remove(&self, checked: Range<u64>) {
        let mut ranges = self.0.lock();
        let parts = ranges.iter().flat_map(|range| {
            [range.start..range.end.min(checked.start), range.start.max(checked.end)..range.end]
        });
        let left = Vec::from_iter(parts.filter(|part| !part.is_empty()));
        if left.len() <= RANGES_MAX && !checked.is_empty() {
            *ranges = left;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checked_ranges_are_removed_and_their_number_is_bounded() {
        let unchecked = UncheckedRanges::default();
        unchecked.reset(1000);
        (0..100).for_each(|it| unchecked.remove(10 * it..10 * it + 5));
        assert!(!unchecked.overlaps(&(10..15)) && unchecked.overlaps(&(10..16)));
        assert!(unchecked.overlaps(&(900..905)));
        unchecked.remove(0..1000);
        assert!(!unchecked.overlaps(&(0..2000)));
    }
}

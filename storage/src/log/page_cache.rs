//! Drops the older bytes of a log from the page cache. It is meant for a log that is written but not read.

use std::{num::NonZero, sync::Arc};

use super::Log;

/// One call releases this many segments at most. Earlier calls have dealt with older ones.
const SEGMENTS_MAX: usize = 4;

/// Tells the kernel to drop the log from the page cache, except for its newest `kept_bytes`.
pub(super) fn release(log: &Log, kept_bytes: u64) {
    let released: Vec<_> = {
        let view = log.view();
        let newest_first = view.segments().values().rev();
        let sizes = newest_first.map(|segment| (Arc::clone(segment), segment.size()));
        before_newest(sizes, kept_bytes).take(SEGMENTS_MAX).collect()
    };
    for (segment, size) in released.into_iter().rev() {
        if let Ok(file) = segment.log.open(&log.folder) {
            // This is only a hint to the kernel. The next sync reports a write that has failed.
            let _ = file.release(size);
        }
    }
}

/// Returns how many bytes of each segment lie before the newest `kept` bytes of the log. `sizes` begins with the newest segment.
fn before_newest<S>(
    sizes: impl Iterator<Item = (S, u64)>,
    mut kept: u64,
) -> impl Iterator<Item = (S, NonZero<u64>)> {
    sizes.filter_map(move |(segment, size)| {
        let kept_here = kept.min(size);
        kept -= kept_here;
        Some((segment, NonZero::new(size - kept_here)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_bytes_are_kept_across_segments() {
        for (kept, wanted) in [
            (0, &[('c', 10), ('b', 100), ('a', 100)][..]),
            (10, &[('b', 100), ('a', 100)]),
            (40, &[('b', 70), ('a', 100)]),
            (500, &[]),
        ] {
            let sizes = [('c', 10), ('b', 100), ('a', 100)].into_iter();
            let released = before_newest(sizes, kept).map(|(name, size)| (name, size.get()));
            assert_eq!(released.collect::<Vec<_>>(), wanted, "{kept}");
        }
    }
}

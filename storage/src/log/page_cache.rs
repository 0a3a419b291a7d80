//! Giving the page cache back, for a log that is written and not read.

use std::{num::NonZero, sync::Arc};

use super::Log;

/// How many segments are released at a time. Earlier calls have dealt with older ones.
const SEGMENTS_MAX: usize = 4;

impl Log {
    /// Takes what lies before the newest `kept` bytes out of the page cache. May wait for the disk.
    ///
    /// What is not on the disk yet begins to be written, and goes with a later call. This makes nothing durable.
    pub fn release_cache(&self, kept: u64) {
        let released: Vec<_> = {
            let view = self.view();
            let sizes = view.segments.values().rev().map(|it| (Arc::clone(it), it.size()));
            before_newest(sizes, kept).take(SEGMENTS_MAX).collect()
        };
        for (segment, size) in released.into_iter().rev() {
            if let Ok(file) = segment.log.get(&self.place) {
                // A hint. A write that fails is reported by the next sync.
                let _ = file.release(size);
            }
        }
    }
}

/// How many bytes of each segment lie before the newest `kept` of the log. `sizes` begins with the newest segment.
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

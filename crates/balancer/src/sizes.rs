//! The sizes that partitions have had lately.
//!
//! Retention and compaction make a log's size saw-toothed. A balance of the sizes of one moment is lost in the next, but one of the peaks
//! lasts. The window has two halves, and the older one is dropped as a whole.

use std::collections::HashMap;

use cluster::PartitionKey;

const HALF_MS: i64 = 30 * 60 * 1000;

#[derive(Debug, Default)]
pub(crate) struct RecentSizes {
    newer: HashMap<PartitionKey, SizeRange>,
    older: HashMap<PartitionKey, SizeRange>,
    /// The time at which the newer half began, in ms.
    since: i64,
}

/// The least and the greatest size (bytes).
type SizeRange = (u64, u64);

impl RecentSizes {
    pub(crate) fn expire(&mut self, now: i64) {
        let age_ms = now.saturating_sub(self.since);
        if HALF_MS <= age_ms {
            self.older = std::mem::take(&mut self.newer);
            self.since = now;
        }
        if 2 * HALF_MS <= age_ms {
            self.older.clear();
        }
    }

    /// Notes a partition's size. A size of 0 is skipped, because a partition that no broker reports has it too.
    pub(crate) fn record(&mut self, key: PartitionKey, size_bytes: u64) {
        if 0 < size_bytes {
            let known = self.newer.entry(key).or_insert((size_bytes, size_bytes));
            *known = widen(*known, (size_bytes, size_bytes));
        }
    }

    /// Returns the partition's least and greatest size within the window, including its present `size_bytes`.
    pub(crate) fn extremes(&self, key: PartitionKey, size_bytes: u64) -> SizeRange {
        let known = [&self.newer, &self.older].into_iter().filter_map(|it| it.get(&key));
        known.copied().fold((size_bytes, size_bytes), widen)
    }
}

fn widen(a: SizeRange, b: SizeRange) -> SizeRange {
    (a.0.min(b.0), a.1.max(b.1))
}

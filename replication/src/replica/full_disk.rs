//! The followed partitions whose records do not fit on the disk (pure: `now` is an argument, in ms).
//!
//! Such a partition is fetched again as soon as there is room. Until then it is fetched at a low rate, and its records are dropped. The
//! fetches go on because a response also carries the leader's log start offset, through which DeleteRecords can free this disk.

use std::collections::BTreeMap;

use cluster::PartitionKey;

/// The interval, in ms, between two checks for free space.
const CHECK_INTERVAL_MS: i64 = 250;

/// The shortest time, in ms, between two fetches of a partition that has no room.
const PAUSE_MIN_MS: i64 = 1000;

/// The limit on the rate of records that are fetched and dropped, about 4 MB/s.
const DROPPED_BYTES_PER_MS: usize = 4000;

#[derive(Debug, Default)]
pub(super) struct FullDiskBackoff {
    /// The size in bytes of each partition's records that did not fit.
    sizes: BTreeMap<PartitionKey, usize>,
    /// The time by which [`DROPPED_BYTES_PER_MS`] would have allowed all bytes that were dropped so far.
    within_rate_at: i64,
    checked_at: i64,
}

impl FullDiskBackoff {
    /// Records that `size` bytes did not fit. Returns the time of the partition's next fetch if the disk stays full.
    pub(super) fn add(&mut self, key: PartitionKey, size: usize, now: i64) -> i64 {
        if self.sizes.is_empty() {
            self.checked_at = now;
        }
        self.sizes.insert(key, size);
        let cost = i64::try_from(size / DROPPED_BYTES_PER_MS).unwrap_or(i64::MAX);
        self.within_rate_at = self.within_rate_at.max(now).saturating_add(cost);
        self.within_rate_at.max(now + PAUSE_MIN_MS)
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        self.sizes.remove(&key);
    }

    /// Returns the time at which [`Self::take_fitting`] should be called next.
    pub(super) fn next_check(&self) -> Option<i64> {
        (!self.sizes.is_empty()).then_some(self.checked_at + CHECK_INTERVAL_MS)
    }

    /// Removes and returns the partitions whose records now fit.
    pub(super) fn take_fitting(
        &mut self,
        now: i64,
        fits: impl Fn(PartitionKey, usize) -> bool,
    ) -> Vec<PartitionKey> {
        if self.next_check().is_none_or(|due| now < due) {
            return Vec::new();
        }
        self.checked_at = now;
        let fitting: Vec<PartitionKey> = self
            .sizes
            .iter()
            .filter(|(key, size)| fits(**key, **size))
            .map(|(key, _)| *key)
            .collect();
        fitting.iter().for_each(|key| self.remove(*key));
        if self.sizes.is_empty() {
            self.within_rate_at = now;
        }
        fitting
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn many_partitions_share_one_rate_and_resume_together() {
        let mut backoff = FullDiskBackoff::default();
        let waits = (0..100).map(|index| backoff.add((Uuid::nil(), index), 1_000_000, 0));
        let waits: Vec<i64> = waits.collect();
        assert_eq!((waits[0], waits[99]), (PAUSE_MIN_MS, 25_000));
        assert_eq!(backoff.take_fitting(CHECK_INTERVAL_MS, |_, _| false), []);
        assert_eq!(backoff.take_fitting(2 * CHECK_INTERVAL_MS, |_, _| true).len(), 100);
        assert_eq!(backoff.next_check(), None);
    }
}

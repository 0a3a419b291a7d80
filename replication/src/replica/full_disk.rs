//! The followed partitions whose records do not fit on the disk (pure: `now` is an argument, in ms).
//!
//! Such a partition is fetched again as soon as there is room. Until then it is fetched rarely, and its records are dropped: the
//! responses also carry the leader's log start offset, by which DeleteRecords frees this disk.

use std::collections::BTreeMap;

use super::follower::Key;

/// The interval between checks for room.
const CHECK_MS: i64 = 250;

/// The least time between two fetches of a partition without room.
const PAUSE_MS: i64 = 1000;

/// Limits the rate of records that are fetched and dropped, to about 4 MB/s.
const DROPPED_BYTES_PER_MS: usize = 4000;

#[derive(Debug, Default)]
pub(super) struct Starved {
    /// The size of the records that did not fit.
    sizes: BTreeMap<Key, usize>,
    /// When the dropped records are within their rate.
    paid_at: i64,
    checked_at: i64,
}

impl Starved {
    /// Notes that `size` bytes did not fit. Returns when the partition is fetched again if no room comes.
    pub(super) fn add(&mut self, key: Key, size: usize, now: i64) -> i64 {
        if self.sizes.is_empty() {
            self.checked_at = now;
        }
        self.sizes.insert(key, size);
        let cost = i64::try_from(size / DROPPED_BYTES_PER_MS).unwrap_or(i64::MAX);
        self.paid_at = self.paid_at.max(now).saturating_add(cost);
        self.paid_at.max(now + PAUSE_MS)
    }

    pub(super) fn remove(&mut self, key: Key) {
        self.sizes.remove(&key);
    }

    /// When [`Self::take_fitting`] is due.
    pub(super) fn next_check(&self) -> Option<i64> {
        (!self.sizes.is_empty()).then_some(self.checked_at + CHECK_MS)
    }

    /// Removes and returns the partitions for whose records there is room by now.
    pub(super) fn take_fitting(&mut self, now: i64, fits: impl Fn(Key, usize) -> bool) -> Vec<Key> {
        if self.next_check().is_none_or(|due| now < due) {
            return Vec::new();
        }
        self.checked_at = now;
        let fitting = self.sizes.iter().filter(|(key, size)| fits(**key, **size));
        let fitting: Vec<Key> = fitting.map(|(key, _)| *key).collect();
        fitting.iter().for_each(|key| self.remove(*key));
        if self.sizes.is_empty() {
            self.paid_at = now;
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
        let mut starved = Starved::default();
        let waits = (0..100).map(|index| starved.add((Uuid::nil(), index), 1_000_000, 0));
        let waits: Vec<i64> = waits.collect();
        assert_eq!((waits[0], waits[99]), (PAUSE_MS, 25_000));
        assert_eq!(starved.take_fitting(CHECK_MS, |_, _| false), []);
        assert_eq!(starved.take_fitting(2 * CHECK_MS, |_, _| true).len(), 100);
        assert_eq!(starved.next_check(), None);
    }
}

//! The quota usage of each name, in bounded memory however many names a peer makes up.
//!
//! A bucket is dropped when its usage has expired. While the table is full, new names share one bucket, so a client gains nothing by
//! inventing names.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
};

use super::QuotaWindow;

/// The most buckets of one table. Each takes some hundred bytes.
const BUCKETS_MAX: usize = 50_000;

/// A table with fewer buckets is not searched for expired ones.
const BUCKETS_MIN: usize = 128;

/// The shortest time between two searches of a full table.
const SEARCH_INTERVAL_MS: i64 = 1000;

/// The bucket of all names that have none of their own.
const SHARED: u64 = 0;

/// Usage that counts for a while and is then over.
pub trait ExpiringUsage: Default {
    /// Whether all usage has expired, so that the value equals a new one.
    fn is_expired(&self, now: i64, window: QuotaWindow) -> bool;
}

/// A bucket for each name. Names are kept as hashes with a secret key, because clients may send long ones.
#[derive(Debug)]
pub struct QuotaBuckets<T> {
    hashes: RandomState,
    buckets: HashMap<u64, T>,
    /// The number of buckets at which the table is next searched for expired ones.
    search_at: usize,
    searched: i64,
}

impl<T> Default for QuotaBuckets<T> {
    fn default() -> Self {
        Self {
            hashes: RandomState::new(),
            buckets: HashMap::new(),
            search_at: BUCKETS_MIN,
            searched: i64::MIN,
        }
    }
}

impl<T: ExpiringUsage> QuotaBuckets<T> {
    pub fn of(&mut self, name: impl std::hash::Hash, now: i64, window: QuotaWindow) -> &mut T {
        let mut hash = self.hashes.hash_one(name).max(SHARED + 1);
        if self.search_at <= self.buckets.len() && !self.buckets.contains_key(&hash) {
            self.make_room(now, window);
            if BUCKETS_MAX <= self.buckets.len() {
                hash = SHARED;
            }
        }
        self.buckets.entry(hash).or_default()
    }

    fn make_room(&mut self, now: i64, window: QuotaWindow) {
        let is_full = BUCKETS_MAX <= self.buckets.len();
        if is_full && now < self.searched.saturating_add(SEARCH_INTERVAL_MS) {
            return;
        }
        self.searched = now;
        self.buckets.retain(|_, bucket| !bucket.is_expired(now, window));
        // The table must double before the next search, so that the cost for each new name stays constant.
        self.search_at = (2 * self.buckets.len()).clamp(BUCKETS_MIN, BUCKETS_MAX);
    }

    pub fn clear(&mut self) {
        self.buckets = HashMap::new();
        self.search_at = BUCKETS_MIN;
    }
}

#[cfg(test)]
mod tests {
    use super::{super::rate::SampledRate, *};

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, span_ms: 1000 };

    #[test]
    fn invented_names_share_a_bucket_in_the_end() {
        let mut buckets: QuotaBuckets<SampledRate> = QuotaBuckets::default();
        let mut use_once = |name: usize, now| {
            let rate = buckets.of(name, now, WINDOW);
            let waits = rate.record(5000.0, 1000.0, now, WINDOW);
            (waits, buckets.buckets.len())
        };
        for name in 0..BUCKETS_MAX {
            assert_eq!(use_once(name, 0).0, 0);
        }
        let waits: Vec<i64> = (0..4).map(|n| use_once(BUCKETS_MAX + n, 0).0).collect();
        assert_eq!(waits, [0, 0, 5000, 10_000], "they share a limit");
        assert_eq!(use_once(7, 0), (0, BUCKETS_MAX + 1), "others are not touched");
        // They are all over by now.
        assert_eq!(use_once(BUCKETS_MAX + 9, 20_000), (0, 1));
    }
}

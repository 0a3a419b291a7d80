//! The quota usage of each name, in bounded memory however many names a peer makes up.
//!
//! A bucket is dropped when it is as good as a new one. If there are too many that are not, the names that come later share
//! one bucket: a client gains nothing by inventing names.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
};

use super::Window;

/// The most buckets of one table. Each takes some hundred bytes.
const BUCKETS_MAX: usize = 50_000;

/// Fewer than these are not worth a search for old ones.
const BUCKETS_MIN: usize = 128;

/// How long (ms) to wait between two searches of a full table.
const SEARCH_INTERVAL_MS: i64 = 1000;

/// The bucket of all names that have none of their own.
const SHARED: u64 = 0;

/// Usage that counts for a while and is then over.
pub trait Forgettable: Default {
    /// Is it as good as a new one?
    fn is_forgotten(&self, now: i64, window: Window) -> bool;
}

/// A bucket for each name. Names are kept as hashes with a secret key, because clients may send long ones.
#[derive(Debug)]
pub struct Buckets<T> {
    hashes: RandomState,
    buckets: HashMap<u64, T>,
    /// The number of buckets at which old ones are looked for.
    search_at: usize,
    searched: i64,
}

impl<T> Default for Buckets<T> {
    fn default() -> Self {
        Self {
            hashes: RandomState::new(),
            buckets: HashMap::new(),
            search_at: BUCKETS_MIN,
            searched: i64::MIN,
        }
    }
}

impl<T: Forgettable> Buckets<T> {
    pub fn of(&mut self, name: impl std::hash::Hash, now: i64, window: Window) -> &mut T {
        let mut hash = self.hashes.hash_one(name).max(SHARED + 1);
        if self.search_at <= self.buckets.len() && !self.buckets.contains_key(&hash) {
            self.make_room(now, window);
            if BUCKETS_MAX <= self.buckets.len() {
                hash = SHARED;
            }
        }
        self.buckets.entry(hash).or_default()
    }

    fn make_room(&mut self, now: i64, window: Window) {
        let is_full = BUCKETS_MAX <= self.buckets.len();
        if is_full && now < self.searched.saturating_add(SEARCH_INTERVAL_MS) {
            return;
        }
        self.searched = now;
        self.buckets.retain(|_, bucket| !bucket.is_forgotten(now, window));
        // Twice as many must come before the next search, so that each name pays for a few buckets only.
        self.search_at = (2 * self.buckets.len()).clamp(BUCKETS_MIN, BUCKETS_MAX);
    }

    pub fn clear(&mut self) {
        self.buckets = HashMap::new();
        self.search_at = BUCKETS_MIN;
    }
}

#[cfg(test)]
mod tests {
    use super::{super::rate::Rate, *};

    const WINDOW: Window = Window { samples: 11, span_ms: 1000 };

    #[test]
    fn invented_names_share_a_bucket_in_the_end() {
        let mut buckets: Buckets<Rate> = Buckets::default();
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

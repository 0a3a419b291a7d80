//! The last batch that this broker has refused of each idempotent producer and partition. Pure.
//!
//! An entry matters only until the producer retries, so the oldest ones make room for new ones.

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    mem,
};

use protocol::{error::ErrorCode, memory};

/// At least this many of the newest entries are kept, and at most twice as many: about 2 MiB.
const GENERATION_SIZE: usize = 50_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RefusedBatch {
    pub(crate) last_sequence: i32,
    pub(crate) code: ErrorCode,
    /// How often the producer had repeated its batches in flight by then.
    pub(crate) retries: u8,
}

/// It keeps the hashes of the keys, because a client chooses how long a topic's name is.
#[derive(Debug, Default)]
pub(crate) struct RefusedBatches {
    hasher: RandomState,
    newer: HashMap<u64, RefusedBatch>,
    older: HashMap<u64, RefusedBatch>,
}

impl RefusedBatches {
    pub(crate) fn insert(&mut self, key: impl Hash, batch: RefusedBatch) {
        if memory::scaled(GENERATION_SIZE) <= self.newer.len() {
            self.older = mem::take(&mut self.newer);
        }
        self.newer.insert(self.hasher.hash_one(key), batch);
    }

    pub(crate) fn remove(&mut self, key: impl Hash) -> Option<RefusedBatch> {
        let hash = self.hasher.hash_one(key);
        self.newer.remove(&hash).or(self.older.remove(&hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn made_up_producers_displace_only_old_entries() {
        let mut refused = RefusedBatches::default();
        let batch = RefusedBatch {
            last_sequence: 0,
            code: ErrorCode::UnknownTopicId,
            retries: 0,
        };
        let count = 2 * GENERATION_SIZE + 1;
        (0..count).for_each(|key| refused.insert(key, batch));
        let kept = (0..count).filter(|key| refused.remove(key).is_some());
        assert!(kept.eq(GENERATION_SIZE..count));
    }
}

//! The last batch of each idempotent producer that a partition has refused (pure).
//!
//! Each partition has a table of its own, so only a client that may write to the partition can fill it.

use std::collections::HashMap;

use protocol::{error::ErrorCode, memory};

/// A table holds at most this many producers, and records no further one. That bounds the memory for invented producer ids.
const PRODUCERS_MAX: usize = 10_000;

/// An entry expires after this time. It matters only until its producer retries.
const RETENTION_MS: i64 = 60_000;

/// A batch that was not appended, and the error that its producer has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefusedBatch {
    pub producer_epoch: i16,
    pub last_sequence: i32,
    pub code: ErrorCode,
    /// The producer may send the batch's sequences again.
    pub may_be_resent: bool,
    /// The number of times that the producer had retried its batches in flight when this one was refused.
    pub retries: u8,
    /// The time of the refusal, in milliseconds.
    pub refused_at: i64,
}

/// The refused batches of one partition, by producer id.
#[derive(Debug, Default)]
pub struct RefusedBatches(HashMap<i64, RefusedBatch>);

impl RefusedBatches {
    /// Replaces the producer's entry. A new producer gets none while the table [is full](Self::is_full).
    pub fn insert(&mut self, producer_id: i64, batch: RefusedBatch) {
        self.0.remove(&producer_id);
        if !self.is_full() {
            self.0.insert(producer_id, batch);
        }
    }

    pub fn remove(&mut self, producer_id: i64) -> Option<RefusedBatch> {
        self.0.remove(&producer_id)
    }

    pub fn is_full(&self) -> bool {
        memory::scaled(PRODUCERS_MAX) <= self.0.len()
    }

    pub fn expire(&mut self, now: i64) {
        self.0.retain(|_, batch| now.saturating_sub(batch.refused_at) < RETENTION_MS);
        self.0.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_producers_displace_no_entry_and_expire() {
        let mut refused = RefusedBatches::default();
        let batch = RefusedBatch {
            producer_epoch: 0,
            last_sequence: 0,
            code: ErrorCode::NotEnoughReplicas,
            may_be_resent: true,
            retries: 0,
            refused_at: 0,
        };
        (0..20_000).for_each(|id| refused.insert(id, batch));
        refused.expire(RETENTION_MS - 1);
        assert!(refused.is_full());
        assert_eq!([0, 10_000].map(|id| refused.remove(id)), [Some(batch), None]);
        refused.expire(RETENTION_MS);
        assert_eq!(refused.remove(1), None);
    }
}

//! The batches that were older than their topic's `retention.ms` when they arrived, mostly because their timestamps are in seconds.
//!
//! Retention may delete such a batch at once, so only the produce path is sure to see it. A batch of the last minute costs that path
//! one comparison, and no lock.

use std::collections::HashMap;

use console::reports::topics::ExpiredBatch;
use parking_lot::Mutex;
use replication::partition::Partition;
use uuid::Uuid;

/// A younger batch is not compared with the retention.
const AGE_MIN_MS: i64 = 60_000;

/// The time for which a batch is remembered.
const KEPT_MS: i64 = 3_600_000;

/// The last expired batch of each topic, by topic id.
#[derive(Debug, Default)]
pub struct ExpiredBatches(Mutex<HashMap<Uuid, ExpiredBatch>>);

impl ExpiredBatches {
    /// Remembers an appended batch if it has already expired. `timestamp` is its largest, or -1 if its records have none.
    pub fn note(&self, partition: &Partition, timestamp: i64, now: i64) {
        if !(0..now - AGE_MIN_MS).contains(&timestamp) {
            return;
        }
        let config = partition.log().settings();
        if !config.delete || !(0..now - timestamp).contains(&config.retention_ms) {
            return;
        }
        let (name, mut topics) = (partition.name(), self.0.lock());
        let batch = ExpiredBatch { partition: name.index, timestamp, arrived_ms: now };
        if topics.insert(name.topic_id, batch).is_none() && topics.len() == topics.capacity() {
            topics.retain(|_, it| now - it.arrived_ms < KEPT_MS);
        }
    }

    pub fn last(&self, topic_id: Uuid, now: i64) -> Option<ExpiredBatch> {
        let batch = self.0.lock().get(&topic_id).copied();
        batch.filter(|it| now - it.arrived_ms < KEPT_MS)
    }
}

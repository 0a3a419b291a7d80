//! The statistics of tiered storage, for metrics.

use std::{collections::HashMap, sync::Mutex};

use host::process::lock;
use tiered::segment::PartitionId;

use super::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Copy,
    Fetch,
    Delete,
    /// A follower builds its leader epochs and producer state from a remote segment.
    BuildState,
}

/// The outcomes of one kind of operation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub requests: u64,
    pub errors: u64,
    pub bytes: u64,
}

/// Indexed by [`Operation`].
pub type AllCounts = [Counts; 4];

/// The state of a partition at its leader's last round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Gauges {
    /// The size of the sealed segments that have no copy.
    pub copy_lag_bytes: u64,
    pub copy_lag_segments: u64,
    /// When the oldest segment that is due for its copy was last written, in ms since the epoch.
    pub waiting_since_ms: Option<i64>,
    /// The size of the segments that the round deletes.
    pub delete_lag_bytes: u64,
    pub delete_lag_segments: u64,
    pub remote_bytes: u64,
    pub metadata_count: u64,
    /// The size that counts for `retention.bytes`.
    pub log_bytes: u64,
}

#[derive(Default)]
pub struct Stats {
    /// The sums over all topics are under the empty name, so that they do not shrink with a deleted topic.
    by_topic: Mutex<HashMap<String, AllCounts>>,
    by_partition: Mutex<HashMap<PartitionId, Gauges>>,
}

impl Stats {
    /// Counts an operation and its bytes, unless it was superseded, for example by a change of leader.
    pub(super) fn count(&self, topic: &str, operation: Operation, outcome: Result<u64, &Error>) {
        if let Err(Error::Superseded) = outcome {
            return;
        }
        let mut by_topic = lock(&self.by_topic);
        for name in [topic, ""] {
            let counts = &mut by_topic.entry(name.to_owned()).or_default()[operation as usize];
            counts.requests += 1;
            counts.errors += u64::from(outcome.is_err());
            counts.bytes += outcome.unwrap_or(0);
        }
    }

    pub(super) fn set(&self, partition: PartitionId, gauges: Gauges) {
        lock(&self.by_partition).insert(partition, gauges);
    }

    /// Drops the statistics of deleted topics, and of partitions that this broker does not lead.
    pub(super) fn retain(
        &self,
        exists: impl Fn(&str) -> bool,
        is_led: impl Fn(&PartitionId) -> bool,
    ) {
        lock(&self.by_topic).retain(|topic, _| topic.is_empty() || exists(topic));
        lock(&self.by_partition).retain(|partition, _| is_led(partition));
    }

    /// The counts of a topic, or with the empty name of all topics.
    pub fn counts(&self, topic: &str) -> AllCounts {
        lock(&self.by_topic).get(topic).copied().unwrap_or_default()
    }

    pub fn gauges(&self, partition: PartitionId) -> Option<Gauges> {
        lock(&self.by_partition).get(&partition).copied()
    }
}

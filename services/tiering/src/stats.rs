//! The statistics of tiered storage, for metrics.

use std::collections::HashMap;

use parking_lot::Mutex;
use tiered::segment::PartitionId;

use super::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteCall {
    Copy,
    Fetch,
    Delete,
    /// A follower builds its leader epochs and producer state from a remote segment.
    BuildState,
}

/// The outcomes of one kind of operation.
#[derive(Debug, Clone, Copy, Default)]
pub struct OperationCounts {
    pub requests: u64,
    pub errors: u64,
    pub bytes: u64,
}

/// The counts of all operations, indexed by [`RemoteCall`].
pub type AllCounts = [OperationCounts; 4];

/// The state of a partition at its leader's last round.
#[derive(Debug, Clone, Copy, Default)]
pub struct TieringGauges {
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
pub struct TieringStats {
    /// The sums over all topics are under the empty name, so that they do not shrink with a deleted topic.
    by_topic: Mutex<HashMap<String, AllCounts>>,
    by_partition: Mutex<HashMap<PartitionId, TieringGauges>>,
}

impl TieringStats {
    /// Counts an operation and its bytes, unless it was superseded, for example by a change of leader.
    pub(super) fn count(&self, topic: &str, operation: RemoteCall, outcome: Result<u64, &Error>) {
        if let Err(Error::Superseded) = outcome {
            return;
        }
        let mut by_topic = self.by_topic.lock();
        for name in [topic, ""] {
            let counts = &mut by_topic.entry(name.to_owned()).or_default()[operation as usize];
            counts.requests += 1;
            counts.errors += u64::from(outcome.is_err());
            counts.bytes += outcome.unwrap_or(0);
        }
    }

    pub(super) fn set(&self, partition: PartitionId, gauges: TieringGauges) {
        self.by_partition.lock().insert(partition, gauges);
    }

    /// Drops the statistics of deleted topics, and of partitions that this broker does not lead.
    pub(super) fn retain(
        &self,
        exists: impl Fn(&str) -> bool,
        is_led: impl Fn(&PartitionId) -> bool,
    ) {
        self.by_topic.lock().retain(|topic, _| topic.is_empty() || exists(topic));
        self.by_partition.lock().retain(|partition, _| is_led(partition));
    }

    /// Returns the counts of a topic, or with the empty name those of all topics.
    pub fn counts(&self, topic: &str) -> AllCounts {
        self.by_topic.lock().get(topic).copied().unwrap_or_default()
    }

    pub fn gauges(&self, partition: PartitionId) -> Option<TieringGauges> {
        self.by_partition.lock().get(&partition).copied()
    }
}

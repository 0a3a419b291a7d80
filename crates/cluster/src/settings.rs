//! Settings that the crate `config` reads and the crates `replication` and `controller` apply.

use std::collections::BTreeMap;

pub const MAX_PARTITIONS: &str = "sordini.max.partitions";
pub const MIN_REPLICATION_FACTOR: &str = "sordini.min.replication.factor";

/// The settings of replica fetchers that can change while the broker runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `num.replica.fetchers`
    pub per_broker: usize,
    /// `follower.replication.throttled.rate`, in bytes a second; `None` if there is no limit.
    pub throttled_rate: Option<u64>,
}

/// The lifetimes of delegation tokens, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetimes {
    /// `delegation.token.max.lifetime.ms`.
    pub max: i64,
    /// `delegation.token.expiry.time.ms`.
    pub until_renewed: i64,
}

/// The limits on new partitions and on replication factors. The default allows everything.
#[derive(Debug, Clone)]
pub struct TopicLimits {
    pub max_partitions: usize,
    pub min_replication_factor: usize,
    /// These topics can always be created with up to that many partitions, which do not count.
    pub internal_topics: BTreeMap<String, usize>,
}

impl Default for TopicLimits {
    fn default() -> Self {
        Self {
            max_partitions: usize::MAX,
            min_replication_factor: 1,
            internal_topics: BTreeMap::new(),
        }
    }
}

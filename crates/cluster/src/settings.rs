//! Settings that the crate `config` reads and the crates `replication` and `controller` apply.

use std::collections::BTreeMap;

pub const MAX_PARTITIONS: &str = "sordini.max.partitions";
pub const MIN_REPLICATION_FACTOR: &str = "sordini.min.replication.factor";

/// The settings of replica fetchers that can change while the broker runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetcherLimits {
    /// The number of fetchers for each leader (`num.replica.fetchers`).
    pub per_broker: usize,
    /// The limit in bytes a second (`follower.replication.throttled.rate`), or `None` if there is none.
    pub throttled_rate: Option<u64>,
}

/// The lifetimes of delegation tokens, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenLifetimes {
    /// The longest life of a token, however often it is renewed (`delegation.token.max.lifetime.ms`).
    pub max: i64,
    /// The time after which a token expires unless it is renewed (`delegation.token.expiry.time.ms`).
    pub until_renewed: i64,
}

/// The limits on new partitions and on replication factors. The default allows everything.
#[derive(Debug, Clone)]
pub struct TopicLimits {
    pub max_partitions: usize,
    pub min_replication_factor: usize,
    /// The internal topics with their partition counts. They can always be created with up to that many, which do not count against the
    /// limit.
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

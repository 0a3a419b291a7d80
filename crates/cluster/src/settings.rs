//! Settings that the crate `config` reads and the crate `replication` applies.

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

//! Settings for fetching partitions that other brokers lead, and for moving replicas between log directories.

use std::time::Duration;

use cluster::{settings::FetcherLimits, throttle::ReplicationQuota};

use crate::settings::Reader;

#[derive(Debug, Clone)]
pub struct ReplicaFetchConfig {
    /// `num.replica.fetchers` and `follower.replication.throttled.rate`
    pub limits: FetcherLimits,
    /// `leader.replication.throttled.rate`, in bytes a second; `None` if there is no limit.
    pub leader_throttled_rate: Option<u64>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`: how fast replicas move between the log directories of this broker.
    /// `None` if there is no limit.
    pub relocation_rate: Option<u64>,
    /// `replica.fetch.wait.max.ms`
    pub wait_max: Duration,
    /// `replica.fetch.min.bytes`
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_max_bytes: i32,
    /// `replica.fetch.max.bytes`, of one partition.
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`
    pub backoff_max: Duration,
    /// `replica.socket.timeout.ms`
    pub socket_timeout: Duration,
    /// `replication.quota.window.size.seconds` and `replication.quota.window.num`
    pub quota_window: (Duration, usize),
    /// `sordini.follower.cache.bytes`; `None` if there is no limit.
    pub cached_bytes: Option<u64>,
}

impl ReplicaFetchConfig {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        let mut rate = |name| {
            let rate = read.long(name);
            (rate != i64::MAX).then(|| u64::try_from(rate).unwrap_or(0))
        };
        let throttled_rate = rate("follower.replication.throttled.rate");
        let leader_throttled_rate = rate("leader.replication.throttled.rate");
        let relocation_rate = rate("replica.alter.log.dirs.io.max.bytes.per.second");
        let span = read.size("replication.quota.window.size.seconds") as u64;
        Self {
            limits: FetcherLimits { per_broker: read.size("num.replica.fetchers"), throttled_rate },
            leader_throttled_rate,
            relocation_rate,
            wait_max: read.duration("replica.fetch.wait.max.ms"),
            min_bytes: read.int("replica.fetch.min.bytes"),
            response_max_bytes: read.int("replica.fetch.response.max.bytes"),
            partition_max_bytes: read.int("replica.fetch.max.bytes"),
            backoff_max: read.duration("replica.fetch.backoff.ms"),
            socket_timeout: read.duration("replica.socket.timeout.ms"),
            cached_bytes: u64::try_from(read.long("sordini.follower.cache.bytes")).ok(),
            quota_window: (Duration::from_secs(span), read.size("replication.quota.window.num")),
        }
    }

    /// A throttle that measures a rate of replication.
    pub fn throttle(&self) -> ReplicationQuota {
        let (span, spans_max) = self.quota_window;
        let span_ms = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        ReplicationQuota::new(span_ms, spans_max)
    }
}

/// Does `replica.selector.class` name Kafka's selector by rack? Other classes cannot be loaded. The key then counts as one
/// without effect.
pub(super) fn reads_in_rack(read: &mut Reader<'_>) -> bool {
    const KEY: &str = "replica.selector.class";
    let class = read.settings().set_value(KEY);
    class == Some("org.apache.kafka.common.replica.RackAwareReplicaSelector")
        && read.optional_text(KEY).is_some()
}

/// Does a topic's list of throttled replicas name the partition's replica on this broker?
pub fn is_throttled(replicas: &str, partition: i32, broker: i32) -> bool {
    let is_named = |item: &str| match item.trim().split_once(':') {
        Some((of, on)) => of.parse() == Ok(partition) && on.parse() == Ok(broker),
        None => item.trim() == "*",
    };
    replicas.split(',').any(is_named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_throttled_replicas_names_partitions_on_brokers() {
        for (replicas, is_named) in
            [("", false), ("*", true), ("3:1", true), ("0:1, 3:1", true), ("1:3,3:2", false)]
        {
            assert_eq!(is_throttled(replicas, 3, 1), is_named, "{replicas}");
        }
    }
}

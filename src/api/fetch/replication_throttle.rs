//! The leader's replication throttle: `leader.replication.throttled.rate`, for the partitions in `leader.replication.throttled.replicas`.
//!
//! Above the rate, a throttled partition returns no records. A follower in the ISR is never throttled, because producers wait for it, but
//! its bytes count toward the rate.

use cluster::ResourceKind;
use network::clock;
use replication::partition::Partition;

use super::FetchParams;
use crate::broker::Broker;

/// Whether the sender must wait for the partition's records.
pub(super) fn should_throttle(
    broker: &Broker,
    partition: &Partition,
    params: &FetchParams,
) -> bool {
    if !applies_to_sender(params) {
        return false;
    }
    let Some(limit) = broker.config().fetching.leader_throttled_rate else {
        return false;
    };
    !params.follower.is_some_and(|follower| follower.is_in_sync(partition))
        && is_throttled_replica(broker, partition)
        && record_and_check_rate(broker, 0, limit)
}

/// Whether the sender is a follower, or a broker that copies records for a repair.
pub(super) fn applies_to_sender(params: &FetchParams) -> bool {
    params.follower.is_some() || params.repair_end_offset.is_some()
}

/// Counts records that are sent to another replica.
pub(super) fn record_sent(broker: &Broker, partition: &Partition, size: usize) {
    if let Some(limit) = broker.config().fetching.leader_throttled_rate
        && 0 < size
        && is_throttled_replica(broker, partition)
    {
        record_and_check_rate(broker, size, limit);
    }
}

/// Adds `size` bytes to the rate, and returns whether the rate is above the limit.
fn record_and_check_rate(broker: &Broker, size: usize, limit: u64) -> bool {
    let mut throttle = broker.lock_leader_throttle();
    throttle.record(size as u64, limit, clock::steady_now()).is_some()
}

fn is_throttled_replica(broker: &Broker, partition: &Partition) -> bool {
    let name = partition.name();
    let image = broker.image();
    let config = image.config(ResourceKind::Topic, &name.topic);
    let replicas = config.and_then(|config| config.get("leader.replication.throttled.replicas"));
    replicas.is_some_and(|list| config::is_throttled(list, name.index, broker.node_id()))
}

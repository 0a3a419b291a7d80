//! The addresses of the current leaders that an error response names (KIP-951). The client goes there without a Metadata request.

use cluster::{self, ListenerEndpoint};

use crate::broker::Broker;

/// Returns one endpoint for each of the `leaders` that clients of `listener` can reach.
pub(crate) fn endpoints<T>(
    broker: &Broker,
    listener: &str,
    leaders: impl Iterator<Item = i32>,
    endpoint: impl Fn(&cluster::RegisteredBroker, &ListenerEndpoint) -> T,
) -> Vec<T> {
    let mut leaders: Vec<i32> = leaders.filter(|leader| 0 <= *leader).collect();
    // If the broker advertises localhost, the right host depends on the client, which gets it with its next Metadata request.
    if leaders.is_empty() || broker.fixed_config().advertises_localhost {
        return Vec::new();
    }
    leaders.sort_unstable();
    leaders.dedup();
    let image = broker.image();
    leaders
        .iter()
        .filter_map(|leader| image.brokers.get(leader))
        .filter(|leader| !leader.fenced)
        .filter_map(|leader| Some(endpoint(leader, leader.endpoint(listener)?)))
        .collect()
}

//! Where the leaders are that an answer names in this broker's place (KIP-951): the client goes there without asking for
//! metadata first.

use cluster::{self, Endpoint};

use crate::broker::Broker;

/// One endpoint for each of the `leaders` that clients of `listener` can reach.
pub(crate) fn endpoints<T>(
    broker: &Broker,
    listener: &str,
    leaders: impl Iterator<Item = i32>,
    endpoint: impl Fn(&cluster::Broker, &Endpoint) -> T,
) -> Vec<T> {
    let mut leaders: Vec<i32> = leaders.filter(|leader| 0 <= *leader).collect();
    // The right host depends on the client then, which gets it with its next Metadata request.
    if leaders.is_empty() || broker.fixed_config().advertises_localhost() {
        return Vec::new();
    }
    leaders.sort_unstable();
    leaders.dedup();
    let image = broker.image();
    let known = leaders.iter().filter_map(|leader| image.brokers.get(leader));
    known
        .filter(|leader| !leader.fenced)
        .filter_map(|leader| Some(endpoint(leader, leader.endpoint(listener)?)))
        .collect()
}

//! The candidates for a consumer's preferred read replica (KIP-392).

use crate::broker::Broker;

/// The unfenced brokers in the consumer's rack that have its listener. There are none if no replica selector is configured, the consumer
/// names no rack, or this broker is in that rack.
pub(super) fn brokers_in_rack(broker: &Broker, listener: &str, rack: &str) -> Vec<i32> {
    let config = broker.config();
    if !config.reads_in_rack || rack.is_empty() || config.broker_rack.as_deref() == Some(rack) {
        return Vec::new();
    }
    broker
        .image()
        .brokers
        .values()
        .filter(|candidate| !candidate.fenced && candidate.rack.as_deref() == Some(rack))
        .filter(|candidate| candidate.endpoint(listener).is_some())
        .map(|candidate| candidate.id)
        .collect()
}

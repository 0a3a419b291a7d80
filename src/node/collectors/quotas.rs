//! Clients that their quotas have throttled.

use host::metrics::{Scrape, list};
use security::quotas::key::QuotaKey;

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let waited = broker.quotas.throttled_clients();
    let rows = waited.iter().map(|it| {
        let labels =
            [("resource", resource(it.key)), ("user", &*it.user), ("clientId", &*it.client_id)];
        (it, labels)
    });
    for (it, labels) in rows.clone() {
        to.counter(&list::THROTTLED, &labels, it.times as f64);
    }
    for (it, labels) in rows {
        to.counter(&list::THROTTLE_TIME, &labels, it.time.as_secs_f64());
    }
}

/// Apache Kafka's label.
fn resource(key: QuotaKey) -> &'static str {
    match key {
        QuotaKey::ProducerByteRate => "Produce",
        QuotaKey::ConsumerByteRate => "Fetch",
        QuotaKey::RequestPercentage => "Request",
        QuotaKey::ControllerMutationRate => "ControllerMutation",
        QuotaKey::ConnectionCreationRate => "Connection",
    }
}

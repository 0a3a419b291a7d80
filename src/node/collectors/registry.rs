//! The schema registry, on a broker that serves it or has read it for validation.

use host::metrics::{Scrape, list};

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let registry = &broker.services.registry;
    let age = broker.services.registry.age();
    if age.is_none() && broker.fixed_config().registry.listener.is_none() {
        return;
    }
    let counts = registry.state().counts();
    to.gauge(&list::REGISTRY_SUBJECTS, &[], counts.subjects as f64);
    to.gauge(&list::REGISTRY_VERSIONS, &[], counts.versions as f64);
    to.gauge(&list::REGISTRY_IDS, &[], counts.ids as f64);
    let age = age.map_or(-1.0, |age| age.as_secs_f64());
    to.gauge(&list::REGISTRY_AGE, &[], age);
    let skipped = registry.skipped_count() as f64;
    to.counter(&list::REGISTRY_SKIPPED_RECORDS, &[], skipped);
    for (digit, status) in [(2, "2xx"), (4, "4xx"), (5, "5xx")] {
        let count = registry.response_count(digit) as f64;
        to.counter(&list::REGISTRY_RESPONSES, &[("status", status)], count);
    }
}

//! The metrics of the scrub: the data that it has checked, found damaged and repaired in each directory.

use host::metrics::{Scrape, list};

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    for status in broker.services.scrub.statuses() {
        let labels = [("logDirectory", &*status.directory)];
        to.counter(&list::SCRUB_CHECKED_BYTES, &labels, status.checked_bytes as f64);
        to.counter(&list::SCRUB_FOUND, &labels, status.found as f64);
        to.counter(&list::SCRUB_REPAIRED, &labels, status.repaired as f64);
        to.gauge(&list::SCRUB_DAMAGED, &labels, status.damaged_count as f64);
        to.gauge(&list::SCRUB_LAST_PASS, &labels, (status.last_pass_ms.unwrap_or(0) / 1000) as f64);
    }
    for (directory, reason, count) in broker.services.scrub.blocked_copies() {
        let labels = [("logDirectory", &*directory), ("reason", reason)];
        to.gauge(&list::SCRUB_BLOCKED_COPIES, &labels, count as f64);
    }
}

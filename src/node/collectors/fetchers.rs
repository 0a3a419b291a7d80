//! Partitions that this broker fetches from others, and how far it is behind.

use std::collections::HashMap;

use host::metrics::{RecentRate, Scrape, list};
use parking_lot::Mutex;
use replication::replica::fetchers::Fetchers;

use crate::broker::Broker;

/// Apache Kafka's label for all fetchers of a broker.
const ALL: [(&str, &str); 1] = [("clientId", "Replica")];

/// Confluent's rules for `jmx_exporter` write label names in lower case, and its dashboards select by that.
const ALL_IN_BOTH_SPELLINGS: [(&str, &str); 2] = [ALL[0], ("clientid", "Replica")];

/// How often each fetcher has fetched lately, by its name.
#[derive(Default)]
pub(super) struct FetchRates(Mutex<HashMap<String, RecentRate>>);

impl FetchRates {
    /// The rate of the slowest fetcher; 0 if there is none.
    fn min(&self, fetchers: &Fetchers, to: &Scrape<'_>) -> f64 {
        let mut known = self.0.lock();
        let mut before = std::mem::take(&mut *known);
        let rates = fetchers.activity().into_iter().map(|fetcher| {
            let rate = before.remove(&fetcher.name);
            let rate = rate.unwrap_or_else(|| RecentRate::starting(fetcher.started, 0.0));
            let per_second = rate.per_second(to.now(), fetcher.fetches as f64);
            known.insert(fetcher.name, rate);
            per_second
        });
        rates.reduce(f64::min).unwrap_or(0.0)
    }
}

pub(super) fn scrape(broker: &Broker, rates: &FetchRates, to: &mut Scrape<'_>) {
    let fetchers = broker.partitions().fetchers();
    let followed = fetchers.followed();
    for one in &followed {
        // Apache Kafka's name for the thread.
        let thread = format!("ReplicaFetcherThread-{}-{}", one.fetcher, one.leader);
        let partition = one.name.index.to_string();
        let labels =
            [("clientId", &*thread), ("topic", &*one.name.topic), ("partition", &*partition)];
        to.gauge(&list::FETCHER_LAG, &labels, one.lag as f64);
    }
    let max_lag = followed.iter().map(|one| one.lag).max().unwrap_or(0);
    let failed = followed.iter().filter(|one| one.has_failed).count();
    let min_rate = rates.min(fetchers, to);
    to.gauge(&list::FETCHERS_MAX_LAG, &ALL_IN_BOTH_SPELLINGS, max_lag as f64);
    to.gauge(&list::FETCHERS_MIN_RATE, &ALL_IN_BOTH_SPELLINGS, min_rate);
    to.gauge(&list::FETCHERS_FAILED_PARTITIONS, &ALL, failed as f64);
    to.gauge(&list::FETCHERS_DEAD, &ALL, fetchers.dead_count() as f64);
    to.counter(&list::REPLICATION_BYTES_IN, &[], fetchers.received_bytes() as f64);
}

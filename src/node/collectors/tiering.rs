//! Tiered storage. A partition's gauges are shown by its leader. Most metrics have a series for each tiered topic with a replica here,
//! and one without a topic for all of them.

use std::{collections::BTreeMap, sync::Arc};

use host::metrics::{Scrape, list};
use network::clock;
use replication::partition::Partition;
use tiering::{
    id_of,
    stats::{AllCounts, TieringGauges},
};

use crate::broker::Broker;

pub(super) fn scrape(broker: &Arc<Broker>, to: &mut Scrape<'_>) {
    let Some(tiering) = broker.tiering() else {
        return;
    };
    let remote = tiering.remote_storage();
    let mut topics: BTreeMap<Arc<str>, Vec<TieringGauges>> = BTreeMap::new();
    for partition in broker.partitions().all() {
        if partition.log().settings().tiering.is_some() {
            let gauges = remote.stats().gauges(id_of(&partition));
            let gauges = gauges.filter(|_| tiering.leads_tiered(&partition));
            if let Some(gauges) = &gauges {
                scrape_retention(&partition, gauges, to);
            }
            topics.entry(Arc::clone(&partition.name().topic)).or_default().extend(gauges);
        }
    }
    for (topic, partitions) in &topics {
        scrape_series(&[("topic", topic)], remote.stats().counts(topic), partitions, to);
    }
    let all: Vec<TieringGauges> = topics.into_values().flatten().collect();
    scrape_series(&[], remote.stats().counts(""), &all, to);
    to.gauge(&list::REMOTE_READS, &[], tiering.running_reads() as f64);
    to.gauge(&list::REMOTE_UNOWNED_BYTES, &[], remote.unowned_bytes() as f64);
    to.gauge(&list::REMOTE_CACHE_BYTES, &[], remote.cached_bytes() as f64);
}

/// A partition without a limit by size has 0.
fn scrape_retention(partition: &Partition, gauges: &TieringGauges, to: &mut Scrape<'_>) {
    let name = partition.name();
    let log = partition.log();
    let index = name.index.to_string();
    let config = log.settings();
    let local_limit = config.tiering.map_or(-1, |it| it.local_retention_bytes);
    for (metric, size, limit) in [
        (&list::REMOTE_RETENTION_PERCENT, gauges.log_bytes, config.retention_bytes),
        (&list::LOCAL_RETENTION_PERCENT, log.size(), local_limit),
    ] {
        let percent = if 0 < limit { 100.0 * size as f64 / limit as f64 } else { 0.0 };
        to.gauge(metric, &[("topic", &name.topic), ("partition", &index)], percent.floor());
    }
}

fn scrape_series(
    labels: &[(&str, &str)],
    counts: AllCounts,
    partitions: &[TieringGauges],
    to: &mut Scrape<'_>,
) {
    let [copy, fetch, delete, build_state] = counts;
    for (metric, count) in [
        (&list::REMOTE_COPY_BYTES, copy.bytes),
        (&list::REMOTE_COPY_REQUESTS, copy.requests),
        (&list::REMOTE_COPY_ERRORS, copy.errors),
        (&list::REMOTE_FETCH_BYTES, fetch.bytes),
        (&list::REMOTE_FETCH_REQUESTS, fetch.requests),
        (&list::REMOTE_FETCH_ERRORS, fetch.errors),
        (&list::REMOTE_DELETE_REQUESTS, delete.requests),
        (&list::REMOTE_DELETE_ERRORS, delete.errors),
        (&list::REMOTE_AUX_STATE_REQUESTS, build_state.requests),
        (&list::REMOTE_AUX_STATE_ERRORS, build_state.errors),
    ] {
        to.counter(metric, labels, count as f64);
    }
    let sum = |of: fn(&TieringGauges) -> u64| partitions.iter().map(of).sum::<u64>() as f64;
    let oldest = partitions.iter().filter_map(|it| it.waiting_since_ms).min();
    let age_ms = oldest.map_or(0, |since| clock::now().saturating_sub(since).max(0));
    for (metric, value) in [
        (&list::REMOTE_COPY_LAG_BYTES, sum(|it| it.copy_lag_bytes)),
        (&list::REMOTE_COPY_LAG_SEGMENTS, sum(|it| it.copy_lag_segments)),
        (&list::REMOTE_COPY_LAG_AGE, age_ms as f64 / 1000.0),
        (&list::REMOTE_DELETE_LAG_BYTES, sum(|it| it.delete_lag_bytes)),
        (&list::REMOTE_DELETE_LAG_SEGMENTS, sum(|it| it.delete_lag_segments)),
        (&list::REMOTE_LOG_SIZE, sum(|it| it.remote_bytes)),
        (&list::REMOTE_METADATA_COUNT, sum(|it| it.metadata_count)),
    ] {
        to.gauge(metric, labels, value);
    }
}

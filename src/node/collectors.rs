//! The collectors, which read the state of a broker into metrics at every scrape.

mod budget;
mod cluster;
mod exporter;
mod fetchers;
mod groups;
mod label;
mod mirrors;
mod quorum;
mod quotas;
mod registry;
mod scrub;
mod shares;
pub(super) mod space;
mod stalls;
mod telemetry;
mod tiering;
mod transactions;
mod workers;

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use controller::metadata::FollowerTask;
use host::metrics::{RecentRate, Scrape, list};
use network::clock;
use replication::partition::{Leadership, Partition};

use self::{fetchers::FetchRates, quorum::Quorum, stalls::Stalls, workers::Workers};
use crate::broker::{
    Broker,
    late_transactions::{is_late, late_before},
};

/// Registers the broker's collectors. They do not keep the broker alive.
pub(crate) fn register(broker: &Arc<Broker>) {
    let weak = Arc::downgrade(broker);
    let runtime = tokio::runtime::Handle::current();
    let workers = Workers::of(&runtime);
    let fetch_rates = FetchRates::default();
    let stalls = Stalls::of(broker);
    let depletion = RecentRate::default();
    broker.metrics().on_scrape(move |to| {
        if let Some(broker) = weak.upgrade() {
            workers.scrape(to);
            budget::scrape(&broker.budget, &depletion, to);
            stalls.scrape(&broker, to);
            scrape(&broker, to);
            fetchers::scrape(&broker, &fetch_rates, to);
            groups::scrape(&broker, &runtime, to);
            shares::scrape(&broker, &runtime, to);
            tiering::scrape(&broker, to);
            telemetry::scrape(&broker, to);
        }
    });
}

/// Registers the collector of the node's part in the quorum. On a node without a controller it reads `following`.
pub(crate) fn register_quorum(broker: &Arc<Broker>, following: Option<&FollowerTask>) {
    let weak = Arc::downgrade(broker);
    let observer = following.map(FollowerTask::monitor);
    let status = move || match &observer {
        Some(observer) => Some(observer.status()),
        None => Some(weak.upgrade()?.link().own()?.decisions().status()),
    };
    let quorum = Quorum::since(&status().unwrap_or_default());
    broker.metrics().on_scrape(move |to| {
        if let Some(status) = status() {
            quorum.scrape(&status, to);
        }
    });
}

fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    for (listener, end) in broker.certificates.ends() {
        to.gauge(&list::CERTIFICATE_END, &[("listener", &listener)], end as f64);
    }
    for (listener, at) in broker.certificates.list_expiries() {
        to.gauge(&list::CRL_EXPIRY, &[("listener", &listener)], at as f64);
    }
    scrape_partitions(broker, to);
    scrape_cleaner(broker, to);
    scrub::scrape(broker, to);
    mirrors::scrape(broker, to);
    cluster::scrape(broker, to);
    exporter::scrape(broker, to);
    if let Some(authorization) = broker.authorization() {
        to.gauge(&list::ACLS, &[], broker.image().acls.len() as f64);
        let counts = [("allowed", &authorization.allowed), ("denied", &authorization.denied)];
        for (decision, count) in counts {
            let count = count.load(Relaxed) as f64;
            to.counter(&list::AUTHORIZATIONS, &[("answer", decision)], count); // The manual shows this name.
        }
    }
    transactions::scrape(broker, to);
    quotas::scrape(broker, to);
    registry::scrape(broker, to);

    let sessions = &broker.fetch_sessions;
    to.gauge(&list::FETCH_SESSION_COUNT, &[], sessions.len() as f64);
    to.gauge(&list::FETCH_SESSION_PARTITION_COUNT, &[], sessions.partitions() as f64);
    let evictions = sessions.evictions() as f64;
    to.counter(&list::FETCH_SESSION_EVICTIONS, &[], evictions);
}

fn scrape_partitions(broker: &Broker, to: &mut Scrape<'_>) {
    let partitions = broker.partitions().all();
    let topics: HashSet<&str> =
        partitions.iter().map(|partition| &*partition.name().topic).collect();
    broker.metrics().retain_topics(|topic| topics.contains(topic));

    let image = broker.image();
    let late_before = late_before(&broker.config(), clock::now());
    let mut led = 0;
    let mut late = 0;
    let mut under_replicated = 0;
    let mut under_min_isr = 0;
    let mut at_min_isr = 0;
    for partition in &partitions {
        scrape_log(partition, to);
        let leadership = partition.leadership();
        if leadership.leader == broker.node_id() {
            led += 1;
            scrape_led(partition, &leadership, to);
            // A replica that a reassignment adds is not missing.
            let name = partition.name();
            let info = image.partition(&name.topic, name.index);
            let adding = info.map_or(0, |info| info.adding_replicas.len());
            let isr_size = leadership.isr.len();
            under_replicated += usize::from(isr_size + adding < leadership.replicas.len());
            under_min_isr += usize::from(leadership.is_under_min_isr());
            at_min_isr += usize::from(is_at_min_isr(&leadership));
            late += usize::from(is_late(partition.log().oldest_transaction(), late_before));
        }
    }
    to.gauge(&list::PARTITION_COUNT, &[], partitions.len() as f64);
    let producers = partitions.iter().map(|it| it.log().producer_count());
    to.gauge(&list::PRODUCER_ID_COUNT, &[], producers.sum::<usize>() as f64);
    // Dashboards take the number of these series for the number of brokers.
    if broker.config().is_broker {
        to.gauge(&list::LEADER_COUNT, &[], led as f64);
    }
    for (metric, count) in [
        (&list::UNDER_REPLICATED_PARTITIONS, under_replicated),
        (&list::UNDER_MIN_ISR_PARTITION_COUNT, under_min_isr),
        (&list::AT_MIN_ISR_PARTITION_COUNT, at_min_isr),
    ] {
        to.gauge(metric, &[], count as f64);
    }
    let updates = &broker.isr_updates;
    for (metric, count) in [
        (&list::ISR_SHRINKS, &updates.shrinks),
        (&list::ISR_EXPANDS, &updates.expands),
        (&list::FAILED_ISR_UPDATES, &updates.failed_updates),
    ] {
        to.counter(metric, &[], count.load(Relaxed) as f64);
    }
    to.gauge(&list::PARTITIONS_WITH_LATE_TRANSACTIONS, &[], late as f64);
    to.gauge(&list::OFFLINE_REPLICA_COUNT, &[], broker.partitions().offline_count() as f64);

    let opened = broker.partitions().directories().iter();
    let opened = opened.map(|directory| (directory.path(), directory.is_offline()));
    let unusable = broker.partitions().unusable_directories().iter();
    let mut offline = 0;
    for (path, is_offline) in opened.chain(unusable.map(|path| (&**path, true))) {
        offline += usize::from(is_offline);
        let labels = [("logDirectory", &*path.to_string_lossy())];
        let value = f64::from(u8::from(is_offline));
        to.gauge(&list::LOG_DIRECTORY_OFFLINE, &labels, value);
    }
    to.gauge(&list::OFFLINE_LOG_DIRECTORY_COUNT, &[], offline as f64);

    let image = broker.image();
    let mut cordoned = 0;
    for directory in broker.partitions().directories() {
        let is_cordoned = image.has_cordoned(broker.node_id(), directory.id());
        cordoned += usize::from(is_cordoned);
        let labels = [("logDirectory", &*directory.path().to_string_lossy())];
        let value = f64::from(u8::from(is_cordoned));
        to.gauge(&list::LOG_DIRECTORY_CORDONED, &labels, value);
    }
    to.gauge(&list::CORDONED_LOG_DIRECTORY_COUNT, &[], cordoned as f64);
}

fn scrape_log(partition: &Partition, to: &mut Scrape<'_>) {
    let name = partition.name();
    let index = name.index.to_string();
    let labels = [("topic", &*name.topic), ("partition", &*index)];
    let log = partition.log();
    to.gauge(&list::LOG_SIZE, &labels, log.size() as f64);
    to.gauge(&list::LOG_START_OFFSET, &labels, log.start_offset() as f64);
    to.gauge(&list::LOG_END_OFFSET, &labels, log.end_offset() as f64);
}

fn scrape_led(partition: &Partition, leadership: &Leadership, to: &mut Scrape<'_>) {
    let name = partition.name();
    let index = name.index.to_string();
    let labels = [("topic", &*name.topic), ("partition", &*index)];
    for (metric, value) in [
        (&list::PARTITION_REPLICAS, leadership.replicas.len() as f64),
        (&list::PARTITION_AT_MIN_ISR, is_at_min_isr(leadership).into()),
        (&list::PARTITION_UNDER_MIN_ISR, leadership.is_under_min_isr().into()),
    ] {
        to.gauge(metric, &labels, value);
    }
}

fn is_at_min_isr(leadership: &Leadership) -> bool {
    leadership.isr.len() == leadership.effective_min_isr()
}

fn scrape_cleaner(broker: &Broker, to: &mut Scrape<'_>) {
    let cleaner = &broker.cleaner;
    let seen = cleaner.stats();
    let dead = cleaner.is_dead() && !broker.is_stopping();
    to.gauge(&list::CLEANER_DEAD_THREAD_COUNT, &[], f64::from(u8::from(dead)));
    // Kafka rounds the percentages.
    let percent = |ratio: f64| (100.0 * ratio).round();
    to.gauge(&list::CLEANER_RECOPY_PERCENT, &[], percent(seen.recopy_ratio));
    to.gauge(&list::CLEANER_MAX_BUFFER_UTILIZATION_PERCENT, &[], percent(seen.map_utilization));
    to.gauge(&list::CLEANER_MAX_CLEAN_TIME, &[], seen.took.as_secs() as f64);
    let delay = seen.max_delay_ms / 1000;
    to.gauge(&list::CLEANER_MAX_COMPACTION_DELAY, &[], delay as f64);
    to.gauge(&list::CLEANER_MAX_DIRTY_PERCENT, &[], percent(seen.max_dirty_ratio));
    to.gauge(
        &list::CLEANER_TIME_SINCE_LAST_RUN,
        &[],
        cleaner.time_since_last_scan().as_millis() as f64,
    );
    for directory in broker.partitions().directories() {
        let path = directory.path().to_string_lossy();
        let labels = [("logDirectory", &*path)];
        let (count, bytes) = cleaner.uncleanable(directory);
        to.gauge(&list::UNCLEANABLE_PARTITIONS_COUNT, &labels, count as f64);
        to.gauge(&list::UNCLEANABLE_BYTES, &labels, bytes as f64);
    }
}

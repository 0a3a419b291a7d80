//! Throughput and CPU time when one client produces to one partition, or consumes from it, as fast as it can.
//!
//! The produced topic keeps the bytes of one run, so after the warm-up the broker rolls and deletes segments all the time.

use std::time::Duration;

use crate::{
    Result,
    bench::{Bench, MB},
    broker::{Broker, Side, Subject},
    client::{self, Load},
    cluster::Cluster,
    report::{Row, TablePart},
    requests::Acks,
    secured::{self, Tls},
    turns::{BySide, in_turns_after_warm_up},
    wire::Wire,
};

const KIB: usize = 1024;
const SEGMENT_BYTES: &str = "67108864";

const ACKS_ONE: &[(&str, &str)] = &[("acks", "1")];
const IDEMPOTENT: &[(&str, &str)] = &[("acks", "all"), ("enable.idempotence", "true")];

pub(super) fn one_node(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let load = create_written(brokers, "bulk", bench.sizes.bulk_bytes)?;
    let idempotent = Load { settings: IDEMPOTENT, ..load };
    let small = Load { records: bench.sizes.small_records, record_size: 100, ..load };
    let mut rows = Vec::new();
    for (name, load) in
        [("produce", load), ("produce, idempotent", idempotent), ("produce, 100 B records", small)]
    {
        rows.extend(measure(bench, brokers, name, load, |_, broker| {
            client::produce(broker, load)
        })?);
    }
    rows.extend(measure(bench, brokers, "produce, bare connection", load, |_, broker| {
        Wire::connect(broker)?.produce_all(load, Acks::Leader)
    })?);
    let read = create_read(brokers, "bulk-read", load)?;
    rows.extend(measure(bench, brokers, "consume", read, |_, broker| {
        client::consume(&broker.address(), read.topic, read.records, &[])
    })?);
    let note = format!(
        "A run has {} MB, or {} records of 100 B.",
        load.bytes().div_ceil(MB),
        small.records
    );
    Ok(TablePart { rows, runs: bench.runs, note })
}

pub(super) fn three_nodes(bench: &Bench, clusters: &mut BySide<Cluster>) -> Result<TablePart> {
    let load = Load {
        settings: IDEMPOTENT,
        ..create_written(clusters, "bulk", bench.sizes.bulk_bytes / 2)?
    };
    let mut rows =
        Vec::from(measure(bench, clusters, "produce, idempotent", load, |_, cluster| {
            client::produce(cluster, load)
        })?);
    rows.extend(measure(bench, clusters, "produce, bare connection", load, |_, cluster| {
        Wire::connect(cluster.leader(load.topic)?)?.produce_all(load, Acks::All)
    })?);
    Ok(measured(bench, rows, load))
}

pub(super) fn tls(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let load = create_written(brokers, "tls", bench.sizes.bulk_bytes / 2)?;
    let (tls, ca) = (Tls::new()?, secured::store("ca.pem").display().to_string());
    let secured = [("security.protocol", "ssl"), ("ssl.ca.location", &*ca)];
    let address = |side| format!("127.0.0.1:{}", secured::port(side));

    let mut rows = Vec::from(measure(bench, brokers, "produce", load, |side, broker| {
        let address = address(side);
        let settings = &[load.settings, &secured, &[("bootstrap.servers", &address)]].concat();
        client::produce(broker, Load { settings, ..load })
    })?);
    rows.extend(measure(bench, brokers, "produce, bare connection", load, |side, _| {
        Wire::encrypted(secured::port(side), &tls)?.produce_all(load, Acks::Leader)
    })?);
    let read = create_read(brokers, "tls-read", load)?;
    rows.extend(measure(bench, brokers, "consume", read, |side, _| {
        client::consume(&address(side), read.topic, read.records, &secured)
    })?);
    Ok(measured(bench, rows, load))
}

/// Creates a topic that keeps `bytes`, and returns a load of that size for it.
fn create_written(
    subjects: &BySide<impl Subject>,
    topic: &'static str,
    bytes: u64,
) -> Result<Load<'static>> {
    let retention = bytes.to_string();
    let configs = [("retention.bytes", &*retention), ("segment.bytes", SEGMENT_BYTES)];
    for subject in subjects.iter() {
        client::create_topic(subject, topic, 1, &configs)?;
    }
    Ok(Load {
        topic,
        partitions: 1,
        records: bytes / KIB as u64,
        record_size: KIB,
        settings: ACKS_ONE,
    })
}

/// Creates a topic that holds the records of `load`.
fn create_read<'a>(brokers: &BySide<Broker>, topic: &'a str, load: Load<'a>) -> Result<Load<'a>> {
    let load = Load { topic, ..load };
    for broker in brokers.iter() {
        client::create_topic(broker, topic, 1, &[])?;
        client::produce(broker, load)?;
    }
    Ok(load)
}

/// `work` moves the bytes of `load`, and returns how long that took.
fn measure<S: Subject>(
    bench: &Bench,
    subjects: &mut BySide<S>,
    name: &str,
    load: Load<'_>,
    work: impl Fn(Side, &S) -> Result<Duration>,
) -> Result<[Row; 2]> {
    let runs = in_turns_after_warm_up(subjects, bench.runs, |side, subject| {
        subject.cpu_time_of(|| work(side, subject))
    })?;
    // Far below 2^53.
    #[allow(clippy::cast_precision_loss)]
    let gb = load.bytes() as f64 / 1e9;
    Ok([
        runs.row(format!("{name}: throughput"), "MB/s", |(elapsed, _)| {
            gb * 1e3 / elapsed.as_secs_f64()
        }),
        runs.row(format!("{name}: CPU"), "s/GB", |(_, cpu_time)| cpu_time.as_secs_f64() / gb),
    ])
}

fn measured(bench: &Bench, rows: Vec<Row>, load: Load<'_>) -> TablePart {
    TablePart {
        rows,
        runs: bench.runs,
        note: format!("A run has {} MB.", load.bytes().div_ceil(MB)),
    }
}

//! The CPU time of large requests, and the latency of a small one beside them.

use std::{
    thread,
    time::{Duration, Instant},
};

use protocol::compression::Compression::{Gzip, Lz4, Zstd};

use crate::{
    Result, batches,
    bench::Bench,
    broker::{Broker, Side, Subject},
    client,
    report::{Row, TablePart},
    requests::{self, Acks, Checked},
    stats,
    turns::{BySide, in_turns},
    wire::{IN_FLIGHT, Wire},
};

const CONNECTIONS: usize = 4;
const BATCHES: i32 = 8;
const TOPICS: i32 = 200;
/// Between two records of the bystander.
const INTERVAL: Duration = Duration::from_millis(5);

struct Run {
    cpu_of_request: Duration,
    p99: Duration,
}

pub(super) fn compressed(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let (bystander, mut rows) = ("beside-compressed", Vec::new());
    create(brokers, &[bystander.into()], 1, &[])?;
    for (sent, stored) in [(Lz4, Lz4), (Zstd, Zstd), (Gzip, Gzip), (Lz4, Zstd), (Lz4, Gzip)] {
        let topic = format!("{sent}-{stored}");
        let configs = [
            ("compression.type", stored.name()),
            ("segment.bytes", "33554432"),
            ("retention.bytes", "1"),
        ];
        create(brokers, std::slice::from_ref(&topic), BATCHES, &configs)?;
        let name =
            if sent == stored { sent.to_string() } else { format!("{sent}, stored as {stored}") };
        let request = requests::produce(&topic, BATCHES, Acks::Leader, &batches::json(sent)?);
        rows.extend(measure(bench, brokers, &name, &request, bystander)?);
    }
    Ok(measured(bench, rows))
}

pub(super) fn wide(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let (bystander, wide, count) = ("beside-wide", "wide", bench.sizes.spread_partitions);
    let topics = Vec::from_iter((0..TOPICS).map(|it| format!("narrow-{it}")));
    create(brokers, &[bystander.into()], 1, &[])?;
    create(brokers, &topics, count / TOPICS, &[("retention.ms", "86400000")])?;
    create(brokers, &[wide.into()], count, &[])?;
    let mut middle = 0;
    for round in 0..10 {
        if round == 5 {
            middle = batches::now()?;
        }
        let request = requests::produce(wide, count, Acks::Leader, &batches::plain(0..19, 200)?);
        for broker in brokers.iter() {
            Wire::connect(broker)?.call(&request)?;
        }
    }
    let mut rows = Vec::new();
    for (name, timestamp) in [("ListOffsets by time", middle), ("ListOffsets for the ends", -1)] {
        rows.extend(measure(
            bench,
            brokers,
            name,
            &requests::list_offsets(wide, count, timestamp),
            bystander,
        )?);
    }
    let request = requests::describe_configs(&topics);
    rows.extend(measure(bench, brokers, "DescribeConfigs", &request, bystander)?);
    let request = requests::metadata(topics.iter().map(String::as_str).chain([wide]));
    rows.extend(measure(bench, brokers, "Metadata", &request, bystander)?);
    let request = requests::fetch(wide, count, 0, 4096);
    rows.extend(measure(bench, brokers, "Fetch", &request, bystander)?);
    Ok(measured(bench, rows))
}

fn create(
    brokers: &BySide<Broker>,
    topics: &[String],
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<()> {
    for broker in brokers.iter() {
        client::create_topics(broker, topics, partitions, configs)?;
        for topic in topics {
            Wire::connect(broker)?.until_served(topic, partitions)?;
        }
    }
    Ok(())
}

fn measure(
    bench: &Bench,
    brokers: &mut BySide<Broker>,
    name: &str,
    request: &impl Checked,
    bystander: &str,
) -> Result<[Row; 2]> {
    if let Some(kafka) = brokers.get(Side::Kafka) {
        run(kafka, request, bystander, bench.sizes.flood_warm_up)?;
    }
    let runs = in_turns(brokers, bench.runs, |_, broker| {
        run(broker, request, bystander, bench.sizes.flood_window)
    })?;
    Ok([
        runs.row(format!("{name}: CPU of a request"), "ms", |it| {
            it.cpu_of_request.as_secs_f64() * 1e3
        }),
        runs.row(format!("{name}: bystander's p99"), "ms", |it| it.p99.as_secs_f64() * 1e3),
    ])
}

fn run(broker: &Broker, request: &impl Checked, bystander: &str, window: Duration) -> Result<Run> {
    let end = Instant::now() + window;
    let flood = || Wire::connect(broker)?.repeat(request, IN_FLIGHT, |_| Instant::now() < end);
    let ((count, p99), cpu_time) = broker.cpu_time_of(|| {
        thread::scope(|scope| {
            let floods = [(); CONNECTIONS].map(|()| scope.spawn(flood));
            let p99 = stand_by(broker, bystander, end)?;
            let counts = floods.map(|it| it.join().or(Err("a thread has panicked"))?);
            Ok((counts.into_iter().sum::<Result<u64>>()?, p99))
        })
    })?;
    Ok(Run { cpu_of_request: cpu_time / u32::try_from(count.max(1))?, p99 })
}

/// Writes one small record at a time, and returns the p99 of the time until its acknowledgement.
fn stand_by(broker: &Broker, topic: &str, end: Instant) -> Result<Duration> {
    let request = requests::produce(topic, 1, Acks::Leader, &batches::plain(0..1, 100)?);
    let (mut wire, mut latencies) = (Wire::connect(broker)?, Vec::new());
    while Instant::now() < end {
        let sent_at = Instant::now();
        wire.call(&request)?;
        let latency = sent_at.elapsed();
        latencies.push(latency.as_micros().try_into()?);
        thread::sleep(INTERVAL.saturating_sub(latency));
    }
    Ok(Duration::from_micros(stats::quantile(&mut latencies, 0.99)))
}

fn measured(bench: &Bench, rows: Vec<Row>) -> TablePart {
    let (window, warm_up) =
        (bench.sizes.flood_window.as_secs(), bench.sizes.flood_warm_up.as_secs());
    let note = format!("A run measures {window} s. Kafka had {warm_up} s of each load before.");
    TablePart { rows, runs: bench.runs, note }
}

//! A mirror beside MirrorMaker 2, over a long link: the load of production, a first copy, and a failover.

use std::{
    thread,
    time::{Duration, Instant},
};

use nix::sys::signal::Signal;

use super::production;
use crate::{
    Result, batches,
    bench::{Bench, MB},
    broker::{Broker, Side},
    client::{self, Load},
    kafka::MIRROR_MAKER_VERSION,
    load::{Shape, Window},
    mirror::ClusterPair,
    network::FAR,
    process,
    report::{Row, TablePart},
    requests,
    turns::{BySide, in_turns, kafka_once, sordini_alone},
    wire::Wire,
};

const TOPIC: &str = "copied";
const FIRST_COPY_PARTITIONS: i32 = 16;
const RECORD_SIZE: usize = 1024;

/// The larger first copy shows whether the memory grows with the topic.
const LARGE_COPY_FACTOR: u64 = 4;

/// The group at the source gives the mirror offsets to copy.
const SHAPE: Shape = Shape { groups: 2, ..Shape::MODERATE };

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RECOVERY_POINT_INTERVAL: Duration = Duration::from_millis(700);
const TIMEOUT: Duration = Duration::from_secs(600);

struct FirstCopy {
    megabytes_per_second: f64,
    peak_mib: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    // The last release has no mirrors.
    let sides = Vec::from_iter(bench.sides.iter().copied().filter(|it| *it != Side::Released));
    let mut rows = under_load(bench, &sides)?;

    let (small, large) = (bench.sizes.bulk_bytes, LARGE_COPY_FACTOR * bench.sizes.bulk_bytes);
    let small_copies = kafka_once(&sides, bench.runs, |side| first_copy(bench, side, small))?;
    let large_copies = sordini_alone(bench.runs, || first_copy(bench, Side::Sordini, large))?;
    for (bytes, runs) in [(small, small_copies), (large, large_copies)] {
        let name = format!("first copy of {} MB", bytes / MB);
        rows.push(runs.row(format!("{name}: throughput"), "MB/s", |it| it.megabytes_per_second));
        rows.push(runs.row(format!("{name}: peak memory"), "MiB", |it| it.peak_mib));
    }

    let partitions = bench.sizes.spread_partitions;
    let stops = sordini_alone(bench.runs, || stop_without_source(bench, partitions))?;
    rows.push(stops.row(format!("stop {partitions} partitions"), "s", Duration::as_secs_f64));

    let mut measured = production::measured(bench, rows);
    measured.note += &format!(" A round trip takes {} ms.", FAR.round_trip.as_millis());
    if sides.contains(&Side::Kafka) {
        measured.note +=
            &format!(" MirrorMaker {MIRROR_MAKER_VERSION} is cold in its one first copy.");
    }
    Ok(measured)
}

fn under_load(bench: &Bench, sides: &[Side]) -> Result<Vec<Row>> {
    let mut pairs = BySide::try_new(sides, |side| {
        let mut pair = ClusterPair::start(bench, side)?;
        client::create_topic(&pair.source, &SHAPE.topic(), SHAPE.partitions, &[])?;
        pair.start_copying()?;
        Ok(pair)
    })?;
    if let Some(kafka) = pairs.get(Side::Kafka) {
        bench.generator.run_mirrored(kafka, SHAPE, bench.sizes.kafka_warm_up)?;
    }
    let runs = in_turns(&mut pairs, bench.runs, |side, pair| load(bench, side, pair))?;
    let name = format!("{} records/s, {} partitions", SHAPE.rate, SHAPE.partitions);
    let mut rows = Vec::from(production::rows(&name, &runs, |run| run.0));
    let ages = runs.row(format!("{name}: oldest recovery point"), "s", |run| run.1.as_secs_f64());
    rows.push(ages.without_kafka());
    Ok(rows)
}

/// Also returns the greatest age of a mirror's recovery point. MirrorMaker has no such point.
fn load(bench: &Bench, side: Side, pair: &ClusterPair) -> Result<(Window, Duration)> {
    thread::scope(|scope| {
        let load = scope.spawn(|| bench.generator.run_mirrored(pair, SHAPE, bench.sizes.window));
        let mut oldest = None;
        while side != Side::Kafka && !load.is_finished() {
            if let Some(point_ms) = pair.recovery_point_ms()? {
                oldest = oldest.max(Some(batches::now()?.abs_diff(point_ms)));
            }
            thread::sleep(RECOVERY_POINT_INTERVAL);
        }
        if side != Side::Kafka && oldest.is_none() {
            return Err("the mirror has no recovery point".into());
        }
        let window = load.join().map_err(|_| "the load has panicked")??;
        Ok((window, Duration::from_millis(oldest.unwrap_or(0))))
    })
}

/// The time runs from the first record at the destination, so it leaves out the start of MirrorMaker.
// The sizes are far below 2^53.
#[allow(clippy::cast_precision_loss)]
fn first_copy(bench: &Bench, side: Side, bytes: u64) -> Result<FirstCopy> {
    let (partitions, records) = (FIRST_COPY_PARTITIONS, bytes / RECORD_SIZE as u64);
    let pair = start_copy(bench, side, partitions, records)?;
    let first_records = wait_for_records(&pair.destination, partitions, 1)?;
    let begin = Instant::now();
    wait_for_records(&pair.destination, partitions, records)?;
    let megabytes = ((records - first_records) * RECORD_SIZE as u64) as f64 / MB as f64;
    let megabytes_per_second = megabytes / begin.elapsed().as_secs_f64();
    let peaks = pair.destination_pids().into_iter().map(process::peak_resident_kib);
    Ok(FirstCopy { megabytes_per_second, peak_mib: peaks.sum::<Result<u64>>()? as f64 / 1024.0 })
}

/// The source is frozen, so it is as silent as a region that is cut off.
fn stop_without_source(bench: &Bench, partitions: i32) -> Result<Duration> {
    let records = partitions.try_into()?;
    let pair = start_copy(bench, Side::Sordini, partitions, records)?;
    wait_for_records(&pair.destination, partitions, records)?;
    pair.source.signal(Signal::SIGSTOP)?;
    let begin = Instant::now();
    pair.stop_mirror()?;
    Ok(begin.elapsed())
}

fn start_copy(bench: &Bench, side: Side, partitions: i32, records: u64) -> Result<ClusterPair> {
    let mut pair = ClusterPair::start(bench, side)?;
    client::create_topic(&pair.source, TOPIC, partitions, &[])?;
    Wire::connect(&pair.source)?.until_served(TOPIC, partitions)?;
    let settings = &[("enable.idempotence", "true")];
    let load = Load { topic: TOPIC, partitions, records, record_size: RECORD_SIZE, settings };
    client::produce(&pair.source, load)?;
    nix::unistd::sync();
    pair.start_copying()?;
    Ok(pair)
}

/// Returns how many records the topic has, as soon as those are at least `wanted`.
fn wait_for_records(broker: &Broker, partitions: i32, wanted: u64) -> Result<u64> {
    let (mut wire, deadline) = (Wire::connect(broker)?, Instant::now() + TIMEOUT);
    wire.until_served(TOPIC, partitions)?;
    while Instant::now() < deadline {
        let ends = wire.call(&requests::list_offsets(TOPIC, partitions, -1))?;
        let ends = ends.topics.iter().flat_map(|it| &it.partitions);
        let count = u64::try_from(ends.map(|it| it.offset).sum::<i64>())?;
        if wanted <= count {
            return Ok(count);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(format!("the copy does not get {wanted} records").into())
}

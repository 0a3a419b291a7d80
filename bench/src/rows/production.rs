//! The load of production: small batches over many partitions at a fixed rate, with a group at the tail.
//!
//! All rows of a table share their brokers, so that Apache Kafka is warmed up only once.

use std::time::Duration;

use crate::{
    Result, baseline,
    bench::Bench,
    broker::{Broker, DEFAULT_RETENTION, Side, Subject},
    cluster::Cluster,
    load::{Generator, Shape, Window},
    report::{Measured, Row, Wanted},
    stats::Samples,
    turns::{BySide, in_turns},
};

const MODERATE: Shape = Shape {
    rate: 5_000,
    partitions: 100,
};
const HEAVY: Shape = Shape {
    rate: 50_000,
    ..MODERATE
};
/// Apache Kafka needs minutes to create more.
const KAFKA_PARTITIONS_MAX: i32 = 1_000;
const CPU_UNIT: &str = "% of a core";

type Runs = BySide<Vec<Window>>;

pub(super) fn one_node(bench: &Bench) -> Result<Measured> {
    let generator = Generator::build()?;
    let mut brokers = BySide::try_new(&bench.sides, |side| {
        let dir = bench.dir(&format!("production-{side}"))?;
        Broker::start_with(bench, side, &dir, DEFAULT_RETENTION)
    })?;
    warm_up(bench, &generator, &brokers, &[HEAVY, MODERATE])?;

    let mut rows = Vec::new();
    for (shape, bar) in [(MODERATE, 0.3), (HEAVY, 0.45)] {
        let runs = take_turns(bench, &generator, &mut brokers, shape)?;
        let name = format!("{} records/s", shape.rate);
        rows.push(cpu_row(&name, &runs, Wanted::RatioAtMost(bar)));
        rows.push(floor_row(bench, &name, &runs, shape)?);
        rows.extend(traffic_rows(&name, &runs));
        rows.extend(latency_rows(&name, &runs));
    }
    for partitions in bench.sizes.spread_partitions {
        if partitions > KAFKA_PARTITIONS_MAX {
            brokers.remove(Side::Kafka);
        }
        let shape = Shape {
            partitions,
            ..MODERATE
        };
        let runs = take_turns(bench, &generator, &mut brokers, shape)?;
        let name = format!("{} records/s, {partitions} partitions", shape.rate);
        rows.push(cpu_row(&name, &runs, Wanted::Nothing));
        rows.extend(traffic_rows(&name, &runs));
        rows.push(runs.row(
            format!("{name}: p99"),
            "ms",
            |run| run.p99_ms,
            Wanted::Nothing,
        ));
    }
    let note = format!(
        "{} partitions, unless the row names a number.",
        MODERATE.partitions
    );
    Ok(measured(bench, rows, note))
}

pub(super) fn three_nodes(bench: &Bench) -> Result<Measured> {
    let generator = Generator::build()?;
    let mut sides = bench.sides.clone();
    sides.extend(bench.released.as_ref().map(|_| Side::Released));
    let mut clusters = BySide::try_new(&sides, |side| {
        Cluster::start(bench, side, "production", DEFAULT_RETENTION)
    })?;
    warm_up(bench, &generator, &clusters, &[MODERATE])?;

    let runs = take_turns(bench, &generator, &mut clusters, MODERATE)?;
    let name = format!("{} records/s", MODERATE.rate);
    let mut rows = vec![cpu_row(&name, &runs, Wanted::Nothing)];
    rows.extend(traffic_rows(&name, &runs));
    rows.extend(latency_rows(&name, &runs));
    if bench.released.is_some() {
        let released = |figure: fn(&Window) -> f64| runs.samples(Side::Released, figure);
        rows.extend([
            Row::alone(
                "for comparison: CPU of the last release",
                CPU_UNIT,
                released(cpu_percent),
            ),
            Row::alone(
                "for comparison: p99 of the last release",
                "ms",
                released(|run| run.p99_ms),
            ),
            Row {
                wanted: Wanted::AtMost(0.6),
                ..Row::alone(
                    "CPU divided by that of the last release in the same round",
                    "times",
                    runs.ratios(Side::Released, cpu_percent),
                )
            },
        ]);
    }
    let note = format!(
        "{} partitions with three replicas. CPU is that of all three nodes.",
        MODERATE.partitions
    );
    Ok(measured(bench, rows, note))
}

/// Runs each shape against Apache Kafka for an equal part of the warm-up. sordini has no compiler to warm up.
fn warm_up(
    bench: &Bench,
    generator: &Generator,
    subjects: &BySide<impl Subject>,
    shapes: &[Shape],
) -> Result<()> {
    let Some(kafka) = subjects.get(Side::Kafka) else {
        return Ok(());
    };
    // The generator adds a quarter to each window.
    let window = bench.sizes.kafka_warm_up * 4 / 5 / u32::try_from(shapes.len())?;
    shapes
        .iter()
        .try_for_each(|&shape| generator.run(kafka, shape, window).map(drop))
}

fn take_turns(
    bench: &Bench,
    generator: &Generator,
    subjects: &mut BySide<impl Subject>,
    shape: Shape,
) -> Result<Runs> {
    in_turns(subjects, bench.runs, |_, subject| {
        generator.run(subject, shape, bench.sizes.window)
    })
}

fn cpu_percent(run: &Window) -> f64 {
    run.cores * 100.0
}

fn cpu_row(name: &str, runs: &Runs, wanted: Wanted) -> Row {
    runs.row(format!("{name}: CPU"), CPU_UNIT, cpu_percent, wanted)
}

/// The bare loop, once for each of sordini's runs, at that run's rates.
fn floor_row(bench: &Bench, name: &str, runs: &Runs, shape: Shape) -> Result<Row> {
    let duration = (bench.sizes.window / 4).max(Duration::from_secs(1));
    let mut percents = Vec::new();
    for run in runs.get(Side::Sordini).into_iter().flatten() {
        let cpu_time = baseline::relay_batches(&bench.dir("floor")?, shape, run, duration)?;
        percents.push(cpu_time.div_duration_f64(duration) * 100.0);
    }
    Ok(Row::alone(
        format!("{name}: CPU of a bare loop"),
        CPU_UNIT,
        Samples::new(percents),
    ))
}

fn traffic_rows(name: &str, runs: &Runs) -> [Row; 4] {
    let requests = |run: &Window| run.produces_per_second + run.fetches_per_second;
    let per_batch = |run: &Window| run.cores / run.batches_per_second * 1e6;
    [
        runs.row(
            format!("{name}: CPU of the clients"),
            CPU_UNIT,
            |run| run.client_cores * 100.0,
            Wanted::Nothing,
        ),
        runs.row(
            format!("{name}: Produce and Fetch requests"),
            "1/s",
            requests,
            Wanted::Nothing,
        ),
        runs.row(
            format!("{name}: batches"),
            "1/s",
            |run| run.batches_per_second,
            Wanted::Nothing,
        ),
        runs.row(
            format!("{name}: CPU per batch"),
            "µs",
            per_batch,
            Wanted::Nothing,
        ),
    ]
}

fn latency_rows(name: &str, runs: &Runs) -> [Row; 3] {
    let p99 = |run: &Window| run.p99_ms;
    let by_round = runs.ratios(Side::Kafka, p99);
    [
        runs.row(format!("{name}: p99"), "ms", p99, Wanted::RatioAtMost(1.0)),
        Row::alone(
            format!("{name}: p99 divided by Kafka's in the same round"),
            "times",
            by_round,
        ),
        runs.row(
            format!("{name}: highest latency"),
            "ms",
            |run| run.max_ms,
            Wanted::Nothing,
        ),
    ]
}

fn measured(bench: &Bench, rows: Vec<Row>, note: String) -> Measured {
    let mut notes = vec![
        note,
        format!("A run measures {} s.", bench.sizes.window.as_secs()),
    ];
    if bench.sides.contains(&Side::Kafka) {
        notes.push(format!(
            "Kafka was warmed up for {} s.",
            bench.sizes.kafka_warm_up.as_secs()
        ));
    }
    Measured {
        rows,
        runs: bench.runs,
        notes,
    }
}

//! Many partitions with three replicas: created, led by others after a kill, and idle.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    bench::Bench,
    broker::{DEFAULT_RETENTION, Side, Subject},
    client::{self, Load},
    cluster::Cluster,
    process,
    report::{Measured, Wanted},
    turns::kafka_once,
};

const TOPIC: &str = "many";
const IDLE: Duration = Duration::from_secs(20);
const RUNS_MAX: u32 = 3;

struct Run {
    shown: Duration,
    create: Duration,
    elect: Duration,
    /// Of the node that needs most.
    idle_percent: f64,
    resident_mib: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let runs_each = bench.runs.min(RUNS_MAX);
    let runs = kafka_once(&bench.sides, runs_each, |side| measure_once(bench, side))?;
    let rows = vec![
        runs.row(
            "create them, until Metadata shows them",
            "s",
            |run| run.shown.as_secs_f64(),
            Wanted::Nothing,
        ),
        runs.row(
            "create them, until all replicas have a record",
            "s",
            |run| run.create.as_secs_f64(),
            Wanted::RatioAtMost(0.5),
        ),
        runs.row(
            "processor time of a node when nothing happens",
            "% of a core",
            |run| run.idle_percent,
            Wanted::AtMost(1.0),
        ),
        runs.row(
            "resident memory of a node then",
            "MiB",
            |run| run.resident_mib,
            Wanted::AtMost(64.0),
        ),
        runs.row(
            "a node is killed: until others lead all its partitions",
            "s",
            |run| run.elect.as_secs_f64(),
            Wanted::AtMost(1.0),
        ),
    ];
    let note = format!(
        "{} partitions. Of the three nodes the figure of the one that needs most is shown. Retention is checked every five minutes, \
         as by default. Kafka was measured once.",
        bench.sizes.replicated_partitions
    );
    Ok(Measured {
        rows,
        runs: runs_each,
        notes: vec![note],
    })
}

// Memory in KiB is far below 2^53.
#[allow(clippy::cast_precision_loss)]
fn measure_once(bench: &Bench, side: Side) -> Result<Run> {
    let mut cluster = Cluster::start(bench, side, "replicas", DEFAULT_RETENTION)?;
    let begin = Instant::now();
    client::create_topic(&cluster, TOPIC, bench.sizes.replicated_partitions, &[])?;
    cluster.until_whole()?;
    // Apache Kafka shows them before it has made their logs.
    let shown = begin.elapsed();
    let partitions = bench.sizes.replicated_partitions;
    let one_each = Load {
        topic: TOPIC,
        partitions,
        records: partitions.try_into()?,
        record_size: 100,
        settings: &[("acks", "all")],
    };
    client::produce(&cluster, one_each)?;
    let create = begin.elapsed();

    let spent = || -> Result<Vec<Duration>> {
        let nodes = cluster.nodes();
        let each = nodes.iter().map(|node| process::cpu_time(node.pid()));
        each.collect()
    };
    // What creating them has left to do is over by then.
    thread::sleep(IDLE);
    let before = spent()?;
    thread::sleep(IDLE);
    let after = spent()?;
    let idle = after
        .iter()
        .zip(before)
        .map(|(after, before)| *after - before);
    let idle = idle.max().unwrap_or_default();
    let resident = cluster.nodes().into_iter();
    let resident = resident.map(|node| process::resident_kib(node.pid()));
    let resident: Vec<u64> = resident.collect::<Result<_>>()?;

    let victim = cluster.active_controller(bench)? % 3 + 1;
    let begin = Instant::now();
    cluster.kill(victim)?;
    cluster.until("others lead", |it| it.leader >= 0 && it.leader != victim)?;
    Ok(Run {
        shown,
        create,
        elect: begin.elapsed(),
        idle_percent: idle.as_secs_f64() / IDLE.as_secs_f64() * 100.0,
        resident_mib: resident.into_iter().max().unwrap_or(0) as f64 / 1024.0,
    })
}

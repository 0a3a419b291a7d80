//! Three nodes become four under the load of production, in the mode `continuous`.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side, Subject},
    client,
    cluster::Cluster,
    load::{self, Generator, Shape},
    report::TablePart,
    turns::sordini_alone,
};

const LOAD: Shape = Shape::MODERATE;

/// The partitions of the topics that are filled first, and their shares of a window's length.
const TOPICS: [(i32, u32); 4] = [(6, 1), (12, 4), (18, 2), (24, 4)];
const FILL_RATE: u32 = 30_000;

const NEW: i32 = 4;
/// A run takes more than a minute, so this table has a third of the runs of the others.
const RUNS_DIVISOR: u32 = 3;
const POLL: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(300);

struct Run {
    first_move_s: f64,
    bytes_spread: f64,
    leaders_spread: f64,
    moved_by_least: f64,
    p99_before_ms: f64,
    p99_meanwhile_ms: f64,
    later_moves: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let count = bench.runs.div_ceil(RUNS_DIVISOR);
    let runs = sordini_alone(count, || grow(bench, &bench.generator))?;
    let rows = vec![
        runs.row("from the new broker's start to the first move", "s", |it| it.first_move_s),
        runs.row("greatest difference of bytes afterwards", "% of the average", |it| {
            it.bytes_spread
        }),
        runs.row("greatest difference of leaders afterwards", "% of the average", |it| {
            it.leaders_spread
        }),
        runs.row("bytes moved, divided by the least for 10 %", "times", |it| it.moved_by_least),
        runs.row("p99 before", "ms", |it| it.p99_before_ms),
        runs.row("p99 meanwhile", "ms", |it| it.p99_meanwhile_ms),
        runs.row("moves under more load and in a rolling restart", "moves", |it| it.later_moves),
    ];
    let note = format!(
        "The load has {} records/s, beside four idle topics of unequal size. No record was lost.",
        LOAD.rate
    );
    Ok(TablePart { rows, runs: count, note })
}

fn grow(bench: &Bench, generator: &Generator) -> Result<Run> {
    // The nodes share the machine's disk, however full it is.
    let settings = "sordini.balancer.mode=continuous\nsordini.balancer.disk.max.percent=100\n";
    let mut cluster = Cluster::start(bench, Side::Sordini, settings)?;
    let window = bench.sizes.balancing_window;
    for (partitions, share) in TOPICS {
        generator.run(
            &cluster,
            Shape { rate: FILL_RATE, partitions, ..LOAD },
            window * share / 4,
        )?;
    }
    let before = generator.run(&cluster, LOAD, window)?;
    let earlier = moves(cluster.nodes())?;
    let least_bytes = 0.925 * sizes(cluster.nodes())?.iter().sum::<f64>() / 4.0;

    let (meanwhile, joined) = thread::scope(|scope| {
        let load =
            scope.spawn(|| generator.run(&cluster, LOAD, window).map_err(|err| err.to_string()));
        thread::sleep(load::warm_up(window));
        let joined = join(bench, &cluster);
        (load.join(), joined)
    });
    let (meanwhile, (new, first_move)) =
        (meanwhile.map_err(|_| "the load has panicked")??, joined?);
    until("the balancing has ended", || cluster.is_balanced(bench))?;
    let moved = moves(cluster.nodes())?;
    let bytes_spread = spread(&sizes(cluster.nodes().into_iter().chain([&new]))?);
    let partitions = client::partitions(&cluster, None)?;
    let leaders = Vec::from_iter(
        (1..=NEW).map(|id| partitions.iter().filter(|it| it.replicas[0] == id).count() as f64),
    );

    generator.run(&cluster, LOAD, window)?;
    let mut later_count = moves(cluster.nodes())?.len() - moved.len();
    for id in 1..NEW {
        // A start begins a new log, so this node's earlier moves are not counted.
        let known = moves(cluster.others(id))?.len();
        cluster.stop(id)?;
        cluster.start_again(bench, id)?;
        cluster.until("all replicas are in sync", |it| it.isr.len() == it.replicas.len())?;
        until("the balancer has looked", || cluster.is_balanced(bench))?;
        later_count += moves(cluster.nodes())?.len() - known;
    }
    Ok(Run {
        first_move_s: first_move.as_secs_f64(),
        bytes_spread,
        leaders_spread: spread(&leaders),
        moved_by_least: (moved.iter().sum::<f64>() - earlier.iter().sum::<f64>()) / least_bytes,
        p99_before_ms: before.p99_ms,
        p99_meanwhile_ms: meanwhile.p99_ms,
        later_moves: later_count as f64,
    })
}

/// Returns the new broker, and the time until it has its first replica.
fn join(bench: &Bench, cluster: &Cluster) -> Result<(Broker, Duration)> {
    let started = Instant::now();
    let new = cluster.start_broker(bench, NEW)?;
    until("a move has begun", || Ok(fs::read_dir(new.data_dir()).is_ok_and(has_replica)))?;
    Ok((new, started.elapsed()))
}

fn has_replica(entries: fs::ReadDir) -> bool {
    entries.flatten().any(|it| it.file_name().to_string_lossy().starts_with("load-"))
}

/// The size of each move that the nodes have logged.
fn moves<'a>(nodes: impl IntoIterator<Item = &'a Broker>) -> Result<Vec<f64>> {
    let mut sizes = Vec::new();
    for node in nodes {
        for line in node.log()?.lines().filter(|it| it.contains("the balancer moves a partition")) {
            sizes.push(line.rsplit_once("size_bytes=").ok_or("a move without a size")?.1.parse()?);
        }
    }
    Ok(sizes)
}

/// The bytes in each broker's segments, without those of deleted logs.
fn sizes<'a>(brokers: impl IntoIterator<Item = &'a Broker>) -> Result<Vec<f64>> {
    let size = |broker: &Broker| -> Result<f64> {
        let mut bytes = 0;
        for log in fs::read_dir(broker.data_dir())?.flatten() {
            let name = log.file_name().to_string_lossy().into_owned();
            if name.starts_with("load-") && !name.ends_with("-delete") {
                let segments = fs::read_dir(log.path())?
                    .flatten()
                    .filter(|it| it.path().extension() == Some("log".as_ref()));
                bytes += segments.map(|it| it.metadata().map_or(0, |it| it.len())).sum::<u64>();
            }
        }
        Ok(bytes as f64)
    };
    brokers.into_iter().map(size).collect()
}

/// The greatest difference, in percent of the average.
fn spread(values: &[f64]) -> f64 {
    let (max, min) = (
        values.iter().copied().fold(0.0, f64::max),
        values.iter().copied().fold(f64::MAX, f64::min),
    );
    100.0 * (max - min) * values.len() as f64 / values.iter().sum::<f64>()
}

fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !holds()? {
        if LIMIT < begin.elapsed() {
            return Err(format!("not within {LIMIT:?}: {what}").into());
        }
        thread::sleep(POLL);
    }
    Ok(())
}

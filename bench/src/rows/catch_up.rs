//! A node that was away copies what it has missed, while a producer goes on.

use std::{thread, time::Duration, time::Instant};

use crate::{
    Result,
    bench::Bench,
    broker::{Side, Subject},
    client::{self, Load},
    cluster::Cluster,
    quiet::with_lateness,
    report::{Measured, Wanted},
    stats::quantile,
    turns::kafka_once,
    writer::write_during,
};

const MISSED: &str = "missed";
/// What the producer writes to meanwhile.
const BESIDE: &str = "beside";
const RECORD_SIZE: usize = 1024;
const ALONE: Duration = Duration::from_secs(5);

struct Run {
    mb_per_second: f64,
    p99_alone_ms: f64,
    p99_meanwhile_ms: f64,
    late_ms: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let runs = kafka_once(&bench.sides, bench.runs, |side| measure_once(bench, side))?;
    let rows = vec![
        runs.row(
            "rate",
            "MB/s",
            |run| run.mb_per_second,
            Wanted::RatioAtLeast(1.5),
        ),
        runs.row(
            "p99 of a producer, alone",
            "ms",
            |run| run.p99_alone_ms,
            Wanted::Nothing,
        ),
        runs.row(
            "the same, meanwhile",
            "ms",
            |run| run.p99_meanwhile_ms,
            Wanted::Nothing,
        ),
        runs.row(
            "meanwhile, divided by alone",
            "times",
            |run| run.p99_meanwhile_ms / run.p99_alone_ms,
            Wanted::AtMost(1.3),
        ),
        runs.row(
            "for comparison: how late the machine wakes a thread meanwhile, p99",
            "ms",
            |run| run.late_ms,
            Wanted::Nothing,
        ),
    ];
    let note = format!(
        "The node has missed {} MB of one partition. Timed from its first answer until it is in sync. The producer writes a \
         record each millisecond to another partition of the same leader, with acks=all. Kafka was measured once.",
        bench.sizes.missed_bytes / 1_000_000
    );
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec![note],
    })
}

// Bytes are far below 2^53, and microseconds too.
#[allow(clippy::cast_precision_loss)]
fn measure_once(bench: &Bench, side: Side) -> Result<Run> {
    let mut cluster = Cluster::start(bench, side, "catch-up", "")?;
    client::create_topic(&cluster, MISSED, 1, &[])?;
    // Each node leads one of them.
    client::create_topic(&cluster, BESIDE, 3, &[])?;
    let (leader, beside) = with_same_leader(&cluster)?;
    let p99_ms = |mut micros: Vec<u64>| quantile(&mut micros, 0.99) as f64 / 1e3;
    let address = cluster.address();
    let alone = write_during(&address, BESIDE, beside, || {
        thread::sleep(ALONE);
        Ok(())
    })?;

    let away = leader % 3 + 1;
    cluster.kill(away)?;
    cluster.until("the node is missed", |it| !it.isr.contains(&away))?;
    let load = Load {
        topic: MISSED,
        partitions: 1,
        records: bench.sizes.missed_bytes / RECORD_SIZE as u64,
        record_size: RECORD_SIZE,
        settings: &[("acks", "all")],
    };
    client::produce(&cluster, load)?;
    // What the other two have to write back is no part of catching up.
    nix::unistd::sync();

    let mut elapsed = Duration::ZERO;
    let (meanwhile, late) = with_lateness(|| {
        write_during(&address, BESIDE, beside, || {
            cluster.start_again(bench, away)?;
            let begin = Instant::now();
            cluster.until("it has caught up", |it| it.isr.contains(&away))?;
            elapsed = begin.elapsed();
            Ok(())
        })
    })?;
    Ok(Run {
        mb_per_second: load.bytes() as f64 / 1e6 / elapsed.as_secs_f64(),
        p99_alone_ms: p99_ms(alone.micros),
        p99_meanwhile_ms: p99_ms(meanwhile.micros),
        late_ms: late.p99,
    })
}

/// The leader of the partition that is missed, and the index of a partition beside it there.
fn with_same_leader(cluster: &Cluster) -> Result<(i32, i32)> {
    // The node that is asked may hear of the topics a moment after the one that has created them.
    for _ in 0..100 {
        let missed = client::partitions(cluster, Some(MISSED))?;
        let leader = missed.first().map(|it| it.leader).filter(|id| 0 <= *id);
        let beside = client::partitions(cluster, Some(BESIDE))?;
        if let Some(found) = beside.iter().find(|it| Some(it.leader) == leader) {
            return Ok((found.leader, found.index));
        }
        thread::sleep(Duration::from_millis(100));
    }
    Err("no two partitions have the same leader".into())
}

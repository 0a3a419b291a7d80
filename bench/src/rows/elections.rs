//! The time from the failure of a node until Metadata names new leaders for all its partitions.

use std::{thread, time::Duration};

use nix::sys::signal::Signal;

use super::partitions::Topics;
use crate::{
    Result,
    bench::Bench,
    broker::{DEFAULT_RETENTION, Side},
    cluster::Cluster,
    report::{Measured, Row, Wanted},
    stats::Samples,
    turns::kafka_once,
};

const FROZEN_PARTITIONS: i32 = 30;
/// The followers are idle again after this time.
const SETTLE: Duration = Duration::from_secs(2);
const RUNS_MAX: u32 = 3;

#[derive(Clone, Copy)]
enum Victim {
    ActiveController,
    Other,
}

pub(super) fn after_kill(bench: &Bench) -> Result<Measured> {
    let runs = bench.runs.min(RUNS_MAX);
    let mut rows = Vec::new();
    for partitions in bench.sizes.elected_partitions {
        let seconds = (0..runs).map(|_| {
            fail(
                bench,
                Side::Sordini,
                partitions,
                Victim::Other,
                Signal::SIGKILL,
            )
        });
        let seconds = Samples::new(seconds.collect::<Result<Vec<_>>>()?);
        rows.push(Row {
            wanted: Wanted::AtMost(2.0),
            ..Row::alone(format!("{partitions} partitions"), "s", seconds)
        });
    }
    let note = "Each partition has three replicas and a record. The killed node is not the active controller.";
    Ok(Measured {
        rows,
        runs,
        notes: vec![note.into()],
    })
}

pub(super) fn after_freeze(bench: &Bench) -> Result<Measured> {
    let mut rows = Vec::new();
    for (work, victim) in [
        ("the active controller is frozen", Victim::ActiveController),
        ("another node is frozen", Victim::Other),
    ] {
        let runs = kafka_once(&bench.sides, bench.runs, |side| {
            fail(bench, side, FROZEN_PARTITIONS, victim, Signal::SIGSTOP)
        })?;
        rows.push(runs.row(work, "s", |&seconds| seconds, Wanted::AtMost(1.5)));
    }
    let note = format!(
        "{FROZEN_PARTITIONS} idle partitions with three replicas. All timeouts have their defaults. Kafka was measured once."
    );
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec![note],
    })
}

/// Sends the signal to a node of a fresh cluster, and returns the seconds until its partitions have other leaders.
fn fail(bench: &Bench, side: Side, partitions: i32, victim: Victim, signal: Signal) -> Result<f64> {
    let mut cluster = Cluster::start(bench, side, "elections", DEFAULT_RETENTION)?;
    let topics = Topics::create(&cluster, partitions)?;
    topics.write_to_each(&cluster)?;
    cluster.until_whole()?;
    thread::sleep(SETTLE);
    let active = cluster.active_controller(bench)?;
    let id = match victim {
        Victim::ActiveController => active,
        Victim::Other => active % 3 + 1,
    };
    Ok(cluster.fail_over(id, signal)?.as_secs_f64())
}

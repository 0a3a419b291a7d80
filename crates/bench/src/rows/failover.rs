//! How long a partition is unavailable when one of three nodes is killed, is restarted or freezes.

use std::{thread, time::Duration};

use crate::{
    Result,
    bench::Bench,
    broker::{Side, Subject},
    client,
    cluster::Cluster,
    report::TablePart,
    turns::kafka_once,
    writer::write_during,
};

const TOPIC: &str = "failover";
/// Each node leads one.
const PARTITIONS: i32 = 3;
/// Leaders return soon, so that each round begins as the first one.
const PROPERTIES: &str = "leader.imbalance.check.interval.seconds=1\n";
/// The followers are idle again after this time.
const SETTLE: Duration = Duration::from_secs(2);

struct Run {
    leader_killed: Duration,
    controller_killed: Duration,
    restarted: Duration,
    frozen: Duration,
}

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let runs = kafka_once(&bench.sides, bench.runs, |side| measure_once(bench, side))?;
    let millis = |duration: Duration| duration.as_secs_f64() * 1e3;
    let rows = vec![
        runs.row("the leader is killed", "ms", |run| millis(run.leader_killed)),
        runs.row("the leader is killed, and was the active controller", "ms", |run| {
            millis(run.controller_killed)
        }),
        runs.row("rolling restart", "ms", |run| millis(run.restarted)),
        runs.row("the leader freezes, and was the active controller", "ms", |run| {
            millis(run.frozen)
        }),
    ];
    Ok(TablePart { rows, runs: bench.runs, note: "Kafka has one run.".into() })
}

fn measure_once(bench: &Bench, side: Side) -> Result<Run> {
    let mut cluster = Cluster::start(bench, side, PROPERTIES)?;
    client::create_topic(&cluster, TOPIC, PARTITIONS, &[])?;
    Ok(Run {
        leader_killed: kill(bench, &mut cluster, false)?,
        controller_killed: kill(bench, &mut cluster, true)?,
        restarted: restart_all(bench, &mut cluster)?,
        frozen: freeze(bench, &mut cluster)?,
    })
}

/// Kills the leader of a partition that is written to.
fn kill(bench: &Bench, cluster: &mut Cluster, is_active_controller: bool) -> Result<Duration> {
    cluster.until_whole()?;
    let active = cluster.active_controller(bench)?;
    let partitions = client::partitions(cluster, Some(TOPIC))?;
    let mut partitions = partitions.iter();
    let written = partitions.find(|it| (it.leader == active) == is_active_controller);
    let written = written.ok_or("the nodes do not share the partitions")?;
    let gap =
        write_during(&cluster.address(), TOPIC, written.index, || cluster.kill(written.leader))?;
    cluster.start_again(bench, written.leader)?;
    Ok(gap)
}

fn restart_all(bench: &Bench, cluster: &mut Cluster) -> Result<Duration> {
    cluster.until_whole()?;
    let partitions = client::partitions(cluster, Some(TOPIC))?;
    write_during(&cluster.address(), TOPIC, 0, || {
        for id in partitions.iter().map(|it| it.leader) {
            cluster.stop(id)?;
            cluster.start_again(bench, id)?;
            cluster.until_whole()?;
        }
        Ok(())
    })
}

/// No producer runs, because a client waits for its own request timeout on a silent connection.
fn freeze(bench: &Bench, cluster: &mut Cluster) -> Result<Duration> {
    cluster.until_whole()?;
    thread::sleep(SETTLE);
    cluster.freeze(cluster.active_controller(bench)?)
}

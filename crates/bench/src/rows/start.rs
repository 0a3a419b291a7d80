//! The time from exec to the first ApiVersions response, and the resident memory between the starts.

use std::{thread, time::Duration};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::{
    Result,
    bench::{Bench, MB},
    broker::{Broker, Side, Subject},
    client::{self, Load},
    probe,
    report::TablePart,
    secured::{self, Tls},
    turns::kafka_once,
};

/// A broker finishes the background work of a start or of a load in this time.
const SETTLE: Duration = Duration::from_secs(2);

struct Run {
    empty: Duration,
    after_stop: Duration,
    after_kill: Duration,
    idle_kib: f64,
    loaded_kib: f64,
    connection_kib: f64,
    tls_connection_kib: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;

    let runs = kafka_once(&bench.sides, bench.runs, |side| measure_once(bench, side))?;
    let millis = |elapsed: Duration| elapsed.as_secs_f64() * 1e3;
    let rows = vec![
        runs.row("start, empty", "ms", |run| millis(run.empty)),
        runs.row("start with data, after a clean stop", "ms", |run| millis(run.after_stop)),
        runs.row("start with data, after kill -9", "ms", |run| millis(run.after_kill)),
        runs.row("memory, idle", "MiB", |run| run.idle_kib / 1024.0),
        runs.row("memory after a bulk load", "MiB", |run| run.loaded_kib / 1024.0),
        runs.row("memory of an idle connection", "KiB", |run| run.connection_kib),
        runs.row("memory of an idle TLS connection", "KiB", |run| run.tls_connection_kib),
    ];
    let sizes = &bench.sizes;
    let note = format!(
        "Kafka has one run. The bulk load has {megabytes} MB, and the data are another {megabytes} MB in {} partitions. \
         There are {} connections of each kind.",
        sizes.spread_partitions,
        sizes.connections,
        megabytes = sizes.bulk_bytes / MB
    );
    Ok(TablePart { rows, runs: bench.runs, note })
}

fn measure_once(bench: &Bench, side: Side) -> Result<Run> {
    let (dir, tls) = (bench.dir(side)?, Tls::new()?);
    let start = |properties: &str| Broker::start(bench, side, &dir, properties);

    // The first start formats the directory, and is not timed. The connections come before any load, because a heap that
    // has grown would hide them.
    let broker = start(&secured::properties(side))?;
    let (connection_kib, plain) =
        connect_all(bench, &broker, || Ok(probe::connect(broker.port())?))?;
    let (tls_connection_kib, encrypted) = connect_all(bench, &broker, || {
        let mut connection = tls.connect(secured::port(side))?;
        probe::round_trip(&mut connection)?;
        Ok(connection)
    })?;
    drop((plain, encrypted));
    broker.stop()?;

    let broker = start("")?;
    let (empty, idle_kib) = (broker.started_in(), settled_kib(&broker)?);
    let bulk = fill(bench, &broker, "bulk", 1, 1024)?;
    client::consume(&broker.address(), bulk.topic, bulk.records, &[])?;
    let loaded_kib = settled_kib(&broker)?;
    fill(bench, &broker, "many", bench.sizes.spread_partitions, 16 * 1024)?;
    broker.kill()?;

    let broker = start("")?;
    let after_kill = broker.started_in();
    broker.stop()?;
    Ok(Run {
        empty,
        after_stop: start("")?.started_in(),
        after_kill,
        idle_kib,
        loaded_kib,
        connection_kib,
        tls_connection_kib,
    })
}

/// Returns the memory that each connection adds, and the open connections.
fn connect_all<C>(
    bench: &Bench,
    broker: &Broker,
    connect: impl Fn() -> Result<C>,
) -> Result<(f64, Vec<C>)> {
    let before = settled_kib(broker)?;
    let connections = (0..bench.sizes.connections).map(|_| connect());
    let connections: Vec<C> = connections.collect::<Result<_>>()?;
    let added = settled_kib(broker)? - before;
    Ok((added / f64::from(u32::try_from(connections.len())?), connections))
}

/// Creates a topic, and writes the bytes of a bulk run to it.
fn fill(
    bench: &Bench,
    broker: &Broker,
    topic: &'static str,
    partitions: i32,
    record_size: usize,
) -> Result<Load<'static>> {
    let load = Load {
        topic,
        partitions,
        records: bench.sizes.bulk_bytes / record_size as u64,
        record_size,
        settings: &[("acks", "1"), ("linger.ms", "50")],
    };
    client::create_topic(broker, topic, partitions, &[])?;
    client::produce(broker, load)?;
    Ok(load)
}

fn settled_kib(broker: &Broker) -> Result<f64> {
    thread::sleep(SETTLE);
    broker.resident_kib()
}

//! Many partitions on one node, with the open files of a common machine: create them, write to each,
//! stop, start again.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, DEFAULT_RETENTION, Side, Subject},
    client::{self, Load},
    process,
    report::{Measured, Row, Wanted},
    stats::Samples,
    turns::{BySide, kafka_once},
};

const TOPICS_MIN: i32 = 10;
/// librdkafka's producer slows down with the partitions of a topic.
const PARTITIONS_PER_TOPIC_MAX: i32 = 1_000;
/// A controller creates at most 10,000 partitions for one request.
const TOPICS_PER_REQUEST: usize = 10;
/// A node finishes the background work of its start in this time.
const SETTLE: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(300);
const RUNS_MAX: u32 = 3;

/// Topics of the same size.
pub(super) struct Topics {
    names: Vec<String>,
    partitions_each: i32,
}

#[derive(Clone, Copy)]
struct Run {
    create: Duration,
    write: Duration,
    restart: Duration,
    restart_until_led: Duration,
    resident_mib: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let runs_each = bench.runs.min(RUNS_MAX);
    let partitions = bench.sizes.partitions;
    let runs = kafka_once(&bench.sides, runs_each, |side| {
        Ok(measure_once(bench, side, partitions, "")?.0)
    })?;
    let note = format!(
        "{partitions} partitions in {TOPICS_MIN} topics, `ulimit -n 20000`, clean stop. Kafka was measured once."
    );
    Ok(Measured {
        rows: rows(&runs, Wanted::Nothing, Wanted::AtMost(2.0)),
        runs: runs_each,
        notes: vec![note],
    })
}

/// One run of sordini alone, which takes more than a minute.
pub(super) fn large_node(bench: &Bench) -> Result<Measured> {
    let partitions = bench.sizes.large_node_partitions;
    let (run, broker) = measure_once(bench, Side::Sordini, partitions, DEFAULT_RETENTION)?;
    thread::sleep(SETTLE);
    let ((), idle) = broker.cpu_time_of(|| {
        thread::sleep(bench.sizes.idle);
        Ok(())
    })?;
    let idle_percent = idle.div_duration_f64(bench.sizes.idle) * 100.0;

    let memory = Wanted::AtMost(400.0);
    let mut rows = rows(
        &BySide::try_new(&[Side::Sordini], |_| Ok(vec![run]))?,
        memory,
        Wanted::AtMost(5.0),
    );
    for (work, unit, figure, wanted) in [
        (
            "resident memory after the restart",
            "MiB",
            resident_mib(&broker)?,
            memory,
        ),
        (
            "CPU when idle",
            "% of a core",
            idle_percent,
            Wanted::AtMost(1.0),
        ),
    ] {
        rows.push(Row {
            wanted,
            ..Row::alone(work, unit, Samples::new([figure]))
        });
    }
    let note = format!("{partitions} partitions, `ulimit -n 20000`, clean stop.");
    Ok(Measured {
        rows,
        runs: 1,
        notes: vec![note],
    })
}

fn rows(runs: &BySide<Vec<Run>>, memory: Wanted, restart: Wanted) -> Vec<Row> {
    vec![
        runs.row(
            "create them, until each has a leader",
            "s",
            |run| run.create.as_secs_f64(),
            Wanted::Nothing,
        ),
        runs.row(
            "write a record to each",
            "s",
            |run| run.write.as_secs_f64(),
            Wanted::Nothing,
        ),
        runs.row(
            "resident memory afterwards",
            "MiB",
            |run| run.resident_mib,
            memory,
        ),
        runs.row(
            "restart, until the first answer",
            "s",
            |run| run.restart.as_secs_f64(),
            restart,
        ),
        runs.row(
            "restart, until each has a leader",
            "s",
            |run| run.restart_until_led.as_secs_f64(),
            restart,
        ),
    ]
}

/// Also returns the restarted broker.
fn measure_once(
    bench: &Bench,
    side: Side,
    partitions: i32,
    properties: &str,
) -> Result<(Run, Broker)> {
    let dir = bench.dir(&format!("partitions-{side}"))?;
    let broker = Broker::start_with(bench, side, &dir, properties)?;

    let begin = Instant::now();
    let topics = Topics::create(&broker, partitions)?;
    until_led(&broker, partitions)?;
    let create = begin.elapsed();
    let write = topics.write_to_each(&broker)?;
    let resident_mib = resident_mib(&broker)?;

    broker.stop()?;
    let begin = Instant::now();
    let broker = Broker::start_with(bench, side, &dir, properties)?;
    until_led(&broker, partitions)?;
    let run = Run {
        create,
        write,
        restart: broker.started_in(),
        restart_until_led: begin.elapsed(),
        resident_mib,
    };
    Ok((run, broker))
}

impl Topics {
    /// `partitions` is the sum over all topics, a multiple of their number.
    pub(super) fn create(subject: &impl Subject, partitions: i32) -> Result<Topics> {
        let count = TOPICS_MIN.max(partitions / PARTITIONS_PER_TOPIC_MAX);
        let names: Vec<String> = (0..count).map(|topic| format!("many-{topic}")).collect();
        let partitions_each = partitions / count;
        for names in names.chunks(TOPICS_PER_REQUEST) {
            client::create_topics(subject, names, partitions_each, &[])?;
        }
        Ok(Topics {
            names,
            partitions_each,
        })
    }

    /// Writes a record to each partition, and returns how long that took.
    pub(super) fn write_to_each(&self, subject: &impl Subject) -> Result<Duration> {
        let write = |topic: &String| {
            let load = Load {
                topic,
                partitions: self.partitions_each,
                records: self.partitions_each.try_into()?,
                record_size: 100,
                settings: &[("acks", "all")],
            };
            client::produce(subject, load)
        };
        self.names.iter().map(write).sum()
    }
}

// Memory in KiB is far below 2^53.
#[allow(clippy::cast_precision_loss)]
fn resident_mib(broker: &Broker) -> Result<f64> {
    Ok(process::resident_kib(broker.pid())? as f64 / 1024.0)
}

fn until_led(broker: &Broker, partitions: i32) -> Result<()> {
    let begin = Instant::now();
    let wanted = usize::try_from(partitions)?;
    loop {
        let led = client::led_partitions(broker)?;
        if led == wanted {
            return Ok(());
        }
        if begin.elapsed() > LIMIT {
            return Err(format!("only {led} of {wanted} partitions have a leader").into());
        }
        thread::sleep(Duration::from_millis(20));
    }
}

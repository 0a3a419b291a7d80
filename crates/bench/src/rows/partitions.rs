//! Many partitions on one node, with the open files of a common machine: create them, write to each,
//! stop, start again.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side},
    client::{self, Load},
    report::TablePart,
    turns::sordini_alone,
};

/// librdkafka's producer slows down with the partitions of a topic.
const TOPICS: i32 = 10;
const LIMIT: Duration = Duration::from_secs(300);

struct Run {
    create: Duration,
    write: Duration,
    restart: Duration,
    resident_kib: f64,
}

/// Apache Kafka takes no part, because it needs minutes to create the partitions.
pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let partitions = bench.sizes.many_partitions;
    let runs = sordini_alone(bench.runs, || measure_once(bench, partitions))?;
    let rows = vec![
        runs.row("create them, until each has a leader", "s", |run| run.create.as_secs_f64()),
        runs.row("write a record to each", "s", |run| run.write.as_secs_f64()),
        runs.row("memory afterwards", "MiB", |run| run.resident_kib / 1024.0),
        runs.row("start after a clean stop, until each has a leader", "s", |run| {
            run.restart.as_secs_f64()
        }),
    ];
    Ok(TablePart {
        rows,
        runs: bench.runs,
        note: format!("The node has {partitions} partitions in {TOPICS} topics."),
    })
}

fn measure_once(bench: &Bench, partitions: i32) -> Result<Run> {
    let dir = bench.dir(Side::Sordini)?;
    let broker = Broker::start(bench, Side::Sordini, &dir, "")?;
    let topics = Vec::from_iter((0..TOPICS).map(|topic| format!("many-{topic}")));
    let partitions_each = partitions / TOPICS;

    let begin = Instant::now();
    client::create_topics(&broker, &topics, partitions_each, &[])?;
    until_led(&broker, partitions)?;
    let create = begin.elapsed();

    let mut write = Duration::ZERO;
    for topic in &topics {
        let load = Load {
            topic,
            partitions: partitions_each,
            records: partitions_each.try_into()?,
            record_size: 100,
            settings: &[("acks", "all")],
        };
        write += client::produce(&broker, load)?;
    }
    let resident_kib = broker.resident_kib()?;
    broker.stop()?;

    let begin = Instant::now();
    let broker = Broker::start(bench, Side::Sordini, &dir, "")?;
    until_led(&broker, partitions)?;
    Ok(Run { create, write, restart: begin.elapsed(), resident_kib })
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

//! The compaction of one partition, in which each key has ten records.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use crate::{
    Result, batches,
    bench::{Bench, MB},
    broker::{Broker, Subject},
    client::{self, TIMEOUT},
    report::TablePart,
    requests::{self, Acks},
    turns::{BySide, in_turns},
    wire::Wire,
};

const RECORD_SIZE: usize = 200;
const BATCH_RECORDS: u64 = 500;
const VERSIONS: u64 = 10;

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let start = |side| Broker::start(bench, side, &bench.dir(side)?, "log.cleaner.backoff.ms=50\n");
    let (mut brokers, bytes, mut count) =
        (BySide::try_new(&bench.sides, start)?, 4 * bench.sizes.bulk_bytes, 0);
    let runs = in_turns(&mut brokers, bench.runs, |_, broker| {
        count += 1;
        let topic = format!("compacted-{count}");
        fill(broker, &topic, bytes)?;
        broker.cpu_time_of(|| compact(broker, &topic))
    })?;
    let rows = vec![
        runs.row("time", "s", |it| it.0.as_secs_f64()),
        runs.row("CPU", "s", |it| it.1.as_secs_f64()),
    ];
    let note = format!(
        "A run has {} MB in records of {RECORD_SIZE} B, and each key has {VERSIONS} records.",
        bytes / MB
    );
    Ok(TablePart { rows, runs: bench.runs, note })
}

fn fill(broker: &Broker, topic: &str, bytes: u64) -> Result<()> {
    client::create_topic(broker, topic, 1, &[("segment.bytes", &(bytes / 20).to_string())])?;
    let mut wire = Wire::connect(broker)?;
    wire.until_served(topic, 1)?;
    let batch_count = bytes / RECORD_SIZE as u64 / BATCH_RECORDS;
    for number in 0..batch_count {
        let first_key = number % (batch_count / VERSIONS) * BATCH_RECORDS;
        let batch = batches::plain(first_key..first_key + BATCH_RECORDS, RECORD_SIZE)?;
        wire.call(&requests::produce(topic, 1, Acks::Leader, &batch))?;
    }
    nix::unistd::sync();
    Ok(())
}

/// Turns compaction on, and returns the time until the cleaner's checkpoint has the topic.
fn compact(broker: &Broker, topic: &str) -> Result<Duration> {
    let (checkpoint, begin) = (broker.data_dir().join("cleaner-offset-checkpoint"), Instant::now());
    Wire::connect(broker)?.call(&requests::set_config(topic, "cleanup.policy", "compact"))?;
    let is_cleaned = |line: &str| line.starts_with(&format!("{topic} ")) && !line.ends_with(" 0");
    while !fs::read_to_string(&checkpoint).is_ok_and(|it| it.lines().any(is_cleaned)) {
        if TIMEOUT < begin.elapsed() {
            return Err(format!("{topic} is not compacted within {TIMEOUT:?}").into());
        }
        thread::sleep(Duration::from_millis(10));
    }
    Ok(begin.elapsed())
}

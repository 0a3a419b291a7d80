//! End to end latency: a producer sends one record, and sends the next when a consumer has received it.

use std::time::{Duration, Instant};

use rdkafka::{
    Offset,
    producer::{BaseProducer, BaseRecord, Producer},
};

use crate::{
    Result,
    bench::Bench,
    broker::Subject,
    client::{self, Load},
    quiet::awake,
    report::TablePart,
    stats::quantile,
    turns::{BySide, in_turns_after_warm_up},
};

const TOPIC: &str = "latency";
const RECORD_SIZE: usize = 1024;
/// These records open the connections, and are not counted.
const FIRST_RECORDS: u32 = 10;
const NO_DELAY: (&str, &str) = ("socket.nagle.disable", "true");
const FIRST_WRITE: Load<'_> =
    Load { topic: TOPIC, partitions: 1, records: 1, record_size: RECORD_SIZE, settings: &[] };

struct Run {
    median_ms: f64,
    p99_ms: f64,
}

pub(super) fn measure<S: Subject>(bench: &Bench, subjects: &mut BySide<S>) -> Result<TablePart> {
    let records = bench.sizes.latency_records;
    for subject in subjects.iter() {
        client::create_topic(subject, TOPIC, 1, &[])?;
        // The producer retries until the new partition has a leader. ListOffsets would fail.
        client::produce(subject, FIRST_WRITE)?;
    }
    let runs = in_turns_after_warm_up(subjects, bench.runs, |_, subject| {
        awake(|| measure_once(subject, records))
    })?;
    let rows = vec![
        runs.row(format!("{}: median", S::LABEL), "ms", |run| run.median_ms),
        runs.row(format!("{}: p99", S::LABEL), "ms", |run| run.p99_ms),
    ];
    Ok(TablePart { rows, runs: bench.runs, note: format!("A run has {records} records.") })
}

// Microseconds are far below 2^53.
#[allow(clippy::cast_precision_loss)]
fn measure_once(subject: &impl Subject, records: u32) -> Result<Run> {
    let address = subject.address();
    let settings = [("acks", "all"), ("linger.ms", "0"), NO_DELAY];
    let producer: BaseProducer = client::config(&address, &settings).create()?;
    // Not `Offset::End`, which the consumer could look up after the first record is written.
    let (_, end) = producer.client().fetch_watermarks(TOPIC, 0, client::TIMEOUT)?;
    let consumer = client::consumer(&address, TOPIC, Offset::Offset(end), &[NO_DELAY])?;
    let value = [b'x'; RECORD_SIZE];
    let round_trip = |_| -> Result<u64> {
        let record: BaseRecord<'_, (), _> = BaseRecord::to(TOPIC).partition(0).payload(&value);
        let begin = Instant::now();
        producer.send(record).map_err(|(err, _)| err)?;
        client::next(&consumer)?;
        let elapsed = begin.elapsed();
        producer.poll(Duration::ZERO);
        Ok(elapsed.as_micros().try_into()?)
    };
    let mut micros: Vec<u64> =
        (0..FIRST_RECORDS + records).map(round_trip).collect::<Result<_>>()?;
    let counted = &mut micros[FIRST_RECORDS as usize..];
    Ok(Run {
        median_ms: quantile(counted, 0.5) as f64 / 1e3,
        p99_ms: quantile(counted, 0.99) as f64 / 1e3,
    })
}

//! Transactions: how many one producer commits in a second.

use std::{
    thread,
    time::{Duration, Instant},
};

use rdkafka::{
    Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    producer::{BaseProducer, BaseRecord, Producer},
};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Subject},
    client::{self, Load, TIMEOUT},
    report::TablePart,
    stats::quantile,
    turns::{BySide, in_turns_after_warm_up},
};

const INPUT: &str = "input";
const OUTPUT: &str = "output";
const PARTITIONS: i32 = 10;
/// The number of records in a transaction.
const RECORDS: u32 = 100;
const RECORD_SIZE: usize = 1024;
/// These transactions open the connections, and are not counted.
const FIRST: u32 = 5;
/// A run has fewer rounds than transactions by this factor, because Apache Kafka needs several times as long for a round.
const TRANSACTIONS_PER_ROUND: u32 = 5;

struct Run {
    per_second: f64,
    commit_p99_ms: f64,
    cpu_micros: f64,
    rounds_per_second: f64,
}

pub(super) fn measure(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let transactions = bench.sizes.transactions;
    let rounds = transactions / TRANSACTIONS_PER_ROUND;
    for broker in brokers.iter() {
        client::create_topic(broker, INPUT, 1, &[])?;
        client::create_topic(broker, OUTPUT, PARTITIONS, &[])?;
        let load = Load {
            topic: INPUT,
            partitions: 1,
            records: u64::from((FIRST + rounds) * RECORDS),
            record_size: RECORD_SIZE,
            settings: &[],
        };
        client::produce(broker, load)?;
    }
    let runs = in_turns_after_warm_up(brokers, bench.runs, |_, broker| {
        measure_once(transactions, rounds, broker)
    })?;
    let rows = vec![
        runs.row("transactions", "1/s", |run| run.per_second),
        runs.row("p99 of a commit", "ms", |run| run.commit_p99_ms),
        runs.row("CPU of a transaction", "µs", |run| run.cpu_micros),
        runs.row("rounds of consume, transform, produce", "1/s", |run| run.rounds_per_second),
    ];
    Ok(TablePart {
        rows,
        runs: bench.runs,
        note: format!("A run has {transactions} transactions and {rounds} rounds."),
    })
}

// Some thousand transactions, some thousand microseconds.
#[allow(clippy::cast_precision_loss)]
fn measure_once(transactions: u32, rounds: u32, broker: &Broker) -> Result<Run> {
    let settings = [("transactional.id", "bench"), ("linger.ms", "0")];
    let producer: BaseProducer = client::config(&broker.address(), &settings).create()?;
    producer.init_transactions(TIMEOUT)?;
    let value = vec![b'x'; RECORD_SIZE];
    let mut commits = Vec::new();
    let mut transact = |count: u32| {
        commits.clear();
        let begin = Instant::now();
        for _ in 0..count {
            producer.begin_transaction()?;
            for number in 0..RECORDS {
                send(&producer, number, &value)?;
            }
            commits.push(u64::try_from(commit(&producer)?.as_micros())?);
        }
        Ok(begin.elapsed())
    };
    transact(FIRST)?;
    let (elapsed, cpu_time) = broker.cpu_time_of(|| transact(transactions))?;

    let consumer = client::consumer(&broker.address(), INPUT, Offset::Beginning, &[])?;
    let transform = |count: u32| {
        let begin = Instant::now();
        for _ in 0..count {
            transform(&consumer, &producer)?;
        }
        Result::Ok(begin.elapsed())
    };
    transform(FIRST)?;
    let rounds_elapsed = transform(rounds)?;
    Ok(Run {
        per_second: f64::from(transactions) / elapsed.as_secs_f64(),
        commit_p99_ms: quantile(&mut commits, 0.99) as f64 / 1e3,
        cpu_micros: cpu_time.as_secs_f64() * 1e6 / f64::from(transactions),
        rounds_per_second: f64::from(rounds) / rounds_elapsed.as_secs_f64(),
    })
}

/// One round: reads, and writes with the offsets in one transaction.
fn transform(consumer: &BaseConsumer, producer: &BaseProducer) -> Result<()> {
    producer.begin_transaction()?;
    let mut next_offset = 0;
    for number in 0..RECORDS {
        let record = client::next(consumer)?;
        send(producer, number, record.payload().unwrap_or_default())?;
        next_offset = record.offset() + 1;
    }
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(INPUT, 0, Offset::Offset(next_offset))?;
    let group = consumer.group_metadata().ok_or("a consumer without a group")?;
    producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT)?;
    commit(producer)?;
    Ok(())
}

fn send(producer: &BaseProducer, number: u32, value: &[u8]) -> Result<()> {
    let key = number.to_be_bytes();
    let record = BaseRecord::to(OUTPUT)
        .partition(i32::try_from(number)? % PARTITIONS)
        .key(&key[..])
        .payload(value);
    Ok(producer.send(record).map_err(|(err, _)| err)?)
}

/// How long the commit took once all records were acknowledged. A record that was refused fails the commit.
fn commit(producer: &BaseProducer) -> Result<Duration> {
    // `poll` with a timeout returns only when it is over, however soon an acknowledgement comes.
    while producer.in_flight_count() > 0 {
        producer.poll(Duration::ZERO);
        thread::sleep(Duration::from_micros(50));
    }
    let begin = Instant::now();
    producer.commit_transaction(TIMEOUT)?;
    Ok(begin.elapsed())
}

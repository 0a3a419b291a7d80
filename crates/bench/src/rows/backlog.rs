//! A consumer that reads old records from the disk: alone, and beside the load of production.

use std::{
    fs::File,
    thread,
    time::{Duration, Instant},
};

use nix::fcntl::{PosixFadviseAdvice::POSIX_FADV_DONTNEED, posix_fadvise};

use crate::{
    Result,
    bench::{Bench, MB},
    broker::{Broker, Subject},
    client::{self, Load},
    load::Shape,
    report::TablePart,
    turns::{BySide, in_turns, in_turns_after_warm_up},
    wire::Wire,
};

const TOPIC: &str = "backlog";

pub(super) fn measure(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    // Batches of the Java client's default size.
    let settings = &[("acks", "1"), ("batch.size", "16384")];
    let load = Load {
        topic: TOPIC,
        partitions: 1,
        records: 2 * bench.sizes.bulk_bytes / 1000,
        record_size: 1000,
        settings,
    };
    for broker in brokers.iter() {
        client::create_topic(broker, TOPIC, 1, &[])?;
        client::produce(broker, load)?;
    }
    nix::unistd::sync();
    let alone = in_turns_after_warm_up(brokers, bench.runs, |_, broker| {
        broker.cpu_time_of(|| read(broker))
    })?;
    let beside = in_turns(brokers, bench.runs, |_, broker| {
        thread::scope(|scope| {
            let production =
                scope.spawn(|| bench.generator.run(&*broker, Shape::MODERATE, bench.sizes.window));
            let (mut elapsed, mut count) = (read(broker)?, 1);
            while !production.is_finished() {
                (elapsed, count) = (elapsed + read(broker)?, count + 1);
            }
            Ok((elapsed / count, production.join().or(Err("a thread has panicked"))??))
        })
    })?;
    let megabytes = f64::from(u32::try_from(load.bytes() / MB)?);
    let rows = vec![
        alone.row("alone: throughput", "MB/s", |it| megabytes / it.0.as_secs_f64()),
        alone.row("alone: CPU", "s/GB", |it| it.1.as_secs_f64() * 1e3 / megabytes),
        beside.row("beside production: throughput", "MB/s", |it| megabytes / it.0.as_secs_f64()),
        beside.row("beside production: p99 of production", "ms", |it| it.1.p99_ms),
    ];
    Ok(TablePart { rows, runs: bench.runs, note: format!("The backlog has {megabytes} MB.") })
}

/// Takes the topic out of the page cache, and returns how long it then takes to read it.
fn read(broker: &Broker) -> Result<Duration> {
    for entry in broker.data_dir().join(format!("{TOPIC}-0")).read_dir()? {
        posix_fadvise(File::open(entry?.path())?, 0, 0, POSIX_FADV_DONTNEED)?;
    }
    let begin = Instant::now();
    Wire::connect(broker)?.fetch_all(TOPIC)?;
    Ok(begin.elapsed())
}

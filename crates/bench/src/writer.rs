//! A producer that writes a record each millisecond while something else happens, and notes when it is acknowledged.

use std::{
    mem,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use rdkafka::{
    ClientContext,
    error::KafkaError,
    message::DeliveryResult,
    producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer},
};

use crate::{Result, client};

const EVERY: Duration = Duration::from_millis(1);
const RECORD_SIZE: usize = 1024;
/// Acknowledged before anything is noted, and after it is over.
const RECORDS_AROUND: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A producer looks for the new leader as soon as it notices that the old one is gone.
const SETTINGS: [(&str, &str); 9] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    ("linger.ms", "0"),
    ("retry.backoff.ms", "10"),
    ("retry.backoff.max.ms", "50"),
    ("reconnect.backoff.ms", "10"),
    ("reconnect.backoff.max.ms", "50"),
    ("topic.metadata.refresh.fast.interval.ms", "10"),
    ("message.timeout.ms", "120000"),
];

/// A summary of the records that were acknowledged meanwhile.
#[derive(Debug, Default)]
struct AckSummary {
    /// Between two acknowledgements.
    longest_gap: Duration,
    count: usize,
    last: Option<Instant>,
    refused: Option<KafkaError>,
}

#[derive(Default)]
struct Notes(Mutex<AckSummary>);

impl Notes {
    fn lock(&self) -> MutexGuard<'_, AckSummary> {
        self.0.lock()
    }

    /// Waits for so many more acknowledgements.
    fn wait_for(&self, records: usize) -> Result<()> {
        let wanted = self.lock().count + records;
        let begin = Instant::now();
        while self.lock().count < wanted {
            if begin.elapsed() > TIMEOUT {
                return Err("the records are not acknowledged".into());
            }
            thread::sleep(EVERY);
        }
        Ok(())
    }
}

impl ClientContext for Notes {}

impl ProducerContext for Notes {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let now = Instant::now();
        let mut noted = self.lock();
        if let Err((err, _)) = result {
            noted.refused = Some(err.clone());
            return;
        }
        if let Some(last) = noted.last.replace(now) {
            noted.longest_gap = noted.longest_gap.max(now - last);
        }
        noted.count += 1;
    }
}

/// Writes to a partition while `work` goes on, and returns the longest gap between two acknowledgements. Fails if a record is refused.
pub(crate) fn write_during(
    address: &str,
    topic: &str,
    partition: i32,
    work: impl FnOnce() -> Result<()>,
) -> Result<Duration> {
    let config = client::config(address, &SETTINGS);
    let producer: ThreadedProducer<Notes> = config.create_with_context(Notes::default())?;
    let notes = producer.client().context();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let value = [b'x'; RECORD_SIZE];
            while !is_over.load(Ordering::Relaxed) {
                let record: BaseRecord<'_, (), _> = BaseRecord::to(topic);
                // The queue is full while the partition has no leader. The records that are dropped then do not matter.
                let _ = producer.send(record.partition(partition).payload(&value));
                thread::sleep(EVERY);
            }
        });
        let measured = (|| {
            notes.wait_for(RECORDS_AROUND)?;
            let last = notes.lock().last;
            *notes.lock() = AckSummary { last, ..AckSummary::default() };
            work()?;
            notes.wait_for(RECORDS_AROUND)
        })();
        is_over.store(true, Ordering::Relaxed);
        measured
    })?;
    let mut noted = mem::take(&mut *notes.lock());
    match noted.refused.take() {
        Some(err) => Err(format!("a record was refused: {err}").into()),
        None => Ok(noted.longest_gap),
    }
}

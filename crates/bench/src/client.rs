//! The load, from librdkafka: topics made, records produced and consumed, with its defaults unless said.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use futures_executor::block_on;
use parking_lot::Mutex;
use rdkafka::{
    ClientConfig, ClientContext, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer},
    error::{KafkaError, RDKafkaErrorCode},
    message::DeliveryResult,
    metadata::MetadataPartition,
    producer::{BaseProducer, BaseRecord, Producer, ProducerContext},
};

use crate::{Result, broker::Subject};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
pub(crate) const KEY_SIZE: usize = 8;
/// `default.replication.factor` of the broker.
const AS_CONFIGURED: TopicReplication<'static> = TopicReplication::Fixed(-1);

/// Some records to produce.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partitions: i32,
    pub(crate) records: u64,
    /// Key and value together.
    pub(crate) record_size: usize,
    pub(crate) settings: &'a [(&'a str, &'a str)],
}

impl Load<'_> {
    pub(crate) fn bytes(&self) -> u64 {
        self.records * self.record_size as u64
    }
}

pub(crate) fn config(address: &str, settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("broker.address.family", "v4");
    for (key, value) in settings {
        config.set(*key, *value);
    }
    config
}

pub(crate) fn create_topic(
    broker: &impl Subject,
    topic: &str,
    partitions: i32,
    settings: &[(&str, &str)],
) -> Result<()> {
    create_topics(broker, &[topic.to_owned()], partitions, settings)
}

/// In one request.
pub(crate) fn create_topics(
    broker: &impl Subject,
    topics: &[String],
    partitions: i32,
    settings: &[(&str, &str)],
) -> Result<()> {
    let admin: AdminClient<DefaultClientContext> = config(&broker.address(), &[]).create()?;
    let options =
        AdminOptions::new().request_timeout(Some(TIMEOUT)).operation_timeout(Some(TIMEOUT));
    let topics: Vec<NewTopic<'_>> = topics
        .iter()
        .map(|topic| {
            let new = NewTopic::new(topic, partitions, AS_CONFIGURED);
            settings.iter().fold(new, |new, (key, value)| new.set(key, value))
        })
        .collect();
    for created in block_on(admin.create_topics(&topics, &options))? {
        created.map_err(|(topic, code)| format!("cannot create {topic}: {code}"))?;
    }
    Ok(())
}

/// A partition as clients are told of it.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) index: i32,
    /// -1 if there is none.
    pub(crate) leader: i32,
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
}

/// The partitions of a topic, or of all topics.
pub(crate) fn partitions(broker: &impl Subject, topic: Option<&str>) -> Result<Vec<Partition>> {
    let client: BaseConsumer = config(&broker.address(), &[]).create()?;
    let metadata = client.fetch_metadata(topic, TIMEOUT)?;
    let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
    let partition = |told: &MetadataPartition| Partition {
        index: told.id(),
        leader: match told.error() {
            None => told.leader(),
            Some(_) => -1,
        },
        replicas: told.replicas().to_vec(),
        isr: told.isr().to_vec(),
    };
    Ok(partitions.map(partition).collect())
}

/// How many partitions have a leader, all topics together.
pub(crate) fn led_partitions(broker: &impl Subject) -> Result<usize> {
    let partitions = partitions(broker, None)?;
    Ok(partitions.iter().filter(|it| it.leader >= 0).count())
}

/// Counts the records that were refused.
#[derive(Default)]
struct Refusals {
    count: AtomicU64,
    last: Mutex<Option<RDKafkaErrorCode>>,
}

impl ClientContext for Refusals {}

impl ProducerContext for Refusals {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((err, _)) = result {
            self.count.fetch_add(1, Ordering::Relaxed);
            *self.last.lock() = err.rdkafka_error_code();
        }
    }
}

/// Produces it all and returns how long it took until the last record was acknowledged. Each record
/// has a key of its own.
pub(crate) fn produce(broker: &impl Subject, load: Load<'_>) -> Result<Duration> {
    let mut config = config(&broker.address(), load.settings);
    // Enough for every batch to be full: the broker is to be measured, not the client's queue.
    config
        .set("queue.buffering.max.messages", "500000")
        .set("queue.buffering.max.kbytes", "262144");
    let producer: BaseProducer<Refusals> = config.create_with_context(Refusals::default())?;
    // The connection is not part of the work.
    producer.client().fetch_metadata(Some(load.topic), TIMEOUT)?;
    let value = vec![b'x'; load.record_size.saturating_sub(KEY_SIZE)];
    let partitions = u64::try_from(load.partitions)?;
    if config.get("enable.idempotence") == Some("true") {
        // Nor is the producer id, which librdkafka requests on a timer of half a second.
        let first: BaseRecord<'_, (), _> = BaseRecord::to(load.topic).payload(&value[..]);
        producer.send(first).map_err(|(err, _)| err)?;
        producer.flush(TIMEOUT)?;
    }

    let begin = Instant::now();
    for number in 0..load.records {
        let key = number.to_be_bytes();
        let partition = i32::try_from(number % partitions)?;
        let mut record =
            BaseRecord::to(load.topic).partition(partition).key(&key[..]).payload(&value[..]);
        while let Err((err, refused)) = producer.send(record) {
            if err != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(err.into());
            }
            record = refused;
            wait_for_responses(&producer);
        }
        if number % 256 == 0 {
            producer.poll(Duration::ZERO);
        }
    }
    // Not `flush`, which looks up only every 100 ms whether it is done.
    let mut in_flight = producer.in_flight_count();
    let mut progress_at = Instant::now();
    while in_flight > 0 {
        wait_for_responses(&producer);
        let left = producer.in_flight_count();
        if left < in_flight {
            progress_at = Instant::now();
        } else if progress_at.elapsed() > TIMEOUT {
            return Err("the records are not acknowledged".into());
        }
        in_flight = left;
    }
    let elapsed = begin.elapsed();

    let refusals = producer.context();
    match refusals.count.load(Ordering::Relaxed) {
        0 => Ok(elapsed),
        count => {
            Err(format!("{count} records were refused, the last with {:?}", refusals.last.lock())
                .into())
        }
    }
}

/// Not by `poll` with a timeout: that spins through its last millisecond, on a processor that the broker needs.
fn wait_for_responses(producer: &BaseProducer<Refusals>) {
    let in_flight = producer.in_flight_count();
    producer.poll(Duration::ZERO);
    if in_flight <= producer.in_flight_count() {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Reads that many records of partition 0 from its beginning and returns how long it took from the
/// first to the last.
pub(crate) fn consume(
    address: &str,
    topic: &str,
    records: u64,
    settings: &[(&str, &str)],
) -> Result<Duration> {
    let consumer = consumer(address, topic, Offset::Beginning, settings)?;
    let mut begin = None;
    for _ in 0..records {
        next(&consumer)?;
        begin.get_or_insert_with(Instant::now);
    }
    Ok(begin.map(|begin| begin.elapsed()).unwrap_or_default())
}

/// A consumer of partition 0 alone. librdkafka wants the name of a group even where none is used.
pub(crate) fn consumer(
    address: &str,
    topic: &str,
    from: Offset,
    settings: &[(&str, &str)],
) -> Result<BaseConsumer> {
    let own = [("group.id", "bench"), ("enable.auto.commit", "false")];
    let consumer: BaseConsumer = config(address, &[&own, settings].concat()).create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, from)?;
    consumer.assign(&assignment)?;
    Ok(consumer)
}

pub(crate) fn next(consumer: &BaseConsumer) -> Result<rdkafka::message::BorrowedMessage<'_>> {
    let deadline = Instant::now() + TIMEOUT;
    // Other events than records, such as a new assignment, end a poll too.
    while Instant::now() < deadline {
        if let Some(message) = consumer.poll(TIMEOUT) {
            return Ok(message?);
        }
    }
    Err("no record for two minutes".into())
}

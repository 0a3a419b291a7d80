//! The dead letter queue of a share group (KIP-1191): a topic that gets the records the group has given up.
//!
//! ```text
//! given up -> stored as archiving -> written to the topic -> stored as archived
//! ```
//!
//! - Writing is repeated until it succeeds. Records are lost only if the configuration does not allow the topic, or if the topic
//!   refuses them. The log says so, and a metric counts them.
//! - The topic's leader writes the records as it writes those of a producer with `acks=all`.
//! - If this broker stops or crashes in between, the next leader writes the records. Some may then be in the topic twice.

mod letter;

use std::{
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use config::ShareGroupConfig;
use kafka_protocol::messages::{
    ProduceRequest, TopicName,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use network::clock;
use protocol::{batch::Batch, error::ErrorCode};
use replication::{
    admission,
    cluster::ResourceKind,
    controller::topics::NewTopic,
    error::Reason,
    partition::{Error as PartitionError, Isolation, Source},
};
use storage::producers::Origin;
use tracing::{debug, warn};

use self::letter::{Letters, Originals};
use super::{Share, partition::archiving::GivenUp, persister, store};
use crate::{broker::Broker, request::Error};

const LOG: &str = "sordini::share::dead_letters";

/// The first pause between two attempts, and the longest. Each one is twice as long as the one before.
const BACKOFF: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// How long the topic's leader may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Last version of Produce that names topics.
const BY_NAME: i16 = 12;

/// A batch of the original topic that decompresses to more is not copied.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// Why records could not be written.
enum Problem {
    /// It will pass.
    Passing(ErrorCode),
    Lasting(String),
}

impl From<ErrorCode> for Problem {
    fn from(code: ErrorCode) -> Self {
        match code.is_retriable() {
            true => Self::Passing(code),
            false => Self::Lasting(format!("it refuses them: {code:?}")),
        }
    }
}

/// Where dead letters go.
struct Target {
    topic: String,
    index: i32,
    leader: i32,
    max_message_bytes: usize,
}

/// Writes these records, which are stored as archiving, to the dead letter queue in the background.
pub(super) fn bury(broker: &Arc<Broker>, share: &Arc<Share>, records: Vec<GivenUp>) {
    let (broker, share) = (Arc::clone(broker), Arc::clone(share));
    tokio::spawn(async move {
        let writing = async {
            for given_up in &records {
                write(&broker, &share, given_up).await;
            }
            // If another broker leads now, it writes the remaining records and archives them.
            if share.is_current() {
                archive(&broker, &share, &records).await;
            }
        };
        tokio::select! {
            () = writing => broker.shares().forget(&share.key.group_id, slice::from_ref(&share)),
            () = broker.stopping() => (),
        }
    });
}

async fn write(broker: &Arc<Broker>, share: &Share, given_up: &GivenUp) {
    let (mut next, last) = (given_up.range.first, given_up.range.last);
    let mut backoff = BACKOFF;
    while next <= last && share.is_current() {
        match write_some(broker, share, given_up, next).await {
            Ok(end) => {
                share.count(|it| it.buried(end - next));
                next = end;
                backoff = BACKOFF;
            }
            Err(Problem::Passing(code)) => {
                debug!(
                    target: LOG,
                    partition = %share.partition.name(), ?code, "dead letters have to wait"
                );
                tokio::time::sleep(backoff).await;
                backoff = (2 * backoff).min(BACKOFF_MAX);
            }
            Err(Problem::Lasting(why)) => {
                share.count(|it| it.lost(last - next + 1));
                let (partition, group_id) = (share.partition.name(), &*share.key.group_id);
                warn!(
                    target: LOG,
                    %partition, group_id, next, last, "records are not in the dead letter queue: {why}"
                );
                return;
            }
        }
    }
}

/// Writes as many records as one batch takes. Returns the offset after them.
async fn write_some(
    broker: &Arc<Broker>,
    share: &Share,
    given_up: &GivenUp,
    next: i64,
) -> Result<i64, Problem> {
    let config = share.config(broker);
    let target = target(broker, share, &config).await?;
    let originals = match config.copies_dead_letters {
        true => read(share, next).await,
        false => None,
    };
    let source = share.partition.name();
    let letters = Letters {
        topic: &source.topic,
        partition: source.index,
        group_id: &share.key.group_id,
        given_up,
    };
    let originals = originals.unwrap_or_default();
    let (batch, end) = letters.batch(next, &originals, target.max_message_bytes, clock::now());
    match target.leader == broker.node_id() {
        true => append(broker, &target, &batch).await?,
        false => produce(broker, &target, batch.bytes().clone()).await?,
    }
    Ok(end)
}

/// Finds the partition that gets the records, and has the topic made if that is allowed.
async fn target(
    broker: &Broker,
    share: &Share,
    config: &ShareGroupConfig,
) -> Result<Target, Problem> {
    let lasting = |why: &str| Err(Problem::Lasting(why.to_owned()));
    let Some(name) = &config.dead_letter_topic else {
        return lasting("the group has none any more");
    };
    let broker_config = broker.config();
    let rules = &broker_config.share;
    if !name.starts_with(&rules.dead_letter_prefix) {
        return lasting("its name must begin with errors.deadletterqueue.topic.name.prefix");
    }
    let image = broker.image();
    let Some(topic) = image.topic(name) else {
        if !rules.dead_letter_auto_create {
            return lasting(
                "the topic does not exist, and errors.deadletterqueue.auto.create.topics.enable is false",
            );
        }
        return Err(create(broker, name).await);
    };
    let topic_config = match image.config(ResourceKind::Topic, name) {
        Some(overrides) => broker_config.topic(overrides),
        None => broker_config.topic(&std::collections::BTreeMap::new()),
    };
    if !topic_config.takes_dead_letters {
        return lasting("errors.deadletterqueue.group.enable of the topic is false");
    }
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let index = share.partition.name().index % count.max(1);
    let leader = image.partition(name, index).map(|info| info.leader);
    Ok(Target {
        topic: name.clone(),
        index,
        leader: leader
            .filter(|leader| 0 <= *leader)
            .ok_or(ErrorCode::LeaderNotAvailable)?,
        max_message_bytes: topic_config.max_message_bytes,
    })
}

/// Creates the topic. Returns why records cannot be written yet.
async fn create(broker: &Broker, name: &str) -> Problem {
    let own = |(key, value): (&str, &str)| (key.to_owned(), Some(value.to_owned()));
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        // Records say when they were given up.
        ("message.timestamp.type", "CreateTime"),
    ];
    let topic = NewTopic {
        name: name.to_owned(),
        partition_count: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: configs.map(own).into(),
    };
    let created = broker.link().create_topics(vec![topic]).await;
    match created.map(|outcomes| outcomes.into_iter().next()) {
        Ok(Some(Err(refusal))) if refusal.reason != Reason::TopicAlreadyExists => {
            Problem::Lasting(format!("the topic cannot be created: {refusal}"))
        }
        _ => Problem::Passing(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Reads the batch that has the record at this offset, or the next one. `None` if there is none, or if it cannot be read.
async fn read(share: &Share, offset: i64) -> Option<Originals> {
    let reader = (Isolation::ReadUncommitted, Source::Leader);
    let read = share.partition.read(offset, 1, true, reader, clock::now());
    let slice = read.ok()?.slice?;
    let reading = tokio::task::spawn_blocking(move || {
        let batch = Batch::whole(slice.read().ok()?).ok()?.into_iter().next()?;
        let records = batch.records(DECOMPRESSED_MAX).ok()?;
        Some(Originals {
            records: records.collect::<Result<_, _>>().ok()?,
            last: batch.header().last_offset(),
        })
    });
    reading.await.ok()?
}

/// Appends records to a partition that this broker leads.
async fn append(broker: &Broker, target: &Target, batch: &Batch) -> Result<(), ErrorCode> {
    let failed = |err: PartitionError| Error::Partition(err).code();
    let partition = broker.partition(&target.topic, target.index);
    let partition = partition.map_err(|missing| Error::from(missing).code())?;
    let now = clock::now();
    let admitted = admission::admit(batch.bytes().clone(), &partition.rules(), now);
    let admitted = admitted.map_err(|refusal| failed(PartitionError::Refused(refusal)))?;
    let appended = partition.append(&admitted, Origin::Client, true, now);
    let appended = appended.map_err(failed)?;
    let (records, size) = (batch.header().record_count, batch.bytes().len());
    broker.metrics().count(&target.topic, |counts| {
        counts.appended(u64::from(records.unsigned_abs()), size)
    });
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let committed = partition.committed(&appended, true, deadline).await;
    committed.map_err(failed)
}

/// Sends records to the broker that leads the partition.
async fn produce(broker: &Broker, target: &Target, records: Bytes) -> Result<(), ErrorCode> {
    let address = broker.address_of(target.leader);
    let address = address.ok_or(ErrorCode::LeaderNotAvailable)?;
    let data = PartitionProduceData::default()
        .with_index(target.index)
        .with_records(Some(records));
    let topic = TopicProduceData::default()
        .with_name(TopicName(target.topic.clone().into()))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(i32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
        .with_topic_data(vec![topic]);
    let response = broker
        .peers()
        .call(&address, BY_NAME, &request, REQUEST_TIMEOUT);
    let response = response.await.map_err(|_| ErrorCode::NetworkException)?;
    let mut results = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses);
    persister::done(results.next().map(|it| it.error_code)).map(|_| ())
}

/// Has the share coordinator store that the records are finished.
async fn archive(broker: &Arc<Broker>, share: &Arc<Share>, records: &[GivenUp]) {
    let mut backoff = BACKOFF;
    while let Some((state_epoch, write)) = share.change(|it| it.archive(records)) {
        if store(broker, share, state_epoch, write).await.is_ok() {
            return;
        }
        tokio::time::sleep(backoff).await;
        backoff = (2 * backoff).min(BACKOFF_MAX);
    }
}

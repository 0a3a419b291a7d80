//! The dead letter queue of a share group (KIP-1191): a topic for records that were rejected, or have reached the delivery limit.
//!
//! ```text
//! rejected -> stored as archiving -> written to the topic -> stored as archived
//! ```
//!
//! - Writing is repeated until it succeeds, also while the configuration does not allow the topic or the topic refuses the records.
//!   Records are lost only if the group no longer has a dead letter topic. The log says so, and a metric counts them.
//! - The topic's leader writes the records as it writes those of a producer with `acks=all`.
//! - If this broker stops or crashes in between, the next leader writes the records. Some may then be in the topic twice.

mod letter;

use std::{slice, sync::Arc, time::Duration};

use cluster::ResourceKind;
use config::{ShareGroupConfig, TopicChange};
use controller::decisions::topics::NewTopic;
use host::{leader::LeaderClient, request::Error};
use network::{backoff, clock, task};
use protocol::{batch::Batch, error::ErrorCode};
use replication::partition::{FetchIsolation, ReadSource};
use tiering::RemoteRead;
use tracing::{debug, warn};

use self::letter::{DeadLetterBuilder, OriginalRecords};
use super::{
    OpenShare, ShareService, batches::BatchContent, partition::archive::UndeliverableRange,
    session::TopicIdPartition, store,
};

/// The first and the longest backoff. It doubles with each attempt.
const BACKOFF: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The size limit of a decompressed batch of the original topic. The records of a larger one are not copied.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// The reason why dead letters could not be written.
enum DeadLetterError {
    Retriable(ErrorCode),
    /// The records wait until an operator has corrected the configuration.
    Misconfigured(String),
    /// The group no longer has a dead letter topic.
    NoTopic,
}

impl From<ErrorCode> for DeadLetterError {
    fn from(code: ErrorCode) -> Self {
        if code.is_retriable() {
            Self::Retriable(code)
        } else {
            Self::Misconfigured(format!("the topic refuses them: {code:?}"))
        }
    }
}

/// Writes these records, which are stored as archiving, to the dead letter queue in the background.
pub(super) fn spawn_write(
    shares: &Arc<ShareService>,
    share: &Arc<OpenShare>,
    records: Vec<UndeliverableRange>,
) {
    let shares = Arc::clone(shares);
    let share = Arc::clone(share);
    Arc::clone(&shares.host).spawn(async move {
        for undeliverable in &records {
            write(&shares, &share, undeliverable).await;
        }
        // If another broker leads now, it writes the remaining records and archives them.
        if share.is_current() {
            archive(&shares, &share, &records).await;
        }
        shares.forget(&share.key.group_id, slice::from_ref(&share));
    });
}

async fn write(shares: &Arc<ShareService>, share: &OpenShare, undeliverable: &UndeliverableRange) {
    let partition = share.partition.name();
    let group_id = &*share.key.group_id;
    let mut next = undeliverable.range.first;
    let last = undeliverable.range.last;
    let mut retries = 0;
    while next <= last && share.is_current() {
        match write_some(shares, share, undeliverable, next).await {
            Ok(end) => {
                share.count(|it| it.dead_lettered(end - next));
                next = end;
                retries = 0;
            }
            Err(DeadLetterError::Retriable(code)) => {
                debug!(%partition, ?code, "dead letters have to wait");
                wait(shares, share, &mut retries).await;
            }
            Err(DeadLetterError::Misconfigured(why)) => {
                if shares.log_throttle.should_log(&format!("{group_id} {why}")) {
                    warn!(%partition, group_id, "dead letters wait for their topic: {why}");
                }
                wait(shares, share, &mut retries).await;
            }
            Err(DeadLetterError::NoTopic) => {
                share.count(|it| it.lost(last - next + 1));
                warn!(
                    %partition, group_id, next, last, "records are not in the dead letter queue: the group has none any more"
                );
                return;
            }
        }
    }
}

/// Sleeps before a retry, and counts it. After a long wait it fails the share if the group was deleted or its offsets were reset.
async fn wait(shares: &Arc<ShareService>, share: &OpenShare, retries: &mut usize) {
    let backoff = backoff::delay(BACKOFF, BACKOFF_MAX, *retries);
    *retries += 1;
    // Thousands of writers may wait for one partition.
    let check = if backoff == BACKOFF_MAX { share.stale_check.try_lock().ok() } else { None };
    tokio::time::sleep(backoff).await;
    if check.is_some() {
        let place = TopicIdPartition { topic_id: share.key.topic_id, index: share.key.partition };
        shares.drop_stale(&share.key.group_id, &[place]).await;
    }
}

/// Writes as many records as one batch takes. Returns the offset after them.
async fn write_some(
    shares: &Arc<ShareService>,
    share: &OpenShare,
    undeliverable: &UndeliverableRange,
    next: i64,
) -> Result<i64, DeadLetterError> {
    let config = share.config(shares);
    let (leader, max_message_bytes) = target(shares, share, &config).await?;
    let originals = if config.copies_dead_letters { read(shares, share, next).await } else { None };
    let source = share.partition.name();
    let letters = DeadLetterBuilder {
        topic: &source.topic,
        partition: source.index,
        group_id: &share.key.group_id,
        undeliverable,
    };
    let originals = originals.unwrap_or_default();
    let (batch, end) = letters.batch(next, &originals, max_message_bytes, clock::now());
    match leader.produce(&batch).await {
        Ok(()) => Ok(end),
        // A mirrored topic refuses records until its leader has learned that the mirror has stopped. After a failover, that can take a
        // moment.
        Err(code @ ErrorCode::InvalidRequest)
            if shares.host.image().mirrored_topic(leader.topic_id).is_some() =>
        {
            Err(DeadLetterError::Retriable(code))
        }
        Err(code) => Err(code.into()),
    }
}

/// Finds the leader of the queue's partition and its `max.message.bytes`. Creates the topic if that is allowed.
async fn target<'a>(
    shares: &'a ShareService,
    share: &OpenShare,
    config: &ShareGroupConfig,
) -> Result<(LeaderClient<'a>, usize), DeadLetterError> {
    let misconfigured = |why: &str| Err(DeadLetterError::Misconfigured(why.to_owned()));
    let Some(name) = &config.dead_letter_topic else {
        return Err(DeadLetterError::NoTopic);
    };
    let broker_config = shares.host.config();
    let rules = &broker_config.share;
    if !name.starts_with(&rules.dead_letter_prefix) {
        return misconfigured("its name must begin with errors.deadletterqueue.topic.name.prefix");
    }
    let image = shares.host.image();
    let Some(topic) = image.topic(name) else {
        if !rules.dead_letter_auto_create {
            return misconfigured(
                "the topic does not exist, and errors.deadletterqueue.auto.create.topics.enable is false",
            );
        }
        return Err(create(shares, name).await);
    };
    let topic_config = match image.config(ResourceKind::Topic, name) {
        Some(overrides) => broker_config.topic_settings(overrides),
        None => broker_config.topic_settings(&std::collections::BTreeMap::new()),
    };
    if !topic_config.takes_dead_letters {
        return misconfigured("errors.deadletterqueue.group.enable of the topic is false");
    }
    // The broker's own appends do not pass the checks of Produce.
    if topic_config.schema_validation.is_on()
        || !broker_config.topic_allows(name, TopicChange::WriteDeadLetters)
    {
        return misconfigured("the topic has schema validation, or holds the broker's own state");
    }
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let index = share.partition.name().index % count.max(1);
    Ok((shares.host.leader(name, index)?, topic_config.max_message_bytes))
}

/// Creates the topic. Returns why records cannot be written yet.
async fn create(shares: &ShareService, name: &str) -> DeadLetterError {
    let own = |(key, value): (&str, &str)| (key.to_owned(), Some(value.to_owned()));
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        // A record's timestamp is the time of its archiving.
        ("message.timestamp.type", "CreateTime"),
    ];
    let topic = NewTopic {
        name: name.to_owned(),
        partition_count: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: configs.map(own).into(),
    };
    match shares.host.create_topic(topic).await {
        Ok(()) => DeadLetterError::Retriable(ErrorCode::UnknownTopicOrPartition),
        Err(refusal) => {
            DeadLetterError::Misconfigured(format!("the topic cannot be created: {refusal}"))
        }
    }
}

/// Reads the batch that has the record at this offset, or the next one. Returns `None` if there is none, or if it cannot be read.
async fn read(
    shares: &Arc<ShareService>,
    share: &OpenShare,
    offset: i64,
) -> Option<OriginalRecords> {
    let isolation = FetchIsolation::ReadUncommitted;
    let read = share.partition.read(offset, 1, true, (isolation, ReadSource::Leader), clock::now());
    let content = match read.map_err(Error::from) {
        Err(err) if err.is_not_local() => {
            let wanted = RemoteRead { offset, max_bytes: 1, isolation };
            BatchContent::Copied(
                shares.tiering.as_ref()?.read(&share.partition, wanted).await.ok()?.bytes,
            )
        }
        read => BatchContent::InFile(read.ok()?.slice?),
    };
    let reading = task::spawn_blocking(move || {
        let bytes = match content {
            BatchContent::Copied(bytes) => bytes,
            BatchContent::InFile(slice) => slice.read().ok()?,
        };
        let batch = Batch::whole(bytes).ok()?.into_iter().next()?;
        let records = batch.records(protocol::memory::scaled(DECOMPRESSED_MAX)).ok()?;
        Some(OriginalRecords {
            records: records.collect::<Result<_, _>>().ok()?,
            last: batch.header().last_offset(),
        })
    });
    reading.await.ok()?
}

/// Stores at the share coordinator that the records are archived, with retries.
async fn archive(
    shares: &Arc<ShareService>,
    share: &Arc<OpenShare>,
    records: &[UndeliverableRange],
) {
    let mut retries = 0;
    while let Some((state_epoch, write)) = share.change(|it| it.archive(records)) {
        if store(shares, share, state_epoch, write).await.is_ok() {
            return;
        }
        tokio::time::sleep(backoff::delay(BACKOFF, BACKOFF_MAX, retries)).await;
        retries += 1;
    }
}

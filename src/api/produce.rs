//! Produce (key 0), v3-v13: append record batches to partitions this broker leads.
//!
//! A request has two stages. [`start`] authorizes, validates and [appends](append) its batches. A [`DelayedProduce`] then waits until they
//! are committed, and builds the response. The connection appends the next request while this one waits.
//!
//! - Each partition has its own result. An error in one does not fail the others.
//! - The client's batch is validated (CRC, structure and each record) and stored unchanged, except for its base offset and leader
//!   epoch. The CRC covers neither. The records are copied twice: from the socket into the connection's buffer, and from there into the
//!   page cache.
//! - If a request names a partition twice, only the last batch is appended, and the response has the partition once.
//! - No batch of an idempotent producer overtakes one that was refused: see [`producer_order`].
//! - A partition whose disk is down to its reserve gets KAFKA_STORAGE_ERROR with a message. A retry of a batch that is in the log succeeds.
//! - A topic that a mirror copies gets INVALID_REQUEST with a message.
//! - The request bypasses the dispatch table, and allocates no future unless it has to wait.
//!
//! The response depends on `acks`:
//!
//! - With `acks=all` it waits until the high watermark has passed the batch.
//! - With `acks=1` it follows the leader's append. A broker that is about to stop, or may have lost its leadership without knowing it,
//!   waits for the high watermark too.
//! - With `acks=0` there is none. An error closes the connection, as in Apache Kafka, so that the client refreshes its metadata.
//! - With `flush.messages=1` the response also waits until the batch is on disk. With `acks=0` the next request waits for that.
//!
//! Five things can delay the append itself. The request is then a [`PendingAppend`], and holds up only its own connection:
//!
//! - the newest metadata, if a topic or a partition is unknown: see [`new_topics`];
//! - the [`verification`] of a transaction's first batch in a partition, by the transaction coordinator;
//! - a [`validation`] that is slow, or waits for the schema registry;
//! - the removal of deleted files from a disk that is short of [`space`];
//! - with `acks=1`, a planned change of leader: see [`handover`].
//!
//! Versions: v5 log start offset, v8 record errors and error message, v10 current leader, v12
//! transactions add their partitions by producing, v13 topic ids instead of names (KIP-516).

mod append;
mod handover;
mod new_topics;
mod producer_order;
mod response;
mod space;
mod validation;
mod verification;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use activity::connection::ConnectionActivity;
use bytes::Bytes;
use config::TopicChange;
use coordinators::verification::TxnVerification;
use host::request::{ClientSoftware, Context, Error};
use kafka_protocol::{
    messages::{
        ProduceRequest, ProduceResponse, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
};
use protocol::{batch::BatchHeader, error::ErrorCode};
use replication::{
    admission::AdmittedBatch,
    partition::{AppendedBatch, Partition, group_commit::GroupCommit},
    partitions::TopicPartitions,
};
use security::acl::{Operation, access::NotAuthorized};
use storage::producers::AppendOrigin;
use uuid::Uuid;

use self::{new_topics::SecondLookup, validation::RegistryView};
use super::common::merge::merged;
use crate::broker::Broker;

/// The first version that names topics by id.
const TOPIC_IDS_VERSION: i16 = 13;

/// The client id that Kafka's administration tools use.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The stage that a Produce has reached when [`start`] returns.
pub(crate) enum ProduceStage {
    Done(ProduceOutcome),
    /// Nothing is appended yet: new metadata, a verification, a slow validation, the removal of deleted files or a handover comes first.
    Preparing(PendingAppend),
    /// Some appends still wait for replicas or for the disk.
    Waiting(DelayedProduce),
    /// The request has `acks=0`, and some appends wait for the disk.
    Flushing(DelayedProduce),
}

/// The end of a Produce, as its connection sees it.
pub(crate) enum ProduceOutcome {
    Response(ProduceResponse),
    /// A request with `acks=0` has succeeded.
    NoResponse,
    /// A request with `acks=0` has failed, and the connection is closed for this reason.
    Close(String),
}

/// A request that needs slow work before its append. Other connections must not wait for that work.
pub(crate) struct PendingAppend {
    request: ResolvedRequest,
    /// This is set if the request names an unknown topic or partition. The verification is then prepared after the look-up.
    second_lookup: Option<Box<SecondLookup>>,
    /// The call to the transaction coordinator, if the request needs one.
    verification: Option<TxnVerification>,
}

/// A request whose batches are appended, and which waits for replicas or for the disk.
pub(crate) struct DelayedProduce {
    topics: Vec<TopicWrites>,
    /// Whether the response waits for the high watermark.
    waits_for_replicas: bool,
    group_commit: GroupCommit,
    deadline: Instant,
    version: i16,
    listener: Arc<str>,
}

/// A request before its append, with its topics resolved and authorized.
struct ResolvedRequest {
    topics: Vec<TopicBatches>,
    acks: Acks,
    deadline: Instant,
    version: i16,
    /// The time at which the request arrived, in ms since the Unix epoch.
    now_ms: i64,
    client_id: Option<StrBytes>,
    software: ClientSoftware,
    listener: Arc<str>,
    registry_view: RegistryView,
    /// The last pass of the validation has stopped early, so that other connections get a turn.
    has_yielded: bool,
}

/// The request's `acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acks {
    None,
    Leader,
    All,
    /// Every partition gets INVALID_REQUIRED_ACKS.
    Invalid(i16),
}

/// One topic of the request, before its append.
struct TopicBatches {
    name: TopicName,
    id: Uuid,
    partitions: Result<Arc<TopicPartitions>, TopicError>,
    batches: Vec<PartitionBatch>,
}

/// The reason why all partitions of a topic fail. Unlike an [`Error`], it can be copied to each of them.
#[derive(Debug, Clone, Copy)]
enum TopicError {
    /// The request has transactional records, but no transactional id that the client may use.
    NoTransactionalId,
    Forbidden,
    UnknownId,
    UnknownName,
    /// The topic is an internal one that this client may not write to.
    Internal,
}

/// One partition of the request, before its append.
struct PartitionBatch {
    index: i32,
    records: Bytes,
    /// The partition and the origin of the append, or the error that prevents it.
    target: Result<(Arc<Partition>, AppendOrigin), Error>,
    /// The result of the validation, once it has run.
    validated: Option<Result<AdmittedBatch, Error>>,
}

/// One topic of the request, after its append.
struct TopicWrites {
    name: TopicName,
    id: Uuid,
    writes: Vec<PartitionWrite>,
}

/// One partition of the request, after its append.
struct PartitionWrite {
    index: i32,
    partition: Option<Arc<Partition>>,
    /// The size of the batch in bytes, as the client sent it.
    size: usize,
    outcome: Result<AppendedBatch, Error>,
}

/// Authorizes, validates and appends the batches, if that needs no wait. The connection calls this in the order of its requests.
pub(crate) fn start(
    broker: &Broker,
    ctx: &Context,
    mut req: ProduceRequest,
    activity: Option<&ConnectionActivity>,
) -> ProduceStage {
    req.topic_data = deduplicate(req.topic_data);

    // Apache Kafka authorizes the transactional id before any topic.
    let transactional_id = req.transactional_id.take();
    let is_transactional_id_authorized = transactional_id
        .as_ref()
        .is_some_and(|id| ctx.access.transactional_id(Operation::WRITE, id).is_ok());
    let refusal = (!is_transactional_id_authorized && req.topic_data.iter().any(is_transactional))
        .then_some(TopicError::NoTransactionalId);

    let mut request = ResolvedRequest::new(broker, ctx, req, refusal);
    let transactional_id = transactional_id.filter(|_| refusal.is_none());
    if request.has_unknown_partition() && broker.may_lack_new_topics() {
        let second_lookup = Some(Box::new(SecondLookup { ctx: ctx.clone(), transactional_id }));
        return ProduceStage::Preparing(PendingAppend {
            request,
            second_lookup,
            verification: None,
        });
    }
    let verification = transactional_id.and_then(|id| request.prepare_verification(broker, &id));
    if verification.is_none()
        && request.validate_quickly(broker)
        && !request.must_wait_for_space(broker)
        && request.partition_in_handover().is_none()
    {
        return request.append(broker, activity);
    }
    ProduceStage::Preparing(PendingAppend { request, second_lookup: None, verification })
}

impl PendingAppend {
    /// Verifies and validates the batches, appends them, and waits as `acks` requires.
    pub(crate) async fn append_and_respond(
        self,
        broker: &Broker,
        activity: Option<&ConnectionActivity>,
    ) -> ProduceOutcome {
        let Self { mut request, second_lookup, mut verification } = self;
        let has_tried_validation = second_lookup.is_none() && verification.is_none();
        if let Some(lookup) = second_lookup {
            request.resolve_again(broker, &lookup.ctx).await;
            let transactional_id = lookup.transactional_id.as_ref();
            verification = transactional_id.and_then(|id| request.prepare_verification(broker, id));
        }
        if let Some(verification) = verification {
            request.verify(broker, verification).await;
        }
        let is_validated = !has_tried_validation && request.validate_quickly(broker);
        if !is_validated {
            request.validate_remaining(broker).await;
        }
        request.wait_for_space(broker).await;
        request.wait_for_handovers().await;
        match request.append(broker, activity) {
            ProduceStage::Waiting(delayed) => {
                ProduceOutcome::Response(delayed.wait_and_respond(broker).await)
            }
            ProduceStage::Flushing(delayed) => delayed.wait_for_flush().await,
            ProduceStage::Done(outcome) => outcome,
            ProduceStage::Preparing(_) => unreachable!("an append prepares nothing"),
        }
    }
}

impl DelayedProduce {
    /// Waits for every append, and builds the response.
    pub(crate) async fn wait_and_respond(mut self, broker: &Broker) -> ProduceResponse {
        self.wait().await;
        self.into_response(broker)
    }

    /// Waits for every append of a request with `acks=0`.
    pub(crate) async fn wait_for_flush(mut self) -> ProduceOutcome {
        self.wait().await;
        match self.writes().find_map(|write| write.outcome.as_ref().err()) {
            Some(err) => ProduceOutcome::Close(format!("a produce with acks=0 failed: {err}")),
            None => ProduceOutcome::NoResponse,
        }
    }

    async fn wait(&mut self) {
        std::mem::take(&mut self.group_commit).wait().await;
        for write in self.topics.iter_mut().flat_map(|topic| &mut topic.writes) {
            write.wait_for_commit(self.waits_for_replicas, self.deadline).await;
        }
    }

    fn writes(&self) -> impl Iterator<Item = &PartitionWrite> {
        self.topics.iter().flat_map(|topic| &topic.writes)
    }
}

impl ResolvedRequest {
    /// Looks up and authorizes each topic, unless `refusal` fails them all.
    fn new(
        broker: &Broker,
        ctx: &Context,
        req: ProduceRequest,
        refusal: Option<TopicError>,
    ) -> Self {
        let acks = match req.acks {
            0 => Acks::None,
            1 => Acks::Leader,
            -1 => Acks::All,
            other => Acks::Invalid(other),
        };
        let resolve = |topic: TopicProduceData| {
            let partitions = match refusal {
                Some(err) => Err(err),
                None => find_topic(broker, ctx, &topic.name, topic.topic_id),
            };
            let batches = topic
                .partition_data
                .into_iter()
                .map(|data| PartitionBatch::new(data, &partitions, acks))
                .collect();
            TopicBatches { name: topic.name, id: topic.topic_id, partitions, batches }
        };
        let timeout = Duration::from_millis(u64::try_from(req.timeout_ms).unwrap_or(0));
        Self {
            topics: req.topic_data.into_iter().map(resolve).collect(),
            acks,
            deadline: ctx.received_at + timeout,
            version: ctx.version,
            now_ms: ctx.now,
            client_id: ctx.client_id.clone(),
            software: ctx.software,
            listener: Arc::clone(&ctx.listener),
            registry_view: RegistryView::Local,
            has_yielded: false,
        }
    }

    fn batches_mut(&mut self) -> impl Iterator<Item = &mut PartitionBatch> {
        self.topics.iter_mut().flat_map(|topic| &mut topic.batches)
    }

    /// The partitions to which a batch may be appended.
    fn target_partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.topics
            .iter()
            .flat_map(|topic| &topic.batches)
            .filter_map(|batch| batch.target.as_ref().ok())
            .map(|(partition, _)| partition)
    }
}

impl PartitionBatch {
    fn new(
        data: PartitionProduceData,
        topic: &Result<Arc<TopicPartitions>, TopicError>,
        acks: Acks,
    ) -> Self {
        let partition = match topic {
            Ok(topic) => topic.get(data.index).map_err(Error::from),
            Err(err) => Err(Error::from(*err)),
        };
        let target = partition.and_then(|partition| match acks {
            Acks::Invalid(acks) => Err(Error::InvalidRequiredAcks(acks)),
            _ => Ok((partition, AppendOrigin::Client)),
        });
        Self {
            index: data.index,
            records: data.records.unwrap_or_default(),
            target,
            validated: None,
        }
    }
}

impl PartitionWrite {
    /// The partition and the offsets of the batch, unless the write has failed.
    fn appended(&self) -> Option<(&Arc<Partition>, &AppendedBatch)> {
        self.partition.as_ref().zip(self.outcome.as_ref().ok())
    }

    /// Whether the write has nothing to wait for. A failed write never has.
    fn is_committed(&self, waits_for_replicas: bool) -> bool {
        self.appended().is_none_or(|(partition, appended)| {
            partition.is_committed(appended, waits_for_replicas)
        })
    }

    async fn wait_for_commit(&mut self, waits_for_replicas: bool, deadline: Instant) {
        if let (Some(partition), Ok(appended)) = (&self.partition, &self.outcome)
            && let Err(err) =
                partition.wait_for_commit(appended, waits_for_replicas, deadline).await
        {
            self.outcome = Err(Error::Partition(err));
        }
    }
}

/// Merges repeated topics and partitions. Each keeps its first position in the request, and a partition keeps its last batch.
fn deduplicate(mut topics: Vec<TopicProduceData>) -> Vec<TopicProduceData> {
    topics.retain(|topic| !topic.partition_data.is_empty());
    if 1 < topics.len() {
        let key = |topic: &TopicProduceData| (topic.name.clone(), topic.topic_id);
        topics = merged(topics, key, |first, later| {
            first.partition_data.extend(later.partition_data);
        });
    }
    for topic in &mut topics {
        let data = &mut topic.partition_data;
        // The usual request has ascending indexes, and so no duplicates.
        if !data.is_sorted_by(|data, next| data.index < next.index) {
            let all = std::mem::take(data);
            *data = merged(all, |data| data.index, |first, later| *first = later);
        }
    }
    topics
}

fn is_transactional(topic: &TopicProduceData) -> bool {
    topic
        .partition_data
        .iter()
        .filter_map(|data| data.records.as_deref())
        .any(|records| BatchHeader::parse(records).is_ok_and(|header| header.is_transactional()))
}

/// Finds a topic that the client may write to, by its name or its id, depending on the request's version.
fn find_topic(
    broker: &Broker,
    ctx: &Context,
    name: &TopicName,
    id: Uuid,
) -> Result<Arc<TopicPartitions>, TopicError> {
    let may_write =
        |name: &str| ctx.access.topic(Operation::WRITE, name).map_err(|_| TopicError::Forbidden);
    let topic = if TOPIC_IDS_VERSION <= ctx.version {
        let topic = broker.partitions().topic_by_id(id).ok_or(TopicError::UnknownId)?;
        may_write(topic.name())?;
        topic
    } else {
        // Authorization comes first, so that an unauthorized client does not learn whether the topic exists.
        may_write(name)?;
        broker.partitions().topic(name).ok_or(TopicError::UnknownName)?
    };
    let by_admin_client = ctx.client_id.as_deref() == Some(ADMIN_CLIENT_ID);
    let change = TopicChange::Produce { by_admin_client };
    if !broker.fixed_config().topic_allows(topic.name(), change) {
        return Err(TopicError::Internal);
    }
    Ok(topic)
}

impl From<TopicError> for Error {
    fn from(err: TopicError) -> Self {
        match err {
            TopicError::NoTransactionalId => Self::NoTransactionalId,
            TopicError::Forbidden => {
                Self::Forbidden(NotAuthorized(ErrorCode::TopicAuthorizationFailed))
            }
            TopicError::UnknownId => Self::UnknownTopicId,
            TopicError::UnknownName => Self::UnknownTopicOrPartition,
            TopicError::Internal => Self::InternalTopic,
        }
    }
}

impl_response!(ProduceResponse, quota: produced, errors: [responses.partition_responses.error_code]);

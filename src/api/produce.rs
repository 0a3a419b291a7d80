//! Produce (key 0), v3-v13: append record batches to partitions this broker leads.
//!
//! - Each partition has its own result. An error in one does not fail the others.
//! - With `acks=all` the response waits until the high watermark has passed the batch. With `acks=1` it follows the leader's append. With
//!   `acks=0` there is no response.
//! - With `flush.messages=1` the response also waits until the batch is on disk. With `acks=0` the next request waits for that.
//! - A broker that may have lost its leadership without knowing it waits for the high watermark with `acks=1` too.
//! - Before a planned change of leader, a request with `acks=1` waits for the next leader: see [`handover`].
//! - An error with `acks=0` closes the connection, as in Apache Kafka, so that the client refreshes its metadata.
//! - A partition whose disk is down to its reserve gets KAFKA_STORAGE_ERROR with a message. A retry of a batch that is in the log succeeds.
//! - No batch of an idempotent producer overtakes one that was refused: see [`producer_order`].
//! - If a request names a partition twice, only the last batch is appended, and the response has the partition once.
//! - The first batch of a transaction in a partition is verified with the transaction coordinator. The connection serves no later request
//!   until the coordinator has responded.
//! - A batch whose validation is slow, or waits for the schema registry, delays only its own connection.
//! - The client's batch is validated (CRC, structure and each record) and stored unchanged, except for its base offset and leader
//!   epoch. The CRC covers neither. The records are copied twice: from the socket into the connection's buffer, and from there into the
//!   page cache.
//! - The request bypasses the dispatch table, and allocates no future unless it has to wait.
//!
//! A request has two stages, append and wait. The connection appends the next request while this one waits.
//!
//! Versions: v5 log start offset, v8 record errors and error message, v10 current leader, v12
//! transactions add their partitions by producing, v13 topic ids instead of names (KIP-516).

mod handover;
mod producer_order;
mod response;
mod space;
mod validation;

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use config::TopicChange;
use coordinator::{Producer, transaction::state::Partitions};
use kafka_protocol::{
    messages::{
        ProduceRequest, ProduceResponse, TopicName, TransactionalId,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
};
use protocol::{batch::Header, error::ErrorCode, topic_name};
use replication::{
    admission::Admitted,
    partition::{Appended, Partition, committing::GroupCommit},
    partitions::TopicPartitions,
};
use security::acl::{Operation, access::Forbidden};
use storage::producers::{Origin, VerificationGuard};
use uuid::Uuid;

use self::{producer_order::Order, validation::Schemas};
use super::common::merge::merged;
use crate::{
    broker::Broker,
    metrics::Counts,
    request::{Context, Error},
    services::{
        activity::connection::Activity,
        coordinators::verification::{self, Client, Verification},
    },
};

/// First version that names topics by id.
const TOPIC_IDS: i16 = 13;

/// First version whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 11;

/// First version in which a write adds the partition to the transaction (KIP-890).
const ADDING: i16 = 12;

/// The client id that Kafka's administration tools use.
const ADMIN_CLIENT: &str = "__admin_client";

/// The request's `acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acks {
    None,
    Leader,
    All,
    /// An invalid value. Every partition gets INVALID_REQUIRED_ACKS.
    Other(i16),
}

/// The state of a Produce after [`start`].
pub(crate) enum Produced {
    Done(Outcome),
    /// Nothing is appended yet: a verification, a slow validation, the removal of deleted files or a handover comes first.
    Preparing(Preparing),
    /// Some appends still wait for replicas or for the disk.
    Waiting(Waiting),
    /// The request has `acks=0`, and some appends wait for the disk.
    Flushing(Waiting),
}

/// How a Produce ends on the connection.
pub(crate) enum Outcome {
    Response(ProduceResponse),
    /// A request with `acks=0` has succeeded.
    NoResponse,
    /// A request with `acks=0` has failed, and the connection is closed for this reason.
    Close(String),
}

/// The second stage: the appends that the response waits for.
pub(crate) struct Waiting {
    topics: Vec<TopicWrites>,
    /// Does the response wait for the high watermark?
    awaits_replicas: bool,
    flushes: GroupCommit,
    deadline: Instant,
    version: i16,
    listener: Arc<str>,
}

struct TopicWrites {
    name: TopicName,
    id: Uuid,
    writes: Vec<PartitionWrite>,
}

/// One partition of the request, after its append.
struct PartitionWrite {
    index: i32,
    partition: Option<Arc<Partition>>,
    /// The size of the batch as the client sent it.
    size: usize,
    outcome: Result<Appended, Error>,
}

/// A request before its append, with its topics resolved and authorized.
struct Request {
    topics: Vec<TopicData>,
    acks: Acks,
    deadline: Instant,
    version: i16,
    now: i64,
    client_id: Option<StrBytes>,
    listener: Arc<str>,
    schemas: Schemas,
    /// The validation has stopped so that other connections get a turn.
    has_yielded: bool,
}

struct TopicData {
    name: TopicName,
    id: Uuid,
    found: Result<Arc<TopicPartitions>, TopicError>,
    batches: Vec<Batch>,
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
struct Batch {
    index: i32,
    records: Bytes,
    /// The partition and the origin of the append, or the error that prevents it.
    target: Result<(Arc<Partition>, Origin), Error>,
    /// `None` until the records are validated.
    validated: Option<Result<Admitted, Error>>,
}

/// A request that needs slow work before its append. Other connections must not wait for that work.
pub(crate) struct Preparing {
    request: Request,
    /// `None` if the request needs none.
    verification: Option<Verification>,
}

/// The first stage: authorizes, validates and appends, which must happen in the order of the requests.
pub(crate) fn start(
    broker: &Broker,
    ctx: &Context,
    req: ProduceRequest,
    activity: Option<&Activity>,
) -> Produced {
    let acks = match req.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        other => Acks::Other(other),
    };
    let topic_data = deduplicate(req.topic_data);
    // Apache Kafka authorizes the transactional id before any topic.
    let may_write =
        |id: &TransactionalId| ctx.access.transactional_id(Operation::WRITE, id).is_ok();
    let may_use_id = req.transactional_id.as_ref().is_some_and(may_write);
    let forbidden = !may_use_id && topic_data.iter().any(is_transactional);
    let topics = topic_data.into_iter().map(|topic| {
        let found = if forbidden {
            Err(TopicError::NoTransactionalId)
        } else {
            find_topic(broker, ctx, &topic.name, topic.topic_id)
        };
        let batches = topic.partition_data.into_iter();
        let batches = batches.map(|data| Batch::new(data, &found, acks));
        TopicData { batches: batches.collect(), found, id: topic.topic_id, name: topic.name }
    });
    let timeout = Duration::from_millis(u64::try_from(req.timeout_ms).unwrap_or(0));
    let mut request = Request {
        topics: topics.collect(),
        acks,
        deadline: ctx.received_at + timeout,
        version: ctx.version,
        now: ctx.now,
        client_id: ctx.client_id.clone(),
        listener: Arc::clone(&ctx.listener),
        schemas: Schemas::Local,
        has_yielded: false,
    };
    let transactional_id = req.transactional_id.filter(|_| !forbidden);
    let verification = transactional_id.and_then(|id| request.prepare_verification(broker, &id));
    if verification.is_none()
        && request.validate_quickly(broker)
        && !request.awaits_space(broker)
        && request.awaited_handover().is_none()
    {
        return request.append(broker, activity);
    }
    Produced::Preparing(Preparing { request, verification })
}

impl Request {
    /// Gives each transactional batch its verification guard. Returns the partitions in which the transaction has not begun yet, if any.
    fn prepare_verification(
        &mut self,
        broker: &Broker,
        transactional_id: &str,
    ) -> Option<Verification> {
        let client = Client::of(self.version, ABORTABLE, ADDING);
        let now = self.now;
        let bumps = client.bumps();
        let must_be_verified = bumps || broker.config().transactions.partition_verification_enable;
        let mut producers = HashSet::new();
        let mut unverified: Partitions = BTreeMap::new();
        for topic in self.topics.iter_mut().filter(|topic| topic.found.is_ok()) {
            for batch in &mut topic.batches {
                // A batch without a producer id is not transactional, whatever its attributes say.
                let header = Header::parse(&batch.records).ok();
                let Some(header) =
                    header.filter(|header| header.is_transactional() && header.has_producer())
                else {
                    continue;
                };
                producers.insert(Producer::new(header.producer_id, header.producer_epoch));
                let Ok((partition, origin)) = &mut batch.target else {
                    continue;
                };
                if !must_be_verified {
                    let standing = VerificationGuard::Unverified;
                    *origin = Origin::Transaction { standing, bumps };
                    continue;
                }
                match partition.announce(&header, bumps, now) {
                    Ok(guard) => {
                        *origin = Origin::Transaction { standing: guard, bumps };
                        if let VerificationGuard::Verified { .. } = guard {
                            let name = Arc::clone(&partition.name().topic);
                            unverified.entry(name).or_default().insert(batch.index);
                        }
                    }
                    Err(err) => batch.target = Err(Error::Partition(err)),
                }
            }
        }
        if 1 < producers.len() {
            for batch in self.batches().filter(|batch| batch.target.is_ok()) {
                batch.target = Err(Error::UnknownTransactionalProducer);
            }
            return None;
        }
        let producer = producers.into_iter().next()?;
        (!unverified.is_empty()).then(|| Verification {
            client,
            transactional_id: Arc::from(transactional_id),
            producer,
            partitions: unverified,
        })
    }

    fn batches(&mut self) -> impl Iterator<Item = &mut Batch> {
        self.topics.iter_mut().flat_map(|topic| &mut topic.batches)
    }

    /// Takes new guards for the partitions under verification. Returns whether a guard has changed.
    fn refresh_guards(&mut self, producer: Producer, bumps: bool) -> bool {
        let now = self.now;
        let mut has_changed = false;
        for batch in self.batches() {
            let Ok((partition, Origin::Transaction { standing, .. })) = &mut batch.target else {
                continue;
            };
            if !matches!(standing, VerificationGuard::Verified { .. }) {
                continue;
            }
            match partition.verification_guard(producer.id, producer.epoch, bumps, now) {
                Ok(current) => has_changed |= std::mem::replace(standing, current) != current,
                Err(err) => batch.target = Err(Error::Partition(err)),
            }
        }
        has_changed
    }

    /// Appends to all partitions before it waits for any, so that the waits overlap.
    fn append(self, broker: &Broker, activity: Option<&Activity>) -> Produced {
        let acks = self.acks;
        let now = self.now;
        let mut refused = None;
        let topics = self.topics.into_iter().map(|topic| {
            let writes = topic.batches.into_iter();
            let writes: Vec<PartitionWrite> = writes
                .map(|batch| {
                    let found = topic.found.as_deref().ok();
                    PartitionWrite::append(batch, found, acks, now, broker, activity)
                })
                .collect();
            let name = match &topic.found {
                Ok(partitions) => {
                    let metrics = broker.metrics();
                    metrics.count(partitions.name(), |counts| count(counts, &writes));
                    if let Some(activity) = activity {
                        let appended = writes.iter().filter(|write| write.outcome.is_ok());
                        let size = appended.map(|write| write.size).sum();
                        activity.count_append(partitions.id(), size, now);
                    }
                    &**partitions.name()
                }
                Err(_) => topic_name::shown(&topic.name),
            };
            for write in &writes {
                if let Err(err) = &write.outcome {
                    let client_id = self.client_id.as_deref();
                    broker.tell_of_refusal(client_id, (name, write.index), err);
                    if let Some(activity) = activity {
                        activity.record_refusal((name, write.index), err, now);
                        // These errors are ordinary only while the client's metadata is old.
                        if matches!(
                            err.code(),
                            ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower
                        ) && let Err(code) = broker.leader(name, write.index)
                        {
                            activity.record_unavailable((name, write.index), code);
                        }
                    }
                    if acks == Acks::None && refused.is_none() {
                        refused = Some(format!("{name}-{}: {err}", write.index));
                    }
                }
            }
            TopicWrites { writes, id: topic.id, name: topic.name }
        });
        let topics: Vec<TopicWrites> = topics.collect();

        if let Some(reason) = refused {
            return Produced::Done(Outcome::Close(format!(
                "a produce with acks=0 failed for {reason}"
            )));
        }
        // A handover may have begun during the append.
        let has_handover = || {
            let writes = topics.iter().flat_map(|topic| &topic.writes);
            let mut appends = writes.filter_map(PartitionWrite::appended);
            appends.any(|(partition, _)| partition.is_handed_over())
        };
        let awaits_replicas = acks == Acks::All
            || acks == Acks::Leader && (broker.may_be_replaced() || has_handover());
        let mut waiting = Waiting {
            topics,
            awaits_replicas,
            flushes: GroupCommit::default(),
            deadline: self.deadline,
            version: self.version,
            listener: self.listener,
        };
        let is_committed = waiting.writes().all(|write| write.is_committed(awaits_replicas));
        if !is_committed {
            waiting.flushes =
                GroupCommit::begin(waiting.writes().filter_map(PartitionWrite::appended));
        }
        match (acks, is_committed) {
            (Acks::None, true) => return Produced::Done(Outcome::NoResponse),
            (Acks::None, false) => return Produced::Flushing(waiting),
            (_, true) => return Produced::Done(Outcome::Response(waiting.response(broker))),
            (_, false) => (),
        }
        // A name is a slice of the request's frame, and would keep the records in memory during the wait.
        for topic in &mut waiting.topics {
            topic.name = TopicName(topic.name.to_string().into());
        }
        Produced::Waiting(waiting)
    }
}

impl Preparing {
    /// Verifies and validates the batches, appends them, and waits as `acks` requires.
    pub(crate) async fn respond(self, broker: &Broker, activity: Option<&Activity>) -> Outcome {
        let mut request = self.request;
        let is_validated = match self.verification {
            Some(verification) => {
                request.verify(broker, verification).await;
                request.validate_quickly(broker)
            }
            None => false,
        };
        if !is_validated {
            request.validate_slowly(broker).await;
        }
        request.wait_for_space(broker).await;
        request.wait_for_handovers().await;
        match request.append(broker, activity) {
            Produced::Waiting(waiting) => Outcome::Response(waiting.respond(broker).await),
            Produced::Flushing(waiting) => waiting.flush().await,
            Produced::Done(outcome) => outcome,
            Produced::Preparing(_) => unreachable!("an append prepares nothing"),
        }
    }
}

impl Request {
    /// Calls the coordinator, and fails the batches that it rejects.
    async fn verify(&mut self, broker: &Broker, verification: Verification) {
        let producer = verification.producer;
        let bumps = verification.client.bumps();
        let refresh = || self.refresh_guards(producer, bumps);
        let verified = verification::verify(broker.transactions(), &verification, refresh);
        let (refused, code) = match verified.await {
            Ok(refused) => refused,
            Err(code) => (verification.partitions, code),
        };
        for topic in &mut self.topics {
            let found = topic.found.as_ref().ok();
            let Some(indexes) = found.and_then(|found| refused.get(found.name())) else {
                continue;
            };
            for batch in &mut topic.batches {
                if indexes.contains(&batch.index) {
                    batch.target = Err(verification_error(code));
                }
            }
        }
    }
}

/// Maps the coordinator's error code to the error that the producer gets.
fn verification_error(code: ErrorCode) -> Error {
    let name = match code {
        ErrorCode::InvalidTxnState => {
            let message = "Partition was not added to the transaction";
            return Error::Transaction(code, Some(message.to_owned()));
        }
        ErrorCode::ConcurrentTransactions => "CONCURRENT_TRANSACTIONS",
        ErrorCode::CoordinatorLoadInProgress => "COORDINATOR_LOAD_IN_PROGRESS",
        ErrorCode::CoordinatorNotAvailable => "COORDINATOR_NOT_AVAILABLE",
        ErrorCode::NotCoordinator => "NOT_COORDINATOR",
        // The coordinator is on another broker, which has not responded.
        ErrorCode::NetworkException => "NETWORK_EXCEPTION",
        code => return Error::Transaction(code, None),
    };
    // Producers do not expect coordinator errors from Produce. On NOT_ENOUGH_REPLICAS they retry without a metadata refresh.
    let message = format!(
        "Unable to verify the partition has been added to the transaction. Underlying error: {name}"
    );
    Error::Transaction(ErrorCode::NotEnoughReplicas, Some(message))
}

impl Waiting {
    /// Waits for every append, and builds the response.
    pub(crate) async fn respond(mut self, broker: &Broker) -> ProduceResponse {
        self.wait().await;
        self.response(broker)
    }

    /// Waits for every append of a request with `acks=0`.
    pub(crate) async fn flush(mut self) -> Outcome {
        self.wait().await;
        match self.writes().find_map(|write| write.outcome.as_ref().err()) {
            Some(err) => Outcome::Close(format!("a produce with acks=0 failed: {err}")),
            None => Outcome::NoResponse,
        }
    }

    async fn wait(&mut self) {
        std::mem::take(&mut self.flushes).wait().await;
        for write in self.topics.iter_mut().flat_map(|topic| &mut topic.writes) {
            write.committed(self.awaits_replicas, self.deadline).await;
        }
    }

    fn writes(&self) -> impl Iterator<Item = &PartitionWrite> {
        self.topics.iter().flat_map(|topic| &topic.writes)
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
    let records = topic.partition_data.iter();
    let mut records = records.filter_map(|data| data.records.as_deref());
    records.any(|records| Header::parse(records).is_ok_and(|header| header.is_transactional()))
}

fn find_topic(
    broker: &Broker,
    ctx: &Context,
    name: &TopicName,
    id: Uuid,
) -> Result<Arc<TopicPartitions>, TopicError> {
    let may_write =
        |name: &str| ctx.access.topic(Operation::WRITE, name).map_err(|_| TopicError::Forbidden);
    let topic = if TOPIC_IDS <= ctx.version {
        let topic = broker.partitions().topic_by_id(id).ok_or(TopicError::UnknownId)?;
        may_write(topic.name())?;
        topic
    } else {
        // Authorization comes first, so that an unauthorized client does not learn whether the topic exists.
        may_write(name)?;
        broker.partitions().topic(name).ok_or(TopicError::UnknownName)?
    };
    let by_admin_client = ctx.client_id.as_deref() == Some(ADMIN_CLIENT);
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
                Self::Forbidden(Forbidden(ErrorCode::TopicAuthorizationFailed))
            }
            TopicError::UnknownId => Self::UnknownTopicId,
            TopicError::UnknownName => Self::UnknownTopicOrPartition,
            TopicError::Internal => Self::InternalTopic,
        }
    }
}

impl Batch {
    fn new(
        data: PartitionProduceData,
        topic: &Result<Arc<TopicPartitions>, TopicError>,
        acks: Acks,
    ) -> Self {
        let partition = match topic {
            Ok(topic) => topic.get(data.index).map_err(Error::from),
            Err(err) => Err(Error::from(*err)),
        };
        let target = match (partition, acks) {
            (Ok(_), Acks::Other(acks)) => Err(Error::InvalidRequiredAcks(acks)),
            (partition, _) => partition.map(|partition| (partition, Origin::Client)),
        };
        Self {
            index: data.index,
            records: data.records.unwrap_or_default(),
            target,
            validated: None,
        }
    }
}

impl PartitionWrite {
    fn append(
        batch: Batch,
        topic: Option<&TopicPartitions>,
        acks: Acks,
        now: i64,
        broker: &Broker,
        activity: Option<&Activity>,
    ) -> Self {
        let index = batch.index;
        let mut order = Order::new(broker, activity);
        let (partition, origin) = match batch.target {
            Ok(target) => target,
            Err(error) => {
                let partition = topic.and_then(|it| it.get(index).ok());
                order.note_refusal(partition.as_deref(), &batch.records, &error, now);
                return Self { index, partition: None, size: 0, outcome: Err(error) };
            }
        };
        let skipped = Err(Error::Nonsense("the batch has not been judged"));
        let validated = batch.validated.unwrap_or(skipped);
        if let Ok(admitted) = &validated
            && let Some(records) = admitted.recompressed_records()
        {
            broker.metrics().recompressed(records);
        }
        let appended = validated.and_then(|admitted| {
            let append = |checks| partition.append(&admitted, checks, acks == Acks::All, now);
            let appended = order.append((&partition, origin), admitted.batch.header(), append)?;
            let timestamp = admitted.batch.header().max_timestamp;
            broker.services.history.expired.note(&partition, timestamp, now);
            Ok(appended)
        });
        if let Err(err) = &appended {
            order.note_refusal(Some(&partition), &batch.records, err, now);
        }
        Self { index, outcome: appended, size: batch.records.len(), partition: Some(partition) }
    }

    fn is_committed(&self, replicated: bool) -> bool {
        self.appended()
            .is_none_or(|(partition, appended)| partition.is_committed(appended, replicated))
    }

    fn appended(&self) -> Option<(&Arc<Partition>, &Appended)> {
        self.partition.as_ref().zip(self.outcome.as_ref().ok())
    }

    async fn committed(&mut self, replicated: bool, deadline: Instant) {
        if let (Some(partition), Ok(appended)) = (&self.partition, &self.outcome)
            && let Err(err) = partition.committed(appended, replicated, deadline).await
        {
            self.outcome = Err(Error::Partition(err));
        }
    }
}

/// Adds the appends of one topic to its metrics.
fn count(counts: &Counts, writes: &[PartitionWrite]) {
    for write in writes {
        counts.produce_requests.fetch_add(1, Relaxed);
        match &write.outcome {
            Ok(appended) => {
                let records = appended.end_offset - appended.base_offset;
                counts.appended(records.unsigned_abs(), write.size);
            }
            Err(err) => {
                counts.produce_failures.fetch_add(1, Relaxed);
                if err.code() == ErrorCode::MessageTooLarge {
                    counts.bytes_rejected.fetch_add(write.size as u64, Relaxed);
                }
            }
        }
    }
}

impl_response!(ProduceResponse, quota: produced, errors: [responses.partition_responses.error_code]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_retry_while_the_coordinator_is_unavailable() {
        use ErrorCode as E;
        let retriable = [
            E::ConcurrentTransactions,
            E::CoordinatorLoadInProgress,
            E::CoordinatorNotAvailable,
            E::NotCoordinator,
            E::NetworkException,
        ];
        for code in retriable {
            assert_eq!(verification_error(code).code(), E::NotEnoughReplicas, "{code:?}");
        }
        assert_eq!(verification_error(E::InvalidTxnState).code(), E::InvalidTxnState);
    }
}

//! ShareFetch (key 78), v1-v2: a member of a share group acquires records, and acknowledges those that it had (KIP-932).
//!
//! - Acknowledgements come first. They have an error code of their own, and the response has every partition with acknowledgements. It has
//!   another partition only if that is new in the session, or has records or an error, and once more when the error is over.
//! - A member may fetch from any partition in its session: the leader knows nothing of assignments.
//! - The response has whole batches, which may contain records that other members hold. Members use only `acquired_records`.
//! - Only the first batch of a response may exceed `max_bytes` and `fetch.max.bytes`.
//! - A request that adds partitions to its session gets the records of one partition. This leaves some for members that start at the same
//!   time. In Apache Kafka, too, the response has only the partition whose state is read first.
//! - The request waits until there are records to acquire. Released records end the wait as well as new ones.
//! - Sessions: see `share::session`.
//!
//! Versions: v2 exact limits (KIP-1206) and renewed locks (KIP-1222).

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use activity::refusals::fields::{ErrorFields, NamedResource};
use coordinators::share::{
    BatchContent, DeliveredRecords, DeliveryLimits, OpenShare, acknowledgement,
    acknowledgement::AllowedAcknowledgements,
    group_config,
    partition::RecordLimits,
    session::{SessionMember, ShareFetchPlan, ShareSessionError, TopicIdPartition},
};
use host::request::{
    Context, Error,
    quotas::{QuotaUsage, Throttling, throttle_time},
};
use kafka_protocol::messages::{ShareFetchRequest, share_fetch_request::FetchTopic};
use protocol::{
    error::ErrorCode,
    fetch::Records,
    request::RequestHeader,
    response::EncodedResponse,
    schema::EncodeError,
    share_fetch::{
        AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
        ShareFetchableTopicResponse,
    },
};
use replication::{
    partition::{Error as PartitionError, FetchIsolation},
    watermark::Waiter,
};
use security::acl::{Operation, access::NotAuthorized};
use storage::log::LogSlice;

use super::{
    common::{
        leader_hints,
        response::{Frame, Response},
    },
    share_group_heartbeat::{is_member_id, is_served},
};
use crate::broker::Broker;

/// The first version with exact limits and renewals.
const RENEWALS: i16 = 2;

/// The `ShareAcquireMode` in which the limit on records is exact.
const STRICT: i8 = 1;

/// A response, with the ranges of files that its records refer to.
#[derive(Default)]
pub(crate) struct AcquiredResponse {
    response: ShareFetchResponse,
    slices: Vec<LogSlice>,
    /// Kept from measuring the response for the quotas, unless they changed it.
    encoded: Option<EncodedResponse>,
}

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ShareFetchRequest,
) -> AcquiredResponse {
    let refused = |code: ErrorCode| {
        let mut refused = AcquiredResponse::default();
        refused.response.error_code = code.code();
        refused
    };
    let group_id = req.group_id.as_ref().map(|id| id.as_str());
    let member_id = req.member_id.as_deref();
    let member = match member(broker, ctx, group_id, member_id) {
        Ok(member) => member,
        Err(code) => return refused(code),
    };
    let limits = [req.max_bytes, req.min_bytes, req.max_records, req.max_wait_ms];
    if req.is_renew_ack && limits != [0; 4] {
        return refused(ErrorCode::InvalidRequest);
    }
    let waits = Duration::from_millis(u64::try_from(req.max_wait_ms).unwrap_or(0));
    let deadline = ctx.received_at + waits;
    let plan = match plan(broker, ctx, &member, &req) {
        Ok(plan) => plan,
        Err(refusal) => {
            if refusal == ShareSessionError::Full {
                // The member would otherwise retry at once.
                tokio::time::sleep_until(deadline.into()).await;
            }
            return refused(code_of(refusal));
        }
    };
    let allowed = AllowedAcknowledgements {
        knows_renewals: RENEWALS <= ctx.version,
        has_renewals: req.is_renew_ack,
    };
    let acknowledged = acknowledge(broker, ctx, &member, &req.topics, allowed).await;
    let mut builder = ResponseBuilder::default();
    for (place, outcome) in acknowledged {
        let data = builder.partition(place);
        data.acknowledge_error_code = outcome.err().map_or(0, |err| err.code().code());
    }
    let shares = broker.shares();
    shares.drop_stale(&member.group_id, &plan.added).await;
    if plan.is_last {
        shares.leave(&member, None);
    } else if !req.is_renew_ack && 0 < req.max_records && 0 < req.max_bytes {
        fetch(broker, ctx, &member, &plan, &req, deadline, &mut builder).await;
    }
    let config = group_config(broker, &member.group_id);
    builder.response(broker, ctx, config.record_lock_duration_ms)
}

/// Returns the member that sends the request, if the cluster has share groups and the request identifies one.
pub(super) fn member(
    broker: &Broker,
    ctx: &Context,
    group_id: Option<&str>,
    member_id: Option<&str>,
) -> Result<SessionMember, ErrorCode> {
    if !is_served(broker) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    match (group_id, member_id) {
        (Some(group_id), Some(id)) if is_member_id(id) => {
            ctx.access.group(Operation::READ, group_id)?;
            Ok(SessionMember { group_id: Arc::from(group_id), id: Arc::from(id) })
        }
        _ => Err(ErrorCode::InvalidRequest),
    }
}

fn plan(
    broker: &Broker,
    ctx: &Context,
    member: &SessionMember,
    req: &ShareFetchRequest,
) -> Result<ShareFetchPlan, ShareSessionError> {
    let place = |topic_id, index| TopicIdPartition { topic_id, index };
    let added = req.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| place(topic.topic_id, partition.partition_index))
    });
    let forgotten = req.forgotten_topics_data.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|index| place(topic.topic_id, *index))
    });
    let mut partitions = req.topics.iter().flat_map(|topic| &topic.partitions);
    let acknowledges = partitions.any(|partition| !partition.acknowledgement_batches.is_empty());
    let mut sessions = broker.shares().sessions();
    let from = SocketAddr::new(ctx.peer, ctx.port);
    sessions.fetch(member, from, req.share_session_epoch, added, forgotten, acknowledges)
}

pub(super) fn code_of(refusal: ShareSessionError) -> ErrorCode {
    match refusal {
        ShareSessionError::NotFound => ErrorCode::ShareSessionNotFound,
        ShareSessionError::InvalidEpoch => ErrorCode::InvalidShareSessionEpoch,
        ShareSessionError::Full => ErrorCode::ShareSessionLimitReached,
        ShareSessionError::AcknowledgesFirst => ErrorCode::InvalidRequest,
    }
}

/// Stores all acknowledgements of a request. Returns the outcome for each partition that has some.
pub(super) async fn acknowledge(
    broker: &Arc<Broker>,
    ctx: &Context,
    member: &SessionMember,
    topics: &[FetchTopic],
    allowed: AllowedAcknowledgements,
) -> Vec<(TopicIdPartition, Result<(), Error>)> {
    let config = group_config(broker, &member.group_id);
    let mut storing = Vec::new();
    for topic in topics {
        for partition in &topic.partitions {
            if partition.acknowledgement_batches.is_empty() {
                continue;
            }
            let place =
                TopicIdPartition { topic_id: topic.topic_id, index: partition.partition_index };
            let acknowledgements =
                acknowledgement::read(&partition.acknowledgement_batches, allowed);
            let acknowledgements =
                acknowledgements.map_err(|_| Error::Share(ErrorCode::InvalidRequest));
            let stored = acknowledgements.and_then(|acknowledgements| {
                if allowed.has_renewals && !config.renew_acknowledge_enable {
                    return Err(Error::Share(ErrorCode::InvalidRecordState));
                }
                let share = known(broker, ctx, member, place)?;
                Ok(share.acknowledge(broker.shares(), &member.id, &acknowledgements))
            });
            storing.push((place, stored));
        }
    }
    // All writes have begun by now, so the waits overlap.
    let mut done = Vec::with_capacity(storing.len());
    for (place, stored) in storing {
        let outcome = match stored {
            Ok(stored) => stored.await.map_err(Error::Share),
            Err(err) => Err(err),
        };
        done.push((place, outcome));
    }
    done
}

/// Checks that the member may read the topic. An unknown topic passes, and fails in the look-up that follows.
fn allow(broker: &Broker, ctx: &Context, place: TopicIdPartition) -> Result<(), NotAuthorized> {
    match broker.partitions().topic_by_id(place.topic_id) {
        Some(topic) => ctx.access.topic(Operation::READ, topic.name()),
        None => Ok(()),
    }
}

/// Returns the group's share partition, if this broker leads the partition.
fn known(
    broker: &Broker,
    ctx: &Context,
    member: &SessionMember,
    place: TopicIdPartition,
) -> Result<Arc<OpenShare>, Error> {
    allow(broker, ctx, place)?;
    let topic = broker.partitions().topic_by_id(place.topic_id);
    let partition = topic.ok_or(Error::UnknownTopicId)?.get(place.index)?;
    partition.check_epoch(-1)?;
    let share = broker.shares().known(&member.group_id, place);
    share.ok_or(Error::UnknownTopicOrPartition)
}

/// Waits until there are records for the member, and acquires them.
async fn fetch(
    broker: &Arc<Broker>,
    ctx: &Context,
    member: &SessionMember,
    plan: &ShareFetchPlan,
    req: &ShareFetchRequest,
    deadline: Instant,
    builder: &mut ResponseBuilder,
) {
    let isolation = if group_config(broker, &member.group_id).is_read_committed {
        FetchIsolation::ReadCommitted
    } else {
        FetchIsolation::ReadUncommitted
    };
    let max_bytes = usize::try_from(req.max_bytes).unwrap_or(0);
    let response_max_bytes = max_bytes.min(broker.config().fetch_max_bytes);
    let max_bytes = response_max_bytes / plan.partitions.len().max(1);
    let min_bytes = usize::try_from(req.min_bytes).unwrap_or(0).min(max_bytes);
    let shares = plan.partitions.iter();
    let open = |place: &TopicIdPartition| {
        allow(broker, ctx, *place)?;
        broker.shares().open(&member.group_id, *place)
    };
    let mut shares: Vec<(TopicIdPartition, Result<Arc<OpenShare>, Error>)> =
        shares.map(|place| (*place, open(place))).collect();
    let waiter = Arc::new(Waiter::default());
    let listening: Vec<_> = shares
        .iter()
        .filter_map(|(_, share)| Some(share.as_ref().ok()?.listen(isolation, &waiter)))
        .collect();
    let mut served_first = None;
    let mut is_last = deadline <= Instant::now();
    loop {
        let mut left = i64::from(req.max_records);
        let mut is_enough = is_last;
        for (place, share) in &mut shares {
            let Ok(known) = share else {
                is_enough |= !broker.shares().sessions().has_failed(member, *place);
                continue;
            };
            if left <= 0 {
                break;
            }
            let limits = DeliveryLimits {
                min_bytes: if is_last { 0 } else { min_bytes },
                max_bytes,
                room_bytes: match builder.records_size {
                    0 => usize::MAX,
                    size => response_max_bytes.saturating_sub(size),
                },
                wanted: RecordLimits {
                    records_max: left,
                    is_strict: req.share_acquire_mode == STRICT,
                    batch_size: i64::from(req.batch_size.max(1)),
                    has_others: served_first.is_some(),
                },
            };
            match known.take(broker.shares(), &member.id, limits).await {
                Ok(None) => (),
                Ok(Some(delivery)) => {
                    let counts = delivery.acquired.iter().map(|it| it.range.count());
                    left = if delivery.is_alone || !plan.added.is_empty() {
                        0
                    } else {
                        left - counts.sum::<i64>()
                    };
                    is_enough = true;
                    served_first.get_or_insert(*place);
                    builder.add_delivery(*place, delivery);
                }
                Err(err) => {
                    is_enough |= !broker.shares().sessions().has_failed(member, *place);
                    *share = Err(err);
                }
            }
        }
        if is_enough {
            break;
        }
        let woken = tokio::time::timeout_at(deadline.into(), waiter.woken()).await;
        is_last = woken.is_err();
    }
    drop(listening);
    let mut sessions = broker.shares().sessions();
    if let Some(place) = served_first {
        sessions.served_first(member, place);
    }
    for (place, share) in shares {
        let is_new = plan.added.binary_search(&place).is_ok();
        if sessions.note(member, place, share.is_err()) || is_new {
            let data = builder.partition(place);
            if let Err(err) = share {
                data.error_code = err.read_code().code();
                data.current_leader = leader(&err).unwrap_or(NO_HINT);
            }
        }
    }
}

/// The field's default names broker 0. franz-go would fetch the partition from there until its leader changes.
pub(super) const NO_HINT: LeaderIdAndEpoch = LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 };

/// Returns the current leader, if the error says that another broker leads.
pub(super) fn leader(err: &Error) -> Option<LeaderIdAndEpoch> {
    match err {
        Error::Partition(PartitionError::NotLeader { leader, epoch }) => {
            Some(LeaderIdAndEpoch { leader_id: *leader, leader_epoch: *epoch })
        }
        _ => None,
    }
}

/// The partitions of a response that is being built.
#[derive(Default)]
struct ResponseBuilder {
    partitions: BTreeMap<TopicIdPartition, PartitionData>,
    /// Bytes of records in all partitions.
    records_size: usize,
    slices: Vec<LogSlice>,
}

impl ResponseBuilder {
    fn partition(&mut self, place: TopicIdPartition) -> &mut PartitionData {
        self.partitions.entry(place).or_insert_with(|| PartitionData {
            partition_index: place.index,
            ..PartitionData::default()
        })
    }

    fn add_delivery(&mut self, place: TopicIdPartition, delivery: DeliveredRecords) {
        let records = match delivery.records {
            BatchContent::Copied(bytes) => Records::Bytes(bytes),
            BatchContent::InFile(slice) => {
                let index = self.slices.len();
                let size = slice.size();
                self.slices.push(slice);
                Records::File { index, size }
            }
        };
        self.records_size += records.size();
        let data = self.partition(place);
        data.records = records;
        let acquired = delivery.acquired.iter().map(|one| AcquiredRecords {
            first_offset: one.range.first,
            last_offset: one.range.last,
            delivery_count: one.delivery_count,
        });
        data.acquired_records = acquired.collect();
    }

    fn response(self, broker: &Broker, ctx: &Context, lock_ms: i32) -> AcquiredResponse {
        let partitions = self.partitions.values();
        let leaders = partitions.filter(|it| it.error_code != 0);
        let leaders = leaders.map(|it| it.current_leader.leader_id);
        let node_endpoints = leader_hints::endpoints(broker, &ctx.listener, leaders, endpoint);
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        for (place, data) in self.partitions {
            count_bytes_out(broker, place, data.records.size());
            match responses.last_mut() {
                Some(topic) if topic.topic_id == place.topic_id => topic.partitions.push(data),
                _ => responses.push(ShareFetchableTopicResponse {
                    topic_id: place.topic_id,
                    partitions: vec![data],
                }),
            }
        }
        let response = ShareFetchResponse {
            acquisition_lock_timeout_ms: lock_ms,
            responses,
            node_endpoints,
            ..ShareFetchResponse::default()
        };
        AcquiredResponse { response, slices: self.slices, encoded: None }
    }
}

fn count_bytes_out(broker: &Broker, place: TopicIdPartition, size: usize) {
    if 0 < size
        && let Some(topic) = broker.partitions().topic_by_id(place.topic_id)
    {
        broker.metrics().count(topic.name(), |counts| {
            counts.bytes_out.fetch_add(size as u64, Relaxed);
        });
    }
}

impl ErrorFields for AcquiredResponse {
    fn each_error<'a>(&'a self, each: &mut dyn FnMut(ErrorCode, NamedResource<'a>)) {
        self.response.each_error(each);
    }
}

impl Response for AcquiredResponse {
    fn error_codes(&self, each: &mut dyn FnMut(i16)) {
        each(self.response.error_code);
    }

    /// Unlike those of a Fetch, the records are never withheld: the member holds their locks already.
    fn throttle(&mut self, header: &RequestHeader, usage: &Arc<QuotaUsage>) -> Option<Throttling> {
        let encoded = self.response.to_frame(header).ok();
        let throttling =
            usage.charge_sent_records(encoded.as_ref().map_or(0, EncodedResponse::size));
        self.response.throttle_time_ms = throttle_time::in_ms(throttling.throttle_time);
        self.encoded = encoded.filter(|_| self.response.throttle_time_ms == 0);
        Some(throttling)
    }

    fn into_frame(self, header: &RequestHeader) -> Result<Frame, EncodeError> {
        let encoded = self.encoded.map_or_else(|| self.response.to_frame(header), Ok)?;
        Ok((encoded, self.slices))
    }
}

fn endpoint(
    broker: &cluster::RegisteredBroker,
    endpoint: &cluster::ListenerEndpoint,
) -> NodeEndpoint {
    NodeEndpoint {
        node_id: broker.id,
        host: endpoint.host.clone().into(),
        port: endpoint.port.into(),
        rack: broker.rack.clone().map(Into::into),
    }
}

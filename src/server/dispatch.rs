//! Which handler answers which request: the one table.
//!
//! Decoding, versions, encoding and ordering are done around the handlers; a handler takes a typed
//! body and returns one. A key that is not here is not in `protocol::versions` either, and so never
//! arrives.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::{
    FetchRequest, ProduceRequest, RequestKind as Req, ResponseKind as Res,
};
use protocol::{
    ApiKey,
    error::ErrorCode,
    messages::{ApiVersionsRequest, DescribeLogDirsResponse, TxnOffsetCommitResponse},
    request::{Body, Header, Request},
    response::{self, Encoded},
    schema::EncodeError,
    versions,
};
use replication::metadata::Way;
use storage::log::Slice;

use super::{outbox::Pending, refusal};
use crate::{
    api::{
        self,
        fetch::{self, Fetched},
        produce::{self, Outcome, Produced},
    },
    broker::{BACKOFF, Broker, PATIENCE},
    metrics::codes,
    request::{
        Context, Role,
        quotas::{Bill, Receipt, throttle_time},
    },
};

/// What goes to the socket.
pub(crate) enum Reply {
    /// Nothing: a Produce with `acks=0`.
    None,
    Bytes(Bytes),
    /// An answer with holes, each filled from one of the slices.
    Files(Encoded, Vec<Slice>),
    /// No answer: the connection ends, for this reason.
    Close(String),
    /// An answer that its client pays for, while there are quotas.
    Charged(Box<Reply>, Receipt),
}

impl Reply {
    /// Bytes that go to the socket.
    pub(super) fn size(&self) -> usize {
        match self {
            Reply::None | Reply::Close(_) => 0,
            Reply::Charged(reply, _) => reply.size(),
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Files(encoded, _) => {
                encoded.head.len() + encoded.holes.iter().map(|hole| hole.size).sum::<usize>()
            }
        }
    }

    fn charged(self, receipt: Option<Receipt>) -> Reply {
        match receipt {
            None => self,
            Some(receipt) => Reply::Charged(Box::new(self), receipt),
        }
    }
}

/// How a request is answered.
pub(crate) enum Answer {
    Ready(Reply),
    /// Not ready, and the connection serves nothing else before it is.
    InOrder(Pending),
    /// Not ready, but what had to happen in order has happened: the next request may be served.
    Later(Pending),
}

pub(crate) fn dispatch(broker: &Arc<Broker>, ctx: Context, request: Request) -> Answer {
    let Request { header, body } = request;
    match body {
        Body::Codec(Req::Produce(req)) => produced(broker, &ctx, header, req),
        Body::Codec(Req::Fetch(req)) if ctx.role == Role::Broker => {
            fetched(broker, &ctx, header, req)
        }
        Body::ApiVersions(req) => {
            let response = api::api_versions::handle(broker, &ctx, req);
            let bill = ctx.bill.as_ref();
            Answer::Ready(encode(broker, &header, bill, Res::ApiVersions(response)))
        }
        Body::WriteTxnMarkers(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let response = api::write_txn_markers::handle(&broker, &ctx, req).await;
                // Only brokers ask for this.
                encode(&broker, &header, None, Res::WriteTxnMarkers(response))
            }))
        }
        Body::TxnOffsetCommit(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let mut response = api::txn_offset_commit::handle(&broker, &ctx, req).await;
                let receipt = ctx.bill.as_ref().map(Bill::served);
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                encode_txn_offset_commit(&broker, &header, &response).charged(receipt)
            }))
        }
        Body::ShareFetch(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let (mut response, slices) = api::share_fetch::handle(&broker, &ctx, req).await;
                let mut encoded = response.encode(&header);
                // The records are the member's already.
                let size = encoded.as_ref().map_or(0, Encoded::size);
                let receipt = ctx.bill.as_ref().map(|bill| bill.shared(size));
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                if response.throttle_time_ms != 0 {
                    encoded = response.encode(&header);
                }
                own_with_files(&broker, &header, response.error_code, encoded, slices)
                    .charged(receipt)
            }))
        }
        Body::ShareAcknowledge(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let mut response = api::share_acknowledge::handle(&broker, &ctx, req).await;
                let receipt = ctx.bill.as_ref().map(Bill::served);
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                let encoded = response.encode(&header);
                own(&broker, &header, response.error_code, encoded).charged(receipt)
            }))
        }
        Body::StreamsGroupHeartbeat(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let mut response = api::streams_group_heartbeat::handle(&broker, &ctx, req).await;
                let receipt = ctx.bill.as_ref().map(Bill::served);
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                let encoded = response.encode(&header);
                own(&broker, &header, response.error_code, encoded).charged(receipt)
            }))
        }
        Body::StreamsGroupDescribe(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let mut response = api::streams_group_describe::handle(&broker, &ctx, req).await;
                let receipt = ctx.bill.as_ref().map(Bill::served);
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                let failed = response.groups.iter().find(|group| group.error_code != 0);
                let code = failed.map_or(0, |group| group.error_code);
                own(&broker, &header, code, response.encode(&header)).charged(receipt)
            }))
        }
        Body::StreamsGroupTopologyDescriptionUpdate(_) => {
            let response = api::streams_group_topology_description_update::handle();
            let encoded = response.encode(&header);
            Answer::Ready(own(broker, &header, response.error_code, encoded))
        }
        Body::WriteShareGroupState(req) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let response = api::write_share_group_state::handle(&broker, &ctx, req).await;
                encode(&broker, &header, None, Res::WriteShareGroupState(response))
            }))
        }
        Body::Codec(Req::DescribeShareGroupOffsets(req)) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let mut response =
                    api::describe_share_group_offsets::handle(&broker, &ctx, req).await;
                let receipt = ctx.bill.as_ref().map(Bill::served);
                response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
                own(&broker, &header, 0, response.encode(&header)).charged(receipt)
            }))
        }
        Body::Codec(Req::ReadShareGroupStateSummary(req)) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let response =
                    api::read_share_group_state_summary::handle(&broker, &ctx, req).await;
                own(&broker, &header, 0, response.encode(&header))
            }))
        }
        Body::Codec(Req::DescribeLogDirs(req)) => {
            let mut response = api::describe_log_dirs::handle(broker, &ctx, req);
            let receipt = ctx.bill.as_ref().map(Bill::served);
            response.throttle_time_ms = throttle_time_ms(receipt.as_ref());
            Answer::Ready(encode_log_dirs(broker, &header, &response).charged(receipt))
        }
        Body::Codec(body) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let answer = others(&broker, &ctx, body).await;
                reply(&broker, &ctx, &header, answer)
            }))
        }
    }
}

/// Answers ApiVersions of a client that has not logged in. It cannot be asked yet whether it means this broker.
pub(super) fn versions(
    broker: &Broker,
    ctx: &Context,
    header: &Header,
    asked: ApiVersionsRequest,
) -> Option<Bytes> {
    let ctx = Context {
        version: header.version,
        client_id: header.client_id.clone(),
        ..ctx.clone()
    };
    let asked = ApiVersionsRequest {
        cluster_id: None,
        node_id: ApiVersionsRequest::default().node_id,
        ..asked
    };
    let response = api::api_versions::handle(broker, &ctx, asked);
    match encode(broker, header, None, Res::ApiVersions(response)) {
        Reply::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// Does the active controller answer this, and not the broker that is asked? Levels of loggers are each broker's own.
pub(crate) fn is_for_controllers(request: &Request) -> bool {
    const BROKER_LOGGER: i8 = 8;
    match &request.body {
        Body::Codec(Req::IncrementalAlterConfigs(req)) => {
            let mut resources = req.resources.iter();
            resources.all(|resource| resource.resource_type != BROKER_LOGGER)
        }
        _ => versions::PASSED_ON.contains(&request.header.api_key),
    }
}

/// Does this broker refuse what [`is_for_controllers`], for a reason that controllers cannot see?
pub(super) fn is_refused_here(broker: &Broker, ctx: &Context, request: &Request) -> bool {
    match &request.body {
        Body::Codec(Req::AlterConfigs(req)) => {
            let mut changes = req.resources.iter().map(api::alter_configs::change);
            changes.any(|change| change.is_refused_here(broker, ctx))
        }
        Body::Codec(Req::IncrementalAlterConfigs(req)) => {
            let mut changes = req
                .resources
                .iter()
                .map(api::incremental_alter_configs::change);
            changes.any(|change| change.is_refused_here(broker, ctx))
        }
        _ => api::tokens::is_refused(ctx, request.header.api_key),
    }
}

/// How long another controller may take beyond the time of a request, which it keeps itself.
const GRACE: Duration = Duration::from_secs(1);

/// Has the active controller answer a client's request: this node's own while it is active, else another one, which gets the
/// request as it came. If none answers in the time that the request gives, everything that was asked for is refused.
pub(super) fn ask_controllers(
    broker: &Arc<Broker>,
    ctx: Context,
    request: Request,
    frame: Bytes,
) -> Answer {
    let broker = Arc::clone(broker);
    Answer::InOrder(Box::pin(async move {
        let link = broker.link();
        let deadline = ctx.received_at + time_of(&request).min(PATIENCE);
        loop {
            let reply = match link.way(deadline).await {
                Ok(Way::Here) => decide(&broker, &ctx, request.clone()).await,
                Ok(there) => {
                    let answer = link.forward(&there, frame.clone(), &ctx);
                    let answer = tokio::time::timeout_at((deadline + GRACE).into(), answer);
                    let answer = answer.await.unwrap_or_default();
                    answer.map(|answer| match answer {
                        Ok(answer) => passed_back(&ctx, &request.header, answer),
                        Err(why) => Reply::Close(why),
                    })
                }
                Err(_) => {
                    let (header, answer) = answer_here(&broker, &ctx, request).await;
                    return reply(&broker, &ctx, &header, answer);
                }
            };
            match reply {
                Some(reply) => return reply,
                None => tokio::time::sleep(BACKOFF).await,
            }
        }
    }))
}

/// The answer of this node's controller to what [`is_for_controllers`]. `None` if another one is active.
pub(crate) async fn decide(broker: &Arc<Broker>, ctx: &Context, request: Request) -> Option<Reply> {
    let (header, answer) = answer_here(broker, ctx, request).await;
    let mut is_elsewhere = false;
    if let Some(answer) = &answer {
        codes::each(answer, &mut |code| {
            is_elsewhere |= code == ErrorCode::NotController.code()
                || (code == ErrorCode::NotLeaderOrFollower.code()
                    && header.api_key == ApiKey::DescribeQuorum);
        });
    }
    (broker.link().is_alone() || !is_elsewhere).then(|| reply(broker, ctx, &header, answer))
}

async fn answer_here(
    broker: &Arc<Broker>,
    ctx: &Context,
    Request { header, body }: Request,
) -> (Header, Option<Res>) {
    let answer = match body {
        Body::Codec(body) => others(broker, ctx, body).await,
        _ => None,
    };
    (header, answer)
}

fn reply(broker: &Broker, ctx: &Context, header: &Header, answer: Option<Res>) -> Reply {
    match answer {
        Some(answer) => encode(broker, header, ctx.bill.as_ref(), answer),
        None => Reply::Close(format!("{:?} has no handler", header.api_key)),
    }
}

/// How long the client gives the controllers.
fn time_of(request: &Request) -> Duration {
    let Body::Codec(body) = &request.body else {
        return PATIENCE;
    };
    let timeout_ms = match body {
        Req::CreateTopics(req) => req.timeout_ms,
        Req::DeleteTopics(req) => req.timeout_ms,
        Req::CreatePartitions(req) => req.timeout_ms,
        Req::ElectLeaders(req) => req.timeout_ms,
        Req::AlterPartitionReassignments(req) => req.timeout_ms,
        Req::ListPartitionReassignments(req) => req.timeout_ms,
        Req::UpdateFeatures(req) => req.timeout_ms,
        _ => return PATIENCE,
    };
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0))
}

/// The answer of a controller in another process, as it came. Its client waits as long as it says.
fn passed_back(ctx: &Context, header: &Header, answer: Bytes) -> Reply {
    let receipt = ctx.bill.as_ref().map(|bill| {
        let told = throttle_time::of_controller(header.api_key, header.version, &answer);
        let receipt = bill.served();
        Receipt {
            pause: receipt.pause.max(told),
            ..receipt
        }
    });
    Reply::Bytes(answer).charged(receipt)
}

fn produced(broker: &Arc<Broker>, ctx: &Context, header: Header, req: ProduceRequest) -> Answer {
    let bill = ctx.bill.clone();
    match produce::start(broker, ctx, req) {
        Produced::Done(outcome) => Answer::Ready(finished(broker, &header, bill.as_ref(), outcome)),
        Produced::Preparing(preparing) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(async move {
                let outcome = preparing.answer(&broker).await;
                finished(&broker, &header, bill.as_ref(), outcome)
            }))
        }
        Produced::Waiting(waiting) => {
            let broker = Arc::clone(broker);
            // The records are in the log, whether or not the client waits for its answer.
            let receipt = bill.map(|bill| bill.produced(true));
            let throttle_time_ms = throttle_time_ms(receipt.as_ref());
            let pending = Box::pin(async move {
                let mut response = waiting.answer(&broker).await;
                response.throttle_time_ms = throttle_time_ms;
                encode(&broker, &header, None, Res::Produce(response)).charged(receipt)
            });
            match throttle_time_ms {
                0 => Answer::Later(pending),
                _ => Answer::InOrder(pending),
            }
        }
    }
}

fn finished(broker: &Broker, header: &Header, bill: Option<&Arc<Bill>>, outcome: Outcome) -> Reply {
    match outcome {
        Outcome::Answer(response) => encode(broker, header, bill, Res::Produce(response)),
        Outcome::Silence => Reply::None.charged(bill.map(|bill| bill.produced(false))),
        Outcome::Close(reason) => Reply::Close(reason),
    }
}

fn fetched(broker: &Arc<Broker>, ctx: &Context, header: Header, req: FetchRequest) -> Answer {
    let is_follower = fetch::is_from_follower(ctx.version, &req);
    let encode = move |broker: &Broker, answer: fetch::Answer| {
        let api = match is_follower {
            true => Some(broker.metrics().follower_fetches()),
            false => broker.metrics().api(ApiKey::Fetch),
        };
        if let Some(api) = api {
            api.answered_with_fetch(&answer.response);
        }
        encode_files(&header, answer)
    };
    match fetch::start(broker, ctx, req) {
        Fetched::Ready(answer) => Answer::Ready(encode(broker, answer)),
        Fetched::Waiting(waiting) => {
            let broker = Arc::clone(broker);
            Answer::InOrder(Box::pin(
                async move { encode(&broker, waiting.wait().await) },
            ))
        }
    }
}

fn encode(broker: &Broker, header: &Header, bill: Option<&Arc<Bill>>, mut body: Res) -> Reply {
    let api = match header.api_key {
        // Of the metadata log, which only nodes fetch.
        ApiKey::Fetch => Some(broker.metrics().follower_fetches()),
        key => broker.metrics().api(key),
    };
    if let Some(api) = api {
        api.answered_with(&body);
    }
    let receipt = bill.map(|bill| {
        let receipt = match header.api_key {
            ApiKey::Produce => bill.produced(true),
            _ => bill.served(),
        };
        Receipt {
            pause: throttle_time::raise(&mut body, receipt.pause),
            ..receipt
        }
    });
    match response::encode(header, &body) {
        Ok(bytes) => Reply::Bytes(bytes).charged(receipt),
        Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
    }
}

/// An answer that has a table of its own, and the code of the whole.
fn own(
    broker: &Broker,
    header: &Header,
    code: i16,
    encoded: Result<Encoded, EncodeError>,
) -> Reply {
    own_with_files(broker, header, code, encoded, Vec::new())
}

/// The same for an answer whose holes are filled from `slices`.
fn own_with_files(
    broker: &Broker,
    header: &Header,
    code: i16,
    encoded: Result<Encoded, EncodeError>,
    slices: Vec<Slice>,
) -> Reply {
    if let Some(api) = broker.metrics().api(header.api_key) {
        api.answered(code, 1);
    }
    match encoded {
        Ok(encoded) => Reply::Files(encoded, slices),
        Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
    }
}

fn throttle_time_ms(receipt: Option<&Receipt>) -> i32 {
    receipt.map_or(0, |receipt| throttle_time::in_ms(receipt.pause))
}

fn encode_txn_offset_commit(
    broker: &Broker,
    header: &Header,
    body: &TxnOffsetCommitResponse,
) -> Reply {
    if let Some(api) = broker.metrics().api(header.api_key) {
        let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.for_each(|partition| api.answered(partition.error_code, 1));
    }
    match response::encode_txn_offset_commit(header, body) {
        Ok(bytes) => Reply::Bytes(bytes),
        Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
    }
}

fn encode_log_dirs(broker: &Broker, header: &Header, body: &DescribeLogDirsResponse) -> Reply {
    if let Some(api) = broker.metrics().api(header.api_key) {
        api.answered(body.error_code, 1);
    }
    match response::encode_log_dirs(header, body) {
        Ok(bytes) => Reply::Bytes(bytes),
        Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
    }
}

fn encode_files(header: &Header, answer: fetch::Answer) -> Reply {
    match response::encode_fetch(header, &answer.response) {
        Ok(encoded) => Reply::Files(encoded, answer.slices).charged(answer.receipt),
        Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
    }
}

/// Every request that is not among those in [`dispatch`], one line each.
async fn others(broker: &Arc<Broker>, ctx: &Context, body: Req) -> Option<Res> {
    use api::*;
    Some(match body {
        Req::ListOffsets(req) => Res::ListOffsets(list_offsets::handle(broker, ctx, req).await),
        Req::Metadata(req) => Res::Metadata(metadata::handle(broker, ctx, req).await),
        Req::OffsetCommit(req) => Res::OffsetCommit(offset_commit::handle(broker, ctx, req).await),
        Req::OffsetFetch(req) => Res::OffsetFetch(offset_fetch::handle(broker, ctx, req).await),
        Req::FindCoordinator(req) => {
            Res::FindCoordinator(find_coordinator::handle(broker, ctx, req).await)
        }
        Req::JoinGroup(req) => Res::JoinGroup(join_group::handle(broker, ctx, req).await),
        Req::Heartbeat(req) => Res::Heartbeat(heartbeat::handle(broker, ctx, req).await),
        Req::LeaveGroup(req) => Res::LeaveGroup(leave_group::handle(broker, ctx, req).await),
        Req::SyncGroup(req) => Res::SyncGroup(sync_group::handle(broker, ctx, req).await),
        Req::DescribeGroups(req) => {
            Res::DescribeGroups(describe_groups::handle(broker, ctx, req).await)
        }
        Req::ListGroups(req) => Res::ListGroups(list_groups::handle(broker, ctx, req).await),
        Req::CreateTopics(req) => Res::CreateTopics(create_topics::handle(broker, ctx, req).await),
        Req::DeleteTopics(req) => Res::DeleteTopics(delete_topics::handle(broker, ctx, req).await),
        Req::DeleteRecords(req) => {
            Res::DeleteRecords(delete_records::handle(broker, ctx, req).await)
        }
        Req::InitProducerId(req) => {
            Res::InitProducerId(init_producer_id::handle(broker, ctx, req).await)
        }
        Req::AddPartitionsToTxn(req) => {
            Res::AddPartitionsToTxn(add_partitions_to_txn::handle(broker, ctx, req).await)
        }
        Req::AddOffsetsToTxn(req) => {
            Res::AddOffsetsToTxn(add_offsets_to_txn::handle(broker, ctx, req).await)
        }
        Req::EndTxn(req) => Res::EndTxn(end_txn::handle(broker, ctx, req).await),
        Req::OffsetForLeaderEpoch(req) => {
            Res::OffsetForLeaderEpoch(offset_for_leader_epoch::handle(broker, ctx, req))
        }
        Req::DescribeAcls(req) => Res::DescribeAcls(describe_acls::handle(broker, ctx, req)),
        Req::CreateAcls(req) => Res::CreateAcls(create_acls::handle(broker, ctx, req).await),
        Req::DeleteAcls(req) => Res::DeleteAcls(delete_acls::handle(broker, ctx, req).await),
        Req::DescribeConfigs(req) => {
            Res::DescribeConfigs(describe_configs::handle(broker, ctx, req).await)
        }
        Req::AlterConfigs(req) => Res::AlterConfigs(alter_configs::handle(broker, ctx, req).await),
        Req::AlterReplicaLogDirs(req) => {
            Res::AlterReplicaLogDirs(alter_replica_log_dirs::handle(broker, ctx, req))
        }
        Req::CreatePartitions(req) => {
            Res::CreatePartitions(create_partitions::handle(broker, ctx, req).await)
        }
        Req::DeleteGroups(req) => Res::DeleteGroups(delete_groups::handle(broker, ctx, req).await),
        Req::AlterPartitionReassignments(req) => Res::AlterPartitionReassignments(
            alter_partition_reassignments::handle(broker, ctx, req).await,
        ),
        Req::ElectLeaders(req) => Res::ElectLeaders(elect_leaders::handle(broker, ctx, req).await),
        Req::IncrementalAlterConfigs(req) => {
            Res::IncrementalAlterConfigs(incremental_alter_configs::handle(broker, ctx, req).await)
        }
        Req::ListPartitionReassignments(req) => {
            Res::ListPartitionReassignments(list_partition_reassignments::handle(broker, ctx, req))
        }
        Req::OffsetDelete(req) => Res::OffsetDelete(offset_delete::handle(broker, ctx, req).await),
        Req::DescribeClientQuotas(req) => {
            Res::DescribeClientQuotas(describe_client_quotas::handle(broker, ctx, req))
        }
        Req::AlterClientQuotas(req) => {
            Res::AlterClientQuotas(alter_client_quotas::handle(broker, ctx, req).await)
        }
        Req::DescribeQuorum(req) => {
            Res::DescribeQuorum(describe_quorum::handle(broker, ctx, req).await)
        }
        Req::UpdateFeatures(req) => {
            Res::UpdateFeatures(update_features::handle(broker, ctx, req).await)
        }
        Req::DescribeCluster(req) => {
            Res::DescribeCluster(describe_cluster::handle(broker, ctx, req))
        }
        Req::DescribeProducers(req) => {
            Res::DescribeProducers(describe_producers::handle(broker, ctx, req))
        }
        Req::UnregisterBroker(req) => {
            Res::UnregisterBroker(unregister_broker::handle(broker, ctx, req).await)
        }
        Req::DescribeTransactions(req) => {
            Res::DescribeTransactions(describe_transactions::handle(broker, ctx, req).await)
        }
        Req::ListTransactions(req) => {
            Res::ListTransactions(list_transactions::handle(broker, ctx, req).await)
        }
        Req::ConsumerGroupHeartbeat(req) => {
            Res::ConsumerGroupHeartbeat(consumer_group_heartbeat::handle(broker, ctx, req).await)
        }
        Req::ShareGroupHeartbeat(req) => {
            Res::ShareGroupHeartbeat(share_group_heartbeat::handle(broker, ctx, req).await)
        }
        Req::ShareGroupDescribe(req) => {
            Res::ShareGroupDescribe(share_group_describe::handle(broker, ctx, req).await)
        }
        Req::InitializeShareGroupState(req) => Res::InitializeShareGroupState(
            initialize_share_group_state::handle(broker, ctx, req).await,
        ),
        Req::ReadShareGroupState(req) => {
            Res::ReadShareGroupState(read_share_group_state::handle(broker, ctx, req).await)
        }
        Req::AlterShareGroupOffsets(req) => {
            Res::AlterShareGroupOffsets(alter_share_group_offsets::handle(broker, ctx, req).await)
        }
        Req::DeleteShareGroupOffsets(req) => {
            Res::DeleteShareGroupOffsets(delete_share_group_offsets::handle(broker, ctx, req).await)
        }
        Req::DeleteShareGroupState(req) => {
            Res::DeleteShareGroupState(delete_share_group_state::handle(broker, ctx, req).await)
        }
        Req::ConsumerGroupDescribe(req) => {
            Res::ConsumerGroupDescribe(consumer_group_describe::handle(broker, ctx, req).await)
        }
        Req::ListConfigResources(req) => {
            Res::ListConfigResources(list_config_resources::handle(broker, ctx, req))
        }
        Req::CreateDelegationToken(req) => {
            Res::CreateDelegationToken(create_delegation_token::handle(broker, ctx, req).await)
        }
        Req::RenewDelegationToken(req) => {
            Res::RenewDelegationToken(renew_delegation_token::handle(broker, ctx, req).await)
        }
        Req::ExpireDelegationToken(req) => {
            Res::ExpireDelegationToken(expire_delegation_token::handle(broker, ctx, req).await)
        }
        Req::DescribeDelegationToken(req) => {
            Res::DescribeDelegationToken(describe_delegation_token::handle(broker, ctx, req))
        }
        Req::SaslHandshake(req) => Res::SaslHandshake(sasl_handshake::handle(req)),
        Req::SaslAuthenticate(req) => Res::SaslAuthenticate(sasl_authenticate::handle(req)),
        Req::DescribeUserScramCredentials(req) => Res::DescribeUserScramCredentials(
            describe_user_scram_credentials::handle(broker, ctx, req),
        ),
        Req::AlterUserScramCredentials(req) => Res::AlterUserScramCredentials(
            alter_user_scram_credentials::handle(broker, ctx, req).await,
        ),
        Req::DescribeTopicPartitions(req) => {
            Res::DescribeTopicPartitions(describe_topic_partitions::handle(broker, ctx, req))
        }
        other => return of_brokers(broker, ctx, other).await,
    })
}

/// What brokers ask of the active controller. One that is not active says so.
async fn of_brokers(broker: &Arc<Broker>, ctx: &Context, body: Req) -> Option<Res> {
    use api::*;
    let controller = broker.link().own()?;
    if let Err(forbidden) = broker.admit_node(ctx) {
        return refusal::of_all(&body, forbidden.into());
    }
    Some(match body {
        Req::Fetch(req) => Res::Fetch(fetch_metadata::handle(controller, ctx, req).await),
        Req::FetchSnapshot(req) => Res::FetchSnapshot(fetch_snapshot::handle(controller, req)),
        Req::BrokerRegistration(req) => {
            Res::BrokerRegistration(broker_registration::handle(controller, req).await)
        }
        Req::BrokerHeartbeat(req) => {
            Res::BrokerHeartbeat(broker_heartbeat::handle(controller, req).await)
        }
        Req::AlterPartition(req) => {
            Res::AlterPartition(alter_partition::handle(controller, req).await)
        }
        Req::AllocateProducerIds(req) => {
            Res::AllocateProducerIds(allocate_producer_ids::handle(controller, req).await)
        }
        Req::AssignReplicasToDirs(req) => {
            Res::AssignReplicasToDirs(assign_replicas_to_dirs::handle(controller, req).await)
        }
        Req::Envelope(req) => Res::Envelope(envelope::handle(broker, ctx, req).await),
        _ => return None,
    })
}

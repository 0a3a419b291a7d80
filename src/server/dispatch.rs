//! The table that gives each request its handler.
//!
//! A handler takes a typed body and returns a [`Response`](crate::api::common::response::Response). Decoding, version checks, quotas,
//! metrics, the record of refusals, the audit log, encoding and ordering happen around it. An API without a row is not in
//! `protocol::api::versions` either, so its requests never get here.
//!
//! Only Produce and Fetch bypass the table. Requests that nodes send to a controller are authorized here, once for all of them. sordini's
//! [own calls](own_calls) have a second table, which authorizes them. Every other handler authorizes its own request.

use std::sync::Arc;

use activity::{connection::ConnectionActivity, refusals::RequestInputs};
use bytes::Bytes;
use host::{
    controller::handlers::{
        allocate_producer_ids, alter_partition, assign_replicas_to_dirs, broker_heartbeat,
        broker_registration,
    },
    request::{
        Context, ListenerRole,
        quotas::{QuotaUsage, throttle_time},
    },
};
use kafka_protocol::messages::{
    ApiVersionsRequest, FetchRequest, ProduceRequest, RequestKind as Req,
};
use protocol::{
    api::ApiKey,
    request::{
        DecodedRequest,
        RequestBody::{self, Codec},
        RequestHeader,
    },
};

use super::{
    error_response, forwarding, own_calls, relay,
    reply::{DispatchOutcome, HandlerCall, Reply},
};
use crate::{
    api::{
        common::response::{NodesOnly, error_codes},
        fetch::FetchStage,
        produce::{ProduceOutcome, ProduceStage},
        *,
    },
    broker::{Broker, budget::HeldMemory},
};

/// Starts to serve a request. Produce and Fetch bypass the table, so that they allocate no future unless they have to wait.
///
/// `activity` belongs to the connection that carried the request, if one did, and `held_memory` is that connection's memory.
pub(super) fn dispatch(
    broker: &Arc<Broker>,
    ctx: Context,
    request: DecodedRequest,
    activity: Option<&Arc<ConnectionActivity>>,
    held_memory: HeldMemory,
) -> DispatchOutcome {
    let DecodedRequest { header, body } = request;
    match body {
        Codec(Req::Produce(req)) => produce(broker, &ctx, header, req, activity),
        Codec(Req::Fetch(req)) if ctx.role == ListenerRole::Broker => {
            fetch(broker, &ctx, header, req, activity, held_memory)
        }
        // The connection is closed: clients turn to another broker after a disconnect, but may retry at the same one after an error.
        Codec(Req::Metadata(_) | Req::FindCoordinator(_)) if broker.disks().is_metadata_stale() => {
            let reason = "this broker's metadata is out of date, because a directory hangs";
            DispatchOutcome::Ready(Reply::Close(reason.to_owned()))
        }
        body => handle(HandlerCall::new(broker, ctx, (header, &body), activity), body),
    }
}

/// Defines [`handle`]. Each `in_order` row gets a future of its own, so a request allocates only what its handler needs.
macro_rules! table {
    (
        |$broker:ident, $ctx:ident, $activity:ident|
        ready { $($ready:pat => $ready_response:expr,)* }
        in_order { $($in_order:pat => $in_order_response:expr,)* }
        $controller:ident { $($internal:pat => $internal_response:expr,)* }
    ) => {
        /// Runs the handler that the table has for `body`.
        #[allow(unused_variables, reason = "some handlers need neither the broker nor the context")]
        pub(super) fn handle(call: HandlerCall, body: RequestBody) -> DispatchOutcome {
            match body {
                $($ready => {
                    let ($broker, $ctx) = (&call.broker, &call.ctx);
                    DispatchOutcome::Ready(call.reply($ready_response))
                })*
                $($in_order => DispatchOutcome::InOrder(Box::pin(async move {
                    let ($broker, $ctx, $activity) = (&call.broker, &call.ctx, call.activity.as_deref());
                    call.reply($in_order_response)
                })),)*
                body => DispatchOutcome::InOrder(Box::pin(async move {
                    let ($broker, $ctx) = (&call.broker, &call.ctx);
                    let (Some($controller), Codec(req)) = ($broker.link().own(), &body) else {
                        return call.no_handler_reply();
                    };
                    if let Err(forbidden) = $broker.admit_node($ctx) {
                        let refusal = error_response::for_request(req, forbidden.into());
                        return refusal.map_or_else(|| call.no_handler_reply(), |refusal| call.reply(NodesOnly(refusal)));
                    }
                    match body {
                        $($internal => call.reply($internal_response),)*
                        _ => call.no_handler_reply(),
                    }
                })),
            }
        }
    };
}

table! {
    |broker, ctx, activity|
    // These handlers run at once, without a future.
    ready {
        Codec(Req::ApiVersions(req)) => api_versions::handle(broker, ctx, req),
        Codec(Req::DescribeLogDirs(req)) => describe_log_dirs::handle(broker, ctx, req),
        Codec(Req::StreamsGroupTopologyDescriptionUpdate(_)) => streams_group_topology_description_update::handle(),
    }
    // The connection serves no other request until the handler has returned.
    in_order {
        Codec(Req::ListOffsets(req)) => list_offsets::handle(broker, ctx, req).await,
        Codec(Req::Metadata(req)) => metadata::handle(broker, ctx, activity, req).await,
        Codec(Req::OffsetCommit(req)) => offset_commit::handle(broker, ctx, req).await,
        Codec(Req::OffsetFetch(req)) => offset_fetch::handle(broker, ctx, req).await,
        Codec(Req::OffsetForLeaderEpoch(req)) => offset_for_leader_epoch::handle(broker, ctx, req).await,
        Codec(Req::FindCoordinator(req)) => find_coordinator::handle(broker, ctx, req).await,
        Codec(Req::JoinGroup(req)) => join_group::handle(broker, ctx, req).await,
        Codec(Req::Heartbeat(req)) => heartbeat::handle(broker, ctx, req).await,
        Codec(Req::LeaveGroup(req)) => leave_group::handle(broker, ctx, req).await,
        Codec(Req::SyncGroup(req)) => sync_group::handle(broker, ctx, req).await,
        Codec(Req::DescribeGroups(req)) => describe_groups::handle(broker, ctx, req).await,
        Codec(Req::ListGroups(req)) => list_groups::handle(broker, ctx, req).await,
        Codec(Req::SaslHandshake(req)) => sasl_handshake::handle(req),
        Codec(Req::CreateTopics(req)) => create_topics::handle(broker, ctx, req).await,
        Codec(Req::DeleteTopics(req)) => delete_topics::handle(broker, ctx, req).await,
        Codec(Req::DeleteRecords(req)) => delete_records::handle(broker, ctx, req).await,
        Codec(Req::InitProducerId(req)) => init_producer_id::handle(broker, ctx, req).await,
        Codec(Req::AddPartitionsToTxn(req)) => add_partitions_to_txn::handle(broker, ctx, req).await,
        Codec(Req::AddOffsetsToTxn(req)) => add_offsets_to_txn::handle(broker, ctx, req).await,
        Codec(Req::EndTxn(req)) => end_txn::handle(broker, ctx, req).await,
        Codec(Req::WriteTxnMarkers(req)) => write_txn_markers::handle(broker, ctx, req).await,
        Codec(Req::TxnOffsetCommit(req)) => txn_offset_commit::handle(broker, ctx, req).await,
        Codec(Req::DescribeAcls(req)) => describe_acls::handle(broker, ctx, req),
        Codec(Req::CreateAcls(req)) => create_acls::handle(broker, ctx, req).await,
        Codec(Req::DeleteAcls(req)) => delete_acls::handle(broker, ctx, req).await,
        Codec(Req::DescribeConfigs(req)) => describe_configs::handle(broker, ctx, req).await,
        Codec(Req::AlterConfigs(req)) => alter_configs::handle(broker, ctx, req).await,
        Codec(Req::AlterReplicaLogDirs(req)) => alter_replica_log_dirs::handle(broker, ctx, req),
        Codec(Req::SaslAuthenticate(req)) => sasl_authenticate::handle(req),
        Codec(Req::CreatePartitions(req)) => create_partitions::handle(broker, ctx, req).await,
        Codec(Req::CreateDelegationToken(req)) => create_delegation_token::handle(broker, ctx, req).await,
        Codec(Req::RenewDelegationToken(req)) => renew_delegation_token::handle(broker, ctx, req).await,
        Codec(Req::ExpireDelegationToken(req)) => expire_delegation_token::handle(broker, ctx, req).await,
        Codec(Req::DescribeDelegationToken(req)) => describe_delegation_token::handle(broker, ctx, req),
        Codec(Req::DeleteGroups(req)) => delete_groups::handle(broker, ctx, req).await,
        Codec(Req::ElectLeaders(req)) => elect_leaders::handle(broker, ctx, req).await,
        Codec(Req::IncrementalAlterConfigs(req)) => incremental_alter_configs::handle(broker, ctx, req).await,
        Codec(Req::AlterPartitionReassignments(req)) => alter_partition_reassignments::handle(broker, ctx, req).await,
        Codec(Req::ListPartitionReassignments(req)) => list_partition_reassignments::handle(broker, ctx, req),
        Codec(Req::OffsetDelete(req)) => offset_delete::handle(broker, ctx, req).await,
        Codec(Req::DescribeClientQuotas(req)) => describe_client_quotas::handle(broker, ctx, req),
        Codec(Req::AlterClientQuotas(req)) => alter_client_quotas::handle(broker, ctx, req).await,
        Codec(Req::DescribeUserScramCredentials(req)) => describe_user_scram_credentials::handle(broker, ctx, req),
        Codec(Req::AlterUserScramCredentials(req)) => alter_user_scram_credentials::handle(broker, ctx, req).await,
        Codec(Req::DescribeQuorum(req)) => describe_quorum::handle(broker, ctx, req).await,
        Codec(Req::UpdateFeatures(req)) => update_features::handle(broker, ctx, req).await,
        Codec(Req::DescribeCluster(req)) => describe_cluster::handle(broker, ctx, req).await,
        Codec(Req::DescribeProducers(req)) => describe_producers::handle(broker, ctx, req),
        Codec(Req::UnregisterBroker(req)) => unregister_broker::handle(broker, ctx, req).await,
        Codec(Req::DescribeTransactions(req)) => describe_transactions::handle(broker, ctx, req).await,
        Codec(Req::ListTransactions(req)) => list_transactions::handle(broker, ctx, req).await,
        Codec(Req::ConsumerGroupHeartbeat(req)) => consumer_group_heartbeat::handle(broker, ctx, req).await,
        Codec(Req::ConsumerGroupDescribe(req)) => consumer_group_describe::handle(broker, ctx, req).await,
        Codec(Req::GetTelemetrySubscriptions(req)) => get_telemetry_subscriptions::handle(broker, ctx, activity, req),
        Codec(Req::PushTelemetry(req)) => push_telemetry::handle(broker, ctx, activity, req).await,
        Codec(Req::ListConfigResources(req)) => list_config_resources::handle(broker, ctx, req),
        Codec(Req::DescribeTopicPartitions(req)) => describe_topic_partitions::handle(broker, ctx, req).await,
        Codec(Req::ShareGroupHeartbeat(req)) => share_group_heartbeat::handle(broker, ctx, req).await,
        Codec(Req::ShareGroupDescribe(req)) => share_group_describe::handle(broker, ctx, req).await,
        Codec(Req::ShareFetch(req)) => share_fetch::handle(broker, ctx, req).await,
        Codec(Req::ShareAcknowledge(req)) => share_acknowledge::handle(broker, ctx, req).await,
        Codec(Req::AddRaftVoter(req)) => add_raft_voter::handle(broker, ctx, req).await,
        Codec(Req::RemoveRaftVoter(req)) => remove_raft_voter::handle(broker, ctx, req).await,
        Codec(Req::InitializeShareGroupState(req)) => initialize_share_group_state::handle(broker, ctx, req).await,
        Codec(Req::ReadShareGroupState(req)) => read_share_group_state::handle(broker, ctx, req).await,
        Codec(Req::WriteShareGroupState(req)) => write_share_group_state::handle(broker, ctx, req).await,
        Codec(Req::DeleteShareGroupState(req)) => delete_share_group_state::handle(broker, ctx, req).await,
        Codec(Req::ReadShareGroupStateSummary(req)) => read_share_group_state_summary::handle(broker, ctx, req).await,
        Codec(Req::StreamsGroupHeartbeat(req)) => streams_group_heartbeat::handle(broker, ctx, req).await,
        Codec(Req::StreamsGroupDescribe(req)) => streams_group_describe::handle(broker, ctx, req).await,
        Codec(Req::DescribeShareGroupOffsets(req)) => describe_share_group_offsets::handle(broker, ctx, req).await,
        Codec(Req::AlterShareGroupOffsets(req)) => alter_share_group_offsets::handle(broker, ctx, req).await,
        Codec(Req::DeleteShareGroupOffsets(req)) => delete_share_group_offsets::handle(broker, ctx, req).await,
        Codec(Req::UnregisterController(req)) => unregister_controller::handle(broker, ctx, req).await,
        RequestBody::SchemaRegistry(req) => schema_registry::handle(broker, ctx, req).await,
        RequestBody::Console(req) => relay::serve_from_other_broker(broker, ctx, req).await,
        RequestBody::OwnCall(key, req) => own_calls::handle(broker, ctx, key, req).await,
    }
    // Requests from other nodes to this node's controller. The macro authorizes them for all rows, and an inactive controller refuses them.
    controller {
        Codec(Req::Fetch(req)) => fetch::metadata_log::handle(controller, ctx, req).await,
        Codec(Req::Vote(req)) => vote::handle(controller, ctx, req),
        Codec(Req::BeginQuorumEpoch(req)) => begin_quorum_epoch::handle(controller, ctx, req),
        Codec(Req::EndQuorumEpoch(req)) => end_quorum_epoch::handle(controller, ctx, req),
        Codec(Req::AlterPartition(req)) => alter_partition::handle(controller, req).await,
        Codec(Req::Envelope(req)) => forwarding::serve_envelope(broker, ctx, req).await,
        Codec(Req::FetchSnapshot(req)) => fetch_snapshot::handle(controller, req),
        Codec(Req::BrokerRegistration(req)) => broker_registration::handle(controller, req).await,
        Codec(Req::BrokerHeartbeat(req)) => broker_heartbeat::handle(controller, req).await,
        Codec(Req::AllocateProducerIds(req)) => allocate_producer_ids::handle(controller, req).await,
        Codec(Req::ControllerRegistration(req)) => controller_registration::handle(controller, req).await,
        Codec(Req::AssignReplicasToDirs(req)) => assign_replicas_to_dirs::handle(controller, req).await,
        Codec(Req::UpdateRaftVoter(req)) => update_raft_voter::handle(controller, req).await,
    }
}

/// Returns the encoded response to an ApiVersions that precedes authentication. The request's cluster id and node id are not checked yet.
pub(super) fn api_versions_before_authentication(
    broker: &Broker,
    ctx: &Context,
    header: &RequestHeader,
    req: ApiVersionsRequest,
    activity: &ConnectionActivity,
) -> Option<Bytes> {
    let ctx =
        Context { version: header.version, client_id: header.client_id.clone(), ..ctx.clone() };
    let req = req.with_cluster_id(None).with_node_id(ApiVersionsRequest::default().node_id);
    let response = api_versions::handle(broker, &ctx, req);
    Reply::new(broker, (header, &RequestInputs::default()), Some(activity), None, response)
        .into_bytes()
}

/// Appends the batches of a Produce, and decides whether the connection may serve the next request before the response is ready.
fn produce(
    broker: &Arc<Broker>,
    ctx: &Context,
    header: RequestHeader,
    req: ProduceRequest,
    activity: Option<&Arc<ConnectionActivity>>,
) -> DispatchOutcome {
    let usage = ctx.usage.clone();
    match produce::start(broker, ctx, req, activity.map(Arc::as_ref)) {
        ProduceStage::Done(outcome) => DispatchOutcome::Ready(produce_reply(
            broker,
            &header,
            activity,
            usage.as_ref(),
            outcome,
        )),
        ProduceStage::Preparing(pending_append) => {
            let broker = Arc::clone(broker);
            let activity = activity.cloned();
            DispatchOutcome::InOrder(Box::pin(async move {
                let outcome = pending_append.append_and_respond(&broker, activity.as_deref()).await;
                produce_reply(&broker, &header, activity.as_ref(), usage.as_ref(), outcome)
            }))
        }
        ProduceStage::Flushing(delayed) => {
            let broker = Arc::clone(broker);
            DispatchOutcome::InOrder(Box::pin(async move {
                produce_reply(
                    &broker,
                    &header,
                    None,
                    usage.as_ref(),
                    delayed.wait_for_flush().await,
                )
            }))
        }
        ProduceStage::Waiting(delayed) => {
            let broker = Arc::clone(broker);
            let activity = activity.cloned();
            // The quota is charged now, because the records are in the log whether or not the client waits for the response.
            let throttling = usage.map(|usage| usage.charge_produce(true));
            let throttle_time_ms = throttling
                .as_ref()
                .map_or(0, |throttling| throttle_time::in_ms(throttling.throttle_time));
            let pending = Box::pin(async move {
                let mut response = delayed.wait_and_respond(&broker).await;
                response.throttle_time_ms = throttle_time_ms;
                let request = (&header, &RequestInputs::default());
                Reply::new(&broker, request, activity.as_deref(), None, response)
                    .with_throttling(throttling)
            });
            if throttle_time_ms == 0 {
                DispatchOutcome::Pipelined(pending)
            } else {
                DispatchOutcome::InOrder(pending)
            }
        }
    }
}

fn produce_reply(
    broker: &Broker,
    header: &RequestHeader,
    activity: Option<&Arc<ConnectionActivity>>,
    usage: Option<&Arc<QuotaUsage>>,
    outcome: ProduceOutcome,
) -> Reply {
    match outcome {
        ProduceOutcome::Response(response) => {
            let request = (header, &RequestInputs::default());
            Reply::new(broker, request, activity.map(Arc::as_ref), usage, response)
        }
        ProduceOutcome::NoResponse => {
            Reply::None.with_throttling(usage.map(|usage| usage.charge_produce(false)))
        }
        ProduceOutcome::Close(reason) => Reply::Close(reason),
    }
}

/// Serves a Fetch at once if its response is ready, and otherwise returns a future that waits for it.
fn fetch(
    broker: &Arc<Broker>,
    ctx: &Context,
    header: RequestHeader,
    req: FetchRequest,
    activity: Option<&Arc<ConnectionActivity>>,
    held_memory: HeldMemory,
) -> DispatchOutcome {
    let is_follower = fetch::is_from_follower(ctx.version, &req);
    let reply = move |broker: &Broker,
                      activity: Option<&Arc<ConnectionActivity>>,
                      fetched: fetch::FetchOutcome| {
        let response = &fetched.response;
        if let Some(activity) = activity {
            let inputs = RequestInputs::unnamed(is_follower);
            activity.record_response(broker, ApiKey::Fetch, &inputs, response);
        }
        let api = if is_follower {
            Some(broker.metrics().follower_fetches())
        } else {
            broker.metrics().for_api(ApiKey::Fetch)
        };
        if let Some(api) = api {
            api.count_error_codes(|each| {
                error_codes!(response, each, [error_code, responses.partitions.error_code]);
            });
        }
        let encoded = protocol::response::fetch_to_frame(&header, response);
        Reply::from_frame(encoded.map(|encoded| (encoded, fetched.slices)), fetched.throttling)
    };
    match fetch::start(broker, ctx, req) {
        FetchStage::Ready(fetched) => DispatchOutcome::Ready(reply(broker, activity, fetched)),
        FetchStage::Waiting(delayed) => {
            let broker = Arc::clone(broker);
            let activity = activity.cloned();
            DispatchOutcome::InOrder(Box::pin(async move {
                let fetched = delayed.wait(held_memory).await;
                reply(&broker, activity.as_ref(), fetched)
            }))
        }
    }
}

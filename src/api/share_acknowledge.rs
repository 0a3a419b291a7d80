//! ShareAcknowledge (key 79), v1-v2: a member of a share group says what became of its records (KIP-932).
//!
//! - Each partition has its own result, once the share coordinator has stored the member's acknowledgements.
//! - Epoch -1 ends the member's session. The records that it does not acknowledge go to other members.
//!
//! Versions: v2 renewed locks (KIP-1222).

use std::sync::Arc;

use coordinators::share::{acknowledgement::AllowedAcknowledgements, group_config};
use host::request::Context;
use kafka_protocol::messages::{
    BrokerId, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    share_acknowledge_request::AcknowledgeTopic,
    share_acknowledge_response::{
        LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
    },
    share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
};
use protocol::error::ErrorCode;

use super::{
    common::leader_hints,
    share_fetch::{NO_HINT, acknowledge, code_of, leader, member},
};
use crate::broker::Broker;

/// The first version with renewals.
const RENEWALS: i16 = 2;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let refused =
        |code: ErrorCode| ShareAcknowledgeResponse::default().with_error_code(code.code());
    let group_id = req.group_id.as_ref().map(|id| id.as_str());
    let member_id = req.member_id.as_deref();
    let member = match member(broker, ctx, group_id, member_id) {
        Ok(member) => member,
        Err(code) => return refused(code),
    };
    let epoch = req.share_session_epoch;
    let leaves = broker.shares().sessions().acknowledge(&member, epoch);
    let leaves = match leaves {
        Ok(leaves) => leaves,
        Err(refusal) => return refused(code_of(refusal)),
    };
    let allowed = AllowedAcknowledgements {
        knows_renewals: RENEWALS <= ctx.version,
        has_renewals: req.is_renew_ack,
    };
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    let mut leaders = Vec::new();
    let topics: Vec<FetchTopic> = req.topics.into_iter().map(into_fetch_topic).collect();
    for (place, outcome) in acknowledge(broker, ctx, &member, &topics, allowed).await {
        let error = outcome.as_ref().err();
        let leader = error.map(|err| leader(err).unwrap_or(NO_HINT));
        leaders.extend(leader.as_ref().map(|it| it.leader_id));
        let leader = leader.map(|it| {
            LeaderIdAndEpoch::default()
                .with_leader_id(it.leader_id)
                .with_leader_epoch(it.leader_epoch)
        });
        let partition = PartitionData::default()
            .with_partition_index(place.index)
            .with_error_code(outcome.err().map_or(0, |err| err.code().code()))
            .with_current_leader(leader.unwrap_or_default());
        match responses.last_mut() {
            Some(topic) if topic.topic_id == place.topic_id => topic.partitions.push(partition),
            _ => responses.push(
                ShareAcknowledgeTopicResponse::default()
                    .with_topic_id(place.topic_id)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    if leaves {
        broker.shares().leave(&member, None);
    }
    let leaders = leaders.into_iter();
    let config = group_config(broker, &member.group_id);
    ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(config.record_lock_duration_ms)
        .with_responses(responses)
        .with_node_endpoints(leader_hints::endpoints(broker, &ctx.listener, leaders, endpoint))
}

/// ShareFetch carries the same acknowledgements in types of its own, and both requests share the code that stores them.
fn into_fetch_topic(topic: AcknowledgeTopic) -> FetchTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let batches = partition.acknowledgement_batches.into_iter().map(|batch| {
            AcknowledgementBatch::default()
                .with_first_offset(batch.first_offset)
                .with_last_offset(batch.last_offset)
                .with_acknowledge_types(batch.acknowledge_types)
        });
        FetchPartition::default()
            .with_partition_index(partition.partition_index)
            .with_acknowledgement_batches(batches.collect())
    });
    FetchTopic::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
}

fn endpoint(
    broker: &cluster::RegisteredBroker,
    endpoint: &cluster::ListenerEndpoint,
) -> NodeEndpoint {
    NodeEndpoint::default()
        .with_node_id(BrokerId(broker.id))
        .with_host(endpoint.host.clone().into())
        .with_port(endpoint.port.into())
        .with_rack(broker.rack.clone().map(Into::into))
}

impl_response!(ShareAcknowledgeResponse, quota: throttled, errors: [error_code]);

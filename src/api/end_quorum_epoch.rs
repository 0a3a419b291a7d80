//! EndQuorumEpoch (key 54), v0-v1: a leader that Apache Kafka runs resigns (KIP-595).
//!
//! The request is acknowledged and changes nothing: this node does not stand in Apache Kafka's elections.
//!
//! Versions: v1 directory ids and the leader's address (KIP-853).

use kafka_protocol::messages::{
    BrokerId, EndQuorumEpochRequest, EndQuorumEpochResponse,
    end_quorum_epoch_response::{NodeEndpoint, PartitionData, TopicData},
};

use super::common::kraft::{self, Leader, metadata_partition};
use crate::{controller::ActiveController, request::Context};

pub(crate) fn handle(
    controller: &ActiveController,
    ctx: &Context,
    req: EndQuorumEpochRequest,
) -> EndQuorumEpochResponse {
    let sent = match metadata_partition!(controller, req) {
        Ok(sent) => sent,
        Err(err) => return EndQuorumEpochResponse::default().with_error_code(err.code().code()),
    };
    let leader = Leader::for_response(controller, ctx, sent.leader_id.0, sent.leader_epoch);
    let partition = PartitionData::default()
        .with_leader_id(BrokerId(leader.id))
        .with_leader_epoch(leader.epoch);
    let topic = TopicData::default()
        .with_topic_name(kraft::topic_name())
        .with_partitions(vec![partition]);
    let endpoint = leader.address.map(|(host, port)| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(leader.id))
            .with_host(host.into())
            .with_port(port)
    });
    EndQuorumEpochResponse::default()
        .with_topics(vec![topic])
        .with_node_endpoints(endpoint.into_iter().collect())
}

impl_response!(EndQuorumEpochResponse, quota: exempt, errors: []);

//! EndQuorumEpoch (key 54), v0-v1: a leader that Apache Kafka runs resigns (KIP-595).
//!
//! The request is acknowledged and changes nothing: this node does not stand in Apache Kafka's elections.
//!
//! Versions: v1 directory ids and the leader's address (KIP-853).

use host::{controller::ActiveController, request::Context};
use kafka_protocol::messages::{EndQuorumEpochRequest, EndQuorumEpochResponse};

use super::common::kraft::{Leader, leader_response, metadata_partition};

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
    leader_response!(EndQuorumEpochResponse, end_quorum_epoch_response, leader)
}

impl_response!(EndQuorumEpochResponse, quota: exempt, errors: []);

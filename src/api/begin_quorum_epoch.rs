//! BeginQuorumEpoch (key 53), v0-v1: a voter that Apache Kafka runs says that it leads (KIP-595).
//!
//! The request is acknowledged and changes nothing: this node finds such a leader by Fetch. If a later epoch is known here, the
//! response names it, and the sender steps down.
//!
//! Versions: v1 directory ids and the leader's address (KIP-853).

use host::{controller::ActiveController, request::Context};
use kafka_protocol::messages::{BeginQuorumEpochRequest, BeginQuorumEpochResponse};

use super::common::kraft::{Leader, leader_response, metadata_partition};

pub(crate) fn handle(
    controller: &ActiveController,
    ctx: &Context,
    req: BeginQuorumEpochRequest,
) -> BeginQuorumEpochResponse {
    let sent = match metadata_partition!(controller, req) {
        Ok(sent) => sent,
        Err(err) => return BeginQuorumEpochResponse::default().with_error_code(err.code().code()),
    };
    let leader = Leader::for_response(controller, ctx, sent.leader_id.0, sent.leader_epoch);
    leader_response!(BeginQuorumEpochResponse, begin_quorum_epoch_response, leader)
}

impl_response!(BeginQuorumEpochResponse, quota: exempt, errors: []);

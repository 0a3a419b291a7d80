//! Vote (key 52), v0-v2: a voter that Apache Kafka runs wants to lead (KIP-595).
//!
//! No vote is granted, and no pre-vote: this node does not copy that leader's log, so it could not keep a voter's promise. The
//! response has no error, because UNSUPPORTED_VERSION would make the sender skip pre-votes and raise its epoch at each attempt.
//!
//! Versions: v1 directory ids and the leader's address (KIP-853), v2 pre-votes (KIP-996).

use host::{controller::ActiveController, request::Context};
use kafka_protocol::messages::{VoteRequest, VoteResponse};

use super::common::kraft::{Leader, leader_response, metadata_partition};

pub(crate) fn handle(
    controller: &ActiveController,
    ctx: &Context,
    req: VoteRequest,
) -> VoteResponse {
    let sent = match metadata_partition!(controller, req) {
        Ok(sent) => sent,
        Err(err) => return VoteResponse::default().with_error_code(err.code().code()),
    };
    let leader = Leader::for_response(controller, ctx, sent.replica_id.0, sent.replica_epoch);
    // `vote_granted` has its default, which is false.
    leader_response!(VoteResponse, vote_response, leader)
}

impl_response!(VoteResponse, quota: exempt, errors: []);

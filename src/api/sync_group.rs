//! SyncGroup (key 14), v0-v5: a member of a group of the classic protocol requests its assignment, and the leader brings those of all
//! members.
//!
//! - Members get their responses when the leader's assignment has been written to the group's log and committed.
//!
//! Versions: v3 static members (KIP-345), v5 the protocol, so that a mistake is noticed (KIP-559).

use host::request::Context;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use protocol::error::ErrorCode;
use security::acl::Operation;

use crate::broker::Broker;

/// From this version on the protocol may be null in the request's form, and must not be.
const PROTOCOL_REQUIRED: i16 = 5;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: SyncGroupRequest,
) -> SyncGroupResponse {
    let has_protocol = req.protocol_type.is_some() && req.protocol_name.is_some();
    if PROTOCOL_REQUIRED <= ctx.version && !has_protocol {
        let code = ErrorCode::InconsistentGroupProtocol.code();
        return SyncGroupResponse::default().with_error_code(code);
    }
    let group_id = req.group_id.clone();
    let request = ctx.sent(req);
    match broker.call_group_for(ctx, Operation::READ, &group_id, request).await {
        Ok(response) => response,
        // Clients do not expect the code here. A rebalance does not outlast its coordinator, so the member must join again.
        Err(ErrorCode::CoordinatorLoadInProgress) => {
            SyncGroupResponse::default().with_error_code(ErrorCode::RebalanceInProgress.code())
        }
        Err(code) => SyncGroupResponse::default().with_error_code(code.code()),
    }
}

impl_response!(SyncGroupResponse, quota: throttled, errors: [error_code]);

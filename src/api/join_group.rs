//! JoinGroup (key 11), v0-v9: a member joins or rejoins a group of the classic protocol, and gets its response when the next generation
//! begins.
//!
//! - The rules for a new generation and its leader are in `coordinator::group::classic`.
//! - The response may take as long as the members' rebalance timeouts. The connection serves nothing else meanwhile, as in Apache Kafka, so
//!   clients have a separate connection for it.
//!
//! Versions: v1 rebalance time-out, v4 an id before membership (KIP-394), v5 static members (KIP-345), v7 protocol type, v8
//! reason (KIP-800), v9 a leader that need not assign (KIP-814).

use host::request::Context;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use security::acl::Operation;

use crate::broker::Broker;

/// The first version whose response may have a null protocol.
const PROTOCOL_NULLABLE: i16 = 7;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: JoinGroupRequest,
) -> JoinGroupResponse {
    let group_id = req.group_id.clone();
    let member_id = req.member_id.clone();
    let request = ctx.sent(req);
    let mut response = match broker.call_group_for(ctx, Operation::READ, &group_id, request).await {
        Ok(response) => response,
        Err(code) => {
            JoinGroupResponse::default().with_member_id(member_id).with_error_code(code.code())
        }
    };
    let has_protocol = response.error_code == 0;
    response.protocol_name = response.protocol_name.filter(|_| has_protocol);
    if ctx.version < PROTOCOL_NULLABLE {
        response.protocol_name.get_or_insert_default();
    }
    response
}

impl_response!(JoinGroupResponse, quota: throttled, errors: [error_code]);

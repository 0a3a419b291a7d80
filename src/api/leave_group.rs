//! LeaveGroup (key 13), v0-v5: members of a group of the classic protocol go, and the others need not wait for
//! the end of their sessions.
//!
//! - Each member has its own result. Before v3 there is one member, and its error is that of the whole response.
//! - Any broker passes the request on to the coordinator: see [`leave_delivery`].
//!
//! Versions: v3 several members, and static ones by their instance ids (KIP-345), v5 reason (KIP-800).

use host::request::Context;
use kafka_protocol::messages::{
    LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::leave_delivery;
use crate::broker::Broker;

/// The first version with several members.
const MANY: i16 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    mut req: LeaveGroupRequest,
) -> LeaveGroupResponse {
    if ctx.version < MANY {
        let member_id = std::mem::take(&mut req.member_id);
        req.members = vec![MemberIdentity::default().with_member_id(member_id)];
    }
    match leave(broker, ctx, &req).await {
        Ok(response) if ctx.version < MANY => {
            let only = response.members.first();
            LeaveGroupResponse::default()
                .with_error_code(only.map_or(0, |member| member.error_code))
        }
        Ok(response) => response,
        Err(code) => LeaveGroupResponse::default().with_error_code(code.code()),
    }
}

async fn leave(
    broker: &Broker,
    ctx: &Context,
    req: &LeaveGroupRequest,
) -> Result<LeaveGroupResponse, ErrorCode> {
    let groups = broker.groups();
    let group_id = &req.group_id;
    ctx.access.group(Operation::READ, group_id)?;
    let call_local = || groups.call_named_group(group_id, ctx.sent(req.clone()));
    leave_delivery::deliver(broker, ctx, group_id, req, call_local).await
}

impl_response!(LeaveGroupResponse, quota: throttled, errors: [error_code, members.error_code]);

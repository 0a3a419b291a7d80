//! ShareGroupHeartbeat (key 76), v1: a member of a share group joins, lives and leaves, and is told what to fetch (KIP-932).
//!
//! - The rules are in `coordinator::group::share`.
//! - A partition can be assigned once the share coordinator has a state for it, which takes some milliseconds the first time. The response
//!   to a joining member waits for that, because the next heartbeat may be five seconds away.

use std::time::Duration;

use host::request::Context;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::leave_delivery;
use crate::broker::Broker;

/// First level of `share.version` with share groups.
const SHARE_GROUPS: i16 = 1;

/// Clients make ids of 22 characters, or UUIDs.
const MEMBER_ID_MAX: usize = 36;

/// A joining member's heartbeat is repeated up to this many times, [`POLL_INTERVAL`] apart, until the member has partitions.
const ASSIGNMENT_POLLS_MAX: u32 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let refused =
        |code: ErrorCode| ShareGroupHeartbeatResponse::default().with_error_code(code.code());
    if !is_served(broker) {
        return refused(ErrorCode::UnsupportedVersion);
    }
    if !is_member_id(&req.member_id) {
        return refused(ErrorCode::InvalidRequest);
    }
    let mut topics = req.subscribed_topic_names.iter().flatten();
    let allowed = ctx.access.group(Operation::READ, &req.group_id);
    let allowed =
        allowed.and_then(|()| topics.try_for_each(|it| ctx.access.topic(Operation::DESCRIBE, it)));
    if let Err(forbidden) = allowed {
        return refused(forbidden.into());
    }
    if req.member_epoch < 0 {
        let call_local = || call_coordinator(broker, ctx, req.clone());
        let left = leave_delivery::deliver(broker, ctx, &req.group_id, &req, call_local);
        return left.await.unwrap_or_else(refused);
    }
    let joins = req.member_epoch == 0;
    let mut next = req.clone();
    let mut response = match call_coordinator(broker, ctx, req).await {
        Ok(response) => response,
        Err(code) => return refused(code),
    };
    next.subscribed_topic_names = None;
    next.rack_id = None;
    for _ in 0..ASSIGNMENT_POLLS_MAX {
        let assigned = response.assignment.as_ref();
        let has_none = assigned.is_none_or(|it| it.topic_partitions.is_empty());
        if !joins || !has_none || response.error_code != 0 {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        next.member_epoch = response.member_epoch;
        match call_coordinator(broker, ctx, next.clone()).await {
            Ok(later) if later.error_code == 0 => {
                let assignment = later.assignment.clone().or(response.assignment);
                response = later.with_assignment(assignment);
            }
            _ => break,
        }
    }
    response
}

async fn call_coordinator(
    broker: &Broker,
    ctx: &Context,
    req: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
    let group_id = req.group_id.clone();
    broker.groups().call_group(&group_id, ctx.sent(req)).await
}

/// Whether this cluster has share groups.
pub(super) fn is_served(broker: &Broker) -> bool {
    SHARE_GROUPS <= broker.image().feature("share.version")
}

/// Members choose their ids.
pub(super) fn is_member_id(id: &str) -> bool {
    !id.is_empty() && id.encode_utf16().count() <= MEMBER_ID_MAX
}

impl_response!(ShareGroupHeartbeatResponse, quota: muted, errors: [error_code]);

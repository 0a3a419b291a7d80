//! ShareAcknowledge (key 79), v1-v2: a member of a share group says what became of its records (KIP-932).
//!
//! - Each partition has its own result, once the share coordinator has stored the member's acknowledgements.
//! - Epoch -1 ends the member's session. The records that it does not acknowledge go to other members.
//!
//! Versions: v2 renewed locks (KIP-1222).

use std::sync::Arc;

use coordinators::share::{acknowledgement::AllowedAcknowledgements, group_config};
use host::request::Context;
use protocol::{
    error::ErrorCode,
    share::{
        AcknowledgedPartition, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
        ShareAcknowledgeTopicResponse,
    },
};

use super::{
    common::leader_hints,
    share_fetch::{NO_HINT, acknowledge, code_of, endpoint, leader, member},
};
use crate::broker::Broker;

/// The first version with renewals.
const RENEWALS: i16 = 2;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let refused = |code: ErrorCode| ShareAcknowledgeResponse {
        error_code: code.code(),
        ..ShareAcknowledgeResponse::default()
    };
    let group_id = req.group_id.as_deref();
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
    for (place, outcome) in acknowledge(broker, ctx, &member, &req.topics, allowed).await {
        let error = outcome.as_ref().err();
        let leader = error.map(|err| leader(err).unwrap_or(NO_HINT));
        leaders.extend(leader.as_ref().map(|it| it.leader_id));
        let partition = AcknowledgedPartition {
            partition_index: place.index,
            error_code: outcome.err().map_or(0, |err| err.code().code()),
            current_leader: leader.unwrap_or_default(),
            ..AcknowledgedPartition::default()
        };
        match responses.last_mut() {
            Some(topic) if topic.topic_id == place.topic_id => topic.partitions.push(partition),
            _ => responses.push(ShareAcknowledgeTopicResponse {
                topic_id: place.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    if leaves {
        broker.shares().leave(&member, None);
    }
    let leaders = leaders.into_iter();
    let config = group_config(broker, &member.group_id);
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: config.record_lock_duration_ms,
        responses,
        node_endpoints: leader_hints::endpoints(broker, &ctx.listener, leaders, endpoint),
        ..ShareAcknowledgeResponse::default()
    }
}

impl_response!(ShareAcknowledgeResponse, quota: throttled, errors: [error_code], own_schema);

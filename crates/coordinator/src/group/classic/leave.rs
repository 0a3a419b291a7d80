//! LeaveGroup at a group of the classic protocol. A request names several members, each by member id or, if an
//! administrator sends it, by instance id alone. Each member gets its own error code.

use std::sync::Arc;

use kafka_protocol::messages::{
    LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity,
    leave_group_response::MemberResponse,
};
use protocol::error::ErrorCode;
use tracing::info;

use super::{
    ClassicContext, ClassicGroup, ClassicState, ClassicTimer,
    join::{reason, truncated},
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        rebalance::{RebalanceCause, RebalanceTrigger},
        request::{ClientRequest, GroupResponse},
    },
};

impl GroupCoordinator {
    pub(crate) fn leave(
        &mut self,
        ticket: Ticket,
        leave: ClientRequest<LeaveGroupRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let group_id = &*leave.body.group_id.0;
        if let Some(Group::Consumer(_)) = self.groups.get(group_id) {
            return self.leave_consumer_group(ticket, leave, env);
        }
        let members = &leave.body.members;
        let Some((group, mut ctx)) = self.classic_group(group_id, env) else {
            return refuse_all(ticket, &leave.body);
        };
        let left = group.leave(&mut ctx, members);
        group.write_departures(&mut ctx);
        let effects = ctx.effects;
        let members = members.iter().zip(left);
        let members = members.map(|(member, left)| member_response(member, left));
        let response = LeaveGroupResponse::default().with_members(members.collect());
        effects.with_response(ticket, GroupResponse::Leave(response))
    }
}

/// Responds with UNKNOWN_MEMBER_ID for every member in the request.
pub(super) fn refuse_all(ticket: Ticket, leave: &LeaveGroupRequest) -> Effects {
    let unknown = |member| member_response(member, Err(ErrorCode::UnknownMemberId));
    let members = leave.members.iter().map(unknown).collect();
    let response = LeaveGroupResponse::default().with_members(members);
    Effects::respond(ticket, Ok(GroupResponse::Leave(response)))
}

fn member_response(member: &MemberIdentity, left: Result<(), ErrorCode>) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(member.member_id.clone())
        .with_group_instance_id(member.group_instance_id.clone())
        .with_error_code(left.err().map_or(0, |code| code.code()))
}

impl ClassicGroup {
    fn leave(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        members: &[MemberIdentity],
    ) -> Vec<Result<(), ErrorCode>> {
        let mut first = None;
        let left = members.iter().map(|member| {
            let trigger = self.leave_one(ctx, member)?;
            first.get_or_insert((trigger, member.reason.as_deref()));
            Ok(())
        });
        let left = left.collect();
        if let Some((trigger, clients_reason)) = first
            && self.state != ClassicState::Empty
        {
            self.rebalance_or_complete(
                ctx,
                trigger,
                &reason(RebalanceCause::Leave, clients_reason),
            );
        }
        left
    }

    fn leave_one(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        member: &MemberIdentity,
    ) -> Result<Option<RebalanceTrigger>, ErrorCode> {
        let instance_id = member.group_instance_id.as_deref();
        let member_id: Arc<str> = if member.member_id.is_empty() {
            let known = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
            known.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else {
            let is_pending = self.pending_join.contains(&*member.member_id);
            if !is_pending {
                self.check_member(&member.member_id, instance_id)?;
            }
            Arc::from(&*member.member_id)
        };
        let reason = truncated(member.reason.as_deref().unwrap_or("not provided"));
        let client_id = self.client_id(&member_id);
        info!(
            group_id = ?ctx.group_id, ?member_id, client_id, reason, "a member leaves"
        );
        let trigger = self.trigger(&member_id);
        self.remove(ctx, &member_id);
        ctx.cancel_timer(ClassicTimer::Session(member_id));
        Ok(trigger)
    }
}

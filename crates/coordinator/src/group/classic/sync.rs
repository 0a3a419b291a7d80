//! SyncGroup and Heartbeat at a group of the classic protocol.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, SyncGroupRequest, SyncGroupResponse,
};
use protocol::error::ErrorCode;

use super::{ClassicContext, ClassicGroup, ClassicState, ClassicTimer};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        request::{ClientRequest, GroupResponse},
    },
};

impl GroupCoordinator {
    pub(crate) fn sync(
        &mut self,
        ticket: Ticket,
        sync: ClientRequest<SyncGroupRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let group_id = &*sync.body.group_id.0;
        if let Some(Group::Consumer(_)) = self.groups.get(group_id) {
            let outcome = self.sync_consumer_group(sync.body, env);
            return Effects::respond(ticket, outcome.map(GroupResponse::Sync));
        }
        let Some((group, mut ctx)) = self.classic_group(group_id, env) else {
            return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
        };
        group.sync(&mut ctx, ticket, &sync.body);
        ctx.effects
    }

    pub(crate) fn heartbeat(
        &mut self,
        ticket: Ticket,
        heartbeat: ClientRequest<HeartbeatRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let group_id = &*heartbeat.body.group_id.0;
        let outcome = if let Some(Group::Consumer(_)) = self.groups.get(group_id) {
            self.heartbeat_consumer_group(&heartbeat.body, env)
        } else if let Some((group, mut ctx)) = self.classic_group(group_id, env) {
            group.heartbeat(&mut ctx, &heartbeat.body)
        } else {
            Err(ErrorCode::UnknownMemberId)
        };
        let alive = || GroupResponse::Heartbeat(HeartbeatResponse::default());
        Effects::respond(ticket, outcome.map(|()| alive()))
    }
}

impl ClassicGroup {
    fn sync(&mut self, ctx: &mut ClassicContext<'_>, ticket: Ticket, sync: &SyncGroupRequest) {
        if let Err(code) = self.check_sync(sync) {
            return ctx.refuse(ticket, code);
        }
        let member_id = &*sync.member_id;
        self.pending_sync.remove(member_id);
        if self.pending_sync.is_empty() {
            ctx.cancel_timer(ClassicTimer::Sync);
        }
        let is_leader = self.is_leader(member_id);
        let Some(member) = self.members.get_mut(member_id) else {
            return ctx.refuse(ticket, ErrorCode::UnknownMemberId);
        };
        if self.state == ClassicState::Stable {
            let assignment = member.assignment.clone();
            let response = self.synced(assignment);
            return ctx.respond(ticket, GroupResponse::Sync(response));
        }
        if let Some(earlier) = member.syncing.replace(ticket) {
            // The member sent a second request, so it no longer waits for the response to the first.
            ctx.refuse(earlier, ErrorCode::RebalanceInProgress);
        }
        if is_leader {
            self.assign(ctx, sync);
        }
    }

    fn check_sync(&self, sync: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let differs = |said: Option<&str>, known: &Option<Arc<str>>| {
            said.is_some_and(|said| known.as_deref().is_some_and(|known| known != said))
        };
        self.check_member(&sync.member_id, sync.group_instance_id.as_deref())?;
        if sync.generation_id != self.generation {
            Err(ErrorCode::IllegalGeneration)
        } else if differs(sync.protocol_type.as_deref(), &self.protocol_type)
            || differs(sync.protocol_name.as_deref(), &self.protocol)
        {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else if self.state == ClassicState::PreparingRebalance {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// Handles the leader's assignment. Waiting members get their parts once it is written. A member that it omits gets
    /// an empty part.
    fn assign(&mut self, ctx: &mut ClassicContext<'_>, sync: &SyncGroupRequest) {
        let given = sync.assignments.iter();
        let given: HashMap<&str, &Bytes> =
            given.map(|given| (&*given.member_id, &given.assignment)).collect();
        let part = |id: &str| given.get(id).copied().cloned().unwrap_or_default();
        let record = self.record(&ctx.group_id, |id, _| part(id));
        ctx.effects.append.push(record);

        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.members.get_mut(&id) else {
                continue;
            };
            if let Some(ticket) = member.syncing.take() {
                ctx.renew_session(&id, member.session_timeout_ms);
                let response = self.synced(part(&id));
                ctx.respond(ticket, GroupResponse::Sync(response));
            }
        }
    }

    fn synced(&self, assignment: Bytes) -> SyncGroupResponse {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(|it| it.to_owned().into());
        SyncGroupResponse::default()
            .with_protocol_type(text(&self.protocol_type))
            .with_protocol_name(text(&self.protocol))
            .with_assignment(assignment)
    }

    fn heartbeat(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        heartbeat: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let member_id = &*heartbeat.member_id;
        self.check_member(member_id, heartbeat.group_instance_id.as_deref())?;
        if heartbeat.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if let Some((id, member)) = self.members.get_key_value(member_id) {
            ctx.renew_session(id, member.session_timeout_ms);
        }
        match self.state {
            ClassicState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            // Consumers send heartbeats as soon as they have joined, before they have an assignment.
            ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
            ClassicState::Empty => Err(ErrorCode::UnknownMemberId),
        }
    }
}

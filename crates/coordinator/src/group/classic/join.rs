//! JoinGroup at a group of the classic protocol.
//!
//! - A client without a member id is given one. From version 4 on it must rejoin with that id to become a member
//!   (KIP-394), so that a client whose connection breaks while it waits leaves nothing behind.
//! - A static member (KIP-345) is identified by its instance id. Without a member id it replaces the previous holder of
//!   that instance id, and in a stable group it inherits the assignment without a rebalance.
//! - A member that rejoins with unchanged metadata gets the current generation. A rejoin by the leader, or with changed
//!   metadata, starts a rebalance.

use std::sync::Arc;

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use protocol::{
    error::ErrorCode,
    records::group::{GroupMetadataValue, GroupRecord},
};

use super::{
    ClassicContext, ClassicGroup, ClassicMember, ClassicState, ClassicTimer,
    rebalance::{refused, select_protocol, shown_to_leader},
};
use crate::{
    AfterAppend, Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        protocols::{self, MEMBER_ID_REQUIRED},
        rebalance::RebalanceCause,
        request::{ClientRequest, GroupResponse},
    },
};

/// The longest time for which a new member may wait to join. It cannot send heartbeats yet, and a closed connection goes unnoticed while
/// its request waits.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// The first version in which a leader can be told to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;

type ClientJoin = ClientRequest<JoinGroupRequest>;

impl GroupCoordinator {
    pub(crate) fn join(
        &mut self,
        ticket: Ticket,
        mut join: ClientJoin,
        env: &mut Env<'_>,
    ) -> Effects {
        let groups = &env.config.groups;
        let sessions = groups.min_session_timeout_ms..=groups.max_session_timeout_ms;
        if !sessions.contains(&join.body.session_timeout_ms) {
            return Effects::respond(ticket, Err(ErrorCode::InvalidSessionTimeout));
        }
        if join.client.version == 0 {
            join.body.rebalance_timeout_ms = join.body.session_timeout_ms;
        }
        let group_id = &*join.body.group_id.0;
        match self.groups.get(group_id) {
            Some(Group::Consumer(_)) => self.join_consumer_group(ticket, join, env),
            Some(Group::Classic(_)) => self.join_classic(ticket, &join, env),
            // The application returns to the classic protocol, and keeps its offsets.
            Some(Group::Streams(group)) if group.is_empty() => {
                let mut append = group.tombstones(group_id);
                let effects = Self::join_first(ticket, join, env);
                append.extend(effects.append);
                Effects { append, ..effects }
            }
            Some(Group::Share(_) | Group::Streams(_)) => {
                Self::refuse_join(ticket, ErrorCode::InconsistentGroupProtocol)
            }
            None if !join.body.member_id.is_empty() => {
                Effects::respond(ticket, Err(ErrorCode::UnknownMemberId))
            }
            None => Self::join_first(ticket, join, env),
        }
    }

    /// Refuses a classic member on behalf of a group of another type. As in Apache Kafka, the response does not repeat the member id.
    pub(crate) fn refuse_join(ticket: Ticket, code: ErrorCode) -> Effects {
        let response = JoinGroupResponse::default().with_error_code(code.code());
        Effects::respond(ticket, Ok(GroupResponse::Join(response)))
    }

    fn join_classic(&mut self, ticket: Ticket, join: &ClientJoin, env: &mut Env<'_>) -> Effects {
        let Some((group, mut ctx)) = self.classic_group(&join.body.group_id.0, env) else {
            return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
        };
        group.join(&mut ctx, ticket, join);
        ctx.effects
    }

    /// Handles a join for which no classic group exists. The group's record is written first, even if the join then
    /// fails, and the member joins afterwards.
    pub(crate) fn join_first(ticket: Ticket, join: ClientJoin, env: &Env<'_>) -> Effects {
        let group = ClassicGroup::empty(env.now);
        let record = group.record(&join.body.group_id, |_, _| bytes::Bytes::new());
        let then = move |machine: &mut Self, written: Result<(), ErrorCode>, env: &mut Env<'_>| {
            if let Err(code) = written {
                return vec![(ticket, Err(code))];
            }
            // The group has no members yet, so this begins no generation and writes nothing.
            let joined = machine.join_classic(ticket, &join, env);
            debug_assert!(joined.append.is_empty());
            joined.responses
        };
        Effects { append: vec![record], then: Some(AfterAppend::new(then)), ..Effects::default() }
    }
}

impl ClassicGroup {
    fn join(&mut self, ctx: &mut ClassicContext<'_>, ticket: Ticket, join: &ClientJoin) {
        if !self.has_room_for(&join.body.member_id, ctx.config.max_size) {
            self.remove(ctx, &join.body.member_id);
            let refused = refused("", ErrorCode::GroupMaxSizeReached);
            ctx.respond(ticket, GroupResponse::Join(refused));
        } else if !self.supports_protocols(&join.body) {
            ctx.refuse(ticket, ErrorCode::InconsistentGroupProtocol);
        } else if join.body.member_id.is_empty() {
            self.join_new_member(ctx, ticket, join);
        } else {
            self.rejoin(ctx, ticket, join);
        }
    }

    /// During the join phase only the waiting members count, because the group may have more members than it may keep.
    /// The last to rejoin are then refused.
    fn has_room_for(&self, member_id: &str, max: usize) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            ClassicState::Empty => true,
            ClassicState::PreparingRebalance => {
                let waiting = self.members.values();
                let waiting = waiting.filter(|member| member.joining.is_some());
                member.is_some_and(|member| member.joining.is_some()) || waiting.count() < max
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                member.is_some() || self.members.len() < max
            }
        }
    }

    /// Returns whether the joining member has the group's protocol type, and a protocol that all other members support.
    fn supports_protocols(&self, join: &JoinGroupRequest) -> bool {
        if self.state == ClassicState::Empty {
            return !join.protocol_type.is_empty() && !join.protocols.is_empty();
        }
        if self.protocol_type.as_deref() != Some(&*join.protocol_type) {
            return false;
        }
        let members = self.members.values();
        let common = protocols::common(members.map(|member| member.protocols()));
        let mut own = join.protocols.iter();
        own.any(|protocol| common.as_ref().is_none_or(|it| it.contains(&*protocol.name)))
    }

    fn join_new_member(&mut self, ctx: &mut ClassicContext<'_>, ticket: Ticket, join: &ClientJoin) {
        let instance_id = join.body.group_instance_id.as_deref();
        let prefix = instance_id.unwrap_or(&join.client.id);
        let id: Arc<str> = Arc::from(format!("{prefix}-{}", (ctx.new_id)()));
        let known = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
        if let Some(old_id) = known.cloned() {
            self.replace(ctx, ticket, join, &old_id, &id);
        } else if instance_id.is_none() && MEMBER_ID_REQUIRED <= join.client.version {
            let response = refused(&id, ErrorCode::MemberIdRequired);
            ctx.renew_session(&id, join.body.session_timeout_ms);
            self.pending_join.insert(id);
            ctx.respond(ticket, GroupResponse::Join(response));
        } else {
            self.add(ctx, ticket, join, id);
        }
    }

    fn rejoin(&mut self, ctx: &mut ClassicContext<'_>, ticket: Ticket, join: &ClientJoin) {
        if let Some(id) = self.pending_join.get(&*join.body.member_id).cloned() {
            return match join.body.group_instance_id {
                None => self.add(ctx, ticket, join, id),
                // A static member never gets an id in advance. If one uses a pending id, it gets the same error as in Apache Kafka.
                Some(_) => {
                    let refused = refused("", ErrorCode::UnknownServerError);
                    ctx.respond(ticket, GroupResponse::Join(refused));
                }
            };
        }
        let instance_id = join.body.group_instance_id.as_deref();
        if let Err(code) = self.check_member(&join.body.member_id, instance_id) {
            return ctx.refuse(ticket, code);
        }
        let Some((id, member)) = self.members.get_key_value(&*join.body.member_id) else {
            return ctx.refuse(ticket, ErrorCode::UnknownMemberId);
        };
        let id = Arc::clone(id);
        let needs_rebalance = match self.state {
            ClassicState::PreparingRebalance => true,
            ClassicState::CompletingRebalance => !member.matches(&join.body),
            // The leader's rejoin always starts a rebalance, because it may have seen topic changes that need a new assignment.
            ClassicState::Stable => self.is_leader(&id) || !member.matches(&join.body),
            ClassicState::Empty => return ctx.refuse(ticket, ErrorCode::UnknownMemberId),
        };
        if needs_rebalance {
            self.update(ctx, ticket, &join.body, &id);
            let why = reason(RebalanceCause::Rejoin, join.body.reason.as_deref());
            self.rebalance_or_complete(ctx, self.trigger(&id), &why);
        } else {
            // The member gets the current generation again, because the response to its first request may have been lost.
            let response = self.joined(&id);
            ctx.respond(ticket, GroupResponse::Join(response));
        }
    }

    fn add(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        ticket: Ticket,
        join: &ClientJoin,
        id: Arc<str>,
    ) {
        let mut member = ClassicMember::new(&join.client, &join.body);
        member.joining = Some(ticket);
        if let Some(initial) = &mut self.initial {
            initial.has_grown = true;
        }
        if let Some(instance_id) = &member.instance_id {
            let instance_id = Arc::clone(instance_id);
            self.static_members.insert(instance_id, Arc::clone(&id));
        }
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::from(&*join.body.protocol_type));
        }
        if self.leader.is_none() {
            self.leader = Some(Arc::clone(&id));
        }
        self.pending_join.remove(&id);
        ctx.renew_session(&id, NEW_MEMBER_TIMEOUT_MS);
        self.members.insert(Arc::clone(&id), Box::new(member));
        let why = reason(RebalanceCause::Join, join.body.reason.as_deref());
        self.rebalance_or_complete(ctx, self.trigger(&id), &why);
    }

    /// Updates a member from its JoinGroup, which then waits for the next generation.
    fn update(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        ticket: Ticket,
        join: &JoinGroupRequest,
        id: &str,
    ) {
        if let Some(member) = self.members.get_mut(id) {
            member.update(join);
            if let Some(earlier) = member.joining.replace(ticket) {
                // The member sent a second request, so it no longer waits for the response to the first.
                ctx.refuse(earlier, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// Replaces the previous holder of an instance id with a new static member.
    fn replace(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        ticket: Ticket,
        join: &ClientJoin,
        old_id: &Arc<str>,
        id: &Arc<str>,
    ) {
        let Some(old) = self.members.get(old_id) else {
            return ctx.refuse(ticket, ErrorCode::UnknownMemberId);
        };
        let member = old.replaced_by(&join.body);
        ctx.renew_session(id, old.session_timeout_ms);
        if self.state == ClassicState::Stable && self.keeps_protocol(old_id, &member) {
            return self.replace_without_rebalance(
                ctx,
                ticket,
                join.client.version,
                old_id,
                id,
                member,
            );
        }

        if let Some(mut old) = self.members.remove(old_id) {
            ctx.cancel_timer(ClassicTimer::Session(Arc::clone(old_id)));
            if let Some(ticket) = old.joining.take() {
                let refused = refused(old_id, ErrorCode::FencedInstanceId);
                ctx.respond(ticket, GroupResponse::Join(refused));
            }
            if let Some(ticket) = old.syncing.take() {
                ctx.refuse(ticket, ErrorCode::FencedInstanceId);
            }
        }
        if let Some(instance_id) = &member.instance_id {
            let instance_id = Arc::clone(instance_id);
            self.static_members.insert(instance_id, Arc::clone(id));
        }
        if self.is_leader(old_id) {
            self.leader = Some(Arc::clone(id));
        }
        self.members.insert(Arc::clone(id), Box::new(member));
        self.update(ctx, ticket, &join.body, id);
        let why = reason(RebalanceCause::Replacement, join.body.reason.as_deref());
        self.rebalance_or_complete(ctx, self.trigger(id), &why);
    }

    /// Returns whether the group would choose its current protocol again, with `member` in the place of `old_id`.
    fn keeps_protocol(&self, old_id: &Arc<str>, member: &ClassicMember) -> bool {
        let members = self.members.iter();
        let members = members.map(|(id, known)| if id == old_id { member } else { &**known });
        select_protocol(members) == self.protocol.as_deref()
    }

    /// Gives the new member the assignment of the old one, without disturbing the others. It becomes a member when the record is replayed.
    fn replace_without_rebalance(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        ticket: Ticket,
        version: i16,
        old_id: &Arc<str>,
        id: &Arc<str>,
        member: ClassicMember,
    ) {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let mut response =
            self.joined(old_id).with_member_id((**id).to_owned().into()).with_members(Vec::new());
        let leads = self.is_leader(old_id);
        if SKIP_ASSIGNMENT <= version && leads {
            let others = self.members.iter().filter(|(known, _)| *known != old_id);
            let others = others.map(|(id, member)| shown_to_leader(id, member, protocol));
            let members = others.chain([shown_to_leader(id, &member, protocol)]);
            response.members = members.collect();
            response.leader = (**id).to_owned().into();
            response.skip_assignment = true;
        }
        // In older versions the response names the replaced leader. The member then does not take itself for the leader
        // and computes no assignment, which no other member would receive.

        let mut record = self.record(&ctx.group_id, |_, member| member.assignment.clone());
        if let GroupRecord::GroupMetadata { value: Some(value), .. } = &mut record {
            let GroupMetadataValue { members, leader, .. } = value;
            members.retain(|known| *known.member_id != **old_id);
            members.push(member.record(id, protocol, member.assignment.clone()));
            if leads {
                *leader = Some((**id).to_owned());
            }
        }
        self.staged = Some((Arc::clone(id), Box::new(member)));
        ctx.effects.append.push(record);
        ctx.respond(ticket, GroupResponse::Join(response));
    }
}

/// Truncates a client's reason to 255 characters, as Kafka's clients do.
pub(super) fn truncated(reason: &str) -> &str {
    let end = reason.char_indices().nth(255).map_or(reason.len(), |(at, _)| at);
    &reason[..end]
}

/// Returns the text of a rebalance's cause, followed by the client's own reason if it gave one (KIP-800).
pub(super) fn reason(cause: RebalanceCause, clients_reason: Option<&str>) -> String {
    let what = cause.clause();
    match clients_reason {
        None | Some("") => what.to_owned(),
        Some(reason) => format!("{what}: {}", truncated(reason)),
    }
}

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
    ClassicGroup, Member, State, Timer, Turn,
    rebalance::{refused, select_protocol, shown_to_leader},
};
use crate::{
    Env, Then, Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        protocols::{self, MEMBER_ID_REQUIRED},
        rebalance::Cause,
        request::{ClientRequest, Response},
    },
};

/// How long a new member may wait to join (ms). It cannot send heartbeats yet, and a closed connection goes unnoticed
/// while its request waits.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// From this version on a leader can be told that there is nothing to assign (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;

/// A request, and the client that has sent it.
type Join = ClientRequest<JoinGroupRequest>;

impl GroupCoordinator {
    pub(in crate::group) fn join(
        &mut self,
        ticket: Ticket,
        mut join: Join,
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
            // An application goes back to the classic protocol. The offsets stay.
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

    /// A group of another type refuses a classic member. As in Apache Kafka, the response does not repeat the member id.
    pub(in crate::group) fn refuse_join(ticket: Ticket, code: ErrorCode) -> Effects {
        let response = JoinGroupResponse::default().with_error_code(code.code());
        Effects::respond(ticket, Ok(Response::Join(response)))
    }

    fn join_classic(&mut self, ticket: Ticket, join: &Join, env: &mut Env<'_>) -> Effects {
        let Some((group, mut turn)) = self.classic(&join.body.group_id.0, env) else {
            return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
        };
        group.join(&mut turn, ticket, join);
        turn.effects
    }

    /// Handles a join for which no classic group exists. The group's record is written first, even if the join then
    /// fails, and the member joins afterwards.
    pub(in crate::group) fn join_first(ticket: Ticket, join: Join, env: &Env<'_>) -> Effects {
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
        Effects { append: vec![record], then: Some(Then::new(then)), ..Effects::default() }
    }
}

impl ClassicGroup {
    fn join(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: &Join) {
        if !self.has_room_for(&join.body.member_id, turn.config.max_size) {
            self.remove(turn, &join.body.member_id);
            let refused = refused("", ErrorCode::GroupMaxSizeReached);
            turn.respond(ticket, Response::Join(refused));
        } else if !self.suits(&join.body) {
            turn.refuse(ticket, ErrorCode::InconsistentGroupProtocol);
        } else if join.body.member_id.is_empty() {
            self.join_anew(turn, ticket, join);
        } else {
            self.join_again(turn, ticket, join);
        }
    }

    /// During the join phase only the waiting members count, because the group may have more members than it may keep.
    /// The last to rejoin are then refused.
    fn has_room_for(&self, member_id: &str, max: usize) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            State::Empty => true,
            State::PreparingRebalance => {
                let waiting = self.members.values();
                let waiting = waiting.filter(|member| member.joining.is_some());
                member.is_some_and(|member| member.joining.is_some()) || waiting.count() < max
            }
            State::CompletingRebalance | State::Stable => {
                member.is_some() || self.members.len() < max
            }
        }
    }

    /// Is there a protocol that this member and all the others have?
    fn suits(&self, join: &JoinGroupRequest) -> bool {
        if self.state == State::Empty {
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

    fn join_anew(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: &Join) {
        let instance_id = join.body.group_instance_id.as_deref();
        let prefix = instance_id.unwrap_or(&join.client.id);
        let id: Arc<str> = Arc::from(format!("{prefix}-{}", (turn.new_id)()));
        let known = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
        if let Some(old_id) = known.cloned() {
            self.replace(turn, ticket, join, &old_id, &id);
        } else if instance_id.is_none() && MEMBER_ID_REQUIRED <= join.client.version {
            let response = refused(&id, ErrorCode::MemberIdRequired);
            turn.expect(&id, join.body.session_timeout_ms);
            self.pending_join.insert(id);
            turn.respond(ticket, Response::Join(response));
        } else {
            self.add(turn, ticket, join, id);
        }
    }

    fn join_again(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: &Join) {
        if let Some(id) = self.pending_join.get(&*join.body.member_id).cloned() {
            return match join.body.group_instance_id {
                None => self.add(turn, ticket, join, id),
                // Static members are never given an id in advance. A real broker stumbles over one that has got one.
                Some(_) => {
                    let refused = refused("", ErrorCode::UnknownServerError);
                    turn.respond(ticket, Response::Join(refused));
                }
            };
        }
        let instance_id = join.body.group_instance_id.as_deref();
        if let Err(code) = self.check_member(&join.body.member_id, instance_id) {
            return turn.refuse(ticket, code);
        }
        let Some((id, member)) = self.members.get_key_value(&*join.body.member_id) else {
            return turn.refuse(ticket, ErrorCode::UnknownMemberId);
        };
        let id = Arc::clone(id);
        let tells_news = match self.state {
            State::PreparingRebalance => true,
            State::CompletingRebalance => !member.matches(&join.body),
            // The leader may have seen something in the topics that calls for another assignment.
            State::Stable => self.is_leader(&id) || !member.matches(&join.body),
            State::Empty => return turn.refuse(ticket, ErrorCode::UnknownMemberId),
        };
        if tells_news {
            self.update(turn, ticket, &join.body, &id);
            let why = reason(Cause::Rejoin, join.body.reason.as_deref());
            self.rebalance_or_complete(turn, self.culprit(&id), &why);
        } else {
            // The response to its first request may have been lost.
            let response = self.joined(&id);
            turn.respond(ticket, Response::Join(response));
        }
    }

    fn add(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: &Join, id: Arc<str>) {
        let mut member = Member::new(&join.client, &join.body);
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
        turn.expect(&id, NEW_MEMBER_TIMEOUT_MS);
        self.members.insert(Arc::clone(&id), Box::new(member));
        let why = reason(Cause::Join, join.body.reason.as_deref());
        self.rebalance_or_complete(turn, self.culprit(&id), &why);
    }

    /// A member waits for the next generation.
    fn update(&mut self, turn: &mut Turn<'_>, ticket: Ticket, join: &JoinGroupRequest, id: &str) {
        if let Some(member) = self.members.get_mut(id) {
            member.update(join);
            if let Some(earlier) = member.joining.replace(ticket) {
                // The member sent a second request, so it no longer waits for the response to the first.
                turn.refuse(earlier, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// A static member takes the place of the one that had its instance id.
    fn replace(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        join: &Join,
        old_id: &Arc<str>,
        id: &Arc<str>,
    ) {
        let Some(old) = self.members.get(old_id) else {
            return turn.refuse(ticket, ErrorCode::UnknownMemberId);
        };
        let member = old.replaced_by(&join.body);
        turn.expect(id, old.session_timeout_ms);
        if self.state == State::Stable && self.stays_chosen(old_id, &member) {
            return self.replace_quietly(turn, ticket, join.client.version, old_id, id, member);
        }

        if let Some(mut old) = self.members.remove(old_id) {
            turn.cancel(Timer::Session(Arc::clone(old_id)));
            if let Some(ticket) = old.joining.take() {
                let refused = refused(old_id, ErrorCode::FencedInstanceId);
                turn.respond(ticket, Response::Join(refused));
            }
            if let Some(ticket) = old.syncing.take() {
                turn.refuse(ticket, ErrorCode::FencedInstanceId);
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
        self.update(turn, ticket, &join.body, id);
        let why = reason(Cause::Replacement, join.body.reason.as_deref());
        self.rebalance_or_complete(turn, self.culprit(id), &why);
    }

    /// Would the group choose the protocol that it has, with `member` in the place of the one with this id?
    fn stays_chosen(&self, old_id: &Arc<str>, member: &Member) -> bool {
        let members = self.members.iter();
        let members = members.map(|(id, known)| if id == old_id { member } else { &**known });
        select_protocol(members) == self.protocol.as_deref()
    }

    /// Nothing changes for the others, and the new member gets the assignment of the old one. It is a member when
    /// that has been written down.
    fn replace_quietly(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        version: i16,
        old_id: &Arc<str>,
        id: &Arc<str>,
        member: Member,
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

        let mut record = self.record(&turn.group_id, |_, member| member.assignment.clone());
        if let GroupRecord::GroupMetadata { value: Some(value), .. } = &mut record {
            let GroupMetadataValue { members, leader, .. } = value;
            members.retain(|known| *known.member_id != **old_id);
            members.push(member.record(id, protocol, member.assignment.clone()));
            if leads {
                *leader = Some((**id).to_owned());
            }
        }
        self.staged = Some((Arc::clone(id), Box::new(member)));
        turn.effects.append.push(record);
        turn.respond(ticket, Response::Join(response));
    }
}

/// A client's reason for something, as much of it as clients of Kafka send.
pub(super) fn cut(reason: &str) -> &str {
    let end = reason.char_indices().nth(255).map_or(reason.len(), |(at, _)| at);
    &reason[..end]
}

/// The event, and the reason that the client gives (KIP-800).
pub(super) fn reason(cause: Cause, clients_reason: Option<&str>) -> String {
    let what = cause.clause();
    match clients_reason {
        None | Some("") => what.to_owned(),
        Some(reason) => format!("{what}: {}", cut(reason)),
    }
}

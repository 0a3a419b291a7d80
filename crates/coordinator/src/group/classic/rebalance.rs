//! The rebalance of a classic group: members are told to rejoin, awaited, and told the new generation's leader.
//!
//! - The wait ends when all members and all clients with a pending member id have joined, or after the longest
//!   rebalance timeout of the members. Members that have not joined by then are removed; static members stay until
//!   their session expires.
//! - A group that was empty always waits for `group.initial.rebalance.delay.ms`, and longer while more members arrive,
//!   so that the members of a starting application join one generation. If the delay is 0, the group waits a few
//!   milliseconds for clients with a pending member id.
//! - A member that has joined must also send SyncGroup within the rebalance timeout.

use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use kafka_protocol::messages::{JoinGroupResponse, join_group_response::JoinGroupResponseMember};
use protocol::{error::ErrorCode, records::group::GroupMetadataValue};
use tracing::info;

use super::{ClassicGroup, Member, State, Timer, Turn};
use crate::group::{
    Task, protocols,
    rebalance::{Cause, Culprit, Rebalance},
    request::Response,
};

/// The minimum wait for static members when none has rejoined (ms). A client may set its timeout to 0, and a timer that
/// is always due again at once would keep the broker from all other work.
const WAIT_AGAIN_MIN_MS: i32 = 1000;

/// The wait for clients that were just given a member id, which rejoin at once (ms). A first generation without them
/// would end before any member reads, and a thousand members that start together would cause several of those.
const COMING_MS: i32 = 5;

/// How the first members of an empty group wait for others.
#[derive(Debug)]
pub(super) struct InitialDelay {
    /// The current delay, and the total delay still allowed after it (ms).
    delay_ms: i32,
    remaining_ms: i32,
    /// A member joined during the current delay.
    pub(super) has_grown: bool,
}

impl ClassicGroup {
    /// Begins a rebalance, or ends the one that has begun if this was all it waited for.
    pub(super) fn rebalance_or_complete(
        &mut self,
        turn: &mut Turn<'_>,
        member: Option<Culprit>,
        reason: &str,
    ) {
        if self.state == State::PreparingRebalance {
            self.complete_if_all_joined(turn);
        } else {
            self.prepare_rebalance(turn, member, reason);
        }
    }

    pub(super) fn prepare_rebalance(
        &mut self,
        turn: &mut Turn<'_>,
        member: Option<Culprit>,
        reason: &str,
    ) {
        let group_id = &turn.group_id;
        let state = self.state;
        let generation = self.generation;
        info!(?group_id, %state, generation, reason, "preparing to rebalance");
        turn.effects.tasks.push(Task::Report(Rebalance {
            group_id: Arc::clone(group_id),
            member,
            cause: reason.to_owned(),
        }));
        if self.state == State::CompletingRebalance {
            self.call_off(turn, ErrorCode::RebalanceInProgress);
        }
        self.pending_sync.clear();
        turn.cancel(Timer::Sync);

        let was_empty = self.state == State::Empty;
        self.enter(State::PreparingRebalance, turn.now);
        if was_empty {
            let delay_ms = self.initial_delay_ms(turn);
            self.initial = Some(InitialDelay {
                delay_ms,
                remaining_ms: self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0),
                has_grown: false,
            });
            turn.wake(Timer::Join, delay_ms);
        } else if self.have_all_joined() {
            self.begin_generation(turn);
        } else {
            turn.wake(Timer::Join, self.rebalance_timeout_ms());
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, turn: &mut Turn<'_>) {
        let is_waiting = self.state == State::PreparingRebalance && self.initial.is_none();
        if is_waiting && self.have_all_joined() {
            self.begin_generation(turn);
        }
    }

    pub(super) fn joining_is_due(&mut self, turn: &mut Turn<'_>) {
        if self.state != State::PreparingRebalance {
            return;
        }
        let delay_ms = self.initial_delay_ms(turn);
        match &mut self.initial {
            Some(initial) if initial.has_grown && initial.remaining_ms != 0 => {
                let delay_ms = delay_ms.min(initial.remaining_ms);
                *initial = InitialDelay {
                    delay_ms,
                    remaining_ms: (initial.remaining_ms - initial.delay_ms).max(0),
                    has_grown: false,
                };
                turn.wake(Timer::Join, delay_ms);
            }
            _ => self.begin_generation(turn),
        }
    }

    fn initial_delay_ms(&self, turn: &Turn<'_>) -> i32 {
        let delay_ms = turn.config.initial_rebalance_delay_ms;
        if self.pending_join.is_empty() { delay_ms } else { delay_ms.max(COMING_MS) }
    }

    /// Begins the next generation with the members that have joined.
    fn begin_generation(&mut self, turn: &mut Turn<'_>) {
        turn.cancel(Timer::Join);
        let late = self.members.iter();
        let late = late.filter(|(_, it)| it.joining.is_none() && it.instance_id.is_none());
        let late: Vec<Arc<str>> = late.map(|(id, _)| Arc::clone(id)).collect();
        for member_id in late {
            let client_id = self.client_id(&member_id);
            info!(
                group_id = ?turn.group_id, ?member_id, client_id, "a member did not join in time"
            );
            self.remove(turn, &member_id);
            turn.cancel(Timer::Session(member_id));
        }
        if !self.elect_leader() && !self.members.is_empty() {
            // Static members, and none of them has come: until their sessions end.
            let timeout_ms = self.rebalance_timeout_ms().max(WAIT_AGAIN_MIN_MS);
            turn.wake(Timer::Join, timeout_ms);
            return;
        }
        self.initial = None;
        self.pending_sync.clear();
        self.generation = self.generation.wrapping_add(1);
        let protocol = select_protocol(self.members.values().map(|member| &**member));
        self.protocol = protocol.map(Arc::from);
        self.note_subscriptions();

        let group_id = &turn.group_id;
        let generation = self.generation;
        let member_count = self.members.len();
        info!(?group_id, generation, member_count, "a generation begins");
        if self.members.is_empty() {
            self.enter(State::Empty, turn.now);
            let record = self.record(group_id, |_, member| member.assignment.clone());
            turn.effects.append.push(record);
            return;
        }
        self.enter(State::CompletingRebalance, turn.now);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.members.get_mut(&id) else {
                continue;
            };
            member.is_new = false;
            turn.expect(&id, member.session_timeout_ms);
            if let Some(ticket) = member.joining.take() {
                let response = self.joined(&id);
                turn.respond(ticket, Response::Join(response));
            }
            self.pending_sync.insert(id);
        }
        turn.wake(Timer::Sync, self.rebalance_timeout_ms());
    }

    /// The leader stays if it has joined; otherwise another that has is elected. `false` if there is none.
    fn elect_leader(&mut self) -> bool {
        let has_joined = |id: &str| {
            let member = self.members.get(id);
            member.is_some_and(|member| member.joining.is_some())
        };
        if self.leader.as_deref().is_some_and(has_joined) {
            return true;
        }
        let mut members = self.members.iter();
        match members.find(|(_, member)| member.joining.is_some()) {
            Some((id, _)) => {
                self.leader = Some(Arc::clone(id));
                true
            }
            None => false,
        }
    }

    /// This member's JoinGroup response for the current generation. The leader's lists all members.
    pub(super) fn joined(&self, member_id: &Arc<str>) -> JoinGroupResponse {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(|it| it.to_owned().into());
        let response = JoinGroupResponse::default()
            .with_member_id((**member_id).to_owned().into())
            .with_generation_id(self.generation)
            .with_protocol_type(text(&self.protocol_type))
            .with_protocol_name(text(&self.protocol))
            .with_leader(text(&self.leader).unwrap_or_default());
        if self.is_leader(member_id) {
            response.with_members(self.shown_to_leader())
        } else {
            response
        }
    }

    pub(super) fn shown_to_leader(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter();
        let members = members.map(|(id, member)| shown_to_leader(id, member, protocol));
        members.collect()
    }

    fn have_all_joined(&self) -> bool {
        let mut members = self.members.values();
        self.pending_join.is_empty() && members.all(|member| member.joining.is_some())
    }

    /// Abandons this generation's assignment: waiting SyncGroup requests fail with `code`.
    fn call_off(&mut self, turn: &mut Turn<'_>, code: ErrorCode) {
        for (id, member) in &mut self.members {
            member.assignment.clear();
            if let Some(ticket) = member.syncing.take() {
                turn.refuse(ticket, code);
                turn.expect(id, member.session_timeout_ms);
            }
        }
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub(super) fn syncing_is_due(&mut self, turn: &mut Turn<'_>) {
        if !matches!(self.state, State::CompletingRebalance | State::Stable) {
            return;
        }
        let late = std::mem::take(&mut self.pending_sync);
        if late.is_empty() {
            return;
        }
        let culprit = late.first().and_then(|id| self.culprit(id));
        for member_id in late {
            let client_id = self.client_id(&member_id);
            info!(
                group_id = ?turn.group_id, ?member_id, client_id, "a member did not sync in time"
            );
            self.remove(turn, &member_id);
            turn.cancel(Timer::Session(member_id));
        }
        self.prepare_rebalance(turn, culprit, Cause::SyncTimeout.clause());
    }

    pub(super) fn session_is_over(&mut self, turn: &mut Turn<'_>, member_id: &Arc<str>) {
        let is_gone = match self.members.get(member_id) {
            Some(member) => !member.is_alive_without_heartbeats(),
            None => self.pending_join.contains(member_id),
        };
        if !is_gone {
            return;
        }
        let client_id = self.client_id(member_id);
        info!(
            group_id = ?turn.group_id, ?member_id, client_id, "a member's session has timed out"
        );
        let culprit = self.culprit(member_id);
        self.remove(turn, member_id);
        match self.state {
            // A real broker does not care here whether an empty group still waits for its first members.
            State::PreparingRebalance if self.have_all_joined() => self.begin_generation(turn),
            State::Stable | State::CompletingRebalance if culprit.is_some() => {
                self.prepare_rebalance(turn, culprit, Cause::SessionTimeout.clause());
            }
            _ => (),
        }
    }

    /// Returns the client id for the log, or `None` for a member that has only been given an id.
    pub(super) fn client_id(&self, member_id: &str) -> Option<&str> {
        let member = self.members.get(member_id)?;
        Some(member.client_id())
    }

    /// `None` of a member that has only been given an id.
    pub(in crate::group) fn culprit(&self, member_id: &str) -> Option<Culprit> {
        let member = self.members.get(member_id)?;
        Some(Culprit::new(member.client_id(), member.client_host()))
    }

    /// Removes a member or a pending member id. The member's waiting requests fail with UNKNOWN_MEMBER_ID.
    pub(super) fn remove(&mut self, turn: &mut Turn<'_>, member_id: &str) {
        if let Some(member) = self.members.remove(member_id) {
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
            if let Some(ticket) = member.joining {
                let refused = refused("", ErrorCode::UnknownMemberId);
                turn.respond(ticket, Response::Join(refused));
            }
            if let Some(ticket) = member.syncing {
                turn.refuse(ticket, ErrorCode::UnknownMemberId);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
    }

    /// A record of this group could not be appended, and the requests that depended on it have already failed. An
    /// unwritten empty generation is no loss, because it has no members.
    pub(super) fn not_written(
        &mut self,
        turn: &mut Turn<'_>,
        value: &GroupMetadataValue,
        code: ErrorCode,
    ) {
        self.staged = None;
        let is_assignment = !value.members.is_empty() && self.state == State::CompletingRebalance;
        if is_assignment && value.generation == self.generation {
            self.call_off(turn, code);
            self.prepare_rebalance(turn, None, "the assignment could not be written");
        }
    }
}

pub(super) fn shown_to_leader(
    id: &str,
    member: &Member,
    protocol: &str,
) -> JoinGroupResponseMember {
    let instance_id = member.instance_id.as_deref();
    JoinGroupResponseMember::default()
        .with_member_id(id.to_owned().into())
        .with_group_instance_id(instance_id.map(|id| id.to_owned().into()))
        .with_metadata(member.metadata(protocol).cloned().unwrap_or_default())
}

/// A refusal for a member with this id, which need not be the one in the request.
pub(super) fn refused(member_id: &str, code: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_member_id(member_id.to_owned().into())
        .with_error_code(code.code())
}

/// The protocol that most members like best among those that all have.
pub(super) fn select_protocol<'a>(
    members: impl Iterator<Item = &'a Member> + Clone,
) -> Option<&'a str> {
    let first = members.clone().next()?;
    let common = protocols::common(members.clone().map(Member::protocols))?;
    // By name: how many like it best, and how many the first member likes better.
    let mut votes: HashMap<&str, (usize, Reverse<usize>)> = HashMap::with_capacity(common.len());
    for (rank, protocol) in first.protocols().enumerate() {
        if common.contains(protocol) {
            votes.entry(protocol).or_insert((0, Reverse(rank)));
        }
    }
    for member in members {
        let choice = member.protocols().find(|name| common.contains(name));
        if let Some((count, _)) = choice.and_then(|name| votes.get_mut(name)) {
            *count += 1;
        }
    }
    // Between equals it is as the first member likes it.
    let most = votes.into_iter().max_by_key(|(_, votes)| *votes);
    most.map(|(protocol, _)| protocol)
}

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

use super::{ClassicContext, ClassicGroup, ClassicMember, ClassicState, ClassicTimer};
use crate::group::{
    GroupTask, protocols,
    rebalance::{Rebalance, RebalanceCause, RebalanceTrigger},
    request::GroupResponse,
};

/// The minimum wait for static members when none has rejoined (ms). A client may set its timeout to 0, and a timer that
/// is always due again at once would keep the broker from all other work.
const WAIT_AGAIN_MIN_MS: i32 = 1000;

/// The wait for clients that were just given a member id, which rejoin at once (ms). A first generation without them
/// would end before any member reads, and a thousand members that start together would cause several of those.
const PENDING_JOIN_WAIT_MS: i32 = 5;

/// The delay for which the first members of an empty group wait for more.
#[derive(Debug)]
pub(super) struct InitialDelay {
    /// The current delay, and the total delay still allowed after it (ms).
    delay_ms: i32,
    remaining_ms: i32,
    /// A member joined during the current delay.
    pub(super) has_grown: bool,
}

impl ClassicGroup {
    /// Begins a rebalance. If one is already under way, completes it if all members have now joined.
    pub(super) fn rebalance_or_complete(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        member: Option<RebalanceTrigger>,
        reason: &str,
    ) {
        if self.state == ClassicState::PreparingRebalance {
            self.complete_if_all_joined(ctx);
        } else {
            self.prepare_rebalance(ctx, member, reason);
        }
    }

    pub(super) fn prepare_rebalance(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        member: Option<RebalanceTrigger>,
        reason: &str,
    ) {
        let group_id = &ctx.group_id;
        let state = self.state;
        let generation = self.generation;
        info!(?group_id, %state, generation, reason, "preparing to rebalance");
        ctx.effects.tasks.push(GroupTask::Report(Rebalance {
            group_id: Arc::clone(group_id),
            member,
            cause: reason.to_owned(),
        }));
        if self.state == ClassicState::CompletingRebalance {
            self.abandon_assignment(ctx, ErrorCode::RebalanceInProgress);
        }
        self.pending_sync.clear();
        ctx.cancel_timer(ClassicTimer::Sync);

        let was_empty = self.state == ClassicState::Empty;
        self.enter(ClassicState::PreparingRebalance, ctx.now);
        if was_empty {
            let delay_ms = self.initial_delay_ms(ctx);
            self.initial = Some(InitialDelay {
                delay_ms,
                remaining_ms: self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0),
                has_grown: false,
            });
            ctx.set_timer(ClassicTimer::Join, delay_ms);
        } else if self.have_all_joined() {
            self.begin_generation(ctx);
        } else {
            ctx.set_timer(ClassicTimer::Join, self.rebalance_timeout_ms());
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, ctx: &mut ClassicContext<'_>) {
        let is_waiting = self.state == ClassicState::PreparingRebalance && self.initial.is_none();
        if is_waiting && self.have_all_joined() {
            self.begin_generation(ctx);
        }
    }

    pub(super) fn on_join_timeout(&mut self, ctx: &mut ClassicContext<'_>) {
        if self.state != ClassicState::PreparingRebalance {
            return;
        }
        let delay_ms = self.initial_delay_ms(ctx);
        match &mut self.initial {
            Some(initial) if initial.has_grown && initial.remaining_ms != 0 => {
                let delay_ms = delay_ms.min(initial.remaining_ms);
                *initial = InitialDelay {
                    delay_ms,
                    remaining_ms: (initial.remaining_ms - initial.delay_ms).max(0),
                    has_grown: false,
                };
                ctx.set_timer(ClassicTimer::Join, delay_ms);
            }
            _ => self.begin_generation(ctx),
        }
    }

    fn initial_delay_ms(&self, ctx: &ClassicContext<'_>) -> i32 {
        let delay_ms = ctx.config.initial_rebalance_delay_ms;
        if self.pending_join.is_empty() { delay_ms } else { delay_ms.max(PENDING_JOIN_WAIT_MS) }
    }

    /// Begins the next generation with the members that have joined.
    fn begin_generation(&mut self, ctx: &mut ClassicContext<'_>) {
        ctx.cancel_timer(ClassicTimer::Join);
        let late = self.members.iter();
        let late = late.filter(|(_, it)| it.joining.is_none() && it.instance_id.is_none());
        let late: Vec<Arc<str>> = late.map(|(id, _)| Arc::clone(id)).collect();
        for member_id in late {
            let client_id = self.client_id(&member_id);
            info!(
                group_id = ?ctx.group_id, ?member_id, client_id, "a member did not join in time"
            );
            self.remove(ctx, &member_id);
            ctx.cancel_timer(ClassicTimer::Session(member_id));
        }
        if !self.elect_leader() && !self.members.is_empty() {
            // Only static members are left, and none has rejoined. The group waits until one does, or until their sessions expire.
            let timeout_ms = self.rebalance_timeout_ms().max(WAIT_AGAIN_MIN_MS);
            ctx.set_timer(ClassicTimer::Join, timeout_ms);
            return;
        }
        self.initial = None;
        self.pending_sync.clear();
        self.generation = self.generation.wrapping_add(1);
        let protocol = select_protocol(self.members.values().map(|member| &**member));
        self.protocol = protocol.map(Arc::from);
        self.note_subscriptions();

        let group_id = &ctx.group_id;
        let generation = self.generation;
        let member_count = self.members.len();
        info!(?group_id, generation, member_count, "a generation begins");
        if self.members.is_empty() {
            self.enter(ClassicState::Empty, ctx.now);
            let record = self.record(group_id, |_, member| member.assignment.clone());
            ctx.effects.append.push(record);
            return;
        }
        self.enter(ClassicState::CompletingRebalance, ctx.now);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.members.get_mut(&id) else {
                continue;
            };
            member.is_new = false;
            ctx.renew_session(&id, member.session_timeout_ms);
            if let Some(ticket) = member.joining.take() {
                let response = self.joined(&id);
                ctx.respond(ticket, GroupResponse::Join(response));
            }
            self.pending_sync.insert(id);
        }
        ctx.set_timer(ClassicTimer::Sync, self.rebalance_timeout_ms());
    }

    /// Keeps the leader if it has joined, and otherwise elects a member that has. Returns `false` if no member has joined.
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

    /// Returns the member's JoinGroup response for the current generation. The leader's response lists all members.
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
    fn abandon_assignment(&mut self, ctx: &mut ClassicContext<'_>, code: ErrorCode) {
        for (id, member) in &mut self.members {
            member.assignment.clear();
            if let Some(ticket) = member.syncing.take() {
                ctx.refuse(ticket, code);
                ctx.renew_session(id, member.session_timeout_ms);
            }
        }
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub(super) fn on_sync_timeout(&mut self, ctx: &mut ClassicContext<'_>) {
        if !matches!(self.state, ClassicState::CompletingRebalance | ClassicState::Stable) {
            return;
        }
        let late = std::mem::take(&mut self.pending_sync);
        if late.is_empty() {
            return;
        }
        let trigger = late.first().and_then(|id| self.trigger(id));
        for member_id in late {
            let client_id = self.client_id(&member_id);
            info!(
                group_id = ?ctx.group_id, ?member_id, client_id, "a member did not sync in time"
            );
            self.remove(ctx, &member_id);
            ctx.cancel_timer(ClassicTimer::Session(member_id));
        }
        self.prepare_rebalance(ctx, trigger, RebalanceCause::SyncTimeout.clause());
    }

    pub(super) fn on_session_timeout(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        member_id: &Arc<str>,
    ) {
        let is_gone = match self.members.get(member_id) {
            Some(member) => !member.is_alive_without_heartbeats(),
            None => self.pending_join.contains(member_id),
        };
        if !is_gone {
            return;
        }
        let client_id = self.client_id(member_id);
        info!(
            group_id = ?ctx.group_id, ?member_id, client_id, "a member's session has timed out"
        );
        let trigger = self.trigger(member_id);
        self.remove(ctx, member_id);
        match self.state {
            // The generation begins if all remaining members have joined. As in Apache Kafka, that also ends the initial delay.
            ClassicState::PreparingRebalance if self.have_all_joined() => {
                self.begin_generation(ctx)
            }
            ClassicState::Stable | ClassicState::CompletingRebalance if trigger.is_some() => {
                self.prepare_rebalance(ctx, trigger, RebalanceCause::SessionTimeout.clause());
            }
            _ => (),
        }
    }

    /// Returns the member's client id, or `None` if the member id is still pending.
    pub(super) fn client_id(&self, member_id: &str) -> Option<&str> {
        let member = self.members.get(member_id)?;
        Some(member.client_id())
    }

    /// Returns the member's client, or `None` if the member id is still pending.
    pub(crate) fn trigger(&self, member_id: &str) -> Option<RebalanceTrigger> {
        let member = self.members.get(member_id)?;
        Some(RebalanceTrigger::new(member.client_id(), member.client_host()))
    }

    /// Removes a member or a pending member id. The member's waiting requests fail with UNKNOWN_MEMBER_ID.
    pub(super) fn remove(&mut self, ctx: &mut ClassicContext<'_>, member_id: &str) {
        if let Some(member) = self.members.remove(member_id) {
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
            if let Some(ticket) = member.joining {
                let refused = refused("", ErrorCode::UnknownMemberId);
                ctx.respond(ticket, GroupResponse::Join(refused));
            }
            if let Some(ticket) = member.syncing {
                ctx.refuse(ticket, ErrorCode::UnknownMemberId);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
    }

    /// Runs after a record of this group could not be appended. The requests that depended on it have already failed. Only a lost
    /// assignment needs another rebalance, because an empty generation has no members to tell.
    pub(super) fn on_append_failed(
        &mut self,
        ctx: &mut ClassicContext<'_>,
        value: &GroupMetadataValue,
        code: ErrorCode,
    ) {
        self.staged = None;
        let is_assignment =
            !value.members.is_empty() && self.state == ClassicState::CompletingRebalance;
        if is_assignment && value.generation == self.generation {
            self.abandon_assignment(ctx, code);
            self.prepare_rebalance(ctx, None, "the assignment could not be written");
        }
    }
}

pub(super) fn shown_to_leader(
    id: &str,
    member: &ClassicMember,
    protocol: &str,
) -> JoinGroupResponseMember {
    let instance_id = member.instance_id.as_deref();
    JoinGroupResponseMember::default()
        .with_member_id(id.to_owned().into())
        .with_group_instance_id(instance_id.map(|id| id.to_owned().into()))
        .with_metadata(member.metadata(protocol).cloned().unwrap_or_default())
}

/// Builds a JoinGroup error response. Its member id may differ from the one in the request.
pub(super) fn refused(member_id: &str, code: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_member_id(member_id.to_owned().into())
        .with_error_code(code.code())
}

/// Returns the protocol that most members prefer, among those that all members support.
pub(super) fn select_protocol<'a>(
    members: impl Iterator<Item = &'a ClassicMember> + Clone,
) -> Option<&'a str> {
    let first = members.clone().next()?;
    let common = protocols::common(members.clone().map(ClassicMember::protocols))?;
    // Each protocol has its number of votes, and its rank in the first member's list.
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
    // The first member's preference breaks a tie.
    let most = votes.into_iter().max_by_key(|(_, votes)| *votes);
    most.map(|(protocol, _)| protocol)
}

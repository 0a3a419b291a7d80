//! Groups of the classic protocol: members join, the leader assigns, and all members receive their assignments.
//!
//! - A generation begins when all members have joined or the late ones have been removed. It is written to the log when
//!   the leader has sent the assignment, and a group is loaded from that record.
//! - Pending joins and session deadlines exist only in this broker's memory. After a leader change or a restart the
//!   last written generation applies, without the members that have gone since: see [`departures`].
//! - Member metadata and assignments are opaque to the broker. Only [`super::embedded`] decodes them.
//!
//! The requests are [`join`], [`sync`] (with heartbeats) and [`leave`]. They build on [`member`], [`state`] and
//! [`rebalance`]. [`show`] lists and describes groups.

mod departures;
pub(super) mod join;
pub(super) mod leave;
mod member;
mod migration;
mod rebalance;
mod show;
mod state;
mod sync;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, mem,
    sync::Arc,
};

use config::Groups;
use protocol::{
    error::ErrorCode,
    records::group::{GroupMetadataKey, GroupMetadataValue, GroupRecord},
};
use uuid::Uuid;

use self::{member::ClassicMember, rebalance::InitialDelay, state::ClassicState};
use super::{
    Effects, Group, GroupCoordinator, OffsetCommitter, RetentionBase, protocols::CONSUMER,
    request::GroupResponse,
};
use crate::{Env, RequestResult, Ticket, timers::Timers};

#[derive(Debug, Default)]
pub struct ClassicGroup {
    state: ClassicState,
    /// The time at which the group entered its state (ms). Old record versions do not have it.
    since: Option<i64>,
    protocol_type: Option<Arc<str>>,
    /// The protocol that the members have voted for.
    protocol: Option<Arc<str>>,
    generation: i32,
    leader: Option<Arc<str>>,
    /// The members by id. Invariant: all have the group's protocol type, and at least one protocol in common.
    members: BTreeMap<Arc<str>, Box<ClassicMember>>,
    /// The member id of each static member, by instance id.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were issued and have not been used to join yet.
    pending_join: BTreeSet<Arc<str>>,
    /// Members of this generation that have not sent SyncGroup yet.
    pending_sync: BTreeSet<Arc<str>>,
    /// The initial delay, which is set during the first rebalance of an empty group.
    initial: Option<InitialDelay>,
    /// The sorted topics that the members subscribe to. `None` unless the members are consumers whose subscriptions can be decoded.
    subscribed: Option<Box<[Box<str>]>>,
    /// A static member's replacement whose record is about to be appended. It joins the group when that record is replayed.
    staged: Option<(Arc<str>, Box<ClassicMember>)>,
    /// The last written generation, from which the next coordinator would load the group. `None` if it has no members.
    written: Option<Box<GroupMetadataValue>>,
}

/// The deadlines of a classic group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum ClassicTimer {
    /// The members must have sent JoinGroup.
    Join,
    /// The members must have sent SyncGroup.
    Sync,
    /// The member's session expires.
    Session(Arc<str>),
}

impl ClassicGroup {
    fn empty(now: i64) -> Self {
        Self { since: Some(now), ..Self::default() }
    }

    /// Creates a group that exists only for its offsets. It has no record of its own.
    pub(super) fn simple() -> Self {
        Self::default()
    }

    pub(super) fn state(&self) -> &'static str {
        self.state.name()
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn check_commit(&self, commit: &OffsetCommitter<'_>) -> Result<(), ErrorCode> {
        if commit.epoch < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        let is_member =
            0 <= commit.epoch || !commit.member_id.is_empty() || commit.group_instance_id.is_some();
        if is_member {
            self.check_member(commit.member_id, commit.group_instance_id)?;
            if commit.epoch != self.generation {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !commit.transactional && self.state != ClassicState::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        // A member cannot commit before it has its assignment of this generation. A transactional commit is accepted in any state.
        if !commit.transactional && self.state == ClassicState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Checks that the group allows OffsetDelete. The offsets of subscribed topics are kept in any case.
    pub(super) fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        if self.state == ClassicState::Empty || self.is_of_consumers() {
            Ok(())
        } else {
            Err(ErrorCode::NonEmptyGroup)
        }
    }

    pub(super) fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        vec![GroupRecord::GroupMetadata { key: key(group_id), value: None }]
    }

    pub(super) fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        self.subscribed.iter().flatten().map(|topic| &**topic)
    }

    /// A consumer whose subscription cannot be decoded counts as subscribed to every topic.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.binary_search_by(|known| (**known).cmp(topic)).is_ok(),
            None => self.is_of_consumers(),
        }
    }

    pub(super) fn retention_base(&self) -> Option<RetentionBase> {
        match self.state {
            _ if self.protocol_type.is_none() => Some(RetentionBase::Commit),
            ClassicState::Empty => {
                Some(self.since.map_or(RetentionBase::Commit, RetentionBase::Empty))
            }
            ClassicState::Stable if self.subscribed.is_some() => Some(RetentionBase::Commit),
            _ => None,
        }
    }

    /// Returns whether the group has no members, and no member is joining.
    pub(super) fn is_empty(&self) -> bool {
        self.state == ClassicState::Empty
    }

    pub(super) fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Checks that the member exists, and that it owns the instance id if one is given.
    fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if **known != *member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => (),
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// Returns the longest rebalance timeout of any member.
    fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self.members.values();
        let timeouts = timeouts.map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0).max(0)
    }

    fn enter(&mut self, state: ClassicState, now: i64) {
        self.state = state;
        self.since = Some(now);
    }

    /// Builds the record of this generation, with each member's assignment taken from `assignment`.
    fn record(
        &self,
        group_id: &str,
        assignment: impl Fn(&str, &ClassicMember) -> bytes::Bytes,
    ) -> GroupRecord {
        GroupRecord::GroupMetadata { key: key(group_id), value: Some(self.value(assignment)) }
    }

    fn value(
        &self,
        assignment: impl Fn(&str, &ClassicMember) -> bytes::Bytes,
    ) -> GroupMetadataValue {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(str::to_owned);
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self
            .members
            .iter()
            .map(|(id, member)| member.record(id, protocol, assignment(id, member)));
        GroupMetadataValue {
            protocol_type: text(&self.protocol_type).unwrap_or_default(),
            generation: self.generation,
            protocol: text(&self.protocol),
            leader: text(&self.leader),
            current_state_timestamp: self.since.unwrap_or(-1),
            members: members.collect(),
        }
    }

    /// Applies a record of this group. Members that stay keep their state that is not in the record. Returns whether
    /// the record completes a rebalance.
    fn replay(&mut self, value: &GroupMetadataValue) -> bool {
        if self.written.as_deref() == Some(value) {
            // The record only notes departures. The rebalance that they have caused continues.
            return false;
        }
        let staged = self.staged.take();
        let protocol_type = &*value.protocol_type;
        self.protocol_type = (!protocol_type.is_empty()).then(|| Arc::from(protocol_type));
        self.protocol = value.protocol.as_deref().map(Arc::from);
        self.generation = value.generation;
        self.leader = value.leader.as_deref().map(Arc::from);
        self.since = (value.current_state_timestamp != -1).then_some(value.current_state_timestamp);

        let mut known = mem::take(&mut self.members);
        known.extend(staged);
        self.static_members.clear();
        let protocol = value.protocol.as_deref().unwrap_or_default();
        for metadata in &value.members {
            let (id, member) = match known.remove_entry(&*metadata.member_id) {
                Some((id, mut member)) => {
                    member.apply_record(metadata, protocol);
                    (id, member)
                }
                None => {
                    let id = Arc::from(&*metadata.member_id);
                    (id, Box::new(ClassicMember::loaded(metadata, protocol)))
                }
            };
            if let Some(instance_id) = &member.instance_id {
                let instance_id = Arc::clone(instance_id);
                self.static_members.insert(instance_id, Arc::clone(&id));
            }
            self.members.insert(id, member);
        }
        let members = &self.members;
        self.pending_sync.retain(|id| members.contains_key(id));
        self.note_subscriptions();
        // Unlike a clone of `value`, this shares the members' bytes, and keeps no buffer of the log alive.
        let written = || Box::new(self.value(|_, member| member.assignment.clone()));
        self.written = (!self.members.is_empty()).then(written);
        let before = self.state;
        self.state =
            if self.members.is_empty() { ClassicState::Empty } else { ClassicState::Stable };
        before == ClassicState::CompletingRebalance && self.state == ClassicState::Stable
    }

    /// Recomputes the subscribed topics from the members' metadata.
    fn note_subscriptions(&mut self) {
        self.subscribed = None;
        if !self.is_of_consumers() {
            return;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let metadata = self.protocol.as_deref().and_then(|name| member.metadata(name));
            let Some(()) = metadata.and_then(|it| super::embedded::add_topics(it, &mut topics))
            else {
                return;
            };
        }
        self.subscribed = Some(topics.into_iter().collect());
    }
}

fn key(group_id: &str) -> GroupMetadataKey {
    GroupMetadataKey { group: group_id.to_owned() }
}

/// Shows each member's id with marks: `*` for the leader, `+` while its JoinGroup waits, and `~` while its SyncGroup waits.
impl fmt::Display for ClassicGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.state, self.generation)?;
        if let Some(protocol) = &self.protocol {
            write!(f, " {protocol}")?;
        }
        for (id, member) in &self.members {
            let mark = |holds: bool, mark| if holds { mark } else { "" };
            let leads = mark(self.is_leader(id), "*");
            let joins = mark(member.joining.is_some(), "+");
            let syncs = mark(member.syncing.is_some(), "~");
            write!(f, " {id}{leads}{joins}{syncs}")?;
        }
        for id in &self.pending_join {
            write!(f, " ({id})")?;
        }
        Ok(())
    }
}

/// The context of one decision about a classic group: its inputs, and the effects collected so far.
struct ClassicContext<'a> {
    group_id: Arc<str>,
    now: i64,
    steady_now: i64,
    config: &'a Groups,
    new_id: &'a mut dyn FnMut() -> Uuid,
    timers: &'a mut Timers<super::GroupTimer>,
    effects: Effects,
}

impl<'a> ClassicContext<'a> {
    fn new(
        group_id: Arc<str>,
        env: &'a mut Env<'_>,
        timers: &'a mut Timers<super::GroupTimer>,
    ) -> Self {
        Self {
            group_id,
            now: env.now,
            steady_now: env.steady_now,
            config: &env.config.groups,
            new_id: &mut *env.new_id,
            timers,
            effects: Effects::default(),
        }
    }

    fn set_timer(&mut self, timer: ClassicTimer, delay_ms: i32) {
        let timer = super::GroupTimer::Classic(Arc::clone(&self.group_id), timer);
        self.timers.set(timer, self.steady_now + i64::from(delay_ms));
    }

    fn cancel_timer(&mut self, timer: ClassicTimer) {
        let timer = super::GroupTimer::Classic(Arc::clone(&self.group_id), timer);
        self.timers.cancel(&timer);
    }

    /// Lets the member's session expire `timeout_ms` from now.
    fn renew_session(&mut self, member_id: &Arc<str>, timeout_ms: i32) {
        self.set_timer(ClassicTimer::Session(Arc::clone(member_id)), timeout_ms);
    }

    fn respond(&mut self, ticket: Ticket, response: GroupResponse) {
        self.effects.responses.push((ticket, Ok(response)));
    }

    fn refuse(&mut self, ticket: Ticket, code: ErrorCode) {
        self.effects.responses.push((ticket, Err(code)));
    }
}

impl GroupCoordinator {
    /// Returns the classic group with this id, and a context for a decision about it.
    fn classic_group<'a>(
        &'a mut self,
        group_id: &str,
        env: &'a mut Env<'_>,
    ) -> Option<(&'a mut ClassicGroup, ClassicContext<'a>)> {
        let group_id = Arc::clone(self.groups.get_key_value(group_id)?.0);
        match self.groups.get_mut(&group_id)? {
            Group::Classic(group) => {
                Some((group, ClassicContext::new(group_id, env, &mut self.timers)))
            }
            _ => None,
        }
    }

    /// Renews the session of a member that has committed offsets, as a heartbeat does.
    pub(super) fn classic_committed(&mut self, group_id: &str, member_id: &str, env: &mut Env<'_>) {
        let Some((group, mut ctx)) = self.classic_group(group_id, env) else {
            return;
        };
        let is_waited_for =
            matches!(group.state, ClassicState::Stable | ClassicState::PreparingRebalance);
        if is_waited_for && let Some((id, member)) = group.members.get_key_value(member_id) {
            ctx.renew_session(id, member.session_timeout_ms);
        }
    }

    pub(super) fn replay_classic(
        &mut self,
        key: GroupMetadataKey,
        value: Option<GroupMetadataValue>,
    ) {
        let Some(value) = value else {
            if let Some(Group::Classic(_)) = self.groups.get(&*key.group)
                && let Some((group_id, Group::Classic(group))) =
                    self.groups.remove_entry(&*key.group)
            {
                self.classic_removed(&group_id, group);
            }
            return;
        };
        let known = self.groups.get_key_value(&*key.group);
        let group_id = known.map(|(group_id, _)| Arc::clone(group_id));
        let group_id = group_id.unwrap_or_else(|| Arc::from(key.group));
        let empty = || Group::Classic(ClassicGroup::empty(0));
        let group = self.groups.entry(group_id).or_insert_with(empty);
        if !matches!(group, Group::Classic(_)) {
            // The group was of another type and has been converted.
            *group = empty();
        }
        if let Group::Classic(group) = group
            && group.replay(&value)
            && self.is_live
        {
            self.stats.completed_rebalances.add(1);
        }
    }

    /// Cancels the timers of a removed group. Its waiting requests move to `orphaned_tickets` until they get a response.
    fn classic_removed(&mut self, group_id: &Arc<str>, group: ClassicGroup) {
        let sessions = group.members.keys().chain(&group.pending_join);
        let sessions = sessions.map(|id| ClassicTimer::Session(Arc::clone(id)));
        for timer in sessions.chain([ClassicTimer::Join, ClassicTimer::Sync]) {
            let timer = super::GroupTimer::Classic(Arc::clone(group_id), timer);
            self.timers.cancel(&timer);
        }
        let members = group.members.into_values();
        let waiting = members.flat_map(|member| [member.joining, member.syncing]);
        self.orphaned_tickets.extend(waiting.flatten());
    }

    pub(super) fn classic_loaded(&mut self, env: &mut Env<'_>) {
        for (group_id, group) in &mut self.groups {
            let Group::Classic(group) = group else {
                continue;
            };
            let mut ctx = ClassicContext::new(Arc::clone(group_id), env, &mut self.timers);
            for (id, member) in &group.members {
                ctx.renew_session(id, member.session_timeout_ms);
            }
            if group.members.len() > ctx.config.max_size {
                // No request is waiting yet, so this produces no response and no record.
                group.prepare_rebalance(&mut ctx, None, "it has more members than it may have");
            }
        }
    }

    pub(super) fn on_classic_timer(
        &mut self,
        group_id: &Arc<str>,
        timer: ClassicTimer,
        env: &mut Env<'_>,
    ) -> Effects {
        let Some((group, mut ctx)) = self.classic_group(group_id, env) else {
            return Effects::default();
        };
        match timer {
            ClassicTimer::Join => group.on_join_timeout(&mut ctx),
            ClassicTimer::Sync => group.on_sync_timeout(&mut ctx),
            ClassicTimer::Session(member_id) => group.on_session_timeout(&mut ctx, &member_id),
        }
        group.write_departures(&mut ctx);
        ctx.effects
    }

    pub(super) fn classic_append_failed(
        &mut self,
        records: &[GroupRecord],
        code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<GroupCoordinator>)> {
        let mut responses = Vec::new();
        for record in records {
            let GroupRecord::GroupMetadata { key, value: Some(value) } = record else {
                continue;
            };
            if let Some((group, mut ctx)) = self.classic_group(&key.group, env) {
                group.on_append_failed(&mut ctx, value, code);
                responses.extend(ctx.effects.responses);
            }
        }
        responses
    }
}

//! Groups of the classic protocol: members join, the leader assigns, and all members receive their assignments.
//!
//! - A generation begins when all members have joined or the late ones have been removed. It is written to the log when
//!   the leader has sent the assignment, and a group is loaded from that record.
//! - Pending joins and session deadlines exist only in this broker's memory. After a leader change or a restart the
//!   last written generation applies, without the members that have gone since: see [`departures`].
//! - Member metadata and assignments are opaque to the broker. Only [`super::embedded`] reads any of it.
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

use self::{member::Member, rebalance::InitialDelay, state::State};
use super::{
    Committer, Effects, Group, GroupCoordinator, RetentionBase, protocols::CONSUMER,
    request::Response,
};
use crate::{Env, Outcome, Ticket, timers::Timers};

#[derive(Debug)]
pub struct ClassicGroup {
    state: State,
    /// When it came into its state (ms); records of long ago do not say.
    since: Option<i64>,
    protocol_type: Option<Arc<str>>,
    /// The protocol that its members have voted for.
    protocol: Option<Arc<str>>,
    generation: i32,
    leader: Option<Arc<str>>,
    /// By id. Invariant: all have the group's protocol type, and there is a protocol that all have.
    members: BTreeMap<Arc<str>, Box<Member>>,
    /// Instance ids of static members, and the member ids they go by.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were issued and have not been used to join yet.
    pending_join: BTreeSet<Arc<str>>,
    /// Members of this generation that have not sent SyncGroup yet.
    pending_sync: BTreeSet<Arc<str>>,
    /// In the first rebalance after being empty.
    initial: Option<InitialDelay>,
    /// The topics that its members read, if they are consumers and say it in a way that can be read.
    subscribed: Option<Box<[Box<str>]>>,
    /// A member that a record names which is about to be appended: it comes with that record.
    staged: Option<(Arc<str>, Box<Member>)>,
    /// The last written generation, from which the next coordinator would load the group. `None` if it has no members.
    written: Option<Box<GroupMetadataValue>>,
}

/// The events that a group waits for, each with a deadline.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The members that have not joined.
    Join,
    /// The members that have not sent SyncGroup.
    Sync,
    /// A sign of life from this member.
    Session(Arc<str>),
}

impl ClassicGroup {
    /// A group without members.
    fn empty(now: i64) -> Self {
        Self {
            state: State::Empty,
            since: Some(now),
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_join: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            initial: None,
            subscribed: None,
            staged: None,
            written: None,
        }
    }

    /// A group that has offsets and nothing else. It is in no record.
    pub(super) fn simple() -> Self {
        Self { since: None, ..Self::empty(0) }
    }

    pub(super) fn state(&self) -> &'static str {
        self.state.name()
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn check_commit(&self, commit: &Committer<'_>) -> Result<(), ErrorCode> {
        if commit.epoch < 0 && self.state == State::Empty {
            return Ok(());
        }
        let is_member =
            0 <= commit.epoch || !commit.member_id.is_empty() || commit.group_instance_id.is_some();
        if is_member {
            self.check_member(commit.member_id, commit.group_instance_id)?;
            if commit.epoch != self.generation {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !commit.transactional && self.state != State::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        // A client that knows this generation and commits before it has its assignment. Transactions are not held up
        // by the group's state.
        if !commit.transactional && self.state == State::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// May offsets of the group be deleted? Those of topics that it reads are then still kept.
    pub(super) fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        if self.state == State::Empty || self.is_of_consumers() {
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

    /// Consumers whose subscription cannot be read may read any topic.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.binary_search_by(|known| (**known).cmp(topic)).is_ok(),
            None => self.is_of_consumers(),
        }
    }

    pub(super) fn retention_base(&self) -> Option<RetentionBase> {
        match self.state {
            _ if self.protocol_type.is_none() => Some(RetentionBase::Commit),
            State::Empty => Some(self.since.map_or(RetentionBase::Commit, RetentionBase::Empty)),
            State::Stable if self.subscribed.is_some() => Some(RetentionBase::Commit),
            _ => None,
        }
    }

    /// The group has no members, and no member is joining.
    pub(super) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    pub(super) fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Is this one of the members, and the one that goes by this instance id?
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

    /// The longest that any of its members wants to be waited for.
    fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self.members.values();
        let timeouts = timeouts.map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0).max(0)
    }

    fn enter(&mut self, state: State, now: i64) {
        self.state = state;
        self.since = Some(now);
    }

    /// The record of this generation, with each member's assignment taken from `assignment`.
    fn record(
        &self,
        group_id: &str,
        assignment: impl Fn(&str, &Member) -> bytes::Bytes,
    ) -> GroupRecord {
        GroupRecord::GroupMetadata { key: key(group_id), value: Some(self.value(assignment)) }
    }

    fn value(&self, assignment: impl Fn(&str, &Member) -> bytes::Bytes) -> GroupMetadataValue {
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
            // The record only notes departures, and the rebalance that they have begun goes on.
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
                    member.follow(metadata, protocol);
                    (id, member)
                }
                None => {
                    let id = Arc::from(&*metadata.member_id);
                    (id, Box::new(Member::loaded(metadata, protocol)))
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
        self.state = if self.members.is_empty() { State::Empty } else { State::Stable };
        before == State::CompletingRebalance && self.state == State::Stable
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

/// A member is shown with its id, and behind it `*` if it leads, `+` while its JoinGroup waits, `~` while its
/// SyncGroup does.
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

/// One decision: its inputs and its effects.
struct Turn<'a> {
    group_id: Arc<str>,
    now: i64,
    steady_now: i64,
    config: &'a Groups,
    new_id: &'a mut dyn FnMut() -> Uuid,
    timers: &'a mut Timers<super::Timer>,
    effects: Effects,
}

impl<'a> Turn<'a> {
    fn new(group_id: Arc<str>, env: &'a mut Env<'_>, timers: &'a mut Timers<super::Timer>) -> Self {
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

    fn wake(&mut self, timer: Timer, delay_ms: i32) {
        let timer = super::Timer::Classic(Arc::clone(&self.group_id), timer);
        self.timers.set(timer, self.steady_now + i64::from(delay_ms));
    }

    fn cancel(&mut self, timer: Timer) {
        let timer = super::Timer::Classic(Arc::clone(&self.group_id), timer);
        self.timers.cancel(&timer);
    }

    /// The member's session lasts this long from now.
    fn expect(&mut self, member_id: &Arc<str>, timeout_ms: i32) {
        self.wake(Timer::Session(Arc::clone(member_id)), timeout_ms);
    }

    fn respond(&mut self, ticket: Ticket, response: Response) {
        self.effects.responses.push((ticket, Ok(response)));
    }

    fn refuse(&mut self, ticket: Ticket, code: ErrorCode) {
        self.effects.responses.push((ticket, Err(code)));
    }
}

impl GroupCoordinator {
    /// The classic group with this id, and the context of its decision.
    fn classic<'a>(
        &'a mut self,
        group_id: &str,
        env: &'a mut Env<'_>,
    ) -> Option<(&'a mut ClassicGroup, Turn<'a>)> {
        let group_id = Arc::clone(self.groups.get_key_value(group_id)?.0);
        match self.groups.get_mut(&group_id)? {
            Group::Classic(group) => Some((group, Turn::new(group_id, env, &mut self.timers))),
            _ => None,
        }
    }

    /// A member of a classic group committed, which shows that it lives, as a heartbeat does.
    pub(super) fn classic_committed(&mut self, group_id: &str, member_id: &str, env: &mut Env<'_>) {
        let Some((group, mut turn)) = self.classic(group_id, env) else {
            return;
        };
        let is_waited_for = matches!(group.state, State::Stable | State::PreparingRebalance);
        if is_waited_for && let Some((id, member)) = group.members.get_key_value(member_id) {
            turn.expect(id, member.session_timeout_ms);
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
        {
            self.classic.rebalances_completed += 1;
            if self.is_live {
                self.stats.completed_rebalances.add(1);
            }
        }
    }

    /// Cancels the timers of a removed group. Its waiting requests move to `called_off` until they get a response.
    fn classic_removed(&mut self, group_id: &Arc<str>, group: ClassicGroup) {
        let sessions = group.members.keys().chain(&group.pending_join);
        let sessions = sessions.map(|id| Timer::Session(Arc::clone(id)));
        for timer in sessions.chain([Timer::Join, Timer::Sync]) {
            let timer = super::Timer::Classic(Arc::clone(group_id), timer);
            self.timers.cancel(&timer);
        }
        let members = group.members.into_values();
        let waiting = members.flat_map(|member| [member.joining, member.syncing]);
        self.called_off.extend(waiting.flatten());
    }

    pub(super) fn classic_loaded(&mut self, env: &mut Env<'_>) {
        for (group_id, group) in &mut self.groups {
            let Group::Classic(group) = group else {
                continue;
            };
            let mut turn = Turn::new(Arc::clone(group_id), env, &mut self.timers);
            for (id, member) in &group.members {
                turn.expect(id, member.session_timeout_ms);
            }
            if group.members.len() > turn.config.max_size {
                // No request is waiting yet, so this produces no response and no record.
                group.prepare_rebalance(&mut turn, None, "it has more members than it may have");
            }
        }
    }

    pub(super) fn classic_due(
        &mut self,
        group_id: &Arc<str>,
        timer: Timer,
        env: &mut Env<'_>,
    ) -> Effects {
        let Some((group, mut turn)) = self.classic(group_id, env) else {
            return Effects::default();
        };
        match timer {
            Timer::Join => group.joining_is_due(&mut turn),
            Timer::Sync => group.syncing_is_due(&mut turn),
            Timer::Session(member_id) => group.session_is_over(&mut turn, &member_id),
        }
        group.write_departures(&mut turn);
        turn.effects
    }

    pub(super) fn classic_append_failed(
        &mut self,
        records: &[GroupRecord],
        code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, Outcome<GroupCoordinator>)> {
        let mut responses = Vec::new();
        for record in records {
            let GroupRecord::GroupMetadata { key, value: Some(value) } = record else {
                continue;
            };
            if let Some((group, mut turn)) = self.classic(&key.group, env) {
                group.not_written(&mut turn, value, code);
                responses.extend(turn.effects.responses);
            }
        }
        responses
    }
}

/// Counters over all classic groups of a partition.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    /// Rebalances that ended with an assignment.
    pub(crate) rebalances_completed: u64,
}

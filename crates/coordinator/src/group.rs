//! The group coordinator: the state machine of one partition of `__consumer_offsets`.
//!
//! - [`classic`], [`consumer`], [`share`] and [`streams`] are the group types, each with its own state machine.
//!   [`offsets`] holds the committed offsets of every type. Each adds its part of `impl GroupCoordinator`.
//! - [`members`] and [`refusal`] are shared by all types but the classic one.
//! - This file holds the map of groups and the deadlines, and routes requests, records and deadlines to their group.

mod assignor;
mod classic;
mod consumer;
mod embedded;
mod members;
mod offsets;
mod protocols;
pub mod rebalance;
mod record;
mod refusal;
pub mod request;
pub mod share;
pub mod stats;
pub mod streams;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use bytes::Bytes;
use protocol::{
    compression::Compression,
    error::{DecodeError, ErrorCode},
    records::{EncodedRecord, group::GroupRecord},
    schema::EncodeError,
};
use uuid::Uuid;

pub use self::consumer::ResolveExpressions;
pub use self::offsets::{LocalOffset, LogStarts, MirroredOffset, MirroredOffsetKind};
use self::{
    classic::ClassicGroup,
    consumer::ConsumerGroup,
    offsets::Offsets,
    rebalance::{Cause, Rebalance},
    request::{Request, Response},
    share::{InitializeStates, ShareGroup},
    stats::Stats,
    streams::StreamsGroup,
};
use crate::{Env, Machine, Origin, Outcome, Producer, Ticket, timers::Timers};

pub type Effects = crate::Effects<GroupCoordinator>;

/// A partition's groups and their offsets.
#[derive(Debug, Default)]
pub struct GroupCoordinator {
    groups: HashMap<Arc<str>, Group>,
    classic: classic::Stats,
    offsets: Offsets,
    timers: Timers<Timer>,
    stats: Arc<Stats>,
    /// The requests that were waiting in a group when a replayed record removed it.
    called_off: Vec<Ticket>,
    /// Loading has finished: records replayed from now on are new events.
    is_live: bool,
    /// When the record that is being replayed was written (ms).
    record_timestamp: i64,
}

#[derive(Debug)]
pub enum Group {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Share(ShareGroup),
    Streams(Box<StreamsGroup>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl Kind {
    /// Returns the name, as ListGroups names it.
    fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// The deadlines of the coordinator. Setting the same one again moves it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Timer {
    /// It is time to look for offsets that have expired.
    ExpireOffsets,
    /// Drops the offsets of topics that can no longer be undeleted.
    DropDeletedTopics,
    /// Commits offset 0 in the partitions that were added to a topic.
    CommitFirstOffsets,
    Classic(Arc<str>, classic::Timer),
    Member(Arc<str>, members::Timer),
}

/// Work that the coordinator hands to its runtime.
#[derive(Debug)]
pub enum Task {
    /// Members' expressions are to be held against the names of topics.
    Resolve(ResolveExpressions),
    /// The share coordinator is to begin states.
    Initialize(InitializeStates),
    /// Operators are to learn of a rebalance.
    Report(Rebalance),
    /// The leaders are to report the start offsets of these partitions, as [`LogStarts`].
    FindLogStarts(BTreeSet<(Uuid, i32)>),
}

impl GroupCoordinator {
    /// A partition of which nothing has been replayed yet, and which counts here.
    pub fn counting(stats: Arc<Stats>) -> Self {
        Self { stats, ..Self::default() }
    }
}

impl Group {
    /// May this member commit offsets? `epoch` is a generation in classic groups; without a group's member (a
    /// "simple" consumer) it is negative and the member id empty.
    fn check_commit(&self, commit: &Committer<'_>) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_commit(commit),
            Self::Consumer(group) => group.check_commit(commit),
            // How far a share group has come is known to the share coordinator alone.
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Self::Streams(group) => group.check_commit(commit),
        }
    }

    /// May this member (`None`: an unidentified client) fetch the group's offsets?
    fn check_fetch(&self, member_id: Option<&str>, member_epoch: i32) -> Result<(), ErrorCode> {
        match self {
            // Any client may fetch the offsets of a classic group.
            Self::Classic(_) => Ok(()),
            Self::Consumer(group) => group.check_fetch(member_id, member_epoch),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Self::Streams(group) => group.check_fetch(member_id, member_epoch),
        }
    }

    /// May the group be deleted?
    fn check_delete(&self) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// May offsets of the group be deleted, of topics its members do not read?
    fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_delete_offsets(),
            // A real broker only checks the subscriptions of such a group.
            Self::Consumer(_) | Self::Streams(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// The tombstones of all that the log holds of the group, but for its offsets.
    fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        match self {
            Self::Classic(group) => group.tombstones(group_id),
            Self::Consumer(group) => group.tombstones(group_id),
            Self::Share(group) => group.tombstones(group_id),
            Self::Streams(group) => group.tombstones(group_id),
        }
    }

    /// Do its members read this topic? Its offsets are then neither expired nor deleted.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Share(group) => group.is_subscribed_to(topic),
            Self::Streams(group) => group.is_subscribed_to(topic),
        }
    }

    /// From when an offset's retention counts; `None` while offsets of the group do not expire at all.
    fn retention_base(&self) -> Option<RetentionBase> {
        match self {
            Self::Classic(group) => group.retention_base(),
            // The last member's leave has begun the current epoch.
            Self::Consumer(group) if group.is_empty() => {
                Some(RetentionBase::CommitOrEmpty(group.epoch_timestamp))
            }
            Self::Streams(group) if group.is_empty() => {
                Some(RetentionBase::CommitOrEmpty(group.epoch_timestamp))
            }
            Self::Consumer(_) | Self::Streams(_) => Some(RetentionBase::Commit),
            Self::Share(_) => None,
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Classic(_) => Kind::Classic,
            Self::Consumer(_) => Kind::Consumer,
            Self::Share(_) => Kind::Share,
            Self::Streams(_) => Kind::Streams,
        }
    }

    /// Its state as ListGroups names it.
    fn state(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state(),
            Self::Consumer(group) => group.state(),
            Self::Share(group) => group.state(),
            Self::Streams(group) => group.state(),
        }
    }

    fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.member_count(),
            Self::Consumer(group) => group.member_count(),
            Self::Share(group) => group.member_count(),
            Self::Streams(group) => group.member_count(),
        }
    }

    /// Has it no members?
    fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
            Self::Share(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
        }
    }
}

/// Is shown topics' ids and partitions.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Uuid, i32);

/// The sender of an OffsetCommit or TxnOffsetCommit, as the request identifies it.
#[derive(Clone, Copy)]
pub(crate) struct Committer<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) group_instance_id: Option<&'a str>,
    /// Generation or member epoch.
    pub(crate) epoch: i32,
    pub(crate) transactional: bool,
    /// The API version of the request.
    pub(crate) version: i16,
    /// Calls its argument with each committed partition, by topic id. Used only if the epoch is an older one: a member
    /// may still commit in that epoch for partitions that it has owned since (KIP-1251).
    pub(crate) partitions: &'a dyn Fn(Visit<'_>),
}

impl Committer<'_> {
    /// Whether a consumer or streams group accepts this commit without looking for a member.
    fn needs_no_member(&self, group_is_empty: bool) -> bool {
        let is_non_member =
            self.epoch == -1 && self.member_id.is_empty() && self.group_instance_id.is_none();
        // A non-member may commit while the group is empty. A producer that says nothing of its consumer is fenced by its
        // epoch, and by nothing else.
        (self.epoch < 0 && group_is_empty) || (self.transactional && is_non_member)
    }

    /// Whether this is an OffsetCommit from before version 9, the first that knows of member epochs.
    fn predates_member_epochs(&self) -> bool {
        !self.transactional && self.version < 9
    }

    /// Whether the commit is in `member_epoch`, or in an older epoch since which the member has owned every partition in it.
    /// `since` returns the epoch in which the member was given a partition.
    fn is_current(&self, member_epoch: i32, since: impl Fn(Uuid, i32) -> Option<i32>) -> bool {
        if !(0..member_epoch).contains(&self.epoch) {
            return self.epoch == member_epoch;
        }
        let mut has_had_all = true;
        (self.partitions)(&mut |topic, index| {
            has_had_all &= since(topic, index).is_some_and(|since| since <= self.epoch);
        });
        has_had_all
    }
}

/// When the retention of a group's offsets begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionBase {
    /// With each commit.
    Commit,
    /// When the group became empty (ms). This applies to later commits too: a real broker expired such a commit with
    /// the others.
    Empty(i64),
    /// With each commit, but not before the group became empty (ms). Apache Kafka counts from the commit alone, so a group that stops for
    /// a moment loses the offsets of its quiet partitions.
    CommitOrEmpty(i64),
}

impl Machine for GroupCoordinator {
    type Request = Request;
    type Response = Response;
    type Record = GroupRecord;
    type Task = Task;

    fn compression(config: &config::Config) -> Compression {
        config.groups.offsets_topic_compression
    }

    fn encode(record: &GroupRecord, out: &mut EncodedRecord) -> Result<(), EncodeError> {
        record::encode(record, out)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<GroupRecord>, DecodeError> {
        Ok(match GroupRecord::decode(key, value)? {
            GroupRecord::Unknown(_) => None,
            record => Some(record),
        })
    }

    fn handle(&mut self, ticket: Ticket, request: Request, env: &mut Env<'_>) -> Effects {
        let effects = match request {
            Request::Join(join) => self.join(ticket, join, env),
            Request::Sync(sync) => self.sync(ticket, sync, env),
            Request::Heartbeat(heartbeat) => self.heartbeat(ticket, heartbeat, env),
            Request::Leave(leave) => self.leave(ticket, leave, env),
            Request::Commit(commit) => self.commit(ticket, commit, env),
            Request::CommitInTransaction(commit) => self.commit_in_transaction(ticket, commit, env),
            Request::FetchOffsets(fetch) => self.fetch_offsets(ticket, fetch, env),
            Request::DeleteOffsets(delete) => self.delete_offsets(ticket, delete, env),
            Request::Delete(group_ids) => self.delete(ticket, group_ids, env),
            Request::List(filter) => self.list(ticket, &filter),
            Request::Describe(group_ids) => self.describe(ticket, &group_ids),
            Request::ConsumerHeartbeat(heartbeat) => {
                self.consumer_heartbeat(ticket, heartbeat, env)
            }
            Request::Resolved(resolution) => self.resolved(ticket, resolution, env),
            Request::ConsumerDescribe(group_ids) => self.consumer_describe(ticket, &group_ids, env),
            Request::ShareHeartbeat(heartbeat) => self.share_heartbeat(ticket, heartbeat, env),
            Request::ShareDescribe(group_ids) => self.share_describe(ticket, &group_ids, env),
            Request::StreamsHeartbeat(heartbeat) => self.streams_heartbeat(ticket, heartbeat, env),
            Request::StreamsDescribe(group_ids) => self.streams_describe(ticket, &group_ids, env),
            Request::ShareInitialized(states) => self.share_initialized(ticket, &states, env),
            Request::ShareStates(group) => self.share_states(ticket, &group.0),
            Request::ShareStatesChanged(changed) => self.share_states_changed(ticket, changed, env),
            Request::ShareDeleting(deleting) => self.share_deleting(ticket, &deleting.0, env),
            Request::LogStarts(starts) => self.note_log_starts(ticket, starts),
        };
        self.with_rebalance(effects, Cause::Leave.clause())
    }

    fn replay(&mut self, record: GroupRecord, origin: Origin) {
        use GroupRecord as R;
        match record {
            R::LegacyOffsetCommit { key, value } => self.replay_legacy_offset(key, value, origin),
            R::OffsetCommit { key, value } => self.replay_offset(key, value, origin),
            R::GroupMetadata { key, value } => self.replay_classic(key, value),
            R::ConsumerGroupMetadata { ref value, .. } => {
                if value.is_some() && self.is_live {
                    self.stats.consumer_rebalances.add(1);
                }
                self.replay_member(record, Kind::Consumer);
            }
            R::ConsumerGroupPartitionMetadata { .. }
            | R::ConsumerGroupMemberMetadata { .. }
            | R::ConsumerGroupTargetAssignmentMetadata { .. }
            | R::ConsumerGroupTargetAssignmentMember { .. }
            | R::ConsumerGroupCurrentMemberAssignment { .. }
            | R::ConsumerGroupRegularExpression { .. } => {
                self.replay_member(record, Kind::Consumer);
            }
            R::ShareGroupMemberMetadata { .. }
            | R::ShareGroupMetadata { .. }
            | R::ShareGroupTargetAssignmentMetadata { .. }
            | R::ShareGroupTargetAssignmentMember { .. }
            | R::ShareGroupCurrentMemberAssignment { .. }
            | R::ShareGroupStatePartitionMetadata { .. } => self.replay_member(record, Kind::Share),
            R::StreamsGroupMetadata { .. }
            | R::StreamsGroupMemberMetadata { .. }
            | R::StreamsGroupTargetAssignmentMetadata { .. }
            | R::StreamsGroupTargetAssignmentMember { .. }
            | R::StreamsGroupCurrentMemberAssignment { .. }
            | R::StreamsGroupTopology { .. } => self.replay_member(record, Kind::Streams),
            R::Unknown(_) => (),
        }
    }

    fn set_record_timestamp(&mut self, timestamp: i64) {
        self.record_timestamp = timestamp;
    }

    fn end_transaction(&mut self, producer: Producer, commit: bool) {
        self.offsets.end_transaction(producer, commit);
    }

    fn loaded(&mut self, env: &mut Env<'_>) -> Effects {
        self.is_live = true;
        let check_interval = env.config.groups.offsets_retention_check_interval_ms;
        let at = env.steady_now.saturating_add(check_interval);
        self.timers.set(Timer::ExpireOffsets, at);
        self.timers.set(Timer::DropDeletedTopics, env.steady_now);
        self.note_growth(env);
        self.classic_loaded(env);
        self.members_loaded(env);
        Effects::default()
    }

    fn image_changed(&mut self, env: &mut Env<'_>) {
        self.timers.set(Timer::DropDeletedTopics, env.steady_now);
        self.note_growth(env);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next()
    }

    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects> {
        Some(match self.timers.pop(env.steady_now)? {
            Timer::ExpireOffsets => self.expire_offsets(env),
            Timer::DropDeletedTopics => self.drop_deleted_topics(env),
            Timer::CommitFirstOffsets => self.commit_first_offsets(env),
            Timer::Classic(group_id, timer) => self.classic_due(&group_id, timer, env),
            Timer::Member(group_id, timer) => self.member_due(&group_id, timer, env),
        })
    }

    fn append_failed(
        &mut self,
        records: Vec<GroupRecord>,
        code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, Outcome<Self>)> {
        self.offsets_append_failed(&records, env);
        self.classic_append_failed(&records, code, env)
    }
}

/// A log after compaction: the last record of each key, without tombstones.
#[cfg(test)]
fn compacted(log: &[GroupRecord]) -> Vec<GroupRecord> {
    let mut seen = std::collections::HashSet::new();
    let mut left = Vec::new();
    for record in log.iter().rev() {
        let (key, value) = GroupCoordinator::encoded(record).expect("it can be written");
        if seen.insert(key) && value.is_some() {
            left.push(record.clone());
        }
    }
    left.reverse();
    left
}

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
use kafka_protocol::messages::{self, GroupId};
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
    offsets::OffsetStore,
    rebalance::{Rebalance, RebalanceCause},
    request::{GroupRequest, GroupResponse},
    share::{InitializeStates, ShareGroup},
    stats::GroupStats,
    streams::StreamsGroup,
};
use crate::{
    Env, ProducerIdAndEpoch, RecordOrigin, RequestResult, StateMachine, Ticket, timers::Timers,
};

pub type Effects = crate::Effects<GroupCoordinator>;

/// The groups of one partition of `__consumer_offsets`, with their offsets.
#[derive(Debug, Default)]
pub struct GroupCoordinator {
    groups: HashMap<Arc<str>, Group>,
    offsets: OffsetStore,
    timers: Timers<GroupTimer>,
    stats: Arc<GroupStats>,
    /// The requests that were waiting in a group when a replayed record removed it.
    orphaned_tickets: Vec<Ticket>,
    /// Whether loading has finished. Records that are replayed after that are new events, and count in the statistics.
    is_live: bool,
    /// The time at which the record that is being replayed was written (ms).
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
enum GroupKind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    /// Returns the type's name in ListGroups.
    fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// The deadlines of the coordinator. Setting a timer again moves its deadline.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum GroupTimer {
    /// Searches for expired offsets.
    ExpireOffsets,
    /// Drops the offsets of topics that can no longer be undeleted.
    DropDeletedTopics,
    /// Commits offset 0 in the partitions that were added to a topic.
    CommitFirstOffsets,
    Classic(Arc<str>, classic::ClassicTimer),
    Member(Arc<str>, members::MemberTimer),
}

/// Work that the coordinator hands to its runtime.
#[derive(Debug)]
pub enum GroupTask {
    /// Matches the members' regular expressions against the topic names.
    Resolve(ResolveExpressions),
    /// Initializes the states of a share group's partitions at the share coordinator.
    Initialize(InitializeStates),
    /// Reports a rebalance to operators.
    Report(Rebalance),
    /// Requests the start offsets of these partitions from their leaders. The result comes back as [`LogStarts`].
    FindLogStarts(BTreeSet<(Uuid, i32)>),
}

impl GroupCoordinator {
    /// Creates an empty coordinator that counts its events in `stats`.
    pub fn with_stats(stats: Arc<GroupStats>) -> Self {
        Self { stats, ..Self::default() }
    }
}

/// Evaluates an expression for a group of any type.
macro_rules! any_type {
    ($any:expr, $group:ident => $body:expr) => {
        match $any {
            Group::Classic($group) => $body,
            Group::Consumer($group) => $body,
            Group::Share($group) => $body,
            Group::Streams($group) => $body,
        }
    };
}

/// Describes the requested groups of one kind, and refuses the others. The responses for consumer, share and streams groups have the same
/// fields, in types of their own, which are in the module `$parts`.
macro_rules! describe {
    ($coordinator:ident, $ids:ident, $kind:ident, $parts:ident, $env:ident) => {
        Vec::from_iter($ids.0.iter().map(|group_id| {
            let refusal = match $coordinator.groups.get(group_id) {
                Some(Group::$kind(group)) => return group.described(group_id, $env),
                Some(_) => refusal::not_of_kind(GroupKind::$kind, group_id),
                None => refusal::not_found("Group", group_id),
            };
            messages::$parts::DescribedGroup::default()
                .with_group_id(GroupId(group_id.to_string().into()))
                .with_error_code(refusal.code.code())
                .with_error_message(Some(refusal.message.into()))
        }))
    };
}

impl Group {
    /// Checks that the sender may commit offsets. A consumer outside the group sends a negative epoch and an empty member id.
    fn check_commit(&self, commit: &OffsetCommitter<'_>) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_commit(commit),
            Self::Consumer(group) => group.check_commit(commit),
            // A share group commits no offsets, because the share coordinator stores its position.
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Self::Streams(group) => group.check_commit(commit),
        }
    }

    /// Checks that the sender may fetch the group's offsets. `member_id` is `None` for a client that is not a member.
    fn check_fetch(&self, member_id: Option<&str>, member_epoch: i32) -> Result<(), ErrorCode> {
        match self {
            // Any client may fetch the offsets of a classic group.
            Self::Classic(_) => Ok(()),
            Self::Consumer(group) => group.check_fetch(member_id, member_epoch),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Self::Streams(group) => group.check_fetch(member_id, member_epoch),
        }
    }

    fn check_delete(&self) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// Checks that the group allows OffsetDelete. The offsets of subscribed topics are kept in any case.
    fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_delete_offsets(),
            // For consumer and streams groups, Apache Kafka checks only the subscriptions.
            Self::Consumer(_) | Self::Streams(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// Returns the tombstones of all the group's records, except its offsets.
    fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        any_type!(self, group => group.tombstones(group_id))
    }

    /// Returns whether a member subscribes to the topic. The topic's offsets then neither expire nor can be deleted.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        any_type!(self, group => group.is_subscribed_to(topic))
    }

    /// Returns when the retention of the group's offsets begins, or `None` while they do not expire.
    fn retention_base(&self) -> Option<RetentionBase> {
        match self {
            Self::Classic(group) => group.retention_base(),
            // The retention counts from the current epoch, which began when the last member left.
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

    fn kind(&self) -> GroupKind {
        match self {
            Self::Classic(_) => GroupKind::Classic,
            Self::Consumer(_) => GroupKind::Consumer,
            Self::Share(_) => GroupKind::Share,
            Self::Streams(_) => GroupKind::Streams,
        }
    }

    /// Returns the name of the group's state in ListGroups.
    fn state(&self) -> &'static str {
        any_type!(self, group => group.state())
    }

    fn member_count(&self) -> usize {
        any_type!(self, group => group.member_count())
    }

    fn is_empty(&self) -> bool {
        any_type!(self, group => group.is_empty())
    }
}

/// A callback that receives a topic id and a partition index.
pub(crate) type PartitionVisitor<'a> = &'a mut dyn FnMut(Uuid, i32);

/// The sender of an OffsetCommit or TxnOffsetCommit, as the request identifies it.
#[derive(Clone, Copy)]
pub(crate) struct OffsetCommitter<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) group_instance_id: Option<&'a str>,
    /// The generation in a classic group, and the member epoch in the others.
    pub(crate) epoch: i32,
    pub(crate) transactional: bool,
    /// The API version of the request.
    pub(crate) version: i16,
    /// Calls its argument with each committed partition, by topic id. It is needed only for a commit in an older epoch, which is valid for
    /// partitions that the member has owned since that epoch (KIP-1251).
    pub(crate) partitions: &'a dyn Fn(PartitionVisitor<'_>),
}

impl OffsetCommitter<'_> {
    /// Returns whether a consumer or streams group accepts this commit without looking up a member.
    fn needs_no_member(&self, group_is_empty: bool) -> bool {
        let is_non_member =
            self.epoch == -1 && self.member_id.is_empty() && self.group_instance_id.is_none();
        // A non-member may commit while the group is empty. A producer that names no member is fenced only by its own epoch.
        (self.epoch < 0 && group_is_empty) || (self.transactional && is_non_member)
    }

    /// Returns whether this is an OffsetCommit before version 9, which introduced member epochs.
    fn predates_member_epochs(&self) -> bool {
        !self.transactional && self.version < 9
    }

    /// Returns whether the commit is in `member_epoch`, or in an older epoch since which the member has owned every partition in it.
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

/// The moment at which the retention of a group's offsets begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionBase {
    /// The retention of each offset begins at its commit.
    Commit,
    /// The retention begins when the group became empty (ms). As in Apache Kafka, this also holds for offsets that were committed later.
    Empty(i64),
    /// The retention begins at the commit, but not before the group became empty (ms). Apache Kafka counts from the commit alone, so a
    /// group that stops for a moment loses the offsets of its quiet partitions.
    CommitOrEmpty(i64),
}

impl StateMachine for GroupCoordinator {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Task = GroupTask;

    fn compression(config: &config::Config) -> Compression {
        config.groups.offsets_topic_compression
    }

    fn encode(record: &GroupRecord, out: &mut EncodedRecord) -> Result<(), EncodeError> {
        record.encode(record_version(record), out)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<GroupRecord>, DecodeError> {
        Ok(match GroupRecord::decode(key, value)? {
            GroupRecord::Unknown(_) => None,
            record => Some(record),
        })
    }

    fn handle(&mut self, ticket: Ticket, request: GroupRequest, env: &mut Env<'_>) -> Effects {
        let effects = match request {
            GroupRequest::Join(join) => self.join(ticket, join, env),
            GroupRequest::Sync(sync) => self.sync(ticket, sync, env),
            GroupRequest::Heartbeat(heartbeat) => self.heartbeat(ticket, heartbeat, env),
            GroupRequest::Leave(leave) => self.leave(ticket, leave, env),
            GroupRequest::Commit(commit) => self.commit(ticket, commit, env),
            GroupRequest::CommitInTransaction(commit) => {
                self.commit_in_transaction(ticket, commit, env)
            }
            GroupRequest::FetchOffsets(fetch) => self.fetch_offsets(ticket, fetch, env),
            GroupRequest::DeleteOffsets(delete) => self.delete_offsets(ticket, delete, env),
            GroupRequest::Delete(group_ids) => self.delete(ticket, group_ids, env),
            GroupRequest::List(filter) => self.list(ticket, &filter),
            GroupRequest::Describe(group_ids) => self.describe(ticket, &group_ids),
            GroupRequest::ConsumerHeartbeat(heartbeat) => {
                self.consumer_heartbeat(ticket, heartbeat, env)
            }
            GroupRequest::Resolved(resolution) => self.resolved(ticket, resolution, env),
            GroupRequest::ConsumerDescribe(ids) => {
                let groups = describe!(self, ids, Consumer, consumer_group_describe_response, env);
                Effects::respond(ticket, Ok(GroupResponse::ConsumerDescribe(groups)))
            }
            GroupRequest::ShareHeartbeat(heartbeat) => self.share_heartbeat(ticket, heartbeat, env),
            GroupRequest::ShareDescribe(ids) => {
                let groups = describe!(self, ids, Share, share_group_describe_response, env);
                Effects::respond(ticket, Ok(GroupResponse::ShareDescribe(groups)))
            }
            GroupRequest::StreamsHeartbeat(heartbeat) => {
                self.streams_heartbeat(ticket, heartbeat, env)
            }
            GroupRequest::StreamsDescribe(ids) => {
                let groups = describe!(self, ids, Streams, streams_group_describe_response, env);
                Effects::respond(ticket, Ok(GroupResponse::StreamsDescribe(groups)))
            }
            GroupRequest::ShareInitialized(states) => self.share_initialized(ticket, &states, env),
            GroupRequest::ShareStates(group) => self.share_states(ticket, &group.0),
            GroupRequest::ShareStatesChanged(changed) => {
                self.share_states_changed(ticket, changed, env)
            }
            GroupRequest::ShareDeleting(deleting) => self.share_deleting(ticket, &deleting.0, env),
            GroupRequest::LogStarts(starts) => self.note_log_starts(ticket, starts),
        };
        self.with_rebalance(effects, RebalanceCause::Leave.clause())
    }

    fn replay(&mut self, record: GroupRecord, origin: RecordOrigin) {
        use GroupRecord as R;
        match record {
            R::LegacyOffsetCommit { key, value } => self.replay_legacy_offset(key, value, origin),
            R::OffsetCommit { key, value } => self.replay_offset(key, value, origin),
            R::GroupMetadata { key, value } => self.replay_classic(key, value),
            R::ConsumerGroupMetadata { ref value, .. } => {
                if value.is_some() && self.is_live {
                    self.stats.consumer_rebalances.add(1);
                }
                self.replay_member(record, GroupKind::Consumer);
            }
            R::ConsumerGroupPartitionMetadata { .. }
            | R::ConsumerGroupMemberMetadata { .. }
            | R::ConsumerGroupTargetAssignmentMetadata { .. }
            | R::ConsumerGroupTargetAssignmentMember { .. }
            | R::ConsumerGroupCurrentMemberAssignment { .. }
            | R::ConsumerGroupRegularExpression { .. } => {
                self.replay_member(record, GroupKind::Consumer);
            }
            R::ShareGroupMemberMetadata { .. }
            | R::ShareGroupMetadata { .. }
            | R::ShareGroupTargetAssignmentMetadata { .. }
            | R::ShareGroupTargetAssignmentMember { .. }
            | R::ShareGroupCurrentMemberAssignment { .. }
            | R::ShareGroupStatePartitionMetadata { .. } => {
                self.replay_member(record, GroupKind::Share)
            }
            R::StreamsGroupMetadata { .. }
            | R::StreamsGroupMemberMetadata { .. }
            | R::StreamsGroupTargetAssignmentMetadata { .. }
            | R::StreamsGroupTargetAssignmentMember { .. }
            | R::StreamsGroupCurrentMemberAssignment { .. }
            | R::StreamsGroupTopology { .. } => self.replay_member(record, GroupKind::Streams),
            R::Unknown(_) => (),
        }
    }

    fn set_record_timestamp(&mut self, timestamp: i64) {
        self.record_timestamp = timestamp;
    }

    fn end_transaction(&mut self, producer: ProducerIdAndEpoch, commit: bool) {
        self.offsets.end_transaction(producer, commit);
    }

    fn loaded(&mut self, env: &mut Env<'_>) -> Effects {
        self.is_live = true;
        let check_interval = env.config.groups.offsets_retention_check_interval_ms;
        let at = env.steady_now.saturating_add(check_interval);
        self.timers.set(GroupTimer::ExpireOffsets, at);
        self.timers.set(GroupTimer::DropDeletedTopics, env.steady_now);
        self.note_growth(env);
        self.classic_loaded(env);
        self.members_loaded(env);
        Effects::default()
    }

    fn image_changed(&mut self, env: &mut Env<'_>) {
        self.timers.set(GroupTimer::DropDeletedTopics, env.steady_now);
        self.note_growth(env);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next()
    }

    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects> {
        Some(match self.timers.pop(env.steady_now)? {
            GroupTimer::ExpireOffsets => self.expire_offsets(env),
            GroupTimer::DropDeletedTopics => self.drop_deleted_topics(env),
            GroupTimer::CommitFirstOffsets => self.commit_first_offsets(env),
            GroupTimer::Classic(group_id, timer) => self.on_classic_timer(&group_id, timer, env),
            GroupTimer::Member(group_id, timer) => self.on_member_timer(&group_id, timer, env),
        })
    }

    fn append_failed(
        &mut self,
        records: Vec<GroupRecord>,
        code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<Self>)> {
        self.offsets_append_failed(&records, env);
        self.classic_append_failed(&records, code, env)
    }
}

/// Returns the version that Apache Kafka writes. For some records that is not the newest, so that an older broker can read them after a
/// downgrade.
fn record_version(record: &GroupRecord) -> i16 {
    match record {
        // Only version 1 has an expiry timestamp, which only old clients set.
        GroupRecord::OffsetCommit { value: Some(value), .. } if value.expire_timestamp != -1 => 1,
        GroupRecord::GroupMetadata { .. } => 3,
        other => other.latest_version(),
    }
}

/// Returns a log as compaction leaves it: the last record of each key, without tombstones.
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

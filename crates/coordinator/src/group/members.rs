//! The common part of consumer, share and streams groups: members that send heartbeats.
//!
//! A group exists from its first record until the tombstone of its epoch. Sessions and other deadlines are not in the
//! log: a member's tombstone cancels its deadlines, and a new coordinator gives every member a full session.

use std::{collections::BTreeMap, sync::Arc};

use cluster::ResourceKind;
use protocol::records::group::{
    GroupKey, GroupRecord, MemberKey, TargetAssignmentMemberValue, TargetAssignmentMetadataValue,
    TopicPartitions,
};

use super::{
    Effects, Group, GroupCoordinator, GroupKind, assignor::PartitionSet, consumer::ConsumerGroup,
    rebalance::RebalanceCause, share::ShareGroup,
};
use crate::Env;

/// The delay before a removal that could not be written is retried.
const RETRY_MS: i32 = 1000;

/// The deadlines of a consumer, share or streams group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum MemberTimer {
    /// The member's session expires.
    Session(Arc<str>),
    /// The member must have revoked its partitions or tasks.
    Rebalance(Arc<str>),
    /// A classic member that was told to rejoin must have sent JoinGroup.
    Join(Arc<str>),
    /// A classic member must have sent SyncGroup.
    Sync(Arc<str>),
    /// A consumer group resolves its regular expressions.
    Regexes,
    /// A share group repeats its request to initialize states, because the share coordinator has not confirmed them.
    States,
    /// A streams group stops waiting for more members, and computes its first assignment.
    FirstMembers,
}

/// The details of a member that its timers and the reports of rebalances need.
pub(super) struct AwaitedMember<'a> {
    pub(super) client_id: &'a str,
    pub(super) client_host: &'a str,
    /// The member has partitions or tasks to revoke.
    pub(super) is_revoking: bool,
}

pub(super) fn group_key(group_id: &str) -> GroupKey {
    GroupKey { group_id: group_id.to_owned() }
}

pub(super) fn member_key(group_id: &str, member_id: &str) -> MemberKey {
    MemberKey { group_id: group_id.to_owned(), member_id: member_id.to_owned() }
}

/// Converts partitions to the form that records have.
pub(super) fn topics_of(partitions: &PartitionSet) -> Vec<TopicPartitions> {
    let topics = partitions.iter().map(|(topic_id, indexes)| TopicPartitions {
        topic_id: *topic_id,
        partitions: indexes.iter().copied().collect(),
    });
    topics.collect()
}

pub(super) fn partitions_of(topics: Vec<TopicPartitions>) -> PartitionSet {
    let mut partitions = PartitionSet::new();
    for topic in topics.into_iter().filter(|it| !it.partitions.is_empty()) {
        let indexes = partitions.entry(topic.topic_id).or_default();
        indexes.extend(topic.partitions);
    }
    partitions
}

pub(super) fn target_of(target: &PartitionSet) -> TargetAssignmentMemberValue {
    TargetAssignmentMemberValue { topic_partitions: topics_of(target) }
}

pub(super) fn target_epoch_value(epoch: i32, timestamp: i64) -> TargetAssignmentMetadataValue {
    TargetAssignmentMetadataValue { assignment_epoch: epoch, assignment_timestamp: timestamp }
}

/// Returns the epoch and the timestamp of a target assignment. For a tombstone, they are those of a new group.
pub(super) fn target_epoch_of(value: Option<TargetAssignmentMetadataValue>) -> (i32, i64) {
    value.map_or((1, 0), |it| (it.assignment_epoch, it.assignment_timestamp))
}

/// Returns the configuration overrides of this group.
pub(super) fn overrides<'a>(group_id: &str, env: &Env<'a>) -> &'a BTreeMap<String, String> {
    static NOTHING: BTreeMap<String, String> = BTreeMap::new();
    let overrides = env.image.config(ResourceKind::Group, group_id);
    overrides.map_or(&NOTHING, |overrides| &**overrides)
}

/// Returns the id of the group that a record belongs to.
fn group_of(record: &GroupRecord) -> &str {
    use GroupRecord as R;
    match record {
        R::ConsumerGroupMetadata { key, .. }
        | R::ConsumerGroupTargetAssignmentMetadata { key, .. }
        | R::ShareGroupMetadata { key, .. }
        | R::ShareGroupTargetAssignmentMetadata { key, .. }
        | R::ShareGroupStatePartitionMetadata { key, .. }
        | R::StreamsGroupMetadata { key, .. }
        | R::StreamsGroupTargetAssignmentMetadata { key, .. }
        | R::StreamsGroupTopology { key, .. } => &key.group_id,
        R::ConsumerGroupMemberMetadata { key, .. }
        | R::ConsumerGroupTargetAssignmentMember { key, .. }
        | R::ConsumerGroupCurrentMemberAssignment { key, .. }
        | R::ShareGroupMemberMetadata { key, .. }
        | R::ShareGroupTargetAssignmentMember { key, .. }
        | R::ShareGroupCurrentMemberAssignment { key, .. }
        | R::StreamsGroupMemberMetadata { key, .. }
        | R::StreamsGroupTargetAssignmentMember { key, .. }
        | R::StreamsGroupCurrentMemberAssignment { key, .. } => &key.group_id,
        R::ConsumerGroupRegularExpression { key, .. } => &key.group_id,
        _ => "",
    }
}

impl GroupCoordinator {
    /// Applies a record of a group of this kind.
    pub(super) fn replay_member(&mut self, record: GroupRecord, kind: GroupKind) {
        use GroupRecord as R;
        let group_id = group_of(&record);
        let id = match self.groups.get_key_value(group_id) {
            Some((id, group)) if group.kind() == kind => Arc::clone(id),
            // The tombstone is ignored, because no group of this kind has this id.
            _ if record.is_tombstone() => return,
            Some((id, _)) => Arc::clone(id),
            None => Arc::from(group_id),
        };
        match &record {
            R::ConsumerGroupMetadata { value: None, .. }
            | R::ShareGroupMetadata { value: None, .. }
            | R::StreamsGroupMetadata { value: None, .. } => {
                for timer in [MemberTimer::Regexes, MemberTimer::States, MemberTimer::FirstMembers]
                {
                    self.cancel_timer(&id, timer);
                }
                self.groups.remove(&id);
                return;
            }
            R::ConsumerGroupMemberMetadata { key, value: None }
            | R::ShareGroupMemberMetadata { key, value: None }
            | R::StreamsGroupMemberMetadata { key, value: None } => {
                let member_id: Arc<str> = Arc::from(&*key.member_id);
                for timer in [
                    MemberTimer::Session,
                    MemberTimer::Rebalance,
                    MemberTimer::Join,
                    MemberTimer::Sync,
                ] {
                    self.cancel_timer(&id, timer(Arc::clone(&member_id)));
                }
            }
            _ => (),
        }
        if self.groups.get(&id).is_none_or(|group| group.kind() != kind) {
            // The record creates the group. It replaces one of another kind, which has been converted or existed only for its offsets.
            let new = match kind {
                GroupKind::Consumer => Group::Consumer(ConsumerGroup::default()),
                GroupKind::Share => Group::Share(ShareGroup::default()),
                _ => Group::Streams(Box::default()),
            };
            self.groups.insert(Arc::clone(&id), new);
        }
        match self.groups.get_mut(&id) {
            Some(Group::Consumer(group)) => group.replay(record, self.record_timestamp),
            Some(Group::Share(group)) => group.replay(record),
            Some(Group::Streams(group)) => group.replay(record, self.record_timestamp),
            Some(Group::Classic(_)) | None => (),
        }
    }

    /// Gives every member a full session from now on.
    pub(super) fn members_loaded(&mut self, env: &mut Env<'_>) {
        let mut due = Vec::new();
        for (group_id, group) in &mut self.groups {
            let deadlines = match group {
                Group::Classic(_) => continue,
                Group::Consumer(group) => group.deadlines(group_id, env),
                Group::Share(group) => group.deadlines(group_id, env),
                Group::Streams(group) => group.deadlines(group_id, env),
            };
            due.push((Arc::clone(group_id), deadlines));
        }
        for (group_id, deadlines) in due {
            for (timer, timeout_ms) in deadlines {
                self.set_timer(&group_id, timer, timeout_ms, env);
            }
        }
    }

    pub(super) fn on_member_timer(
        &mut self,
        group_id: &Arc<str>,
        timer: MemberTimer,
        env: &mut Env<'_>,
    ) -> Effects {
        let (member_id, reason) = match &timer {
            MemberTimer::Regexes => return self.resolve(group_id, env),
            MemberTimer::States => return self.initialize_again(group_id, env),
            MemberTimer::FirstMembers => return self.first_targets(group_id, env),
            MemberTimer::Session(id) => (id, "its session has timed out"),
            MemberTimer::Rebalance(id) => (id, "it has not given back in time what it has to"),
            MemberTimer::Join(id) => (id, "it has not joined again in time"),
            MemberTimer::Sync(id) => (id, "it has not requested its assignment in time"),
        };
        let Some(group) = self.groups.get(group_id) else {
            return Effects::default();
        };
        let awaited = match group {
            Group::Classic(_) => None,
            Group::Consumer(group) => group.awaited(member_id),
            Group::Share(group) => group.awaited(member_id),
            Group::Streams(group) => group.awaited(member_id),
        };
        let is_about_revoking = matches!(timer, MemberTimer::Rebalance(_));
        let Some(member) = awaited.filter(|it| it.is_revoking || !is_about_revoking) else {
            return Effects::default();
        };
        let client_id = member.client_id;
        tracing::info!(?group_id, ?member_id, client_id, reason, "a member is removed");
        let removal = match group {
            Group::Share(group) => Effects::write(group.removal(group_id, member_id, env)),
            Group::Streams(group) => Effects::write(group.removal(group_id, member_id)),
            _ => self.remove_members(group_id, &[Arc::clone(member_id)], env),
        };
        // Replaying the removal cancels the member's timers. If the removal cannot be written, this timer fires again.
        self.set_timer(group_id, timer, RETRY_MS, env);
        self.with_rebalance(removal, &format!("{}: {reason}", RebalanceCause::Removal.clause()))
    }

    pub(super) fn set_timer(
        &mut self,
        group_id: &Arc<str>,
        timer: MemberTimer,
        timeout_ms: i32,
        env: &Env<'_>,
    ) {
        let timer = super::GroupTimer::Member(Arc::clone(group_id), timer);
        self.timers.set(timer, env.steady_now + i64::from(timeout_ms));
    }

    pub(super) fn cancel_timer(&mut self, group_id: &Arc<str>, timer: MemberTimer) {
        self.timers.cancel(&super::GroupTimer::Member(Arc::clone(group_id), timer));
    }

    pub(super) fn has_timer(&self, group_id: &Arc<str>, timer: &MemberTimer) -> bool {
        let timer = super::GroupTimer::Member(Arc::clone(group_id), timer.clone());
        self.timers.get(&timer).is_some()
    }
}

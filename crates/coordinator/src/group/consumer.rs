//! Groups of the consumer protocol (KIP-848): the broker assigns, and reconciles each member separately.
//!
//! ```text
//!   the group's epoch        advances when a member joins, leaves or changes its subscription, and when topics change
//!   -> target assignment     computed for an epoch at a heartbeat, at most every consumer.assignment.interval.ms
//!   -> members' assignments  each member revokes first, then gets the free partitions, heartbeat by heartbeat
//! ```
//!
//! - All of this is in records and changed only by [`ConsumerGroup::replay`]; a heartbeat only decides which records to
//!   write. Session and revocation deadlines are timers. A member's timers are cancelled when its removal is replayed,
//!   and the effects of a heartbeat's records apply once the records are in the log.
//! - Members of the classic protocol can live in such a group ([`classic_members`]), and groups migrate between the protocols
//!   ([`migration`]).
//! - Epochs begin at 1, which is not written to the log. A group whose members subscribe to nothing stays in epoch 1.
//! - A change of topics is noticed at a member's next heartbeat, by a hash of the subscribed topics. The hash is Apache Kafka's own, so
//!   a group keeps its assignment when it moves to another broker.
//!
//! [`heartbeat`] handles requests, [`refusal`] validates them, [`leave`] removes members, [`targets`] computes the target
//! assignment, [`reconciliation`] steps from one assignment to the next, and [`resolution`] resolves regular expressions.

mod classic_members;
mod heartbeat;
mod leave;
mod member;
mod migration;
mod reconciliation;
mod refusal;
mod regex;
mod resolution;
mod show;
mod subscription;
mod targets;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use cluster::ClusterImage;
use config::ConsumerGroupConfig;
use protocol::{
    error::ErrorCode,
    records::group::{ConsumerGroupMetadataValue, GroupRecord},
};
use security::acl::access::RequestAccess;
use uuid::Uuid;

pub use self::resolution::ResolveExpressions;
pub(super) use self::{
    member::MemberState, regex::check as check_regex, resolution::RegexResolution,
    subscription::hash,
};
use self::{
    member::{ConsumerMember, ConsumerMetadata, CurrentAssignment},
    regex::ResolvedRegex,
    subscription::{SubscriptionCounts, TopicsHash},
};
use super::{
    OffsetCommitter,
    assignor::PartitionSet,
    members::{
        self, AwaitedMember, MemberTimer, group_key, member_key, overrides, partitions_of,
        target_of,
    },
};
use crate::Env;

#[derive(Debug, Clone)]
pub struct ConsumerGroup {
    epoch: i32,
    /// The time at which the record with the group's epoch was written (ms).
    pub(super) epoch_timestamp: i64,
    /// The hash of the subscribed topics.
    metadata_hash: i64,
    members: BTreeMap<Arc<str>, ConsumerMember>,
    subscriptions: SubscriptionCounts,
    /// The member id of each static member, by instance id.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The epoch that the target assignment is for, and when it was computed (ms).
    target_epoch: i32,
    target_timestamp: i64,
    targets: BTreeMap<Arc<str>, Arc<PartitionSet>>,
    /// The member epoch of each partition's owner. A partition stays here until its owner has revoked it.
    owners: BTreeMap<Uuid, BTreeMap<i32, i32>>,
    /// The topics that the members' regular expressions resolved to.
    regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    refresh: MetadataRefresh,
}

/// The state of the group's checks for changed topics. It is not in the log, so a new coordinator checks again.
#[derive(Debug, Clone)]
struct MetadataRefresh {
    /// The last hash that was computed.
    hashed: Option<Arc<TopicsHash>>,
    /// The metadata offset at which all regular expressions were last resolved, and the time of that. Times here are ms of the steady
    /// clock.
    regexes_offset: i64,
    regexes_at: i64,
    /// The pass over all expressions that is under way: the metadata offset at which it began, and the last expression that it has
    /// resolved.
    pass: Option<(i64, Arc<str>)>,
    /// The earliest time of the next attempt, after a resolution could not be written.
    regexes_retry_at: i64,
    /// The number of expressions that one task resolves, and that are written in one batch.
    regexes_per_task: usize,
    /// The expressions that match more topics than a batch can hold, each with the time of its next attempt.
    regexes_too_large: BTreeMap<Arc<str>, i64>,
    /// The permissions of the member with an expression that sent the latest heartbeat. As in Apache Kafka, they apply to all expressions.
    access: RequestAccess,
}

impl Default for ConsumerGroup {
    fn default() -> Self {
        Self {
            epoch: 1,
            epoch_timestamp: 0,
            metadata_hash: 0,
            members: BTreeMap::new(),
            subscriptions: SubscriptionCounts::default(),
            static_members: BTreeMap::new(),
            target_epoch: 1,
            target_timestamp: 0,
            targets: BTreeMap::new(),
            owners: BTreeMap::new(),
            regexes: BTreeMap::new(),
            refresh: MetadataRefresh {
                hashed: None,
                regexes_offset: i64::MIN,
                regexes_at: i64::MIN,
                pass: None,
                regexes_retry_at: 0,
                regexes_per_task: resolution::REGEXES_PER_TASK,
                regexes_too_large: BTreeMap::new(),
                access: RequestAccess::default(),
            },
        }
    }
}

impl ConsumerGroup {
    /// Members may commit in their epoch, and in an older one for partitions that they have owned since (KIP-1251).
    pub(super) fn check_commit(&self, commit: &OffsetCommitter<'_>) -> Result<(), ErrorCode> {
        if commit.needs_no_member(self.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(commit.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if !member.is_classic() && commit.predates_member_epochs() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = &member.current;
        let since = |topic, index| {
            let owned = [&current.assigned, &current.revoking].into_iter();
            let epochs = owned.filter_map(|owned| owned.get(&topic)?.get(&index));
            epochs.min().copied()
        };
        if commit.is_current(current.epoch, since) { Ok(()) } else { Err(stale(member)) }
    }

    pub(super) fn check_fetch(
        &self,
        member_id: Option<&str>,
        member_epoch: i32,
    ) -> Result<(), ErrorCode> {
        if member_id.is_none() && member_epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|id| self.members.get(id));
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if member_epoch == member.current.epoch { Ok(()) } else { Err(stale(member)) }
    }

    pub(super) fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        let members = self.members.keys().map(|member_id| member::tombstones(group_id, member_id));
        // The tombstones are grouped by record type, in Apache Kafka's order: all current assignments, then targets, then metadata.
        let mut kinds = [Vec::new(), Vec::new(), Vec::new()];
        for tombstones in members {
            for (kind, tombstone) in kinds.iter_mut().zip(tombstones) {
                kind.push(tombstone);
            }
        }
        let [current, targets, metadata] = kinds;
        let key = || group_key(group_id);
        let regexes = self.regexes.keys();
        let mut tombstones = current;
        tombstones.extend(targets);
        tombstones
            .push(GroupRecord::ConsumerGroupTargetAssignmentMetadata { key: key(), value: None });
        tombstones.extend(metadata);
        tombstones.extend(regexes.map(|pattern| regex::tombstone(group_id, pattern)));
        // Kafka before 4.1 wrote ConsumerGroupPartitionMetadata, so the log may have such a record.
        tombstones.push(GroupRecord::ConsumerGroupPartitionMetadata { key: key(), value: None });
        tombstones.push(GroupRecord::ConsumerGroupMetadata { key: key(), value: None });
        tombstones
    }

    pub(super) fn state(&self) -> &'static str {
        let mut members = self.members.values();
        if self.members.is_empty() {
            "Empty"
        } else if self.target_epoch < self.epoch {
            "Assigning"
        } else if members.all(|member| member.is_reconciled_to(self.target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn is_free(&self, topic: Uuid, index: i32) -> bool {
        let owners = self.owners.get(&topic);
        owners.is_none_or(|owners| !owners.contains_key(&index))
    }

    /// Returns the members' timers with their timeouts, for a group that has just been loaded.
    pub(super) fn deadlines(&self, group_id: &str, env: &Env<'_>) -> Vec<(MemberTimer, i32)> {
        let session_timeout_ms = config(group_id, env).session_timeout_ms;
        let mut deadlines = Vec::new();
        for (id, member) in &self.members {
            let classic = member.metadata.classic.as_ref();
            let timeout_ms = classic.map_or(session_timeout_ms, |it| it.session_timeout_ms);
            deadlines.push((MemberTimer::Session(Arc::clone(id)), timeout_ms));
            let is_waited_for = member.current.state == MemberState::Unrevoked
                && member.current.epoch != member::AWAY;
            if is_waited_for && !member.is_classic() {
                let timer = MemberTimer::Rebalance(Arc::clone(id));
                deadlines.push((timer, member.metadata.rebalance_timeout_ms));
            }
        }
        deadlines
    }

    pub(super) fn awaited(&self, member_id: &str) -> Option<AwaitedMember<'_>> {
        let member = self.members.get(member_id)?;
        Some(AwaitedMember {
            client_id: &member.metadata.client_id,
            client_host: &member.metadata.client_host,
            is_revoking: member.current.state == MemberState::Unrevoked,
        })
    }

    /// Applies a record of this group.
    pub(super) fn replay(&mut self, record: GroupRecord, timestamp: i64) {
        use GroupRecord as R;
        match record {
            R::ConsumerGroupMetadata { value, .. } => {
                let value = value.unwrap_or_default();
                self.epoch = value.epoch;
                self.epoch_timestamp = timestamp;
                self.metadata_hash = value.metadata_hash;
            }
            R::ConsumerGroupMemberMetadata { key, value } => match value {
                Some(value) => {
                    self.set_metadata(&key.member_id, ConsumerMetadata::of_record(value))
                }
                None => self.remove(&key.member_id),
            },
            R::ConsumerGroupTargetAssignmentMetadata { value, .. } => {
                (self.target_epoch, self.target_timestamp) = members::target_epoch_of(value);
            }
            R::ConsumerGroupTargetAssignmentMember { key, value } => match value {
                Some(value) => {
                    let id = self.member_id(&key.member_id);
                    let target = partitions_of(value.topic_partitions);
                    self.targets.insert(id, Arc::new(target));
                }
                None => {
                    self.targets.remove(&*key.member_id);
                }
            },
            R::ConsumerGroupCurrentMemberAssignment { key, value } => match value {
                Some(value) => {
                    self.set_current(&key.member_id, CurrentAssignment::of_record(value))
                }
                None => {
                    if self.members.contains_key(&*key.member_id) {
                        let nothing = CurrentAssignment {
                            epoch: member::LEFT,
                            previous_epoch: member::LEFT,
                            ..CurrentAssignment::default()
                        };
                        self.set_current(&key.member_id, nothing);
                    }
                }
            },
            R::ConsumerGroupRegularExpression { key, value } => match value {
                Some(value) => {
                    let pattern = Arc::from(key.regular_expression);
                    self.regexes.insert(pattern, ResolvedRegex::of_record(value));
                }
                None => {
                    self.regexes.remove(&*key.regular_expression);
                }
            },
            _ => (),
        }
    }

    /// Returns the shared copy of a known member's id, or a new copy if the member is unknown.
    fn member_id(&self, member_id: &str) -> Arc<str> {
        let known = self.members.get_key_value(member_id);
        known.map_or_else(|| Arc::from(member_id), |(id, _)| Arc::clone(id))
    }

    fn set_metadata(&mut self, member_id: &str, metadata: ConsumerMetadata) {
        let id = self.member_id(member_id);
        let before = self.members.get(&id).map(|member| Arc::clone(&member.metadata));
        if let Some(before) = before.filter(|before| before.instance_id != metadata.instance_id) {
            self.release_instance(&before, &id);
        }
        if let Some(instance_id) = &metadata.instance_id {
            self.static_members.insert(Arc::clone(instance_id), Arc::clone(&id));
        }
        self.subscriptions.add(&metadata);
        let metadata = Arc::new(metadata);
        let before = std::mem::replace(&mut self.members.entry(id).or_default().metadata, metadata);
        self.subscriptions.remove(&before);
    }

    fn set_current(&mut self, member_id: &str, current: CurrentAssignment) {
        let id = self.member_id(member_id);
        let member = self.members.entry(id).or_default();
        let before = std::mem::replace(&mut member.current, Arc::new(current));
        let now = Arc::clone(&member.current);
        self.release(&before);
        for owned in [&now.assigned, &now.revoking] {
            for (topic, partitions) in owned {
                let owners = self.owners.entry(*topic).or_default();
                owners.extend(partitions.keys().map(|index| (*index, now.epoch)));
            }
        }
    }

    fn remove(&mut self, member_id: &str) {
        let Some(member) = self.members.remove(member_id) else {
            return;
        };
        self.release(&member.current);
        self.subscriptions.remove(&member.metadata);
        self.release_instance(&member.metadata, member_id);
    }

    /// Frees the member's instance id, unless another member has taken it over.
    fn release_instance(&mut self, metadata: &ConsumerMetadata, member_id: &str) {
        if let Some(instance_id) = &metadata.instance_id
            && self.static_members.get(instance_id).is_some_and(|id| **id == *member_id)
        {
            self.static_members.remove(instance_id);
        }
    }

    /// Releases this member's partitions. A compacted log may show a partition's current owner before its previous
    /// owner, so a partition that another member owns by now stays with that member.
    fn release(&mut self, current: &CurrentAssignment) {
        for owned in [&current.assigned, &current.revoking] {
            for (topic, partitions) in owned {
                let Some(owners) = self.owners.get_mut(topic) else {
                    continue;
                };
                for index in partitions.keys() {
                    if owners.get(index) == Some(&current.epoch) {
                        owners.remove(index);
                    }
                }
                if owners.is_empty() {
                    self.owners.remove(topic);
                }
            }
        }
    }
}

/// Returns the error for a member that sends an epoch other than its own.
fn stale(member: &ConsumerMember) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}

fn target_record(group_id: &str, member_id: &str, target: &PartitionSet) -> GroupRecord {
    GroupRecord::ConsumerGroupTargetAssignmentMember {
        key: member_key(group_id, member_id),
        value: Some(target_of(target)),
    }
}

fn target_epoch_record(group_id: &str, epoch: i32, timestamp: i64) -> GroupRecord {
    GroupRecord::ConsumerGroupTargetAssignmentMetadata {
        key: group_key(group_id),
        value: Some(members::target_epoch_value(epoch, timestamp)),
    }
}

fn epoch_record(group_id: &str, epoch: i32, metadata_hash: i64) -> GroupRecord {
    GroupRecord::ConsumerGroupMetadata {
        key: group_key(group_id),
        value: Some(ConsumerGroupMetadataValue { epoch, metadata_hash }),
    }
}

/// Returns the effective configuration of this group.
fn config(group_id: &str, env: &Env<'_>) -> ConsumerGroupConfig {
    env.config.consumer_group(overrides(group_id, env))
}

/// Returns the topic's partition count, or 0 if the topic does not exist.
fn partition_count(image: &ClusterImage, topic: Uuid) -> i32 {
    let topic = image.topic_by_id(topic);
    topic.map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
}

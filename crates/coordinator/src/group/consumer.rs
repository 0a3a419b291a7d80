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
//! - Members of the classic protocol can live in such a group ([`classic_members`]), and groups pass from one
//!   protocol to the other ([`migration`]).
//! - Epochs begin at 1 and are not written down before the first change: a group whose members read nothing stays in 1.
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
    records::group::{ConsumerGroupMetadataValue, GroupRecord, TargetAssignmentMetadataValue},
};
use security::acl::access::Access;
use uuid::Uuid;

pub use self::resolution::ResolveExpressions;
pub(super) use self::{
    member::State as MemberState, regex::check as check_regex, resolution::Resolution,
    subscription::hash,
};
use self::{
    member::{About, Current, Member},
    regex::ResolvedRegex,
    subscription::{Subscriptions, TopicsHash},
};
use super::{
    Committer,
    assignor::Partitions,
    members::{
        self, AwaitedMember, Timer, group_key, member_key, overrides, partitions_of, target_of,
    },
};
use crate::Env;

#[derive(Debug, Clone)]
pub struct ConsumerGroup {
    epoch: i32,
    /// When the record with the group's epoch was written (ms).
    pub(super) epoch_timestamp: i64,
    /// The hash of the topics that its members read.
    metadata_hash: i64,
    members: BTreeMap<Arc<str>, Member>,
    subscriptions: Subscriptions,
    /// Instance ids of static members, and the member ids they go by.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The epoch that the target assignment is for, and when it was computed (ms).
    target_epoch: i32,
    target_timestamp: i64,
    targets: BTreeMap<Arc<str>, Arc<Partitions>>,
    /// The epoch of each owned partition's owner, until the owner has revoked it.
    owners: BTreeMap<Uuid, BTreeMap<i32, i32>>,
    /// The topics that the members' regular expressions resolved to.
    regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    looked: MetadataRefresh,
}

/// When the group last looked at the cluster. Not in the log: after a restart it looks again.
#[derive(Debug, Clone)]
struct MetadataRefresh {
    /// The last hash that was computed.
    hashed: Option<Arc<TopicsHash>>,
    /// Offset of the metadata in which expressions were resolved, and when that was, by the steady clock as all that
    /// follows (ms).
    regexes: i64,
    regexes_at: i64,
    /// Expressions are being resolved, a few at a time: in the metadata of which offset, and up to which one.
    pass: Option<(i64, Arc<str>)>,
    /// A resolution could not be written, and is not retried before this time (ms).
    regexes_rest_until: i64,
    /// So many are resolved at a time, and written down together.
    regexes_at_once: usize,
    /// Expressions that match more topics than can be written, each with the time of its next attempt (ms).
    regexes_too_large: BTreeMap<Arc<str>, i64>,
    /// The permissions of the last member with an expression to be heard. As in Apache Kafka, they hold for all expressions of the group.
    access: Access,
}

impl Default for ConsumerGroup {
    fn default() -> Self {
        Self {
            epoch: 1,
            epoch_timestamp: 0,
            metadata_hash: 0,
            members: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            static_members: BTreeMap::new(),
            target_epoch: 1,
            target_timestamp: 0,
            targets: BTreeMap::new(),
            owners: BTreeMap::new(),
            regexes: BTreeMap::new(),
            looked: MetadataRefresh {
                hashed: None,
                regexes: i64::MIN,
                regexes_at: i64::MIN,
                pass: None,
                regexes_rest_until: 0,
                regexes_at_once: resolution::AT_ONCE,
                regexes_too_large: BTreeMap::new(),
                access: Access::default(),
            },
        }
    }
}

impl ConsumerGroup {
    /// Members may commit in their epoch, and in an older one for partitions that they have owned since (KIP-1251).
    pub(super) fn check_commit(&self, commit: &Committer<'_>) -> Result<(), ErrorCode> {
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
        // Of all members the same at a time, the newest kind of record first.
        let mut kinds = [Vec::new(), Vec::new(), Vec::new()];
        for tombstones in members {
            for (kind, tombstone) in kinds.iter_mut().zip(tombstones) {
                kind.push(tombstone);
            }
        }
        let [current, targets, about] = kinds;
        let key = || group_key(group_id);
        let regexes = self.regexes.keys();
        let mut tombstones = current;
        tombstones.extend(targets);
        tombstones
            .push(GroupRecord::ConsumerGroupTargetAssignmentMetadata { key: key(), value: None });
        tombstones.extend(about);
        tombstones.extend(regexes.map(|pattern| regex::tombstone(group_id, pattern)));
        // Kafka before 4.1 wrote such a record.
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

    /// The members' deadlines after the group has been loaded.
    pub(super) fn deadlines(&self, group_id: &str, env: &Env<'_>) -> Vec<(Timer, i32)> {
        let session_timeout_ms = config(group_id, env).session_timeout_ms;
        let mut deadlines = Vec::new();
        for (id, member) in &self.members {
            let classic = member.about.classic.as_ref();
            let timeout_ms = classic.map_or(session_timeout_ms, |it| it.session_timeout_ms);
            deadlines.push((Timer::Session(Arc::clone(id)), timeout_ms));
            let is_waited_for = member.current.state == member::State::Unrevoked
                && member.current.epoch != member::AWAY;
            if is_waited_for && !member.is_classic() {
                let timer = Timer::Rebalance(Arc::clone(id));
                deadlines.push((timer, member.about.rebalance_timeout_ms));
            }
        }
        deadlines
    }

    pub(super) fn awaited(&self, member_id: &str) -> Option<AwaitedMember<'_>> {
        let member = self.members.get(member_id)?;
        Some(AwaitedMember {
            client_id: &member.about.client_id,
            client_host: &member.about.client_host,
            is_revoking: member.current.state == member::State::Unrevoked,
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
                Some(value) => self.set_about(&key.member_id, About::of_record(value)),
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
                Some(value) => self.set_current(&key.member_id, Current::of_record(value)),
                None => {
                    if self.members.contains_key(&*key.member_id) {
                        let nothing = Current {
                            epoch: member::LEFT,
                            previous_epoch: member::LEFT,
                            ..Current::default()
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

    /// The id as it is kept already, if it is.
    fn member_id(&self, member_id: &str) -> Arc<str> {
        let known = self.members.get_key_value(member_id);
        known.map_or_else(|| Arc::from(member_id), |(id, _)| Arc::clone(id))
    }

    fn set_about(&mut self, member_id: &str, about: About) {
        let id = self.member_id(member_id);
        let before = self.members.get(&id).map(|member| Arc::clone(&member.about));
        if let Some(before) = before.filter(|before| before.instance_id != about.instance_id) {
            self.release_instance(&before, &id);
        }
        if let Some(instance_id) = &about.instance_id {
            self.static_members.insert(Arc::clone(instance_id), Arc::clone(&id));
        }
        self.subscriptions.add(&about);
        let about = Arc::new(about);
        let before = std::mem::replace(&mut self.members.entry(id).or_default().about, about);
        self.subscriptions.remove(&before);
    }

    fn set_current(&mut self, member_id: &str, current: Current) {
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
        self.subscriptions.remove(&member.about);
        self.release_instance(&member.about, member_id);
    }

    /// Its instance id is free, if it is not another's meanwhile.
    fn release_instance(&mut self, about: &About, member_id: &str) {
        if let Some(instance_id) = &about.instance_id
            && self.static_members.get(instance_id).is_some_and(|id| **id == *member_id)
        {
            self.static_members.remove(instance_id);
        }
    }

    /// Releases this member's partitions. A compacted log may show a partition's current owner before its previous
    /// owner, so a partition that another member owns by now stays with that member.
    fn release(&mut self, current: &Current) {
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

/// The error for a member that sends an epoch other than its own.
fn stale(member: &Member) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}

fn target_record(group_id: &str, member_id: &str, target: &Partitions) -> GroupRecord {
    GroupRecord::ConsumerGroupTargetAssignmentMember {
        key: member_key(group_id, member_id),
        value: Some(target_of(target)),
    }
}

fn target_epoch_record(group_id: &str, epoch: i32, timestamp: i64) -> GroupRecord {
    GroupRecord::ConsumerGroupTargetAssignmentMetadata {
        key: group_key(group_id),
        value: Some(TargetAssignmentMetadataValue {
            assignment_epoch: epoch,
            assignment_timestamp: timestamp,
        }),
    }
}

fn epoch_record(group_id: &str, epoch: i32, metadata_hash: i64) -> GroupRecord {
    GroupRecord::ConsumerGroupMetadata {
        key: group_key(group_id),
        value: Some(ConsumerGroupMetadataValue { epoch, metadata_hash }),
    }
}

/// The effective configuration of this group.
fn config(group_id: &str, env: &Env<'_>) -> ConsumerGroupConfig {
    env.config.consumer_group(overrides(group_id, env))
}

/// The topic's partition count in `image`; 0 if the topic does not exist.
fn partition_count(image: &ClusterImage, topic: Uuid) -> i32 {
    let topic = image.topic_by_id(topic);
    topic.map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
}

//! Share groups: their members, and the partitions that each member fetches from (KIP-932).
//!
//! - A member gets its whole assignment at once. Several members may have one partition, and its leader gives each of them other
//!   records.
//! - Members are assigned only partitions whose state the share coordinator has. A newly subscribed partition is first *initializing*.
//! - All of this is in records and changed by [`ShareGroup::replay`] alone.
//!
//! [`heartbeat`] handles members' requests, [`state`] has the work for the share coordinator, and [`show`] describes groups.

mod heartbeat;
mod show;
mod state;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use config::ShareGroupConfig;
use protocol::records::group::{
    GroupRecord, MemberKey, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataValue, TopicPartitionsInfo,
};
use uuid::Uuid;

pub use self::state::{
    InitializeStates, InitializedPartitions, KnownStates, ShareGroupDeletion, ShareStatesQuery,
    StatesChanged,
};
use super::{
    assignor::PartitionSet,
    members::{
        self, AwaitedMember, MemberTimer, group_key, member_key, overrides, partitions_of,
        target_of, topics_of,
    },
};
use crate::{Env, deleted_topics::DeletedTopics};

/// The only state that a member has after it joins.
const STABLE: i8 = 0;

#[derive(Debug, Clone)]
pub struct ShareGroup {
    epoch: i32,
    /// The hash of the subscribed topics.
    metadata_hash: i64,
    members: BTreeMap<Arc<str>, ShareMember>,
    /// The epoch that the target assignment is for, and when it was computed (ms).
    target_epoch: i32,
    target_timestamp: i64,
    targets: BTreeMap<Arc<str>, PartitionSet>,
    /// The partitions for which the group has a state at the share coordinator.
    states: StatePartitions,
    /// The metadata offset at which a heartbeat last found no work for any member, unless the group has changed since. It is not in the
    /// log.
    settled_in: Option<i64>,
    /// The deleted topics that `states` still has. They are not in the log.
    deleted_topics: DeletedTopics,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct ShareMember {
    metadata: ShareMetadata,
    epoch: i32,
    previous_epoch: i32,
    assigned: PartitionSet,
}

/// The metadata that a member sends.
#[derive(Debug, Clone, Default, PartialEq)]
struct ShareMetadata {
    rack_id: Option<String>,
    client_id: String,
    client_host: String,
    topic_names: BTreeSet<Arc<str>>,
}

/// A group's partitions, divided by the progress of their state at the share coordinator.
#[derive(Debug, Clone, Default, PartialEq)]
struct StatePartitions {
    initializing: PartitionSet,
    initialized: PartitionSet,
    deleting: BTreeSet<Uuid>,
    /// The topic names, which the records contain.
    names: BTreeMap<Uuid, String>,
}

impl Default for ShareGroup {
    fn default() -> Self {
        Self {
            epoch: 1,
            metadata_hash: 0,
            members: BTreeMap::new(),
            target_epoch: 1,
            target_timestamp: 0,
            targets: BTreeMap::new(),
            states: StatePartitions::default(),
            settled_in: None,
            deleted_topics: DeletedTopics::default(),
        }
    }
}

impl ShareGroup {
    pub(super) fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        let members = self.members.keys();
        let mut tombstones: Vec<GroupRecord> =
            members.flat_map(|id| member_tombstones(group_id, id)).collect();
        let key = || group_key(group_id);
        tombstones.extend([
            GroupRecord::ShareGroupTargetAssignmentMetadata { key: key(), value: None },
            GroupRecord::ShareGroupStatePartitionMetadata { key: key(), value: None },
            GroupRecord::ShareGroupMetadata { key: key(), value: None },
        ]);
        tombstones
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        let mut members = self.members.values();
        members.any(|member| member.metadata.topic_names.contains(topic))
    }

    pub(super) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the timers with their timeouts, for a group that has just been loaded.
    pub(super) fn deadlines(&self, group_id: &str, env: &Env<'_>) -> Vec<(MemberTimer, i32)> {
        let session_timeout_ms = config(group_id, env).session_timeout_ms;
        let members = self.members.keys();
        let sessions = members.map(|id| (MemberTimer::Session(Arc::clone(id)), session_timeout_ms));
        let begins = !self.states.initializing.is_empty();
        sessions.chain(begins.then_some((MemberTimer::States, 0))).collect()
    }

    pub(super) fn awaited(&self, member_id: &str) -> Option<AwaitedMember<'_>> {
        let member = self.members.get(member_id)?;
        Some(AwaitedMember {
            client_id: &member.metadata.client_id,
            client_host: &member.metadata.client_host,
            is_revoking: false,
        })
    }

    /// Applies a record of this group.
    pub(super) fn replay(&mut self, record: GroupRecord) {
        use GroupRecord as R;
        // Any record may make work for the members, except that of one member's move to its target.
        if !matches!(record, R::ShareGroupCurrentMemberAssignment { .. }) {
            self.settled_in = None;
        }
        match record {
            R::ShareGroupMetadata { value, .. } => {
                let value = value.unwrap_or_default();
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            R::ShareGroupMemberMetadata { key, value } => match value {
                Some(value) => self.member(key).metadata = ShareMetadata::of_record(value),
                None => {
                    self.members.remove(&*key.member_id);
                }
            },
            R::ShareGroupTargetAssignmentMetadata { value, .. } => {
                (self.target_epoch, self.target_timestamp) = members::target_epoch_of(value);
            }
            R::ShareGroupTargetAssignmentMember { key, value } => match value {
                Some(value) => {
                    let target = partitions_of(value.topic_partitions);
                    self.targets.insert(Arc::from(key.member_id), target);
                }
                None => {
                    self.targets.remove(&*key.member_id);
                }
            },
            R::ShareGroupCurrentMemberAssignment { key, value } => match value {
                Some(value) => {
                    let member = self.member(key);
                    member.epoch = value.member_epoch;
                    member.previous_epoch = value.previous_member_epoch;
                    member.assigned = partitions_of(value.assigned_partitions);
                }
                None => {
                    if let Some(member) = self.members.get_mut(&*key.member_id) {
                        member.assigned = PartitionSet::new();
                    }
                }
            },
            R::ShareGroupStatePartitionMetadata { value, .. } => {
                self.states = value.map(StatePartitions::of_record).unwrap_or_default();
            }
            _ => (),
        }
    }

    fn member(&mut self, key: MemberKey) -> &mut ShareMember {
        self.members.entry(Arc::from(key.member_id)).or_default()
    }
}

impl ShareMetadata {
    fn of_record(value: ShareGroupMemberMetadataValue) -> Self {
        let names = value.subscribed_topic_names.into_iter();
        Self {
            rack_id: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            topic_names: names.map(Arc::from).collect(),
        }
    }

    fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        let names = self.topic_names.iter();
        GroupRecord::ShareGroupMemberMetadata {
            key: member_key(group_id, member_id),
            value: Some(ShareGroupMemberMetadataValue {
                rack_id: self.rack_id.clone(),
                client_id: self.client_id.clone(),
                client_host: self.client_host.clone(),
                subscribed_topic_names: names.map(|name| name.to_string()).collect(),
            }),
        }
    }
}

impl ShareMember {
    fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        GroupRecord::ShareGroupCurrentMemberAssignment {
            key: member_key(group_id, member_id),
            value: Some(ShareGroupCurrentMemberAssignmentValue {
                member_epoch: self.epoch,
                previous_member_epoch: self.previous_epoch,
                state: STABLE,
                assigned_partitions: topics_of(&self.assigned),
            }),
        }
    }
}

impl StatePartitions {
    fn of_record(value: ShareGroupStatePartitionMetadataValue) -> Self {
        let mut states = Self::default();
        for (topics, to) in [
            (value.initializing_topics, &mut states.initializing),
            (value.initialized_topics, &mut states.initialized),
        ] {
            for topic in topics {
                to.insert(topic.topic_id, topic.partitions.into_iter().collect());
                states.names.insert(topic.topic_id, topic.topic_name);
            }
        }
        for topic in value.deleting_topics {
            states.deleting.insert(topic.topic_id);
            states.names.insert(topic.topic_id, topic.topic_name);
        }
        states
    }

    fn record(&self, group_id: &str) -> GroupRecord {
        let name = |id: &Uuid| self.names.get(id).cloned().unwrap_or_default();
        let topics = |partitions: &PartitionSet| {
            let topics = partitions.iter().map(|(id, indexes)| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: name(id),
                partitions: indexes.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = self.deleting.iter();
        let deleting = deleting.map(|id| protocol::records::group::DeletingTopicInfo {
            topic_id: *id,
            topic_name: name(id),
        });
        GroupRecord::ShareGroupStatePartitionMetadata {
            key: group_key(group_id),
            value: Some(ShareGroupStatePartitionMetadataValue {
                initializing_topics: topics(&self.initializing),
                initialized_topics: topics(&self.initialized),
                deleting_topics: deleting.collect(),
            }),
        }
    }
}

/// Returns a member's tombstones, in the order in which Apache Kafka writes them.
fn member_tombstones(group_id: &str, member_id: &str) -> [GroupRecord; 3] {
    let key = || member_key(group_id, member_id);
    [
        GroupRecord::ShareGroupCurrentMemberAssignment { key: key(), value: None },
        GroupRecord::ShareGroupTargetAssignmentMember { key: key(), value: None },
        GroupRecord::ShareGroupMemberMetadata { key: key(), value: None },
    ]
}

fn epoch_record(group_id: &str, epoch: i32, metadata_hash: i64) -> GroupRecord {
    GroupRecord::ShareGroupMetadata {
        key: group_key(group_id),
        value: Some(ShareGroupMetadataValue { epoch, metadata_hash }),
    }
}

fn target_epoch_record(group_id: &str, epoch: i32, timestamp: i64) -> GroupRecord {
    GroupRecord::ShareGroupTargetAssignmentMetadata {
        key: group_key(group_id),
        value: Some(members::target_epoch_value(epoch, timestamp)),
    }
}

fn target_record(group_id: &str, member_id: &str, target: &PartitionSet) -> GroupRecord {
    GroupRecord::ShareGroupTargetAssignmentMember {
        key: member_key(group_id, member_id),
        value: Some(target_of(target)),
    }
}

/// Returns the effective configuration of this group.
fn config(group_id: &str, env: &Env<'_>) -> ShareGroupConfig {
    env.config.share_group(overrides(group_id, env))
}

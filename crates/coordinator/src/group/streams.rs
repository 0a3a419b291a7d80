//! Streams groups (KIP-1071): the broker knows the topology of a Kafka Streams application, and assigns its tasks.
//!
//! ```text
//!   topology        the application's sources and state stores; the first member brings it
//!   -> layout       the task counts and the missing internal topics, given the topics that exist
//!   -> target       the tasks that each member should have, computed for an epoch of the group
//!   -> members      each moves to its target: it revokes first, then gets the free tasks
//! ```
//!
//! - A task is a partition of a subtopology. One member processes it (*active*); others may keep a copy of its state (*standby*).
//! - Durable state is in records and changed only by [`StreamsGroup::replay`]. Members' reports of their state on disk,
//!   and shutdown requests, are not durable.
//!
//! [`heartbeat`] handles requests, [`refusal`] validates them, [`topology`] computes the layout, [`assignor`] the target, and
//! [`reconciliation`] the step from one assignment to the next. [`endpoints`] lists the endpoints for queries of state, and [`show`]
//! describes groups.

mod assignor;
mod endpoints;
mod heartbeat;
mod member;
mod reconciliation;
mod refusal;
mod show;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use config::StreamsGroupConfig;
use protocol::{
    error::ErrorCode,
    records::group::{
        GroupRecord, StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue,
        StreamsGroupTargetAssignmentMemberValue, StreamsGroupTopologyValue,
    },
};

pub use self::{
    heartbeat::StreamsHeartbeatResult,
    topology::{topics, topology_record},
};
use self::{
    member::{CurrentTasks, StreamsMember},
    tasks::{TaskHolders, TaskPositions, TasksByRole},
    topology::TopologyLayout,
};
use super::{
    OffsetCommitter,
    consumer::MemberState,
    members::{self, AwaitedMember, MemberTimer, group_key, member_key, overrides},
};
use crate::Env;

/// The status of a member whose application waits for topics that the broker creates.
pub const MISSING_INTERNAL_TOPICS: i8 = topology::StreamsStatus::MissingInternalTopics as i8;

/// The heartbeat interval of a member that waits for tasks (ms). Other members revoke them within milliseconds, and
/// Apache Kafka lets the member wait a whole `streams.heartbeat.interval.ms`.
pub const WAITING_INTERVAL_MS: i32 = 200;

/// The most topics that a message names.
const NAMED_TOPICS_MAX: usize = 3;

#[derive(Debug, Clone)]
pub struct StreamsGroup {
    metadata: StreamsGroupMetadataValue,
    /// The time at which the record with the group's epoch was written (ms).
    pub(super) epoch_timestamp: i64,
    topology: Option<Arc<StreamsGroupTopologyValue>>,
    members: BTreeMap<Arc<str>, StreamsMember>,
    /// The member id of each static member, by instance id.
    static_members: BTreeMap<String, Arc<str>>,
    /// The holders of each task, according to the members' current assignments.
    holders: TaskHolders,
    /// The epoch that the target assignment is for, and when it was computed (ms).
    target_epoch: i32,
    target_timestamp: i64,
    targets: BTreeMap<Arc<str>, TasksByRole>,
    transient: TransientState,
}

/// State that is not in the log. After a restart it is rebuilt from heartbeats.
#[derive(Debug, Clone, Default)]
struct TransientState {
    layout: Option<Arc<TopologyLayout>>,
    /// The offsets and end offsets that each member has reported for its copies of state.
    positions: BTreeMap<Arc<str>, ReportedOffsets>,
    /// The member that requested the shutdown of all members.
    shutdown: Option<Arc<str>>,
    /// A counter of the changes to members that have an endpoint, and to their tasks.
    endpoint_epoch: i32,
}

/// A member's last report on its copies of state.
#[derive(Debug, Clone, Default)]
struct ReportedOffsets {
    offsets: TaskPositions,
    end_offsets: TaskPositions,
}

impl Default for StreamsGroup {
    fn default() -> Self {
        Self {
            metadata: StreamsGroupMetadataValue {
                epoch: 1,
                ..StreamsGroupMetadataValue::default()
            },
            epoch_timestamp: 0,
            topology: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            holders: TaskHolders::default(),
            target_epoch: 1,
            target_timestamp: 0,
            targets: BTreeMap::new(),
            transient: TransientState::default(),
        }
    }
}

impl StreamsGroup {
    /// Members may commit in their epoch, and in an older one for the tasks that they have had since (KAFKA-19779).
    pub(super) fn check_commit(&self, commit: &OffsetCommitter<'_>) -> Result<(), ErrorCode> {
        if commit.needs_no_member(self.is_empty()) {
            return Ok(());
        }
        let member = self.members.get(commit.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if commit.predates_member_epochs() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = &member.current;
        let layout = self.transient.layout.as_ref();
        let since = |topic, index| current.since(layout?.reader_of(topic)?, index);
        if commit.is_current(current.epoch, since) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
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
        if member.ok_or(ErrorCode::UnknownMemberId)?.current.epoch == member_epoch {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    pub(super) fn tombstones(&self, group_id: &str) -> Vec<GroupRecord> {
        let members = self.members.keys();
        let mut tombstones: Vec<GroupRecord> =
            members.flat_map(|id| member_tombstones(group_id, id)).collect();
        let key = || group_key(group_id);
        tombstones.extend([
            GroupRecord::StreamsGroupTargetAssignmentMetadata { key: key(), value: None },
            GroupRecord::StreamsGroupTopology { key: key(), value: None },
            GroupRecord::StreamsGroupMetadata { key: key(), value: None },
        ]);
        tombstones
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        let subtopologies = self.topology.iter().flat_map(|it| &it.subtopologies);
        !self.is_empty() && topology::sources(subtopologies).any(|name| name == topic)
    }

    pub(super) fn state(&self) -> &'static str {
        let mut members = self.members.values();
        let is_reconciled = |member: &StreamsMember| {
            member.current.state == MemberState::Stable && member.current.epoch == self.target_epoch
        };
        if self.is_empty() {
            "Empty"
        } else if !self.is_ready() {
            "NotReady"
        } else if self.target_epoch < self.metadata.epoch {
            "Assigning"
        } else if members.all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Returns whether all topics of the topology existed at the last check.
    fn is_ready(&self) -> bool {
        let epoch = self.topology.as_ref().map(|topology| topology.epoch);
        epoch == Some(self.metadata.validated_topology_epoch)
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members' timers with their timeouts, for a group that has just been loaded.
    pub(super) fn deadlines(&mut self, group_id: &str, env: &Env<'_>) -> Vec<(MemberTimer, i32)> {
        // The layout is computed now, because a member's commit needs it and may arrive before the first heartbeat.
        let topology = self.topology.as_ref();
        self.transient.layout = topology.map(|it| Arc::new(TopologyLayout::new(it, env.image)));
        let session_timeout_ms = config(group_id, env).session_timeout_ms;
        let mut deadlines = Vec::new();
        for (id, member) in &self.members {
            deadlines.push((MemberTimer::Session(Arc::clone(id)), session_timeout_ms));
            if member.current.is_waited_for() {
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
            is_revoking: member.current.is_waited_for(),
        })
    }

    /// Applies a record of this group.
    pub(super) fn replay(&mut self, record: GroupRecord, timestamp: i64) {
        use GroupRecord as R;
        match record {
            R::StreamsGroupMetadata { value, .. } => {
                self.metadata = value.unwrap_or_default();
                self.epoch_timestamp = timestamp;
            }
            R::StreamsGroupTopology { value, .. } => {
                self.topology = value.map(|value| Arc::new(in_order(value)));
                self.transient.layout = None;
            }
            R::StreamsGroupMemberMetadata { key, value } => match value {
                Some(value) => self.set_metadata(&key.member_id, value),
                None => self.remove(&key.member_id),
            },
            R::StreamsGroupTargetAssignmentMetadata { value, .. } => {
                (self.target_epoch, self.target_timestamp) = members::target_epoch_of(value);
            }
            R::StreamsGroupTargetAssignmentMember { key, value } => match value {
                Some(value) => {
                    let id = self.member_id(&key.member_id);
                    let roles = TasksByRole::of_records(
                        &value.active_tasks,
                        &value.standby_tasks,
                        &value.warmup_tasks,
                    );
                    self.targets.insert(id, roles);
                }
                None => {
                    self.targets.remove(&*key.member_id);
                }
            },
            R::StreamsGroupCurrentMemberAssignment { key, value } => {
                let is_known = self.members.contains_key(&*key.member_id);
                // A member's assignment may precede its metadata: a compacted log has the last record of each.
                if is_known || value.is_some() {
                    let current = value.map(CurrentTasks::of_record).unwrap_or_default();
                    self.set_current(&key.member_id, current);
                }
            }
            _ => (),
        }
    }

    /// Returns the shared copy of a known member's id, or a new copy if the member is unknown.
    fn member_id(&self, member_id: &str) -> Arc<str> {
        let known = self.members.get_key_value(member_id);
        known.map_or_else(|| Arc::from(member_id), |(id, _)| Arc::clone(id))
    }

    fn set_metadata(&mut self, member_id: &str, metadata: StreamsGroupMemberMetadataValue) {
        let id = self.member_id(member_id);
        let member = self.members.entry(Arc::clone(&id)).or_default();
        let before = std::mem::replace(&mut member.metadata, Arc::new(metadata));
        let instance_id = member.metadata.instance_id.clone();
        self.release_instance(&before, member_id);
        if let Some(instance_id) = instance_id {
            self.static_members.insert(instance_id, id);
        }
    }

    fn set_current(&mut self, member_id: &str, current: CurrentTasks) {
        let id = self.member_id(member_id);
        let member = self.members.entry(Arc::clone(&id)).or_default();
        let before = std::mem::replace(&mut member.current, Arc::new(current));
        let now = &member.current;
        let holders = &mut self.holders;
        holders.remove(&id, [&before.assigned, &before.revoking]);
        holders.add(&id, [&now.assigned, &now.revoking]);
    }

    /// Frees the member's instance id, unless another member has taken it over.
    fn release_instance(&mut self, metadata: &StreamsGroupMemberMetadataValue, member_id: &str) {
        if let Some(instance_id) = &metadata.instance_id
            && self.static_members.get(instance_id).map(|id| &**id) == Some(member_id)
        {
            self.static_members.remove(instance_id);
        }
    }

    fn remove(&mut self, member_id: &str) {
        let Some(member) = self.members.remove(member_id) else {
            return;
        };
        let CurrentTasks { assigned, revoking, .. } = &*member.current;
        self.holders.remove(member_id, [assigned, revoking]);
        self.release_instance(&member.metadata, member_id);
        self.transient.positions.remove(member_id);
        if self.members.is_empty() {
            self.transient.shutdown = None;
        }
    }

    /// Returns the records that remove a member from the group.
    pub(super) fn removal(&self, group_id: &str, member_id: &str) -> Vec<GroupRecord> {
        let mut records = Vec::from(member_tombstones(group_id, member_id));
        let epoch = self.metadata.epoch + 1;
        records.push(metadata_record(
            group_id,
            StreamsGroupMetadataValue { epoch, ..self.metadata.clone() },
        ));
        if self.members.len() == 1 {
            // The target assignment is empty, and no member is left whose heartbeat would compute it.
            records.push(target_epoch_record(group_id, epoch, 0));
        }
        records
    }
}

/// Sorts the subtopologies, because writers of a topology may order them differently.
fn in_order(mut topology: StreamsGroupTopologyValue) -> StreamsGroupTopologyValue {
    let subtopologies = &mut topology.subtopologies;
    subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    topology
}

/// Returns a member's tombstones, in the order in which Apache Kafka writes them.
fn member_tombstones(group_id: &str, member_id: &str) -> [GroupRecord; 3] {
    let key = || member_key(group_id, member_id);
    [
        GroupRecord::StreamsGroupCurrentMemberAssignment { key: key(), value: None },
        GroupRecord::StreamsGroupTargetAssignmentMember { key: key(), value: None },
        GroupRecord::StreamsGroupMemberMetadata { key: key(), value: None },
    ]
}

fn metadata_record(group_id: &str, value: StreamsGroupMetadataValue) -> GroupRecord {
    GroupRecord::StreamsGroupMetadata { key: group_key(group_id), value: Some(value) }
}

fn target_epoch_record(group_id: &str, epoch: i32, timestamp: i64) -> GroupRecord {
    GroupRecord::StreamsGroupTargetAssignmentMetadata {
        key: group_key(group_id),
        value: Some(members::target_epoch_value(epoch, timestamp)),
    }
}

fn target_record(group_id: &str, member_id: &str, target: &TasksByRole) -> GroupRecord {
    GroupRecord::StreamsGroupTargetAssignmentMember {
        key: member_key(group_id, member_id),
        value: Some(StreamsGroupTargetAssignmentMemberValue {
            active_tasks: tasks::records(&target.active),
            standby_tasks: tasks::records(&target.standby),
            warmup_tasks: tasks::records(&target.warmup),
        }),
    }
}

/// Returns the effective configuration of this group.
fn config(group_id: &str, env: &Env<'_>) -> StreamsGroupConfig {
    env.config.streams_group(overrides(group_id, env))
}

/// Lists the first three names for a message, followed by the number of the others.
fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let shown: Vec<&str> = names.iter().copied().take(NAMED_TOPICS_MAX).collect();
    let shown = shown.join(", ");
    match names.len().checked_sub(NAMED_TOPICS_MAX) {
        None | Some(0) => shown,
        Some(more) => format!("{shown} and {more} additional topics"),
    }
}

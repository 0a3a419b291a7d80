//! A member of a streams group: its metadata, kept in the form of its record, and its current assignment.

use std::{collections::BTreeMap, iter, sync::Arc};

use kafka_protocol::messages::StreamsGroupHeartbeatRequest;
use protocol::records::group::{
    Endpoint, GroupRecord, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataValue, TaskIds,
};

use super::{
    MemberState, member_key,
    tasks::{TaskSet, TasksByRole, has, records},
    topology::key_value_record,
};
use crate::group::request::GroupClient;

/// The member epochs of a member that has left, and of a static member that has left temporarily.
pub(super) const LEFT: i32 = -1;
pub(super) const AWAY: i32 = -2;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct StreamsMember {
    pub(super) metadata: Arc<StreamsGroupMemberMetadataValue>,
    pub(super) current: Arc<CurrentTasks>,
}

/// A member's current assignment and reconciliation state.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct CurrentTasks {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: TasksByRole,
    /// The tasks that the member must revoke, and has not yet reported as revoked.
    pub(super) revoking: TasksByRole,
    /// The epoch in which the member was given each active task.
    pub(super) epochs: BTreeMap<Arc<str>, BTreeMap<i32, i32>>,
}

pub(super) fn member_record(
    group_id: &str,
    member_id: &str,
    metadata: &StreamsGroupMemberMetadataValue,
) -> GroupRecord {
    GroupRecord::StreamsGroupMemberMetadata {
        key: member_key(group_id, member_id),
        value: Some(metadata.clone()),
    }
}

impl CurrentTasks {
    /// Returns the epoch in which the member was given this task, or `None` if it is not one of its active tasks.
    pub(super) fn since(&self, subtopology: &str, index: i32) -> Option<i32> {
        self.epochs.get(subtopology)?.get(&index).copied()
    }

    /// Returns whether the member has this task as active, or has yet to revoke it.
    pub(super) fn processes(&self, subtopology: &str, index: i32) -> bool {
        let roles = [&self.assigned, &self.revoking];
        roles.iter().any(|it| has(&it.active, subtopology, index))
    }

    pub(super) fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        let active = |tasks: &TaskSet| {
            let ids = tasks.iter().map(|(id, partitions)| {
                let epochs = partitions.iter();
                let epochs = epochs.map(|index| self.since(id, *index).unwrap_or(self.epoch));
                TaskIds {
                    subtopology_id: id.to_string(),
                    partitions: partitions.iter().copied().collect(),
                    assignment_epochs: Some(epochs.collect()),
                }
            });
            ids.collect()
        };
        let assigned = &self.assigned;
        let revoking = &self.revoking;
        GroupRecord::StreamsGroupCurrentMemberAssignment {
            key: member_key(group_id, member_id),
            value: Some(StreamsGroupCurrentMemberAssignmentValue {
                member_epoch: self.epoch,
                previous_member_epoch: self.previous_epoch,
                state: self.state as i8,
                active_tasks: active(&assigned.active),
                standby_tasks: records(&assigned.standby),
                warmup_tasks: records(&assigned.warmup),
                active_tasks_pending_revocation: active(&revoking.active),
                standby_tasks_pending_revocation: records(&revoking.standby),
                warmup_tasks_pending_revocation: records(&revoking.warmup),
            }),
        }
    }

    pub(super) fn of_record(value: StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let mut epochs: BTreeMap<Arc<str>, BTreeMap<i32, i32>> = BTreeMap::new();
        let active = value.active_tasks.iter();
        for ids in active.chain(&value.active_tasks_pending_revocation) {
            let known = ids.assignment_epochs.iter().flatten().copied();
            let known = known.chain(iter::repeat(value.member_epoch));
            let of_subtopology = epochs.entry(Arc::from(&*ids.subtopology_id)).or_default();
            of_subtopology.extend(ids.partitions.iter().copied().zip(known));
        }
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::of(value.state),
            assigned: TasksByRole::of_records(
                &value.active_tasks,
                &value.standby_tasks,
                &value.warmup_tasks,
            ),
            revoking: TasksByRole::of_records(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ),
            epochs,
        }
    }

    /// Returns the state of a static member that leaves temporarily. It has nothing left to revoke, and its tasks are kept for its instance
    /// id without their assignment epochs.
    pub(super) fn away(&self) -> Self {
        let mut current = Self {
            epoch: AWAY,
            state: MemberState::Stable,
            revoking: TasksByRole::default(),
            ..self.clone()
        };
        for since in current.epochs.values_mut().flat_map(BTreeMap::values_mut) {
            *since = 0;
        }
        current
    }

    /// Returns whether the member must revoke tasks within its rebalance timeout.
    pub(super) fn is_waited_for(&self) -> bool {
        // Apache Kafka's records keep the old state of a member that has left temporarily.
        self.state == MemberState::Unrevoked && self.epoch != AWAY
    }

    /// Returns the state of the member that comes back with this member's instance id.
    pub(super) fn returning(&self) -> Self {
        Self { epoch: 0, previous_epoch: 0, ..self.clone() }
    }
}

/// Returns the member's metadata after this request. Omitted fields keep their values.
pub(super) fn updated_metadata(
    before: &StreamsGroupMemberMetadataValue,
    client: &GroupClient,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMemberMetadataValue {
    let mut metadata = before.clone();
    metadata.client_id = client.id.to_string();
    metadata.client_host = client.host();
    if let Some(instance_id) = &request.instance_id {
        metadata.instance_id = Some(instance_id.to_string());
    }
    if let Some(rack_id) = &request.rack_id {
        metadata.rack_id = Some(rack_id.to_string());
    }
    if request.rebalance_timeout_ms != -1 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        metadata.topology_epoch = topology.epoch;
    }
    if let Some(process_id) = &request.process_id {
        metadata.process_id = process_id.to_string();
    }
    if request.user_endpoint.is_some() || request.member_epoch == 0 {
        let endpoint = request.user_endpoint.as_ref();
        metadata.user_endpoint =
            endpoint.map(|it| Endpoint { host: it.host.to_string(), port: it.port });
    }
    if let Some(tags) = &request.client_tags {
        metadata.client_tags = tags.iter().map(key_value_record).collect();
        metadata.client_tags.sort_by(|a, b| a.key.cmp(&b.key));
    }
    metadata
}

/// Returns whether this change of a member's metadata needs a new assignment. A static member may return from another address without one.
pub(super) fn needs_reassignment(
    before: &StreamsGroupMemberMetadataValue,
    metadata: &StreamsGroupMemberMetadataValue,
) -> bool {
    if metadata.instance_id.is_none() {
        return before != metadata;
    }
    before.topology_epoch != metadata.topology_epoch
        || before.rack_id != metadata.rack_id
        || before.process_id != metadata.process_id
        || before.client_tags != metadata.client_tags
}

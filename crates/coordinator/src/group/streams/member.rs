//! A member of a streams group: its metadata, kept in the form of its record, and its current assignment.

use std::{collections::BTreeMap, iter, sync::Arc};

use kafka_protocol::messages::StreamsGroupHeartbeatRequest;
use protocol::records::group::{
    Endpoint, GroupRecord, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataValue, TaskIds,
};

use super::{
    MemberState, member_key,
    tasks::{Roles, Tasks, has, records},
    topology::key_value_record,
};
use crate::group::request::Client;

/// In requests and records: it has gone, or it has gone for a while.
pub(super) const LEFT: i32 = -1;
pub(super) const AWAY: i32 = -2;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Member {
    pub(super) about: Arc<StreamsGroupMemberMetadataValue>,
    pub(super) current: Arc<Current>,
}

/// A member's current assignment and reconciliation state.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Current {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Roles,
    /// The tasks that it must revoke and has not yet reported as revoked.
    pub(super) revoking: Roles,
    /// In which epoch it was given each active task.
    pub(super) epochs: BTreeMap<Arc<str>, BTreeMap<i32, i32>>,
}

pub(super) fn about_record(
    group_id: &str,
    member_id: &str,
    about: &StreamsGroupMemberMetadataValue,
) -> GroupRecord {
    GroupRecord::StreamsGroupMemberMetadata {
        key: member_key(group_id, member_id),
        value: Some(about.clone()),
    }
}

impl Current {
    /// In which epoch the member was given this task, if it processes it.
    pub(super) fn since(&self, subtopology: &str, index: i32) -> Option<i32> {
        self.epochs.get(subtopology)?.get(&index).copied()
    }

    /// Does the member process this task, or is it still to give it back?
    pub(super) fn processes(&self, subtopology: &str, index: i32) -> bool {
        let roles = [&self.assigned, &self.revoking];
        roles.iter().any(|it| has(&it.active, subtopology, index))
    }

    pub(super) fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        let active = |tasks: &Tasks| {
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
            assigned: Roles::of_records(
                &value.active_tasks,
                &value.standby_tasks,
                &value.warmup_tasks,
            ),
            revoking: Roles::of_records(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ),
            epochs,
        }
    }

    /// The state of a static member that leaves temporarily. It has nothing left to revoke, and its tasks are kept for
    /// its instance id without their assignment epochs.
    pub(super) fn away(&self) -> Self {
        let mut current = Self {
            epoch: AWAY,
            state: MemberState::Stable,
            revoking: Roles::default(),
            ..self.clone()
        };
        for since in current.epochs.values_mut().flat_map(BTreeMap::values_mut) {
            *since = 0;
        }
        current
    }

    /// Has the member to give something back in time?
    pub(super) fn is_waited_for(&self) -> bool {
        // Apache Kafka leaves the state as it was when a member goes for a while.
        self.state == MemberState::Unrevoked && self.epoch != AWAY
    }

    /// The state of the member that returns with that instance id.
    pub(super) fn returning(&self) -> Self {
        Self { epoch: 0, previous_epoch: 0, ..self.clone() }
    }
}

/// The member's metadata after this request. Omitted fields keep their values.
pub(super) fn about(
    before: &StreamsGroupMemberMetadataValue,
    client: &Client,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMemberMetadataValue {
    let mut about = before.clone();
    about.client_id = client.id.to_string();
    about.client_host = client.host();
    if let Some(instance_id) = &request.instance_id {
        about.instance_id = Some(instance_id.to_string());
    }
    if let Some(rack_id) = &request.rack_id {
        about.rack_id = Some(rack_id.to_string());
    }
    if request.rebalance_timeout_ms != -1 {
        about.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        about.topology_epoch = topology.epoch;
    }
    if let Some(process_id) = &request.process_id {
        about.process_id = process_id.to_string();
    }
    if request.user_endpoint.is_some() || request.member_epoch == 0 {
        let endpoint = request.user_endpoint.as_ref();
        about.user_endpoint =
            endpoint.map(|it| Endpoint { host: it.host.to_string(), port: it.port });
    }
    if let Some(tags) = &request.client_tags {
        about.client_tags = tags.iter().map(key_value_record).collect();
        about.client_tags.sort_by(|a, b| a.key.cmp(&b.key));
    }
    about
}

/// Do tasks have to be assigned anew because a member says this of itself? A static member comes back from another address.
pub(super) fn assigns_anew(
    before: &StreamsGroupMemberMetadataValue,
    about: &StreamsGroupMemberMetadataValue,
) -> bool {
    if about.instance_id.is_none() {
        return before != about;
    }
    before.topology_epoch != about.topology_epoch
        || before.rack_id != about.rack_id
        || before.process_id != about.process_id
        || before.client_tags != about.client_tags
}

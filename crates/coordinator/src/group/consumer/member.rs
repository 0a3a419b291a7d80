//! A member of a group of the consumer protocol, and its two records.
//!
//! The member's metadata ([`ConsumerMetadata`]) and its current assignment ([`CurrentAssignment`]) change independently, and each has its
//! own record.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use protocol::records::group::{
    AssignedPartitions, ClassicMemberMetadata, ClassicProtocol,
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, GroupRecord,
};
use uuid::Uuid;

use super::super::{assignor::PartitionSet, members::member_key};

/// The member epoch of a member that has left.
pub(crate) const LEFT: i32 = -1;

/// The member epoch of a static member that has left temporarily, and whose place is kept.
pub(crate) const AWAY: i32 = -2;

/// Partitions by topic, each with the epoch in which the member was given it. Invariant: every topic has a partition.
pub(crate) type OwnedPartitions = BTreeMap<Uuid, BTreeMap<i32, i32>>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ConsumerMember {
    pub(crate) metadata: Arc<ConsumerMetadata>,
    pub(crate) current: Arc<CurrentAssignment>,
}

/// The metadata that a member sends.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ConsumerMetadata {
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// The subscribed topic names, sorted and without duplicates.
    pub(crate) topic_names: Box<[Arc<str>]>,
    /// The subscribed regular expression, or an empty string if there is none.
    pub(crate) topic_regex: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<Arc<str>>,
    /// The details of a member that uses the classic protocol.
    pub(crate) classic: Option<Box<ClassicDetails>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassicDetails {
    pub(crate) session_timeout_ms: i32,
    /// The name and the metadata of each protocol, in order of preference. Invariant: there is at least one.
    pub(crate) protocols: Box<[(Arc<str>, Bytes)]>,
}

/// A member's current assignment and reconciliation state.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: OwnedPartitions,
    /// The partitions that the member must revoke, and has not yet reported as revoked.
    pub(crate) revoking: OwnedPartitions,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has its whole assignment for its epoch.
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it moves to the next epoch.
    Unrevoked = 1,
    /// The member waits for partitions that other members have not revoked yet.
    Unreleased = 2,
    /// A state that a later version of Kafka has written.
    Unknown = 127,
}

impl MemberState {
    /// Decodes the state's number in a record.
    pub(crate) fn of(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::Unrevoked,
            2 => Self::Unreleased,
            _ => Self::Unknown,
        }
    }
}

impl Default for ConsumerMetadata {
    fn default() -> Self {
        let nothing: Arc<str> = Arc::from("");
        Self {
            instance_id: None,
            rack_id: None,
            client_id: Arc::clone(&nothing),
            client_host: Arc::clone(&nothing),
            topic_names: Box::default(),
            topic_regex: nothing,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
        }
    }
}

impl ConsumerMember {
    pub(crate) fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// Returns whether the member has its whole assignment for `target_epoch`.
    pub(crate) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == target_epoch
    }
}

impl ConsumerMetadata {
    pub(crate) fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(str::to_owned);
        let classic = self.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|(name, metadata)| ClassicProtocol {
                    name: (**name).to_owned(),
                    metadata: metadata.clone(),
                })
                .collect(),
        });
        GroupRecord::ConsumerGroupMemberMetadata {
            key: member_key(group_id, member_id),
            value: Some(ConsumerGroupMemberMetadataValue {
                instance_id: text(&self.instance_id),
                rack_id: text(&self.rack_id),
                client_id: (*self.client_id).to_owned(),
                client_host: (*self.client_host).to_owned(),
                subscribed_topic_names: self
                    .topic_names
                    .iter()
                    .map(|name| (**name).to_owned())
                    .collect(),
                subscribed_topic_regex: Some((*self.topic_regex).to_owned()),
                rebalance_timeout_ms: self.rebalance_timeout_ms,
                server_assignor: text(&self.assignor),
                classic_member_metadata: classic,
            }),
        }
    }

    pub(crate) fn of_record(value: ConsumerGroupMemberMetadataValue) -> Self {
        let text = |text: Option<String>| text.map(Arc::from);
        let classic = value.classic_member_metadata;
        let classic = classic.filter(|classic| !classic.supported_protocols.is_empty());
        Self {
            instance_id: text(value.instance_id),
            rack_id: text(value.rack_id),
            client_id: Arc::from(value.client_id),
            client_host: Arc::from(value.client_host),
            topic_names: sorted(value.subscribed_topic_names.iter().map(|name| &**name)),
            topic_regex: Arc::from(value.subscribed_topic_regex.unwrap_or_default()),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: text(value.server_assignor),
            classic: classic.map(|classic| {
                let protocols = classic.supported_protocols.iter().map(|protocol| {
                    let name = Arc::from(&*protocol.name);
                    // The bytes are copied, because a slice would keep the log's whole read buffer alive.
                    (name, Bytes::copy_from_slice(&protocol.metadata))
                });
                Box::new(ClassicDetails {
                    session_timeout_ms: classic.session_timeout_ms,
                    protocols: protocols.collect(),
                })
            }),
        }
    }
}

impl CurrentAssignment {
    pub(crate) fn record(&self, group_id: &str, member_id: &str) -> GroupRecord {
        let partitions = |owned: &OwnedPartitions| {
            let topics = owned.iter().map(|(topic_id, partitions)| AssignedPartitions {
                topic_id: *topic_id,
                partitions: partitions.keys().copied().collect(),
                assignment_epochs: Some(partitions.values().copied().collect()),
            });
            topics.collect()
        };
        GroupRecord::ConsumerGroupCurrentMemberAssignment {
            key: member_key(group_id, member_id),
            value: Some(ConsumerGroupCurrentMemberAssignmentValue {
                member_epoch: self.epoch,
                previous_member_epoch: self.previous_epoch,
                state: self.state as i8,
                assigned_partitions: partitions(&self.assigned),
                partitions_pending_revocation: partitions(&self.revoking),
            }),
        }
    }

    pub(crate) fn of_record(value: ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        let epoch = value.member_epoch;
        let owned = |topics: Vec<AssignedPartitions>| {
            let mut owned = OwnedPartitions::new();
            for topic in topics {
                // Kafka has written epochs since 4.3. A partition without one counts as assigned in the member's epoch.
                let epochs = topic.assignment_epochs.unwrap_or_default();
                let epochs = epochs.into_iter().chain(std::iter::repeat(epoch));
                let partitions = topic.partitions.into_iter().zip(epochs);
                owned.entry(topic.topic_id).or_default().extend(partitions);
            }
            owned.retain(|_, partitions: &mut BTreeMap<_, _>| !partitions.is_empty());
            owned
        };
        Self {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::of(value.state),
            assigned: owned(value.assigned_partitions),
            revoking: owned(value.partitions_pending_revocation),
        }
    }

    /// Returns the state of a static member that has left temporarily. As in Apache Kafka, it keeps its partitions but not their epochs.
    pub(crate) fn away(&self) -> Self {
        let mut current = Self { epoch: AWAY, revoking: OwnedPartitions::new(), ..self.clone() };
        for epoch in current.assigned.values_mut().flat_map(BTreeMap::values_mut) {
            *epoch = 0;
        }
        current
    }

    /// Returns the state of the member that comes back with this member's instance id.
    pub(crate) fn returning(&self) -> Self {
        Self { epoch: 0, previous_epoch: 0, ..self.clone() }
    }
}

/// Returns a member's tombstones, in the order in which Apache Kafka writes them.
pub(crate) fn tombstones(group_id: &str, member_id: &str) -> [GroupRecord; 3] {
    let key = || member_key(group_id, member_id);
    [
        GroupRecord::ConsumerGroupCurrentMemberAssignment { key: key(), value: None },
        GroupRecord::ConsumerGroupTargetAssignmentMember { key: key(), value: None },
        GroupRecord::ConsumerGroupMemberMetadata { key: key(), value: None },
    ]
}

/// Sorts the names, and removes duplicates.
pub(crate) fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Box<[Arc<str>]> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(Arc::from).collect()
}

/// Returns whether `owned` contains all of `partitions`.
pub(crate) fn owns_all(owned: &OwnedPartitions, partitions: &PartitionSet) -> bool {
    partitions.iter().all(|(topic, indexes)| {
        let owned = owned.get(topic);
        let owns = |index: &i32| owned.is_some_and(|owned| owned.contains_key(index));
        indexes.iter().all(owns)
    })
}

//! The types that openraft is instantiated with.
//!
//! - An entry holds record batches: the exact bytes that are appended to the metadata log, except for the base offset and the leader epoch,
//!   which follow from the entry's position and term.
//! - A term has at most one leader (openraft's `leader_id_std`), because the term is the leader epoch.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::{BasicNode, impls::leader_id_std::LeaderId, type_config::alias};
use protocol::batch::{Batch, BatchError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::state_machine::MetadataStateMachine;
use crate::metadata::snapshot::SnapshotFile;

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = EntryBatches,
        R = ApplyResult,
        NodeId = i32,
        Node = BasicNode,
        LeaderId = LeaderId<u64, i32>,
);

pub(crate) type NodeId = i32;
pub(crate) type Raft = openraft::Raft<TypeConfig, MetadataStateMachine>;
pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type Payload = alias::PayloadOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, NodeId>>;
pub(crate) type Membership = openraft::Membership<NodeId, BasicNode>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotFile>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;

/// The vote of a node that has never voted. Any other vote is higher.
pub(crate) const NO_VOTE: Vote =
    Vote { leader_id: LeaderId { term: 0, voted_for: -1 }, committed: false };

/// Concatenated record batches, with offsets counted from 0.
///
/// Its text has only the size, because openraft can log entries, and their records hold passwords.
#[derive(Clone, PartialEq, Eq, derive_more::Debug, derive_more::Display)]
#[debug("EntryBatches({} bytes)", _0.len())]
#[display("{self:?}")]
pub(crate) struct EntryBatches(pub(crate) Bytes);

/// The end of a metadata log, as Apache Kafka's voters compare it: the later epoch wins, and then the longer log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MetadataPosition {
    /// The epoch of the last record.
    pub(crate) epoch: u64,
    pub(crate) end_offset: i64,
}

/// The result of applying a committed entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ApplyResult {
    Done,
    /// The entry was skipped. Its records were computed in one term and appended in another, so they may rest on stale metadata.
    Void,
}

impl EntryBatches {
    /// The batches of an entry of `term`, or `None` if they were computed in another term. Every controller gets the same result.
    pub(crate) fn of_term(&self, term: u64) -> Result<Option<Vec<Batch>>, BatchError> {
        let batches = Batch::split(self.0.clone())?;
        // A batch without an epoch always counts: format version 1 wrote none, and had no other voters.
        let is_of_other_term = |batch: &Batch| {
            let epoch = batch.header().leader_epoch;
            0 <= epoch && u64::try_from(epoch) != Ok(term)
        };
        Ok((!batches.iter().any(is_of_other_term)).then_some(batches))
    }
}

impl Serialize for EntryBatches {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for EntryBatches {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<EntryBatches, D::Error> {
        Vec::<u8>::deserialize(deserializer).map(|bytes| EntryBatches(bytes.into()))
    }
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// A static membership. The voters' addresses are in the configuration or in the metadata.
pub(crate) fn membership_of(voters: impl IntoIterator<Item = NodeId>) -> Membership {
    Membership::from(nodes_at(voters.into_iter().map(|id| (id, String::new())).collect()))
}

/// A dynamic membership: the voters with their addresses (`host:port`).
pub(crate) fn dynamic_membership(addresses: BTreeMap<NodeId, String>) -> Membership {
    Membership::from(nodes_at(addresses))
}

pub(crate) fn nodes_at(addresses: BTreeMap<NodeId, String>) -> BTreeMap<NodeId, BasicNode> {
    let nodes = addresses.into_iter();
    nodes.map(|(id, addr)| (id, BasicNode { addr })).collect()
}

/// Whether the membership holds addresses. It does from its first change on, and `controller.quorum.voters` is then ignored.
pub(crate) fn is_dynamic(membership: &Membership) -> bool {
    membership.nodes().any(|(_, node)| !node.addr.is_empty())
}

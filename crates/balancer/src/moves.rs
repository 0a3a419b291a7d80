//! One change of a partition's replicas, with its reason.

use std::fmt;

use cluster::PartitionKey;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A change of a partition's replicas that adds at most one. A move that adds none elects the first replica that is in sync. If `before`
/// and `after` are equal, it does nothing else.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMove {
    pub topic: String,
    pub topic_id: Uuid,
    pub index: i32,
    /// The epoch that the move was planned on. The controller drops the move if the partition has changed since.
    pub partition_epoch: i32,
    pub before: Vec<i32>,
    /// The replicas after the move. The first is the preferred leader.
    pub after: Vec<i32>,
    pub reason: MoveReason,
    /// The bytes that the added replica must copy, or 0 if the move adds none.
    pub size_bytes: u64,
}

/// The goal that a move serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MoveReason {
    ReplicationFactor,
    Decommission,
    DeadBroker,
    Racks,
    DiskLimit,
    LeaderRacks,
    Bytes,
    WriteRate,
    Replicas,
    Leaders,
    /// A goal of a newer release.
    #[serde(other)]
    Other,
}

/// The names under which the metadata stores the reasons.
const REASONS: [(MoveReason, &str); 10] = [
    (MoveReason::ReplicationFactor, "replication-factor"),
    (MoveReason::Decommission, "decommission"),
    (MoveReason::DeadBroker, "dead-broker"),
    (MoveReason::Racks, "racks"),
    (MoveReason::DiskLimit, "disk-limit"),
    (MoveReason::LeaderRacks, "leader-racks"),
    (MoveReason::Bytes, "bytes"),
    (MoveReason::WriteRate, "write-rate"),
    (MoveReason::Replicas, "replicas"),
    (MoveReason::Leaders, "leaders"),
];

impl ReplicaMove {
    pub fn key(&self) -> PartitionKey {
        (self.topic_id, self.index)
    }

    pub fn added(&self) -> Option<i32> {
        self.after.iter().copied().find(|id| !self.before.contains(id))
    }

    pub fn removed(&self) -> impl Iterator<Item = i32> {
        self.before.iter().copied().filter(|id| !self.after.contains(id))
    }
}

impl MoveReason {
    /// Whether the move evens out the load, and repairs nothing.
    pub(crate) fn evens_out(self) -> bool {
        Self::Bytes <= self
    }

    pub(crate) fn parse(name: &str) -> Self {
        let known = REASONS.into_iter().find(|(_, it)| *it == name);
        known.map_or(Self::Other, |(reason, _)| reason)
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = REASONS.into_iter().find(|(it, _)| it == self);
        f.write_str(known.map_or("other", |(_, name)| name))
    }
}

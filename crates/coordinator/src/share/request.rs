//! The requests and responses of the share coordinator. The caller splits a request that names several partitions.

use std::sync::Arc;

use protocol::records::share::{ShareKey, StateBatch};
use storage::properties::encode_uuid;
use uuid::Uuid;

/// The key of a state: a group and a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group_id: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl SharePartitionKey {
    pub fn new(group_id: &Arc<str>, topic_id: Uuid, partition: i32) -> Self {
        Self { group_id: Arc::clone(group_id), topic_id, partition }
    }

    /// Returns the key as FindCoordinator has it. Its hash selects the partition of `__share_group_state` that stores the state.
    pub fn text(&self) -> String {
        let topic_id = encode_uuid(self.topic_id);
        format!("{}:{topic_id}:{}", self.group_id, self.partition)
    }

    pub(super) fn of_record(key: ShareKey) -> Self {
        Self { group_id: Arc::from(key.group_id), topic_id: key.topic_id, partition: key.partition }
    }

    pub(super) fn to_record(&self) -> ShareKey {
        ShareKey {
            group_id: self.group_id.to_string(),
            topic_id: self.topic_id,
            partition: self.partition,
        }
    }
}

#[derive(Debug, Clone)]
pub enum ShareRequest {
    Initialize(SharePartitionKey, ShareStart),
    /// Reads the state for the partition's leader in this epoch, and fences earlier leaders.
    Read(SharePartitionKey, i32),
    Write(SharePartitionKey, StateUpdate),
    Delete(SharePartitionKey),
    Summarize(SharePartitionKey),
}

impl ShareRequest {
    pub fn key(&self) -> &SharePartitionKey {
        match self {
            Self::Initialize(key, _)
            | Self::Read(key, _)
            | Self::Write(key, _)
            | Self::Delete(key)
            | Self::Summarize(key) => key,
        }
    }
}

/// The point at which a group begins in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStart {
    /// The group epoch. A leader with the state of an earlier epoch can no longer write.
    pub state_epoch: i32,
    /// The start offset, or -1 to let the group's `share.auto.offset.reset` choose it.
    pub start_offset: i64,
}

/// An update of the delivery state of records.
#[derive(Debug, Clone, PartialEq)]
pub struct StateUpdate {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    /// The number of records after the start offset that have a final outcome, or -1 if the leader does not send it.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

#[derive(Debug, PartialEq)]
pub enum ShareResponse {
    Done,
    State(DeliveryState),
    Summary(StateSummary),
}

/// The stored state that a partition's leader needs to deliver records to a group.
#[derive(Debug, Clone, PartialEq)]
pub struct DeliveryState {
    pub state_epoch: i32,
    pub start_offset: i64,
    pub batches: Vec<StateBatch>,
}

/// The position of a group in a partition, without the states of single records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub delivery_complete_count: i32,
}

impl Default for StateSummary {
    /// Returns the summary of a state that was never initialized.
    fn default() -> Self {
        Self { state_epoch: 0, leader_epoch: 0, start_offset: -1, delivery_complete_count: -1 }
    }
}

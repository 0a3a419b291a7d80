//! The requests and responses of the share coordinator. The caller splits a request that names several partitions.

use std::sync::Arc;

use protocol::records::share::{ShareKey, StateBatch};
use storage::properties::encode_uuid;
use uuid::Uuid;

/// The key of a state: a group and a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    pub group_id: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl Key {
    pub fn new(group_id: &Arc<str>, topic_id: Uuid, partition: i32) -> Self {
        Self { group_id: Arc::clone(group_id), topic_id, partition }
    }

    /// The key as FindCoordinator has it. Its hash says which partition of `__share_group_state` keeps the state.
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
pub enum Request {
    Initialize(Key, Initial),
    /// A broker has become the leader of the partition, in this epoch.
    Read(Key, i32),
    Write(Key, Write),
    Delete(Key),
    Summarize(Key),
}

impl Request {
    pub fn key(&self) -> &Key {
        match self {
            Self::Initialize(key, _)
            | Self::Read(key, _)
            | Self::Write(key, _)
            | Self::Delete(key)
            | Self::Summarize(key) => key,
        }
    }
}

/// Where a group begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Initial {
    /// The group epoch. A leader with the state of an earlier epoch can no longer write.
    pub state_epoch: i32,
    /// -1 if the group's `share.auto.offset.reset` is to say it.
    pub start_offset: i64,
}

/// An update of the delivery state of records.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    /// -1 if the leader does not say it.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

#[derive(Debug, PartialEq)]
pub enum Response {
    Done,
    State(State),
    Summary(Summary),
}

/// All that a leader needs.
#[derive(Debug, Clone, PartialEq)]
pub struct State {
    pub state_epoch: i32,
    pub start_offset: i64,
    pub batches: Vec<StateBatch>,
}

/// How far a group has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub delivery_complete_count: i32,
}

impl Default for Summary {
    /// The summary of a state that was never initialized.
    fn default() -> Self {
        Self { state_epoch: 0, leader_epoch: 0, start_offset: -1, delivery_complete_count: -1 }
    }
}

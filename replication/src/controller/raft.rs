//! How the controllers agree: Raft, by openraft.
//!
//! - What they agree on is record batches: an entry holds the very bytes that are appended to the
//!   metadata log, but for base offset and leader epoch, which follow from the entry's place.
//! - At most one leader in a term (`single-term-leader`), because the term is the leader epoch.
//! - A quorum of one elects itself at once, keeps no timers, and talks to nobody.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::{BasicNode, CommittedLeaderId, Config, RaftMetrics, SnapshotPolicy, error::Fatal};
use protocol::batch::{Batch, BatchError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::watch;

use super::{
    Failed,
    checkpoint::Checkpoint,
    raft_log::RaftLog,
    raft_state::State,
    voters::{ENTRIES_MAX, Timeouts, Voters},
};
use crate::error::Error;

/// No append takes longer.
const APPEND_MAX: Duration = Duration::from_secs(3600);

openraft::declare_raft_types!(
    pub(super) TypeConfig:
        D = Batches,
        R = Applied,
        NodeId = i32,
        Node = BasicNode,
        SnapshotData = Checkpoint,
);

pub(super) type NodeId = i32;
pub(super) type Raft = openraft::Raft<TypeConfig>;
pub(super) type Entry = openraft::Entry<TypeConfig>;
pub(super) type LogId = openraft::LogId<NodeId>;
pub(super) type Vote = openraft::Vote<NodeId>;
pub(super) type Membership = openraft::Membership<NodeId, BasicNode>;
pub(super) type StoredMembership = openraft::StoredMembership<NodeId, BasicNode>;

/// Record batches, one after the other, at offsets counted from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Batches(pub(super) Bytes);

/// What has become of an entry that was agreed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Applied {
    Done,
    /// Its records were decided on in another term than the one that it was written in, and so without knowing what came
    /// in between.
    Void,
}

impl Batches {
    /// The batches of an entry of this term, if they count. Every controller comes to the same.
    pub(super) fn of_term(&self, term: u64) -> Result<Option<Vec<Batch>>, BatchError> {
        let batches = Batch::split(self.0.clone())?;
        // Format version 1 wrote no epoch, and had no other voters.
        let is_foreign = |batch: &Batch| {
            let epoch = batch.header().leader_epoch;
            0 <= epoch && u64::try_from(epoch) != Ok(term)
        };
        Ok((!batches.iter().any(is_foreign)).then_some(batches))
    }
}

impl Serialize for Batches {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Batches {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Batches, D::Error> {
        Vec::<u8>::deserialize(deserializer).map(|bytes| Batches(bytes.into()))
    }
}

pub(super) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term, NodeId::default()), index)
}

/// These nodes vote. Where they are is configured, and none of Raft's concerns.
pub(super) fn membership_of(voters: impl IntoIterator<Item = NodeId>) -> Membership {
    let node = |id| (id, BasicNode::default());
    let nodes: BTreeMap<NodeId, BasicNode> = voters.into_iter().map(node).collect();
    Membership::new(vec![nodes.keys().copied().collect()], nodes)
}

/// Starts Raft. A node that is the only voter leads when this returns.
pub(super) async fn start(voters: &Voters, log: RaftLog, state: State) -> Result<Raft, Error> {
    let config = Config {
        cluster_name: "sordini".to_owned(),
        // Checkpoints are due by bytes and age, which the controller watches.
        snapshot_policy: SnapshotPolicy::Never,
        // Who leads next is decided by `voters::campaign`.
        enable_elect: false,
        ..match voters.are_several() {
            true => several(voters.timeouts()),
            false => one(),
        }
    };
    if voters.are_several() {
        log.forget_leader();
    }
    let node_id = voters.node_id();
    let raft = Raft::new(node_id, Arc::new(config), voters.clone(), log, state)
        .await
        .map_err(|err| fatal(&err))?;
    if voters.are_several() {
        return Ok(raft);
    }
    // Answered once Raft has read its log, where it may find that it leads already.
    raft.is_initialized().await.map_err(|err| fatal(&err))?;
    if !raft.metrics().borrow().state.is_leader() {
        raft.trigger().elect().await.map_err(|err| fatal(&err))?;
    }
    raft.wait(Some(Duration::from_secs(30)))
        .metrics(
            |metrics| metrics.current_leader == Some(node_id),
            "election",
        )
        .await
        .map_err(|err| fatal(&err))?;
    Ok(raft)
}

fn one() -> Config {
    Config {
        // There is nobody to send heartbeats to, and nobody's to wait for.
        enable_tick: false,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    }
}

fn several(timeouts: Timeouts) -> Config {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 4);
    let election = millis(timeouts.election).max(2);
    Config {
        // How long a voter may take for its vote, and, from a millisecond more on, for how long one that hears the leader
        // takes no other.
        election_timeout_min: election,
        election_timeout_max: election + 1,
        // Heartbeats are sent, and time for appends is given, by `voters::heartbeats`. Raft would give an append no more than
        // this.
        heartbeat_interval: millis(APPEND_MAX),
        enable_tick: false,
        // One that is a little behind need not load all of the metadata.
        max_in_snapshot_log_to_keep: 1000,
        // Others refuse more.
        max_payload_entries: ENTRIES_MAX as u64,
        ..Config::default()
    }
}

pub(super) type Metrics = watch::Receiver<RaftMetrics<NodeId, BasicNode>>;

/// Completes when Raft has ended though nobody has told it to, and says why.
pub(super) async fn failed(mut metrics: Metrics) -> Failed {
    let end = metrics.wait_for(|it| it.running_state.is_err()).await;
    let fatal = end.ok().and_then(|it| it.running_state.clone().err());
    // Raft says why it ends, unless it panics.
    let fatal = fatal.unwrap_or(Fatal::Panicked);
    let why = format!("the controller has failed: {fatal}");
    match fatal {
        Fatal::Stopped => std::future::pending().await,
        Fatal::StorageError(_) => Failed::Storage(why),
        Fatal::Panicked => Failed::Raft(why),
    }
}

pub(super) fn fatal(err: &impl std::error::Error) -> Error {
    tracing::error!(error = %err, "the controller's Raft has failed");
    Error::Stopped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A panic drops the sender, and leaves the metrics as they were.
    #[tokio::test]
    async fn raft_has_failed_if_it_ends_without_a_word() {
        let (_, metrics) = watch::channel(RaftMetrics::new_initial(1));
        let failed = tokio::time::timeout(Duration::from_secs(1), failed(metrics));
        assert!(matches!(failed.await, Ok(Failed::Raft(_))));
    }
}

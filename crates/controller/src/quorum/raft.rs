//! Starts openraft, and reports when it has failed.
//!
//! A quorum of one elects itself at once, runs no timers, and opens no connections.

use std::{sync::Arc, time::Duration};

use openraft::{BasicNode, Config, RaftMetrics, SnapshotPolicy, error::Fatal};
use tokio::sync::watch;

use super::{
    log::RaftLog,
    network::{message::ENTRIES_MAX, replication::Network},
    state_machine::State,
    types::{NodeId, Raft},
    voters::Voters,
};
use crate::error::Error;

/// openraft's timeout for AppendEntries. It is long enough never to expire.
const APPEND_TIMEOUT: Duration = Duration::from_secs(3600);

/// Why the controller can no longer commit anything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuorumFailure {
    /// The Raft log cannot be written or read, or a snapshot cannot be written.
    Storage(String),
    /// openraft has panicked.
    Raft(String),
}

/// Starts Raft. A node that is the only voter leads when this returns.
pub(crate) async fn start(voters: &Voters, log: RaftLog, state: State) -> Result<Raft, Error> {
    let config = config(voters);
    if voters.are_several() {
        log.forget_leader();
    }
    let node_id = voters.node.id;
    let network = Network {
        node: voters.node.clone(),
        peers: voters.peers.clone(),
        client: voters.client.clone(),
        election: voters.election.clone(),
    };
    let raft = Raft::new(node_id, Arc::new(config), network, log, state)
        .await
        .map_err(|err| fatal(&err))?;
    if voters.are_several() {
        return Ok(raft);
    }
    // This returns once Raft has read its log, which may show that this node is the leader already.
    raft.is_initialized().await.map_err(|err| fatal(&err))?;
    if !raft.metrics().borrow().state.is_leader() {
        raft.trigger().elect().await.map_err(|err| fatal(&err))?;
    }
    raft.wait(Some(Duration::from_secs(30)))
        .metrics(|metrics| metrics.current_leader == Some(node_id), "election")
        .await
        .map_err(|err| fatal(&err))?;
    Ok(raft)
}

fn config(voters: &Voters) -> Config {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 4);
    let election = millis(voters.node.timeouts().election).max(2);
    Config {
        cluster_name: "sordini".to_owned(),
        // The controller triggers snapshots itself, by size and by age.
        snapshot_policy: SnapshotPolicy::Never,
        // `election::campaign` starts the elections.
        enable_elect: false,
        // The minimum is the timeout of a vote request. The maximum is the leader lease: a voter grants no vote for that long after it has
        // heard from the leader.
        election_timeout_min: election,
        election_timeout_max: election + 1,
        // `election::heartbeats` sends the heartbeats and times out appends. openraft uses this value as its AppendEntries timeout.
        heartbeat_interval: millis(APPEND_TIMEOUT),
        enable_tick: false,
        // A follower that lags a little then needs no snapshot.
        max_in_snapshot_log_to_keep: if voters.are_several() { 1000 } else { 0 },
        // The other nodes refuse a request with more entries.
        max_payload_entries: ENTRIES_MAX as u64,
        ..Config::default()
    }
}

pub(crate) type Metrics = watch::Receiver<RaftMetrics<NodeId, BasicNode>>;

/// Completes when Raft has stopped without a shutdown, and returns the cause.
pub(crate) async fn failed(mut metrics: Metrics) -> QuorumFailure {
    let end = metrics.wait_for(|it| it.running_state.is_err()).await;
    let fatal = end.ok().and_then(|it| it.running_state.clone().err());
    // openraft reports why it stops, unless it panics.
    let fatal = fatal.unwrap_or(Fatal::Panicked);
    let why = format!("the controller has failed: {fatal}");
    match fatal {
        Fatal::Stopped => std::future::pending().await,
        Fatal::StorageError(_) => QuorumFailure::Storage(why),
        Fatal::Panicked => QuorumFailure::Raft(why),
    }
}

pub(crate) fn fatal(err: &impl std::error::Error) -> Error {
    tracing::error!(error = %err, "the controller's Raft has failed");
    Error::Stopped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A panic drops the sender, and leaves the metrics as they were.
    #[tokio::test]
    async fn raft_has_failed_if_it_stops_without_an_error() {
        let (_, metrics) = watch::channel(RaftMetrics::new_initial(1));
        let failed = tokio::time::timeout(Duration::from_secs(1), failed(metrics));
        assert!(matches!(failed.await, Ok(QuorumFailure::Raft(_))));
    }
}

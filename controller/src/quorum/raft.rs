//! Starts Raft, which is openraft, and tells when it has failed.
//!
//! A quorum of one elects itself at once, keeps no timers, and talks to nobody.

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

const LOG: &str = "sordini_replication::controller::raft";

/// No append takes longer.
const APPEND_MAX: Duration = Duration::from_secs(3600);

/// Why nothing is decided any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failed {
    /// The journal that Raft's log is in cannot be written or read, or a checkpoint cannot be written.
    Storage(String),
    /// Raft has a fault.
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

fn config(voters: &Voters) -> Config {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 4);
    let election = millis(voters.node.timeouts().election).max(2);
    Config {
        cluster_name: "sordini".to_owned(),
        // Checkpoints are due by bytes and age, which the controller watches.
        snapshot_policy: SnapshotPolicy::Never,
        // `election::campaign` starts the elections.
        enable_elect: false,
        // How long a voter may take for its vote, and, from a millisecond more on, for how long one that hears the leader
        // takes no other.
        election_timeout_min: election,
        election_timeout_max: election + 1,
        // Heartbeats are sent, and time for appends is given, by `election::heartbeats`. Raft would give an append no more than
        // this.
        heartbeat_interval: millis(APPEND_MAX),
        enable_tick: false,
        // One that is a little behind need not load all of the metadata.
        max_in_snapshot_log_to_keep: if voters.are_several() { 1000 } else { 0 },
        // Others refuse more.
        max_payload_entries: ENTRIES_MAX as u64,
        ..Config::default()
    }
}

pub(crate) type Metrics = watch::Receiver<RaftMetrics<NodeId, BasicNode>>;

/// Completes when Raft has ended though nobody has told it to, and says why.
pub(crate) async fn failed(mut metrics: Metrics) -> Failed {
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

pub(crate) fn fatal(err: &impl std::error::Error) -> Error {
    tracing::error!(target: LOG, error = %err, "the controller's Raft has failed");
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

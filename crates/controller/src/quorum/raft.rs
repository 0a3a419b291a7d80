//! Starts openraft, and reports when it has failed.
//!
//! A quorum of one elects itself at once, runs no timers, and opens no connections.

use std::{sync::Arc, time::Duration};

use openraft::{
    Config, RaftMetrics, SnapshotPolicy, StepDownPolicy, async_runtime::WatchReceiver,
    errors::Fatal, type_config::alias::WatchReceiverOf,
};

use super::{
    log::RaftLog,
    network::{message::ENTRIES_MAX, replication::QuorumNetwork},
    state_machine::MetadataStateMachine,
    types::{Raft, TypeConfig},
    voters::QuorumHandle,
};
use crate::error::Error;

/// A timeout of a year, in milliseconds, stands for one that never expires.
const NEVER_MS: u64 = 365 * 24 * 3600 * 1000;

/// The reason why the controller can no longer commit anything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuorumFailure {
    /// The Raft log cannot be written or read, or a snapshot cannot be written.
    Storage(String),
    /// One of openraft's tasks has panicked.
    Raft(String),
}

/// Starts Raft. A node that is the only voter leads when this returns.
pub(crate) async fn start(
    voters: &QuorumHandle,
    log: RaftLog,
    state: MetadataStateMachine,
) -> Result<Raft, Error> {
    let config = config(voters);
    log.forget_leader();
    let node_id = voters.node.id;
    let network = QuorumNetwork {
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
    raft.trigger().elect(false).await.map_err(|err| fatal(&err))?;
    raft.wait(Some(Duration::from_secs(30)))
        .metrics(|metrics| metrics.current_leader == Some(node_id), "election")
        .await
        .map_err(|err| fatal(&err))?;
    Ok(raft)
}

fn config(voters: &QuorumHandle) -> Config {
    Config {
        cluster_name: "sordini".to_owned(),
        // The controller triggers snapshots itself, by size and by age.
        snapshot_policy: SnapshotPolicy::Never,
        // `election::campaign` starts the elections.
        enable_elect: false,
        // The maximum is openraft's leader lease. `election` decides instead whether a leader has a majority, and whether a voter may
        // leave it.
        election_timeout_min: NEVER_MS + 1,
        election_timeout_max: NEVER_MS + 2,
        // `election::heartbeats` sends the heartbeats, and `network::replication` times out the requests.
        heartbeat_interval: NEVER_MS,
        enable_tick: false,
        // No leader removes itself.
        removed_leader_step_down: StepDownPolicy::Never,
        // A voter can come back with an empty disk. `bootstrap::rules` makes that safe.
        allow_log_reversion: Some(true),
        // Some entries are kept after a snapshot, so that a follower that lags a little needs no snapshot.
        max_in_snapshot_log_to_keep: if voters.are_several() { 1000 } else { 0 },
        // The other nodes refuse a request with more entries.
        max_payload_entries: ENTRIES_MAX as u64,
        ..Config::default()
    }
}

pub(crate) type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// Completes when Raft has stopped, and returns the cause. openraft reports a shutdown like a panic of its state machine, so the caller
/// must tell the two apart.
pub(crate) async fn stopped(mut metrics: Metrics) -> QuorumFailure {
    let end = metrics.wait_until(|it| it.running_state.is_err()).await;
    // Metrics that end without an error mean a panic, because a panic of openraft's own task leaves them as they were.
    let fatal = end.ok().and_then(|it| it.running_state.err()).unwrap_or(Fatal::Panicked);
    let why = format!("the controller has failed: {fatal}");
    match fatal {
        Fatal::StorageError(_) => QuorumFailure::Storage(why),
        Fatal::Panicked | Fatal::Stopped => QuorumFailure::Raft(why),
    }
}

pub(crate) fn fatal(err: &impl std::error::Error) -> Error {
    tracing::error!(error = %err, "the controller's Raft has failed");
    Error::Stopped
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt;

    use super::*;

    /// A panic drops the sender, and leaves the metrics as they were.
    #[tokio::test]
    async fn raft_has_failed_if_it_stops_without_an_error() {
        let (_, metrics) = TypeConfig::watch_channel(RaftMetrics::new_initial(1));
        let failed = tokio::time::timeout(Duration::from_secs(1), stopped(metrics));
        assert!(matches!(failed.await, Ok(QuorumFailure::Raft(_))));
    }
}

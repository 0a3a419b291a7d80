//! Logs why there is no active controller, once that has lasted for a while.

use std::{collections::BTreeMap, time::Duration};

use tokio::{task::JoinSet, time::timeout};
use tracing::warn;

use super::RaftElection;
use crate::quorum::{
    bootstrap::rules::{RECOVERY_ADVICE, lost_majority_text},
    network::message::VoterStatus,
    node::RaftMember,
    observer::QuorumObserver,
    types::NodeId,
};

/// The time without a leader before the first warning, and the time between warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Warns at intervals while there is no leader. Runs for as long as Raft does.
pub(crate) async fn run(election: &RaftElection, observer: &QuorumObserver, member: &RaftMember) {
    let mut leaders = election.node.watch_leader();
    let mut wait_until = async |has_leader: bool| {
        let change = leaders.wait_for(|leader| leader.id.is_some() == has_leader);
        change.await.is_ok()
    };
    loop {
        match timeout(WARNING_INTERVAL, wait_until(true)).await {
            Ok(_) => _ = wait_until(false).await,
            // No warning is due if this node has no vote, or fetches the metadata from a leader that it does not vote for.
            Err(_) if observer.leader().is_some() || !election.identities.has_vote() => (),
            Err(_) => {
                let others = statuses(election).await;
                let own = election.status(member, None).await;
                if let Some(why) = obstacle(election.node.id, own, others) {
                    warn!("there is no active controller: {why}. {RECOVERY_ADVICE}");
                }
            }
        }
    }
}

/// Returns the status of each other voter, which is `None` if it does not respond.
async fn statuses(election: &RaftElection) -> BTreeMap<NodeId, Option<VoterStatus>> {
    let ids = election.membership.voter_set().ids().into_iter();
    let request = |id| {
        let client = election.client.clone();
        async move { (id, client.status(id).await) }
    };
    let responses: JoinSet<_> = ids.filter(|id| *id != election.node.id).map(request).collect();
    responses.join_all().await.into_iter().collect()
}

/// Returns why no voter can be elected, or `None` if one can.
pub(crate) fn obstacle(
    id: NodeId,
    own: VoterStatus,
    others: BTreeMap<NodeId, Option<VoterStatus>>,
) -> Option<String> {
    let mut silent = Vec::new();
    let mut present = vec![(id, own)];
    for (id, status) in others {
        match status {
            Some(status) => present.push((id, status)),
            None => silent.push(id),
        }
    }
    let count = silent.len() + present.len();
    let majority = count / 2 + 1;
    if present.len() < majority {
        return Some(format!(
            "the controllers {silent:?} do not respond, and an election needs {majority} of {count}"
        ));
    }
    let without_log = present.iter().filter(|(_, it)| it.has_no_log());
    let without_log: Vec<NodeId> = without_log.map(|(id, _)| *id).collect();
    if present.len() - without_log.len() < majority {
        return Some(match &silent[..] {
            [] => lost_majority_text(&without_log),
            _ => format!(
                "the controllers {without_log:?} have no metadata, and wait for {silent:?}, which do not respond"
            ),
        });
    }
    let candidates = present.iter().filter(|(_, it)| it.lost_end.is_none());
    let newest = candidates.filter_map(|(_, it)| it.last_log_id).max();
    let (willing, waiting): (Vec<_>, Vec<_>) =
        present.iter().partition(|(_, it)| it.lost_end <= newest);
    let end = waiting.iter().filter_map(|(_, it)| it.lost_end).max()?;
    let waiting: Vec<NodeId> = waiting.iter().map(|(id, _)| *id).collect();
    (willing.len() < majority).then(|| {
        format!(
            "the controllers {waiting:?} are new or have lost their metadata, and wait for one that has all of it, up to \
             entry {} of epoch {}. Of the others, {silent:?} do not respond",
            end.index, end.leader_id.term
        )
    })
}

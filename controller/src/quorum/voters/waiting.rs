//! Says in the log why there is no active controller, if that takes long.

use std::{collections::BTreeMap, time::Duration};

use tokio::{task::JoinSet, time::timeout};
use tracing::warn;

use super::{
    Member, Voters,
    message::{Answer, Request, VoterStatus},
    rules,
};
use crate::quorum::types::NodeId;

const LOG: &str = "sordini_replication::controller::voters::waiting";

/// How long there may be none before the log says so, and how often it does.
const NEWS: Duration = Duration::from_secs(10);

pub(super) const ADVICE: &str = "If the metadata of a majority is lost for good, see `sordini metadata recover` in docs/recovery.md";

/// Runs for as long as Raft does.
pub(super) async fn run(voters: Voters, member: Member) {
    let mut leaders = voters.watch_leader();
    let mut wait_until = async |is_led: bool| {
        let change = leaders.wait_for(|leader| leader.id.is_some() == is_led);
        change.await.is_ok()
    };
    loop {
        match timeout(NEWS, wait_until(true)).await {
            Ok(_) => {
                wait_until(false).await;
            }
            // The metadata comes from a leader that this node does not vote for.
            Err(_) if voters.shared.observed.borrow().is_some() => (),
            Err(_) if !voters.has_vote() => (),
            Err(_) => {
                let others = voters.ask_those_who_answer().await;
                let own = voters.stand(&member, None).await;
                if let Some(why) = reason(voters.node_id(), own, others) {
                    warn!(target: LOG, "there is no active controller: {why}. {ADVICE}");
                }
            }
        }
    }
}

impl Voters {
    /// How the other voters stand. `None` is silence.
    async fn ask_those_who_answer(&self) -> BTreeMap<NodeId, Option<VoterStatus>> {
        let mut asked = JoinSet::new();
        for id in self.ids().filter(|id| *id != self.node_id()) {
            let voters = self.clone();
            asked.spawn(async move {
                let patience = voters.timeouts().election;
                let reply = voters.ask(id, Request::Ask(None), patience).await;
                match reply.map(|it| it.answer) {
                    Ok(Answer::Ask(status)) => (id, Some(status)),
                    _ => (id, None),
                }
            });
        }
        asked.join_all().await.into_iter().collect()
    }
}

pub(super) fn lost_majority(ids: &[NodeId]) -> String {
    format!(
        "the controllers {ids:?} have no metadata, and the others may lack what these have committed. Start them on their own volumes"
    )
}

/// Why none of the voters can be elected. `None` if one can: it only has to happen.
pub(super) fn reason(
    id: NodeId,
    own: VoterStatus,
    others: BTreeMap<NodeId, Option<VoterStatus>>,
) -> Option<String> {
    let (mut silent, mut present) = (Vec::new(), vec![(id, own)]);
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
            "the controllers {silent:?} do not answer, and it takes {majority} of {count} to elect one"
        ));
    }
    let without_log = present.iter().filter(|(_, it)| rules::has_no_log(it));
    let without_log: Vec<NodeId> = without_log.map(|(id, _)| *id).collect();
    if present.len() - without_log.len() < majority {
        return Some(match &silent[..] {
            [] => lost_majority(&without_log),
            _ => format!(
                "the controllers {without_log:?} have no metadata, and wait for {silent:?}, which do not respond"
            ),
        });
    }
    let candidates = present.iter().filter(|(_, it)| it.missing.is_none());
    let newest = candidates.filter_map(|(_, it)| it.last).max();
    let (willing, waiting): (Vec<_>, Vec<_>) =
        present.iter().partition(|(_, it)| it.missing <= newest);
    let end = waiting.iter().filter_map(|(_, it)| it.missing).max()?;
    let waiting: Vec<NodeId> = waiting.iter().map(|(id, _)| *id).collect();
    (willing.len() < majority).then(|| {
        format!(
            "the controllers {waiting:?} are new or have lost their metadata, and wait for one that has all of it, up to \
             entry {} of epoch {}. Of the others, {silent:?} do not answer",
            end.index, end.leader_id.term
        )
    })
}

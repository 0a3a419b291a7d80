//! The takeover of a quorum of several voters from Apache Kafka.
//!
//! A committed record is on a majority of the voters. Once sordini runs a majority, the newest of their logs has every such record, and
//! Apache Kafka's voters can commit nothing more. Until then a node waits, and changes none of Apache Kafka's files.
//!
//! 1. The node with the newest log requests the votes of the other waiting nodes. They persist their votes in `quorum-state`.
//! 2. It starts its epoch in its log, and sends the log as a snapshot. The others replace their logs with it and its
//!    [tail](crate::metadata::tail), so that Apache Kafka's brokers can go on fetching from whichever of them leads.
//! 3. The snapshot is committed once a majority has it. Only then does the node create a Raft log, since Raft never rolls back a snapshot.
//! 4. The others see that Raft log and create their own, and Raft elects a leader.
//!
//! Steps 1 and 2 are an election and a replication by the rules of KRaft, in Apache Kafka's files. No committed record is lost, whether
//! sordini or Apache Kafka runs on a directory next, and another majority can repeat the steps. With five voters, a node may be left with a
//! snapshot that never reached a majority. sordini replaces it, but Apache Kafka would treat it as committed, and fail on that node.
//!
//! A node that joins later discards its log as soon as it sees a Raft log that contains all of it.
//!
//! A directory that was restored from a backup may lack committed records that it once had. So no node takes part with a log that ends
//! before what it has [seen committed](super::committed).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{sync::watch, task::JoinSet, time::Instant};
use tracing::{info, warn};
use uuid::Uuid;

use super::{
    committed::covers,
    inherited::{InheritedQuorum, TakeoverOffer, position_of},
};
use crate::{
    blocking::blocking,
    error::Error,
    quorum::{
        log::{LogBase, OpenedLog},
        membership::voter_set::VoterSet,
        network::message::ReportedState,
        types::{LogId, MetadataPosition, NodeId, Snapshot, SnapshotMeta, Vote},
        voters::QuorumHandle,
    },
};

/// The distance between Apache Kafka's last epoch and sordini's first. An isolated voter of Apache Kafka may raise its epoch every second,
/// and ignores leaders of lower epochs.
const EPOCH_GAP: u64 = 1000;

/// The pause between two requests to another voter.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The wait after a takeover attempt without a majority, and after another candidate has made progress.
const BACKOFF: Duration = Duration::from_millis(500);

/// The delay before the first warning that there is no active controller, and between warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The next step of a node that waits for the takeover.
#[derive(Debug, PartialEq, Eq)]
enum TakeoverStep {
    Wait,
    /// Campaign for the takeover. The value is the highest term of the waiting nodes.
    Campaign(u64),
    /// Keep this log: another voter's Raft log starts exactly where it ends.
    ContinueAfter(LogBase),
    /// Discard this log: another voter's Raft log contains all of it, and ends at this entry and position.
    Replace(LogId, MetadataPosition),
}

/// Runs the takeover, and returns this node's Raft log. `directories` has the voters' directory ids, if the metadata log records them.
pub(crate) async fn run(
    voters: &QuorumHandle,
    inherited: Arc<InheritedQuorum>,
    directories: BTreeMap<NodeId, Uuid>,
) -> Result<OpenedLog, Error> {
    let (sender, mut states) = watch::channel(BTreeMap::new());
    let poll = |id| poll(voters.clone(), id, directories.get(&id).copied(), sender.clone());
    let _polls: JoinSet<()> = voters.membership.others().into_iter().map(poll).collect();
    let mut gap = EPOCH_GAP;
    let mut next_warning = Instant::now() + WARNING_INTERVAL;
    // `known` is this node's own vote state, and `followed_at` the time at which another candidate last changed it.
    let mut known = None;
    let mut followed_at = None::<Instant>;
    loop {
        let (term, position) =
            run_blocking(&inherited, |it| it.vote_state().ok_or(Error::Stopped)).await?;
        if known.replace((term, position)).is_some_and(|it| it != (term, position)) {
            followed_at = Some(Instant::now());
        }
        let others = states.borrow_and_update().clone();
        let committed = run_blocking(&inherited, |it| it.committed().save()).await?;
        // A sordini leader that has served everything up to `committed` has proven that its log is complete. The polled states may lag
        // behind the Fetch.
        let is_proven =
            voters.observer.watch_leader().borrow().as_ref().is_some_and(|it| !it.is_kafka)
                && covers(inherited.committed().fetched(), committed);
        let required = if is_proven { MetadataPosition::default() } else { committed };
        let own = (voters.node.id, term, position);
        let next = next_step(own, required, &voters.membership.voter_set(), &others);
        // The identity is written only when the wait ends, because a waiting node adds no file to Apache Kafka's folder.
        if next != TakeoverStep::Wait {
            let voters = voters.clone();
            blocking(move || voters.identities.prepare_renewal_after(term)).await?;
        }
        let journal = match next {
            TakeoverStep::Wait => None,
            // Do not campaign yet: another candidate has just changed this node's vote or log, and is about to finish.
            TakeoverStep::Campaign(_) if followed_at.is_some_and(|at| at.elapsed() < BACKOFF) => {
                None
            }
            TakeoverStep::Campaign(highest) => {
                known = None;
                let journal = campaign(
                    voters,
                    &inherited,
                    highest + std::mem::replace(&mut gap, 1),
                    position,
                )
                .await?;
                if journal.is_none() {
                    tokio::time::sleep(BACKOFF).await;
                }
                journal
            }
            TakeoverStep::ContinueAfter(base) => {
                run_blocking(&inherited, move |it| it.continue_after(&base, None)).await?
            }
            TakeoverStep::Replace(last, position) => {
                run_blocking(&inherited, move |it| it.replace(last, position)).await?
            }
        };
        if let Some(journal) = journal {
            voters.identities.renew_after(term).await?;
            info!("sordini has taken over the quorum, and this controller is one of its voters");
            return Ok(journal);
        }
        if voters.observer.watch_leader().borrow().is_some() {
            next_warning = Instant::now() + WARNING_INTERVAL;
        } else if next_warning <= Instant::now() {
            next_warning += WARNING_INTERVAL;
            warn_of_no_leader(voters, &others, position, committed);
        }
        // The wait has a timeout, because this node's own log changes too if it accepts an offer.
        let _ = tokio::time::timeout(POLL_INTERVAL, states.changed()).await;
    }
}

/// Keeps the state of voter `id` in `states` for as long as it responds, and from the right directory.
async fn poll(
    voters: QuorumHandle,
    id: NodeId,
    directory: Option<Uuid>,
    states: watch::Sender<BTreeMap<NodeId, ReportedState>>,
) {
    loop {
        let described = voters.client.describe(id, true).await.ok();
        let described = described.filter(|it| directory.is_none_or(|known| known == it.directory));
        let state = described.map(|it| it.state);
        // Polling a member of the quorum is costly, because it reads its Raft log to respond.
        let is_costly = matches!(state, Some(ReportedState::Member { log: Some(_), .. }));
        states.send_if_modified(|states| {
            let before = match state {
                Some(state) => states.insert(id, state),
                None => states.remove(&id),
            };
            before.as_ref() != states.get(&id)
        });
        tokio::time::sleep(if is_costly { BACKOFF } else { POLL_INTERVAL }).await;
    }
}

/// Chooses this node's next step from the states of the `others`. `own` is its id, its term and the end of its log. A log that does not
/// reach `committed` is never chosen.
fn next_step(
    own: (NodeId, u64, MetadataPosition),
    committed: MetadataPosition,
    voter_set: &VoterSet,
    others: &BTreeMap<NodeId, ReportedState>,
) -> TakeoverStep {
    let (own_id, mut highest, own_position) = own;
    let mut is_newest = covers(own_position, committed);
    for (id, state) in others {
        match state {
            ReportedState::Member { log: Some(log), .. } if !covers(log.position, committed) => (),
            ReportedState::Member { log: Some(log), .. }
                if position_of(&log.base) == Some(own_position) =>
            {
                return TakeoverStep::ContinueAfter(log.base.clone());
            }
            ReportedState::Member { log: Some(log), .. } if own_position <= log.position => {
                return TakeoverStep::Replace(log.last, log.position);
            }
            ReportedState::Waiting { term, position } => {
                highest = highest.max(*term);
                is_newest &= (*position, own_id) < (own_position, *id);
            }
            _ => (),
        }
    }
    let waits = |id| id == own_id || matches!(others.get(&id), Some(ReportedState::Waiting { .. }));
    if is_newest && voter_set.is_majority(waits) {
        TakeoverStep::Campaign(highest)
    } else {
        TakeoverStep::Wait
    }
}

/// Runs steps 1 to 3 of the takeover, and returns the new Raft log. Returns `None` if no majority has taken part to the end.
async fn campaign(
    voters: &QuorumHandle,
    inherited: &Arc<InheritedQuorum>,
    term: u64,
    position: MetadataPosition,
) -> Result<Option<OpenedLog>, Error> {
    let own = voters.node.id;
    if !run_blocking(inherited, move |it| it.vote(term, own, position)).await? {
        return Ok(None);
    }
    info!(
        epoch = term,
        end_offset = position.end_offset,
        "sordini runs a majority of the voters, and this one has the newest log: taking over"
    );
    let vote = |voters: QuorumHandle, id| async move {
        voters.client.request_takeover_vote(id, term, position).await.is_ok()
    };
    if !has_majority(voters, vote).await {
        return Ok(None);
    }
    let Some(TakeoverOffer { snapshot_file, base }) =
        run_blocking(inherited, move |it| it.lead(term)).await?
    else {
        return Ok(None);
    };
    info!(epoch = term, "this controller is elected, and sends its metadata to the others");
    let snapshot = Snapshot {
        meta: SnapshotMeta { last_log_id: base.applied, last_membership: base.membership.clone() },
        snapshot: snapshot_file.clone(),
    };
    let accept = |voters: QuorumHandle, id| {
        let snapshot = snapshot.clone();
        async move { voters.client.send_snapshot(id, Vote::new(term, own), &snapshot).await.is_ok() }
    };
    let is_committed = has_majority(voters, accept).await;
    let finish = move |it: &InheritedQuorum| {
        if is_committed {
            it.continue_after(&base, Some(&snapshot_file))
        } else {
            it.withdraw(&snapshot_file).map(|()| None)
        }
    };
    run_blocking(inherited, finish).await
}

/// Sends a request to all other voters at once. Returns as soon as those that agree are a majority with this node.
async fn has_majority<F>(voters: &QuorumHandle, agrees: impl Fn(QuorumHandle, NodeId) -> F) -> bool
where
    F: Future<Output = bool> + Send + 'static,
{
    let request = |id| {
        let agrees = agrees(voters.clone(), id);
        async move { agrees.await.then_some(id) }
    };
    let mut requests: JoinSet<Option<NodeId>> =
        voters.membership.others().into_iter().map(request).collect();
    let mut agreed = vec![voters.node.id];
    while !voters.membership.voter_set().is_majority(|id| agreed.contains(&id)) {
        match requests.join_next().await {
            Some(id) => agreed.extend(id.ok().flatten()),
            None => return false,
        }
    }
    true
}

async fn run_blocking<T: Send + 'static>(
    inherited: &Arc<InheritedQuorum>,
    work: impl FnOnce(&InheritedQuorum) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let inherited = inherited.clone();
    blocking(move || work(&inherited)).await
}

fn warn_of_no_leader(
    voters: &QuorumHandle,
    others: &BTreeMap<NodeId, ReportedState>,
    own: MetadataPosition,
    committed: MetadataPosition,
) {
    let end_of = |id: &NodeId| match others.get(id) {
        Some(ReportedState::Waiting { position, .. }) => Some(*position),
        Some(ReportedState::Member { log: Some(log), .. }) => Some(log.position),
        _ => None,
    };
    let (present, absent): (Vec<NodeId>, Vec<NodeId>) =
        voters.membership.others().into_iter().partition(|id| end_of(id).is_some());
    let ends: Vec<MetadataPosition> = present.iter().filter_map(end_of).chain([own]).collect();
    let is_majority = voters.membership.voter_set().is_majority(|id| !absent.contains(&id));
    if is_majority && !ends.iter().any(|end| covers(*end, committed)) {
        let newest = ends.into_iter().max().unwrap_or(own);
        let advice = if absent.is_empty() {
            "Put back the metadata folder that was replaced".to_owned()
        } else {
            format!("Start sordini on the voters {absent:?}, which may have them")
        };
        warn!(
            "there is no active controller, and no take-over: this node has seen the metadata committed up to offset {} in epoch {}, \
             and the newest log of the voters that run sordini ends at offset {} in epoch {}. The records in between are missing, as after \
             a restore from a backup. {advice}. If no disk has them any more, see `sordini metadata recover` in docs/recovery.md",
            committed.end_offset, committed.epoch, newest.end_offset, newest.epoch
        );
        return;
    }
    let describe = |id: NodeId| match others.get(&id) {
        Some(ReportedState::Waiting { .. }) => format!("node {id} waits too"),
        Some(ReportedState::Member { log: Some(_), .. }) => {
            format!(
                "node {id} has a journal that lacks records of this log (stop it, run `sordini migrate revert` there, and start it)"
            )
        }
        Some(_) => format!("node {id} runs sordini and cannot take part (its log says why)"),
        None if voters.peers.is_kafka(id) => format!("node {id} runs Apache Kafka"),
        None => format!("node {id} does not respond"),
    };
    let others: Vec<String> = voters.membership.others().into_iter().map(describe).collect();
    warn!(
        "there is no active controller, and one program must run a majority of the voters {:?} to elect one: {}. Start the missing voters",
        voters.membership.voter_set().ids(),
        others.join(", ")
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::{network::message::MemberLog, types::log_id};

    const OWN: MetadataPosition = at(7, 100);

    #[test]
    fn the_newest_log_of_a_majority_takes_over() {
        let waiting = |term, position| ReportedState::Waiting { term, position };
        assert_eq!(
            step_of(2, [(1, ReportedState::Unavailable), (3, ReportedState::Observer)]),
            TakeoverStep::Wait
        );
        assert_eq!(step_of(2, [(1, waiting(9, at(7, 99)))]), TakeoverStep::Campaign(9));
        assert_eq!(step_of(2, [(1, waiting(6, at(6, 500)))]), TakeoverStep::Campaign(7));
        assert_eq!(step_of(2, [(1, waiting(8, at(8, 90)))]), TakeoverStep::Wait);
        // Between equal logs, the lowest id wins.
        assert_eq!(step_of(2, [(1, waiting(7, OWN))]), TakeoverStep::Wait);
        assert_eq!(step_of(2, [(3, waiting(7, OWN))]), TakeoverStep::Campaign(7));
    }

    #[test]
    fn a_log_is_discarded_only_for_a_raft_log_that_contains_it() {
        let base = |it: MetadataPosition| LogBase {
            applied: Some(log_id(it.epoch, 50)),
            membership: Default::default(),
            end_offset: it.end_offset,
        };
        let last = log_id(7, 60);
        let member = |begins, position| ReportedState::Member {
            voters: None,
            log: Some(Box::new(MemberLog { last, position, base: base(begins) })),
        };
        assert_eq!(
            step_of(2, [(1, member(OWN, at(8, 120)))]),
            TakeoverStep::ContinueAfter(base(OWN))
        );
        assert_eq!(step_of(2, [(1, member(at(7, 90), OWN))]), TakeoverStep::Replace(last, OWN));
        assert_eq!(step_of(2, [(1, member(at(7, 90), at(7, 99)))]), TakeoverStep::Wait);
    }

    #[test]
    fn no_node_campaigns_with_a_log_below_what_it_has_seen_committed() {
        let term = 7;
        let position = at(7, 50);
        let step =
            |committed| step_after(committed, 2, [(1, ReportedState::Waiting { term, position })]);
        assert_eq!(step(OWN), TakeoverStep::Campaign(7));
        for committed in [at(7, 101), at(6, 101), at(8, 90)] {
            assert_eq!(step(committed), TakeoverStep::Wait);
        }
    }

    fn step_of<const N: usize>(id: NodeId, others: [(NodeId, ReportedState); N]) -> TakeoverStep {
        step_after(MetadataPosition::default(), id, others)
    }

    fn step_after<const N: usize>(
        committed: MetadataPosition,
        id: NodeId,
        others: [(NodeId, ReportedState); N],
    ) -> TakeoverStep {
        let voter_set = VoterSet {
            sets: vec![[1, 2, 3].into()],
            addresses: BTreeMap::new(),
            is_dynamic: false,
        };
        next_step((id, OWN.epoch, OWN), committed, &voter_set, &others.into())
    }

    const fn at(epoch: u64, end_offset: i64) -> MetadataPosition {
        MetadataPosition { epoch, end_offset }
    }
}

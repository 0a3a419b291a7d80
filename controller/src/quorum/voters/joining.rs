//! How a node begins that has no log, or does not know its cluster: it asks all other voters. See [`super::rules`].
//!
//! An answer counts only from a voter that knows this node too. Somebody may have copied the settings of another cluster, and
//! left one address in them: the controller there would answer, and two clusters would begin with one id.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use tokio::{task::JoinSet, time::Instant};
use tracing::{error, info, warn};

use super::{
    Place, Voters,
    message::{Answer, Request, State, VoterStatus},
    rules::{self, Beginning},
    waiting::{ADVICE, lost_majority},
};
use crate::{
    error::Error,
    quorum::{
        identity::Identities,
        log::{RaftLog, Start},
        types::{NodeId, Vote, membership_of},
    },
};

const LOG: &str = "sordini_replication::controller::voters::joining";

/// Between questions to a voter that does not answer.
const PAUSE: Duration = Duration::from_millis(100);

/// How long one is waited for before the log says so, and how often it does.
const NEWS: Duration = Duration::from_secs(10);

/// How long a voter may answer and not ask anything itself, before the log says so.
const ONE_SIDED_MAX: Duration = Duration::from_secs(3);

/// How long voters get to open their metadata, before the log says that none of them has any.
const OPENING_TIME: Duration = Duration::from_secs(3);

/// The cluster has other voters than this node's configuration says.
struct Changed {
    cluster_id: String,
    voters: Vec<NodeId>,
}

/// What another voter has responded.
struct Response {
    id: NodeId,
    cluster_id: String,
    status: VoterStatus,
    /// `None` if its release knows none.
    identities: Option<Arc<Identities>>,
}

impl Changed {
    fn log(&self) {
        let voters = &self.voters;
        info!(target: LOG, "the voters have changed to {voters:?} since this node was configured: it starts as an observer");
    }
}

impl Voters {
    /// The cluster that the voters belong to. If none of them knows it, the one with the lowest id gives it this name.
    pub async fn agree_on_cluster_id(&self, new: String) -> Result<String, Error> {
        if let Some(known) = self.shared.cluster_id.get() {
            return Ok(known.clone());
        }
        let first = self.ids().next();
        let id = loop {
            let others = match self.ask_all(|_| true).await {
                Ok(others) => others,
                Err(changed) => break changed.cluster_id,
            };
            let known = others.into_iter().map(|it| it.cluster_id);
            let known: BTreeSet<String> = known.filter(|id| !id.is_empty()).collect();
            if 1 < known.len() {
                return Err(Error::Setup(format!(
                    "the nodes of controller.quorum.voters belong to different clusters: {known:?}"
                )));
            }
            if let Some(known) = known.into_iter().next() {
                break known;
            }
            if first == Some(self.shared.node_id) {
                break new;
            }
            tokio::time::sleep(PAUSE).await;
        };
        Ok(self.shared.cluster_id.get_or_init(|| id).clone())
    }

    /// Returns when another voter has metadata, and logs `why` it waits meanwhile. Until then this node tells the others that it is
    /// still starting, so they cannot begin a new cluster either.
    pub(crate) async fn wait_for_metadata(&self, why: &str) {
        let mut next_log = Instant::now() + OPENING_TIME;
        loop {
            let mut have_all_responded = true;
            for id in self.others() {
                let asked = self.ask(id, Request::Ask(None), self.timeouts().election);
                match asked.await.map(|reply| reply.answer) {
                    Ok(Answer::Ask(status)) => {
                        if rules::beginning(&[status]).lost.is_some() {
                            return;
                        }
                    }
                    _ => have_all_responded = false,
                }
            }
            if have_all_responded && next_log <= Instant::now() {
                error!(target: LOG, "{why}");
                next_log = Instant::now() + NEWS;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// What the first journal of one of several voters begins with. `None` if the voters are not those of the configuration any more.
    pub(crate) async fn join(&self) -> Result<Option<(Option<Vote>, Start)>, Error> {
        *self.place() = Place::Empty;
        let mut next_log = Instant::now();
        // Until a voter knows the new identity, an earlier journal of this node can still add to its log.
        let others = loop {
            let own = self.identities().own;
            let others = self.ask_all(|it| it.knows_log).await;
            let Ok(others) = others.inspect_err(Changed::log) else {
                return Ok(None);
            };
            if let Some(lost) = self.lost_majority(&others).filter(|_| own.is_none()) {
                if next_log <= Instant::now() {
                    error!(target: LOG, "{}. {ADVICE}", lost_majority(&lost));
                    next_log = Instant::now() + NEWS;
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let mut tables = others.iter().filter_map(|it| it.identities.as_ref());
            if own.is_some() {
                if tables.all(|it| it.table.get(&self.node_id()) == own.as_ref()) {
                    break others;
                }
                tokio::time::sleep(PAUSE).await;
            }
            if own.is_none() || self.is_replaced() {
                self.renew_identity().await?;
            }
        };
        let others: Vec<VoterStatus> = others.into_iter().map(|it| it.status).collect();
        let Beginning { term, lost } = rules::beginning(&others);
        // As if it had been for itself, it is for nobody else.
        let vote = (0 < term).then(|| Vote::new(term, self.shared.node_id));
        let Some(lost) = lost else {
            info!(target: LOG, "no voter has any metadata: a new cluster begins");
            return Ok(Some((vote, Start::First(membership_of(self.ids())))));
        };
        info!(
            target: LOG,
            epoch = term,
            "other voters have metadata: this one gets it from their leader"
        );
        Ok(Some((vote, Start::Return(lost, membership_of(self.ids())))))
    }

    /// The voters that have had a journal and have none now, this one included, if they are a majority.
    fn lost_majority(&self, others: &[Response]) -> Option<Vec<NodeId>> {
        let statuses: Vec<VoterStatus> = others.iter().map(|it| it.status.clone()).collect();
        rules::beginning(&statuses).lost?;
        let had_journal = |id: &NodeId| {
            let tables = others.iter().filter_map(|it| it.identities.as_ref());
            // A recovery enters former voters without a directory.
            tables
                .filter_map(|it| it.table.get(id))
                .any(|it| !it.directory.is_nil())
        };
        let without_log = others.iter().filter(|it| rules::has_no_log(&it.status));
        let lost: BTreeSet<NodeId> = without_log
            .map(|it| it.id)
            .chain([self.node_id()])
            .filter(had_journal)
            .collect();
        let is_majority = self.roster().is_majority(|id| lost.contains(&id));
        is_majority.then(|| Vec::from_iter(lost))
    }

    /// This node was the only controller, and others are to vote as well. Waits until all of them are there, with nothing that
    /// they could lose.
    pub(crate) async fn widen(&self, log: &RaftLog) -> Result<(), Error> {
        let own = VoterStatus {
            knows_log: true,
            term: log.vote().unwrap_or_default().leader_id.term,
            last: log.last(),
            ..VoterStatus::default()
        };
        info!(
            target: LOG,
            "this node was the only controller. It goes on when all nodes of controller.quorum.voters run"
        );
        *self.place() = Place::Alone(own.clone());
        for id in self.others() {
            let (cluster_id, status) = self.ask_one_that_joins(id).await;
            let ours = self.cluster_id();
            let is_foreign = !cluster_id.is_empty() && cluster_id != ours;
            if is_foreign || !rules::can_join(&status, &own) {
                return Err(Error::Setup(format!(
                    "node {id}, at {}, has metadata of the cluster {cluster_id}, and this node has its own, of the cluster {ours}. Two \
                     clusters cannot be merged. Keep the directories of both: a node that joins needs new ones in log.dirs, and \
                     its records stay behind in the old ones. Nothing has been changed",
                    self.address_of(id).unwrap_or_default()
                )));
            }
        }
        info!(target: LOG, "the other controllers have joined, and get the metadata from this one");
        Ok(())
    }

    /// The cluster of a voter, and how it stands if that is the same one.
    async fn ask_one_that_joins(&self, id: NodeId) -> (String, VoterStatus) {
        let mut told = Instant::now();
        loop {
            let patience = self.timeouts().election;
            let asked = self.ask(id, Request::Ask(None), patience).await;
            match asked.map(|reply| (reply.cluster_id, reply.answer)) {
                Ok((cluster_id, Answer::Ask(status))) if status.knows_log => {
                    return (cluster_id, status);
                }
                Ok((cluster_id, _))
                    if !cluster_id.is_empty() && cluster_id != self.cluster_id() =>
                {
                    return (cluster_id, VoterStatus::default());
                }
                _ => (),
            }
            if NEWS <= told.elapsed() {
                info!(target: LOG, "waiting for the controller {id}");
                told = Instant::now();
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The clusters of all other voters, and how they stand. Waits until each of them says enough.
    async fn ask_all(&self, is_enough: fn(&VoterStatus) -> bool) -> Result<Vec<Response>, Changed> {
        let mut asked = JoinSet::new();
        let mut missing: BTreeSet<NodeId> = self.others().into_iter().collect();
        for id in &missing {
            let (voters, id) = (self.clone(), *id);
            asked.spawn(async move { (id, voters.ask_patiently(id, is_enough).await) });
        }
        let mut answers = Vec::new();
        loop {
            match tokio::time::timeout(NEWS, asked.join_next()).await {
                Ok(Some(Ok((id, answer)))) => {
                    missing.remove(&id);
                    answers.push(answer?);
                }
                Ok(Some(Err(panicked))) => std::panic::resume_unwind(panicked.into_panic()),
                Ok(None) => return Ok(answers),
                Err(_) if answers.iter().any(|it| it.status.last.is_some()) => warn!(
                    target: LOG,
                    "waiting for the voters {missing:?}: a controller without metadata begins when all others have answered. {ADVICE}"
                ),
                Err(_) => info!(
                    target: LOG,
                    "waiting for the voters {missing:?}: a controller without metadata begins when all others have answered"
                ),
            }
        }
    }

    async fn ask_patiently(
        &self,
        id: NodeId,
        is_enough: fn(&VoterStatus) -> bool,
    ) -> Result<Response, Changed> {
        let mut answered = None;
        loop {
            let patience = self.timeouts().election;
            if let Ok(reply) = self.ask(id, Request::Ask(None), patience).await
                && let Answer::Ask(status) = reply.answer
                && is_enough(&status)
            {
                if status.last.is_some() {
                    self.check_unchanged(id, &reply.cluster_id).await?;
                }
                if self.is_known_to(id, &reply.cluster_id, &status) {
                    return Ok(Response {
                        id,
                        cluster_id: reply.cluster_id,
                        status,
                        identities: reply.identities,
                    });
                }
                let answered: &Instant = answered.get_or_insert_with(Instant::now);
                if ONE_SIDED_MAX <= answered.elapsed() {
                    self.tell_of_one_sided(id);
                }
            }
            // The voter refuses this identity for good, so the round must end for another one to be chosen.
            if self.is_replaced() {
                return Ok(Response {
                    id,
                    cluster_id: self.cluster_id(),
                    status: VoterStatus::default(),
                    identities: Some(self.identities()),
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The responses of the configured voters prove nothing if others vote by now.
    async fn check_unchanged(&self, id: NodeId, cluster_id: &str) -> Result<(), Changed> {
        loop {
            match self.describe(id, false).await.map(|it| it.state) {
                Ok(State::Member {
                    voters: Some(voters),
                    ..
                }) if !self.ids().eq(voters.iter().copied()) => {
                    let cluster_id = cluster_id.to_owned();
                    return Err(Changed { cluster_id, voters });
                }
                Err(err) if err.kind() != io::ErrorKind::Unsupported => {
                    tokio::time::sleep(PAUSE).await
                }
                _ => return Ok(()),
            }
        }
    }

    /// Does the voter take this node for one of its quorum? Then it has asked this node something. One that follows a leader
    /// asks nobody else, so that its leader must have asked.
    fn is_known_to(&self, id: NodeId, cluster_id: &str, status: &VoterStatus) -> bool {
        self.has_heard(status.leader.unwrap_or(id), cluster_id)
    }

    fn tell_of_one_sided(&self, id: NodeId) {
        let why = format!(
            "the controller {id} at {} answers this node and never asks it: it has another address \
             for node {}, and may belong to another cluster",
            self.address_of(id).unwrap_or_default(),
            self.shared.node_id
        );
        if self.is_news(&why) {
            warn!(target: LOG, "{why}");
        }
    }
}

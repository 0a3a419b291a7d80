//! The start of a voter that has no log or no cluster id. It polls all other voters, and applies the [`rules`].
//!
//! A response counts only from a voter that knows this node too. An operator may have copied the settings of another cluster and left one
//! address in them. The controller there would respond, and two clusters would begin with one id.

pub(super) mod rules;

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tracing::{error, info, warn};

use self::rules::{InitialState, RECOVERY_ADVICE, initial_state, lost_majority_text};
use super::{
    identity::{KnownIdentities, store::IdentityStore},
    log::{RaftLog, RaftLogStart},
    membership::MembershipState,
    network::{
        client::QuorumClient,
        message::{QuorumResponse, ReportedState, RequestBody, VoterStatus},
        peers::QuorumPeers,
    },
    node::{LocalNode, NodeState},
    types::{NodeId, Vote, membership_of},
};
use crate::error::Error;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The wait for a voter before the first log line, and the time between such lines.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A warning is logged if a voter responds for this long without sending a request of its own.
const ONE_SIDED_TIMEOUT: Duration = Duration::from_secs(3);

/// The time that the voters get to open their metadata, before an error says that none of them has any.
const OPENING_TIMEOUT: Duration = Duration::from_secs(3);

/// The component that polls the other voters before this node has a Raft log or a cluster id.
#[derive(Clone)]
pub(super) struct VoterBootstrap {
    pub(super) node: Arc<LocalNode>,
    pub(super) peers: Arc<QuorumPeers>,
    pub(super) membership: Arc<MembershipState>,
    pub(super) identities: Arc<IdentityStore>,
    pub(super) client: Arc<QuorumClient>,
}

/// The response of another voter.
struct VoterReport {
    id: NodeId,
    cluster_id: String,
    status: VoterStatus,
    identities: Arc<KnownIdentities>,
}

/// The cluster has other voters than this node's configuration names.
struct VotersChanged {
    cluster_id: String,
    voters: Vec<NodeId>,
}

impl VoterBootstrap {
    /// Returns the voters' cluster id. If none of them has one, the voter with the lowest node id chooses its `new`.
    pub(super) async fn agree_on_cluster_id(&self, new: &str) -> Result<String, Error> {
        let is_first = self.membership.voter_set().ids().first() == Some(&self.node.id);
        while self.node.cluster_id().is_empty() {
            let mut known: BTreeSet<String> = match self.poll_all(|_| true).await {
                Ok(reports) => reports.into_iter().map(|it| it.cluster_id).collect(),
                Err(changed) => [changed.cluster_id].into(),
            };
            known.remove("");
            if 1 < known.len() {
                return Err(Error::Setup(format!(
                    "the nodes of controller.quorum.voters belong to different clusters: {known:?}"
                )));
            }
            match known.first().map(String::as_str).or(is_first.then_some(new)) {
                Some(id) => return Ok(self.node.init_cluster_id(id).to_owned()),
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Ok(self.node.cluster_id().to_owned())
    }

    /// Returns when another voter has metadata, and logs `why` it waits meanwhile. Until then this node reports that it is still
    /// starting, so the others cannot begin a new cluster either.
    pub(super) async fn wait_for_metadata(&self, why: &str) {
        let mut next_log = Instant::now() + OPENING_TIMEOUT;
        loop {
            let mut have_all_responded = true;
            for id in self.membership.others() {
                match self.client.status(id).await {
                    Some(status) if initial_state([&status]).lost_end.is_some() => return,
                    status => have_all_responded &= status.is_some(),
                }
            }
            if have_all_responded && next_log <= Instant::now() {
                error!("{why}");
                next_log = Instant::now() + WARNING_INTERVAL;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the vote and the start of this voter's first Raft log. Returns `None` if the voters are no longer the configured ones.
    pub(super) async fn join(&self) -> Result<Option<(Option<Vote>, RaftLogStart)>, Error> {
        self.node.set_state(NodeState::Bootstrapping);
        let Some(reports) = self.register_identity().await? else {
            return Ok(None);
        };
        let InitialState { term, lost_end } = initial_state(reports.iter().map(|it| &it.status));
        // A vote for itself keeps this node from voting for another one in that term.
        let vote = (0 < term).then(|| Vote::new(term, self.node.id));
        let membership = membership_of(self.membership.voter_set().ids());
        let Some(lost_end) = lost_end else {
            info!("no voter has any metadata: a new cluster begins");
            return Ok(Some((vote, RaftLogStart::NewCluster(membership))));
        };
        info!(epoch = term, "other voters have metadata: this one gets it from their leader");
        Ok(Some((vote, RaftLogStart::Rejoin(lost_end, membership))))
    }

    /// Chooses a new identity, and returns the reports of a round in which all voters knew it. Before that, an earlier Raft log of this
    /// node could still add to their logs.
    async fn register_identity(&self) -> Result<Option<Vec<VoterReport>>, Error> {
        let mut next_log = Instant::now();
        loop {
            let own = self.identities.current().own;
            let reports = match self.poll_all(|it| it.has_opened_log).await {
                Ok(reports) => reports,
                Err(VotersChanged { voters, .. }) => {
                    info!(
                        "the voters have changed to {voters:?} since this node was configured: it starts as an observer"
                    );
                    return Ok(None);
                }
            };
            if let Some(lost) = self.lost_majority(&reports).filter(|_| own.is_none()) {
                if next_log <= Instant::now() {
                    error!("{}. {RECOVERY_ADVICE}", lost_majority_text(&lost));
                    next_log = Instant::now() + WARNING_INTERVAL;
                }
                sleep(POLL_INTERVAL).await;
                continue;
            }
            if own.is_some() {
                let mut tables = reports.iter().map(|it| &it.identities);
                if tables.all(|it| it.table.get(&self.node.id) == own.as_ref()) {
                    return Ok(Some(reports));
                }
                sleep(POLL_INTERVAL).await;
            }
            if own.is_none() || self.identities.is_replaced() {
                self.identities.renew().await?;
            }
        }
    }

    /// Returns the voters that have lost their Raft logs, including this one, if they are a majority.
    fn lost_majority(&self, reports: &[VoterReport]) -> Option<Vec<NodeId>> {
        initial_state(reports.iter().map(|it| &it.status)).lost_end?;
        let had_log = |id: &NodeId| {
            let tables = reports.iter().map(|it| &it.identities);
            // An identity without a directory proves no log: a recovery registers former voters that way.
            tables.filter_map(|it| it.table.get(id)).any(|it| !it.directory.is_nil())
        };
        let without_log = reports.iter().filter(|it| it.status.has_no_log());
        let lost: BTreeSet<NodeId> =
            without_log.map(|it| it.id).chain([self.node.id]).filter(had_log).collect();
        let is_majority = self.membership.voter_set().is_majority(|id| lost.contains(&id));
        is_majority.then(|| Vec::from_iter(lost))
    }

    /// Waits until all new voters run, after `controller.quorum.voters` has added them to a quorum of one. Fails if one of them has
    /// metadata that it would lose.
    pub(super) async fn expand(&self, log: &RaftLog) -> Result<(), Error> {
        let own = VoterStatus {
            has_opened_log: true,
            term: log.vote().map_or(0, |vote| vote.leader_id.term),
            last_log_id: log.last(),
            ..VoterStatus::default()
        };
        info!(
            "this node was the only controller. It goes on when all nodes of controller.quorum.voters run"
        );
        self.node.set_state(NodeState::Expanding(own.clone()));
        for id in self.membership.others() {
            let (cluster_id, status) = self.poll_new_voter(id).await;
            if self.is_foreign(&cluster_id) || !rules::can_join(&status, &own) {
                return Err(Error::Setup(format!(
                    "node {id}, at {}, has metadata of the cluster {cluster_id}, and this node has its own, of the cluster {}. Two \
                     clusters cannot be merged. Keep the directories of both: a node that joins needs new ones in log.dirs, and \
                     its records stay behind in the old ones. Nothing has been changed",
                    self.membership.address_of(id).unwrap_or_default(),
                    self.node.cluster_id()
                )));
            }
        }
        info!("the other controllers have joined, and get the metadata from this one");
        Ok(())
    }

    /// Returns the voter's cluster id, and its status unless that is another cluster.
    async fn poll_new_voter(&self, id: NodeId) -> (String, VoterStatus) {
        let mut logged_at = Instant::now();
        loop {
            if let Ok(QuorumResponse { header, body }) = self.request_status(id).await {
                let status = body.into_status().filter(|it| it.has_opened_log);
                if status.is_some() || self.is_foreign(&header.cluster_id) {
                    return (header.cluster_id, status.unwrap_or_default());
                }
            }
            if WARNING_INTERVAL <= logged_at.elapsed() {
                info!("waiting for the controller {id}");
                logged_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls all other voters until the status of each `is_ready`.
    async fn poll_all(
        &self,
        is_ready: fn(&VoterStatus) -> bool,
    ) -> Result<Vec<VoterReport>, VotersChanged> {
        let mut missing: BTreeSet<NodeId> = self.membership.others().into_iter().collect();
        let mut polls: JoinSet<_> =
            missing.iter().map(|id| self.clone().poll(*id, is_ready)).collect();
        let mut reports: Vec<VoterReport> = Vec::new();
        loop {
            let waiting = |missing| {
                format!(
                    "waiting for the voters {missing:?}: a controller without metadata starts when all others have responded"
                )
            };
            match timeout(WARNING_INTERVAL, polls.join_next()).await {
                Ok(Some(Ok(report))) => {
                    let report = report?;
                    missing.remove(&report.id);
                    reports.push(report);
                }
                Ok(Some(Err(panicked))) => std::panic::resume_unwind(panicked.into_panic()),
                Ok(None) => return Ok(reports),
                Err(_) if reports.iter().any(|it| it.status.last_log_id.is_some()) => {
                    warn!("{}. {RECOVERY_ADVICE}", waiting(&missing));
                }
                Err(_) => info!("{}", waiting(&missing)),
            }
        }
    }

    async fn poll(
        self,
        id: NodeId,
        is_ready: fn(&VoterStatus) -> bool,
    ) -> Result<VoterReport, VotersChanged> {
        let mut first_response_at = None;
        loop {
            if let Ok(QuorumResponse { header, body }) = self.request_status(id).await
                && let Some(status) = body.into_status().filter(is_ready)
            {
                let cluster_id = header.cluster_id;
                let identities = header.identities;
                if status.last_log_id.is_some() {
                    self.check_voters_unchanged(id, &cluster_id).await?;
                }
                // A follower sends requests only to its leader, so for a follower it is the leader that must have contacted this node.
                if self.peers.has_sent_request(status.leader.unwrap_or(id), &cluster_id) {
                    return Ok(VoterReport { id, cluster_id, status, identities });
                }
                if ONE_SIDED_TIMEOUT <= first_response_at.get_or_insert_with(Instant::now).elapsed()
                {
                    self.warn_of_one_sided(id);
                }
            }
            // The voter refuses this identity for good, so the round must end for another one to be chosen.
            if self.identities.is_replaced() {
                return Ok(VoterReport {
                    id,
                    cluster_id: self.node.cluster_id().to_owned(),
                    status: VoterStatus::default(),
                    identities: self.identities.current(),
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if voter `id` reports other voters than the configured ones. The responses of the configured voters then prove nothing.
    async fn check_voters_unchanged(
        &self,
        id: NodeId,
        cluster_id: &str,
    ) -> Result<(), VotersChanged> {
        loop {
            match self.client.describe(id, false).await.map(|it| it.state) {
                Ok(ReportedState::Member { voters: Some(voters), .. })
                    if !voters.iter().eq(&self.membership.voter_set().ids()) =>
                {
                    let cluster_id = cluster_id.to_owned();
                    return Err(VotersChanged { cluster_id, voters });
                }
                Err(_) => sleep(POLL_INTERVAL).await,
                Ok(_) => return Ok(()),
            }
        }
    }

    async fn request_status(&self, id: NodeId) -> io::Result<QuorumResponse> {
        self.client.send(id, RequestBody::Status, self.node.timeouts().election).await
    }

    fn is_foreign(&self, cluster_id: &str) -> bool {
        !cluster_id.is_empty() && cluster_id != self.node.cluster_id()
    }

    fn warn_of_one_sided(&self, id: NodeId) {
        let why = format!(
            "the controller {id} at {} responds to this node, but never sends it a request: its controller.quorum.voters has another \
             address for node {}, and it may belong to another cluster",
            self.membership.address_of(id).unwrap_or_default(),
            self.node.id
        );
        if self.node.is_new_warning(&why) {
            warn!("{why}");
        }
    }
}

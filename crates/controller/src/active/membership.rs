//! Requests that change the voter set (KIP-853), and their checks.
//!
//! One change runs at a time. The errors are Apache Kafka's, with two differences:
//!
//! - A removal is refused if no majority of the remaining voters responds.
//! - The active controller does not remove itself. It resigns, and its successor removes it. Otherwise a crash during the change could
//!   leave the newest log on a node that can no longer be elected.

use std::{collections::BTreeMap, io, time::Duration};

use cluster::METADATA_VERSION;
use network::task;
use protocol::records::control::{KRaftVersionFeature, VoterEndpoint, VoterNode};
use storage::properties::encode_uuid;
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    task::JoinSet,
    time::Instant,
};
use tracing::info;
use uuid::Uuid;

use super::{
    Controller,
    proposer::{ProposerMessage, VoterChange},
};
use crate::{
    active::voter_records::{SINCE, SUPPORTED},
    blocking::blocking,
    decisions::features::{FeatureUpdate, KRAFT_VERSION, UpgradeType},
    error::{ChangeRefusal, Error, ProposalResult, RefusalCause},
    metadata::split_address,
    quorum::{
        membership::voter_set::address_of,
        network::message::{NodeDescription, ReportedState, VOTERS_MAX},
    },
};

/// The pause between two checks of a node that is catching up.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A node to add as a voter, or the new details of a voter.
#[derive(Debug, Clone, PartialEq)]
pub struct NewVoter {
    pub id: i32,
    pub directory: Uuid,
    /// The node's endpoints. One must have the name of the active controller's first listener.
    pub endpoints: Vec<VoterEndpoint>,
    /// The lowest and the highest `kraft.version` that it supports.
    pub kraft_versions: (i16, i16),
}

/// A voter, as the active controller sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct VoterState {
    pub id: i32,
    /// The end offset of its metadata log, or -1 if unknown.
    pub end_offset: i64,
    /// The time since its last response. It is zero for the leader.
    pub since_response: Option<Duration>,
    /// The time since it was last caught up. It is zero for the leader.
    pub caught_up: Option<Duration>,
    /// The id of its metadata directory, which is nil at `kraft.version` 0.
    pub directory: Uuid,
    pub endpoints: Vec<VoterEndpoint>,
}

impl Eq for VoterState {}

/// The reason why a change of the voter set is not made.
enum VoterChangeError {
    Refused(ChangeRefusal),
    Failed(Error),
}

impl Controller {
    /// Adds a voter. The node must be running as an observer. It is refused with [`RefusalCause::RequestTimedOut`] unless it catches up
    /// within `timeout`.
    pub async fn add_voter(&self, voter: NewVoter, timeout: Duration) -> ProposalResult {
        let this = self.clone();
        let deadline = Instant::now() + timeout;
        run_to_completion(async move { this.add(voter.into(), deadline).await }).await
    }

    /// Removes a voter. If that is the active controller, it only resigns and fails with [`Error::NotController`]. The caller must then
    /// repeat the request at the successor.
    pub async fn remove_voter(&self, id: i32, directory: Uuid) -> ProposalResult {
        let this = self.clone();
        run_to_completion(async move { this.remove(id, directory).await }).await
    }

    /// Records a voter's endpoints. Its directory id may change only if the voter has rejoined with that directory by itself.
    pub async fn update_voter(&self, voter: NewVoter) -> ProposalResult {
        let this = self.clone();
        run_to_completion(async move { this.update(voter.into()).await }).await
    }

    /// Sets `kraft.version`, which is a control record and not a FeatureLevelRecord.
    pub(super) async fn update_kraft_version(
        &self,
        update: FeatureUpdate,
        validate_only: bool,
    ) -> ProposalResult {
        let this = self.clone();
        run_to_completion(async move { this.upgrade(&update, validate_only).await }).await
    }

    /// The replication progress of each voter. It is meaningful only on the active controller.
    pub async fn voter_states(&self) -> Result<Vec<VoterState>, Error> {
        let this = self.clone();
        blocking(move || this.voters().ids().map(|id| this.voter_state(id)).collect()).await
    }

    fn voter_state(&self, id: i32) -> Result<VoterState, Error> {
        let voters = self.voters();
        let image = self.image();
        let configured = || {
            let voter_set = voters.membership.voter_set();
            let (host, port) = split_address(voter_set.addresses.get(&id)?)?;
            let name = voters.node.settings.listener.clone()?;
            Some(vec![VoterEndpoint { name, host: host.to_owned(), port }])
        };
        let recorded = image.voter(id);
        let mut state = VoterState {
            id,
            end_offset: image.offset + 1,
            since_response: Some(Duration::ZERO),
            caught_up: Some(Duration::ZERO),
            directory: recorded.map_or(Uuid::nil(), |it| it.voter_directory_id),
            endpoints: recorded
                .map(|it| it.endpoints.clone())
                .or_else(configured)
                .unwrap_or_default(),
        };
        if id != self.shared.node_id {
            let progress = voters.peers.progress(id);
            // The lag is counted in offsets of the metadata log, and not in Raft entries.
            let lag = match voters.node.member().filter(|_| progress.matched.is_some()) {
                Some(member) => member.log.span(progress.matched, member.last_applied())?,
                None => None,
            };
            state.end_offset = lag.map_or(-1, |lag| state.end_offset - lag);
            state.since_response = progress.acknowledged_at.map(|at| at.elapsed());
            state.caught_up = progress.caught_up_at.map(|at| at.elapsed());
        }
        Ok(state)
    }

    async fn add(&self, node: VoterNode, deadline: Instant) -> Result<(), VoterChangeError> {
        let _changing = self.begin_change()?;
        let voters = self.voters();
        let id = node.voter_id;
        self.check_kraft_version("add")?;
        let address = self.address_of(&node)?;
        let ids = voters.membership.voter_set().ids();
        if ids.contains(&id) {
            let why = format!(
                "The voter id {id} is already part of the set of voters {ids:?}. For a new disk, remove that voter first."
            );
            return refuse(RefusalCause::DuplicateVoter, why);
        }
        if VOTERS_MAX <= ids.len() {
            let why = format!("A quorum has at most {VOTERS_MAX} voters.");
            return refuse(RefusalCause::InvalidRequest, why);
        }
        voters.membership.forget(id);
        voters.peers.set_address(id, &address);
        let added = match check_observer(&node, &address, voters.client.describe(id, false).await) {
            Ok(()) => self.add_and_promote(node, deadline).await,
            refused => refused,
        };
        voters.membership.forget(id);
        added
    }

    async fn add_and_promote(
        &self,
        node: VoterNode,
        deadline: Instant,
    ) -> Result<(), VoterChangeError> {
        let id = node.voter_id;
        let directory = node.voter_directory_id;
        self.change(VoterChange::AddLearner(node.clone())).await?;
        loop {
            let has_caught_up = self.voters().peers.progress(id).caught_up_at.is_some();
            // The directory is checked again, because the node may have restarted on another disk. Its Raft log is registered now, so that
            // the entries that promote the node tell the other voters that log's identity.
            if has_caught_up
                && self.has_raft_log_in(id, directory).await
                && self.voters().identities.register_learner(id, directory).await?
            {
                break;
            }
            if !self.is_active() || deadline <= Instant::now() {
                self.change(VoterChange::RemoveLearners).await?;
                let why = format!(
                    "Node {id} has not caught up with the metadata log in time. The voters are unchanged: try again."
                );
                return refuse(RefusalCause::RequestTimedOut, why);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.change(VoterChange::Promote(node)).await?;
        info!(directory = encode_uuid(directory), "node {id} is added to the voters");
        Ok(())
    }

    /// Whether node `id` responds, runs on `directory`, and has a Raft log there.
    async fn has_raft_log_in(&self, id: i32, directory: Uuid) -> bool {
        let described = self.voters().client.describe(id, false).await;
        described.is_ok_and(|it| {
            it.directory == directory && matches!(it.state, ReportedState::Member { .. })
        })
    }

    async fn remove(&self, id: i32, directory: Uuid) -> Result<(), VoterChangeError> {
        let _changing = self.begin_change()?;
        self.check_kraft_version("remove")?;
        let image = self.image();
        let mut remaining = self.voters().membership.voter_set().ids();
        let known = image.voter(id).map(|it| it.voter_directory_id);
        if !remaining.remove(&id) || known != Some(directory) || remaining.is_empty() {
            let why = match known {
                None => "it is not a voter".to_owned(),
                Some(known) if known != directory => {
                    format!("the voter's directory id is {}", encode_uuid(known))
                }
                Some(_) => "it is the last voter".to_owned(),
            };
            let why = format!(
                "Cannot remove node {id} with directory id {} from the voters: {why}.",
                encode_uuid(directory)
            );
            return refuse(RefusalCause::VoterNotFound, why);
        }
        let responding = self.responding_voters().await;
        let down: Vec<i32> = remaining
            .iter()
            .copied()
            .filter(|id| responding.iter().all(|it| it.voter_id != *id))
            .collect();
        if remaining.len() <= 2 * down.len() {
            let why = format!(
                "Without node {id}, no majority of the voters {remaining:?} would run, because {down:?} do not respond. Start them, or \
                 remove them first. Nothing has been changed."
            );
            return refuse(RefusalCause::InvalidRequest, why);
        }
        if id == self.shared.node_id {
            info!("this controller resigns, so that its successor can remove it from the voters");
            self.voters().election.resign().await;
            // Wait until this controller is inactive. Until then the local broker would take it for the active one.
            let _ = tokio::time::timeout(
                self.voters().node.timeouts().election,
                self.active().wait_for(Option::is_none),
            )
            .await;
            return Err(Error::NotController { leader: None }.into());
        }
        self.change(VoterChange::Remove(id)).await?;
        info!("node {id} is removed from the voters");
        if responding.iter().any(|it| it.voter_id == id) {
            // Wait until the node has received its removal. Otherwise it and its broker would wait for a silent leader before fetching.
            let _ =
                tokio::time::timeout(self.voters().node.timeouts().fetch, self.replicated_to(id))
                    .await;
        }
        // If this fails, the next leader removes the learner.
        let _ = self.change(VoterChange::RemoveLearners).await;
        Ok(())
    }

    /// Returns when node `id` has all entries that are in the Raft log now, or this controller is no longer active.
    async fn replicated_to(&self, id: i32) {
        let last = self.voters().node.member().and_then(|it| it.log.last());
        while self.is_active() && self.voters().peers.progress(id).matched < last {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn update(&self, node: VoterNode) -> Result<(), VoterChangeError> {
        let _changing = self.begin_change()?;
        let image = self.image();
        let id = node.voter_id;
        self.address_of(&node)?;
        let range = &node.k_raft_version_feature;
        let level = image.kraft_version();
        if !(range.min_supported_version..=range.max_supported_version).contains(&level) {
            let why = format!("Node {id} does not support kraft.version {level}.");
            return refuse(RefusalCause::InvalidRequest, why);
        }
        let known = image.voter(id).map_or(Uuid::nil(), |it| it.voter_directory_id);
        let is_voter = self.voters().membership.voter_set().is_voter(id)
            && (known.is_nil()
                || known == node.voter_directory_id
                || self.has_raft_log_in(id, node.voter_directory_id).await);
        if !is_voter {
            let why = format!("Node {id} with this directory id is not a voter.");
            return refuse(RefusalCause::VoterNotFound, why);
        }
        if level == 0 || image.voter(id) == Some(&node) {
            Ok(())
        } else {
            Ok(self.change(VoterChange::Update(node)).await?)
        }
    }

    async fn upgrade(
        &self,
        update: &FeatureUpdate,
        validate_only: bool,
    ) -> Result<(), VoterChangeError> {
        let _changing = self.begin_change()?;
        let image = self.image();
        let level = update.level;
        let invalid = |why: &str| {
            let why = format!("Invalid update version {level} for feature {KRAFT_VERSION}. {why}");
            refuse(RefusalCause::InvalidUpdateVersion, why)
        };
        let lacks_it = |features: &BTreeMap<String, (i16, i16)>| {
            features.get(KRAFT_VERSION).is_none_or(|(_, max)| *max < level)
        };
        if !(SUPPORTED.min_supported_version..=SUPPORTED.max_supported_version).contains(&level) {
            return invalid("This controller only supports versions 0-1");
        } else if level == image.kraft_version() {
            return Ok(());
        } else if level < image.kraft_version() || update.direction != UpgradeType::Upgrade {
            return invalid("Can't downgrade the version of this feature.");
        } else if image.feature(METADATA_VERSION) < SINCE {
            return invalid("It depends on metadata.version=21 (3.9-IV0).");
        } else if let Some(broker) = image.brokers.values().find(|it| lacks_it(&it.features)) {
            return invalid(&format!("Broker {} does not support this feature.", broker.id));
        } else if image
            .controllers
            .get(&self.shared.node_id)
            .is_none_or(|it| it.end_points.is_empty())
        {
            return invalid("This controller has no listener (controller.listener.names).");
        }
        let responding = self.responding_voters().await;
        if let Some(id) =
            self.voters().ids().find(|id| responding.iter().all(|it| it.voter_id != *id))
        {
            return invalid(&format!(
                "The directory id of the voter {id} is not known: all voters must run sordini, and respond."
            ));
        }
        if !validate_only {
            self.change(VoterChange::Upgrade(responding)).await?;
            info!("kraft.version is 1: voters can be added and removed");
        }
        Ok(())
    }

    fn begin_change(&self) -> Result<OwnedSemaphorePermit, VoterChangeError> {
        if !self.is_active() {
            return Err(Error::NotController { leader: self.leader().borrow().id }.into());
        }
        match self.shared.changing.clone().try_acquire_owned() {
            Ok(changing) => Ok(changing),
            Err(_) => refuse(
                RefusalCause::RequestTimedOut,
                "Request timed out waiting for leader to handle previous voter change request"
                    .to_owned(),
            ),
        }
    }

    fn check_kraft_version(&self, verb: &str) -> Result<(), VoterChangeError> {
        if 0 < self.image().kraft_version() {
            return Ok(());
        }
        let why = format!(
            "Cluster doesn't support {verb} voter because the kraft.version feature is 0. Raise it first: features upgrade --feature \
             kraft.version=1"
        );
        refuse(RefusalCause::UnsupportedVersion, why)
    }

    fn address_of(&self, node: &VoterNode) -> Result<String, VoterChangeError> {
        let settings = &self.voters().node.settings;
        match address_of(node, settings) {
            Some(address) if 0 <= node.voter_id && !node.voter_directory_id.is_nil() => Ok(address),
            _ => {
                let listener = settings.listener.as_deref().unwrap_or_default();
                let why = format!(
                    "A voter needs an id, a directory id, and an endpoint of the listener {listener}."
                );
                refuse(RefusalCause::InvalidRequest, why)
            }
        }
    }

    /// Returns the voters that take part in Raft now, with their directory ids but without endpoints.
    async fn responding_voters(&self) -> Vec<VoterNode> {
        let node = |voter_id, voter_directory_id| VoterNode {
            voter_id,
            voter_directory_id,
            endpoints: Vec::new(),
            k_raft_version_feature: SUPPORTED,
        };
        let describe = |id| {
            let voters = self.voters().clone();
            async move { (id, voters.client.describe(id, false).await) }
        };
        let described: JoinSet<_> =
            self.voters().membership.others().into_iter().map(describe).collect();
        let mut responding = vec![node(self.shared.node_id, self.voters().node.directory_id())];
        for (id, described) in described.join_all().await {
            if let Ok(NodeDescription { directory, state: ReportedState::Member { .. } }) =
                described
            {
                responding.push(node(id, directory));
            }
        }
        responding
    }

    async fn change(&self, change: VoterChange) -> Result<(), Error> {
        let (sender, changed) = oneshot::channel();
        self.enqueue(ProposerMessage::Change(change, sender)).await?;
        changed.await.unwrap_or(Err(Error::Stopped))
    }
}

/// Checks that the process at `address` is the node to add, and is ready to be added.
fn check_observer(
    node: &VoterNode,
    address: &str,
    described: io::Result<NodeDescription>,
) -> Result<(), VoterChangeError> {
    let id = node.voter_id;
    let (reason, why) = match described {
        Err(err) => (
            RefusalCause::RequestTimedOut,
            format!(
                "Node {id} cannot be reached at {address}: {err}. Start it as an observer first"
            ),
        ),
        Ok(it)
            if matches!(it.state, ReportedState::Unavailable | ReportedState::Waiting { .. }) =>
        {
            (
                RefusalCause::RequestTimedOut,
                format!(
                    "Node {id} at {address} is not an observer yet. It needs controller.quorum.bootstrap.servers, and no \
                     controller.quorum.voters"
                ),
            )
        }
        Ok(it) if it.directory != node.voter_directory_id => (
            RefusalCause::InvalidRequest,
            format!(
                "Node {id} at {address} has the directory id {}, and not {}",
                encode_uuid(it.directory),
                encode_uuid(node.voter_directory_id)
            ),
        ),
        Ok(_) => return Ok(()),
    };
    refuse(reason, format!("{why}. Nothing has been changed."))
}

/// Runs a change to completion, even if the caller gives up.
async fn run_to_completion(
    change: impl Future<Output = Result<(), VoterChangeError>> + Send + 'static,
) -> ProposalResult {
    match task::spawn(change).await.map_err(|_| Error::Stopped)? {
        Ok(()) => Ok(Ok(())),
        Err(VoterChangeError::Refused(refusal)) => Ok(Err(refusal)),
        Err(VoterChangeError::Failed(err)) => Err(err),
    }
}

fn refuse<T>(reason: RefusalCause, why: String) -> Result<T, VoterChangeError> {
    Err(VoterChangeError::Refused(ChangeRefusal::new(reason, why)))
}

impl From<Error> for VoterChangeError {
    fn from(err: Error) -> VoterChangeError {
        VoterChangeError::Failed(err)
    }
}

impl From<NewVoter> for VoterNode {
    fn from(voter: NewVoter) -> VoterNode {
        VoterNode {
            voter_id: voter.id,
            voter_directory_id: voter.directory,
            endpoints: voter.endpoints,
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: voter.kraft_versions.0,
                max_supported_version: voter.kraft_versions.1,
            },
        }
    }
}

//! This node's part in the quorum. [`QuorumHandle`] builds the components, and moves the node through its [states](NodeState).

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use network::{stream::ConnectionSecurity, task};
use protocol::program::Part;
use tokio::sync::watch;

use super::{
    bootstrap::VoterBootstrap,
    election::{RaftElection, campaign::CampaignTask, diagnosis, heartbeats::HeartbeatTask},
    identity::store::IdentityStore,
    log::RaftLog,
    membership::MembershipState,
    migration::inherited::InheritedQuorum,
    network::{
        client::QuorumClient, message::MalformedRpc, peers::QuorumPeers, server::QuorumServer,
    },
    node::{
        LocalNode, NodeState, QuorumLeader, QuorumSettings, RaftMember, RaftTimeouts, WaitingVoter,
    },
    observer::QuorumObserver,
    snapshot::SnapshotTransfer,
    types::{Membership, Raft},
};
use crate::{
    error::Error,
    metadata::{ImageChannel, log::MetadataLog},
};

/// A handle on the quorum, as this node sees it. Clones share their state.
///
/// Each component owns its state, and uses only those that are listed before it.
#[derive(Clone)]
pub struct QuorumHandle {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) peers: Arc<QuorumPeers>,
    pub(crate) membership: Arc<MembershipState>,
    pub(crate) identities: Arc<IdentityStore>,
    pub(crate) client: Arc<QuorumClient>,
    pub(crate) election: Arc<RaftElection>,
    pub(crate) observer: Arc<QuorumObserver>,
    pub(super) bootstrap: Arc<VoterBootstrap>,
    pub(super) server: Arc<QuorumServer>,
}

impl QuorumHandle {
    /// Creates a static quorum. `addresses` has the `host:port` of all voters, including this node. `security` is for the connections to
    /// them.
    pub fn new(
        node_id: i32,
        cluster_id: Option<String>,
        addresses: BTreeMap<i32, String>,
        timeouts: RaftTimeouts,
        security: &ConnectionSecurity,
    ) -> Result<Self, Error> {
        let settings = QuorumSettings {
            node_id,
            cluster_id,
            voters: addresses,
            timeouts,
            ..QuorumSettings::default()
        };
        Self::with(settings, security)
    }

    /// Creates a static or a dynamic quorum. Fails if the settings name voters without this node, or more than 99.
    pub fn with(settings: QuorumSettings, security: &ConnectionSecurity) -> Result<Self, Error> {
        let node = Arc::new(LocalNode::new(settings, security.clone()));
        let peers = Arc::new(QuorumPeers::new(&node));
        let membership = Arc::new(MembershipState::new(&node, &peers)?);
        let identities = Arc::new(IdentityStore::new(&node, &peers, &membership));
        let client = Arc::new(QuorumClient {
            node: node.clone(),
            peers: peers.clone(),
            membership: membership.clone(),
            identities: identities.clone(),
        });
        let election = Arc::new(RaftElection::new(&client));
        let observer = Arc::new(QuorumObserver::new(&node, &membership, &election));
        let bootstrap = VoterBootstrap {
            node: node.clone(),
            peers: peers.clone(),
            membership: membership.clone(),
            identities: identities.clone(),
            client: client.clone(),
        };
        let server = QuorumServer {
            node: node.clone(),
            peers: peers.clone(),
            membership: membership.clone(),
            identities: identities.clone(),
            election: election.clone(),
            observer: observer.clone(),
        };
        Ok(Self {
            bootstrap: Arc::new(bootstrap),
            server: Arc::new(server),
            node,
            peers,
            membership,
            identities,
            client,
            election,
            observer,
        })
    }

    /// Makes this voter probe a leader whose heartbeat is overdue. An election then starts after about a second without a response,
    /// instead of after [`RaftTimeouts::fetch`]. Call it before the controller starts.
    pub fn probe_overdue_leaders(&self) {
        self.election.enable_probes();
    }

    /// Returns the cluster id of the voters. If none of them has one, the voter with the lowest node id chooses its `new`.
    pub async fn agree_on_cluster_id(&self, new: String) -> Result<String, Error> {
        self.bootstrap.agree_on_cluster_id(&new).await
    }

    /// Returns the response to a frame with one of the [`KEYS`](super::network::KEYS). After an error the caller closes the connection.
    pub async fn handle(&self, frame: Bytes) -> Result<Bytes, MalformedRpc> {
        self.server.handle(frame).await
    }

    /// Takes the beginning of a frame that is still arriving. If it is the leader's, it counts as a heartbeat.
    pub fn receive_part(&self, part: &[u8]) {
        self.server.handle_partial_frame(part);
    }

    /// Reaches these nodes at `host:port` in place of their recorded addresses, until the next call. It adds no node to the quorum.
    pub fn override_addresses(&self, addresses: BTreeMap<i32, String>) {
        self.membership.override_addresses(addresses);
    }

    /// Whether the quorum has other nodes than this one. Once the controller runs, this changes only to `true`.
    pub fn are_several(&self) -> bool {
        self.membership.has_peers()
    }

    /// Returns when [`Self::are_several`] holds.
    pub async fn have_become_several(&self) {
        self.membership.wait_for_peers().await;
    }

    /// The ids of the voters, ascending.
    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.membership.voter_set().ids().into_iter()
    }

    /// This node's role in the quorum.
    pub fn part(&self) -> Part {
        match self.node.state() {
            NodeState::Waiting(_) => Part::Waiting,
            _ if self.election.is_superseded() => Part::Superseded,
            _ if self.identities.has_vote() => Part::Voter,
            _ => Part::Observer,
        }
    }

    /// The leader that this node knows of.
    pub(crate) fn watch_leader(&self) -> watch::Receiver<QuorumLeader> {
        self.node.watch_leader()
    }

    /// Returns when this node has stopped taking part. The caller then closes the other voters' connections, so that they notice at once.
    pub async fn left(&self) {
        self.node.stopped().await;
    }

    /// Notes whether the metadata directory hangs. While it does, this voter does not lead, and refuses the requests of the others.
    pub fn set_disk_hung(&self, is_hung: bool) {
        self.node.set_disk_hung(is_hung);
    }

    /// Whether nothing can be committed without this node knowing. That holds for one of two voters, unless it has accepted an entry
    /// and has not learned of its commit.
    pub fn knows_all_decisions(&self) -> bool {
        let own = self.node.id;
        let voter_set = self.membership.voter_set();
        let is_needed = self.identities.has_vote() && !voter_set.is_majority(|id| id != own);
        let member = self.node.member().filter(|_| is_needed && !self.node.is_disk_hung());
        member.is_some_and(|it| it.elected() == Some(own) || it.log.last() <= it.last_applied())
    }

    /// Makes this node follow the leader by Fetch until the takeover. It has Apache Kafka's log, and no Raft log.
    pub(super) fn become_waiting(
        &self,
        inherited: Arc<InheritedQuorum>,
        metadata: Arc<MetadataLog>,
    ) {
        let snapshots = Arc::new(SnapshotTransfer::new(metadata));
        self.node.set_state(NodeState::Waiting(WaitingVoter { inherited, snapshots }));
        self.observer.set_enabled(true);
    }

    /// Makes this node an observer, which has no vote and follows the leader by Fetch.
    pub(super) fn become_observer(&self) {
        self.membership.init(&Membership::default());
        self.node.set_state(NodeState::Observer);
        self.observer.set_enabled(true);
    }

    /// Notes that Raft has started, and starts the tasks of a quorum of several voters.
    pub(super) fn become_member(
        &self,
        raft: Raft,
        log: RaftLog,
        metadata: Arc<MetadataLog>,
        images: Arc<ImageChannel>,
    ) {
        let member =
            RaftMember { raft, log, images, snapshots: Arc::new(SnapshotTransfer::new(metadata)) };
        self.node.set_state(NodeState::Member(member.clone()));
        self.membership.refresh();
        if self.are_several() {
            self.start_tasks(member)
        } else {
            _ = self.node.set_leader(Some(self.node.id), member.term())
        }
    }

    /// Notes that a quorum of one is about to get another node, or that this node is being added to a quorum.
    pub(crate) fn become_several(&self) {
        if !self.membership.note_peers()
            && let Some(member) = self.node.member()
        {
            self.start_tasks(member);
        }
    }

    fn start_tasks(&self, member: RaftMember) {
        let campaign = CampaignTask::new(&self.election, &self.observer, member.clone());
        let voters = self.clone();
        task::spawn(async move {
            tokio::select! {
                () = HeartbeatTask::new(&voters.election, member.clone()).run() => (),
                () = diagnosis::run(&voters.election, &voters.observer, &member) => (),
                () = voters.membership.follow(&member) => (),
                // The task ends when this node leaves, because the Raft log cannot be opened again until `member` is dropped.
                () = voters.left() => (),
            }
        });
        task::spawn(campaign.run());
    }
}

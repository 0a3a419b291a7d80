//! The local node: its settings, its identity, and the stage that it has reached in the quorum.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use network::stream::ConnectionSecurity;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use protocol::records::control::VoterNode;
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    log::RaftLog,
    migration::inherited::InheritedQuorum,
    network::message::VoterStatus,
    snapshot::SnapshotTransfer,
    types::{LogId, NO_VOTE, NodeId, Raft, Vote},
};
use crate::{
    error::Error,
    metadata::{ImageChannel, QuorumMonitor},
};

/// The largest number of different warnings that are logged. Peers choose the text of some, so there must be a limit.
const WARNINGS_MAX: usize = 100;

/// The settings by which a controller finds its quorum.
#[derive(Debug, Clone, Default)]
pub struct QuorumSettings {
    pub node_id: i32,
    /// The cluster id, or `None` until the node has learned it from the other controllers.
    pub cluster_id: Option<String>,
    /// The `host:port` of each voter in `controller.quorum.voters`. If there are any, this node is among them.
    pub voters: BTreeMap<i32, String>,
    /// The initial controllers of a dynamic quorum. Without these and `voters`, a node that has no metadata is an observer.
    pub initial: Vec<VoterNode>,
    /// The addresses at which an observer looks for the leader (`controller.quorum.bootstrap.servers`).
    pub bootstrap_servers: Vec<String>,
    /// The first of `controller.listener.names`. Without one, the first endpoint of each voter is used.
    pub listener: Option<String>,
    /// Whether an observer adds itself to the voters (`controller.quorum.auto.join.enable`).
    pub auto_join: bool,
    pub timeouts: RaftTimeouts,
}

#[derive(Debug, Clone, Copy)]
pub struct RaftTimeouts {
    /// The time that an election may take before the next one starts (`controller.quorum.election.timeout.ms`).
    pub election: Duration,
    /// The time for which a leader may be silent before an election starts (`controller.quorum.fetch.timeout.ms`).
    pub fetch: Duration,
    /// The longest pause after a failed election (`controller.quorum.election.backoff.max.ms`).
    pub backoff_max: Duration,
}

/// The leader of the quorum. Its epoch is Raft's term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuorumLeader {
    pub id: Option<i32>,
    pub epoch: i32,
}

/// The state of this node that all components of the quorum share.
pub(crate) struct LocalNode {
    pub(crate) id: NodeId,
    pub(crate) settings: QuorumSettings,
    /// The TLS and SASL settings for connections to other controllers.
    pub(crate) security: ConnectionSecurity,
    pub(crate) monitor: QuorumMonitor,
    cluster_id: OnceLock<String>,
    directory_id: OnceLock<Uuid>,
    /// Whether the metadata directory hangs. A thread may then be stuck with the lock of the Raft log.
    is_disk_hung: AtomicBool,
    state: Mutex<NodeState>,
    leader: watch::Sender<QuorumLeader>,
    has_stopped: watch::Sender<bool>,
    warnings: Mutex<BTreeSet<String>>,
}

/// The stage that this node has reached in the quorum. It decides which requests of other controllers the node serves.
#[derive(Clone)]
pub(super) enum NodeState {
    /// The node has not opened its directory yet.
    Starting,
    /// The node is a configured voter without a log.
    Bootstrapping,
    /// The node has no log and no vote.
    Observer,
    /// The node was the only voter, and waits for the newly configured ones.
    Expanding(VoterStatus),
    /// The node has Apache Kafka's log, and waits for a takeover.
    Waiting(WaitingVoter),
    /// Raft runs, as a voter or a learner.
    Member(RaftMember),
    Stopped,
}

/// The resources of a node that waits for the takeover from Apache Kafka.
#[derive(Clone)]
pub(super) struct WaitingVoter {
    pub(super) inherited: Arc<InheritedQuorum>,
    pub(super) snapshots: Arc<SnapshotTransfer>,
}

/// The resources of a node on which Raft runs.
#[derive(Clone)]
pub(crate) struct RaftMember {
    pub(super) raft: Raft,
    pub(super) images: Arc<ImageChannel>,
    pub(super) snapshots: Arc<SnapshotTransfer>,
    /// The Raft log. It is the last field, because a shutdown waits until it is dropped.
    pub(crate) log: RaftLog,
}

impl LocalNode {
    pub(super) fn new(settings: QuorumSettings, security: ConnectionSecurity) -> Self {
        Self {
            id: settings.node_id,
            cluster_id: (settings.cluster_id.clone()).map_or_else(OnceLock::new, OnceLock::from),
            settings,
            security,
            monitor: QuorumMonitor::default(),
            directory_id: OnceLock::new(),
            is_disk_hung: AtomicBool::new(false),
            state: Mutex::new(NodeState::Starting),
            leader: watch::Sender::default(),
            has_stopped: watch::Sender::default(),
            warnings: Mutex::default(),
        }
    }

    pub(crate) fn timeouts(&self) -> RaftTimeouts {
        self.settings.timeouts
    }

    /// Returns the cluster id. It is empty while it is not known, as on the wire.
    pub(super) fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    /// Sets the cluster id unless it is known, and returns the one that holds.
    pub(super) fn init_cluster_id(&self, id: &str) -> &str {
        self.cluster_id.get_or_init(|| id.to_owned())
    }

    /// The id of the metadata directory. It is zero until the controller starts.
    pub(crate) fn directory_id(&self) -> Uuid {
        self.directory_id.get().copied().unwrap_or_default()
    }

    /// Sets the ids from `meta.properties`. Fails if the quorum has another cluster id.
    pub(crate) fn identify(&self, cluster_id: &str, directory_id: Uuid) -> Result<(), Error> {
        self.directory_id.get_or_init(|| directory_id);
        match self.init_cluster_id(cluster_id) {
            known if known == cluster_id => Ok(()),
            known => Err(Error::Setup(format!(
                "the voters belong to the cluster {known}, and this node to {cluster_id}"
            ))),
        }
    }

    pub(super) fn is_disk_hung(&self) -> bool {
        self.is_disk_hung.load(Relaxed)
    }

    pub(super) fn set_disk_hung(&self, is_hung: bool) {
        self.is_disk_hung.store(is_hung, Relaxed);
    }

    pub(super) fn state(&self) -> NodeState {
        self.state.lock().clone()
    }

    pub(super) fn set_state(&self, state: NodeState) {
        *self.state.lock() = state;
    }

    /// Returns the running Raft with its log, or `None` if Raft does not run.
    pub(crate) fn member(&self) -> Option<RaftMember> {
        match &*self.state.lock() {
            NodeState::Member(member) => Some(member.clone()),
            _ => None,
        }
    }

    /// Returns the candidate that has this node's vote, according to the Raft log.
    pub(crate) fn voted_for(&self) -> Option<NodeId> {
        let vote = self.member()?.log.vote_unless(|| self.is_disk_hung());
        Some(vote?.leader_id.voted_for)
    }

    pub(super) fn watch_leader(&self) -> watch::Receiver<QuorumLeader> {
        self.leader.subscribe()
    }

    /// Publishes the leader, and returns whether the leader or the term has changed.
    pub(super) fn set_leader(&self, id: Option<NodeId>, term: u64) -> bool {
        let epoch = i32::try_from(term).unwrap_or(i32::MAX);
        let new = QuorumLeader { id, epoch };
        (self.leader).send_if_modified(|leader| std::mem::replace(leader, new) != new)
    }

    /// Makes the tasks that watch the leader check their conditions again.
    pub(super) fn wake_leader_watchers(&self) {
        self.leader.send_modify(|_| ());
    }

    /// Stops this node's part in the quorum. From now on it serves no request, and does not lead.
    pub(crate) fn stop(&self) {
        self.set_state(NodeState::Stopped);
        self.leader.send_modify(|leader| leader.id = None);
        self.has_stopped.send_replace(true);
    }

    pub(crate) fn has_stopped(&self) -> bool {
        *self.has_stopped.borrow()
    }

    pub(super) async fn stopped(&self) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.has_stopped.subscribe().wait_for(|it| *it).await;
    }

    /// Stops the controller with an error, if Raft runs.
    pub(crate) fn fail(&self, why: String) {
        if let Some(member) = self.member() {
            member.log.fail(why);
        }
    }

    /// Whether to log a warning that each retry would repeat.
    pub(super) fn is_new_warning(&self, text: &str) -> bool {
        let mut warnings = self.warnings.lock();
        warnings.len() < WARNINGS_MAX && warnings.insert(text.to_owned())
    }
}

impl RaftMember {
    pub(super) fn vote(&self) -> Vote {
        self.log.vote().unwrap_or(NO_VOTE)
    }

    /// Waits until the vote meets `condition`, and returns it. Returns `None` if Raft stops first.
    pub(super) async fn wait_for_vote(&self, condition: impl Fn(Vote) -> bool) -> Option<Vote> {
        let mut changes = self.raft.watch_vote_progress();
        loop {
            let vote = self.vote();
            if condition(vote) {
                return Some(vote);
            }
            changes.changed().await.ok()?;
        }
    }

    pub(super) fn term(&self) -> u64 {
        self.vote().leader_id.term
    }

    /// Returns the leader of the current term according to Raft's state. That leader may be gone.
    pub(super) fn elected(&self) -> Option<NodeId> {
        let vote = self.vote();
        vote.committed.then_some(vote.leader_id.voted_for)
    }

    pub(crate) fn last_applied(&self) -> Option<LogId> {
        self.raft.metrics().borrow_watched().last_applied
    }
}

impl Default for RaftTimeouts {
    fn default() -> Self {
        Self {
            election: Duration::from_secs(1),
            fetch: Duration::from_secs(2),
            backoff_max: Duration::from_secs(1),
        }
    }
}

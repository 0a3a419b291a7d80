//! The other nodes of the quorum: the connections to each, the program that it runs, and its replication progress.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use network::{
    peer::{self, Peer, wire::Wire},
    stream::Caller,
};
use parking_lot::Mutex;
use protocol::program::Program;
use tokio::time::Instant;
use tracing::info;

use super::message::{DecodedResponse, QuorumRequest, QuorumResponse, VERSIONS, common_version};
use crate::{
    metadata::QuorumMonitor,
    quorum::{
        identity::LogIdentity,
        node::LocalNode,
        types::{LogId, NodeId},
    },
};

/// The largest number of idle connections that are kept to each node.
const IDLE_MAX: usize = 4;

/// The largest number of cluster ids that are remembered for each node. More than two mean that several nodes are misconfigured.
const CLUSTER_IDS_MAX: usize = 8;

/// The time for which a node's program counts as known. A JVM needs longer to start.
const PROGRAM_TTL: Duration = Duration::from_secs(1);

pub(crate) struct QuorumPeers {
    node_id: NodeId,
    caller: Caller,
    nodes: Mutex<BTreeMap<NodeId, Arc<RemoteNode>>>,
    /// Addresses that take the place of the recorded ones.
    overrides: Mutex<BTreeMap<NodeId, String>>,
}

pub(crate) struct RemoteNode {
    /// The address as `host:port`.
    pub(crate) address: String,
    caller: Caller,
    idle: Mutex<Vec<PeerConnection>>,
    state: Mutex<RemoteState>,
}

#[derive(Default)]
struct RemoteState {
    /// The program at the address, and when it was seen.
    program: Option<(PeerProgram, Instant)>,
    /// The identity of the Raft log that has responded last.
    identity: Option<LogIdentity>,
    progress: PeerProgress,
    reachability: Reachability,
    /// The cluster ids of the requests that have come with this node's id. A misconfigured node of another cluster can have that id too.
    cluster_ids: Vec<String>,
}

/// The outcome of the requests to a node since its last response, in ascending order of what it tells an operator.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reachability {
    #[default]
    Responds,
    /// The node is down, or the network is.
    Unreachable,
    /// A process is at the address, but TLS or authentication fails, or it is not the expected node.
    Misconfigured,
}

#[derive(Clone, Copy)]
pub(super) enum PeerProgram {
    Sordini,
    Kafka,
}

/// A connection, with the message version that both sides support.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    wire: Wire,
    version: i16,
}

/// The progress of another node, as a candidate or a leader knows it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerProgress {
    /// The time of sending of the last request whose response accepted this node as the leader.
    pub(crate) acknowledged_at: Option<Instant>,
    /// The last entry that is known to be replicated there: Raft's `matchIndex`.
    pub(crate) matched: Option<LogId>,
    /// The time at which the node last had the leader's whole log.
    pub(crate) caught_up_at: Option<Instant>,
}

impl QuorumPeers {
    pub(crate) fn new(node: &LocalNode) -> Self {
        Self {
            node_id: node.id,
            caller: node.security.caller(&format!("sordini-controller-{}", node.id)),
            nodes: Mutex::default(),
            overrides: Mutex::default(),
        }
    }

    /// Sets a node's `host:port`. A new address discards all that is known of the node, and an empty one is ignored.
    pub(crate) fn set_address(&self, id: NodeId, address: &str) {
        let mut nodes = self.nodes.lock();
        let address = self.effective_address(id, address);
        let is_known = nodes.get(&id).is_some_and(|it| it.address == address);
        if !is_known && id != self.node_id && !address.is_empty() {
            let node = RemoteNode {
                address,
                caller: self.caller.clone(),
                idle: Mutex::default(),
                state: Mutex::default(),
            };
            nodes.insert(id, Arc::new(node));
        }
    }

    /// Returns the address at which node `id` is reached. That is its override if it has one, and otherwise the `recorded` address.
    pub(crate) fn effective_address(&self, id: NodeId, recorded: &str) -> String {
        let overridden = self.overrides.lock().get(&id).cloned();
        overridden.unwrap_or_else(|| recorded.to_owned())
    }

    /// Replaces the overrides, and returns whether they have changed. They apply from the next [`Self::set_address`].
    pub(crate) fn set_overrides(&self, overrides: BTreeMap<NodeId, String>) -> bool {
        let mut known = self.overrides.lock();
        std::mem::replace(&mut *known, overrides) != *known
    }

    pub(crate) fn remove(&self, id: NodeId) {
        self.nodes.lock().remove(&id);
    }

    pub(crate) fn get(&self, id: NodeId) -> io::Result<Arc<RemoteNode>> {
        let node = self.nodes.lock().get(&id).cloned();
        node.ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "its address is not known"))
    }

    pub(crate) fn progress(&self, id: NodeId) -> PeerProgress {
        self.read(id, |it| it.progress)
    }

    /// The identity of the Raft log that has last responded for node `id`.
    pub(crate) fn identity(&self, id: NodeId) -> Option<LogIdentity> {
        self.read(id, |it| it.identity)
    }

    pub(crate) fn is_kafka(&self, id: NodeId) -> bool {
        self.read(id, RemoteState::is_kafka)
    }

    /// Whether node `id` has sent this node a request with this cluster id. That proves that it has this node's address.
    pub(crate) fn has_sent_request(&self, id: NodeId, cluster_id: &str) -> bool {
        self.read(id, |it| it.cluster_ids.iter().any(|it| it == cluster_id))
    }

    pub(super) fn note_request(&self, sender: NodeId, cluster_id: &str) {
        let Ok(node) = self.get(sender) else { return };
        let mut state = node.state.lock();
        // The node no longer runs Apache Kafka, which sends none of the quorum's requests.
        if state.is_kafka() {
            state.program = None;
        }
        if !state.cluster_ids.iter().any(|it| it == cluster_id) {
            if state.cluster_ids.len() == CLUSTER_IDS_MAX {
                state.cluster_ids.remove(0);
            }
            state.cluster_ids.push(cluster_id.to_owned());
        }
    }

    fn read<T: Default>(&self, id: NodeId, read: impl FnOnce(&RemoteState) -> T) -> T {
        let node = self.get(id);
        node.map(|it| read(&it.state.lock())).unwrap_or_default()
    }
}

impl RemoteNode {
    /// Opens a connection for the quorum's RPCs. Fails with `InvalidData` if the node runs Apache Kafka.
    pub(crate) async fn connect(&self, timeout: Duration) -> io::Result<PeerConnection> {
        self.check_program(timeout).await?;
        let wire = Wire::connect(&self.address, &self.caller, timeout).await;
        Ok(PeerConnection {
            wire: wire.inspect_err(|_| self.set_program(None))?,
            version: *VERSIONS.end(),
        })
    }

    /// Opens a connection for Kafka's requests.
    pub(crate) async fn connect_as_kafka(&self, timeout: Duration) -> Result<Peer, peer::Error> {
        Peer::connect(&self.address, &self.caller, timeout).await
    }

    /// Returns an idle connection, or else a new one.
    pub(super) async fn take_connection(&self, timeout: Duration) -> io::Result<PeerConnection> {
        loop {
            let idle = self.idle.lock().pop();
            let Some(mut connection) = idle else {
                return self.connect(timeout).await;
            };
            if connection.is_usable() {
                return Ok(connection);
            }
        }
    }

    pub(super) fn return_connection(&self, connection: PeerConnection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
    }

    /// Notes that the node has accepted this one as the leader, in the response to a request that was sent at `sent_at`.
    pub(crate) fn note_acknowledgement(&self, sent_at: Instant) {
        self.update_progress(|it| it.acknowledged_at = it.acknowledged_at.max(Some(sent_at)));
    }

    pub(super) fn update_progress(&self, update: impl FnOnce(&mut PeerProgress)) {
        update(&mut self.state.lock().progress);
    }

    pub(super) fn set_identity(&self, identity: Option<LogIdentity>) {
        self.state.lock().identity = identity;
    }

    /// Notes which program the node runs. Pass `None` after a failed request: the process may have exited, and another program may follow
    /// it.
    pub(super) fn set_program(&self, program: Option<PeerProgram>) {
        self.state.lock().program = program.map(|it| (it, Instant::now()));
    }

    /// Notes the outcome of a request, and returns whether it is worth a log line. The restart of a misconfigured node is not.
    pub(super) fn note_reachability(&self, outcome: Reachability) -> bool {
        let known = &mut self.state.lock().reachability;
        let is_news = *known < outcome || outcome == Reachability::Responds && *known != outcome;
        if is_news {
            *known = outcome;
        }
        is_news
    }

    pub(super) fn is_kafka(&self) -> bool {
        self.state.lock().is_kafka()
    }

    /// Fails if Apache Kafka runs at the address, or nothing does. ApiVersions comes first, because Apache Kafka logs an error for each
    /// request with an unknown key.
    async fn check_program(&self, timeout: Duration) -> io::Result<()> {
        let is_kafka = || io::Error::new(io::ErrorKind::InvalidData, "it runs Apache Kafka");
        let before = self.state.lock().program;
        match before.filter(|(_, seen_at)| seen_at.elapsed() < PROGRAM_TTL) {
            Some((PeerProgram::Kafka, _)) => return Err(is_kafka()),
            Some(_) => return Ok(()),
            None => (),
        }
        let connected = self.connect_as_kafka(timeout).await;
        if (connected.as_ref()).is_ok_and(|it| Program::of(it.versions()) == Program::Kafka) {
            if !matches!(before, Some((PeerProgram::Kafka, _))) {
                info!("the controller at {} runs Apache Kafka", self.address);
            }
            self.set_program(Some(PeerProgram::Kafka));
            return Err(is_kafka());
        }
        self.set_program(None);
        match connected {
            Err(peer::Error::Connect { source, .. }) => Err(source),
            Err(peer::Error::Silent { .. }) => Err(io::ErrorKind::TimedOut.into()),
            // Any other outcome may be a starting sordini, which serves only the requests of other controllers.
            _ => Ok(()),
        }
    }
}

impl RemoteState {
    fn is_kafka(&self) -> bool {
        matches!(self.program, Some((PeerProgram::Kafka, _)))
    }
}

impl PeerConnection {
    pub(crate) fn is_usable(&mut self) -> bool {
        self.wire.is_usable()
    }

    pub(crate) async fn closed(&mut self) {
        self.wire.ended().await;
    }

    /// Sends a request in the newest version that both sides support.
    pub(super) async fn send(
        &mut self,
        request: &QuorumRequest,
        monitor: &QuorumMonitor,
    ) -> io::Result<QuorumResponse> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        let key = request.key();
        let mut is_retry = false;
        loop {
            let body = request.encode();
            monitor.sent_request(body.len());
            let body = self.wire.call(key, self.version, &body).await?;
            monitor.received_response(body.len());
            match DecodedResponse::decode(key, self.version, body)
                .map_err(|err| invalid(err.to_string()))?
            {
                DecodedResponse::Response(response) => return Ok(response),
                DecodedResponse::UnsupportedVersion(theirs) => match common_version(&theirs) {
                    Some(version) if !is_retry => self.version = version,
                    _ => {
                        return Err(invalid(format!(
                            "it supports the versions {theirs:?} of the controllers' protocol, and this node {VERSIONS:?}: first upgrade \
                             the older of the two to a release in between"
                        )));
                    }
                },
            }
            is_retry = true;
        }
    }
}

//! Voters that Apache Kafka runs, while a cluster moves to this program or back.
//!
//! They take no part in Raft, and count for no majority. The leader tells them that it leads, and they fetch like observers. A node's
//! program is found by ApiVersions before any request of ours, because Apache Kafka logs an error for each key that it does not know.
//!
//! The reverse holds too. A node that waits for the take-over fetches from Apache Kafka without its id, so it counts for no majority
//! there.

use std::{io, time::Duration};

use kafka_protocol::messages::{
    BeginQuorumEpochRequest, BrokerId, TopicName,
    begin_quorum_epoch_request::{LeaderEndpoint, PartitionData, TopicData},
};
use network::{
    mutex::lock,
    peer::{self, Peer},
};
use protocol::program::Program;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::{Member, Voters, lanes::Lane, rules};
use crate::{
    metadata::{Observed, log::TOPIC, split_address},
    quorum::types::NodeId,
};

const LOG: &str = "sordini_replication::quorum::voters::kafka";

/// How long a node's program counts as known, and how often Apache Kafka is told who leads. A JVM needs longer to start.
const INTERVAL: Duration = Duration::from_secs(1);

/// A candidate of Apache Kafka 3.9 goes on raising its epoch while the next leader is elected here.
const EPOCH_MARGIN: u64 = 10;

/// The program at a voter's address.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Runs {
    #[default]
    Unknown,
    Sordini {
        seen_at: Instant,
    },
    Kafka {
        seen_at: Instant,
    },
}

impl Lane {
    pub(super) fn is_kafka(&self) -> bool {
        matches!(*lock(&self.runs), Runs::Kafka { .. })
    }

    pub(super) fn note_sordini(&self) {
        *lock(&self.runs) = Runs::Sordini {
            seen_at: Instant::now(),
        };
    }

    /// The process may have ended, and another program may follow it.
    pub(super) fn forget_program(&self) {
        *lock(&self.runs) = Runs::Unknown;
    }

    /// A request of ours has come in the node's name.
    pub(super) fn note_request(&self) {
        if self.is_kafka() {
            self.forget_program();
        }
    }

    /// Fails if Apache Kafka runs at the address, or nothing does.
    pub(super) async fn check_program(&self, timeout: Duration) -> io::Result<()> {
        let is_kafka = || io::Error::new(io::ErrorKind::InvalidData, "it runs Apache Kafka");
        let before = *lock(&self.runs);
        match before {
            Runs::Sordini { seen_at } if seen_at.elapsed() < INTERVAL => return Ok(()),
            Runs::Kafka { seen_at } if seen_at.elapsed() < INTERVAL => return Err(is_kafka()),
            _ => (),
        }
        let connected = Peer::connect(self.address(), &self.caller, timeout).await;
        if connected
            .as_ref()
            .is_ok_and(|it| Program::of(it.versions()) == Program::Kafka)
        {
            if !matches!(before, Runs::Kafka { .. }) {
                info!(target: LOG, "the controller at {} runs Apache Kafka", self.address());
            }
            *lock(&self.runs) = Runs::Kafka {
                seen_at: Instant::now(),
            };
            return Err(is_kafka());
        }
        self.forget_program();
        match connected {
            Err(peer::Error::Connect { source, .. }) => Err(source),
            Err(peer::Error::Silent { .. }) => Err(io::ErrorKind::TimedOut.into()),
            // A node of ours that is starting serves only other controllers' requests.
            _ => Ok(()),
        }
    }
}

impl Voters {
    pub(crate) fn is_kafka(&self, id: NodeId) -> bool {
        self.lane(id).is_ok_and(|lane| lane.is_kafka())
    }

    /// Tells a voter that this node leads in `term`, for as long as both holds and Apache Kafka runs there.
    pub(super) async fn lead_kafka(&self, member: &Member, id: NodeId, term: u64) {
        let mut connection = None;
        while self.is_kafka(id)
            && self.leader_of(member) == Some(self.node_id())
            && self.term(member) == term
        {
            match self.begin_quorum_epoch(&mut connection, id, term).await {
                // Apache Kafka 3.9 raises its epoch while it is cut off, and then ignores every leader below it.
                Ok(theirs) if term < theirs && rules::is_within_reach(term, theirs) => {
                    warn!(target: LOG, "the controller {id} is in epoch {theirs}: electing a leader above it");
                    self.step_down(member, theirs + EPOCH_MARGIN).await;
                }
                Ok(_) => (),
                Err(err) => debug!(target: LOG, %err, "cannot tell the controller {id} who leads"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the voter's epoch. `connection` is kept for the next call.
    async fn begin_quorum_epoch(
        &self,
        connection: &mut Option<Peer>,
        id: NodeId,
        term: u64,
    ) -> io::Result<u64> {
        let (lane, timeout) = (self.lane(id)?, self.timeouts().fetch);
        let mut peer = match connection.take().and_then(Peer::if_open) {
            Some(peer) => peer,
            None => Peer::connect(lane.address(), &lane.caller, timeout)
                .await
                .map_err(io::Error::other)?,
        };
        let roster = self.roster();
        let own = roster.addresses.get(&self.node_id());
        let endpoint = own.and_then(|it| split_address(it)).map(|(host, port)| {
            LeaderEndpoint::default()
                .with_name(self.settings().listener.clone().unwrap_or_default().into())
                .with_host(host.to_owned().into())
                .with_port(port)
        });
        let partition = PartitionData::default()
            .with_leader_id(BrokerId(self.node_id()))
            .with_leader_epoch(i32::try_from(term).unwrap_or(i32::MAX));
        let topic = TopicData::default()
            .with_topic_name(TopicName(TOPIC.into()))
            .with_partitions(vec![partition]);
        let request = BeginQuorumEpochRequest::default()
            .with_cluster_id(Some(self.cluster_id().into()))
            .with_voter_id(BrokerId(id))
            .with_topics(vec![topic])
            .with_leader_endpoints(endpoint.into_iter().collect());
        let response = peer.call(1, &request, timeout).await;
        let response = response.map_err(io::Error::other)?;
        *connection = Some(peer);
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let epoch = partitions.next().map_or(0, |it| it.leader_epoch);
        Ok(u64::try_from(epoch).unwrap_or(0))
    }

    /// The metadata comes from an active controller of Apache Kafka.
    pub(super) fn note_leader_of_kafka(&self, leader: &Observed) {
        // The leader from before a take-over serves fetches for a few more seconds.
        let last = self.member().and_then(|member| member.log.last());
        let is_later =
            last.is_some_and(|it| it.leader_id.term < u64::from(leader.epoch.unsigned_abs()));
        if is_later && !std::mem::replace(&mut self.hearing().is_superseded, true) {
            warn!(
                target: LOG,
                epoch = leader.epoch,
                "Apache Kafka's controllers lead again, with node {} as the active one. This node follows it and has no vote. Stop it \
                 and run `sordini migrate revert` before you start either program on it",
                leader.id
            );
        }
    }
}

//! A voter that runs Apache Kafka while sordini leads, during a migration in either direction.
//!
//! It takes no part in Raft, and counts for no majority. It learns the leader from BeginQuorumEpoch, and then fetches like an observer.
//!
//! The reverse holds too. A node that waits for the takeover fetches from Apache Kafka without its id, so it counts for no majority
//! there.

use std::io;

use kafka_protocol::messages::{
    BeginQuorumEpochRequest, BrokerId, TopicName,
    begin_quorum_epoch_request::{LeaderEndpoint, PartitionData, TopicData},
};
use network::peer::Peer;
use tracing::{debug, warn};

use crate::{
    metadata::{log::TOPIC, split_address},
    quorum::{
        membership::MembershipState,
        network::{peers::QuorumPeers, validation},
        node::LocalNode,
        types::NodeId,
    },
};

/// The number of epochs by which the next leader stays ahead. A candidate of Apache Kafka 3.9 goes on raising its epoch while that leader
/// is elected.
const EPOCH_MARGIN: u64 = 10;

pub(crate) struct KafkaVoter<'a> {
    node: &'a LocalNode,
    peers: &'a QuorumPeers,
    membership: &'a MembershipState,
    id: NodeId,
    connection: Option<Peer>,
}

impl<'a> KafkaVoter<'a> {
    pub(crate) fn new(
        node: &'a LocalNode,
        peers: &'a QuorumPeers,
        membership: &'a MembershipState,
        id: NodeId,
    ) -> Self {
        Self { node, peers, membership, id, connection: None }
    }

    /// Tells the voter that this node leads in `term`. If the voter is in a later epoch, returns the term to which this node must
    /// step down: Apache Kafka 3.9 raises its epoch while it is cut off, and then ignores every leader below it.
    pub(crate) async fn announce_leader(&mut self, term: u64) -> Option<u64> {
        let id = self.id;
        match self.begin_quorum_epoch(term).await {
            Ok(theirs) if term < theirs && validation::is_plausible_term(term, theirs) => {
                warn!("the controller {id} is in epoch {theirs}: electing a leader above it");
                return Some(theirs + EPOCH_MARGIN);
            }
            Ok(_) => (),
            Err(err) => {
                debug!(%err, "cannot send BeginQuorumEpoch to the controller {id}")
            }
        }
        None
    }

    /// Sends BeginQuorumEpoch, and returns the voter's epoch.
    async fn begin_quorum_epoch(&mut self, term: u64) -> io::Result<u64> {
        let node = self.node;
        let remote = self.peers.get(self.id)?;
        let timeout = node.timeouts().fetch;
        let mut peer = match self.connection.take().and_then(Peer::if_open) {
            Some(peer) => peer,
            None => remote.connect_as_kafka(timeout).await.map_err(io::Error::other)?,
        };
        let voter_set = self.membership.voter_set();
        let own = voter_set.addresses.get(&node.id);
        let endpoint = own.and_then(|it| split_address(it)).map(|(host, port)| {
            LeaderEndpoint::default()
                .with_name(node.settings.listener.clone().unwrap_or_default().into())
                .with_host(host.to_owned().into())
                .with_port(port)
        });
        let partition = PartitionData::default()
            .with_leader_id(BrokerId(node.id))
            .with_leader_epoch(i32::try_from(term).unwrap_or(i32::MAX));
        let topic = TopicData::default()
            .with_topic_name(TopicName(TOPIC.into()))
            .with_partitions(vec![partition]);
        let request = BeginQuorumEpochRequest::default()
            .with_cluster_id(Some(node.cluster_id().to_owned().into()))
            .with_voter_id(BrokerId(self.id))
            .with_topics(vec![topic])
            .with_leader_endpoints(endpoint.into_iter().collect());
        let response = peer.call(1, &request, timeout).await;
        let response = response.map_err(io::Error::other)?;
        self.connection = Some(peer);
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let epoch = partitions.next().map_or(0, |it| it.leader_epoch);
        Ok(u64::try_from(epoch).unwrap_or(0))
    }
}

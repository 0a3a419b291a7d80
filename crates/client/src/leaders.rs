//! Finds the leaders of partitions.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use network::peer::Peer;
use protocol::error::ErrorCode;
use uuid::Uuid;

use crate::{
    BrokerDialer, BrokerError, Client, Error, METADATA, TopicPartition, broker_addresses,
    metadata_request, refused,
};

/// How long [`Client::leaders_in_turn`] stays with one broker.
const TURN: Duration = Duration::from_secs(15);

/// While a broker does not respond, [`Client::leaders_in_turn`] tries one more at this interval, up to [`EXTRA_ATTEMPTS_MAX`].
const EXTRA_ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
const EXTRA_ATTEMPTS_MAX: u32 = 3;

/// The most brokers that take turns with the bootstrap servers.
const BROKERS_IN_TURN_MAX: usize = 8;

/// The leaders and their addresses, according to one Metadata response.
#[derive(Debug)]
pub struct LeaderMap {
    addresses: BTreeMap<i32, String>,
    topics: BTreeMap<String, TopicLeaders>,
}

#[derive(Debug)]
pub struct TopicLeaders {
    error_code: i16,
    pub topic_id: Uuid,
    /// The leader of each partition, by the partition's index.
    pub partitions: BTreeMap<i32, PartitionLeader>,
}

/// The leader of a partition. The greater of two is the newer one. The id is negative while the partition has no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionLeader {
    pub epoch: i32,
    pub id: i32,
}

impl LeaderMap {
    pub fn new(response: &MetadataResponse) -> Self {
        let topics = response.topics.iter().filter_map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                (it.partition_index, PartitionLeader { epoch: it.leader_epoch, id: it.leader_id.0 })
            });
            let (error_code, topic_id) = (topic.error_code, topic.topic_id);
            let leaders = TopicLeaders { error_code, topic_id, partitions: partitions.collect() };
            Some((topic.name.as_ref()?.to_string(), leaders))
        });
        Self { addresses: broker_addresses(response).collect(), topics: topics.collect() }
    }

    /// Returns the leaders of a topic, or the topic's error, such as a missing ACL.
    pub fn topic(&self, name: &str) -> Result<&TopicLeaders, BrokerError> {
        let topic = self.topics.get(name).ok_or_else(unknown_partition)?;
        refused(topic.error_code, None).map(|()| topic)
    }

    /// Returns the id of a partition's leader. Fails with [`unknown_partition`] or [`leaderless`].
    pub fn leader(&self, (topic, index): &TopicPartition) -> Result<i32, BrokerError> {
        match self.topics.get(topic).and_then(|it| it.partitions.get(index)) {
            Some(leader) if 0 <= leader.id => Ok(leader.id),
            Some(_) => Err(leaderless()),
            None => Err(unknown_partition()),
        }
    }

    /// Returns the indexes of a topic's partitions in order. A topic that does not exist has none.
    pub fn indexes(&self, topic: &str) -> Vec<i32> {
        self.topics.get(topic).map_or(Vec::new(), |it| it.partitions.keys().copied().collect())
    }

    /// Returns the `host:port` of a broker, or `None` if the response does not list the broker.
    pub fn address(&self, broker: i32) -> Option<&str> {
        self.addresses.get(&broker).map(String::as_str)
    }
}

impl Client {
    /// Looks up the leaders of these topics at any broker.
    pub async fn leaders(&mut self, topics: &[&str]) -> Result<LeaderMap, Error> {
        Ok(LeaderMap::new(&self.metadata(Some(topics)).await?))
    }

    /// Like [`Self::leaders`], for the topics of these sorted partitions.
    pub async fn leaders_of(
        &mut self,
        partitions: impl Iterator<Item = &TopicPartition>,
    ) -> Result<LeaderMap, Error> {
        let mut topics: Vec<&str> = partitions.map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        self.leaders(&topics).await
    }

    /// Like [`Self::leaders`], for a caller that keeps running. It fails with the first broker that it tries.
    ///
    /// A broker that is cut off from its controller keeps responding with old metadata. The client therefore moves on to the next broker
    /// after a while, and not only after an error. A frozen broker gives no error for long, so others are tried meanwhile.
    pub async fn leaders_in_turn(&mut self, topics: &[&str]) -> Result<LeaderMap, Error> {
        let now = Instant::now();
        let open = self.any_broker.take().filter(|_| now < self.turn_ends_at);
        let open = open.and_then(Peer::if_open);
        let position = self.turn % self.address_count();
        if open.is_none() {
            (self.turn, self.turn_ends_at) = (self.turn.wrapping_add(1), now + TURN);
        }
        let mut addresses = Vec::from_iter(self.servers.iter().chain(self.addresses.values()));
        addresses.rotate_left(position);
        let first = open.as_ref().map_or(addresses[0].as_str(), Peer::address).to_owned();
        addresses.retain(|it| **it != first);
        let (dialer, request) = (&*self.dialer, &metadata_request(Some(topics)));
        let mut others = FuturesUnordered::new();
        for (address, number) in addresses.into_iter().zip(1..=EXTRA_ATTEMPTS_MAX) {
            let address = address.clone();
            others.push(async move {
                tokio::time::sleep(EXTRA_ATTEMPT_INTERVAL * number).await;
                look_up(dialer, None, &address, request).await
            });
        }
        let other_success = async move {
            loop {
                if let Ok(found) = others.next().await? {
                    return Some(found);
                }
            }
        };
        let (peer, response) = tokio::select! {
            biased;
            found = look_up(dialer, open, &first, request) => found?,
            Some(found) = other_success => found,
        };
        self.any_broker = Some(peer);
        let leaders = LeaderMap::new(&response);
        let brokers = leaders.addresses.iter().take(BROKERS_IN_TURN_MAX);
        self.addresses = brokers.map(|(id, address)| (*id, address.clone())).collect();
        Ok(leaders)
    }

    /// The number of failures of [`Self::leaders_in_turn`] after which it has tried each address once.
    pub fn address_count(&self) -> usize {
        self.servers.len() + self.addresses.len()
    }
}

/// Sends `request` on the connection `open`, or else on a new one to `address`. Returns the connection with the response.
async fn look_up(
    dialer: &BrokerDialer,
    open: Option<Peer>,
    address: &str,
    request: &MetadataRequest,
) -> Result<(Peer, MetadataResponse), Error> {
    let mut peer = match open {
        Some(peer) => peer,
        None => dialer.connect(address).await.map_err(Error::Bootstrap)?,
    };
    let version = peer.version::<MetadataRequest>(METADATA)?;
    // A broker responds from memory, so one that takes longer than a connection may take is frozen.
    let response = peer.call(version, request, dialer.connect_timeout).await?;
    Ok((peer, response))
}

/// The error for a partition that does not exist.
pub fn unknown_partition() -> BrokerError {
    BrokerError { code: ErrorCode::UnknownTopicOrPartition, message: None }
}

/// The error for a partition that has no leader.
pub fn leaderless() -> BrokerError {
    BrokerError { code: ErrorCode::LeaderNotAvailable, message: None }
}

//! The Kafka client of the tools, the console and the mirrors.
//!
//! A request goes to any broker, to a given one, to the leader of a partition or to a coordinator. Each call names the newest version that
//! its caller can fill in, and the client sends the newest that the broker serves too. The next call reopens a connection that has failed,
//! or that the broker has closed.
//!
//! | module | job |
//! |---|---|
//! | `dialer` | opens every connection |
//! | `leaders` | finds the leaders of partitions |
//! | `retry` | repeats a request or an operation after a transient error |
//! | `fetch` | builds every Fetch, and reads its response |
//! | `own_call` | sends the calls that only sordini serves |
//!
//! Records take another path. The [`producer`] and the [`consumer`] have requests in flight to all leaders at once.
//! The schema [`registry`] is called by HTTP.
//!
//! The client uses the codec that is in the binary anyway. librdkafka would add megabytes of C.

pub mod audit;
pub mod balancing;
pub mod consumer;
pub mod credentials;
pub mod health;
pub mod kubernetes;
pub mod mirrors;
pub mod own_call;
pub mod producer;
pub mod registry;
pub mod scrub;
pub mod undelete;

mod configs;
mod controllers;
mod dialer;
mod error;
mod fetch;
mod groups;
mod leaders;
mod metrics;
mod outage;
mod pipelines;
mod property;
mod retry;
mod scram;
mod settings;
mod share;
mod topics;
mod transactions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use kafka_protocol::{
    messages::{
        ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, MetadataRequest,
        MetadataResponse, TopicName, metadata_request::MetadataRequestTopic,
    },
    protocol::StrBytes,
};
use network::{
    peer::{self, Peer, relay::Relay},
    stream::Caller,
};
use protocol::{address::host_and_port, error::ErrorCode, message::Message};

pub use configs::describe_configs_request;
pub use dialer::BrokerDialer;
pub use error::{BrokerError, Error};
pub use fetch::{
    FETCH_BY_NAME, FetchedPartition, PartitionFetch, fetch_request, fetched_partitions,
};
pub use groups::{
    Assignment, CommittedOffset, CommitterIdentity, GroupDescription, MemberDescription,
    OFFSET_FETCH_BATCHED, decode_assignment, fetched_groups, offset_fetch_request,
};
pub use leaders::{LeaderMap, PartitionLeader, TopicLeaders, leaderless, unknown_partition};
pub use metrics::Metric;
pub use settings::{ClientSettings, literal_properties, resolved_properties};
pub use topics::{
    EARLIEST, LATEST, ListedOffset, OffsetQuery, TopicPartition, by_topic, list_offsets_request,
    listed_offsets,
};
pub use transactions::AbortMarker;

use self::retry::RETRY_PAUSE;

/// The newest Metadata version that this client handles: it has topic ids, and no name for a topic requested by id.
const METADATA: i16 = 12;

/// Connections to the brokers of one cluster.
#[derive(Debug)]
pub struct Client {
    settings: ClientSettings,
    dialer: Arc<BrokerDialer>,
    /// The bootstrap servers, which are tried when no connection is open.
    servers: Vec<String>,
    /// The connection for requests to any broker. That broker's id is not known.
    any_broker: Option<Peer>,
    /// The number of addresses that [`Self::leaders_in_turn`] has tried. It leaves the current one at `turn_ends_at`.
    turn: usize,
    turn_ends_at: Instant,
    /// The `host:port` that each broker advertises.
    addresses: BTreeMap<i32, String>,
    peers: BTreeMap<i32, Peer>,
    /// The brokers that have accepted a connection at their advertised address.
    reached: BTreeSet<i32>,
    /// Whether the nodes are controllers, which serve no Metadata.
    uses_controllers: bool,
    /// The time at which the current operation stops retrying.
    deadline: Instant,
}

impl Client {
    /// A client of `servers` (`host:port,...`) that has no connection yet. It may block to read certificates.
    pub fn new(servers: &str, settings: ClientSettings) -> Result<Client, Error> {
        let servers = server_addresses(servers)?;
        let caller = settings.security()?.caller(&settings.client_id);
        Ok(Client::with_transport(servers, caller, None, settings))
    }

    /// Connects to the first of `servers` (`host:port,...`) that responds.
    ///
    /// If the settings say so, it waits for a server that is not ready yet. It calls `on_wait` once, with the first error.
    pub async fn connect(
        servers: &str,
        settings: ClientSettings,
        mut on_wait: impl FnMut(&Error),
    ) -> Result<Client, Error> {
        let mut client = Client::new(servers, settings)?;
        let mut is_waiting = false;
        loop {
            let Err(err) = client.any_peer().await else {
                return Ok(client);
            };
            // No server is listening yet, or none is ready. A host name that does not resolve is not waited for.
            use peer::Error::{Closed, Connect, Io};
            let is_starting =
                matches!(err, Error::Bootstrap(Connect { .. } | Closed { .. } | Io { .. }));
            if !(client.settings.waits && is_starting && client.has_time()) {
                return Err(err);
            }
            if !is_waiting {
                on_wait(&err);
                is_waiting = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A client whose requests `relay` carries. Its bootstrap server is the empty address. It supports no producer and no consumer.
    pub fn relayed(relay: Arc<dyn Relay>, settings: ClientSettings) -> Client {
        let caller = Caller::plain(&settings.client_id);
        Client::with_transport(vec![String::new()], caller, Some(relay), settings)
    }

    fn with_transport(
        servers: Vec<String>,
        caller: Caller,
        relay: Option<Arc<dyn Relay>>,
        settings: ClientSettings,
    ) -> Client {
        let ClientSettings { connect_timeout, request_timeout, .. } = settings;
        Client {
            deadline: Instant::now() + settings.api_timeout,
            dialer: Arc::new(BrokerDialer { caller, relay, connect_timeout, request_timeout }),
            settings,
            servers,
            any_broker: None,
            turn: 0,
            turn_ends_at: Instant::now(),
            addresses: BTreeMap::new(),
            peers: BTreeMap::new(),
            reached: BTreeSet::new(),
            uses_controllers: false,
        }
    }

    /// Returns another client of the same cluster, which opens its own connections when it needs them.
    pub fn fork(&self) -> Client {
        Client {
            settings: self.settings.clone(),
            dialer: self.dialer(),
            servers: self.servers.clone(),
            any_broker: None,
            addresses: self.addresses.clone(),
            peers: BTreeMap::new(),
            reached: self.reached.clone(),
            ..*self
        }
    }

    pub fn dialer(&self) -> Arc<BrokerDialer> {
        Arc::clone(&self.dialer)
    }

    /// Returns the connection to any broker. If none is open, it tries the bootstrap servers, and then the known brokers.
    async fn any_peer(&mut self) -> Result<&mut Peer, Error> {
        let open = self.any_broker.take().and_then(Peer::if_open);
        let peer = match open {
            Some(peer) => peer,
            None => self.connect_to_any().await?,
        };
        Ok(self.any_broker.insert(peer))
    }

    async fn connect_to_any(&self) -> Result<Peer, Error> {
        let mut error = Error::Address(self.servers.join(","));
        for server in self.servers.iter().chain(self.addresses.values()) {
            match self.dialer.connect(server).await {
                Ok(peer) => return Ok(peer),
                Err(err) => error = Error::Bootstrap(err),
            }
        }
        Err(error)
    }

    /// The API versions of the broker that [`Self::any`] sends to.
    pub async fn versions(&mut self) -> Result<&ApiVersionsResponse, Error> {
        Ok(self.any_peer().await?.versions())
    }

    /// Returns the version in which [`Self::any`] would send a request.
    pub async fn version<R: Message>(&mut self, newest: i16) -> Result<i16, Error> {
        Ok(self.any_peer().await?.version::<R>(newest)?)
    }

    /// How long one request may wait for its response.
    pub fn request_timeout(&self) -> Duration {
        self.settings.request_timeout
    }

    /// The request timeout in milliseconds, for the field `timeout_ms` of a request.
    pub fn timeout_ms(&self) -> i32 {
        property::millis(self.settings.request_timeout)
    }

    /// Sends a request to any broker. The broker forwards requests that are meant for the controller.
    pub async fn any<R: Message>(
        &mut self,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.any_for(newest, request, self.settings.request_timeout).await
    }

    /// Like [`Self::any`], with its own timeout, for a request that the broker may hold for long.
    async fn any_for<R: Message>(
        &mut self,
        newest: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let peer = self.any_peer().await?;
        let version = peer.version::<R>(newest)?;
        let response = peer.call(version, request, timeout).await;
        if response.is_err() {
            // The connection is closed, because the response may still arrive and the next request must not take it for its own.
            self.any_broker = None;
        }
        Ok(response?)
    }

    /// Sends a request to the broker with this id.
    pub async fn at<R: Message>(
        &mut self,
        node: i32,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.at_for(node, newest, request, self.settings.request_timeout).await
    }

    /// Like [`Self::at`], with its own timeout, for a request that the broker may hold for long.
    async fn at_for<R: Message>(
        &mut self,
        node: i32,
        newest: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let peer = self.peer(node).await?;
        let version = peer.version::<R>(newest)?;
        let response = peer.call(version, request, timeout).await;
        if response.is_err() {
            self.peers.remove(&node);
        }
        Ok(response?)
    }

    /// Returns the connection to a broker. If none is open, it connects to the address that the broker advertises.
    pub async fn peer(&mut self, node: i32) -> Result<&mut Peer, Error> {
        let open = self.peers.remove(&node).and_then(Peer::if_open);
        let peer = match open {
            Some(peer) => peer,
            None => self.connect_to_node(node).await?,
        };
        Ok(self.peers.entry(node).or_insert(peer))
    }

    async fn connect_to_node(&mut self, node: i32) -> Result<Peer, Error> {
        if let Some(address) = self.addresses.get(&node)
            && let Ok(peer) = self.dialer.connect(address).await
        {
            self.reached.insert(node);
            return Ok(peer);
        }
        // The address is not known yet, or the broker has moved. The lookup fails if all brokers are down.
        self.brokers().await?;
        let address = self.addresses.get(&node).ok_or(Error::NoBroker(node))?;
        match self.dialer.connect(address).await {
            Ok(peer) => {
                self.reached.insert(node);
                Ok(peer)
            }
            Err(source) if self.reached.contains(&node) => Err(Error::Unreachable { node, source }),
            Err(source) => Err(Error::Advertised { node, source }),
        }
    }

    /// Returns the advertised address of each broker, by id. A client of controllers gets the controllers.
    pub async fn brokers(&mut self) -> Result<BTreeMap<i32, String>, Error> {
        if self.uses_controllers {
            self.describe_controllers().await?;
        } else {
            self.metadata(Some(&[])).await?;
        }
        Ok(self.addresses.clone())
    }

    /// Returns the cluster's id, or `None` if the broker is too old to have one.
    pub async fn cluster_id(&mut self) -> Result<Option<StrBytes>, Error> {
        Ok(if self.uses_controllers {
            Some(self.describe_controllers().await?.cluster_id)
        } else {
            self.metadata(Some(&[])).await?.cluster_id
        })
    }

    /// Requests the metadata of these topics, or of all, from any broker. It creates no topic.
    pub async fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, Error> {
        self.request_metadata(&metadata_request(topics)).await
    }

    /// Requests the metadata of one topic. The cluster creates the topic if it is missing and `auto.create.topics.enable` allows that.
    async fn metadata_creating(&mut self, topic: &str) -> Result<MetadataResponse, Error> {
        let request = metadata_request(Some(&[topic])).with_allow_auto_topic_creation(true);
        self.request_metadata(&request).await
    }

    async fn request_metadata(
        &mut self,
        request: &MetadataRequest,
    ) -> Result<MetadataResponse, Error> {
        let response = self.any(METADATA, request).await?;
        self.addresses = broker_addresses(&response).collect();
        Ok(response)
    }

    /// Returns the cluster's id, its controller and its brokers.
    pub async fn describe_cluster(
        &mut self,
        request: &DescribeClusterRequest,
    ) -> Result<DescribeClusterResponse, Error> {
        let response = self.any(2, request).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        Ok(response)
    }
}

/// Builds a request for the metadata of these topics, or of all. It creates no topic.
pub fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest {
    let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let topics = topics.map(|topics| topics.iter().map(topic).collect());
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false)
}

/// Returns the id and the `host:port` of each broker in a response.
pub fn broker_addresses(response: &MetadataResponse) -> impl Iterator<Item = (i32, String)> {
    response.brokers.iter().map(|it| (it.node_id.0, host_and_port(&it.host, it.port)))
}

/// Turns the error code and the message of a response into a result.
pub fn refused(code: i16, message: Option<&StrBytes>) -> Result<(), BrokerError> {
    let Some(code) = ErrorCode::try_from_code(code) else { return Ok(()) };
    Err(BrokerError { code, message: message.map(|it| it.to_string()) })
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}

/// Parses a list of bootstrap servers.
pub fn server_addresses(servers: &str) -> Result<Vec<String>, Error> {
    servers.split(',').map(|it| server_address(it.trim())).collect()
}

/// Returns a bootstrap server as `host:port`. As in Kafka's clients, a leading `NAME://` is ignored, and an empty host is `localhost`.
fn server_address(server: &str) -> Result<String, Error> {
    let invalid = || Error::Address(server.to_owned());
    let rest = server.split_once("://").map_or(server, |(_, rest)| rest);
    let (host, port) = rest.rsplit_once(':').ok_or_else(invalid)?;
    let port = port.parse::<u16>().ok().filter(|it| *it != 0).ok_or_else(invalid)?;
    let host = match host.trim_matches(['[', ']']) {
        "" => "localhost",
        host => host,
    };
    Ok(host_and_port(host, port.into()))
}

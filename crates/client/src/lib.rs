//! The Kafka client of the command line tools.
//!
//! A request goes to any broker, to a given one, to the leader of a partition or to a group's coordinator. Each call names the
//! newest version that its caller can fill in, and the client sends the newest that the broker serves too. A transient error (a
//! coordinator that is loading, a leader that is being elected) is retried until the deadline of the whole operation.
//!
//! The next call reopens a connection that failed, or that the broker has closed. The caller decides whether there is a next
//! call: most tools try once, and long-running tools retry ([`Error::is_away`]).
//!
//! Records take another path. The [`producer`] and the [`consumer`] have requests in flight to all leaders at once.
//! The schema [`registry`] is called by HTTP.
//!
//! The client uses the codec that is in the binary anyway. librdkafka would add megabytes of C.

pub mod balancing;
pub mod consumer;
pub mod health;
pub mod kubernetes;
pub mod mirrors;
pub mod producer;
pub mod registry;
pub mod scrub;
pub mod undelete;

mod controllers;
mod error;
mod groups;
mod metrics;
mod outage;
mod pipelines;
mod property;
mod scram;
mod settings;
mod share;
mod streams;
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
    protocol::{Request, StrBytes},
};
use network::{
    peer::{self, Peer, relay::Relay},
    stream::Caller,
};
use protocol::{address::host_and_port, error::ErrorCode, message::Message};

pub use error::{Error, Refusal};
pub use groups::{Assignment, CommittedOffset, Committer, Group, Member, decode_assignment};
pub use metrics::Metric;
pub use settings::{Settings, literal_properties, resolved_properties};
pub use topics::{
    EARLIEST, LATEST, ListedOffset, Partition, by_topic, leaderless, unknown_partition,
};
pub use transactions::Abort;

/// The backoff between two attempts after a transient error.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The newest Metadata version that this client handles: it has topic ids, and no name for a topic requested by id.
const METADATA: i16 = 12;

/// Connections to the brokers of one cluster.
#[derive(Debug)]
pub struct Client {
    settings: Settings,
    caller: Caller,
    /// It takes the place of sockets.
    relay: Option<Arc<dyn Relay>>,
    /// The bootstrap servers, which are tried when no connection is open.
    servers: Vec<String>,
    /// The connection to the first server that responded, whatever its broker id is.
    first: Option<Peer>,
    /// `host:port` of each broker, as it advertises itself.
    addresses: BTreeMap<i32, String>,
    peers: BTreeMap<i32, Peer>,
    /// Brokers that have been where they say they are.
    reached: BTreeSet<i32>,
    /// The nodes are controllers, which serve no Metadata.
    uses_controllers: bool,
    deadline: Instant,
}

impl Client {
    /// Connects to the first of `servers` (`host:port,...`) that responds.
    ///
    /// If the settings say so, one that is not there yet is waited for; `waiting` is told when that begins, and why.
    pub async fn connect(
        servers: &str,
        settings: Settings,
        mut waiting: impl FnMut(&Error),
    ) -> Result<Client, Error> {
        let servers = server_addresses(servers)?;
        let caller = settings.security()?.caller(&settings.client_id);
        let mut client = Client::new(servers, caller, None, settings);
        let mut told = false;
        loop {
            let Err(err) = client.first().await else {
                return Ok(client);
            };
            // No server is listening yet, or none is ready. A host name that does not resolve is not waited for.
            let passing = matches!(
                err,
                Error::Bootstrap(
                    peer::Error::Connect { .. }
                        | peer::Error::Closed { .. }
                        | peer::Error::Io { .. }
                )
            );
            if !(client.settings.waits && passing && client.has_time()) {
                return Err(err);
            }
            if !told {
                waiting(&err);
                told = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A client whose requests `relay` carries, at first to the empty address. It has no producer and no consumer.
    pub fn relayed(relay: Arc<dyn Relay>, settings: Settings) -> Client {
        let caller = Caller::plain(&settings.client_id);
        Client::new(vec![String::new()], caller, Some(relay), settings)
    }

    fn new(
        servers: Vec<String>,
        caller: Caller,
        relay: Option<Arc<dyn Relay>>,
        settings: Settings,
    ) -> Client {
        Client {
            deadline: Instant::now() + settings.api_timeout,
            caller,
            relay,
            settings,
            servers,
            first: None,
            addresses: BTreeMap::new(),
            peers: BTreeMap::new(),
            reached: BTreeSet::new(),
            uses_controllers: false,
        }
    }

    /// Another client of the same cluster, which opens its own connections when it needs them.
    fn fork(&self) -> Client {
        Client {
            settings: self.settings.clone(),
            caller: self.caller.clone(),
            relay: self.relay.clone(),
            servers: self.servers.clone(),
            first: None,
            addresses: self.addresses.clone(),
            peers: BTreeMap::new(),
            reached: self.reached.clone(),
            ..*self
        }
    }

    /// The connection to any broker. If there is none, the servers that were given are tried, then the brokers they told of.
    async fn first(&mut self) -> Result<&mut Peer, Error> {
        let open = self.first.take().and_then(Peer::if_open);
        let first = match open {
            Some(first) => first,
            None => self.connect_to_any().await?,
        };
        Ok(self.first.insert(first))
    }

    async fn connect_to_any(&self) -> Result<Peer, Error> {
        let mut last = None;
        for server in self.servers.iter().chain(self.addresses.values()) {
            match self.connect_to(server).await {
                Ok(peer) => return Ok(peer),
                Err(err) => last = Some(err),
            }
        }
        Err(match last {
            Some(err) => Error::Bootstrap(err),
            None => Error::Address(self.servers.join(",")),
        })
    }

    async fn connect_to(&self, address: &str) -> Result<Peer, peer::Error> {
        let timeout = self.settings.connect_timeout;
        match self.relay.clone() {
            Some(relay) => Peer::relayed(address, &self.caller.client_id, relay, timeout).await,
            None => Peer::connect(address, &self.caller, timeout).await,
        }
    }

    /// The API versions of the broker that [`Self::any`] sends to.
    pub async fn versions(&mut self) -> Result<&ApiVersionsResponse, Error> {
        Ok(self.first().await?.versions())
    }

    /// The version in which a request is sent to that broker.
    pub async fn version<R: Request>(&mut self, newest: i16) -> Result<i16, Error> {
        Ok(self.first().await?.version::<R>(newest)?)
    }

    /// How long one request may wait for its response.
    pub fn request_timeout(&self) -> Duration {
        self.settings.request_timeout
    }

    /// The request timeout in milliseconds, for a request's own field.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.settings.request_timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a request to any broker. The broker forwards requests that are meant for the controller.
    pub async fn any<R: Request>(
        &mut self,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.any_for(newest, request, self.settings.request_timeout).await
    }

    /// Like [`Self::any`], with its own timeout, for a request that the broker may hold for long.
    async fn any_for<R: Request>(
        &mut self,
        newest: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let first = self.first().await?;
        let version = first.version::<R>(newest)?;
        let response = first.call(version, request, timeout).await;
        if response.is_err() {
            // The response may still arrive, and the next request must not take it for its own.
            self.first = None;
        }
        Ok(response?)
    }

    /// Sends a request to the broker with this id.
    pub async fn at<R: Request>(
        &mut self,
        node: i32,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        let timeout = self.settings.request_timeout;
        self.at_for(node, newest, request, timeout).await
    }

    /// Like [`Self::at`], with its own timeout, for a request that the broker may hold for long.
    pub(crate) async fn at_for<R: Request>(
        &mut self,
        node: i32,
        newest: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let versions = R::VERSIONS.min..=newest.min(R::VERSIONS.max);
        let peer = self.peer(node).await?;
        let version = peer.common_version(R::key(), versions)?;
        let response = peer.call(version, request, timeout).await;
        if response.is_err() {
            self.peers.remove(&node);
        }
        Ok(response?)
    }

    /// The connection to a broker, opened on first use at the address the broker advertises.
    pub async fn peer(&mut self, node: i32) -> Result<&mut Peer, Error> {
        let open = self.peers.remove(&node).and_then(Peer::if_open);
        let peer = match open {
            Some(peer) => peer,
            None => self.connect_to_node(node).await?,
        };
        self.peers.insert(node, peer);
        self.peers.get_mut(&node).ok_or(Error::NoBroker(node))
    }

    async fn connect_to_node(&mut self, node: i32) -> Result<Peer, Error> {
        if let Some(address) = self.addresses.get(&node)
            && let Ok(peer) = self.connect_to(address).await
        {
            self.reached.insert(node);
            return Ok(peer);
        }
        // The address is not known yet, or the broker has moved. If it is only down, all others may be too, and this call fails.
        self.brokers().await?;
        let address = self.addresses.get(&node).ok_or(Error::NoBroker(node))?;
        match self.connect_to(address).await {
            Ok(peer) => {
                self.reached.insert(node);
                Ok(peer)
            }
            Err(source) if self.reached.contains(&node) => Err(Error::Unreachable { node, source }),
            Err(source) => Err(Error::Advertised { node, source }),
        }
    }

    /// The brokers, by number, and where they say they are. A client of controllers gets the controllers.
    pub async fn brokers(&mut self) -> Result<BTreeMap<i32, String>, Error> {
        if self.uses_controllers {
            self.describe_controllers().await?;
        } else {
            self.metadata(Some(&[])).await?;
        }
        Ok(self.addresses.clone())
    }

    /// Very old brokers know no id.
    pub async fn cluster_id(&mut self) -> Result<Option<StrBytes>, Error> {
        Ok(if self.uses_controllers {
            Some(self.describe_controllers().await?.cluster_id)
        } else {
            self.metadata(Some(&[])).await?.cluster_id
        })
    }

    /// The metadata of these topics, or of all, from any broker. Never creates a topic.
    pub async fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, Error> {
        let topics = topics.map(|topics| {
            let topic =
                |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
            topics.iter().map(topic).collect()
        });
        let request =
            MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        self.request_metadata(&request).await
    }

    /// The metadata of one topic. The cluster creates the topic if it is missing and `auto.create.topics.enable` allows that.
    async fn metadata_creating(&mut self, topic: &str) -> Result<MetadataResponse, Error> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        self.request_metadata(&request).await
    }

    async fn request_metadata(
        &mut self,
        request: &MetadataRequest,
    ) -> Result<MetadataResponse, Error> {
        let response = self.any(METADATA, request).await?;
        let brokers = response.brokers.iter();
        self.addresses = brokers
            .map(|broker| (broker.node_id.0, host_and_port(&broker.host, broker.port)))
            .collect();
        Ok(response)
    }

    /// The cluster's id, its controller and its brokers.
    pub async fn describe_cluster(
        &mut self,
        request: &DescribeClusterRequest,
    ) -> Result<DescribeClusterResponse, Error> {
        let response = self.any(2, request).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        Ok(response)
    }

    /// Waits before a retry. Returns `false` if the operation's deadline leaves no time for one.
    pub async fn pause(&self) -> bool {
        if !self.has_time() {
            return false;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        true
    }

    fn has_time(&self) -> bool {
        Instant::now() + RETRY_PAUSE <= self.deadline
    }

    /// Begins another operation, which has the whole time again.
    pub fn begin_operation(&mut self) {
        self.deadline = Instant::now() + self.settings.api_timeout;
    }
}

/// `Err` if a response has an error code.
pub fn refused(code: i16, message: Option<&StrBytes>) -> Result<(), Refusal> {
    match ErrorCode::try_from_code(code) {
        None => Ok(()),
        Some(code) => Err(Refusal { code, message: message.map(|message| message.to_string()) }),
    }
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}

/// Parses a list of bootstrap servers.
pub fn server_addresses(servers: &str) -> Result<Vec<String>, Error> {
    servers.split(',').map(|it| server_address(it.trim())).collect()
}

/// A bootstrap server as `host:port`. As in Kafka's clients, a leading `NAME://` means nothing, and an empty host is `localhost`.
fn server_address(server: &str) -> Result<String, Error> {
    let wrong = || Error::Address(server.to_owned());
    let rest = server.split_once("://").map_or(server, |(_, rest)| rest);
    let (host, port) = rest.rsplit_once(':').ok_or_else(wrong)?;
    let port = port.parse::<u16>().ok().filter(|it| *it != 0).ok_or_else(wrong)?;
    let host = match host.trim_matches(['[', ']']) {
        "" => "localhost",
        host => host,
    };
    Ok(host_and_port(host, port.into()))
}

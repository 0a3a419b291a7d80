//! How a node without metadata finds its cluster: it reads the list, probes the brokers, decides, and writes its entry, until it may start.
//!
//! A broker cannot know that it is the only one, so it waits for a ZooKeeper that is unreachable, and exits if ZooKeeper refuses it.
//! The exception is a ZooKeeper on loopback that does not listen: Testcontainers names one, and expects the image to have it. The broker
//! then begins a cluster alone, and [announces](super::announcer) it if ZooKeeper appears.

use std::{ops::Range, time::Duration};

use config::zookeeper::ZooKeeper;
use futures_util::future::join_all;
use network::{
    stream::{ConnectionSecurity, Stream},
    zookeeper::Error::Refused,
};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use uuid::Uuid;

use super::{
    StartError,
    brokers::{Addresses, Brokers, Cluster, Decision, Entry, GeneratedIds},
    membership::Membership,
    store::{Error, Store},
};

/// Files for ZooKeeper often give 9093 and its neighbours to clients.
const FIRST_PORT: u16 = 9099;
const PORTS_MAX: u16 = 300;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The first cluster in a list begins no sooner after the first read. A new ZooKeeper has not heard from all brokers yet: one
/// that connected while ZooKeeper was starting tries again only after two seconds.
const BEGIN_DELAY: Duration = Duration::from_millis(2500);

/// These brokers wait twice as long if they are not alone in the list, because broker 0 or 1 may run already.
const LATER_IDS: Range<i32> = 2..10;

/// ZooKeeper ends the session of a killed broker up to one tick after its timeout.
const TICK: Duration = Duration::from_secs(3);

const IF_SINGLE: &str = "If this is the only broker, remove zookeeper.connect";

pub(super) struct NewNode {
    /// `None` until a generated id is in the list.
    pub(super) id: Option<i32>,
    /// Its port is 0 until one is in the list.
    pub(super) entry: Entry,
    /// The ports of its other listeners.
    pub(super) own_ports: Vec<u16>,
    pub(super) history: History,
    /// Its settings need no other broker.
    pub(super) may_be_whole_cluster: bool,
}

/// The history that the disk of a node without metadata shows.
pub(super) enum History {
    /// It has had no peers. It joins any cluster, or begins this one.
    Alone(Cluster),
    /// It may have replicas of a cluster with other nodes, and joins no other. This is that cluster's incarnation, if it is recorded.
    Member(Option<Uuid>),
}

pub(super) struct DiscoveredCluster {
    pub(super) node_id: i32,
    pub(super) cluster_id: String,
    pub(super) membership: Membership,
    /// The members of the cluster, including this node, and the nodes that are about to join it.
    pub(super) brokers: Vec<i32>,
}

struct Discovery<'a> {
    zookeeper: &'a ZooKeeper,
    node: NewNode,
    store: Option<Store>,
    first_read_at: Option<Instant>,
    has_entry: bool,
    /// A ZooKeeper on loopback has accepted a connection.
    has_met_server: bool,
    /// The clusters that the list names, and since when.
    clusters: (Vec<Cluster>, Instant),
}

enum Round {
    Found(DiscoveredCluster),
    /// The node waits for these brokers. The list is empty if none is known.
    Waiting(Addresses),
    /// Why the node cannot start. The cause may be a process that is about to end.
    Conflict(String),
}

/// `None` if the node starts alone.
pub(super) async fn run(
    zookeeper: &ZooKeeper,
    node: NewNode,
) -> Result<Option<DiscoveredCluster>, StartError> {
    let began = Instant::now();
    let mut discovery = Discovery {
        zookeeper,
        node,
        store: None,
        first_read_at: None,
        has_entry: false,
        has_met_server: false,
        clusters: (Vec::new(), began),
    };
    let servers = zookeeper.servers.join(",");
    info!("looking for the other brokers in ZooKeeper at {servers}");
    let mut warn_at = began + WARNING_INTERVAL / 2;
    loop {
        let awaited = match discovery.round().await {
            Ok(Round::Found(found)) => return Ok(Some(found)),
            Ok(Round::Waiting(ids)) if ids.is_empty() => "the other brokers".to_owned(),
            Ok(Round::Waiting(ids)) => format!(
                "one of the brokers {ids:?}, which may have the cluster's metadata. A new cluster begins when all of them have started \
                 empty. For a separate cluster, add a new path such as /second to zookeeper.connect"
            ),
            Ok(Round::Conflict(why))
                if discovery.waited() < zookeeper.connection_timeout + TICK =>
            {
                format!("the end of a conflict: {why}")
            }
            Ok(Round::Conflict(why)) => return Err(refusal(why)),
            Err(err @ (Error::Session(Refused(_)) | Error::Malformed)) if !discovery.is_bound() => {
                return Err(unusable(zookeeper, &err.to_string()));
            }
            Err(err) => {
                if discovery.may_start_alone(began).await {
                    warn!(
                        "this broker is a cluster of its own, because ZooKeeper at {servers} (zookeeper.connect) does not run: {err}"
                    );
                    return Ok(None);
                }
                format!("ZooKeeper at {servers}: {err}. {IF_SINGLE}")
            }
        };
        if warn_at <= Instant::now() {
            warn!("this broker has no metadata, and waits for {awaited}");
            warn_at = Instant::now() + WARNING_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) const APACHE_KAFKA: &str = "brokers of Apache Kafka are registered in ZooKeeper (/brokers/ids), and sordini cannot join a cluster \
                                       that keeps its metadata there. For a separate cluster, add a new path such as /second to \
                                       zookeeper.connect";

pub(super) fn same_id(id: i32, address: &str) -> String {
    format!(
        "the broker at {address} has the id {id} too. Each broker needs its own broker.id and advertised.listeners"
    )
}

/// The refusal of a broker that can never use its ZooKeeper with these settings.
pub(super) fn unusable(zookeeper: &ZooKeeper, why: &str) -> StartError {
    let servers = zookeeper.servers.join(",");
    refusal(format!(
        "ZooKeeper at {servers} (zookeeper.connect) cannot be used: {why}. Remove that cause, or give each broker \
         KAFKA_CONTROLLER_QUORUM_VOTERS as docs/zookeeper.md shows. {IF_SINGLE}"
    ))
}

impl Discovery<'_> {
    async fn round(&mut self) -> Result<Round, Error> {
        let mut store = match self.store.take() {
            Some(store) => store,
            None => Store::connect(self.zookeeper).await?,
        };
        let listed = store.read().await?;
        self.first_read_at.get_or_insert_with(Instant::now);
        let round = if store.has_apache_kafka().await? {
            Round::Conflict(APACHE_KAFKA.to_owned())
        } else {
            self.update(&mut store, &listed).await?
        };
        self.store = Some(store);
        Ok(round)
    }

    async fn update(&mut self, store: &mut Store, listed: &Brokers) -> Result<Round, Error> {
        let mut brokers = listed.clone();
        let mut own = self.node.entry.clone();
        let id = self.node.id.unwrap_or_else(|| listed.id_for(&own));
        let running = self.running(listed).await;
        // Another broker may have inherited the address of this node's predecessor.
        if let Some(address) = brokers.entries.remove(&id).map(|it| it.address())
            && running.contains(&id)
            && !brokers.has_address(&address)
        {
            return Ok(Round::Conflict(same_id(id, &address)));
        }
        if own.port == 0 {
            own.port = self.free_port(&brokers).await;
        }
        let decision = brokers.decide(&own, &running, self.generated_ids(&brokers));
        // A node that was killed while it began a cluster has that id on its disk. It must not let another node go first.
        let is_later = LATER_IDS.contains(&id) && !brokers.entries.is_empty();
        let delay = if is_later { 2 * BEGIN_DELAY } else { BEGIN_DELAY };
        let may_begin = listed.members().next().is_some() || delay <= self.waited();
        own.cluster = match (&decision, &self.node.history) {
            (Decision::Join(cluster), _) => Some(cluster.clone()),
            (Decision::Begin, History::Alone(new)) if may_begin => Some(new.clone()),
            _ => None,
        };
        if decision == Decision::Begin && own.cluster.is_some() {
            brokers.entries.retain(|_, it| it.cluster.is_none());
        }
        brokers.entries.insert(id, own.clone());
        // A decision holds only if the list has not changed during the probes.
        if (own.cluster.is_some() || brokers != *listed) && !store.write(&brokers).await? {
            return Ok(Round::Waiting(Addresses::new()));
        }
        self.node.id = Some(id);
        self.node.entry.port = own.port;
        self.has_entry = true;
        Ok(match (own.cluster, decision) {
            (Some(cluster), _) => Round::Found(found(&brokers, id, own.port, cluster)),
            (None, Decision::Await(ids)) => Round::Waiting(ids),
            (None, _) => Round::Waiting(Addresses::new()),
        })
    }

    /// The members whose controllers accept connections, in the clusters that this node may join.
    async fn running(&self, brokers: &Brokers) -> Vec<i32> {
        let mut probes = Vec::new();
        for (id, entry, cluster) in brokers.members() {
            if !matches!(self.node.history, History::Member(Some(own)) if own != cluster.incarnation)
            {
                let address = entry.address();
                probes.push(async move { accepts(&address).await.then_some(id) });
            }
        }
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// The time since the first read of the list.
    fn waited(&self) -> Duration {
        self.first_read_at.map_or(Duration::ZERO, |it| it.elapsed())
    }

    /// The timeout starts again when another node begins a cluster, because that node does not listen yet.
    fn generated_ids(&mut self, others: &Brokers) -> GeneratedIds {
        let clusters = Vec::from_iter(others.members().map(|(.., it)| it.clone()));
        if clusters != self.clusters.0 {
            self.clusters = (clusters, Instant::now());
        }
        if self.clusters.1.elapsed() < self.zookeeper.connection_timeout {
            GeneratedIds::Awaited
        } else {
            GeneratedIds::GivenUp
        }
    }

    /// Several brokers may share a machine. 0 leaves the choice to the system.
    async fn free_port(&self, others: &Brokers) -> u16 {
        for port in FIRST_PORT..FIRST_PORT + PORTS_MAX {
            let address = protocol::address::host_and_port(&self.node.entry.host, port.into());
            let is_reserved = self.node.own_ports.contains(&port) || others.has_address(&address);
            if !is_reserved && !accepts(&address).await {
                return port;
            }
        }
        0
    }

    /// Whether this node is in the list, has seen a cluster there, or has been part of one. It then waits whatever the error is.
    fn is_bound(&self) -> bool {
        self.has_entry
            || !self.clusters.0.is_empty()
            || matches!(self.node.history, History::Member(_))
    }

    /// A server that has ever accepted a connection is starting, restarting or read-only, and is waited for.
    async fn may_start_alone(&mut self, began: Instant) -> bool {
        let zookeeper = self.zookeeper;
        if !zookeeper.is_on_loopback || !self.node.may_be_whole_cluster || self.is_bound() {
            return false;
        }
        let servers = join_all(zookeeper.servers.iter().map(|it| accepts(it))).await;
        self.has_met_server |= servers.contains(&true);
        let is_overdue = !zookeeper.has_timeout || zookeeper.connection_timeout <= began.elapsed();
        is_overdue && !self.has_met_server
    }
}

fn found(brokers: &Brokers, node_id: i32, port: u16, cluster: Cluster) -> DiscoveredCluster {
    let members = brokers.addresses_in(&cluster);
    let cluster_id = cluster.id;
    let is_first = members.len() == 1;
    if is_first {
        info!(node_id, cluster_id, "this broker begins a new cluster")
    } else {
        info!(node_id, cluster_id, "this broker joins {members:?}")
    }
    let joining = brokers.entries.iter().filter(|it| it.1.cluster.is_none());
    let ids = members.keys().chain(joining.map(|(id, _)| id));
    DiscoveredCluster {
        node_id,
        cluster_id,
        brokers: ids.copied().collect(),
        membership: Membership {
            incarnation: cluster.incarnation,
            port,
            bootstrap_servers: members.into_values().filter(|_| !is_first).collect(),
        },
    }
}

pub(super) async fn accepts(address: &str) -> bool {
    let plain = ConnectionSecurity::default();
    let connected = timeout(PROBE_TIMEOUT, Stream::connect(address, &plain)).await;
    matches!(connected, Ok(Ok(_)))
}

pub(super) fn refusal(why: String) -> StartError {
    StartError::Metadata(controller::error::Error::Setup(why))
}

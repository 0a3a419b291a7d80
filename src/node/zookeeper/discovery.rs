//! How a node without metadata finds its cluster: it reads the list, probes the brokers, decides, and writes its entry, until it may start.
//!
//! If ZooKeeper never responds, the node starts alone, unless its settings need several brokers. Once it has seen the list, it waits.

use std::time::Duration;

use config::zookeeper::ZooKeeper;
use futures_util::future::join_all;
use network::{
    stream::{Security, Stream},
    zookeeper::Error::{Io, Unresolved},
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

/// ZooKeeper ends the session of a killed broker up to one tick after its timeout.
const TICK: Duration = Duration::from_secs(3);

pub(super) struct NewNode {
    /// `None` until a generated id is in the list.
    pub(super) id: Option<i32>,
    /// Its port is 0 until one is in the list.
    pub(super) entry: Entry,
    /// The ports of its other listeners.
    pub(super) own_ports: Vec<u16>,
    pub(super) history: History,
}

/// What the disk of a node without metadata shows.
pub(super) enum History {
    /// It has had no peers. It joins any cluster, or begins this one.
    Alone(Cluster),
    /// It may have replicas of a cluster with other nodes, and joins no other. This is that cluster's incarnation, if it is recorded.
    Member(Option<Uuid>),
}

pub(super) struct Found {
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
    /// The clusters that the list names, and since when.
    clusters: (Vec<Cluster>, Instant),
}

enum Round {
    Found(Found),
    /// For these brokers. Empty if none is known.
    Waiting(Addresses),
    /// Why the node cannot start. The cause may be a process that is about to end.
    Conflict(String),
}

/// `None` if the node starts alone.
pub(super) async fn run(zookeeper: &ZooKeeper, node: NewNode) -> Result<Option<Found>, StartError> {
    let began = Instant::now();
    let mut discovery = Discovery {
        zookeeper,
        node,
        store: None,
        first_read_at: None,
        has_entry: false,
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
            Err(err) if discovery.gives_up(&err, began.elapsed()) => {
                return start_alone(zookeeper, &err.to_string()).map(|()| None);
            }
            Err(err) => format!("ZooKeeper at {servers}: {err}"),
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

/// Warns that ZooKeeper cannot be used, or fails if one broker is not enough.
pub(super) fn start_alone(zookeeper: &ZooKeeper, why: &str) -> Result<(), StartError> {
    let servers = zookeeper.servers.join(",");
    let unusable = format!("ZooKeeper at {servers} (zookeeper.connect) cannot be used: {why}");
    if let Some(key) = zookeeper.needs_several {
        return Err(refusal(format!(
            "{key} needs several brokers, and {unusable}. Start ZooKeeper first, or give each broker KAFKA_CONTROLLER_QUORUM_VOTERS as \
             docs/zookeeper.md shows. If this is the only broker, set {key} to 1"
        )));
    }
    warn!("this broker is a cluster of its own, because {unusable}");
    Ok(())
}

impl Discovery<'_> {
    async fn round(&mut self) -> Result<Round, Error> {
        let mut store = match self.store.take() {
            Some(store) => store,
            None => Store::connect(self.zookeeper).await?,
        };
        let listed = store.read().await?;
        self.first_read_at.get_or_insert_with(Instant::now);
        let round = match store.has_apache_kafka().await? {
            true => Round::Conflict(APACHE_KAFKA.to_owned()),
            false => self.update(&mut store, &listed).await?,
        };
        self.store = Some(store);
        Ok(round)
    }

    async fn update(&mut self, store: &mut Store, listed: &Brokers) -> Result<Round, Error> {
        let (mut brokers, mut own) = (listed.clone(), self.node.entry.clone());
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
        let may_begin = listed.members().next().is_some() || BEGIN_DELAY <= self.waited();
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
        (self.node.id, self.node.entry.port, self.has_entry) = (Some(id), own.port, true);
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
        match self.clusters.1.elapsed() < self.zookeeper.connection_timeout {
            true => GeneratedIds::Awaited,
            false => GeneratedIds::GivenUp,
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

    fn gives_up(&self, err: &Error, waited: Duration) -> bool {
        let zookeeper = self.zookeeper;
        let may_be_starting = match err {
            Error::Session(Unresolved(_)) => zookeeper.expects_several,
            Error::Session(Io(_)) => zookeeper.expects_several || !zookeeper.may_be_embedded,
            _ => false,
        };
        let knows_others = self.has_entry || !self.clusters.0.is_empty();
        let must_wait = knows_others || matches!(self.node.history, History::Member(_));
        !must_wait && (!may_be_starting || zookeeper.connection_timeout <= waited)
    }
}

fn found(brokers: &Brokers, node_id: i32, port: u16, cluster: Cluster) -> Found {
    let (members, cluster_id) = (brokers.addresses_in(&cluster), cluster.id);
    let is_first = members.len() == 1;
    match is_first {
        true => info!(node_id, cluster_id, "this broker begins a new cluster"),
        false => info!(node_id, cluster_id, "this broker joins {members:?}"),
    }
    let joining = brokers.entries.iter().filter(|it| it.1.cluster.is_none());
    let ids = members.keys().chain(joining.map(|(id, _)| id));
    Found {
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
    let plain = Security::default();
    let connected = timeout(PROBE_TIMEOUT, Stream::connect(address, &plain)).await;
    matches!(connected, Ok(Ok(_)))
}

pub(super) fn refusal(why: String) -> StartError {
    StartError::Metadata(controller::error::Error::Setup(why))
}

//! Brokers that share a `zookeeper.connect` and name no quorum find each other there, and form an ordinary dynamic quorum.
//!
//! ZooKeeper holds only a list of the [`brokers`] with their addresses. It never holds metadata, and the disks are right if it disagrees.
//!
//! | the node | what it does |
//! |---|---|
//! | has metadata | starts at once |
//! | has none | [`discovery`] decides whether it joins a cluster, begins one, or waits |
//! | runs | [`announcer`] keeps its entry in the list, and tells its controller where the others are |

mod announcer;
mod brokers;
mod discovery;
mod membership;
mod store;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use cluster::{ClusterImage, ListenerEndpoint};
use config::{Config, Listener, ZooKeeperQuorum, is_loopback, zookeeper::ZooKeeper};
use controller::quorum::{formatted::has_had_other_voters, voters::QuorumHandle};
use network::task;
use nix::{ifaddrs::getifaddrs, sys::socket::SockaddrStorage};
use protocol::address::host_and_port;
use storage::{
    directory::{self, Directory},
    disk::Disk,
    properties::{encode_uuid, new_directory_id},
};
use tokio::{sync::watch, task::JoinHandle, time::timeout};
use tracing::warn;
use uuid::Uuid;

use self::{
    brokers::{Cluster, Entry},
    discovery::{History, NewNode, accepts, refusal},
    membership::Membership,
};
use super::{
    health::Health,
    start::{StartError, has_metadata, stored_cluster_id},
};
use crate::{broker::Broker, server::is_own_address};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a new node waits for the others that started with it. A listed broker may have been stopped meanwhile.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(15);
const BROKERS_TIMEOUT: Duration = Duration::from_secs(3);

/// A starting node that knows its quorum.
pub(super) struct Member {
    zookeeper: ZooKeeper,
    node_id: i32,
    entry: Entry,
    /// `None` if the node's cluster began without ZooKeeper.
    membership: Option<Membership>,
    /// The brokers of the cluster, if this start has found it.
    discovered: Vec<i32>,
}

impl Member {
    /// Completes `config` with the node's quorum, id and cluster id. `None` if the node does not use ZooKeeper.
    pub(super) async fn find(
        disk: &dyn Disk,
        config: &mut Config,
    ) -> Result<Option<Self>, StartError> {
        let Some(zookeeper) = config.zookeeper().cloned() else {
            return Ok(None);
        };
        let home = config.metadata_log_dir.clone();
        if zookeeper.is_secured {
            let why = "the settings require TLS there, or ACLs without a password, which is not supported";
            if !has_metadata(disk, &home)? || !config.may_be_whole_cluster() {
                return Err(discovery::unusable(&zookeeper, why));
            }
            warn!("this broker stays a cluster of its own, because it cannot use ZooKeeper: {why}");
            return Ok(None);
        }
        let node_id = if zookeeper.generates_id {
            (config.all_dirs()).find_map(|dir| directory::node_id(disk, dir))
        } else {
            Some(config.node_id)
        };
        let advertised = inter_broker(config, &config.advertised_listeners);
        let mut member = Self {
            node_id: node_id.unwrap_or(config.node_id),
            entry: Entry {
                host: controller_host(config, &zookeeper).await,
                port: config.controller_listeners.first().map_or(0, |it| it.port),
                advertised: advertised
                    .filter(|_| !config.advertises_localhost)
                    .map(Listener::to_string),
                has_generated_id: zookeeper.generates_id,
                cluster: None,
            },
            membership: Membership::read(disk, &home),
            discovered: Vec::new(),
            zookeeper,
        };
        if !has_metadata(disk, &home)? {
            member.discover(disk, config, node_id).await?;
        }
        let warnings = config.set_quorum(member.quorum().await);
        for warning in warnings.map_err(|err| refusal(err.to_string()))? {
            warn!("{warning}");
        }
        Ok(Some(member))
    }

    /// Records a new membership, and starts the task that keeps the list current. Call it before the controller writes to `home`.
    pub(super) fn announce(
        &self,
        (disk, home): (&dyn Disk, &Directory),
        cluster_id: &str,
        endpoints: &[ListenerEndpoint],
        (voters, health): (QuorumHandle, Arc<Health>),
        mut stopping: watch::Receiver<bool>,
    ) -> Result<JoinHandle<()>, StartError> {
        let membership = self.membership.as_ref();
        if let Some(new) = membership.filter(|_| !self.discovered.is_empty()) {
            new.write(disk, home.path())?;
        }
        let entry = Entry {
            port: endpoints.first().map_or(0, |it| it.port),
            cluster: Some(Cluster {
                id: cluster_id.to_owned(),
                incarnation: membership.map_or(home.id(), |it| it.incarnation),
            }),
            ..self.entry.clone()
        };
        let announcing =
            announcer::run(self.zookeeper.clone(), self.node_id, entry, voters, health);
        Ok(task::spawn(async move {
            tokio::select! {
                never = announcing => match never {},
                _ = stopping.wait_for(|it| *it) => (),
            }
        }))
    }

    /// Waits until the brokers that started together are voters. Otherwise the first would serve alone for seconds, and create its
    /// internal topics with one replica.
    pub(super) async fn wait_for_voters(&self, broker: &Broker) {
        let has_joined = |image: &ClusterImage, id| {
            let is_static = image.kraft_version() == 0 && !image.brokers.is_empty();
            is_static || image.voter(id).is_some()
        };
        let missing = self.wait_for(broker, VOTERS_TIMEOUT, has_joined).await;
        if !missing.is_empty() {
            warn!("ZooKeeper lists the brokers {missing:?}, and they have not joined the quorum");
        }
    }

    /// Waits until they are unfenced too. An init container creates its replicated topics as soon as one broker responds.
    pub(super) async fn wait_for_brokers(&self, broker: &Broker) {
        let serves = |image: &ClusterImage, id| image.brokers.get(&id).is_some_and(|it| !it.fenced);
        let missing = self.wait_for(broker, BROKERS_TIMEOUT, serves).await;
        if !missing.is_empty() && self.zookeeper.generates_id {
            warn!(
                "the brokers {missing:?} do not serve, and still count for the quorum's majority. If this broker replaces one of \
                 them, see \"Generated ids\" in docs/zookeeper.md"
            );
        }
    }

    /// Returns the discovered brokers that are not ready in time.
    async fn wait_for(
        &self,
        broker: &Broker,
        limit: Duration,
        is_ready: fn(&ClusterImage, i32) -> bool,
    ) -> Vec<i32> {
        if self.discovered.len() < 2 {
            return Vec::new();
        }
        let ids = || self.discovered.iter().copied();
        let mut images = broker.router().watch_image();
        let _ = timeout(limit, images.wait_for(|it| ids().all(|id| is_ready(it, id)))).await;
        ids().filter(|id| !is_ready(&broker.image(), *id)).collect()
    }

    /// The system chooses the port if none is recorded, or another program has taken it. The other nodes read it from the list.
    async fn quorum(&self) -> ZooKeeperQuorum {
        let host = &self.entry.host;
        let recorded = self.membership.clone().unwrap_or_default();
        let is_taken =
            recorded.port != 0 && accepts(&host_and_port(host, recorded.port.into())).await;
        ZooKeeperQuorum {
            node_id: self.node_id,
            host: host.clone(),
            port: if is_taken { 0 } else { recorded.port },
            bootstrap_servers: recorded.bootstrap_servers,
        }
    }

    async fn discover(
        &mut self,
        disk: &dyn Disk,
        config: &mut Config,
        node_id: Option<i32>,
    ) -> Result<(), StartError> {
        let membership = self.membership.as_ref();
        let has_had_peers = membership.is_some_and(|it| !it.bootstrap_servers.is_empty())
            || has_had_other_voters(disk, &config.metadata_log_dir)?;
        let cluster_id = new_cluster_id(disk, config)?;
        let own_ports = config.listeners.iter().map(|it| it.port);
        let new = NewNode {
            id: node_id,
            entry: self.entry.clone(),
            own_ports: own_ports.chain(config.metrics_listener.map(|it| it.port())).collect(),
            may_be_whole_cluster: config.may_be_whole_cluster(),
            history: if has_had_peers {
                History::Member(membership.map(|it| it.incarnation))
            } else {
                History::Alone(Cluster { id: cluster_id.clone(), incarnation: Uuid::new_v4() })
            },
        };
        let found = discovery::run(&self.zookeeper, new).await?;
        let cluster_id = found.as_ref().map_or(cluster_id, |it| it.cluster_id.clone());
        config.cluster_id = config.chosen_cluster_id().or(Some(cluster_id));
        if let Some(found) = found {
            self.node_id = found.node_id;
            self.membership = Some(found.membership);
            self.discovered = found.brokers;
        }
        Ok(())
    }
}

/// The id of a cluster that this node begins. It is not the image's, so that clients and nodes notice a second cluster.
fn new_cluster_id(disk: &dyn Disk, config: &Config) -> Result<String, StartError> {
    let known = stored_cluster_id(disk, config)?.or(config.chosen_cluster_id());
    Ok(known.unwrap_or_else(|| encode_uuid(new_directory_id())))
}

/// The host at which other nodes reach this controller. Many files advertise the Docker host, which does not publish its port.
async fn controller_host(config: &Config, zookeeper: &ZooKeeper) -> String {
    let Some(bound) = inter_broker(config, &config.listeners) else {
        return zookeeper.own_host.clone();
    };
    let advertised = inter_broker(config, &config.advertised_listeners).map(|it| &it.host);
    let is_wildcard = matches!(&*bound.host, "" | "0.0.0.0" | "::");
    // A certificate has the advertised name.
    let suits = |host: &&String| bound.protocol.is_encrypted() || is_wildcard && !is_loopback(host);
    if let Some(host) = advertised.filter(suits) {
        let all = [SocketAddr::from((Ipv4Addr::UNSPECIFIED, bound.port))];
        if timeout(LOOKUP_TIMEOUT, is_own_address(host, bound.port, &all)).await == Ok(true) {
            return host.clone();
        }
    }
    if !is_wildcard {
        return bound.host.clone();
    }
    // On Docker's default network, only the container itself can resolve its name.
    let lookup = tokio::net::lookup_host((&*zookeeper.own_host, 0));
    let found = timeout(LOOKUP_TIMEOUT, lookup).await.into_iter();
    let named = found.flatten().flatten().min_by_key(SocketAddr::is_ipv6);
    let interfaces = interface_addresses();
    let own = match named.map(|it| it.ip()) {
        // Some files give every container the address of the Docker host as its name.
        Some(ip) if !ip.is_loopback() && !interfaces.contains(&ip) => {
            interfaces.into_iter().find(|it| it.is_ipv4() && !it.is_loopback()).or(Some(ip))
        }
        named => named,
    };
    own.map_or_else(|| "localhost".to_owned(), |it| it.to_string())
}

fn interface_addresses() -> Vec<IpAddr> {
    let addresses = getifaddrs().into_iter().flatten().filter_map(|it| it.address);
    let ip = |it: SockaddrStorage| {
        let v4 = it.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        v4.or_else(|| Some(it.as_sockaddr_in6()?.ip().into()))
    };
    addresses.filter_map(ip).collect()
}

fn inter_broker<'a>(config: &Config, listeners: &'a [Listener]) -> Option<&'a Listener> {
    let name = &config.inter_broker_listener_name;
    listeners.iter().find(|it| it.name == *name)
}

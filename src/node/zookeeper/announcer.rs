//! The task that keeps a running node in the list of brokers, also after ZooKeeper has lost its data.
//!
//! It gives the controller the listed addresses of the other voters. Containers that are created anew may all have other names and
//! addresses than the metadata records, and only a majority could change that record.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::{replace, take},
    sync::Arc,
    time::Duration,
};

use config::zookeeper::ZooKeeper;
use controller::quorum::voters::QuorumHandle;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, error, info, warn};

use super::{
    brokers::{Brokers, Entry},
    discovery::{APACHE_KAFKA, accepts, same_id},
    store::{Error, Store},
};
use crate::node::health::Health;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval of attempts to connect. A cluster must be in a new ZooKeeper before an empty node begins another one. On a single
/// node the interval grows with an outage beyond [`LATE_START_MAX`], because ZooKeeper may have been removed for good.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
const LATE_START_MAX: Duration = Duration::from_secs(600);

struct Announcer {
    node_id: i32,
    own: Entry,
    voters: QuorumHandle,
    health: Arc<Health>,
    /// The controllers of other clusters that may run. One with this node's id is in the list only at times.
    strangers: BTreeSet<String>,
    connected_at: Instant,
    logged: LoggedMessages,
}

/// Each message is logged once.
#[derive(Default)]
struct LoggedMessages {
    listed: bool,
    apache_kafka: bool,
    same_id: bool,
    other_cluster: bool,
    two_voters: bool,
    users: bool,
}

pub(super) async fn run(
    zookeeper: ZooKeeper,
    node_id: i32,
    own: Entry,
    voters: QuorumHandle,
    health: Arc<Health>,
) -> ! {
    let mut announcer = Announcer {
        node_id,
        own,
        voters,
        health,
        strangers: BTreeSet::new(),
        connected_at: Instant::now(),
        logged: LoggedMessages::default(),
    };
    loop {
        let began = Instant::now();
        let Err(err) = announcer.session(&zookeeper).await;
        debug!(%err, "ZooKeeper cannot be used");
        // A voter may move while the list cannot be read.
        announcer.voters.override_addresses(BTreeMap::new());
        announcer.probe_strangers().await;
        let outage = announcer.connected_at.elapsed().saturating_sub(LATE_START_MAX);
        let backoff = if announcer.voters.are_several() {
            BACKOFF_MIN
        } else {
            (outage / 20).clamp(BACKOFF_MIN, BACKOFF_MAX)
        };
        sleep_until(began + backoff).await;
    }
}

impl Announcer {
    async fn session(&mut self, zookeeper: &ZooKeeper) -> Result<!, Error> {
        let mut store = Store::connect(zookeeper).await?;
        if store.has_apache_kafka().await? && !replace(&mut self.logged.apache_kafka, true) {
            error!("{APACHE_KAFKA}");
        }
        let mut was_listed = false;
        loop {
            let mut brokers = store.read().await?;
            let previous = brokers.entries.insert(self.node_id, self.own.clone());
            if let Some(other) = previous.as_ref().filter(|it| **it != self.own)
                && was_listed
                && !replace(&mut self.logged.same_id, true)
            {
                error!("{}", same_id(self.node_id, &other.address()));
            }
            if previous.as_ref() != Some(&self.own) && !store.write(&brokers).await? {
                sleep(BACKOFF_MIN).await;
                continue;
            }
            was_listed = true;
            self.connected_at = Instant::now();
            if let Some(cluster) = &self.own.cluster {
                (self.voters).override_addresses(brokers.addresses_in(cluster));
            }
            self.log_state(&brokers);
            self.note_strangers(&brokers, previous.as_ref());
            self.probe_strangers().await;
            if !self.logged.users && store.has_users().await? {
                self.logged.users = true;
                warn!(
                    "the users in ZooKeeper (/config/users) are not read. Name SCRAM accounts in KAFKA_CLIENT_USERS and \
                     KAFKA_CLIENT_PASSWORDS before the cluster's first start, or add them with kafka-configs --bootstrap-server"
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// `replaced` is the entry that had this node's id.
    fn note_strangers(&mut self, brokers: &Brokers, replaced: Option<&Entry>) {
        let is_own = |it: &&Entry| it.cluster.is_none() || it.cluster == self.own.cluster;
        let (own, others): (Vec<_>, Vec<_>) =
            brokers.entries.values().chain(replaced).partition(is_own);
        self.strangers.extend(others.into_iter().map(Entry::address));
        // A member may have inherited the address of a stranger that is gone.
        for entry in own {
            self.strangers.remove(&entry.address());
        }
    }

    async fn probe_strangers(&mut self) {
        let probe = |address: String| async move { accepts(&address).await.then_some(address) };
        let running = join_all(take(&mut self.strangers).into_iter().map(probe)).await;
        self.strangers = running.into_iter().flatten().collect();
        self.health.set_split(!self.strangers.is_empty());
    }

    fn log_state(&mut self, brokers: &Brokers) {
        if !replace(&mut self.logged.listed, true) {
            info!("ZooKeeper lists this broker, with its controller at {}", self.own.address());
        }
        let others = (brokers.members()).filter(|(_, it, _)| it.cluster != self.own.cluster);
        let others = Vec::from_iter(others.map(|(id, ..)| id));
        if !others.is_empty() && !replace(&mut self.logged.other_cluster, true) {
            error!(
                "the brokers {others:?} have the same zookeeper.connect, but belong to another cluster. Each cluster keeps its own \
                 topics, and clients must not mix their addresses. See \"Separate clusters\" in docs/zookeeper.md"
            );
        }
        let are_two = brokers.entries.len() == 2 && self.voters.ids().count() == 2;
        if are_two && !replace(&mut self.logged.two_voters, true) {
            warn!(
                "the cluster has two brokers, and its quorum needs both. It takes a third to elect leaders while one is down"
            );
        }
    }
}

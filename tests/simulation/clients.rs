//! The clients. Each is a process on a host of its own, knows the cluster only by Kafka's protocol, and never pauses for a fault.

pub(crate) mod admin;
pub(crate) mod consumer;
pub(crate) mod job;
mod members;
pub(crate) mod offsets;
pub(crate) mod producer;
mod share;
mod transactions;

use std::{collections::BTreeMap, net::SocketAddr, ops::Range, sync::Arc, time::Duration};

use kafka_protocol::{
    messages::{
        FindCoordinatorRequest, MetadataRequest, metadata_response::MetadataResponsePartition,
    },
    protocol::Request,
};
use network::{peer::Peer, stream::Caller};
use protocol::{error::ErrorCode, message::Message};
use simulator::{Process, now, random};
use tokio::{
    runtime::{Builder, Runtime},
    sync::watch,
    time::sleep,
};
use uuid::Uuid;

use self::transactions::Version;
use crate::{
    judge::Judge,
    node::Site,
    setup::{Partition, Setup},
};

/// The numbers of the clients' hosts.
pub(crate) const HOSTS: Range<i32> = 11..19;

/// The groups that commit offsets: without transactions, and in those of version 1 and 2. The latter are transactional ids too.
pub(crate) const GROUPS: [&str; 3] = ["consumer", "version-1", "version-2"];

/// The group that has members. They read the topic [`PLAIN`](crate::setup::PLAIN).
pub(crate) const MEMBERS: &str = "members";

pub(crate) const CLIENT_ID: &str = "client";

/// `retry.backoff.ms`.
const BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Client {
    pub(crate) judge: Arc<Judge>,
    /// By the name of the partition. It is refreshed only after an error.
    pub(crate) metadata: BTreeMap<String, MetadataResponsePartition>,
    topic_ids: BTreeMap<String, Uuid>,
    site: Site,
    brokers: &'static [i32],
    /// `request.timeout.ms`.
    timeout: Duration,
    peers: BTreeMap<i32, Peer>,
    coordinators: BTreeMap<Coordinator, i32>,
    /// Requests without a response, which may still take effect.
    unanswered: usize,
}

/// The protocol of [`MEMBERS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupKind {
    Classic,
    Consumer,
    Share,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Coordinator {
    Group(&'static str),
    Transaction(&'static str),
}

/// Has the time until which clients work at full speed. A fault should meet full pipelines, but a whole run of them would take too long.
#[derive(Clone)]
pub(crate) struct Pace(pub(crate) watch::Receiver<Duration>);

pub(crate) fn start(setup: &Setup, judge: &Arc<Judge>, pace: &Pace) {
    for id in HOSTS {
        let timeout = Duration::from_secs(random::one_of(&[2, 5, 30]));
        let (client, pace) = (Client::new(Site::East, setup, judge, timeout), pace.clone());
        let kind = setup.group_kind;
        Process::spawn(Site::East.host(id), move || match id - HOSTS.start {
            0 => runtime().block_on(consumer::run(client)),
            1 => runtime().block_on(offsets::run(client, pace)),
            2 => runtime().block_on(transactions::run(client, pace, Version::One)),
            3 => runtime().block_on(transactions::run(client, pace, Version::Two)),
            4 => runtime().block_on(producer::run(client, pace, 1..4)),
            5 => runtime().block_on(producer::run(client, pace, 20..200)),
            _ if kind == GroupKind::Share => runtime().block_on(share::run(client, pace)),
            _ => runtime().block_on(members::run(client, pace, kind)),
        });
    }
}

pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

impl Pace {
    /// Waits for the application's next step.
    async fn next(&mut self) {
        let is_rushing = now() < *self.0.borrow_and_update();
        let gap = random::millis(if is_rushing { 2..32 } else { 250..4000 });
        let _ = tokio::time::timeout(gap, self.0.changed()).await;
    }
}

impl Client {
    pub(crate) fn new(site: Site, setup: &Setup, judge: &Arc<Judge>, timeout: Duration) -> Self {
        Self {
            judge: Arc::clone(judge),
            metadata: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            site,
            brokers: setup.roles.brokers,
            timeout,
            peers: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            unanswered: 0,
        }
    }

    /// A broker's metadata can be stale. The client does not go back to an earlier leader epoch (KIP-320).
    pub(crate) async fn refresh(&mut self) -> Option<()> {
        let (known, topic_ids) = (self.metadata.clone(), self.topic_ids.clone());
        self.refresh_from(random::one_of(self.brokers)).await?;
        for (name, known) in known {
            let is_older = |it: &MetadataResponsePartition| it.leader_epoch < known.leader_epoch;
            if self.metadata.get(&name).is_some_and(is_older)
                && self.topic_ids[&name] == topic_ids[&name]
            {
                self.metadata.insert(name, known);
            }
        }
        Some(())
    }

    pub(crate) async fn refresh_from(&mut self, broker: i32) -> Option<()> {
        let request = MetadataRequest::default().with_topics(None);
        let response = self.call(broker, 12, &request).await?;
        self.metadata.clear();
        for topic in response.topics {
            let name = topic.name?.0;
            for partition in topic.partitions {
                let name = format!("{name}-{}", partition.partition_index);
                self.topic_ids.insert(name.clone(), topic.topic_id);
                self.metadata.insert(name, partition);
            }
        }
        Some(())
    }

    /// With those that an operator has added.
    pub(crate) fn partitions(&self, topic: &'static str) -> Vec<Partition> {
        let first = Partition::of(&[topic]);
        let exists =
            |it: &Partition| first.contains(it) || self.metadata.contains_key(&it.to_string());
        (0..).map(|index| Partition { topic, index }).take_while(exists).collect()
    }

    fn leader(&self, partition: Partition) -> Option<i32> {
        let leader = self.metadata.get(&partition.to_string())?.leader_id.0;
        (0 <= leader).then_some(leader)
    }

    async fn call<R: Message>(
        &mut self,
        broker: i32,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let mut peer = match self.peers.remove(&broker).and_then(Peer::if_open) {
            Some(peer) => peer,
            None => connect(self.site.address(broker), self.timeout).await?,
        };
        let response = peer.call(version, request, self.timeout).await;
        match &response {
            Ok(_) => _ = self.peers.insert(broker, peer),
            Err(err @ network::peer::Error::Unsendable { .. }) => panic!("{err}"),
            Err(_) => self.unanswered += 1,
        }
        response.ok()
    }

    async fn call_any<R: Message>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        self.call(random::one_of(self.brokers), version, request).await
    }

    /// Retries until the request succeeds or fails for good. `code` finds the error in a response.
    async fn call_coordinator<R: Request>(
        &mut self,
        coordinator: Coordinator,
        (version, request): (i16, &R),
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        let mut backoff = BACKOFF / 5;
        loop {
            if let Some(broker) = self.take_coordinator(coordinator).await
                && let Some(response) = self.call(broker, version, request).await
            {
                let error = ErrorCode::try_from_code(code(&response));
                if !error.is_some_and(is_retriable) {
                    self.coordinators.insert(coordinator, broker);
                    return error.map_or(Ok(response), Err);
                }
            }
            sleep(backoff).await;
            backoff = (2 * backoff).min(10 * BACKOFF);
        }
    }

    async fn take_coordinator(&mut self, coordinator: Coordinator) -> Option<i32> {
        if let Some(broker) = self.coordinators.remove(&coordinator) {
            return Some(broker);
        }
        let (key_type, key) = match coordinator {
            Coordinator::Group(id) => (0, id),
            Coordinator::Transaction(id) => (1, id),
        };
        let request =
            FindCoordinatorRequest::default().with_key_type(key_type).with_key(key.into());
        let response = self.call_any(3, &request).await?;
        (response.error_code == 0).then_some(response.node_id.0)
    }

    fn timeout_ms(&self) -> i32 {
        self.timeout.as_millis().try_into().unwrap()
    }
}

async fn connect(address: SocketAddr, timeout: Duration) -> Option<Peer> {
    let (address, caller) = (address.to_string(), Caller::plain(CLIENT_ID));
    Peer::connect(&address, &caller, timeout.min(Duration::from_secs(10))).await.ok()
}

fn is_retriable(error: ErrorCode) -> bool {
    error.is_retriable() || error == ErrorCode::ConcurrentTransactions
}

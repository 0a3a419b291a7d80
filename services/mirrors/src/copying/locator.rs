//! Finds the leaders of the source's partitions.
//!
//! A broker that is cut off from its controller keeps responding with old metadata. The locator therefore moves on to another broker after
//! a while, and not only after an error.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use client::{Error, Refusal, mirrors::source_settings, server_addresses, topic_name};
use cluster::mirrors::{Connection, MirroredTopic};
use kafka_protocol::messages::{
    MetadataRequest, MetadataResponse, metadata_request::MetadataRequestTopic,
};
use network::{
    clock,
    peer::{self, Peer},
    stream::Caller,
    task,
};
use protocol::{address::host_and_port, error::ErrorCode};
use uuid::Uuid;

use crate::source::explain;

const METADATA_VERSION: i16 = 12;

/// How long one broker is believed.
const TURN_MS: i64 = 15_000;

/// The most brokers that take turns with the bootstrap servers.
const BROKERS_MAX: usize = 8;

/// The credentials and the timeouts of a mirror's connections.
pub(super) struct Dialer {
    servers: Vec<String>,
    caller: Caller,
    connect_timeout: Duration,
    pub(super) request_timeout: Duration,
}

pub(super) struct Locator {
    connection: Connection,
    dialer: Option<Arc<Dialer>>,
    /// The addresses in the last response.
    brokers: Vec<String>,
    turn: usize,
    /// The connection, and the end of its turn.
    peer: Option<(Peer, i64)>,
}

/// One response of the source.
pub(super) struct Routes {
    pub(super) dialer: Arc<Dialer>,
    brokers: BTreeMap<i32, String>,
    topics: BTreeMap<String, SourceTopic>,
}

struct SourceTopic {
    error: Option<ErrorCode>,
    id: Uuid,
    /// The leader's id and epoch, by partition index.
    leaders: BTreeMap<i32, (i32, i32)>,
}

/// The leader of a partition at the source.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Route<'a> {
    pub(super) address: &'a str,
    pub(super) leader_epoch: i32,
}

impl Dialer {
    /// It may read the system's certificates.
    fn new(connection: &Connection) -> Result<Self, Error> {
        let (servers, settings) = source_settings(connection.iter())?;
        Ok(Self {
            servers: server_addresses(&servers)?,
            caller: settings.security()?.caller(&settings.client_id),
            connect_timeout: settings.connect_timeout,
            request_timeout: settings.request_timeout,
        })
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Peer, peer::Error> {
        Peer::connect(address, &self.caller, self.connect_timeout).await
    }
}

impl Locator {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, dialer: None, brokers: Vec::new(), turn: 0, peer: None }
    }

    /// Requests the metadata of these topics from one broker.
    pub(super) async fn locate(&mut self, topics: &BTreeSet<String>) -> Result<Routes, String> {
        let dialer = self.dialer().await?;
        let response = self.request(&dialer, topics).await.map_err(|err| explain(&err))?;
        let routes = Routes::new(dialer, response);
        self.brokers = routes.brokers.values().take(BROKERS_MAX).cloned().collect();
        Ok(routes)
    }

    /// The number of attempts after which each address has had one.
    pub(super) fn address_count(&self) -> usize {
        self.dialer.as_ref().map_or(1, |it| it.servers.len()) + self.brokers.len()
    }

    async fn dialer(&mut self) -> Result<Arc<Dialer>, String> {
        if let Some(dialer) = &self.dialer {
            return Ok(Arc::clone(dialer));
        }
        let connection = self.connection.clone();
        let built = task::spawn_blocking(move || Dialer::new(&connection)).await;
        let dialer = built.map_err(|err| err.to_string())?.map_err(|err| explain(&err))?;
        Ok(Arc::clone(self.dialer.insert(Arc::new(dialer))))
    }

    async fn request(
        &mut self,
        dialer: &Dialer,
        topics: &BTreeSet<String>,
    ) -> Result<MetadataResponse, Error> {
        let now = clock::steady_now();
        let open = self.peer.take().filter(|(_, until)| now < *until);
        let (mut peer, until) = match open.and_then(|(peer, until)| Some((peer.if_open()?, until)))
        {
            Some(open) => open,
            None => (self.connect_to_next(dialer).await?, now + TURN_MS),
        };
        let topic =
            |name: &String| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        let version = peer.version::<MetadataRequest>(METADATA_VERSION)?;
        // A broker responds from memory, so one that takes longer than a connection may is frozen.
        let response = peer.call(version, &request, dialer.connect_timeout).await?;
        self.peer = Some((peer, until));
        Ok(response)
    }

    async fn connect_to_next(&mut self, dialer: &Dialer) -> Result<Peer, Error> {
        let next = dialer.servers.iter().chain(&self.brokers).nth(self.turn % self.address_count());
        self.turn = self.turn.wrapping_add(1);
        let address = next.ok_or_else(|| Error::Address(String::new()))?;
        dialer.connect(address).await.map_err(Error::Bootstrap)
    }
}

impl Routes {
    fn new(dialer: Arc<Dialer>, response: MetadataResponse) -> Self {
        let brokers =
            response.brokers.iter().map(|it| (it.node_id.0, host_and_port(&it.host, it.port)));
        let topics = response.topics.iter().filter_map(|topic| {
            let leaders = topic
                .partitions
                .iter()
                .map(|it| (it.partition_index, (it.leader_id.0, it.leader_epoch)));
            let error = ErrorCode::try_from_code(topic.error_code);
            let found = SourceTopic { error, id: topic.topic_id, leaders: leaders.collect() };
            Some((topic.name.as_ref()?.0.to_string(), found))
        });
        Self { dialer, brokers: brokers.collect(), topics: topics.collect() }
    }

    /// The route of a partition, or why it has none.
    pub(super) fn of(&self, topic: &MirroredTopic, index: i32) -> Result<Route<'_>, String> {
        let found = self.topics.get(&topic.name);
        let found = found.ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?;
        found.error.map_or(Ok(()), |code| Err(refusal(code)))?;
        if found.id != topic.source_topic_id {
            return Err("the source's topic of this name has another id: it was deleted and created again, or the mirror's \
                        bootstrap.servers lead to another cluster"
                .to_owned());
        }
        let leader = found.leaders.get(&index);
        let &(leader, leader_epoch) = leader.ok_or("the source's topic lacks this partition")?;
        let address =
            self.brokers.get(&leader).ok_or("the partition has no leader at the source")?;
        Ok(Route { address, leader_epoch })
    }
}

/// An error code of the source for a topic or a partition, in words.
pub(super) fn refusal(code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed => {
            "the source denies the mirror's user READ on the topic".to_owned()
        }
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::InconsistentTopicId => "the source does not have the topic".to_owned(),
        code => format!("the source refuses: {}", Refusal { code, message: None }),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use cluster::mirrors::MirrorState;
    use kafka_protocol::messages::{
        BrokerId,
        metadata_response::{
            MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
        },
    };

    use super::*;

    #[test]
    fn a_partition_is_routed_only_if_the_topic_has_the_id_that_was_copied() {
        let partition = |index, leader| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(leader))
                .with_leader_epoch(4)
        };
        let named = |name| MetadataResponseTopic::default().with_name(Some(topic_name(name)));
        let broker = MetadataResponseBroker::default()
            .with_node_id(BrokerId(1))
            .with_host("one".into())
            .with_port(9092);
        let response = MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![
            named("orders")
                .with_topic_id(Uuid::from_u128(7))
                .with_partitions(vec![partition(0, 1), partition(1, -1)]),
            named("wages").with_error_code(ErrorCode::TopicAuthorizationFailed.code()),
        ]);
        let routes = Routes::new(dialer(), response);
        let route = |name: &str, id, index| {
            let topic = MirroredTopic {
                topic_id: Uuid::from_u128(100),
                name: name.to_owned(),
                mirror: "east".to_owned(),
                source_topic_id: Uuid::from_u128(id),
                started_at_ms: 0,
                complete_at_ms: 0,
                state: MirrorState::Mirroring,
                marks: BTreeMap::new(),
            };
            routes.of(&topic, index)
        };
        assert_eq!(route("orders", 7, 0), Ok(Route { address: "one:9092", leader_epoch: 4 }));
        for (name, id, index, why) in [
            ("orders", 8, 0, "another id"),
            ("orders", 7, 1, "no leader"),
            ("orders", 7, 2, "lacks this partition"),
            ("wages", 9, 0, "READ"),
            ("other", 9, 0, "does not have the topic"),
        ] {
            let refused = route(name, id, index).expect_err(why);
            assert!(refused.contains(why), "{refused}");
        }
    }

    /// These tests never connect.
    pub(crate) fn dialer() -> Arc<Dialer> {
        let connection = BTreeMap::from([("bootstrap.servers".to_owned(), "one:9092".to_owned())]);
        Arc::new(Dialer::new(&connection.into()).unwrap())
    }
}

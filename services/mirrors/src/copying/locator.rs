//! Finds the leaders of the source's partitions, and says in words why a partition has none.

use std::{collections::BTreeSet, sync::Arc};

use client::{BrokerDialer, BrokerError, Client, LeaderMap};
use cluster::mirrors::{MirrorConnection, MirroredTopic};
use host::Host;
use network::task;
use protocol::error::ErrorCode;

use crate::source::{self, explain};

/// A client of the source that sends only Metadata requests.
pub(super) struct LeaderLocator {
    host: Arc<Host>,
    connection: MirrorConnection,
    /// The first lookup builds the client.
    client: Option<Client>,
}

/// The leader of a partition at the source.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SourceRoute<'a> {
    pub(super) address: &'a str,
    pub(super) leader_epoch: i32,
}

impl LeaderLocator {
    pub(super) fn new(host: &Arc<Host>, connection: MirrorConnection) -> Self {
        Self { host: Arc::clone(host), connection, client: None }
    }

    /// Requests the metadata of these topics from one broker.
    pub(super) async fn locate(&mut self, topics: &BTreeSet<String>) -> Result<LeaderMap, String> {
        let client = match self.client.take() {
            Some(client) => client,
            None => {
                // Building the client blocks, because it may read the certificates of the operating system.
                let (host, connection) = (Arc::clone(&self.host), self.connection.clone());
                let built = task::spawn_blocking(move || {
                    let (servers, settings) = source::settings(&host, &connection)?;
                    Client::new(&servers, settings)
                });
                built.await.map_err(|err| err.to_string())?.map_err(|err| explain(&err))?
            }
        };
        let client = self.client.insert(client);
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        client.leaders_in_turn(&topics).await.map_err(|err| explain(&err))
    }

    pub(super) fn dialer(&self) -> Option<Arc<BrokerDialer>> {
        self.client.as_ref().map(Client::dialer)
    }

    /// Returns the number of failed lookups after which each address of the source has been tried once.
    pub(super) fn address_count(&self) -> usize {
        self.client.as_ref().map_or(1, Client::address_count)
    }
}

impl<'a> SourceRoute<'a> {
    /// Returns the route of a partition, or the reason why it has none.
    pub(super) fn of(
        leaders: &'a LeaderMap,
        topic: &MirroredTopic,
        index: i32,
    ) -> Result<Self, String> {
        let found = leaders.topic(&topic.name).map_err(|it| refusal(it.code))?;
        if found.topic_id != topic.source_topic_id {
            return Err("the source's topic of this name has another id: it was deleted and created again, or the mirror's \
                        bootstrap.servers lead to another cluster"
                .to_owned());
        }
        let leader =
            found.partitions.get(&index).ok_or("the source's topic lacks this partition")?;
        let address = leaders.address(leader.id);
        let address = address.ok_or("the partition has no leader at the source")?;
        Ok(SourceRoute { address, leader_epoch: leader.epoch })
    }
}

/// Explains an error code that the source has returned for a topic or a partition.
pub(super) fn refusal(code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed => {
            "the source denies the mirror's user READ on the topic".to_owned()
        }
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::InconsistentTopicId => "the source does not have the topic".to_owned(),
        code => format!("the source refuses: {}", BrokerError { code, message: None }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use client::topic_name;
    use cluster::mirrors::MirrorState;
    use kafka_protocol::messages::{
        BrokerId, MetadataResponse,
        metadata_response::{
            MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
        },
    };
    use uuid::Uuid;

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
        let leaders = LeaderMap::new(&response);
        let route = |name: &str, id, index| {
            let topic = MirroredTopic {
                topic_id: Uuid::from_u128(100),
                name: name.to_owned(),
                mirror: "east".to_owned(),
                source_topic_id: Uuid::from_u128(id),
                started_at_ms: 0,
                complete_at_ms: 0,
                takeover_epoch: None,
                state: MirrorState::Mirroring,
                marks: BTreeMap::new(),
            };
            SourceRoute::of(&leaders, &topic, index)
        };
        assert_eq!(route("orders", 7, 0), Ok(SourceRoute { address: "one:9092", leader_epoch: 4 }));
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
}

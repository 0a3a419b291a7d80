//! The partitions of topics, and their offsets.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, TopicName,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};

use crate::{BrokerError, Client, Error, leaderless, refused, retry::is_transient, topic_name};

/// The newest ListOffsets that this client sends. It adds the timestamp -6.
const LIST_OFFSETS: i16 = 11;

/// The timestamps that mean the end and the start of a log.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// A topic's name and a partition's index.
pub type TopicPartition = (String, i32);

/// The part of a ListOffsets request for one partition.
#[derive(Debug, Clone, Copy)]
pub struct OffsetQuery<'a> {
    pub topic: &'a str,
    pub index: i32,
    /// A time in ms since the epoch, or a special timestamp such as [`LATEST`].
    pub timestamp: i64,
    /// The epoch that the leader must have, or -1 for any.
    pub leader_epoch: i32,
}

/// The offset that a leader has found for an [`OffsetQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset is -1 if the leader has found none, as when all records are older than the timestamp.
    pub offset: i64,
    pub leader_epoch: i32,
}

impl Client {
    /// Returns the indexes of a topic's partitions in order. Fails if the topic does not exist.
    pub async fn partitions(&mut self, topic: &str) -> Result<Vec<i32>, Error> {
        let leaders = self.leaders(&[topic]).await?;
        Ok(leaders.topic(topic)?.partitions.keys().copied().collect())
    }

    /// Takes the partitions that have no leader now out of `wanted`, and returns them. [`Self::list_offsets`] would wait for those.
    pub async fn take_leaderless(
        &mut self,
        wanted: &mut BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let leaders = self.leaders_of(wanted.keys()).await?;
        let (without, with) = std::mem::take(wanted)
            .into_iter()
            .partition(|(partition, _)| leaders.leader(partition) == Err(leaderless()));
        *wanted = with;
        Ok(without)
    }

    /// Queries the leaders for offsets by timestamp, or by one of the special timestamps (-1 latest, -2 earliest...).
    pub async fn list_offsets(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<ListedOffset, BrokerError>>, Error> {
        self.list_offsets_isolated(wanted, 0).await
    }

    /// Works like [`Self::list_offsets`]. With the isolation level 1, a log ends at its last stable offset.
    pub(crate) async fn list_offsets_isolated(
        &mut self,
        wanted: &BTreeMap<TopicPartition, i64>,
        isolation_level: i8,
    ) -> Result<BTreeMap<TopicPartition, Result<ListedOffset, BrokerError>>, Error> {
        let mut results = BTreeMap::new();
        let mut open = wanted.clone();
        loop {
            let leaders = self.leaders_of(open.keys()).await?;
            let mut by_leader: BTreeMap<i32, Vec<OffsetQuery<'_>>> = BTreeMap::new();
            for (partition, &timestamp) in &open {
                let (topic, index) = (partition.0.as_str(), partition.1);
                let query = OffsetQuery { topic, index, timestamp, leader_epoch: -1 };
                match leaders.leader(partition) {
                    Ok(leader) => by_leader.entry(leader).or_default().push(query),
                    Err(refusal) => _ = results.insert(partition.clone(), Err(refusal)),
                }
            }
            for (leader, queries) in by_leader {
                let request = list_offsets_request(&queries)
                    .with_isolation_level(isolation_level)
                    .with_timeout_ms(self.timeout_ms());
                let response = self.at(leader, LIST_OFFSETS, &request).await?;
                for (topic, index, listed) in listed_offsets(&response) {
                    results.insert((topic.to_owned(), index), listed);
                }
            }
            open.retain(|partition, _| match results.get(partition) {
                Some(Ok(_)) => false,
                Some(Err(refusal)) => is_transient(refusal.code),
                None => true,
            });
            if open.is_empty() || !self.pause().await {
                return Ok(results);
            }
        }
    }
}

/// Builds a consumer's ListOffsets request.
pub fn list_offsets_request(queries: &[OffsetQuery<'_>]) -> ListOffsetsRequest {
    let partitions = queries.iter().map(|it| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(it.index)
            .with_current_leader_epoch(it.leader_epoch)
            .with_timestamp(it.timestamp);
        (it.topic, partition)
    });
    let topics = by_topic(partitions, |name, partitions| {
        ListOffsetsTopic::default().with_name(name).with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics)
}

/// Returns the topic, the index and the result of each partition in a response.
pub fn listed_offsets(
    response: &ListOffsetsResponse,
) -> impl Iterator<Item = (&str, i32, Result<ListedOffset, BrokerError>)> {
    response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |it| {
            let listed = ListedOffset { offset: it.offset, leader_epoch: it.leader_epoch };
            (topic.name.as_str(), it.partition_index, refused(it.error_code, None).map(|()| listed))
        })
    })
}

/// Groups items by topic for a request. `topic` builds the entry of a topic from its name and items. Topics are sorted by name.
pub fn by_topic<'a, N: AsRef<str> + ?Sized + 'a, P, T>(
    items: impl IntoIterator<Item = (&'a N, P)>,
    topic: impl Fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: BTreeMap<&str, Vec<P>> = BTreeMap::new();
    for (name, item) in items {
        topics.entry(name.as_ref()).or_default().push(item);
    }
    let entry = |(name, items)| topic(topic_name(name), items);
    topics.into_iter().map(entry).collect()
}

//! Requests about partitions, to their leaders.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ListOffsetsRequest, TopicName,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::error::ErrorCode;

use crate::{Client, Error, Refusal, refused, topic_name};

/// The newest ListOffsets that is filled in here. It adds the timestamp -6.
const LIST_OFFSETS: i16 = 11;

/// The timestamps that mean the end and the start of a log.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// A topic's name and a partition's index.
pub type Partition = (String, i32);

/// An offset, and the time of the record there if one was found by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// -1: no record is as young as that.
    pub offset: i64,
    pub leader_epoch: i32,
}

impl Client {
    /// The indexes of a topic's partitions; `Err` if there is no such topic.
    pub async fn partitions(&mut self, topic: &str) -> Result<Vec<i32>, Error> {
        let response = self.metadata(Some(&[topic])).await?;
        let topic = response.topics.first().ok_or(unknown_partition())?;
        refused(topic.error_code, None)?;
        let mut partitions: Vec<i32> = topic.partitions.iter().map(|p| p.partition_index).collect();
        partitions.sort_unstable();
        Ok(partitions)
    }

    /// The leader of each partition of these topics, or -1 if it has none. A topic that does not exist has no entries.
    pub async fn leaders(&mut self, topics: &[&str]) -> Result<BTreeMap<Partition, i32>, Error> {
        let response = self.metadata(Some(topics)).await?;
        let mut leaders = BTreeMap::new();
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            for partition in &topic.partitions {
                let at = (name.to_string(), partition.partition_index);
                leaders.insert(at, partition.leader_id.0);
            }
        }
        Ok(leaders)
    }

    /// Like [`Self::leaders`], for the topics of these sorted partitions.
    pub async fn leaders_of(
        &mut self,
        partitions: impl Iterator<Item = &Partition>,
    ) -> Result<BTreeMap<Partition, i32>, Error> {
        let mut topics: Vec<&str> = partitions.map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        self.leaders(&topics).await
    }

    /// Takes the partitions that have no leader now out of `wanted`, and returns them. [`Self::list_offsets`] would wait for those.
    pub async fn take_leaderless(
        &mut self,
        wanted: &mut BTreeMap<Partition, i64>,
    ) -> Result<BTreeMap<Partition, i64>, Error> {
        let leaders = self.leaders_of(wanted.keys()).await?;
        let (without, with) = std::mem::take(wanted)
            .into_iter()
            .partition(|(partition, _)| leaders.get(partition) == Some(&-1));
        *wanted = with;
        Ok(without)
    }

    /// Queries the leaders for offsets by timestamp, or by one of the special timestamps (-1 latest, -2 earliest...).
    pub async fn list_offsets(
        &mut self,
        wanted: &BTreeMap<Partition, i64>,
    ) -> Result<BTreeMap<Partition, Result<ListedOffset, Refusal>>, Error> {
        let mut responses: BTreeMap<Partition, Result<ListedOffset, Refusal>> = BTreeMap::new();
        let mut open = wanted.clone();
        loop {
            let leaders = self.leaders_of(open.keys()).await?;
            let mut by_leader: BTreeMap<i32, BTreeMap<Partition, i64>> = BTreeMap::new();
            for (partition, time) in &open {
                match leaders.get(partition) {
                    None => drop(responses.insert(partition.clone(), Err(unknown_partition()))),
                    Some(-1) => drop(responses.insert(partition.clone(), Err(leaderless()))),
                    Some(&leader) => {
                        let group = by_leader.entry(leader).or_default();
                        group.insert(partition.clone(), *time);
                    }
                }
            }
            for (leader, wanted) in by_leader {
                responses.extend(self.list_offsets_at(leader, &wanted).await?);
            }
            open.retain(|partition, _| responses.get(partition).is_none_or(may_pass));
            if open.is_empty() || !self.pause().await {
                return Ok(responses);
            }
        }
    }

    async fn list_offsets_at(
        &mut self,
        leader: i32,
        wanted: &BTreeMap<Partition, i64>,
    ) -> Result<Vec<(Partition, Result<ListedOffset, Refusal>)>, Error> {
        let partitions = wanted.iter().map(|((topic, index), time)| {
            let partition = ListOffsetsPartition::default().with_partition_index(*index);
            (topic, partition.with_timestamp(*time))
        });
        let topics = by_topic(partitions, |name, partitions| {
            ListOffsetsTopic::default().with_name(name).with_partitions(partitions)
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(topics)
            .with_timeout_ms(self.timeout_ms());
        let timeout = self.settings.request_timeout;
        let response = self.at_for(leader, LIST_OFFSETS, &request, timeout).await?;
        let mut responses = Vec::new();
        for topic in response.topics {
            for outcome in topic.partitions {
                let partition = (topic.name.to_string(), outcome.partition_index);
                let listed = refused(outcome.error_code, None).map(|()| ListedOffset {
                    offset: outcome.offset,
                    leader_epoch: outcome.leader_epoch,
                });
                responses.push((partition, listed));
            }
        }
        Ok(responses)
    }
}

/// The error for a partition that does not exist.
pub fn unknown_partition() -> Refusal {
    Refusal { code: ErrorCode::UnknownTopicOrPartition, message: None }
}

/// The error for a partition that has no leader.
pub fn leaderless() -> Refusal {
    Refusal { code: ErrorCode::LeaderNotAvailable, message: None }
}

/// Is the request worth retrying?
fn may_pass(response: &Result<ListedOffset, Refusal>) -> bool {
    response.as_ref().is_err_and(|refusal| {
        refusal.code.is_retriable() && refusal.code != ErrorCode::UnknownTopicOrPartition
    })
}

/// Groups items by topic for a request. `topic` builds the entry of a topic from its name and items. Topics are sorted by name.
pub fn by_topic<'a, P, T>(
    items: impl IntoIterator<Item = (&'a String, P)>,
    topic: impl Fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: BTreeMap<&str, Vec<P>> = BTreeMap::new();
    for (name, item) in items {
        topics.entry(name).or_default().push(item);
    }
    let entry = |(name, items)| topic(topic_name(name), items);
    topics.into_iter().map(entry).collect()
}

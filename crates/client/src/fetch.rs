//! Builds Fetch requests, and reads their responses (pure). The caller adds the limits, the session and the isolation level.

use kafka_protocol::messages::{
    FetchRequest, FetchResponse, TopicName,
    fetch_request::{FetchPartition, FetchTopic},
    fetch_response::PartitionData,
};
use uuid::Uuid;

use crate::{BrokerError, refused, topic_name};

/// The newest Fetch that names topics. Later versions know them only by id.
pub const FETCH_BY_NAME: i16 = 12;

/// The part of a Fetch request for one partition.
#[derive(Debug, Clone, Copy)]
pub struct PartitionFetch<'a> {
    pub topic: &'a str,
    /// The request's version decides whether the id or the name is sent.
    pub topic_id: Uuid,
    pub index: i32,
    pub offset: i64,
    pub max_bytes: i32,
    /// The epoch that the leader must have, or -1 for any.
    pub leader_epoch: i32,
    /// The leader epoch of the batch before `offset`, or -1. The leader uses it to detect a divergence.
    pub last_fetched_epoch: i32,
}

/// The part of a Fetch response for one partition. The version decides whether it has the topic's name or its id.
#[derive(Debug)]
pub struct FetchedPartition {
    pub topic: TopicName,
    pub topic_id: Uuid,
    pub data: PartitionData,
}

impl<'a> PartitionFetch<'a> {
    /// A fetch by the topic's name, which checks no epoch.
    pub fn new(topic: &'a str, index: i32, offset: i64, max_bytes: i32) -> Self {
        let (topic_id, leader_epoch, last_fetched_epoch) = (Uuid::nil(), -1, -1);
        Self { topic, topic_id, index, offset, max_bytes, leader_epoch, last_fetched_epoch }
    }
}

/// Builds a consumer's request. It keeps the order of the partitions, because a broker fills its response in that order.
pub fn fetch_request(partitions: &[PartitionFetch<'_>]) -> FetchRequest {
    let runs = partitions.chunk_by(|a, b| (a.topic_id, a.topic) == (b.topic_id, b.topic));
    let topics = runs.map(|run| {
        let partitions = run.iter().map(|it| {
            FetchPartition::default()
                .with_partition(it.index)
                .with_current_leader_epoch(it.leader_epoch)
                .with_fetch_offset(it.offset)
                .with_last_fetched_epoch(it.last_fetched_epoch)
                .with_partition_max_bytes(it.max_bytes)
        });
        FetchTopic::default()
            .with_topic(topic_name(run[0].topic))
            .with_topic_id(run[0].topic_id)
            .with_partitions(partitions.collect())
    });
    FetchRequest::default().with_topics(topics.collect())
}

/// Returns the partitions of a response, or the error of the whole request. A partition may have an error code of its own.
pub fn fetched_partitions(
    response: FetchResponse,
) -> Result<impl Iterator<Item = FetchedPartition>, BrokerError> {
    refused(response.error_code, None)?;
    Ok(response.responses.into_iter().flat_map(|entry| {
        let (topic, topic_id) = (entry.topic, entry.topic_id);
        let partitions = entry.partitions.into_iter();
        partitions.map(move |data| FetchedPartition { topic: topic.clone(), topic_id, data })
    }))
}

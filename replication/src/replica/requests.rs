//! Builds a follower's Fetch requests and its client id (pure).

use std::collections::HashMap;

use cluster::PartitionKey;
use kafka_protocol::messages::{
    FetchRequest,
    fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
};
use network::stream::Caller;
use uuid::Uuid;

use super::{
    fetchers::{FetcherId, FetcherKind, FetcherSettings},
    follower::PartitionRequest,
};

/// Returns the client id and the credentials with which a fetcher connects.
pub(super) fn caller(
    settings: &FetcherSettings,
    FetcherId { index, kind, .. }: FetcherId,
) -> Caller {
    let suffix = match kind {
        FetcherKind::Current => "",
        FetcherKind::Synced => "-synced",
        FetcherKind::Backlog => "-backlog",
    };
    let client_id = format!("broker-{}-fetcher-{index}{suffix}", settings.node_id);
    settings.security.caller(&client_id)
}

/// Builds a Fetch request for `partitions`, without the fields of a session.
pub(super) fn fetch_request(
    settings: &FetcherSettings,
    partitions: Vec<(PartitionKey, PartitionRequest)>,
) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ((topic_id, index), request) in partitions {
        let partition = FetchPartition::default()
            .with_partition(index)
            .with_current_leader_epoch(request.leader_epoch)
            .with_fetch_offset(request.position.offset)
            .with_last_fetched_epoch(request.position.last_epoch)
            .with_log_start_offset(request.position.log_start_offset)
            .with_partition_max_bytes(settings.partition_max_bytes);
        match topics.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(partition),
            _ => topics.push(
                FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]),
            ),
        }
    }
    FetchRequest::default()
        .with_max_wait_ms(i32::try_from(settings.wait_max.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(settings.min_bytes)
        .with_max_bytes(settings.response_max_bytes)
        .with_topics(topics)
}

pub(super) fn forgotten_topics(keys: Vec<PartitionKey>) -> Vec<ForgottenTopic> {
    let mut by_topic: HashMap<Uuid, Vec<i32>> = HashMap::new();
    for (topic_id, index) in keys {
        by_topic.entry(topic_id).or_default().push(index);
    }
    by_topic
        .into_iter()
        .map(|(topic_id, partitions)| {
            ForgottenTopic::default().with_topic_id(topic_id).with_partitions(partitions)
        })
        .collect()
}

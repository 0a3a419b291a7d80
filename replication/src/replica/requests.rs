//! The Fetch requests of a follower, and its client id (pure).

use std::collections::HashMap;

use kafka_protocol::messages::{
    FetchRequest,
    fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
};
use network::stream::Caller;
use uuid::Uuid;

use super::{
    fetchers::{FetcherId, Lane, Settings},
    follower::{Key, Wanted},
};

pub(super) fn caller(settings: &Settings, FetcherId { share, lane, .. }: FetcherId) -> Caller {
    let suffix = match lane {
        Lane::Current => "",
        Lane::Synced => "-synced",
        Lane::Backlog => "-backlog",
    };
    let client_id = format!("broker-{}-fetcher-{share}{suffix}", settings.node_id);
    settings.security.caller(&client_id)
}

/// A Fetch of these partitions without a session.
pub(super) fn request(settings: &Settings, wanted: Vec<(Key, Wanted)>) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ((topic_id, index), wanted) in wanted {
        let partition = FetchPartition::default()
            .with_partition(index)
            .with_current_leader_epoch(wanted.leader_epoch)
            .with_fetch_offset(wanted.position.offset)
            .with_last_fetched_epoch(wanted.position.last_epoch)
            .with_log_start_offset(wanted.position.log_start_offset)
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

pub(super) fn forgotten(keys: Vec<Key>) -> Vec<ForgottenTopic> {
    let mut by_topic: HashMap<Uuid, Vec<i32>> = HashMap::new();
    for (topic_id, index) in keys {
        by_topic.entry(topic_id).or_default().push(index);
    }
    let topics = by_topic.into_iter().map(|(topic_id, partitions)| {
        ForgottenTopic::default().with_topic_id(topic_id).with_partitions(partitions)
    });
    topics.collect()
}

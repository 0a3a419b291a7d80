//! The partitions that a Fetch reads, as its session determines them (KIP-227).

use host::request::Context;
use kafka_protocol::{
    messages::{FetchRequest, TopicName},
    protocol::StrBytes,
};
use uuid::Uuid;

use super::TOPIC_IDS_VERSION;
use crate::broker::{
    Broker, fetch_sessions,
    fetch_sessions::{FetchClient, FetchPlan, FetchPosition, TopicIdPartition},
};

/// Applies the request to its session, if it has one, and returns the partitions to read.
pub(super) fn plan(
    broker: &Broker,
    ctx: &Context,
    req: FetchRequest,
    client: FetchClient,
) -> Result<FetchPlan, fetch_sessions::SessionError> {
    let key = |topic: &TopicName, topic_id, index| TopicIdPartition {
        topic: topic.clone(),
        topic_id,
        index,
    };
    let by_id = TOPIC_IDS_VERSION <= ctx.version;
    let positions = req.topics.iter().flat_map(|topic| {
        let name = if by_id { topic_name(broker, topic.topic_id) } else { topic.topic.clone() };
        topic.partitions.iter().map(move |partition| {
            let position = FetchPosition {
                offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                start_offset: partition.log_start_offset,
            };
            (key(&name, topic.topic_id, partition.partition), position)
        })
    });
    let forgotten = req.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| key(&topic.topic, topic.topic_id, *index))
    });
    let count = req.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut request = fetch_sessions::SessionRequest {
        reader: client,
        session_id: req.session_id,
        epoch: req.session_epoch,
        by_id,
        positions: Vec::with_capacity(count),
        forgotten: forgotten.collect(),
    };
    request.positions.extend(positions);
    broker.fetch_sessions.plan(request, ctx.now, random_session_id)
}

/// Returns a number from 1 to `i32::MAX`.
fn random_session_id() -> i32 {
    let random = Uuid::new_v4().as_fields().0.cast_signed();
    (random & i32::MAX).max(1)
}

/// The name of the topic with this id. It is empty if the id is unknown.
fn topic_name(broker: &Broker, id: Uuid) -> TopicName {
    let topic = broker.partitions().topic_by_id(id);
    TopicName(topic.map_or_else(StrBytes::default, |topic| topic.name().to_string().into()))
}

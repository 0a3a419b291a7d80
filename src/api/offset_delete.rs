//! OffsetDelete (key 47), v0: delete a group's committed offsets for some partitions.
//!
//! - Partitions that do not exist are refused here, each on its own. The group coordinator is called in any case, and if it refuses the
//!   request, the response has only its code.
//! - The partitions that the members of a live group read are refused one by one, with GROUP_SUBSCRIBED_TO_TOPIC.

use cluster::ClusterImage;
use host::request::Context;
use kafka_protocol::messages::{
    OffsetDeleteRequest, OffsetDeleteResponse,
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
    offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::merge::merged;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    mut req: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let group_id = req.group_id.clone();
    if let Err(forbidden) = ctx.access.group(Operation::DELETE, &group_id) {
        return refused(forbidden.into());
    }
    let missing = take_missing(&broker.image(), ctx, &mut req.topics);
    match broker.groups().call_named_group(&group_id, req).await {
        Ok(response) => {
            let topics = merge_responses(missing, response.topics);
            OffsetDeleteResponse::default().with_topics(topics)
        }
        Err(code) => refused(code),
    }
}

fn refused(code: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse::default().with_error_code(code.code())
}

/// Keeps the partitions that exist and are authorized, and returns the responses for the others.
fn take_missing(
    image: &ClusterImage,
    ctx: &Context,
    topics: &mut Vec<OffsetDeleteRequestTopic>,
) -> Vec<OffsetDeleteResponseTopic> {
    let mut missing = Vec::new();
    for topic in topics.iter_mut() {
        let allowed = ctx.access.topic(Operation::READ, &topic.name);
        let found = image.topic(&topic.name).filter(|_| allowed.is_ok());
        let code = match allowed {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(forbidden) => forbidden.into(),
        };
        let exists = |partition: &OffsetDeleteRequestPartition| {
            found.is_some_and(|found| found.partitions.contains_key(&partition.partition_index))
        };
        let requested = std::mem::take(&mut topic.partitions);
        let (there, gone): (Vec<_>, Vec<_>) = requested.into_iter().partition(exists);
        topic.partitions = there;
        if !gone.is_empty() {
            let partitions = gone.iter().map(|partition| {
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code.code())
            });
            let topic = OffsetDeleteResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect());
            missing.push(topic);
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    missing
}

/// Merges both lists of responses. Each topic keeps its first position.
fn merge_responses(
    missing: Vec<OffsetDeleteResponseTopic>,
    deleted: Vec<OffsetDeleteResponseTopic>,
) -> Vec<OffsetDeleteResponseTopic> {
    // As in Apache Kafka, a topic that the request names twice is then in the response twice.
    if missing.is_empty() {
        return deleted;
    }
    let key = |topic: &OffsetDeleteResponseTopic| topic.name.clone();
    merged(missing.into_iter().chain(deleted), key, |first, later| {
        first.partitions.extend(later.partitions);
    })
}

impl_response!(OffsetDeleteResponse, quota: throttled, errors: [error_code, topics.partitions.error_code]);

//! DescribeShareGroupOffsets (key 90), v0-v1: how far share groups have come, and how many records wait for them (KIP-932).
//!
//! - A group that is not there has no topics. That is no error.
//! - An unknown value is -1: the start offset before a member has fetched records, and the lag without a start offset.
//! - The response has a partition once, however often it is named. For a group that is named again, see [`repeat_budget`].
//!
//! Versions: v1 the lag (KIP-1226).

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use coordinator::{
    group::share::ShareStatesQuery,
    share::{
        SharePartitionKey,
        request::{ShareRequest, ShareResponse, StateSummary},
    },
};
use coordinators::{
    share,
    share::{
        lag::{REQUEST_TIMEOUT, extents, lag},
        session::TopicIdPartition,
    },
};
use host::request::Context;
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup as OffsetsOfGroup,
        DescribeShareGroupOffsetsResponsePartition as OffsetOfPartition,
        DescribeShareGroupOffsetsResponseTopic as OffsetsOfTopic,
    },
};
use protocol::error::{ErrorCode, sentence};
use security::acl::{Operation, access::NotAuthorized};
use uuid::Uuid;

use super::{
    common::repeat_budget::{self, RepeatBudget},
    share_group_heartbeat::is_served,
};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let is_served = is_served(broker);
    let mut groups = Vec::with_capacity(req.groups.len());
    let mut seen = HashSet::new();
    let mut budget = RepeatBudget::default();
    for group in req.groups {
        let is_again = !seen.insert(group.group_id.clone());
        let described = match is_served {
            true if is_again && !budget.is_left() => Err(repeat_budget::REFUSED),
            true => describe(broker, ctx, &group).await,
            false => Err(ErrorCode::UnsupportedVersion),
        };
        if is_again {
            budget.take_bytes(size(described.as_deref().unwrap_or_default()));
        }
        groups.push(
            OffsetsOfGroup::default()
                .with_error_code(described.as_ref().err().map_or(0, ErrorCode::code))
                .with_topics(described.unwrap_or_default())
                .with_group_id(group.group_id),
        );
    }
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

/// The memory that the description of a group takes.
fn size(topics: &[OffsetsOfTopic]) -> usize {
    let of_topic =
        |it: &OffsetsOfTopic| size_of_val(it) + it.topic_name.len() + size_of_val(&*it.partitions);
    size_of::<OffsetsOfGroup>() + topics.iter().map(of_topic).sum::<usize>()
}

async fn describe(
    broker: &Arc<Broker>,
    ctx: &Context,
    group: &DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<OffsetsOfTopic>, ErrorCode> {
    ctx.access.group(Operation::DESCRIBE, &group.group_id)?;
    let group_id: Arc<str> = Arc::from(&*group.group_id.0);
    let states = ShareStatesQuery(Arc::clone(&group_id));
    let initialized = match broker.groups().call_group(&group_id, states).await {
        Ok(known) => known.initialized,
        // A group of another kind has no such offsets.
        Err(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        Err(code) => return Err(code),
    };
    let image = broker.image();
    // The requested partitions, by the name of their topic.
    let mut requested: BTreeMap<String, (Uuid, BTreeSet<i32>)> = BTreeMap::new();
    match &group.topics {
        None => {
            for (topic_id, indexes) in initialized {
                if let Some(topic) = image.topic_by_id(topic_id)
                    && ctx.access.sees_topic(&topic.name)
                {
                    requested.insert(topic.name.to_string(), (topic_id, indexes));
                }
            }
        }
        Some(topics) => {
            for topic in topics {
                let topic_id = image.topic(&topic.topic_name).map_or(Uuid::nil(), |it| it.id);
                let indexes = topic.partitions.iter().copied().collect();
                requested.insert(topic.topic_name.to_string(), (topic_id, indexes));
            }
        }
    }
    let mut topics = Vec::with_capacity(requested.len());
    for (name, (topic_id, indexes)) in requested {
        if let Err(NotAuthorized(code)) = ctx.access.topic(Operation::DESCRIBE, &name) {
            topics.push(forbidden(name, &indexes, code));
            continue;
        }
        let place = |index| TopicIdPartition { topic_id, index };
        let extents =
            extents(&broker.host, indexes.iter().copied().map(place).collect(), REQUEST_TIMEOUT)
                .await;
        let mut partitions = Vec::with_capacity(indexes.len());
        for partition_index in indexes {
            let key = SharePartitionKey::new(&group_id, topic_id, partition_index);
            let summary = summary(broker, key).await;
            let extent = extents.get(&place(partition_index));
            partitions.push(
                OffsetOfPartition::default()
                    .with_partition_index(partition_index)
                    .with_start_offset(summary.start_offset)
                    .with_leader_epoch(summary.leader_epoch)
                    .with_lag(extent.and_then(|it| lag(summary, it)).unwrap_or(-1)),
            );
        }
        topics.push(
            OffsetsOfTopic::default()
                .with_topic_name(TopicName(name.into()))
                .with_topic_id(topic_id)
                .with_partitions(partitions),
        );
    }
    Ok(topics)
}

/// The client may not know of the topic.
fn forbidden(name: String, indexes: &BTreeSet<i32>, code: ErrorCode) -> OffsetsOfTopic {
    let partitions = indexes.iter().map(|index| {
        OffsetOfPartition::default()
            .with_partition_index(*index)
            .with_start_offset(-1)
            .with_error_code(code.code())
            .with_error_message(sentence(code).map(Into::into))
    });
    OffsetsOfTopic::default()
        .with_topic_name(TopicName(name.into()))
        .with_topic_id(Uuid::nil())
        .with_partitions(partitions.collect())
}

/// Reads the summary from the share coordinator. If that fails, the state is shown as unknown.
async fn summary(broker: &Arc<Broker>, key: SharePartitionKey) -> StateSummary {
    match share::persister::call_with_retries(broker.shares(), ShareRequest::Summarize(key)).await {
        Ok(ShareResponse::Summary(summary)) => summary,
        _ => StateSummary::default(),
    }
}

impl_response!(DescribeShareGroupOffsetsResponse, quota: throttled, errors: success);

//! DescribeShareGroupOffsets (key 90), v0-v1: how far share groups have come, and how many records wait for them (KIP-932).
//!
//! - A group that is not there has no topics. That is no error.
//! - What is not known is -1: the start offset before a member has asked for records, and a lag without it.
//! - A partition that is named again is answered once. For a group that is named again see [`again`].
//!
//! Versions: v1 the lag (KIP-1226).

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use kafka_protocol::messages::{
    BrokerId, DescribeShareGroupOffsetsRequest, ListOffsetsRequest, TopicName,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::{
    error::ErrorCode,
    share::{DescribeShareGroupOffsetsResponse, OffsetOfPartition, OffsetsOfGroup, OffsetsOfTopic},
};
use replication::cluster::Topic;
use security::acl::Operation;
use uuid::Uuid;

use super::{
    again::{self, Room},
    share_group_heartbeat::is_served,
};
use crate::{
    broker::Broker,
    coordinator::{
        group::share::StatesOf,
        share::{
            Key,
            request::{Request, Response, Summary},
        },
    },
    rights::Forbidden,
    server::Context,
    share,
};

/// How long another broker may take to say where a partition ends.
const PATIENCE: Duration = Duration::from_secs(5);

/// The timestamp that stands for the end of a partition.
const LATEST: i64 = -1;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let is_served = is_served(broker);
    let mut groups = Vec::with_capacity(req.groups.len());
    let (mut seen, mut room) = (HashSet::new(), Room::default());
    for group in req.groups {
        let is_again = !seen.insert(group.group_id.clone());
        let described = match is_served {
            true if is_again && !room.is_left() => Err(again::REFUSED),
            true => describe(broker, ctx, &group).await,
            false => Err(ErrorCode::UnsupportedVersion),
        };
        if is_again {
            room.take_bytes(size(described.as_deref().unwrap_or_default()));
        }
        groups.push(OffsetsOfGroup {
            error_code: described.as_ref().err().map_or(0, ErrorCode::code),
            topics: described.unwrap_or_default(),
            group_id: group.group_id.0,
            error_message: None,
        });
    }
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        groups,
    }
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
    ctx.rights.group(Operation::DESCRIBE, &group.group_id)?;
    let group_id: Arc<str> = Arc::from(&*group.group_id.0);
    let states = StatesOf(Arc::clone(&group_id));
    let initialized = match broker.groups().ask_group(&group_id, states).await {
        Ok(known) => known.initialized,
        // A group of another kind has no such offsets.
        Err(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        Err(code) => return Err(code),
    };
    let image = broker.image();
    // By name, with the partitions that are asked for.
    let mut asked: BTreeMap<String, (Uuid, BTreeSet<i32>)> = BTreeMap::new();
    match &group.topics {
        None => {
            for (topic_id, indexes) in initialized {
                if let Some(topic) = image.topic_by_id(topic_id)
                    && ctx.rights.sees_topic(&topic.name)
                {
                    asked.insert(topic.name.to_string(), (topic_id, indexes));
                }
            }
        }
        Some(topics) => {
            for topic in topics {
                let topic_id = image
                    .topic(&topic.topic_name)
                    .map_or(Uuid::nil(), |it| it.id);
                let indexes = topic.partitions.iter().copied().collect();
                asked.insert(topic.topic_name.to_string(), (topic_id, indexes));
            }
        }
    }
    let mut topics = Vec::with_capacity(asked.len());
    for (name, (topic_id, indexes)) in asked {
        if let Err(Forbidden(code)) = ctx.rights.topic(Operation::DESCRIBE, &name) {
            topics.push(forbidden(name, &indexes, code));
            continue;
        }
        let topic = image.topic_by_id(topic_id);
        let mut partitions = Vec::with_capacity(indexes.len());
        for partition_index in indexes {
            let key = Key {
                group_id: Arc::clone(&group_id),
                topic_id,
                partition: partition_index,
            };
            let summary = summary(broker, key).await;
            let end = match topic {
                Some(topic) => end_of(broker, topic, partition_index).await,
                None => None,
            };
            partitions.push(OffsetOfPartition {
                partition_index,
                start_offset: summary.start_offset,
                leader_epoch: summary.leader_epoch,
                lag: lag(summary, end).unwrap_or(-1),
                ..OffsetOfPartition::default()
            });
        }
        topics.push(OffsetsOfTopic {
            topic_name: name.into(),
            topic_id,
            partitions,
        });
    }
    Ok(topics)
}

/// The client may not know of the topic.
fn forbidden(name: String, indexes: &BTreeSet<i32>, code: ErrorCode) -> OffsetsOfTopic {
    let partitions = indexes.iter().map(|index| OffsetOfPartition {
        partition_index: *index,
        error_code: code.code(),
        ..OffsetOfPartition::default()
    });
    OffsetsOfTopic {
        topic_name: name.into(),
        topic_id: Uuid::nil(),
        partitions: partitions.collect(),
    }
}

/// What the share coordinator knows. Trouble there shows as a state that nobody knows.
async fn summary(broker: &Arc<Broker>, key: Key) -> Summary {
    match share::coordinator::ask_patiently(broker, Request::Summarize(key)).await {
        Ok(Response::Summary(summary)) => summary,
        _ => Summary::default(),
    }
}

fn lag(summary: Summary, end: Option<i64>) -> Option<i64> {
    let is_known = 0 <= summary.start_offset && 0 <= summary.delivery_complete_count;
    let done = summary.start_offset + i64::from(summary.delivery_complete_count);
    is_known.then_some((end? - done).max(0))
}

/// Where consumers find the end of the partition, as its leader says.
async fn end_of(broker: &Broker, topic: &Topic, index: i32) -> Option<i64> {
    let leader = topic.partitions.get(&index)?.leader;
    if leader == broker.node_id() {
        let partition = broker.partition(&topic.name, index).ok()?;
        return Some(partition.high_watermark());
    }
    let partition = ListOffsetsPartition::default()
        .with_partition_index(index)
        .with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(topic.name.to_string().into()))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic]);
    let address = broker.address_of(leader)?;
    let answer = broker.peers().call(&address, 9, &request, PATIENCE).await;
    let answer = answer.ok()?;
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let found = partitions.next().filter(|found| found.error_code == 0)?;
    Some(found.offset)
}

//! OffsetFetch (key 9), v1-v10: the committed offsets of groups.
//!
//! - Groups are looked up one by one, and the response has them in the order of the request.
//! - Since v8 each group has its own error code. Before that, the code is that of the whole response. v1 has no field for it, and repeats
//!   it for every partition.
//! - A topic need not exist, unless the request has only its id and its name must be looked up.
//!
//! Versions: v2 all topics of a group, v5 leader epoch, v7 stable offsets (KIP-447), v8 many groups (KIP-709), v9 member
//! epochs (KIP-848), v10 topic ids instead of names (KIP-848).

use std::collections::HashSet;

use coordinator::group::request::FetchOffsets;
use host::request::Context;
use kafka_protocol::{
    messages::{
        GroupId, OffsetFetchRequest, OffsetFetchResponse,
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
            OffsetFetchResponseTopic, OffsetFetchResponseTopics,
        },
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::repeat_budget::{self, RepeatBudget};
use crate::broker::Broker;

/// The first version whose response has a top-level error code.
const OWN_CODE: i16 = 2;
/// The first version with many groups in one request.
const MANY: i16 = 8;
/// The first version that names topics by their ids.
const TOPIC_IDS: i16 = 10;

/// An upper bound for the bytes of a partition in a response, without the metadata that was committed with its offset.
const PARTITION_SIZE: usize = 64;

/// The groups that a request has named so far, and the bytes that are left for its repetitions.
#[derive(Default)]
struct Repetitions {
    groups: HashSet<GroupId>,
    budget: RepeatBudget,
}

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let require_stable = req.require_stable;
    if ctx.version < MANY {
        let group = single(req);
        let requested = group.topics.clone().unwrap_or_default();
        let response = fetch(broker, ctx, group, require_stable, &mut Repetitions::default()).await;
        return as_single(ctx.version, response, requested);
    }
    let mut groups = Vec::with_capacity(req.groups.len());
    let mut repetitions = Repetitions::default();
    for group in req.groups {
        groups.push(fetch(broker, ctx, group, require_stable, &mut repetitions).await);
    }
    OffsetFetchResponse::default().with_groups(groups)
}

/// A consumer names its partitions when it starts to read them.
fn note_start(broker: &Broker, ctx: &Context, group_id: &str, response: &OffsetFetchResponseGroup) {
    let image = broker.image();
    let topics =
        response.topics.iter().filter_map(|it| Some((image.topic(&it.name)?, &it.partitions)));
    let offsets = topics.flat_map(|(topic, partitions)| {
        let known = partitions
            .iter()
            .filter(|it| it.error_code == 0 && topic.partitions.contains_key(&it.partition_index));
        known.map(|it| ((topic.id, it.partition_index), it.committed_offset))
    });
    broker.services.events.starts.lock().note_fetch(
        group_id,
        (ctx.peer, ctx.port).into(),
        offsets,
        ctx.now,
    );
}

/// Converts a request of a version before 8 to the later form.
fn single(req: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = req.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        });
        topics.collect()
    });
    OffsetFetchRequestGroup::default()
        .with_group_id(req.group_id)
        .with_member_id(None)
        .with_member_epoch(-1)
        .with_topics(topics)
}

/// Converts a response back to the form before version 8. In v1 an error is repeated for each partition in `requested`.
fn as_single(
    version: i16,
    group: OffsetFetchResponseGroup,
    requested: Vec<OffsetFetchRequestTopics>,
) -> OffsetFetchResponse {
    let topics = if group.error_code != 0 && version < OWN_CODE {
        let refused = |topic| refused(topic, group.error_code);
        requested.iter().map(refused).collect()
    } else {
        group.topics
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_metadata(partition.metadata)
                .with_error_code(partition.error_code)
        });
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetFetchResponse::default().with_topics(topics.collect()).with_error_code(group.error_code)
}

async fn fetch(
    broker: &Broker,
    ctx: &Context,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
    repetitions: &mut Repetitions,
) -> OffsetFetchResponseGroup {
    let group_id = group.group_id.clone();
    if let Err(forbidden) = ctx.access.group(Operation::DESCRIBE, &group_id) {
        return OffsetFetchResponseGroup::default()
            .with_group_id(group_id)
            .with_error_code(ErrorCode::from(forbidden).code());
    }
    let mut nameless = Vec::new();
    if ctx.version >= TOPIC_IDS {
        let image = broker.image();
        if let Some(topics) = &mut group.topics {
            let requested = std::mem::take(topics);
            for topic in requested {
                match image.topic_by_id(topic.topic_id) {
                    Some(known) => topics.push(
                        topic.with_name(StrBytes::from_string(known.name.to_string()).into()),
                    ),
                    None => nameless.push(refused(&topic, ErrorCode::UnknownTopicId.code())),
                }
            }
        }
    }
    if let Some(topics) = &mut group.topics {
        let forbidden = topics
            .extract_if(.., |topic| ctx.access.topic(Operation::DESCRIBE, &topic.name).is_err());
        let code = ErrorCode::TopicAuthorizationFailed.code();
        nameless.extend(forbidden.map(|topic| refused(&topic, code)));
    }
    let is_new = repetitions.groups.insert(group_id.clone());
    let wants_all_topics = group.topics.is_none();
    if wants_all_topics && !is_new && !repetitions.budget.is_left() {
        return OffsetFetchResponseGroup::default()
            .with_group_id(group_id)
            .with_error_code(repeat_budget::REFUSED.code());
    }
    // The response has the metadata that was committed with each offset.
    let size_max = broker.config().groups.offset_metadata_max_bytes + PARTITION_SIZE;
    let refused_again = match &mut group.topics {
        Some(topics) => {
            refuse_excess_repetitions(topics, is_new, size_max, &mut repetitions.budget)
        }
        None => Vec::new(),
    };
    let fetch = FetchOffsets { group, require_stable };
    match fetch_current(broker, &group_id, fetch).await {
        Ok(mut response) => {
            if wants_all_topics {
                let topics = &mut response.topics;
                topics.retain(|topic| ctx.access.sees_topic(&topic.name));
            } else {
                note_start(broker, ctx, &group_id, &response);
            }
            if ctx.version >= TOPIC_IDS {
                // A deleted topic has only a name, which this version's response cannot carry.
                response.topics.retain(|topic| !topic.topic_id.is_nil());
            }
            response.topics.extend(nameless);
            response.topics.extend(refused_again);
            if wants_all_topics && !is_new {
                repetitions.budget.take(&response, ctx.version.max(MANY));
            }
            response
        }
        Err(code) => OffsetFetchResponseGroup::default()
            .with_group_id(group_id)
            .with_error_code(code_of(code).code()),
    }
}

/// A coordinator without a lease may have been replaced. A consumer that started from its offsets would process records twice.
async fn fetch_current(
    broker: &Broker,
    group_id: &str,
    request: FetchOffsets,
) -> Result<OffsetFetchResponseGroup, ErrorCode> {
    broker.groups().confirm_leadership(group_id).await?;
    broker.groups().call_group(group_id, request).await
}

/// Removes the repeated partitions for which the budget is used up, and returns their error responses.
fn refuse_excess_repetitions(
    topics: &mut Vec<OffsetFetchRequestTopics>,
    is_new: bool,
    size_max: usize,
    budget: &mut RepeatBudget,
) -> Vec<OffsetFetchResponseTopics> {
    let mut seen = HashSet::new();
    let mut refusals = Vec::new();
    topics.retain_mut(|topic| {
        let mut excess = Vec::new();
        topic.partition_indexes.retain(|&index| {
            let is_new = is_new && seen.insert((topic.name.clone(), index));
            let fits = is_new || budget.take_bytes(size_max);
            if !fits {
                excess.push(index);
            }
            fits
        });
        if excess.is_empty() {
            return true;
        }
        let rest = OffsetFetchRequestTopics::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partition_indexes(excess);
        refusals.push(refused(&rest, repeat_budget::REFUSED.code()));
        !topic.partition_indexes.is_empty()
    });
    refusals
}

/// Consumers before 3.9 do not know what to do about COORDINATOR_NOT_AVAILABLE here; the other code has them look for
/// the coordinator again.
fn code_of(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        other => other,
    }
}

/// The same code for every partition of a topic.
fn refused(topic: &OffsetFetchRequestTopics, code: i16) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|&index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_committed_leader_epoch(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(code)
    });
    OffsetFetchResponseTopics::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}

impl_response!(OffsetFetchResponse, quota: throttled, errors: error_codes);

/// Before version 8 there is one group, and its code is at the top level.
fn error_codes(response: &OffsetFetchResponse, each: &mut dyn FnMut(i16)) {
    if response.groups.is_empty() {
        each(response.error_code);
    }
    error_codes!(response, each, [topics.partitions.error_code]);
    error_codes!(response, each, [groups.error_code, groups.topics.partitions.error_code]);
}

//! StreamsGroupDescribe (key 89), v0-v1: streams groups, with what the application does and who has which tasks (KIP-1071).
//!
//! - An unknown group, or one of another type, gets GROUP_ID_NOT_FOUND.
//! - The response has a group once, however often it is named.
//!
//! Versions: v1 the assignor. No group has a description of its topology beside the topology: Apache Kafka leaves those to a plugin.

use coordinator::group::request::DescribeStreamsGroups;
use host::request::Context;
use kafka_protocol::messages::{
    GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    streams_group_describe_response::DescribedGroup,
};
use protocol::error::ErrorCode;

use super::{
    common::{
        group_descriptions::{FORBIDDEN_TOPICS, check_group, describe_in, sort},
        merge::merged,
        operations,
    },
    streams_group_heartbeat::is_served,
};
use crate::broker::Broker;

/// The status for a client that requests a description of the topology, when the group has none.
const NOT_STORED: i8 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let is_served = is_served(broker);
    let check = |group_id: &str| check_group(ctx, is_served, group_id);
    let once = merged(req.group_ids.iter().map(|id| id.as_str()), |id| *id, |_, _| ());
    let (mut groups, by_partition) = sort(broker, &once, check, refused);
    for (partition, group_ids) in by_partition {
        let request = DescribeStreamsGroups;
        groups.extend(describe_in(broker, partition, &group_ids, request, refused).await);
    }
    for group in groups.iter_mut().filter(|group| group.error_code == 0) {
        if !sees_topics(ctx, group) {
            *group = refused(&group.group_id, ErrorCode::TopicAuthorizationFailed)
                .with_error_message(Some(FORBIDDEN_TOPICS.into()));
            continue;
        }
        if req.include_authorized_operations {
            group.authorized_operations = operations::of_group(ctx, &group.group_id);
        }
        if req.include_topology_description {
            group.topology_description_status = NOT_STORED;
        }
    }
    StreamsGroupDescribeResponse::default().with_groups(groups)
}

/// Whether the client may describe all topics that the application uses.
fn sees_topics(ctx: &Context, group: &DescribedGroup) -> bool {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    subtopologies.flatten().all(|it| {
        let internal = it.repartition_source_topics.iter();
        let mut internal = internal.chain(&it.state_changelog_topics);
        let mut named = it.source_topics.iter().chain(&it.repartition_sink_topics);
        named.all(|name| ctx.access.sees_topic(name))
            && internal.all(|topic| ctx.access.sees_topic(&topic.name))
    })
}

fn refused(group_id: &str, code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(GroupId(group_id.to_owned().into()))
        .with_error_code(code.code())
}

impl_response!(StreamsGroupDescribeResponse, quota: throttled, errors: first_error_code);

fn first_error_code(response: &StreamsGroupDescribeResponse, each: &mut dyn FnMut(i16)) {
    let failed = response.groups.iter().find(|group| group.error_code != 0);
    each(failed.map_or(0, |group| group.error_code));
}

//! ConsumerGroupDescribe (key 69), v0-v1: groups of the consumer protocol, with each member's current and target assignment.
//!
//! - An unknown group, or one of the classic protocol, gets GROUP_ID_NOT_FOUND.
//!
//! Versions: v1 which protocol a member speaks (KIP-1099).

use coordinator::group::request::DescribeConsumerGroups;
use host::request::Context;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
    consumer_group_describe_response::{DescribedGroup, Member},
};
use protocol::error::ErrorCode;

use super::{
    common::{
        group_descriptions::{FORBIDDEN_TOPICS, check_group, describe},
        operations,
    },
    consumer_group_heartbeat::is_served,
};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let is_served = is_served(broker);
    let check = |group_id: &str| check_group(ctx, is_served, group_id);
    let request = DescribeConsumerGroups;
    let mut described = describe(broker, ctx, &req.group_ids, check, request, refused).await;
    for group in &mut described {
        if !group.members.iter().all(|member| sees_topics(ctx, member)) {
            *group = refused(&group.group_id, ErrorCode::TopicAuthorizationFailed)
                .with_error_message(Some(FORBIDDEN_TOPICS.into()));
        } else if req.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = operations::of_group(ctx, &group.group_id);
        }
    }
    ConsumerGroupDescribeResponse::default().with_groups(described)
}

/// Whether the client may describe all topics that the member reads, or is to read.
fn sees_topics(ctx: &Context, member: &Member) -> bool {
    let subscribed = member.subscribed_topic_names.iter();
    let assignments = [&member.assignment, &member.target_assignment].into_iter();
    let assigned = assignments.flat_map(|assignment| &assignment.topic_partitions);
    let assigned = assigned.map(|topic| &topic.topic_name);
    let mut topics = subscribed.chain(assigned);
    topics.all(|topic| ctx.access.sees_topic(topic))
}

fn refused(group_id: &str, code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(GroupId(group_id.to_owned().into()))
        .with_error_code(code.code())
}

impl_response!(ConsumerGroupDescribeResponse, quota: throttled, errors: [groups.error_code]);

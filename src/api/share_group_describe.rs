//! ShareGroupDescribe (key 77), v1: share groups, with what each member fetches (KIP-932).
//!
//! - An unknown group, or one of another type, gets GROUP_ID_NOT_FOUND.

use coordinator::group::request::DescribeShareGroups;
use host::request::Context;
use kafka_protocol::messages::{
    GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    share_group_describe_response::{DescribedGroup, Member},
};
use protocol::error::ErrorCode;

use super::{
    common::{
        group_descriptions::{FORBIDDEN_TOPICS, check_group, describe},
        operations,
    },
    share_group_heartbeat::is_served,
};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let is_served = is_served(broker);
    let check = |group_id: &str| check_group(ctx, is_served, group_id);
    let request = DescribeShareGroups;
    let mut described = describe(broker, ctx, &req.group_ids, check, request, refused).await;
    for group in &mut described {
        if !group.members.iter().all(|member| sees_topics(ctx, member)) {
            *group = refused(&group.group_id, ErrorCode::TopicAuthorizationFailed)
                .with_error_message(Some(FORBIDDEN_TOPICS.into()));
        } else if req.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = operations::of_group(ctx, &group.group_id);
        }
    }
    ShareGroupDescribeResponse::default().with_groups(described)
}

/// Whether the client may describe all topics that the member reads.
fn sees_topics(ctx: &Context, member: &Member) -> bool {
    let assigned = member.assignment.topic_partitions.iter();
    let assigned = assigned.map(|topic| &topic.topic_name);
    let mut topics = member.subscribed_topic_names.iter().chain(assigned);
    topics.all(|topic| ctx.access.sees_topic(topic))
}

fn refused(group_id: &str, code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(GroupId(group_id.to_owned().into()))
        .with_error_code(code.code())
}

impl_response!(ShareGroupDescribeResponse, quota: muted, errors: [groups.error_code]);

//! DescribeGroups (key 15), v0-v6: groups of the classic protocol, with their members.
//!
//! - A group that is not there is in state `Dead`; so is one of another protocol, which has a request of its own.
//! - The group with the empty name, which only has offsets, is described too.
//!
//! Versions: v3 authorized operations (KIP-430), v4 static members (KIP-345), v6 GROUP_ID_NOT_FOUND (KIP-1043).

use coordinator::group::request::DescribeGroups;
use host::request::Context;
use kafka_protocol::messages::{
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    describe_groups_response::DescribedGroup,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::{group_descriptions::describe, operations};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let check = |group_id: &str| {
        let allowed = ctx.access.group(Operation::DESCRIBE, group_id);
        allowed.map_err(ErrorCode::from)
    };
    let version = ctx.version;
    let request = |group_ids| DescribeGroups { group_ids, version };
    let mut described = describe(broker, ctx, &req.groups, check, request, refused).await;
    if req.include_authorized_operations {
        for group in described.iter_mut().filter(|group| group.error_code == 0) {
            group.authorized_operations = operations::of_group(ctx, &group.group_id);
        }
    }
    DescribeGroupsResponse::default().with_groups(described)
}

fn refused(group_id: &str, code: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(GroupId(group_id.to_owned().into()))
        .with_error_code(code.code())
}

impl_response!(DescribeGroupsResponse, quota: throttled, errors: [groups.error_code]);

//! DescribeGroups (key 15), v0-v6: groups of the classic protocol, with their members.
//!
//! - A group that is not there is in state `Dead`; so is one of another protocol, which has a request of its own.
//! - The group with the empty name, which only has offsets, is described too.
//!
//! Versions: v3 authorized operations (KIP-430), v4 static members (KIP-345), v6 GROUP_ID_NOT_FOUND (KIP-1043).

use std::{collections::BTreeMap, sync::Arc};

use coordinator::group::request::DescribeGroups;
use kafka_protocol::messages::{
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    describe_groups_response::DescribedGroup,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::{
    again::{self, Room},
    described::describe_in,
    merge::merged,
    operations,
};
use crate::{broker::Broker, request::Context};

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut by_partition: BTreeMap<Option<i32>, Vec<Arc<str>>> = BTreeMap::new();
    let mut described = Vec::with_capacity(req.groups.len());
    for group_id in &req.groups {
        if let Err(forbidden) = ctx.access.group(Operation::DESCRIBE, group_id) {
            described.push(refused(group_id, forbidden.into()));
            continue;
        }
        let partition = broker.groups().partition_of(group_id);
        let group_ids = by_partition.entry(partition).or_default();
        group_ids.push(Arc::from(&***group_id));
    }
    let version = ctx.version;
    let request = |group_ids| DescribeGroups { group_ids, version };
    let mut room = Room::default();
    for (partition, group_ids) in by_partition {
        let once = merged(group_ids.iter().cloned(), Arc::clone, |_, _| ());
        let answers = describe_in(broker, partition, &once, request, refused).await;
        let refused = |group_id: &Arc<str>| refused(group_id, again::REFUSED);
        described.extend(room.spread(&group_ids, answers, ctx.version, refused));
    }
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

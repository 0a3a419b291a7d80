//! DeleteGroups (key 42), v0-v3: delete groups without members, with all that they have committed.
//!
//! - Each group has its own result, and a group that is named twice has one. As in Apache Kafka, the order is not the request's: the groups
//!   of one partition stand together.
//! - The empty group id is a group like others.
//!
//! Versions: v2 flexible, v3 room for an error message, in which a real broker says nothing.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use coordinator::group::request::DeleteGroups;
use coordinators::share;
use host::request::Context;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, GroupId,
    delete_groups_response::DeletableGroupResult,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(req.groups_names.len());
    let mut seen = HashSet::new();
    let mut by_partition: BTreeMap<i32, Vec<Arc<str>>> = BTreeMap::new();
    for group_id in req.groups_names {
        if !seen.insert(group_id.clone()) {
            continue;
        }
        if let Err(forbidden) = ctx.access.group(Operation::DELETE, &group_id) {
            results.push(refused(&group_id, forbidden.into()));
            continue;
        }
        match broker.groups().partition_of(&group_id) {
            None => results.push(refused(&group_id, ErrorCode::NotCoordinator)),
            Some(index) => by_partition.entry(index).or_default().push(Arc::from(&**group_id)),
        }
    }
    for (index, mut group_ids) in by_partition {
        // The share coordinator's states are deleted first, because nothing refers to them once the group is gone.
        let mut left = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            match share::persister::forget(broker.shares(), broker.groups(), index, &group_id).await
            {
                Ok(()) => left.push(group_id),
                Err(code) => results.push(refused(&group_id, code)),
            }
        }
        group_ids = left;
        // Each call deletes some of the groups, or some offsets of a group that has many.
        while !group_ids.is_empty() {
            let groups = DeleteGroups(group_ids.clone());
            match broker.groups().call_groups(index, groups).await {
                Ok(deleted) => {
                    let done: HashSet<&str> = deleted.iter().map(|it| &**it.group_id).collect();
                    group_ids.retain(|group_id| !done.contains(&**group_id));
                    results.extend(deleted);
                }
                Err(code) => {
                    let left = group_ids.drain(..);
                    results.extend(left.map(|group_id| refused(&group_id, code)));
                }
            }
        }
    }
    DeleteGroupsResponse::default().with_results(results)
}

fn refused(group_id: &str, code: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult::default()
        .with_group_id(GroupId(group_id.to_owned().into()))
        .with_error_code(code.code())
}

impl_response!(DeleteGroupsResponse, quota: throttled, errors: [results.error_code]);

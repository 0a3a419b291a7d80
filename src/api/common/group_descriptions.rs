//! The descriptions of the groups that a request names, with one call for each partition of the group coordinator.

use std::{collections::BTreeMap, sync::Arc};

use coordinator::group::request::TypedRequest;
use host::request::Context;
use kafka_protocol::{messages::GroupId, protocol::Encodable};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::{
    merge::merged,
    repeat_budget::{self, RepeatBudget},
};
use crate::broker::Broker;

/// The error message for a group whose members read topics that the client may not describe.
pub(crate) const FORBIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// Group ids by the partition that has the groups. The key is `None` while the groups' topic does not exist.
type ByPartition = BTreeMap<Option<i32>, Vec<Arc<str>>>;

/// Describes the groups that pass `check`. A group that is named again is described again, within the [`RepeatBudget`].
pub(crate) async fn describe<A, T>(
    broker: &Broker,
    ctx: &Context,
    group_ids: &[GroupId],
    check: impl Fn(&str) -> Result<(), ErrorCode>,
    request: impl Fn(Vec<Arc<str>>) -> A + Copy,
    refused: fn(&str, ErrorCode) -> T,
) -> Vec<T>
where
    A: TypedRequest<Response = Vec<T>>,
    T: Encodable + Clone,
{
    let group_ids: Vec<&str> = group_ids.iter().map(|id| id.as_str()).collect();
    let (mut described, by_partition) = sort(broker, &group_ids, check, refused);
    let mut budget = RepeatBudget::default();
    for (partition, group_ids) in by_partition {
        let once = merged(group_ids.iter().cloned(), Arc::clone, |_, _| ());
        let descriptions = describe_in(broker, partition, &once, request, refused).await;
        let refused = |group_id: &Arc<str>| refused(group_id, repeat_budget::REFUSED);
        described.extend(budget.spread(&group_ids, descriptions, ctx.version, refused));
    }
    described
}

/// The checks of a consumer, share or streams group. `is_served` says whether the cluster has groups of that kind.
pub(crate) fn check_group(ctx: &Context, is_served: bool, group_id: &str) -> Result<(), ErrorCode> {
    if !is_served {
        return Err(ErrorCode::UnsupportedVersion);
    }
    if group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(ctx.access.group(Operation::DESCRIBE, group_id)?)
}

/// The refusals of the groups that fail `check`, and the other groups.
pub(crate) fn sort<T>(
    broker: &Broker,
    group_ids: &[&str],
    check: impl Fn(&str) -> Result<(), ErrorCode>,
    refused: fn(&str, ErrorCode) -> T,
) -> (Vec<T>, ByPartition) {
    let mut refusals = Vec::new();
    let mut by_partition = ByPartition::new();
    for &group_id in group_ids {
        match check(group_id) {
            Ok(()) => {
                let partition = broker.groups().partition_of(group_id);
                let group_ids = by_partition.entry(partition).or_default();
                group_ids.push(Arc::from(group_id));
            }
            Err(code) => refusals.push(refused(group_id, code)),
        }
    }
    (refusals, by_partition)
}

/// Describes the groups of one partition, or refuses all of them.
pub(crate) async fn describe_in<A: TypedRequest<Response = Vec<T>>, T>(
    broker: &Broker,
    partition: Option<i32>,
    group_ids: &[Arc<str>],
    request: impl FnOnce(Vec<Arc<str>>) -> A,
    refused: fn(&str, ErrorCode) -> T,
) -> Vec<T> {
    let request = request(group_ids.to_vec());
    let response = match partition {
        Some(partition) => broker.groups().call_groups(partition, request).await,
        None => Err(ErrorCode::NotCoordinator),
    };
    response.unwrap_or_else(|code| group_ids.iter().map(|id| refused(id, code)).collect())
}

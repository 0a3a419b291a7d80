//! Groups that a request names, described by the partitions that have them.

use std::{collections::BTreeMap, sync::Arc};

use coordinator::group::request::TypedRequest;
use kafka_protocol::{messages::GroupId, protocol::Encodable};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::{
    again::{self, Room},
    merge::merged,
};
use crate::{broker::Broker, request::Context};

/// What a client is told of a group whose members read topics that it may not know of.
pub(crate) const FORBIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// A group that is named again is described again, as far as there is room.
pub(crate) async fn describe<A, T>(
    broker: &Broker,
    ctx: &Context,
    group_ids: &[GroupId],
    is_served: bool,
    ask: fn(Vec<Arc<str>>) -> A,
    refused: fn(&str, ErrorCode) -> T,
) -> Vec<T>
where
    A: TypedRequest<Response = Vec<T>>,
    T: Encodable + Clone,
{
    let mut by_partition: BTreeMap<Option<i32>, Vec<Arc<str>>> = BTreeMap::new();
    let mut described = Vec::with_capacity(group_ids.len());
    for group_id in group_ids {
        let group_id: Arc<str> = Arc::from(&***group_id);
        if !is_served {
            described.push(refused(&group_id, ErrorCode::UnsupportedVersion));
        } else if group_id.is_empty() {
            described.push(refused(&group_id, ErrorCode::InvalidGroupId));
        } else if let Err(forbidden) = ctx.access.group(Operation::DESCRIBE, &group_id) {
            described.push(refused(&group_id, forbidden.into()));
        } else {
            let partition = broker.groups().partition_of(&group_id);
            by_partition.entry(partition).or_default().push(group_id);
        }
    }
    let mut room = Room::default();
    for (partition, group_ids) in by_partition {
        let once = merged(group_ids.iter().cloned(), Arc::clone, |_, _| ());
        let answers = describe_in(broker, partition, &once, ask, refused).await;
        let refused = |group_id: &Arc<str>| refused(group_id, again::REFUSED);
        described.extend(room.spread(&group_ids, answers, ctx.version, refused));
    }
    described
}

/// Describes the groups of one partition, or refuses all of them. `partition` is `None` while the groups' topic does not exist.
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

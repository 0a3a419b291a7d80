//! ListGroups (key 16), v0-v5: the groups that this broker coordinates, of whatever protocol.
//!
//! - While a partition of groups is loading, the response has COORDINATOR_LOAD_IN_PROGRESS and no group, because a partial list would look
//!   complete.
//!
//! Versions: v4 states (KIP-518), v5 types (KIP-848).

use coordinator::group::request::GroupFilter;
use host::request::Context;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use protocol::error::ErrorCode;
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ListGroupsRequest,
) -> ListGroupsResponse {
    let filter = GroupFilter::new(
        req.states_filter.iter().map(|state| &**state),
        req.types_filter.iter().map(|kind| &**kind),
    );
    let mut groups = Vec::new();
    for partition in broker.groups().coordinated() {
        match broker.groups().call_groups(partition, filter.clone()).await {
            Ok(listed) => groups.extend(listed),
            // Another broker has come to lead it just now, and lists its groups.
            Err(ErrorCode::NotCoordinator) => (),
            Err(code) => return ListGroupsResponse::default().with_error_code(code.code()),
        }
    }
    if !ctx.access.has_cluster(Operation::DESCRIBE) {
        groups.retain(|group| ctx.access.sees_group(&group.group_id));
    }
    ListGroupsResponse::default().with_groups(groups)
}

impl_response!(ListGroupsResponse, quota: throttled, errors: [error_code]);

//! Access to partitions and coordinators that first authorizes the sender of the request.

use std::sync::Arc;

use coordinator::group::request::TypedRequest;
use host::request::{Context, Error};
use protocol::error::ErrorCode;
use replication::partition::Partition;
use security::acl::{Operation, access::NotAuthorized};
use tracing::warn;

use super::Broker;

impl Broker {
    /// Authorizes a request of another node. A refusal is logged here with its remedy, because the other node can only retry.
    pub(crate) fn admit_node(&self, ctx: &Context) -> Result<(), NotAuthorized> {
        let allowed = ctx.access.cluster(Operation::CLUSTER_ACTION);
        if allowed.is_err() && self.should_log(ctx.peer, "no CLUSTER_ACTION") {
            let peer = ctx.peer;
            let principal = &ctx.principal;
            warn!(
                %peer, %principal,
                "refused another node, which has no CLUSTER_ACTION on the cluster: add its principal to super.users of every node"
            );
        }
        allowed
    }

    /// Returns the partition, if the client is authorized for `operation` on its topic. An unauthorized client does not learn whether the
    /// topic exists.
    pub(crate) fn partition_for(
        &self,
        ctx: &Context,
        operation: Operation,
        topic: &str,
        index: i32,
    ) -> Result<Arc<Partition>, Error> {
        ctx.access.topic(operation, topic)?;
        Ok(self.partition(topic, index)?)
    }

    /// Sends a request to the coordinator of a group, if the client is authorized for `operation` on the group.
    pub(crate) async fn call_group_for<A: TypedRequest>(
        &self,
        ctx: &Context,
        operation: Operation,
        group_id: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        ctx.access.group(operation, group_id)?;
        self.groups().call_named_group(group_id, request).await
    }
}

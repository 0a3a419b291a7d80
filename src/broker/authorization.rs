//! What clients get only if they have a right to it.

use std::sync::Arc;

use coordinator::group::request::TypedRequest;
use protocol::error::ErrorCode;
use replication::partition::Partition;
use security::acl::{Operation, access::Forbidden};
use tracing::warn;

use super::Broker;
use crate::request::{Context, Error};

const LOG: &str = "sordini::broker::for_clients";

impl Broker {
    /// Another node asks. If it may not, the log says what to do: it can only try again.
    pub(crate) fn admit_node(&self, ctx: &Context) -> Result<(), Forbidden> {
        let allowed = ctx.access.cluster(Operation::CLUSTER_ACTION);
        if allowed.is_err() && self.should_log(ctx.peer, "no CLUSTER_ACTION") {
            let peer = ctx.peer;
            let principal = &ctx.principal;
            warn!(
                target: LOG,
                %peer, %principal,
                "refused another node, which has no CLUSTER_ACTION on the cluster: add its principal to super.users of every node"
            );
        }
        allowed
    }

    /// The partition, for a client that may do this to its topic. Whether there is such a topic is nobody else's business.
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

    /// Asks the coordinator of a group, for a client that may do this to it.
    pub(crate) async fn call_group_for<A: TypedRequest>(
        &self,
        ctx: &Context,
        operation: Operation,
        group_id: &str,
        ask: A,
    ) -> Result<A::Response, ErrorCode> {
        ctx.access.group(operation, group_id)?;
        self.groups().call_named_group(group_id, ask).await
    }
}

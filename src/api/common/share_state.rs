//! The common part of the requests about the stored states of share groups (KIP-932).
//!
//! Only brokers send them. Each state is served by the broker that leads its partition of `__share_group_state`.

use std::sync::Arc;

use coordinator::share::{
    SharePartitionKey,
    request::{ShareRequest, ShareResponse},
};
use host::request::Context;
use protocol::error::ErrorCode;
use security::acl::{Operation, access::NotAuthorized};
use uuid::Uuid;

use crate::broker::Broker;

/// The states of one group, if the sender is authorized for them.
pub(crate) struct ShareStates<'a> {
    broker: &'a Broker,
    allowed: Result<(), NotAuthorized>,
    group_id: Arc<str>,
}

impl<'a> ShareStates<'a> {
    pub(crate) fn of(group_id: &str, broker: &'a Broker, ctx: &Context) -> ShareStates<'a> {
        ShareStates {
            broker,
            allowed: ctx.access.cluster(Operation::CLUSTER_ACTION),
            group_id: Arc::from(group_id),
        }
    }

    pub(crate) fn key(&self, topic_id: Uuid, partition: i32) -> SharePartitionKey {
        SharePartitionKey::new(&self.group_id, topic_id, partition)
    }

    /// Calls the coordinator about the state of one partition.
    pub(crate) async fn call(&self, request: ShareRequest) -> Result<ShareResponse, ErrorCode> {
        self.allowed?;
        let text = request.key().text();
        let coordinator = self.broker.shares().coordinator();
        coordinator.call(&text, request).await
    }

    /// Calls the coordinator for a change, and returns only the error code, which is 0 for a success.
    pub(crate) async fn change(&self, request: ShareRequest) -> i16 {
        self.call(request).await.err().map_or(0, |code| code.code())
    }
}

/// Yields the results of a response: one `$topic_result` for each topic of the request, with `$result` for each of its partitions. The
/// requests have the same fields for this, in types of their own.
macro_rules! state_results {
    ($req:ident, $states:ident, $topic_result:ident, |$key:ident, $partition:ident| $result:expr) => {{
        let mut results = Vec::with_capacity($req.topics.len());
        for topic in $req.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for $partition in topic.partitions {
                let $key = $states.key(topic.topic_id, $partition.partition);
                let result = $result;
                partitions.push(result.with_partition($partition.partition));
            }
            let result = $topic_result::default().with_topic_id(topic.topic_id);
            results.push(result.with_partitions(partitions));
        }
        results
    }};
}

pub(crate) use state_results;

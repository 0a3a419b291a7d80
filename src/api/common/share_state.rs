//! What the requests about stored states of share groups have in common (KIP-932).
//!
//! - Only brokers ask them. A partition is answered by the broker that leads the state's partition of `__share_group_state`.

use std::sync::Arc;

use coordinator::share::{
    Key,
    request::{Request, Response},
};
use protocol::error::ErrorCode;
use security::acl::{Operation, access::Forbidden};
use uuid::Uuid;

use crate::{broker::Broker, request::Context};

/// The states of one group, as far as the one who asks may see them.
pub(crate) struct States<'a> {
    broker: &'a Broker,
    allowed: Result<(), Forbidden>,
    group_id: Arc<str>,
}

impl<'a> States<'a> {
    pub(crate) fn of(group_id: &str, broker: &'a Broker, ctx: &Context) -> States<'a> {
        States {
            broker,
            allowed: ctx.access.cluster(Operation::CLUSTER_ACTION),
            group_id: Arc::from(group_id),
        }
    }

    pub(crate) fn key(&self, topic_id: Uuid, partition: i32) -> Key {
        Key::new(&self.group_id, topic_id, partition)
    }

    /// Asks the coordinator about the state of one partition.
    pub(crate) async fn call(&self, request: Request) -> Result<Response, ErrorCode> {
        self.allowed?;
        let text = request.key().text();
        let coordinator = self.broker.shares().coordinator();
        coordinator.call(&text, request).await
    }

    /// The same, where the answer says only whether it was done: 0, or the code of the error.
    pub(crate) async fn change(&self, request: Request) -> i16 {
        self.call(request).await.err().map_or(0, |code| code.code())
    }
}

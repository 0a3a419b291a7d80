//! The connections of other nodes. A node's own work is never charged or refused as a client's:
//!
//! - Its connections do not count against the limits, and their send buffers are left to the kernel.
//! - Its requests are not charged to quotas, and the console does not list it among the clients.
//! - It must have CLUSTER_ACTION. Its requests to the client APIs in [`APIS_USED_BY_NODES`] then skip all other ACL checks.
//! - The exemptions from limits and quotas also need a [node's principal](super::principal), because every client may have CLUSTER_ACTION.

use host::request::{Context, ListenerRole, NodeClient};
use kafka_protocol::messages::RequestKind;
use protocol::{
    api::ApiKey,
    request::{DecodedRequest, RequestBody},
};
use security::acl::{Operation, access::RequestAccess};
use socket2::SockRef;

use super::{CloseReason, Connection};
use crate::api::fetch;

/// The client APIs that nodes also use. A node reads and writes partitions. On behalf of clients that it has authorized, it also creates
/// topics, and forwards a request to leave a group (LeaveGroup, or a leaving heartbeat) to the group's coordinator.
const APIS_USED_BY_NODES: [ApiKey; 8] = [
    ApiKey::CreateTopics,
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::LeaveGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
];

impl Connection {
    pub(super) fn is_follower_fetch(&self, request: &DecodedRequest) -> bool {
        let RequestBody::Codec(RequestKind::Fetch(body)) = &request.body else {
            return false;
        };
        self.role == ListenerRole::Controller
            || fetch::is_from_follower(request.header.version, body)
    }

    /// Builds the context of a request of `size` bytes, with the permissions and the quotas of its sender.
    pub(super) fn request_context(
        &self,
        api_key: ApiKey,
        version: i16,
        size: usize,
        is_follower_fetch: bool,
    ) -> Context {
        let mut ctx = self.context(api_key, version, self.client_id.clone());
        ctx.node = self.claimed_node.filter(|_| ctx.access.has_cluster(Operation::CLUSTER_ACTION));
        if ctx.node.is_some() && APIS_USED_BY_NODES.contains(&api_key) {
            ctx.access = RequestAccess::default();
        }
        let looks_like_node = ctx.node.is_some() || is_follower_fetch;
        let is_exempt = looks_like_node && self.has_node_principal == Some(true);
        if self.role == ListenerRole::Broker && !is_exempt {
            ctx.usage = self.broker.quotas.usage(&self.principal, self.client_id.as_ref(), size);
        }
        ctx
    }

    /// Decides by the first request whether the connection is a node's or a client's.
    pub(super) fn admit(&mut self, node: Option<NodeClient>) -> Result<(), CloseReason> {
        self.is_admitted = true;
        let broker = &self.broker;
        if node.is_some() && self.has_node_principal == Some(true) {
            self.admission.accept_node(broker, self.peer);
        } else if !self.admission.accept_client(broker, &self.listener, self.peer) {
            return Err(CloseReason::Refused);
        }
        if node.is_some() {
            self.activity.set_node();
        } else if let Some(size) = broker.fixed_config().sockets.send_buffer_bytes {
            SockRef::from(self.stream.socket()).set_send_buffer_size(size)?;
        }
        Ok(())
    }
}

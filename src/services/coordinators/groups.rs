//! Typed requests to the group coordinator.

use std::sync::Arc;

use coordinator::group::{
    GroupCoordinator,
    request::{Response, TypedRequest},
};
use protocol::error::ErrorCode;

use super::runtime::Runtime;

impl Runtime<GroupCoordinator> {
    /// Calls the coordinator of this group.
    pub(crate) async fn call_group<A: TypedRequest>(
        self: &Arc<Self>,
        group_id: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        typed::<A>(self.call(group_id, request.request()).await?)
    }

    /// Like [`Self::call_group`], for a request that needs a group id that is not empty.
    pub(crate) async fn call_named_group<A: TypedRequest>(
        self: &Arc<Self>,
        group_id: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        if group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.call_group(group_id, request).await
    }

    /// Sends a request about all groups of this partition, or about those that the request names.
    pub(crate) async fn call_groups<A: TypedRequest>(
        self: &Arc<Self>,
        partition: i32,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        typed::<A>(self.call_partition(partition, request.request()).await?)
    }
}

fn typed<A: TypedRequest>(response: Response) -> Result<A::Response, ErrorCode> {
    // A machine's response always has the type that belongs to the request.
    A::response(response).ok_or(ErrorCode::UnknownServerError)
}

//! Typed requests to the group coordinator.

use std::sync::Arc;

use coordinator::{
    StateMachine,
    group::{
        GroupCoordinator,
        request::{GroupResponse, TypedRequest},
    },
};
use protocol::error::ErrorCode;
use storage::producers::VerificationGuard;

use super::runtime::CoordinatorRuntime;

impl CoordinatorRuntime<GroupCoordinator> {
    /// Calls the coordinator of this group.
    pub async fn call_group<A: TypedRequest>(
        self: &Arc<Self>,
        group_id: &str,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        self.call_group_in_transaction(group_id, request, VerificationGuard::Unverified).await
    }

    /// Works like [`Self::call_group`], for a request that may write transactional records. `guard` is the result of verifying the
    /// transaction.
    pub async fn call_group_in_transaction<A: TypedRequest>(
        self: &Arc<Self>,
        group_id: &str,
        request: A,
        guard: VerificationGuard,
    ) -> Result<A::Response, ErrorCode> {
        let index = self.partition_of(group_id).ok_or(ErrorCode::NotCoordinator)?;
        let request = request.request();
        let response =
            self.decide(index, guard, |it, ticket, env| it.handle(ticket, request, env)).await;
        // A broker that was frozen or cut off may have a successor, which knows other members.
        if ends_member(&response) {
            self.confirm_leadership(group_id).await?;
        }
        typed::<A>(response?)
    }

    /// Works like [`Self::call_group`], but refuses an empty group id.
    pub async fn call_named_group<A: TypedRequest>(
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
    pub async fn call_groups<A: TypedRequest>(
        self: &Arc<Self>,
        partition: i32,
        request: A,
    ) -> Result<A::Response, ErrorCode> {
        typed::<A>(self.call_partition(partition, request.request()).await?)
    }
}

/// Returns whether the response is fatal to a member, for a reason that depends on the group's other members.
fn ends_member(response: &Result<GroupResponse, ErrorCode>) -> bool {
    use ErrorCode::{
        FencedInstanceId, GroupMaxSizeReached, InconsistentGroupProtocol, UnreleasedInstanceId,
    };
    let code = match response {
        Err(code) => code.code(),
        Ok(GroupResponse::Join(join)) => join.error_code,
        Ok(GroupResponse::ConsumerHeartbeat(heartbeat)) => heartbeat.error_code,
        Ok(GroupResponse::ShareHeartbeat(heartbeat)) => heartbeat.error_code,
        Ok(GroupResponse::StreamsHeartbeat(heartbeat)) => heartbeat.response.error_code,
        Ok(_) => return false,
    };
    matches!(
        ErrorCode::try_from_code(code),
        Some(
            FencedInstanceId
                | UnreleasedInstanceId
                | GroupMaxSizeReached
                | InconsistentGroupProtocol
        )
    )
}

fn typed<A: TypedRequest>(response: GroupResponse) -> Result<A::Response, ErrorCode> {
    // A machine's response always has the type that belongs to the request.
    A::response(response).ok_or(ErrorCode::UnknownServerError)
}

//! The delivery of a member's leave to its group's coordinator, wherever that is.
//!
//! The Java client and librdkafka send a leave once, and ignore the response. If the coordinator has just moved or is loading, the group
//! would wait for the member until its session expires. So the broker that gets the leave retries in the client's place.

use std::time::Duration;

use host::{
    request::{Context, NodeClient},
    router::Outbound,
};
use protocol::error::ErrorCode;

use super::response::Response;
use crate::broker::Broker;

/// The time for which a leave is retried. It delays the client's shutdown.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// Passes `leave`, which the client is authorized for, to the coordinator. `call_local` calls the one on this broker.
pub(crate) async fn deliver<R, F>(
    broker: &Broker,
    ctx: &Context,
    group_id: &str,
    leave: &R,
    call_local: impl Fn() -> F,
) -> Result<R::Response, ErrorCode>
where
    R: Outbound<Response: Response>,
    F: Future<Output = Result<R::Response, ErrorCode>>,
{
    // Two brokers may each take the other for the coordinator, so only the first one forwards.
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    let is_forwarded = NodeClient::claimed_by(client_id.as_bytes()).is_some();
    if is_forwarded || broker.groups().partition_of(group_id).is_none() {
        return call_local().await;
    }
    let attempt = || async {
        let coordinator = broker.groups().leader_of(group_id);
        let Some(coordinator) = coordinator.filter(|it| !it.is_local()) else {
            return call_local().await;
        };
        let response = coordinator.call(leave).await.ok();
        response.filter(has_arrived).ok_or(ErrorCode::NotCoordinator)
    };
    let router = broker.router();
    router.retry(RETRY_TIMEOUT, is_moving, attempt).await
}

fn is_moving(code: &ErrorCode) -> bool {
    matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress)
}

/// Whether the group has seen a forwarded leave. A failed authorization is this broker's, and must not reach the client.
fn has_arrived(response: &impl Response) -> bool {
    let mut is_refused = false;
    response.error_codes(&mut |code| {
        is_refused |= ErrorCode::try_from_code(code)
            .is_some_and(|it| is_moving(&it) || it == ErrorCode::GroupAuthorizationFailed);
    });
    !is_refused
}

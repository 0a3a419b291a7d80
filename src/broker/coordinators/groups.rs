//! Typed requests to the group coordinator.

use std::sync::Arc;

use coordinator::group::{
    GroupCoordinator,
    request::{Ask, Response},
};
use protocol::error::ErrorCode;

use super::runtime::Runtime;

impl Runtime<GroupCoordinator> {
    /// Asks the coordinator of this group.
    pub(crate) async fn ask_group<A: Ask>(
        self: &Arc<Self>,
        group_id: &str,
        ask: A,
    ) -> Result<A::Answer, ErrorCode> {
        answer::<A>(self.ask(group_id, ask.request()).await?)
    }

    /// The same of a group that somebody is in, which has a name.
    pub(crate) async fn ask_named_group<A: Ask>(
        self: &Arc<Self>,
        group_id: &str,
        ask: A,
    ) -> Result<A::Answer, ErrorCode> {
        if group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.ask_group(group_id, ask).await
    }

    /// Asks about all groups of this partition, or about those that the request names.
    pub(crate) async fn ask_groups<A: Ask>(
        self: &Arc<Self>,
        partition: i32,
        ask: A,
    ) -> Result<A::Answer, ErrorCode> {
        answer::<A>(self.ask_partition(partition, ask.request()).await?)
    }
}

fn answer<A: Ask>(response: Response) -> Result<A::Answer, ErrorCode> {
    // A machine answers what it is asked.
    A::answer(response).ok_or(ErrorCode::UnknownServerError)
}

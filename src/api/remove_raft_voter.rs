//! RemoveRaftVoter (key 81), v0: takes a controller's vote away (KIP-853).
//!
//! The active controller does not remove itself. It hands over and refuses, and `server::forwarding` passes the request on to its
//! successor.

use host::{
    controller::ActiveController,
    request::{Context, Error},
};
use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use security::acl::Operation;

use super::common::kraft;
use crate::broker::Broker;

/// Serves a client's request.
pub(crate) async fn serve(
    broker: &Broker,
    ctx: &Context,
    req: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    match (ctx.access.cluster(Operation::ALTER), broker.link().own()) {
        (Err(forbidden), _) => refused(&forbidden.into()),
        (Ok(()), None) => refused(&kraft::not_active()),
        (Ok(()), Some(controller)) => handle(controller, req).await,
    }
}

/// Serves a request that needs no authorization any more.
pub(crate) async fn handle(
    controller: &ActiveController,
    req: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    match remove(controller, req).await {
        Ok(()) => RemoveRaftVoterResponse::default(),
        Err(err) => refused(&err),
    }
}

async fn remove(controller: &ActiveController, req: RemoveRaftVoterRequest) -> Result<(), Error> {
    let id = req.voter_id;
    let directory = req.voter_directory_id;
    kraft::check_change(controller, "Remove", req.cluster_id.as_ref(), (id, directory))?;
    Ok(controller.decisions().remove_voter(id, directory).await??)
}

fn refused(err: &Error) -> RemoveRaftVoterResponse {
    let (code, message) = kraft::refusal(err);
    RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message)
}

impl_response!(RemoveRaftVoterResponse, quota: throttled, errors: [error_code]);

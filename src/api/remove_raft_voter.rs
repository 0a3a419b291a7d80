//! RemoveRaftVoter (key 81), v0: takes a controller's vote away (KIP-853).
//!
//! The active controller does not remove itself. It hands over and refuses, and `server::forwarding` passes the request on to its
//! successor.

use host::request::{Context, Error};
use kafka_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use security::acl::Operation;

use super::common::kraft;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let Err(err) = remove(broker, ctx, req).await else {
        return RemoveRaftVoterResponse::default();
    };
    let (code, message) = kraft::refusal(&err);
    RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message)
}

async fn remove(broker: &Broker, ctx: &Context, req: RemoveRaftVoterRequest) -> Result<(), Error> {
    ctx.access.cluster(Operation::ALTER)?;
    let controller = broker.link().own().ok_or_else(kraft::not_active)?;
    let id = req.voter_id;
    let directory = req.voter_directory_id;
    kraft::check_change(controller, "Remove", req.cluster_id.as_ref(), (id, directory))?;
    Ok(controller.decisions().remove_voter(id, directory).await??)
}

impl_response!(RemoveRaftVoterResponse, quota: throttled, errors: [error_code]);

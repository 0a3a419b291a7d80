//! AddRaftVoter (key 80), v0-v1: makes a controller that follows the metadata log a voter (KIP-853).
//!
//! Versions: v1 lets the sender accept a response before the change is committed. Here it always comes after the commit.

use std::time::Duration;

use controller::active::NewVoter;
use host::{
    CONTROLLER_TIMEOUT,
    request::{Context, Error},
};
use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use security::acl::Operation;

use super::common::kraft;
use crate::broker::Broker;

/// The longest wait for the new voter. The response says why it has timed out, so it must come before a forwarding broker gives up.
const TIMEOUT_MAX: Duration = CONTROLLER_TIMEOUT.saturating_sub(Duration::from_secs(5));

/// The request does not have the voter's range. Every program that can be added supports this one.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    let Err(err) = add(broker, ctx, req).await else {
        return AddRaftVoterResponse::default();
    };
    let (code, message) = kraft::refusal(&err);
    AddRaftVoterResponse::default().with_error_code(code).with_error_message(message)
}

async fn add(broker: &Broker, ctx: &Context, req: AddRaftVoterRequest) -> Result<(), Error> {
    ctx.access.cluster(Operation::ALTER)?;
    let controller = broker.link().own().ok_or_else(kraft::not_active)?;
    let id = req.voter_id;
    let directory = req.voter_directory_id;
    kraft::check_change(controller, "Add", req.cluster_id.as_ref(), (id, directory))?;
    let listeners = req.listeners.iter().map(|it| (&it.name, &it.host, it.port));
    let voter = NewVoter {
        id,
        directory,
        endpoints: kraft::endpoints(controller, listeners)?,
        kraft_versions: KRAFT_VERSIONS,
    };
    let timeout = Duration::from_millis(u64::try_from(req.timeout_ms).unwrap_or(0));
    Ok(controller.decisions().add_voter(voter, timeout.min(TIMEOUT_MAX)).await??)
}

impl_response!(AddRaftVoterResponse, quota: throttled, errors: [error_code]);

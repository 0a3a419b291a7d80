//! UnregisterController (key 94), v0: removes the registration of a controller that is not coming back.
//!
//! The request does not change the voters. RemoveRaftVoter does that.

use host::request::{Context, Error};
use kafka_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let err = unregister(broker, ctx, req.controller_id).await.err();
    UnregisterControllerResponse::default()
        .with_error_code(err.as_ref().map_or(0, |err| err.code().code()))
        .with_error_message(err.and_then(|err| err.message_or_default()).map(Into::into))
}

async fn unregister(broker: &Broker, ctx: &Context, id: i32) -> Result<(), Error> {
    ctx.access.cluster(Operation::ALTER)?;
    Ok(broker.controller()?.unregister_controller(id).await??)
}

impl_response!(UnregisterControllerResponse, quota: throttled, errors: [error_code]);

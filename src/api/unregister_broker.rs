//! UnregisterBroker (key 64), v0: forget a broker that is not coming back (KIP-500).
//!
//! Its replicas stay assigned to it; what it led gets another leader where there is one.

use host::request::{Context, Error};
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    match unregister(broker, ctx, req.broker_id.0).await {
        Ok(()) => UnregisterBrokerResponse::default(),
        Err(err) => UnregisterBrokerResponse::default()
            .with_error_code(err.code().code())
            .with_error_message(err.message().map(Into::into)),
    }
}

async fn unregister(broker: &Broker, ctx: &Context, id: i32) -> Result<(), Error> {
    ctx.access.cluster(Operation::ALTER)?;
    Ok(broker.controller()?.unregister_broker(id).await??)
}

impl_response!(UnregisterBrokerResponse, quota: throttled, errors: [error_code]);

//! The calls that operate mirrors, in a tagged field of CreateTopics v5-v7. The topics of such a request are ignored.
//!
//! A change needs ALTER on the cluster, and a description needs DESCRIBE.

use client::{
    BrokerError,
    mirrors::{Call, response},
};
use host::request::Context;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{error::ErrorCode, extensions::tag};
use security::acl::Operation;

use crate::broker::Broker;

/// A call is parsed before it is authorized, so its size has a limit. That leaves room for a connection's certificates.
const CALL_SIZE_MAX: usize = 512 << 10;

/// The call of a client, unless it is too large or malformed.
pub(crate) fn client_call(req: &CreateTopicsRequest) -> Option<Call> {
    let field = req.unknown_tagged_fields.get(&tag::MIRRORS);
    serde_json::from_slice(field.filter(|it| it.len() <= CALL_SIZE_MAX)?).ok()
}

pub(super) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let call = match authorized_call(ctx, &req) {
        Ok(call) => call,
        Err(refusal) => return response::<()>(Err(refusal)),
    };
    let operations = broker.services.mirrors.operations(ctx, req.timeout_ms);
    match call {
        Call::Create { mirror, connection } => {
            response(operations.create(mirror, connection).await)
        }
        Call::Start { mirror, topics, exclude } => {
            response(operations.start(&mirror, &topics, exclude.as_deref()).await)
        }
        Call::Drain { mirror, topics } => response(operations.drain(&mirror, &topics).await),
        Call::Stop { mirror, topics } => response(operations.stop(&mirror, &topics).await),
        Call::Delete { mirror } => response(operations.delete(mirror).await),
        Call::Describe { mirror } => response(operations.describe(&mirror).await),
        Call::List => response(Ok(operations.list())),
        Call::Origins { topic_ids } => response(Ok(operations.origins(&topic_ids))),
    }
}

fn authorized_call(ctx: &Context, req: &CreateTopicsRequest) -> Result<Call, BrokerError> {
    let why = "The broker does not know this call, or it has more than 512 KiB.";
    let call = client_call(req).ok_or_else(|| BrokerError::new(ErrorCode::InvalidRequest, why))?;
    let operation = match call {
        Call::Origins { .. } => return Ok(call),
        Call::Describe { .. } | Call::List => Operation::DESCRIBE,
        Call::Create { .. }
        | Call::Start { .. }
        | Call::Drain { .. }
        | Call::Stop { .. }
        | Call::Delete { .. } => Operation::ALTER,
    };
    ctx.access.cluster(operation).map_err(|it| {
        BrokerError::new(it.0, format!("Authorization failed: this needs {operation} on the cluster."))
    })?;
    Ok(call)
}

//! The calls of the undelete service, in a tagged field of CreateTopics v5-v7. The topics of such a request are ignored.

use client::{
    BrokerError,
    undelete::{Call, response},
};
use host::request::{Context, Role};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::extensions::tag;
use security::acl::Operation;
use undelete::refusal;

use crate::broker::Broker;

/// A client's call is parsed before it is authorized, so its size has a limit.
const CALL_SIZE_MAX: usize = 16 << 10;

/// Whether the request is a call of a client or of another node. It is never forwarded.
pub(crate) fn is_undelete_request(req: &CreateTopicsRequest) -> bool {
    [tag::UNDELETE, tag::UNDELETE_BETWEEN_NODES]
        .iter()
        .any(|tag| req.unknown_tagged_fields.contains_key(tag))
}

/// The call of a client, unless it is too large or malformed.
pub(crate) fn client_call(req: &CreateTopicsRequest) -> Option<Call> {
    let field = req.unknown_tagged_fields.get(&tag::UNDELETE);
    serde_json::from_slice(field.filter(|it| it.len() <= CALL_SIZE_MAX)?).ok()
}

pub(super) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let service = &broker.services.undelete;
    let fields = &req.unknown_tagged_fields;
    if let Some(call) = fields.get(&tag::UNDELETE_BETWEEN_NODES) {
        return match broker.admit_node(ctx) {
            Ok(()) => service.serve_node(ctx.role, call).await,
            Err(forbidden) => response::<()>(Err(refusal(forbidden))),
        };
    }
    match client_call(&req).filter(|_| ctx.role == Role::Broker) {
        Some(Call::List) => response(Ok(service.list(ctx).await)),
        Some(Call::Undelete { topic, topic_id, decisions }) => {
            response(match authorize(ctx, &topic) {
                Ok(()) => service.undelete(ctx, &topic, topic_id, &decisions, req.timeout_ms).await,
                Err(refusal) => Err(refusal),
            })
        }
        // The response of a node that does not know the call.
        None => CreateTopicsResponse::default(),
    }
}

fn authorize(ctx: &Context, topic: &str) -> Result<(), BrokerError> {
    let why =
        "Authorization failed: an undelete needs CREATE on the topic and ALTER on the cluster.";
    let allowed = ctx.access.create_topic(topic);
    let allowed = allowed.and_then(|()| ctx.access.cluster(Operation::ALTER));
    allowed.map_err(|it| BrokerError::new(it.0, why))
}

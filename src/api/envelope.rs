//! Envelope (key 58), v0: a client's request that its broker passes on to the active controller (KIP-590).
//!
//! The request and its answer travel as the client sent and expects them, header included. Whatever a controllers' listener
//! serves to tools can be passed on.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use bytes::Bytes;
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use protocol::{error::ErrorCode, principal, request, versions};
use security::principal::Principal;

use crate::{
    broker::Broker,
    request::Context,
    server::{Answer, Reply, decide, dispatch, is_for_controllers},
};

/// What stands before each answer on a connection, and not in an envelope.
const SIZE_PREFIX: usize = 4;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: EnvelopeRequest,
) -> EnvelopeResponse {
    match answer(broker, ctx, req).await {
        Ok(answer) => EnvelopeResponse::default().with_response_data(Some(answer)),
        Err(code) => EnvelopeResponse::default().with_error_code(code.code()),
    }
}

async fn answer(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: EnvelopeRequest,
) -> Result<Bytes, ErrorCode> {
    let peer = address(&req.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let principal = req.request_principal.as_ref().and_then(principal::decode);
    let principal = principal.and_then(|(kind, name)| Principal::parse(&format!("{kind}:{name}")));
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let request = request::decode(req.request_data).map_err(|_| ErrorCode::UnsupportedVersion)?;
    if !versions::OF_CONTROLLERS.contains(&request.header.api_key) {
        return Err(ErrorCode::InvalidRequest);
    }
    let ctx = Context {
        version: request.header.version,
        client_id: request.header.client_id.clone(),
        rights: broker.rights(&principal, peer, request.header.api_key),
        principal,
        peer,
        ..ctx.clone()
    };
    let reply = match is_for_controllers(&request) {
        // No envelope is in another, but the compiler cannot know.
        true => Box::pin(decide(broker, &ctx, request)).await,
        false => Some(match dispatch(broker, ctx, request) {
            Answer::Ready(reply) => reply,
            Answer::InOrder(pending) | Answer::Later(pending) => pending.await,
        }),
    };
    // The broker asks the other one, and the client does not hear of it.
    let reply = reply.ok_or(ErrorCode::NotController)?;
    match reply {
        Reply::Bytes(bytes) => Ok(bytes.slice(SIZE_PREFIX..)),
        Reply::None | Reply::Files(..) | Reply::Close(_) | Reply::Charged(..) => {
            Err(ErrorCode::UnknownServerError)
        }
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into()),
        16 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()),
        _ => None,
    }
}

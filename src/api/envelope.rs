//! Envelope (key 58), v0: a client's request that its broker passes on to the active controller (KIP-590).
//!
//! The request and its response travel as the client sent and expects them, header included. Whatever a controllers' listener
//! serves to tools can be passed on. `server::forwarding` dispatches the request between [`unpack`] and [`pack`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use activity::connection::ConnectionActivity;
use bytes::Bytes;
use host::request::Context;
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use protocol::{
    api::versions,
    error::ErrorCode,
    principal,
    request::{self, DecodedRequest},
};
use security::principal::Principal;

use crate::broker::Broker;

/// Bytes of the size that precedes a response on a connection, but not in an envelope.
const SIZE_PREFIX: usize = 4;

/// The request in the envelope, with the context of the client that sent it.
pub(crate) fn unpack(
    broker: &Broker,
    ctx: &Context,
    req: EnvelopeRequest,
) -> Result<(Context, DecodedRequest), ErrorCode> {
    let peer = address(&req.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let principal = req.request_principal.as_ref().and_then(principal::decode);
    let principal = principal.and_then(|(kind, name)| Principal::parse(&format!("{kind}:{name}")));
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let request = request::parse(req.request_data).map_err(|_| ErrorCode::UnsupportedVersion)?;
    let api_key = request.header.api_key;
    if !versions::is_for_controllers(api_key) {
        return Err(ErrorCode::InvalidRequest);
    }
    let activity =
        ConnectionActivity::new(&broker.services.events, (peer, 0).into(), &ctx.listener);
    activity.set_principal(&principal);
    activity.set_client_id(request.header.client_id.as_deref());
    let access = broker.access(&principal, peer, api_key);
    let ctx = Context {
        node: None,
        version: request.header.version,
        client_id: request.header.client_id.clone(),
        access: access.observed_by(&activity),
        principal,
        peer,
        ..ctx.clone()
    };
    Ok((ctx, request))
}

/// Wraps the frame of the response to that request.
pub(crate) fn pack(frame: Result<Bytes, ErrorCode>) -> EnvelopeResponse {
    match frame {
        Ok(frame) => {
            EnvelopeResponse::default().with_response_data(Some(frame.slice(SIZE_PREFIX..)))
        }
        Err(code) => EnvelopeResponse::default().with_error_code(code.code()),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into()),
        16 => Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()),
        _ => None,
    }
}

impl_response!(EnvelopeResponse, quota: exempt, errors: []);

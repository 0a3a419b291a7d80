//! The forwarding of a request to the leader, over the listener between brokers.

use hyper::http::{self, header};
use protocol::{
    ApiKey,
    between_brokers::{SchemaRegistryRequest, SchemaRegistryResponse, VERSION},
    error::ErrorCode,
};
use registry::rest;

use super::{
    Call, FORWARDING_FAILED, Response, unavailable,
    writing::{Failure, WRITE_TIMEOUT},
};
use crate::broker::{Broker, own_client::Target};

/// The error code of a leader without `sordini.registry.listener`.
pub(super) const REGISTRY_IS_OFF: ErrorCode = ErrorCode::InvalidConfig;

pub(super) async fn forward(
    broker: &Broker,
    target: &Target,
    call: &Call,
) -> Result<Response, Failure> {
    let address = broker.address_of(target.leader);
    let address = address.ok_or(ErrorCode::LeaderNotAvailable)?;
    let body = request(call).encode(VERSION);
    let body = body.or(Err(ErrorCode::MessageTooLarge))?;
    let mut peer = tokio::select! {
        peer = broker.peers().take(&address, WRITE_TIMEOUT) => peer.or(Err(ErrorCode::NetworkException))?,
        () = target.replaced(broker) => return Err(ErrorCode::NotLeaderOrFollower.into()),
    };
    let exchange = peer.call_written(ApiKey::SchemaRegistry, VERSION, &body, WRITE_TIMEOUT);
    let response = tokio::select! {
        response = exchange => response.map_err(|err| uncertain(target, &err))?,
        () = target.replaced(broker) => return Err(uncertain(target, &"it no longer leads")),
    };
    broker.peers().keep(peer);
    let response = SchemaRegistryResponse::decode(response, VERSION);
    let response = response.map_err(|err| uncertain(target, &err))?;
    if let Some(code) = ErrorCode::try_from_code(response.error_code) {
        return Err(code.into());
    }
    http::Response::builder()
        .status(response.status)
        .header(header::CONTENT_TYPE, response.content_type.as_str())
        .body(response.body)
        .map_err(|err| uncertain(target, &err))
}

/// The error for a leader's refusal that another attempt would not change.
pub(super) fn refused(broker: &Broker, code: ErrorCode) -> rest::Error {
    if code != REGISTRY_IS_OFF {
        return unavailable(broker, code);
    }
    let topic = &broker.fixed_config().registry.topic;
    let why = format!(
        "The broker that leads {topic}-0 has no sordini.registry.listener. Every broker needs this setting."
    );
    rest::Error::new(FORWARDING_FAILED, why)
}

fn request(call: &Call) -> SchemaRegistryRequest {
    let accept = call.http.headers().get(header::ACCEPT);
    let accept = accept.and_then(|value| value.to_str().ok());
    SchemaRegistryRequest {
        principal: call.principal.as_str().to_owned().into(),
        client_host: call.host.to_string().into(),
        method: call.http.method().to_string().into(),
        target: call.http.uri().to_string().into(),
        accept: accept.map(|value| value.to_owned().into()),
        body: call.http.body().clone(),
    }
}

fn uncertain(target: &Target, why: &dyn std::fmt::Display) -> Failure {
    let why = format!(
        "Broker {} has not responded to the forwarded request: {why}",
        target.leader
    );
    Failure::Uncertain(rest::Error::new(FORWARDING_FAILED, why))
}

//! The forwarding of a request to the leader, over the listener between brokers.

use host::{Host, leader::LeaderClient, router::check};
use hyper::http::{self, header};
use protocol::{between_brokers::SchemaRegistryRequest, error::ErrorCode};
use registry::rest;

use super::{FORWARDING_FAILED, RegistryCall, Response, unavailable, writer::RegistryWriteError};

/// The error code of a leader without `sordini.registry.listener`.
pub(super) const REGISTRY_IS_OFF: ErrorCode = ErrorCode::InvalidConfig;

pub(super) async fn forward(
    leader: &LeaderClient<'_>,
    call: &RegistryCall,
) -> Result<Response, RegistryWriteError> {
    let response = match leader.call(&request(call)).await {
        Ok(response) => response,
        Err(err) if err.was_sent => return Err(uncertain(leader, &err)),
        Err(err) => return Err(RegistryWriteError::NotAppended(err.into())),
    };
    check(response.error_code)?;
    http::Response::builder()
        .status(response.status)
        .header(header::CONTENT_TYPE, response.content_type.as_str())
        .body(response.body)
        .map_err(|err| uncertain(leader, &err))
}

/// Returns the error for a leader's refusal that another attempt would not change.
pub(super) fn refused(host: &Host, code: ErrorCode) -> rest::Error {
    if code != REGISTRY_IS_OFF {
        return unavailable(host, code);
    }
    let topic = &host.fixed_config().registry.topic;
    let why = format!(
        "The broker that leads {topic}-0 has no sordini.registry.listener. Every broker needs this setting."
    );
    rest::Error::new(FORWARDING_FAILED, why)
}

fn request(call: &RegistryCall) -> SchemaRegistryRequest {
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

fn uncertain(leader: &LeaderClient<'_>, why: &dyn std::fmt::Display) -> RegistryWriteError {
    let why = format!("Broker {} has not responded to the forwarded request: {why}", leader.id);
    RegistryWriteError::Uncertain(rest::Error::new(FORWARDING_FAILED, why))
}

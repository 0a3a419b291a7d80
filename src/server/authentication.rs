//! SASL authentication, which precedes all other requests on a listener that requires it.
//!
//! ```text
//! client                                   broker
//! ApiVersions, once            ->
//! SaslHandshake v1: mechanism  ->          checks that the listener offers it
//! SaslAuthenticate: message    ->          returns the mechanism's response; repeated as often as the mechanism needs
//! ```
//!
//! - After SaslHandshake v0, the mechanism's messages are sent raw, with only a length prefix. The broker then reports a failure only by
//!   closing the connection.
//! - Any other request during the exchange gets ILLEGAL_SASL_STATE. Before the handshake, such a request closes the connection.
//! - The response to a refused client is delayed by `connection.failed.authentication.delay.ms`, so that the client does not retry at once.
//!   Other connections are not delayed.
//! - An unauthenticated client may send only small frames, and their buffers grow only as bytes arrive.

mod exchange;
mod session;

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use config::Sasl;
pub(super) use exchange::{AuthenticatedUser, ExchangeOutcome, SaslExchange};
use host::request::ClientSoftware;
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, RequestKind, ResponseKind,
        SaslAuthenticateResponse, SaslHandshakeResponse,
    },
    protocol::StrBytes,
};
use network::stream::Stream;
use protocol::{
    api::ApiKey,
    error::ErrorCode,
    request::{self, DecodedRequest, RequestBody, RequestHeader},
    response,
};
use security::sasl::SaslMechanism;
pub(super) use session::{AuthenticationStep, SaslSession};
use tokio::io::AsyncReadExt;

use super::error_response;

/// The most bytes that are reserved in a frame's buffer before each read.
const READ_SIZE: usize = 4 << 10;

/// The size limit in bytes for an unauthenticated client's requests, apart from SaslAuthenticate. A larger request closes the connection,
/// because decoding and serving it could take hundreds of times its size in memory.
const REQUEST_SIZE_MAX: usize = 4 << 10;

/// The settings and callbacks with which a listener authenticates a client.
pub(super) struct SaslAuthenticator<'a> {
    pub(super) sasl: &'a Sasl,
    /// The connection is closed if the whole authentication takes longer than this.
    pub(super) timeout: Duration,
    /// Returns the encoded response to ApiVersions. `None` closes the connection.
    pub(super) api_versions:
        &'a (dyn Fn(&RequestHeader, ApiVersionsRequest) -> Option<Bytes> + Sync),
    /// Passes one of the client's SASL messages to [`SaslExchange::evaluate`], together with the node's accounts.
    pub(super) evaluate: &'a (dyn Fn(&mut SaslExchange, &[u8]) -> Option<ExchangeOutcome> + Sync),
}

/// The reason why a client has not authenticated.
#[derive(Debug)]
pub(super) enum AuthenticationError {
    /// The client has closed the connection, or the connection broke.
    Disconnected(Option<io::Error>),
    /// The client has violated the protocol or timed out.
    Protocol(String),
    /// The broker has refused the client. The mechanism is `None` if the client has not chosen one that the listener offers.
    Refused(Option<SaslMechanism>, String),
}

impl From<io::Error> for AuthenticationError {
    fn from(err: io::Error) -> Self {
        Self::Disconnected(Some(err))
    }
}

/// The result of a successful authentication.
#[derive(Debug)]
pub(super) struct AuthenticatedClient {
    pub(super) user: AuthenticatedUser,
    /// The client's library, if the client has named it in ApiVersions.
    pub(super) software: ClientSoftware,
}

/// Runs the SASL exchange with a client, until the client has authenticated or failed.
pub(super) async fn authenticate(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
) -> Result<AuthenticatedClient, AuthenticationError> {
    let result =
        tokio::time::timeout(authenticator.timeout, run_exchange(stream, authenticator)).await;
    result.map_err(|_| {
        AuthenticationError::Protocol("the client has not authenticated in time".to_owned())
    })?
}

async fn run_exchange(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
) -> Result<AuthenticatedClient, AuthenticationError> {
    let mut exchange = SaslExchange::Handshake;
    let mut software = ClientSoftware::default();
    let mut has_negotiated_versions = false;
    loop {
        let DecodedRequest { header, body } = next_request(stream, authenticator).await?;
        match body {
            RequestBody::Codec(RequestKind::ApiVersions(req))
                if exchange.mechanism().is_none() && !has_negotiated_versions =>
            {
                software = ClientSoftware::of(&req);
                // A client that sends too new a version gets the supported versions, and may send ApiVersions again.
                has_negotiated_versions = protocol::api::versions::served(header.api_key)
                    .is_some_and(|range| range.contains(header.version));
                let response = (authenticator.api_versions)(&header, req)
                    .ok_or_else(|| unexpected_request("ApiVersions"))?;
                stream.send(&response).await?;
            }
            RequestBody::Codec(RequestKind::SaslHandshake(req)) => {
                if exchange.mechanism().is_some() {
                    let reason = "a second handshake came instead of SaslAuthenticate";
                    let response = handshake_response(Some(ErrorCode::IllegalSaslState), None);
                    send_delayed_refusal(stream, authenticator, &header, &response.into()).await?;
                    return Err(AuthenticationError::Refused(
                        exchange.mechanism(),
                        reason.to_owned(),
                    ));
                }
                if exchange.choose_mechanism(&req.mechanism, authenticator.sasl).is_err() {
                    let response = handshake_response(
                        Some(ErrorCode::UnsupportedSaslMechanism),
                        Some(authenticator.sasl),
                    );
                    send_delayed_refusal(stream, authenticator, &header, &response.into()).await?;
                    let mechanism = security::sasl::shown(&req.mechanism);
                    let reason =
                        format!("the listener does not offer the SASL mechanism {mechanism}");
                    return Err(AuthenticationError::Refused(None, reason));
                }
                let response = handshake_response(None, Some(authenticator.sasl));
                stream.send(&encode(&header, &response.into())?).await?;
                if header.version == 0 {
                    let user = run_raw_exchange(stream, authenticator, exchange).await?;
                    return Ok(AuthenticatedClient { user, software });
                }
            }
            RequestBody::Codec(RequestKind::SaslAuthenticate(req)) => {
                let outcome = (authenticator.evaluate)(&mut exchange, &req.auth_bytes)
                    .ok_or_else(|| unexpected_request("SaslAuthenticate"))?;
                let (response, result) = authenticate_response(outcome, network::clock::now())
                    .map_err(|(mechanism, reason)| {
                        AuthenticationError::Refused(Some(mechanism), reason)
                    })?;
                match result {
                    None => stream.send(&encode(&header, &response.into())?).await?,
                    Some(Ok(user)) => {
                        stream.send(&encode(&header, &response.into())?).await?;
                        return Ok(AuthenticatedClient { user, software });
                    }
                    Some(Err((mechanism, reason))) => {
                        send_delayed_refusal(stream, authenticator, &header, &response.into())
                            .await?;
                        return Err(AuthenticationError::Refused(Some(mechanism), reason));
                    }
                }
            }
            other => {
                let response = match &other {
                    _ if exchange.mechanism().is_none() => None,
                    RequestBody::Codec(RequestKind::ApiVersions(_)) => Some(
                        ApiVersionsResponse::default()
                            .with_error_code(ErrorCode::IllegalSaslState.code())
                            .into(),
                    ),
                    RequestBody::Codec(body) => {
                        error_response::for_request(body, ErrorCode::IllegalSaslState)
                    }
                    _ => None,
                };
                let request = format!("{:?}", header.api_key);
                let response = response.ok_or_else(|| unexpected_request(&request))?;
                send_delayed_refusal(stream, authenticator, &header, &response).await?;
                let reason = format!("{request} came in the middle of the authentication");
                return Err(AuthenticationError::Refused(exchange.mechanism(), reason));
            }
        }
    }
}

fn unexpected_request(request: &str) -> AuthenticationError {
    AuthenticationError::Protocol(format!(
        "{request} came before authentication, on a listener that requires it"
    ))
}

/// Runs the exchange after SaslHandshake v0. Its messages have a length prefix and no Kafka header.
async fn run_raw_exchange(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
    mut exchange: SaslExchange,
) -> Result<AuthenticatedUser, AuthenticationError> {
    loop {
        let message = read_frame(stream, authenticator).await?;
        let outcome = (authenticator.evaluate)(&mut exchange, &message);
        let (response, user) = match outcome.ok_or_else(|| unexpected_request("a SASL message"))? {
            ExchangeOutcome::Continue(response) => (response, None),
            ExchangeOutcome::Authenticated(user, response) => (response, Some(user)),
            ExchangeOutcome::Refused(mechanism, refusal) => {
                tokio::time::sleep(authenticator.sasl.refusal_delay).await;
                return Err(AuthenticationError::Refused(Some(mechanism), refusal.reason));
            }
            ExchangeOutcome::CloseConnection(mechanism, reason) => {
                return Err(AuthenticationError::Refused(Some(mechanism), reason));
            }
        };
        let size = u32::try_from(response.len()).unwrap_or(u32::MAX);
        stream.send(&[&size.to_be_bytes()[..], &response].concat()).await?;
        if let Some(user) = user {
            return Ok(user);
        }
    }
}

async fn next_request(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
) -> Result<DecodedRequest, AuthenticationError> {
    let frame = read_frame(stream, authenticator).await?;
    let is_sasl_message = frame.starts_with(&(ApiKey::SaslAuthenticate as i16).to_be_bytes());
    if REQUEST_SIZE_MAX < frame.len() && !is_sasl_message {
        return Err(unexpected_request("a large request"));
    }
    request::parse(frame).map_err(|err| AuthenticationError::Protocol(err.to_string()))
}

/// Reads exactly one frame. Later bytes stay in the socket, because the connection reads them into its own buffer after the authentication.
async fn read_frame(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
) -> Result<Bytes, AuthenticationError> {
    let mut size = [0; 4];
    match stream.read_exact(&mut size).await {
        Err(err) if err.kind() == io::ErrorKind::UnexpectedEof => {
            return Err(AuthenticationError::Disconnected(None));
        }
        read => read?,
    };
    let size = u32::from_be_bytes(size) as usize;
    let max = authenticator.sasl.message_max;
    if max < size {
        return Err(AuthenticationError::Protocol(format!(
            "a frame of {size} bytes came before authentication, and {max} are allowed (sasl.server.max.receive.size)"
        )));
    }
    let mut frame = BytesMut::new();
    while frame.len() < size {
        let missing = size - frame.len();
        frame.reserve(missing.min(READ_SIZE));
        let mut part = (&mut *stream).take(missing as u64);
        if part.read_buf(&mut frame).await? == 0 {
            return Err(AuthenticationError::Disconnected(None));
        }
    }
    Ok(frame.freeze())
}

/// Sends an error response after `connection.failed.authentication.delay.ms`.
async fn send_delayed_refusal(
    stream: &mut Stream,
    authenticator: &SaslAuthenticator<'_>,
    header: &RequestHeader,
    response: &ResponseKind,
) -> Result<(), AuthenticationError> {
    tokio::time::sleep(authenticator.sasl.refusal_delay).await;
    Ok(stream.send(&encode(header, response)?).await?)
}

fn encode(header: &RequestHeader, response: &ResponseKind) -> Result<Bytes, AuthenticationError> {
    response::to_frame(header, response)
        .map_err(|err| AuthenticationError::Protocol(format!("cannot encode the response: {err}")))
}

fn handshake_response(code: Option<ErrorCode>, sasl: Option<&Sasl>) -> SaslHandshakeResponse {
    let mechanisms = sasl.into_iter().flat_map(|sasl| sasl.mechanisms.keys());
    SaslHandshakeResponse::default()
        .with_error_code(code.map_or(0, |code| code.code()))
        .with_mechanisms(mechanisms.map(|it| StrBytes::from_static_str(it.name())).collect())
}

/// The result of a finished exchange: the user, or the mechanism and the reason for the refusal.
type ExchangeResult = Result<AuthenticatedUser, (SaslMechanism, String)>;

/// Builds the SaslAuthenticate response, and also returns the result if the exchange has finished. On an error, the caller closes the
/// connection without a response.
fn authenticate_response(
    outcome: ExchangeOutcome,
    now_ms: i64,
) -> Result<(SaslAuthenticateResponse, Option<ExchangeResult>), (SaslMechanism, String)> {
    let response = SaslAuthenticateResponse::default();
    Ok(match outcome {
        ExchangeOutcome::Continue(message) => (response.with_auth_bytes(message.into()), None),
        ExchangeOutcome::Authenticated(user, message) => {
            let lifetime_ms = user.session_end_ms.map_or(0, |end| (end - now_ms).max(0));
            let response =
                response.with_auth_bytes(message.into()).with_session_lifetime_ms(lifetime_ms);
            (response, Some(Ok(user)))
        }
        ExchangeOutcome::Refused(mechanism, refusal) => {
            let response = response
                .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
                .with_error_message(Some(refusal.message(mechanism).into()));
            (response, Some(Err((mechanism, refusal.reason))))
        }
        ExchangeOutcome::CloseConnection(mechanism, reason) => return Err((mechanism, reason)),
    })
}

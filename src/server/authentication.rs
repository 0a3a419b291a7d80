//! Logging in by SASL, before a connection is served.
//!
//! ```text
//! client                                   broker
//! ApiVersions, once            ->
//! SaslHandshake v1: mechanism  ->          may it be used here?
//! SaslAuthenticate: message    ->          the mechanism's answer, as often as it needs
//! ```
//!
//! - After a handshake of version 0 the mechanism's messages are sent bare, with their length in front. A failure is only a closed
//!   connection then.
//! - Another request in the middle of a login is answered with ILLEGAL_SASL_STATE. Before the handshake it ends the connection.
//! - A refused client gets its answer after `connection.failed.authentication.delay.ms`, so that it does not try again at once. Only
//!   its own connection waits.
//! - Frames are small until a client has logged in, and take memory only for what has come.
//! - A listener without SASL has nothing of this.

mod exchange;
mod session;

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use config::Sasl;
use kafka_protocol::{
    messages::{
        ApiVersionsResponse, RequestKind, ResponseKind, SaslAuthenticateResponse,
        SaslHandshakeResponse,
    },
    protocol::StrBytes,
};
use network::stream::Stream;
use protocol::{
    ApiKey,
    error::ErrorCode,
    messages::ApiVersionsRequest,
    request::{self, Body, Header, Request},
    response,
};
use security::sasl::Mechanism;
use tokio::io::AsyncReadExt;

pub(super) use exchange::{Exchange, Login, Outcome};
pub(super) use session::{Met, Session};

use super::error_response;
use crate::request::Software;

/// The room that is made before each read.
const READ_SIZE: usize = 4 << 10;

/// The largest request before a login, other than its own messages. Decoded and answered, a request can take hundreds of times
/// its size.
const REQUEST_MAX: usize = 4 << 10;

/// What a login needs to know of the node.
pub(super) struct Entrance<'a> {
    pub(super) sasl: &'a Sasl,
    /// How long the whole login may take.
    pub(super) patience: Duration,
    /// Answers ApiVersions; `None` closes the connection.
    pub(super) versions: &'a (dyn Fn(&Header, ApiVersionsRequest) -> Option<Bytes> + Sync),
    /// Gives one message of a login to its exchange.
    pub(super) take: &'a (dyn Fn(&mut Exchange, &[u8]) -> Option<Outcome> + Sync),
}

/// Why a client is not let in.
#[derive(Debug)]
pub(super) enum Ended {
    /// It has left, or its connection broke.
    Gone(Option<io::Error>),
    /// It has said what does not belong here.
    Protocol(String),
    Refused(Option<Mechanism>, String),
}

impl From<io::Error> for Ended {
    fn from(err: io::Error) -> Self {
        Self::Gone(Some(err))
    }
}

/// A client that may be served from now on, and what it has said before.
#[derive(Debug)]
pub(super) struct Entered {
    pub(super) login: Login,
    pub(super) software: Software,
}

/// Talks to a client until it has logged in.
pub(super) async fn log_in(stream: &mut Stream, entrance: &Entrance<'_>) -> Result<Entered, Ended> {
    let in_time = tokio::time::timeout(entrance.patience, converse(stream, entrance)).await;
    in_time.map_err(|_| Ended::Protocol("the client has not logged in in time".to_owned()))?
}

async fn converse(stream: &mut Stream, entrance: &Entrance<'_>) -> Result<Entered, Ended> {
    let mut exchange = Exchange::Handshake;
    let mut software = Software::default();
    let mut knows_versions = false;
    loop {
        let Request { header, body } = next_request(stream, entrance).await?;
        match body {
            Body::ApiVersions(asked) if exchange.mechanism().is_none() && !knows_versions => {
                software = Software::of(&asked);
                // One that is too new is answered with those that are known, and asked again.
                knows_versions = protocol::versions::served(header.api_key)
                    .is_some_and(|range| range.contains(header.version));
                let answer = (entrance.versions)(&header, asked);
                let answer = answer.ok_or_else(|| misplaced("ApiVersions"))?;
                stream.send(&answer).await?;
            }
            Body::Codec(RequestKind::SaslHandshake(asked)) => {
                if exchange.mechanism().is_some() {
                    let why = "a second handshake came instead of a login";
                    let answer = handshake_answer(Some(ErrorCode::IllegalSaslState), None);
                    refuse(stream, entrance, &header, &answer.into()).await?;
                    return Err(Ended::Refused(exchange.mechanism(), why.to_owned()));
                }
                if exchange.choose(&asked.mechanism, entrance.sasl).is_err() {
                    let answer = handshake_answer(
                        Some(ErrorCode::UnsupportedSaslMechanism),
                        Some(entrance.sasl),
                    );
                    refuse(stream, entrance, &header, &answer.into()).await?;
                    let mechanism = security::sasl::shown(&asked.mechanism);
                    let why = format!("the listener does not offer the SASL mechanism {mechanism}");
                    return Err(Ended::Refused(None, why));
                }
                let answer = handshake_answer(None, Some(entrance.sasl));
                stream.send(&encode(&header, &answer.into())?).await?;
                if header.version == 0 {
                    let login = bare(stream, entrance, exchange).await?;
                    return Ok(Entered { login, software });
                }
            }
            Body::Codec(RequestKind::SaslAuthenticate(asked)) => {
                let outcome = (entrance.take)(&mut exchange, &asked.auth_bytes);
                let outcome = outcome.ok_or_else(|| misplaced("SaslAuthenticate"))?;
                let (answer, ended) = authenticate_answer(outcome, network::clock::now())
                    .map_err(|(mechanism, reason)| Ended::Refused(Some(mechanism), reason))?;
                match ended {
                    None => stream.send(&encode(&header, &answer.into())?).await?,
                    Some(Ok(login)) => {
                        stream.send(&encode(&header, &answer.into())?).await?;
                        return Ok(Entered { login, software });
                    }
                    Some(Err((mechanism, reason))) => {
                        refuse(stream, entrance, &header, &answer.into()).await?;
                        return Err(Ended::Refused(Some(mechanism), reason));
                    }
                }
            }
            other => {
                let answer = match &other {
                    _ if exchange.mechanism().is_none() => None,
                    Body::ApiVersions(_) => Some(
                        ApiVersionsResponse::default()
                            .with_error_code(ErrorCode::IllegalSaslState.code())
                            .into(),
                    ),
                    Body::Codec(body) => error_response::of_all(body, ErrorCode::IllegalSaslState),
                    _ => None,
                };
                let request = format!("{:?}", header.api_key);
                let answer = answer.ok_or_else(|| misplaced(&request))?;
                refuse(stream, entrance, &header, &answer).await?;
                let why = format!("{request} came in the middle of a login");
                return Err(Ended::Refused(exchange.mechanism(), why));
            }
        }
    }
}

fn misplaced(request: &str) -> Ended {
    Ended::Protocol(format!("{request} came before a login, on a listener that needs one"))
}

/// Messages after a handshake of version 0.
async fn bare(
    stream: &mut Stream,
    entrance: &Entrance<'_>,
    mut exchange: Exchange,
) -> Result<Login, Ended> {
    loop {
        let message = frame(stream, entrance).await?;
        let outcome = (entrance.take)(&mut exchange, &message);
        let (answer, login) = match outcome.ok_or_else(|| misplaced("a login"))? {
            Outcome::Continue(answer) => (answer, None),
            Outcome::Done(login, answer) => (answer, Some(login)),
            Outcome::Refused(mechanism, refused) => {
                tokio::time::sleep(entrance.sasl.refusal_delay).await;
                return Err(Ended::Refused(Some(mechanism), refused.reason));
            }
            Outcome::Closed(mechanism, reason) => {
                return Err(Ended::Refused(Some(mechanism), reason));
            }
        };
        let size = u32::try_from(answer.len()).unwrap_or(u32::MAX);
        stream.send(&[&size.to_be_bytes()[..], &answer].concat()).await?;
        if let Some(login) = login {
            return Ok(login);
        }
    }
}

async fn next_request(stream: &mut Stream, entrance: &Entrance<'_>) -> Result<Request, Ended> {
    let frame = frame(stream, entrance).await?;
    let is_login = frame.starts_with(&(ApiKey::SaslAuthenticate as i16).to_be_bytes());
    if REQUEST_MAX < frame.len() && !is_login {
        return Err(misplaced("a large request"));
    }
    request::decode(frame).map_err(|err| Ended::Protocol(err.to_string()))
}

/// Reads one frame and nothing after it, which belongs to whoever serves the connection later.
async fn frame(stream: &mut Stream, entrance: &Entrance<'_>) -> Result<Bytes, Ended> {
    let mut size = [0; 4];
    match stream.read_exact(&mut size).await {
        Err(err) if err.kind() == io::ErrorKind::UnexpectedEof => {
            return Err(Ended::Gone(None));
        }
        read => read?,
    };
    let size = u32::from_be_bytes(size) as usize;
    let max = entrance.sasl.message_max;
    if max < size {
        return Err(Ended::Protocol(format!(
            "a frame of {size} bytes came before a login, and {max} are allowed (sasl.server.max.receive.size)"
        )));
    }
    let mut frame = BytesMut::new();
    while frame.len() < size {
        let missing = size - frame.len();
        frame.reserve(missing.min(READ_SIZE));
        let mut part = (&mut *stream).take(missing as u64);
        if part.read_buf(&mut frame).await? == 0 {
            return Err(Ended::Gone(None));
        }
    }
    Ok(frame.freeze())
}

async fn refuse(
    stream: &mut Stream,
    entrance: &Entrance<'_>,
    header: &Header,
    answer: &ResponseKind,
) -> Result<(), Ended> {
    tokio::time::sleep(entrance.sasl.refusal_delay).await;
    Ok(stream.send(&encode(header, answer)?).await?)
}

fn encode(header: &Header, answer: &ResponseKind) -> Result<Bytes, Ended> {
    response::encode(header, answer)
        .map_err(|err| Ended::Protocol(format!("cannot encode the answer: {err}")))
}

fn handshake_answer(code: Option<ErrorCode>, offers: Option<&Sasl>) -> SaslHandshakeResponse {
    let offers = offers.into_iter().flat_map(|sasl| sasl.mechanisms.keys());
    SaslHandshakeResponse::default()
        .with_error_code(code.map_or(0, |code| code.code()))
        .with_mechanisms(offers.map(|it| StrBytes::from_static_str(it.name())).collect())
}

/// How a login has ended, if it has.
type End = Result<Login, (Mechanism, String)>;

/// An error closes the connection without an answer.
fn authenticate_answer(
    outcome: Outcome,
    now_ms: i64,
) -> Result<(SaslAuthenticateResponse, Option<End>), (Mechanism, String)> {
    let answer = SaslAuthenticateResponse::default();
    Ok(match outcome {
        Outcome::Continue(message) => (answer.with_auth_bytes(message.into()), None),
        Outcome::Done(login, message) => {
            let lifetime_ms = login.ends_at.map_or(0, |end| (end - now_ms).max(0));
            let answer =
                answer.with_auth_bytes(message.into()).with_session_lifetime_ms(lifetime_ms);
            (answer, Some(Ok(login)))
        }
        Outcome::Refused(mechanism, refused) => {
            let answer = answer
                .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
                .with_error_message(Some(refused.message(mechanism).into()));
            (answer, Some(Err((mechanism, refused.reason))))
        }
        Outcome::Closed(mechanism, reason) => return Err((mechanism, reason)),
    })
}

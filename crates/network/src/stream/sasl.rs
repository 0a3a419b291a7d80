//! The client side of SASL authentication, on a connection that is otherwise ready.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::{BufMut, BytesMut};
use kafka_protocol::{
    messages::{RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest},
    protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes},
};
use protocol::{codec, error::ErrorCode, frame::FrameBuffer};
use security::sasl::client::{SaslClientStep, SaslCredentials};
use tokio::io::AsyncReadExt;

use super::{ConnectError, Stream};

/// The version of SaslHandshake that is sent. From this version on, the mechanism's messages go in SaslAuthenticate. Brokers have it since
/// 1.0.
const HANDSHAKE_VERSION: i16 = 1;

/// The version of SaslAuthenticate that is sent, which is the first with the session's lifetime. Brokers have it since 2.2.
const AUTHENTICATE_VERSION: i16 = 1;

/// The size, in bytes, of the largest response during authentication.
const RESPONSE_SIZE_MAX: usize = 1 << 20;

/// The fraction of a session's lifetime for which a connection is used. Later requests go over a new connection.
const LIFETIME_FRACTION: f64 = 0.85;

/// Authenticates, and returns the time after which the connection should not be used any more.
pub(super) async fn authenticate(
    stream: &mut Stream,
    credentials: &Arc<SaslCredentials>,
    host: &str,
    client_id: &str,
) -> Result<Option<Instant>, ConnectError> {
    let mechanism = credentials.mechanism();
    let refused = |why: String| {
        failure(format!("{why} (user {}, mechanism {mechanism})", credentials.user()))
    };
    let mut connection =
        SaslConnection { stream, client_id: client_id.to_owned().into(), correlation_id: 0 };
    let request =
        SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism.name()));
    let response = connection.call(HANDSHAKE_VERSION, &request).await?;
    match ErrorCode::try_from_code(response.error_code) {
        None if response.error_code == 0 => (),
        Some(ErrorCode::UnsupportedSaslMechanism) => {
            let offered: Vec<&str> = response.mechanisms.iter().map(|it| &**it).collect();
            return Err(refused(format!("the listener offers only {}", offered.join(", "))));
        }
        Some(ErrorCode::IllegalSaslState) => {
            return Err(refused("the listener does not use SASL".to_owned()));
        }
        _ => return Err(refused(format!("error {}", response.error_code))),
    }
    credentials.prepare().await;
    let now_ms = crate::clock::now();
    let shared_credentials = Arc::clone(credentials);
    let host = host.to_owned();
    // Kerberos may block while it requests a ticket.
    let first_step =
        tokio::task::spawn_blocking(move || shared_credentials.begin(&host, now_ms)).await;
    let first_step = first_step.map_err(|err| failure(err.to_string()))?;
    let mut step = Some(first_step.map_err(|err| refused(err.to_string()))?);
    let mut lifetime_ms = 0;
    while let Some(SaslClientStep { message, next }) = step {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = connection.call(AUTHENTICATE_VERSION, &request).await?;
        if response.error_code != 0 {
            let why = response.error_message.as_deref();
            let why = why.map_or_else(|| format!("error {}", response.error_code), str::to_owned);
            return Err(refused(why));
        }
        lifetime_ms = response.session_lifetime_ms;
        // Deriving a key from a password takes milliseconds, so it needs a blocking thread.
        let next_step =
            tokio::task::spawn_blocking(move || next.handle_response(&response.auth_bytes)).await;
        let next_step = next_step.map_err(|err| failure(err.to_string()))?;
        let next_step = next_step.inspect_err(|err| credentials.note_failure(err));
        step = next_step.map_err(|err| refused(err.to_string()))?;
    }
    Ok(match u64::try_from(lifetime_ms) {
        Ok(ms) if 0 < ms => {
            Some(Instant::now() + Duration::from_millis(ms).mul_f64(LIFETIME_FRACTION))
        }
        _ => None,
    })
}

fn failure(reason: String) -> ConnectError {
    ConnectError::Authentication(reason)
}

/// The connection while its SASL requests are sent.
struct SaslConnection<'a> {
    stream: &'a mut Stream,
    client_id: StrBytes,
    correlation_id: i32,
}

impl SaslConnection<'_> {
    async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ConnectError> {
        let malformed = |err: &dyn std::fmt::Display| {
            failure(format!("the response is not in Kafka's protocol: {err}"))
        };
        self.correlation_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::new();
        frame.put_u32(0);
        header
            .encode(&mut frame, R::header_version(version))
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(|err| malformed(&err))?;
        let size = u32::try_from(frame.len() - 4).unwrap_or(u32::MAX);
        frame[..4].copy_from_slice(&size.to_be_bytes());
        self.stream.send(&frame).await.map_err(ConnectError::Io)?;

        let mut inbox = FrameBuffer::default();
        let mut response = loop {
            let next = inbox.next(RESPONSE_SIZE_MAX).map_err(|err| malformed(&err))?;
            if let Some(response) = next {
                break response;
            }
            let read = self.stream.read_buf(&mut inbox.room()).await;
            if read.map_err(ConnectError::Io)? == 0 {
                let why = "the other side closed the connection instead of responding";
                return Err(failure(why.to_owned()));
            }
        };
        ResponseHeader::decode(&mut response, R::Response::header_version(version))
            .map_err(|err| malformed(&err))?;
        codec::decode(response, version).map_err(|err| malformed(&err))
    }
}

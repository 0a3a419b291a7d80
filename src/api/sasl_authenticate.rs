//! SaslAuthenticate (key 36), v0-v2: one message of a SASL exchange.
//!
//! The server authenticates a connection before it serves it. A request that arrives here came on a connection that needs no
//! authentication.
//!
//! Versions: v1 the lifetime of the session.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::error::ErrorCode;

pub(crate) fn handle(_: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let why = "SaslAuthenticate request received after successful authentication";
    SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(why.into()))
}

impl_response!(SaslAuthenticateResponse, quota: muted, errors: []);

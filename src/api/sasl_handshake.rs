//! SaslHandshake (key 17), v0-v1: a client names the mechanism with which it authenticates.
//!
//! The server authenticates a connection before it serves it. A request that arrives here came on a connection that needs no
//! authentication.
//!
//! Versions: after v0 the mechanism's messages are sent bare, after v1 in SaslAuthenticate.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::error::ErrorCode;

pub(crate) fn handle(_: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}

impl_response!(SaslHandshakeResponse, quota: muted, errors: []);

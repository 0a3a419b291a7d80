//! SaslHandshake (key 17), v0-v1: a client says by which mechanism it logs in.
//!
//! Logins happen before a connection is served (`server/authentication.rs`). What arrives here came on a connection that needs
//! none.
//!
//! Versions: after v0 the mechanism's messages are sent bare, after v1 in SaslAuthenticate.

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::error::ErrorCode;

pub(crate) fn handle(_: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}

impl_response!(SaslHandshakeResponse, quota: muted, errors: []);

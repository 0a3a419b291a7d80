//! SaslAuthenticate (key 36), v0-v2: one message of a login.
//!
//! Logins happen before a connection is served (`server/authentication.rs`). What arrives here came on a connection that needs
//! none.
//!
//! Versions: v1 the answer says how long the login lasts.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::error::ErrorCode;

pub(crate) fn handle(_: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let why = "SaslAuthenticate request received after successful authentication";
    SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(why.into()))
}

impl_response!(SaslAuthenticateResponse, quota: muted, errors: []);

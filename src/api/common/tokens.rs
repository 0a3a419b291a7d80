//! The common part of the requests about delegation tokens.

use std::sync::Arc;

use config::DelegationTokens;
use host::request::{Context, Error};
use protocol::{api::ApiKey, error::ErrorCode};
use security::principal::Principal;

use crate::broker::Broker;

/// Whether the client has authenticated, and not with a token. Otherwise one token could create others for ever.
pub(crate) fn may_request_tokens(ctx: &Context) -> bool {
    !ctx.by_token && ctx.principal != Principal::anonymous()
}

/// Whether this is a request about tokens from a client that may not send one. Such a request is not forwarded.
pub(crate) fn is_refused(ctx: &Context, key: ApiKey) -> bool {
    use ApiKey as K;
    matches!(key, K::CreateDelegationToken | K::RenewDelegationToken | K::ExpireDelegationToken)
        && !may_request_tokens(ctx)
}

/// The broker's settings for tokens, if the client may request tokens.
pub(crate) fn settings(broker: &Broker, ctx: &Context) -> Result<Arc<DelegationTokens>, ErrorCode> {
    if !may_request_tokens(ctx) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let tokens = broker.config().delegation_tokens.clone();
    tokens.ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Returns the id of the token with this HMAC.
pub(crate) fn find(
    broker: &Broker,
    tokens: &DelegationTokens,
    hmac: &[u8],
) -> Result<String, ErrorCode> {
    let image = broker.image();
    let ids = image.tokens().keys().map(String::as_str);
    let found = tokens.key.find(hmac, ids).map(str::to_owned);
    found.ok_or(ErrorCode::DelegationTokenNotFound)
}

/// The error code for a controller's failure or refusal. Responses about tokens have no message.
pub(crate) fn error_code(err: impl Into<Error>) -> ErrorCode {
    err.into().code()
}

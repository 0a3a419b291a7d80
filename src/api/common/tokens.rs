//! What the requests about delegation tokens have in common.

use std::sync::Arc;

use config::DelegationTokens;
use protocol::{ApiKey, error::ErrorCode};
use security::principal::Principal;

use crate::{
    broker::Broker,
    request::{Context, Error},
};

/// Tokens are for clients that have said who they are, and not by a token: else one token could make others for ever.
pub(crate) fn may_be_asked_for(ctx: &Context) -> bool {
    !ctx.by_token && ctx.principal != Principal::anonymous()
}

/// Is this a request about tokens from somebody who may not send one? Then it goes no further than to the first broker.
pub(crate) fn is_refused(ctx: &Context, key: ApiKey) -> bool {
    use ApiKey as K;
    matches!(key, K::CreateDelegationToken | K::RenewDelegationToken | K::ExpireDelegationToken)
        && !may_be_asked_for(ctx)
}

/// How tokens are made here, for a client that may ask.
pub(crate) fn settings(broker: &Broker, ctx: &Context) -> Result<Arc<DelegationTokens>, ErrorCode> {
    if !may_be_asked_for(ctx) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let tokens = broker.config().delegation_tokens.clone();
    tokens.ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// The token with this HMAC.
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

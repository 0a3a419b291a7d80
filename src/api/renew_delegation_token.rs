//! RenewDelegationToken (key 39), v1-v2: postpone the expiry of a token. The request names the token by its HMAC.

use host::request::Context;
use kafka_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};
use protocol::error::ErrorCode;

use super::common::tokens::{self, error_code};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let response = RenewDelegationTokenResponse::default();
    match renew(broker, ctx, &req).await {
        Ok(expires_at) => response.with_expiry_timestamp_ms(expires_at),
        Err(code) => response.with_error_code(code.code()).with_expiry_timestamp_ms(-1),
    }
}

async fn renew(
    broker: &Broker,
    ctx: &Context,
    req: &RenewDelegationTokenRequest,
) -> Result<i64, ErrorCode> {
    let tokens = tokens::settings(broker, ctx)?;
    let id = tokens::find(broker, &tokens, &req.hmac)?;
    let principal = ctx.principal.to_string();
    let period_ms = req.renew_period_ms;
    let controller = broker.controller().map_err(error_code)?;
    let renewed = controller.renew_token(id, principal, period_ms, tokens.lifetimes, ctx.now);
    renewed.await.map_err(error_code)?.map_err(error_code)
}

impl_response!(RenewDelegationTokenResponse, quota: throttled, errors: []);

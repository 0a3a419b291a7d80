//! ExpireDelegationToken (key 40), v1-v2: make a token expire sooner, or at once. The request names the token by its HMAC.

use host::request::Context;
use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use protocol::error::ErrorCode;

use super::common::tokens::{self, error_code};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let response = ExpireDelegationTokenResponse::default();
    match expire(broker, ctx, &req).await {
        Ok(expires_at) => response.with_expiry_timestamp_ms(expires_at),
        Err(code) => response.with_error_code(code.code()).with_expiry_timestamp_ms(-1),
    }
}

async fn expire(
    broker: &Broker,
    ctx: &Context,
    req: &ExpireDelegationTokenRequest,
) -> Result<i64, ErrorCode> {
    let tokens = tokens::settings(broker, ctx)?;
    let id = tokens::find(broker, &tokens, &req.hmac)?;
    let principal = ctx.principal.to_string();
    let period_ms = req.expiry_time_period_ms;
    let controller = broker.controller().map_err(error_code)?;
    let expired = controller.expire_token(id, principal, period_ms, ctx.now);
    expired.await.map_err(error_code)?.map_err(error_code)
}

impl_response!(ExpireDelegationTokenResponse, quota: throttled, errors: []);

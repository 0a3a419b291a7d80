//! ExpireDelegationToken (key 40), v1-v2: it ends sooner, or at once. Its HMAC says which token is meant.

use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use protocol::error::ErrorCode;

use super::tokens;
use crate::{
    broker::Broker,
    request::{Context, Error},
};

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let answer = ExpireDelegationTokenResponse::default();
    match expire(broker, ctx, &req).await {
        Ok(expires_at) => answer.with_expiry_timestamp_ms(expires_at),
        Err(code) => answer
            .with_error_code(code.code())
            .with_expiry_timestamp_ms(-1),
    }
}

async fn expire(
    broker: &Broker,
    ctx: &Context,
    req: &ExpireDelegationTokenRequest,
) -> Result<i64, ErrorCode> {
    let tokens = tokens::settings(broker, ctx)?;
    let id = tokens::find(broker, &tokens, &req.hmac)?;
    let (principal, period_ms) = (ctx.principal.to_string(), req.expiry_time_period_ms);
    let done = async {
        let controller = broker.controller()?;
        controller
            .expire_token(id, principal, period_ms, ctx.now)
            .await
    };
    let done = done.await.map_err(|err| Error::from(err).code())?;
    done.map_err(|refusal| Error::from(refusal).code())
}

impl_response!(ExpireDelegationTokenResponse, quota: throttled, errors: []);

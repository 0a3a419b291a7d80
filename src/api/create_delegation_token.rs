//! CreateDelegationToken (key 38), v1-v3: create a token, which is a password for a program and expires by itself.
//!
//! Versions: v3 for another owner than the client itself (KIP-373).

use controller::decisions::tokens::NewToken;
use host::request::Context;
use kafka_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use protocol::{error::ErrorCode, records::metadata::DelegationTokenRecord};
use security::{acl::Operation, principal::Principal};
use storage::properties::encode_uuid;
use uuid::Uuid;

use super::common::tokens::{self, error_code};
use crate::broker::Broker;

/// The first version that names the requester of a token.
pub(super) const REQUESTER: i16 = 3;

/// The only type of principal that can renew a token.
const USER: &str = "User";

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let owner = owner(ctx, &req);
    let mut response = CreateDelegationTokenResponse::default()
        .with_principal_type(owner.kind().to_owned().into())
        .with_principal_name(owner.name().to_owned().into());
    if REQUESTER <= ctx.version {
        response.token_requester_principal_type = ctx.principal.kind().to_owned().into();
        response.token_requester_principal_name = ctx.principal.name().to_owned().into();
    }
    match create(broker, ctx, &owner, req).await {
        Ok((token, hmac)) => response
            .with_issue_timestamp_ms(token.issue_timestamp)
            .with_expiry_timestamp_ms(token.expiration_timestamp)
            .with_max_timestamp_ms(token.max_timestamp)
            .with_token_id(token.token_id.into())
            .with_hmac(hmac.into()),
        // Missing times are -1, as in Apache Kafka.
        Err(code) => response
            .with_error_code(code.code())
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1),
    }
}

fn owner(ctx: &Context, req: &CreateDelegationTokenRequest) -> Principal {
    let named = match (&req.owner_principal_type, &req.owner_principal_name) {
        (Some(kind), Some(name)) => Principal::parse(&format!("{}:{}", &**kind, &**name)),
        _ => None,
    };
    named.unwrap_or_else(|| ctx.principal.clone())
}

async fn create(
    broker: &Broker,
    ctx: &Context,
    owner: &Principal,
    req: CreateDelegationTokenRequest,
) -> Result<(DelegationTokenRecord, Vec<u8>), ErrorCode> {
    let tokens = tokens::settings(broker, ctx)?;
    if *owner != ctx.principal && !ctx.access.allows_on_user(Operation::CREATE_TOKENS, owner) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    let mut renewers = Vec::new();
    for renewer in &req.renewers {
        if &*renewer.principal_type != USER {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        renewers.push(format!("{USER}:{}", &*renewer.principal_name));
    }
    let new = NewToken {
        id: encode_uuid(Uuid::new_v4()),
        owner: owner.to_string(),
        requester: ctx.principal.to_string(),
        renewers,
        max_lifetime_ms: req.max_lifetime_ms,
    };
    let controller = broker.controller().map_err(error_code)?;
    let created = controller.create_token(new, tokens.lifetimes, ctx.now);
    let token = created.await.map_err(error_code)?.map_err(error_code)?;
    let hmac = tokens.key.hmac(&token.token_id);
    Ok((token, hmac))
}

impl_response!(CreateDelegationTokenResponse, quota: throttled, errors: []);

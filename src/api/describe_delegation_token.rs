//! DescribeDelegationToken (key 41), v1-v3: the tokens that the client owns, has requested, may renew, or is authorized to describe.
//!
//! Versions: v3 the requester of each token (KIP-373).

use config::DelegationTokens;
use controller::decisions::tokens::is_owner_or_renewer;
use host::request::Context;
use kafka_protocol::messages::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
    describe_delegation_token_response::{
        DescribedDelegationToken, DescribedDelegationTokenRenewer,
    },
};
use protocol::records::metadata::DelegationTokenRecord;
use security::{acl::Operation, principal::Principal};

use super::{common::tokens, create_delegation_token::REQUESTER};
use crate::broker::Broker;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let tokens = match tokens::settings(broker, ctx) {
        Ok(tokens) => tokens,
        Err(code) => {
            return DescribeDelegationTokenResponse::default().with_error_code(code.code());
        }
    };
    let owners: Option<Vec<String>> = req.owners.map(|owners| {
        let owners = owners.iter();
        let text = owners.map(|it| format!("{}:{}", &*it.principal_type, &*it.principal_name));
        text.collect()
    });
    let image = broker.image();
    let described = image.tokens().values();
    let described = described
        .filter(|token| {
            owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| is_of(token, owner)))
        })
        .filter(|token| is_seen(ctx, token))
        .map(|token| row(ctx, &tokens, token));
    DescribeDelegationTokenResponse::default().with_tokens(described.collect())
}

/// In Apache Kafka a token's requester sees it, and may not renew it.
fn is_of(token: &DelegationTokenRecord, principal: &str) -> bool {
    is_owner_or_renewer(token, principal) || token.requester == principal
}

fn is_seen(ctx: &Context, token: &DelegationTokenRecord) -> bool {
    is_of(token, ctx.principal.as_str())
        || ctx.access.sees_token(&token.token_id)
        || Principal::parse(&token.owner)
            .is_some_and(|owner| ctx.access.allows_on_user(Operation::DESCRIBE_TOKENS, &owner))
}

fn row(
    ctx: &Context,
    tokens: &DelegationTokens,
    token: &DelegationTokenRecord,
) -> DescribedDelegationToken {
    let parts = |principal: &str| {
        let (kind, name) = principal.split_once(':').unwrap_or_default();
        (kind.to_owned().into(), name.to_owned().into())
    };
    let (owner_type, owner_name) = parts(&token.owner);
    let (requester_type, requester_name) =
        if REQUESTER <= ctx.version { parts(&token.requester) } else { parts("") };
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = parts(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    });
    DescribedDelegationToken::default()
        .with_principal_type(owner_type)
        .with_principal_name(owner_name)
        .with_token_requester_principal_type(requester_type)
        .with_token_requester_principal_name(requester_name)
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(token.token_id.clone().into())
        .with_hmac(tokens.key.hmac(&token.token_id).into())
        .with_renewers(renewers.collect())
}

impl_response!(DescribeDelegationTokenResponse, quota: throttled, errors: []);

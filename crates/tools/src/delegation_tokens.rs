//! `sordini delegation-tokens`: the equivalent of `kafka-delegation-tokens.sh`. Times are in UTC.

use chrono::{DateTime, Datelike};
use clap::Args;
use client::refused;
use kafka_protocol::{
    messages::{
        CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
        RenewDelegationTokenRequest, create_delegation_token_request::CreatableRenewers,
        describe_delegation_token_request::DescribeDelegationTokenOwner,
    },
    protocol::StrBytes,
};

use security::token::{from_text, to_text};
use serde_json::json;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined, one_action, refuse,
    required,
};

#[derive(Debug, Args)]
pub struct DelegationTokensOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Create a token
    #[arg(long)]
    create: bool,
    /// Let a token live longer
    #[arg(long)]
    renew: bool,
    /// Let a token end sooner, or at once
    #[arg(long)]
    expire: bool,
    /// List the tokens of an owner, or all that the user may see
    #[arg(long)]
    describe: bool,
    /// The owner of the token, as in User:alice
    #[arg(long, value_name = "principal")]
    owner_principal: Vec<String>,
    /// Another principal that may renew the token, as in User:bob
    #[arg(long, value_name = "principal")]
    renewer_principal: Vec<String>,
    /// How long the token can live, renewals included; -1 for as long as the brokers allow
    #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = crate::units::parse_ms::<i64>)]
    max_life_time_period: Option<i64>,
    /// How long the token lives from now on; -1 for as long as the brokers allow
    #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = crate::units::parse_ms::<i64>)]
    renew_time_period: Option<i64>,
    /// When the token ends; -1 for at once
    #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = crate::units::parse_ms::<i64>)]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token to renew or to expire
    #[arg(long, value_name = "base64")]
    hmac: Option<String>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: DelegationTokensOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [options.create, options.renew, options.expire, options.describe];
    one_action(&actions, "--create, --renew, --expire or --describe")?;
    options.json.apply_to("--describe", options.describe, console)?;
    if options.create {
        create(&options, console).await
    } else if options.renew {
        renew(&options, console).await
    } else if options.expire {
        expire(&options, console).await
    } else {
        describe(&options, console).await
    }
}

const NAME: &str = "sordini-delegation-tokens";

async fn create(options: &DelegationTokensOptions, console: &mut ToolConsole) -> ToolResult {
    let max = *required(options.max_life_time_period.as_ref(), "max-life-time-period")?;
    let renewers = parse_principals(&options.renewer_principal)?;
    let owner = parse_principals(&options.owner_principal)?.into_iter().next();
    let shown = options.renewer_principal.join(", ");
    console.line(&format!(
        "Calling create token operation with renewers :[{shown}] , max-life-time-period :{max}"
    ))?;
    let renewers = renewers.into_iter().map(|(kind, name)| {
        CreatableRenewers::default().with_principal_type(kind).with_principal_name(name)
    });
    let mut request = CreateDelegationTokenRequest::default()
        .with_renewers(renewers.collect())
        .with_max_lifetime_ms(max)
        .with_owner_principal_type(None)
        .with_owner_principal_name(None);
    if let Some((kind, name)) = owner {
        request.owner_principal_type = Some(kind);
        request.owner_principal_name = Some(name);
    }
    let mut client = options.connection.open(NAME, console).await?;
    let made = client.any(3, &request).await?;
    check(made.error_code)?;
    console.line(&format!("Created delegation token with tokenId : {}", &*made.token_id))?;
    console.line("")?;
    let row = [
        made.token_id.to_string(),
        to_text(&made.hmac),
        principal(&made.principal_type, &made.principal_name),
        principal(&made.token_requester_principal_type, &made.token_requester_principal_name),
        format!("[{shown}]"),
        format_date(made.issue_timestamp_ms),
        format_date(made.expiry_timestamp_ms),
        format_date(made.max_timestamp_ms),
    ];
    table(&[row], console)
}

async fn renew(options: &DelegationTokensOptions, console: &mut ToolConsole) -> ToolResult {
    let period = *required(options.renew_time_period.as_ref(), "renew-time-period")?;
    let (text, hmac) = hmac(options)?;
    console.line(&format!(
        "Calling renew token operation with hmac :{text} , renew-time-period :{period}"
    ))?;
    let request =
        RenewDelegationTokenRequest::default().with_hmac(hmac.into()).with_renew_period_ms(period);
    let mut client = options.connection.open(NAME, console).await?;
    let renewed = client.any(2, &request).await?;
    check(renewed.error_code)?;
    let at = format_date(renewed.expiry_timestamp_ms);
    console.line(&format!("Completed renew operation. New expiry date : {at}"))
}

async fn expire(options: &DelegationTokensOptions, console: &mut ToolConsole) -> ToolResult {
    let period = *required(options.expiry_time_period.as_ref(), "expiry-time-period")?;
    let (text, hmac) = hmac(options)?;
    console.line(&format!(
        "Calling expire token operation with hmac :{text} , expire-time-period :{period}"
    ))?;
    let request = ExpireDelegationTokenRequest::default()
        .with_hmac(hmac.into())
        .with_expiry_time_period_ms(period);
    let mut client = options.connection.open(NAME, console).await?;
    let expired = client.any(2, &request).await?;
    check(expired.error_code)?;
    let at = format_date(expired.expiry_timestamp_ms);
    console.line(&format!("Completed expire operation. New expiry date : {at}"))
}

async fn describe(options: &DelegationTokensOptions, console: &mut ToolConsole) -> ToolResult {
    let owners = parse_principals(&options.owner_principal)?;
    console.line(&if owners.is_empty() {
        "Calling describe token operation for current user.".to_owned()
    } else {
        format!(
            "Calling describe token operation for owners: [{}]",
            options.owner_principal.join(", ")
        )
    })?;
    let owners: Vec<_> = owners
        .into_iter()
        .map(|(kind, name)| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type(kind)
                .with_principal_name(name)
        })
        .collect();
    let request = DescribeDelegationTokenRequest::default()
        .with_owners(Some(owners).filter(|owners| !owners.is_empty()));
    let mut client = options.connection.open(NAME, console).await?;
    let described = client.any(3, &request).await?;
    check(described.error_code)?;
    console.line(&format!("Total number of tokens : {}", described.tokens.len()))?;
    let mut rows = Vec::new();
    for token in &described.tokens {
        let hmac = to_text(&token.hmac);
        let owner = principal(&token.principal_type, &token.principal_name);
        let requester =
            principal(&token.token_requester_principal_type, &token.token_requester_principal_name);
        let renewers = token.renewers.iter();
        let renewers: Vec<_> =
            renewers.map(|it| principal(&it.principal_type, &it.principal_name)).collect();
        console.item(json!({
            "token_id": &*token.token_id,
            "hmac": hmac,
            "owner": owner,
            "requester": requester,
            "renewers": renewers,
            "issue_timestamp": token.issue_timestamp,
            "expiry_timestamp": token.expiry_timestamp,
            "max_timestamp": token.max_timestamp,
        }));
        rows.push([
            token.token_id.to_string(),
            hmac,
            owner,
            requester,
            format!("[{}]", joined(renewers, ", ")),
            format_date(token.issue_timestamp),
            format_date(token.expiry_timestamp),
            format_date(token.max_timestamp),
        ]);
    }
    table(&rows, console)
}

/// Fails for an error code, with the name of the Java exception as Kafka's tool prints it.
fn check(code: i16) -> ToolResult {
    refused(code, None).map_err(|refusal| ToolError::Refused(refusal.with_exception()))
}

fn principal(kind: &str, name: &str) -> String {
    format!("{kind}:{name}")
}

fn parse_principals(texts: &[String]) -> ToolResult<Vec<(StrBytes, StrBytes)>> {
    let part = |text: &str| StrBytes::from(text.to_owned());
    let parse = |text: &String| match text.trim().split_once(':') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok((part(kind), part(name))),
        _ => refuse(format!(
            "expected a string in format principalType:principalName but got {text}"
        )),
    };
    texts.iter().map(parse).collect()
}

fn hmac(options: &DelegationTokensOptions) -> ToolResult<(&str, Vec<u8>)> {
    let text = required(options.hmac.as_deref(), "hmac")?;
    match from_text(text) {
        Some(hmac) => Ok((text, hmac)),
        None => refuse("--hmac is not base64, as --create and --describe print it"),
    }
}

fn table(rows: &[[String; 8]], console: &mut ToolConsole) -> ToolResult {
    let head =
        ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"];
    let head = head.map(str::to_owned);
    for (at, row) in std::iter::once(&head).chain(rows).enumerate() {
        let [id, hmac, owner, requester, renewers, issued, expires, max] = row;
        if at > 0 {
            console.line("")?;
        }
        console.line(&format!(
            "{id:<15} {hmac:<30} {owner:<15} {requester:<15} {renewers:<25} {issued:<15} {expires:<15} {max:<15}"
        ))?;
    }
    Ok(())
}

/// Formats a time in UTC, as in `2026-11-21T14:30`.
fn format_date(ms: i64) -> String {
    // A token may last until `i64::MAX`, far beyond chrono's range. The calendar repeats every 400 years.
    const CYCLE_MS: i64 = 146_097 * 86_400_000;
    let date = DateTime::from_timestamp_millis(ms.rem_euclid(CYCLE_MS)).unwrap_or_default();
    let year = i64::from(date.year()) + 400 * ms.div_euclid(CYCLE_MS);
    format!("{year:04}-{}", date.format("%m-%dT%H:%M"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_as_dates() {
        for (ms, want) in [
            (0, "1970-01-01T00:00"),
            (951_782_400_000, "2000-02-29T00:00"),
            (1_700_000_000_000, "2023-11-14T22:13"),
            (4_107_542_399_999, "2100-02-28T23:59"),
            (-1, "1969-12-31T23:59"),
            (i64::MAX, "292278994-08-17T07:12"),
            (i64::MIN, "-292275055-05-16T16:47"),
        ] {
            assert_eq!(format_date(ms), want);
        }
    }
}

//! `sordini configs` for users: their passwords for SCRAM. The password itself is never sent.

use client::{Client, refused};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, describe_user_scram_credentials_request::UserName,
};
use protocol::error::ErrorCode;
use security::{
    quotas::key::QuotaKey,
    sasl::{
        SaslMechanism, Secret,
        scram::{ITERATIONS, ScramHash},
    },
};
use serde_json::{Value, json};

use super::{ConfigsOptions, added, deleted};
use crate::{ToolConsole, ToolError, ToolResult, refuse};

/// The changes to a user's credentials.
pub(super) struct CredentialChanges {
    user: String,
    new: Vec<(ScramHash, u32, Secret)>,
    removed: Vec<ScramHash>,
}

fn hash(name: &str) -> Option<ScramHash> {
    match SaslMechanism::parse(name) {
        Some(SaslMechanism::Scram(hash)) => Some(hash),
        _ => None,
    }
}

/// Returns the changes to the credentials of `user`, or `None` if the command line has none. `user` is empty for the default user.
pub(super) fn changes(
    user: &str,
    options: &ConfigsOptions,
) -> ToolResult<Option<CredentialChanges>> {
    let added = added(options)?;
    let deleted = deleted(options);
    let names = added.iter().map(|(name, _)| name.as_str());
    let names: Vec<&str> = names.chain(deleted.iter().copied()).collect();
    if names.iter().all(|name| hash(name).is_none()) {
        return Ok(None);
    }
    if user.is_empty() {
        return refuse(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
        );
    }
    if names.iter().any(|name| QuotaKey::parse(name).is_some()) {
        return refuse(
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
        );
    }
    let unknown: Vec<&str> = names.into_iter().filter(|name| hash(name).is_none()).collect();
    if !unknown.is_empty() {
        return refuse(format!(
            "Only quota and SCRAM credential configs can be added for 'users' using --bootstrap-server. Unexpected config names: {}",
            unknown.join(",")
        ));
    }
    let mut new = Vec::new();
    for (name, value) in &added {
        if let Some(hash) = hash(name) {
            let (iterations, password) = parse(name, value).map_err(ToolError::Refused)?;
            new.push((hash, iterations, password));
        }
    }
    Ok(Some(CredentialChanges {
        user: user.to_owned(),
        new,
        removed: deleted.into_iter().filter_map(hash).collect(),
    }))
}

/// Parses `iterations=8192,password=secret`, or `password=secret` alone.
fn parse(mechanism: &str, value: &str) -> Result<(u32, Secret), String> {
    let (iterations, rest) = match value.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').unwrap_or((rest, "")),
        None => ("-1", value),
    };
    let password = rest.strip_prefix("password=").ok_or_else(|| {
        format!(
            "Invalid credential property {mechanism}: [iterations=...,password=...] is expected"
        )
    })?;
    // An empty password is refused here, because a broker gets only the salted password and cannot check it.
    if password.is_empty() {
        return Err("Password must not be empty".to_owned());
    }
    let min = *ITERATIONS.start();
    let iterations = match iterations {
        "" | "-1" => min,
        text => text.parse().unwrap_or_default(),
    };
    if iterations < min {
        Err(format!(
            "Iterations {iterations} is less than the minimum {min} required for {mechanism}"
        ))
    } else {
        Ok((iterations, Secret::new(password)))
    }
}

pub(super) async fn alter(
    changes: CredentialChanges,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let CredentialChanges { user, new, removed } = changes;
    for hash in &removed {
        client.delete_password(&user, *hash).await?;
    }
    for (hash, iterations, password) in &new {
        client.set_password(&user, *hash, *iterations, password).await?;
    }
    // The change is made, so a failure to look for the other mechanism is not an error.
    for (name, hash) in client.scram_credentials().await.unwrap_or_default() {
        if name == user && !removed.contains(&hash) && new.iter().all(|it| it.0 != hash) {
            let mechanism = hash.mechanism();
            console.error(&format!(
                "warning: {user} also has a password for {mechanism}, which stays valid"
            ));
        }
    }
    console.line(&format!("Completed updating config for user {user}."))
}

/// Prints the credentials of a user, or of all.
pub(super) async fn show(
    user: Option<&str>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let users = user.map(|user| vec![UserName::default().with_name(user.to_owned().into())]);
    let request = DescribeUserScramCredentialsRequest::default().with_users(users);
    let described = client.any(0, &request).await?;
    refused(described.error_code, described.error_message.as_ref())?;
    for result in described.results {
        // A user may have quotas and no password.
        if result.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        refused(result.error_code, result.error_message.as_ref())?;
        let infos = result.credential_infos.iter().map(|info| {
            (
                ScramHash::from_code(info.mechanism).map_or("UNKNOWN", ScramHash::mechanism),
                info.iterations,
            )
        });
        let credentials = infos
            .clone()
            .map(|(mechanism, count)| json!({"mechanism": mechanism, "iterations": count}));
        console.item(json!({"entity": {"user": &*result.user}, "scram_credentials": Value::from_iter(credentials)}));
        let infos = infos.map(|(mechanism, count)| format!("{mechanism}=iterations={count}"));
        console.line(&format!(
            "SCRAM credential configs for user-principal '{}' are {}",
            &*result.user,
            infos.collect::<Vec<_>>().join(", ")
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_a_password_and_perhaps_iterations() {
        let parsed = |text| {
            parse("SCRAM-SHA-256", text).map(|(rounds, it)| (rounds, it.reveal().to_owned()))
        };
        let good = |rounds, password: &str| Ok((rounds, password.to_owned()));
        assert_eq!(parsed("password=a,b=c"), good(4096, "a,b=c"));
        assert_eq!(parsed("iterations=8192,password=a"), good(8192, "a"));
        assert_eq!(parsed("iterations=-1,password=a"), good(4096, "a"));
        for (text, why) in [("geheim", "is expected"), ("iterations=5,password=geheim", "4096")] {
            let refused = parsed(text).expect_err(text);
            assert!(refused.contains(why) && !refused.contains("geheim"), "{refused}");
        }
    }
}

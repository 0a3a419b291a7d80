//! The requests of `sordini accounts`.

use client::{Client, Error};
use protocol::error::ErrorCode;
use security::sasl::{
    Secret,
    scram::{ITERATIONS, ScramHash, new_nonce},
};

use super::{
    marker,
    plan::{AccountsStep, ClusterAccounts, DesiredAccounts, PasswordMatch},
};
use crate::{
    ToolResult,
    acls::{AclBinding, ResourcePattern, requests},
    refuse,
};

pub(super) async fn read(
    client: &mut Client,
    wanted: &DesiredAccounts,
) -> ToolResult<ClusterAccounts> {
    let acls = match requests::describe(client, &ResourcePattern::ANY).await {
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::SecurityDisabled => {
            if !wanted.acls.is_empty() {
                return refuse(
                    "The files have ACLs, but the cluster has no authorizer.class.name. Nothing was changed.",
                );
            }
            Vec::new()
        }
        described => described?,
    };
    let mut found = ClusterAccounts {
        marked_acls: acls.iter().filter_map(marker::marked_acl).collect(),
        acls: acls.into_iter().collect(),
        ..ClusterAccounts::default()
    };
    for (user, hash) in client.scram_credentials().await? {
        if let Some(marked) = marker::marked_user(&user).filter(|_| hash == marker::HASH) {
            found.marked_users.insert(marked.to_owned());
            continue;
        }
        let password = match wanted.passwords.get(&user) {
            Some(password) if client.accepts_password(&user, hash, password).await => {
                PasswordMatch::AsInFile
            }
            _ => PasswordMatch::Unknown,
        };
        found.users.entry(user).or_default().insert(hash, password);
    }
    Ok(found)
}

pub(super) async fn apply(client: &mut Client, step: &AccountsStep<'_>) -> Result<(), Error> {
    let iterations = *ITERATIONS.start();
    let markers =
        |acls: &[&AclBinding]| acls.iter().copied().map(marker::marker_of_acl).collect::<Vec<_>>();
    match step {
        AccountsStep::MarkUser(user) | AccountsStep::AdoptUser(user) => {
            let name = marker::marker_of_user(user);
            let random = Secret::new(new_nonce());
            client.set_password(&name, marker::HASH, iterations, &random).await
        }
        AccountsStep::AddPassword(user, hash, password)
        | AccountsStep::SetPassword(user, hash, password) => {
            client.set_password(user, *hash, iterations, password).await
        }
        AccountsStep::RemovePassword(user, hash) => remove_password(client, user, *hash).await,
        AccountsStep::UnmarkUser(user) => {
            remove_password(client, &marker::marker_of_user(user), marker::HASH).await
        }
        AccountsStep::MarkAcls(acls) | AccountsStep::AdoptAcls(acls) => {
            requests::create(client, &markers(acls)).await
        }
        AccountsStep::AddAcls(acls) => requests::create(client, acls.iter().copied()).await,
        AccountsStep::RemoveAcls(acls) => requests::delete(client, acls.iter().copied()).await,
        AccountsStep::UnmarkAcls(acls) => requests::delete(client, &markers(acls)).await,
    }
}

async fn remove_password(client: &mut Client, user: &str, hash: ScramHash) -> Result<(), Error> {
    match client.delete_password(user, hash).await {
        // The password may be gone already, because a killed run's last request can take effect after this run has read the cluster.
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::ResourceNotFound => Ok(()),
        result => result,
    }
}

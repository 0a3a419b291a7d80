//! The requests of `sordini accounts`.

use client::{Client, Error};
use protocol::error::ErrorCode;
use security::sasl::{
    Secret,
    scram::{Hash, ITERATIONS, new_nonce},
};

use super::{
    marker,
    plan::{ClusterAccounts, DesiredAccounts, Password, Step},
};
use crate::{
    Failure,
    acls::{Binding, Resource, requests},
    refuse,
};

pub(super) async fn read(
    client: &mut Client,
    wanted: &DesiredAccounts,
) -> Result<ClusterAccounts, Failure> {
    let acls = match requests::describe(client, &Resource::ANY).await {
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
                Password::AsInFile
            }
            _ => Password::Unknown,
        };
        found.users.entry(user).or_default().insert(hash, password);
    }
    Ok(found)
}

pub(super) async fn apply(client: &mut Client, step: &Step<'_>) -> Result<(), Error> {
    let iterations = *ITERATIONS.start();
    let markers = |acls: &[&Binding]| acls.iter().copied().map(marker::of_acl).collect::<Vec<_>>();
    match step {
        Step::MarkUser(user) | Step::AdoptUser(user) => {
            let name = marker::of_user(user);
            let random = Secret::new(new_nonce());
            client.set_password(&name, marker::HASH, iterations, &random).await
        }
        Step::AddPassword(user, hash, password) | Step::SetPassword(user, hash, password) => {
            client.set_password(user, *hash, iterations, password).await
        }
        Step::RemovePassword(user, hash) => remove_password(client, user, *hash).await,
        Step::UnmarkUser(user) => {
            remove_password(client, &marker::of_user(user), marker::HASH).await
        }
        Step::MarkAcls(acls) | Step::AdoptAcls(acls) => {
            requests::create(client, &markers(acls)).await
        }
        Step::AddAcls(acls) => requests::create(client, acls.iter().copied()).await,
        Step::RemoveAcls(acls) => requests::delete(client, acls.iter().copied()).await,
        Step::UnmarkAcls(acls) => requests::delete(client, &markers(acls)).await,
    }
}

async fn remove_password(client: &mut Client, user: &str, hash: Hash) -> Result<(), Error> {
    match client.delete_password(user, hash).await {
        // The last request of a killed run may take effect after this run has read the cluster.
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::ResourceNotFound => Ok(()),
        result => result,
    }
}

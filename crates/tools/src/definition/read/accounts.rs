//! Reads the accounts and ACLs of a cluster, and the markers among them.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, Error, credentials::CredentialCandidate};
use protocol::error::ErrorCode;
use security::sasl::scram::{ScramCredential, ScramHash};

use crate::{
    ToolResult,
    acls::{AclBinding, ResourcePattern, requests},
    definition::{
        AccountSecret, ClusterDefinition,
        marker::{self, MarkerOwner, OwnedItem},
        snapshot::PasswordMatch,
    },
    refuse,
};

type FoundUsers = BTreeMap<String, BTreeMap<ScramHash, PasswordMatch>>;
type FoundMarkers = Vec<(MarkerOwner, OwnedItem)>;

/// Returns the ACLs that are no markers, or `None` if the cluster has no authorizer.
pub(super) async fn acls(
    client: &mut Client,
    markers: &mut FoundMarkers,
) -> Result<Option<BTreeSet<AclBinding>>, Error> {
    let all = match requests::describe(client, &ResourcePattern::ANY).await {
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::SecurityDisabled => {
            return Ok(None);
        }
        described => described?,
    };
    let mut acls = BTreeSet::new();
    for acl in all {
        match marker::read_acl(&acl) {
            Some(marker) => markers.push(marker),
            None => _ = acls.insert(acl),
        }
    }
    Ok(Some(acls))
}

/// Returns the users that are no markers.
pub(super) async fn users(
    client: &mut Client,
    markers: &mut FoundMarkers,
) -> Result<FoundUsers, Error> {
    let mut users = FoundUsers::new();
    for (user, hash) in client.scram_credentials().await? {
        if marker::is_reserved_user(&user) {
            markers.extend(marker::read_user(&user).filter(|_| hash == marker::HASH));
        } else {
            users.entry(user).or_default().insert(hash, PasswordMatch::Unknown);
        }
    }
    Ok(users)
}

/// Finds out which of the users' passwords are those of the definition. Returns those of its users that the nodes use.
pub(super) async fn match_passwords(
    client: &mut Client,
    wanted: &ClusterDefinition,
    users: &mut FoundUsers,
) -> Result<BTreeSet<String>, Error> {
    let mut of_nodes = BTreeSet::new();
    let mut passwords = Vec::new();
    for (user, found) in users {
        if let Some(secret) = wanted.accounts.get(user).and_then(|it| it.secret.as_ref()) {
            passwords.extend(
                found.iter_mut().map(|(hash, verdict)| ((user.as_str(), *hash, secret), verdict)),
            );
        }
    }
    let secrets = Vec::from_iter(passwords.iter().map(|it| it.0));
    let matches = match match_at_broker(client, &secrets, &mut of_nodes).await {
        // Apache Kafka and older releases lack the call. A password can then be tried, if the listener offers its mechanism.
        Err(Error::Refused(_)) => {
            let mut matches = Vec::new();
            for (user, hash, secret) in secrets {
                matches.push(match secret {
                    AccountSecret::Password(password) => {
                        client.accepts_password(user, hash, password).await
                    }
                    AccountSecret::Credentials(_) => false,
                });
            }
            matches
        }
        matches => matches?,
    };
    for ((_, verdict), _) in passwords.into_iter().zip(matches).filter(|it| it.1) {
        *verdict = PasswordMatch::AsInFile;
    }
    Ok(of_nodes)
}

/// The first call returns the salts, with which the keys of the second are derived.
async fn match_at_broker(
    client: &mut Client,
    secrets: &[(&str, ScramHash, &AccountSecret)],
    of_nodes: &mut BTreeSet<String>,
) -> Result<Vec<bool>, Error> {
    let candidates = secrets.iter().map(|(user, hash, _)| CredentialCandidate {
        user: (*user).to_owned(),
        mechanism: hash.code(),
        stored_key: Vec::new(),
    });
    let mut candidates = Vec::from_iter(candidates);
    let salts = client.match_credentials(&candidates).await?;
    for ((candidate, (_, hash, secret)), stored) in candidates.iter_mut().zip(secrets).zip(salts) {
        if stored.as_ref().is_some_and(|it| it.is_of_node) {
            of_nodes.insert(candidate.user.clone());
        }
        let credential = match secret {
            AccountSecret::Password(password) => {
                stored.map(|it| ScramCredential::new(*hash, password, it.salt, it.iterations))
            }
            AccountSecret::Credentials(credentials) => credentials.get(hash).cloned(),
        };
        candidate.stored_key = credential.map(|it| it.stored_key).unwrap_or_default();
    }
    let verdicts = client.match_credentials(&candidates).await?;
    Ok(verdicts.into_iter().map(|it| it.is_some_and(|it| it.is_match)).collect())
}

/// Returns the stored credentials of these users, except for those of the nodes' own account.
pub(super) async fn credentials(
    client: &mut Client,
    users: &[String],
) -> ToolResult<BTreeMap<String, AccountSecret>> {
    let mut by_user = BTreeMap::<String, BTreeMap<ScramHash, ScramCredential>>::new();
    for exported in client.export_credentials(users).await? {
        let hash = ScramHash::from_code(exported.mechanism);
        let Some(parsed) =
            hash.and_then(|hash| Some((hash, ScramCredential::parse(hash, &exported.text)?)))
        else {
            return refuse(format!(
                "A credential of {} is one that no cluster would take. Set its password again.",
                exported.user
            ));
        };
        by_user.entry(exported.user).or_default().extend([parsed]);
    }
    Ok(by_user.into_iter().map(|(user, it)| (user, AccountSecret::Credentials(it))).collect())
}

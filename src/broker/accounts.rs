//! The SCRAM accounts and delegation tokens that clients authenticate with.
//!
//! A connection is closed when its user has no SCRAM credential left, or when the token that it has used is ended. A new password closes nothing.

use std::{sync::Arc, time::Duration};

use cluster::ClusterImage;
use config::Sasl;
use controller::decisions::tokens;
use security::{
    principal::Principal,
    sasl::{
        SaslMechanism,
        client::SaslCredentials as OwnCredentials,
        scram::{self, ScramCredential},
    },
    token,
};
use tracing::info;

use super::Broker;

/// The time from the removal of an account until its connections are closed. A user who has removed itself gets the response meanwhile.
const CLOSE_DELAY: Duration = Duration::from_secs(1);

/// The account in the metadata without which a connection is closed.
#[derive(Debug, Clone)]
pub(crate) enum RequiredAccount {
    Scram(Principal),
    /// The delegation token with this id.
    Token(String),
}

/// The identity of a client whose credentials are valid.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) principal: Principal,
    /// The id of the delegation token that the client has used, if any.
    pub(crate) token_id: Option<String>,
    pub(crate) expires_at: Option<i64>,
}

impl Identity {
    pub(crate) fn user(name: &str) -> Self {
        Self::of(Principal::user(name))
    }

    pub(crate) fn of(principal: Principal) -> Self {
        Self { principal, token_id: None, expires_at: None }
    }
}

/// The source of SCRAM accounts and delegation tokens.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Accounts<'a> {
    Metadata(&'a ClusterImage, Option<&'a token::DelegationTokenKey>),
    /// The node has no metadata yet. Other controllers meanwhile authenticate with the account that this node uses itself.
    Own(Option<&'a OwnCredentials>),
}

impl RequiredAccount {
    pub(crate) fn exists_in(&self, image: &ClusterImage) -> bool {
        match self {
            Self::Scram(user) => scram::ScramHash::ALL.iter().any(|hash| {
                image.credentials().contains_key(&(user.name().to_owned(), hash.code()))
            }),
            Self::Token(id) => image.tokens().get(id).is_some(),
        }
    }
}

impl<'a> Accounts<'a> {
    /// The account with which this node authenticates at a listener like `sasl`.
    pub(crate) fn own(sasl: &'a Sasl, mechanism: Option<SaslMechanism>) -> Self {
        Self::Own(mechanism.and_then(|it| sasl.mechanisms.get(&it)?.own.as_ref()))
    }

    pub(crate) fn find(&self, hash: scram::ScramHash, user: &str) -> Option<ScramCredential> {
        match self {
            Self::Metadata(image, _) => {
                let record = image.credentials().get(&(user.to_owned(), hash.code()))?;
                Some(ScramCredential {
                    salt: record.salt.to_vec(),
                    stored_key: record.stored_key.to_vec(),
                    server_key: record.server_key.to_vec(),
                    iterations: u32::try_from(record.iterations).unwrap_or_default(),
                })
            }
            Self::Own(Some(OwnCredentials::Scram { hash: own, user: known, password, .. }))
                if (*own, known.as_str()) == (hash, user) =>
            {
                Some(ScramCredential::salted_by_name(hash, user, Some(password)))
            }
            Self::Own(_) => None,
        }
    }

    /// Returns the identity and the credential of a token that has not expired. Its password is derived, and need not be stored.
    pub(crate) fn token(
        &self,
        hash: scram::ScramHash,
        id: &str,
        now_ms: i64,
    ) -> Option<(Identity, ScramCredential)> {
        let (identity, key) = self.token_owner(id, now_ms)?;
        Some((identity, key.credential(hash, id)))
    }

    /// Returns the owner of a token that has not expired, and the key from which its password is derived.
    pub(crate) fn token_owner(
        &self,
        id: &str,
        now_ms: i64,
    ) -> Option<(Identity, &token::DelegationTokenKey)> {
        let Self::Metadata(image, Some(key)) = self else {
            return None;
        };
        let token = image.tokens().get(id)?;
        if tokens::has_expired(token, now_ms) {
            return None;
        }
        let identity = Identity {
            principal: Principal::parse(&token.owner)?,
            token_id: Some(id.to_owned()),
            expires_at: Some(token.expiration_timestamp.min(token.max_timestamp)),
        };
        Some((identity, key))
    }

    /// Returns a made-up credential for a user who does not exist. Its salt is the same on all brokers, and does not change with the
    /// accounts.
    pub(crate) fn decoy(&self, hash: scram::ScramHash, user: &str) -> ScramCredential {
        let Self::Metadata(image, _) = self else {
            return ScramCredential::salted_by_name(hash, user, None);
        };
        // Many clusters have the id from an example. The id of a directory is random, and no client learns it before it has authenticated.
        let first_broker = image.brokers.values().next();
        let directory = first_broker.and_then(|broker| broker.log_dirs.iter().min());
        let secret = format!("{}{}", image.cluster_id, directory.copied().unwrap_or_default());
        let mut accounts = image.credentials().iter();
        let usual = accounts.find(|((_, code), _)| *code == hash.code());
        let iterations = usual.and_then(|(_, account)| u32::try_from(account.iterations).ok());
        let iterations = iterations.unwrap_or(*scram::ITERATIONS.start());
        ScramCredential::decoy(hash, user, secret.as_bytes(), iterations)
    }
}

/// Whether this node authenticates as `user` at other nodes.
pub(crate) fn is_account_of_node(broker: &Broker, user: &str) -> bool {
    let config = broker.config();
    let own = [&config.inter_broker_credentials, &config.controller_credentials];
    own.into_iter().flatten().any(|it| it.user() == user)
}

/// Closes the connections of removed accounts. Never returns while the node has metadata.
pub(crate) async fn close_connections_of_removed(broker: Arc<Broker>) {
    let mut images = broker.router().watch_image();
    let mut before = Arc::clone(&images.borrow_and_update());
    while images.changed().await.is_ok() {
        let mut image = Arc::clone(&images.borrow_and_update());
        if has_removals(&before, &image) {
            tokio::time::sleep(CLOSE_DELAY).await;
            image = Arc::clone(&images.borrow_and_update());
            close_connections(&broker, &image);
        }
        before = image;
    }
}

fn has_removals(before: &ClusterImage, after: &ClusterImage) -> bool {
    let mut credentials = after.credentials().changes_since(before.credentials(), |_, _| true);
    let mut tokens = after.tokens().changes_since(before.tokens(), |_, _| true);
    credentials.any(|(_, _, new)| new.is_none()) || tokens.any(|(_, _, new)| new.is_none())
}

fn close_connections(broker: &Broker, image: &ClusterImage) {
    let count = broker.connections.abort_accounts(|account| !account.exists_in(image));
    if 0 < count {
        info!(count, "closed the connections of removed accounts and delegation tokens");
    }
}

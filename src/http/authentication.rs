//! The authentication of HTTP clients, by the mechanisms and accounts of a Kafka listener.
//!
//! | the listener has | the client presents |
//! |---|---|
//! | PLAIN or SCRAM | a user and its password, or a delegation token's id and HMAC |
//! | OAUTHBEARER | the token |
//! | no SASL | nothing. Its certificate names it, or it is anonymous. |

use std::sync::Arc;

use activity::connection::ConnectionActivity;
use cluster::ClusterImage;
use config::{HttpListener, Sasl, Users};
use console::node::HttpVisitor;
use network::{clock, task};
use security::{
    http::HttpCredentials,
    sasl::{SaslMechanism, Secret, scram::ScramHash, shown, verifier::PasswordVerifier},
};
use tokio::sync::Semaphore;
use tracing::info;

use crate::broker::{
    Broker,
    accounts::{Accounts, Identity},
};

pub(crate) struct Authenticator {
    broker: Arc<Broker>,
    listener: String,
    /// The client id in the events of failures. It tells a person at the console from an application.
    client_id: Option<&'static str>,
    /// The SASL settings from the start: a Kafka listener that is removed later must not leave this one open.
    sasl: Option<Arc<Sasl>>,
    verifier: Arc<PasswordVerifier>,
    /// Admits one key derivation at a time, so that wrong passwords cannot take more than one CPU.
    deriving: Arc<Semaphore>,
}

/// The client has presented no credentials, or wrong ones. Only the log says which.
pub(crate) struct Unauthenticated;

impl Authenticator {
    pub(crate) fn new(
        broker: &Arc<Broker>,
        listener: &HttpListener,
        client_id: Option<&'static str>,
    ) -> Self {
        let listener = listener.security.name.clone();
        Self {
            broker: Arc::clone(broker),
            sasl: broker.fixed_config().sasl.get(&listener).cloned(),
            listener,
            client_id,
            verifier: Arc::default(),
            deriving: Arc::new(Semaphore::new(1)),
        }
    }

    /// Wrong credentials are counted, logged, and refused after `connection.failed.authentication.delay.ms`.
    pub(crate) async fn authenticate(
        &self,
        client: &HttpVisitor,
        credentials: Option<HttpCredentials>,
    ) -> Result<Identity, Unauthenticated> {
        let checked = match (&self.sasl, credentials) {
            (None, _) => client.principal.clone().map(Identity::of),
            (Some(_), None) => return Err(Unauthenticated),
            (Some(sasl), Some(HttpCredentials::Token(token))) => check_token(sasl, &token),
            (Some(sasl), Some(HttpCredentials::Password { user, password })) => {
                let identity = self.check_password(sasl, &user, &password).await;
                identity.ok_or_else(|| format!("user {} or its password is wrong", shown(&user)))
            }
        };
        let why = match checked {
            Ok(identity) => return Ok(identity),
            Err(why) => why,
        };
        let listener = &self.listener;
        let peer = client.address;
        self.broker.metrics().listener(listener).count_failed_authentication(None);
        let activity =
            ConnectionActivity::new(&self.broker.services.events, peer, &listener.as_str().into());
        activity.set_client_id(self.client_id);
        activity.record_failed_authentication("HTTP", &why);
        if self.broker.should_log(peer.ip(), &why) {
            info!(%peer, listener, "the authentication of an HTTP request has failed: {why}");
        }
        if let Some(sasl) = &self.sasl {
            tokio::time::sleep(sasl.refusal_delay).await;
        }
        Err(Unauthenticated)
    }

    /// Returns the stored state of the SCRAM account or the delegation token `name`. It changes with the password, and when either ends.
    pub(crate) fn account(&self, name: &str) -> impl PartialEq + Send + Sync + use<> {
        let image = self.broker.image();
        let accounts = self.accounts(&image);
        let has_token = accounts.token_owner(name, clock::now()).is_some();
        (has_token, ScramHash::ALL.map(|hash| accounts.find(hash, name)))
    }

    fn accounts<'a>(&'a self, image: &'a ClusterImage) -> Accounts<'a> {
        let tokens = self.broker.fixed_config().delegation_tokens.as_ref();
        Accounts::Metadata(image, tokens.map(|it| &it.key))
    }

    async fn check_password(&self, sasl: &Sasl, user: &str, password: &Secret) -> Option<Identity> {
        let image = self.broker.image();
        let accounts = self.accounts(&image);
        let mut credentials = Vec::new();
        for (mechanism, offer) in &sasl.mechanisms {
            match (&offer.users, mechanism) {
                (Users::Listed(listed), _) if listed.has(user, password) => {
                    return Some(Identity::user(user));
                }
                (Users::InMetadata, SaslMechanism::Scram(hash)) => {
                    if let Some((owner, key)) = accounts.token_owner(user, clock::now())
                        && key.password(user).is(password.reveal())
                    {
                        return Some(owner);
                    }
                    // An unknown user takes as long as a known one.
                    let found = accounts.find(*hash, user);
                    let credential = found.unwrap_or_else(|| accounts.decoy(*hash, user));
                    if self.verifier.remembers(&credential, password) {
                        return Some(Identity::user(user));
                    }
                    credentials.push((*hash, credential));
                }
                _ => (),
            }
        }
        let permit = Arc::clone(&self.deriving).acquire_owned().await;
        let verifier = Arc::clone(&self.verifier);
        let password = password.clone();
        let verified = task::spawn_blocking(move || {
            let _permit = permit;
            let mut credentials = credentials.iter();
            credentials.any(|(hash, credential)| verifier.verify(*hash, credential, &password))
        });
        verified.await.ok()?.then(|| Identity::user(user))
    }
}

fn check_token(sasl: &Sasl, token: &Secret) -> Result<Identity, String> {
    let offer = sasl.mechanisms.get(&SaslMechanism::OAuthBearer);
    let claims = match offer.map(|offer| &offer.users) {
        Some(Users::Unsecured(tokens)) => tokens.validate(token.reveal(), clock::now()),
        Some(Users::Signed(issuer)) => issuer.validate(token.reveal(), clock::now()),
        _ => return Err("the listener does not offer OAUTHBEARER".to_owned()),
    };
    let claims = claims.map_err(|invalid| invalid.reason)?;
    Ok(Identity { expires_at: Some(claims.expires_at), ..Identity::user(&claims.user) })
}

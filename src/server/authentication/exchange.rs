//! The server's side of one SASL exchange, from the choice of a mechanism to the result. The caller reads and writes the messages.

use std::{mem, time::Duration};

use config::{Offer, Sasl, Users};
use host::process::workers::block_in_place;
use network::clock;
use security::{
    principal::Principal,
    sasl::{
        AuthenticationRefusal, SaslMechanism, gssapi,
        oauthbearer::{self, InvalidToken, TokenClaims},
        scram::{self, ScramCredential},
        shown,
    },
};

use crate::broker::accounts::{Accounts, Identity};

/// The identity that a SASL exchange has proved, and the end of its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::server) struct AuthenticatedUser {
    pub(in crate::server) principal: Principal,
    pub(in crate::server) mechanism: SaslMechanism,
    /// The id of the delegation token that the client has used, if any.
    pub(in crate::server) token_id: Option<String>,
    /// The end of the session, in milliseconds since the epoch. `None` if the session lasts as long as the connection.
    pub(in crate::server) session_end_ms: Option<i64>,
}

/// The state of a SASL exchange. Each variant names the message that the broker expects next.
#[derive(Debug, Default)]
pub(in crate::server) enum SaslExchange {
    /// A handshake, which chooses the mechanism.
    #[default]
    Handshake,
    /// The first message of this mechanism.
    FirstMessage(SaslMechanism),
    /// SCRAM's client-final message, which has the proof of this user's password.
    ScramFinalMessage {
        server: scram::ScramServer,
        hash: scram::ScramHash,
        user: String,
        /// `None` if the user does not exist.
        identity: Option<Identity>,
    },
    /// The client's acknowledgement that it has read why its OAuth token is refused.
    OAuthErrorAcknowledgement(AuthenticationRefusal),
    /// A further message of a Kerberos exchange.
    Kerberos(Box<gssapi::GssapiServer>),
}

/// The result of evaluating one SASL message.
#[derive(Debug)]
pub(in crate::server) enum ExchangeOutcome {
    /// The broker sends this challenge, and expects another message.
    Continue(Vec<u8>),
    /// The client has authenticated. The broker sends this last message.
    Authenticated(AuthenticatedUser, Vec<u8>),
    Refused(SaslMechanism, AuthenticationRefusal),
    /// The broker closes the connection without a response, and logs this reason. The client then retries, and does not conclude that its
    /// credentials are wrong.
    CloseConnection(SaslMechanism, String),
}

impl SaslExchange {
    /// Starts the exchange with the mechanism that the client has named. Fails if the listener does not offer that mechanism.
    pub(in crate::server) fn choose_mechanism(
        &mut self,
        name: &str,
        sasl: &Sasl,
    ) -> Result<(), ()> {
        let offered = SaslMechanism::parse(name).filter(|it| sasl.mechanisms.contains_key(it));
        *self = Self::FirstMessage(offered.ok_or(())?);
        Ok(())
    }

    /// Returns the mechanism, once the client has chosen it.
    pub(in crate::server) fn mechanism(&self) -> Option<SaslMechanism> {
        match self {
            Self::Handshake => None,
            Self::FirstMessage(mechanism) => Some(*mechanism),
            Self::ScramFinalMessage { hash, .. } => Some(SaslMechanism::Scram(*hash)),
            Self::OAuthErrorAcknowledgement(_) => Some(SaslMechanism::OAuthBearer),
            Self::Kerberos(_) => Some(SaslMechanism::Gssapi),
        }
    }

    /// Evaluates the client's next message. Returns `None` if no mechanism is chosen.
    pub(in crate::server) fn evaluate(
        &mut self,
        message: &[u8],
        sasl: &Sasl,
        accounts: Accounts<'_>,
        now_ms: i64,
    ) -> Option<ExchangeOutcome> {
        let mechanism = self.mechanism()?;
        let offer = sasl.mechanisms.get(&mechanism)?;
        let step = match mem::take(self) {
            Self::Handshake => return None,
            Self::FirstMessage(_) => {
                self.evaluate_first_message(message, mechanism, offer, accounts, now_ms)
            }
            Self::ScramFinalMessage { server, user, identity, .. } => {
                let user = shown(&user);
                match (server.finish(message), identity) {
                    (Ok(response), Some(identity)) => {
                        Ok(MechanismStep::Authenticated(identity, response))
                    }
                    (Err(refusal), Some(_)) => {
                        Err(AuthenticationRefusal::silently(format!("user {user}: {refusal}")))
                    }
                    (_, None) => {
                        Err(AuthenticationRefusal::silently(format!("user {user} does not exist")))
                    }
                }
            }
            Self::OAuthErrorAcknowledgement(refusal) => Err(refusal),
            Self::Kerberos(server) => match &offer.users {
                Users::Kerberos(service) => self.evaluate_kerberos(Some(server), message, service),
                _ => return None,
            },
        };
        Some(match step {
            Ok(MechanismStep::Continue(response)) => ExchangeOutcome::Continue(response),
            Ok(MechanismStep::Authenticated(identity, response)) => {
                let authenticated = AuthenticatedUser {
                    principal: identity.principal,
                    mechanism,
                    token_id: identity.token_id,
                    session_end_ms: session_end_ms(now_ms, offer.session_max, identity.expires_at),
                };
                ExchangeOutcome::Authenticated(authenticated, response)
            }
            Ok(MechanismStep::CloseConnection(reason)) => {
                ExchangeOutcome::CloseConnection(mechanism, reason)
            }
            Err(refusal) => ExchangeOutcome::Refused(mechanism, refusal),
        })
    }

    /// Evaluates the next message of a Kerberos exchange. The library may read files, so another thread takes over this worker's tasks
    /// meanwhile.
    fn evaluate_kerberos(
        &mut self,
        server_in_progress: Option<Box<gssapi::GssapiServer>>,
        message: &[u8],
        service: &gssapi::KerberosService,
    ) -> Result<MechanismStep, AuthenticationRefusal> {
        let result = block_in_place(|| {
            let mut server = match server_in_progress {
                Some(server) => server,
                None => Box::new(service.begin()?),
            };
            let response = server.take(message, service)?;
            Ok((server, response))
        });
        match result {
            Ok((server, gssapi::ServerStep::Continue(response))) => {
                *self = Self::Kerberos(server);
                Ok(MechanismStep::Continue(response))
            }
            Ok((_, gssapi::ServerStep::Done(user))) => {
                Ok(MechanismStep::Authenticated(Identity::user(&user), Vec::new()))
            }
            Err(gssapi::GssapiRefusal::Temporary(reason)) => {
                Ok(MechanismStep::CloseConnection(reason))
            }
            Err(gssapi::GssapiRefusal::Refused(refusal)) => Err(refusal),
        }
    }

    fn evaluate_first_message(
        &mut self,
        message: &[u8],
        mechanism: SaslMechanism,
        offer: &Offer,
        accounts: Accounts<'_>,
        now_ms: i64,
    ) -> Result<MechanismStep, AuthenticationRefusal> {
        match (&offer.users, mechanism) {
            (Users::Listed(accounts), _) => {
                let user = accounts.check(message)?;
                Ok(MechanismStep::Authenticated(Identity::user(&user), Vec::new()))
            }
            (Users::InMetadata, SaslMechanism::Scram(hash)) => {
                let client_first = scram::ClientFirst::parse(message)?;
                let account = if client_first.by_token {
                    accounts.token(hash, &client_first.user, now_ms)
                } else {
                    accounts
                        .find(hash, &client_first.user)
                        .map(|credential| (Identity::user(&client_first.user), credential))
                };
                let (identity, credential) = match account {
                    Some((identity, credential)) => (Some(identity), credential),
                    // An unknown token gets a made-up credential that is salted as real tokens are. The credential for an unknown user
                    // (`decoy`) has another salt, which would reveal that the token does not exist.
                    None if client_first.by_token => {
                        (None, ScramCredential::salted_by_name(hash, &client_first.user, None))
                    }
                    None => (None, accounts.decoy(hash, &client_first.user)),
                };
                let nonce = scram::new_nonce();
                let (server, response) =
                    scram::ScramServer::begin(hash, &client_first, credential, &nonce);
                *self = Self::ScramFinalMessage { server, hash, user: client_first.user, identity };
                Ok(MechanismStep::Continue(response))
            }
            (Users::Unsecured(tokens), _) => {
                self.evaluate_oauth(message, |token| tokens.validate(token, now_ms))
            }
            (Users::Signed(issuer), _) => {
                self.evaluate_oauth(message, |token| issuer.validate(token, now_ms))
            }
            (Users::Kerberos(service), _) => self.evaluate_kerberos(None, message, service),
            (Users::InMetadata, _) => {
                Err(AuthenticationRefusal::silently("only SCRAM has accounts in the metadata"))
            }
        }
    }

    fn evaluate_oauth(
        &mut self,
        message: &[u8],
        validate: impl FnOnce(&str) -> Result<TokenClaims, InvalidToken>,
    ) -> Result<MechanismStep, AuthenticationRefusal> {
        let message = oauthbearer::BearerMessage::parse(message)?;
        match validate(&message.token) {
            Ok(claims) => {
                message.check_user(&claims)?;
                let identity = Identity {
                    expires_at: Some(claims.expires_at),
                    ..Identity::user(&claims.user)
                };
                Ok(MechanismStep::Authenticated(identity, Vec::new()))
            }
            Err(invalid) => {
                let error_json = invalid.json();
                *self = Self::OAuthErrorAcknowledgement(AuthenticationRefusal {
                    client_message: Some(error_json.clone()),
                    reason: invalid.reason,
                });
                Ok(MechanismStep::Continue(error_json.into_bytes()))
            }
        }
    }
}

/// The result of one mechanism's step, before the session's lifetime is known.
enum MechanismStep {
    Continue(Vec<u8>),
    Authenticated(Identity, Vec<u8>),
    CloseConnection(String),
}

/// Returns the end of a session: the earlier of `connections.max.reauth.ms` from now and the expiry of the credentials.
fn session_end_ms(
    now_ms: i64,
    session_max: Option<Duration>,
    expires_at: Option<i64>,
) -> Option<i64> {
    let reauthentication_deadline_ms =
        session_max.map(|max| now_ms.saturating_add(clock::millis(max)));
    reauthentication_deadline_ms.into_iter().chain(expires_at).min()
}

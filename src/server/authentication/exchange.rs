//! One login, from the choice of a mechanism to its end: messages in, messages out.

use std::{mem, time::Duration};

use config::{Offer, Sasl, Users};
use network::clock;
use security::{
    principal::Principal,
    sasl::{
        Mechanism, Refused, gssapi,
        oauthbearer::{self, Claims, Invalid},
        scram::{self, Credential},
        shown,
    },
};

use crate::{
    broker::accounts::{Accounts, Identity},
    process::workers::block_in_place,
};

/// Who has logged in, and for how long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::server) struct Login {
    pub(in crate::server) principal: Principal,
    pub(in crate::server) mechanism: Mechanism,
    pub(in crate::server) by_token: bool,
    /// In milliseconds since the epoch; `None`: as long as the connection lasts.
    pub(in crate::server) ends_at: Option<i64>,
}

/// What is expected next.
#[derive(Debug, Default)]
pub(in crate::server) enum Exchange {
    /// A handshake, which chooses the mechanism.
    #[default]
    Handshake,
    /// The first message of this mechanism.
    First(Mechanism),
    /// The last message of SCRAM, from this user.
    Proof {
        server: scram::Server,
        hash: scram::Hash,
        user: String,
        /// `None`: there is nobody of this name.
        identity: Option<Identity>,
    },
    /// The client's word that it has read why its token is refused.
    Acknowledgement(Refused),
    /// More of a login by Kerberos.
    Kerberos(Box<gssapi::Server>),
}

/// What a message leads to.
#[derive(Debug)]
pub(in crate::server) enum Outcome {
    /// An answer, and more messages.
    Continue(Vec<u8>),
    Done(Login, Vec<u8>),
    Refused(Mechanism, Refused),
    /// The connection is to be closed without an answer, for this reason. Clients then try again, and are not told that their
    /// credentials are wrong.
    Closed(Mechanism, String),
}

impl Exchange {
    /// The client chooses. An error is that of a mechanism that is not offered.
    pub(in crate::server) fn choose(&mut self, name: &str, sasl: &Sasl) -> Result<(), ()> {
        let offered = Mechanism::parse(name).filter(|it| sasl.mechanisms.contains_key(it));
        *self = Self::First(offered.ok_or(())?);
        Ok(())
    }

    /// The mechanism, once it is chosen.
    pub(in crate::server) fn mechanism(&self) -> Option<Mechanism> {
        match self {
            Self::Handshake => None,
            Self::First(mechanism) => Some(*mechanism),
            Self::Proof { hash, .. } => Some(Mechanism::Scram(*hash)),
            Self::Acknowledgement(_) => Some(Mechanism::OAuthBearer),
            Self::Kerberos(_) => Some(Mechanism::Gssapi),
        }
    }

    /// Takes the client's next message. `None` if no mechanism is chosen.
    pub(in crate::server) fn take(
        &mut self,
        message: &[u8],
        sasl: &Sasl,
        accounts: Accounts<'_>,
        now_ms: i64,
    ) -> Option<Outcome> {
        let mechanism = self.mechanism()?;
        let offer = sasl.mechanisms.get(&mechanism)?;
        let step = match mem::take(self) {
            Self::Handshake => return None,
            Self::First(_) => self.first(message, mechanism, offer, accounts, now_ms),
            Self::Proof { server, user, identity, .. } => {
                let user = shown(&user);
                match (server.finish(message), identity) {
                    (Ok(answer), Some(identity)) => Ok(Step::Done(identity, answer)),
                    (Err(refused), Some(_)) => {
                        Err(Refused::silently(format!("user {user}: {refused}")))
                    }
                    (_, None) => Err(Refused::silently(format!("user {user} does not exist"))),
                }
            }
            Self::Acknowledgement(refused) => Err(refused),
            Self::Kerberos(server) => match &offer.users {
                Users::Kerberos(service) => self.kerberos(Some(server), message, service),
                _ => return None,
            },
        };
        Some(match step {
            Ok(Step::Continue(answer)) => Outcome::Continue(answer),
            Ok(Step::Done(identity, answer)) => {
                let login = Login {
                    principal: identity.principal,
                    mechanism,
                    by_token: identity.by_token,
                    ends_at: ends_at(now_ms, offer.session_max, identity.expires_at),
                };
                Outcome::Done(login, answer)
            }
            Ok(Step::Closed(reason)) => Outcome::Closed(mechanism, reason),
            Err(refused) => Outcome::Refused(mechanism, refused),
        })
    }

    /// Takes the next message of a login by Kerberos. The library may read files, so others are served by another thread
    /// meanwhile.
    fn kerberos(
        &mut self,
        begun: Option<Box<gssapi::Server>>,
        message: &[u8],
        service: &gssapi::Service,
    ) -> Result<Step, Refused> {
        let taken = block_in_place(|| {
            let mut server = match begun {
                Some(server) => server,
                None => Box::new(service.begin()?),
            };
            let answer = server.take(message, service)?;
            Ok((server, answer))
        });
        match taken {
            Ok((server, gssapi::Answer::Continue(answer))) => {
                *self = Self::Kerberos(server);
                Ok(Step::Continue(answer))
            }
            Ok((_, gssapi::Answer::Done(user))) => {
                Ok(Step::Done(Identity::user(&user), Vec::new()))
            }
            Err(gssapi::Failure::Temporary(reason)) => Ok(Step::Closed(reason)),
            Err(gssapi::Failure::Refused(refused)) => Err(refused),
        }
    }

    fn first(
        &mut self,
        message: &[u8],
        mechanism: Mechanism,
        offer: &Offer,
        accounts: Accounts<'_>,
        now_ms: i64,
    ) -> Result<Step, Refused> {
        match (&offer.users, mechanism) {
            (Users::Listed(accounts), _) => {
                let user = accounts.check(message)?;
                Ok(Step::Done(Identity::user(&user), Vec::new()))
            }
            (Users::InMetadata, Mechanism::Scram(hash)) => {
                let first = scram::ClientFirst::parse(message)?;
                let known = if first.by_token {
                    accounts.token(hash, &first.user, now_ms)
                } else {
                    accounts
                        .find(hash, &first.user)
                        .map(|credential| (Identity::user(&first.user), credential))
                };
                let (identity, credential) = match known {
                    Some((identity, credential)) => (Some(identity), credential),
                    // Salted as tokens are. The salt of a user who does not exist would tell that there is none.
                    None if first.by_token => {
                        (None, Credential::salted_by_name(hash, &first.user, None))
                    }
                    None => (None, accounts.decoy(hash, &first.user)),
                };
                let nonce = scram::new_nonce();
                let (server, answer) = scram::Server::begin(hash, &first, credential, &nonce);
                *self = Self::Proof { server, hash, user: first.user, identity };
                Ok(Step::Continue(answer))
            }
            (Users::Unsecured(tokens), _) => {
                self.token(message, |token| tokens.validate(token, now_ms))
            }
            (Users::Signed(issuer), _) => {
                self.token(message, |token| issuer.validate(token, now_ms))
            }
            (Users::Kerberos(service), _) => self.kerberos(None, message, service),
            (Users::InMetadata, _) => {
                Err(Refused::silently("only SCRAM has accounts in the metadata"))
            }
        }
    }

    fn token(
        &mut self,
        message: &[u8],
        validate: impl FnOnce(&str) -> Result<Claims, Invalid>,
    ) -> Result<Step, Refused> {
        let message = oauthbearer::Message::parse(message)?;
        match validate(&message.token) {
            Ok(claims) => {
                message.check_user(&claims)?;
                let identity = Identity {
                    expires_at: Some(claims.expires_at),
                    ..Identity::user(&claims.user)
                };
                Ok(Step::Done(identity, Vec::new()))
            }
            Err(invalid) => {
                let told = invalid.json();
                *self = Self::Acknowledgement(Refused {
                    told: Some(told.clone()),
                    reason: invalid.reason,
                });
                Ok(Step::Continue(told.into_bytes()))
            }
        }
    }
}

enum Step {
    Continue(Vec<u8>),
    Done(Identity, Vec<u8>),
    Closed(String),
}

/// The earlier end of a session's longest time and of the credentials themselves.
fn ends_at(now_ms: i64, session_max: Option<Duration>, expires_at: Option<i64>) -> Option<i64> {
    let session = session_max.map(|max| now_ms.saturating_add(clock::millis(max)));
    session.into_iter().chain(expires_at).min()
}

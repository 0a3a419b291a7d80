//! The side that logs in: brokers to each other and to controllers, and tools.

use std::{fmt, pin::Pin, sync::Arc};

use super::{Mechanism, Secret, gssapi, jaas, oauthbearer, plain, scram};

/// How long a token lives that this side makes for itself, if nothing else is said.
const UNSECURED_LIFETIME_SECONDS: i64 = 3600;

/// The credentials with which this side authenticates.
#[derive(Debug, Clone)]
pub enum SaslCredentials {
    Plain {
        user: String,
        password: Secret,
    },
    Scram {
        hash: scram::Hash,
        user: String,
        password: Secret,
        /// User and password are the id and the HMAC of a delegation token.
        by_token: bool,
    },
    /// A token that this side makes for itself, as clients in tests do.
    Unsecured {
        user: String,
        lifetime_ms: i64,
    },
    /// A token of an issuer.
    Issued {
        /// The name is for messages only. The server reads the user from the token.
        user: String,
        tokens: Arc<dyn Tokens>,
    },
    Kerberos(gssapi::KerberosCredentials),
}

/// Gets tokens from an issuer. That needs sockets, so a crate above this one does it.
pub trait Tokens: fmt::Debug + Send + Sync {
    /// Returns when there is a token, or when waiting for one is of no use.
    fn prepare(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Returns the first message of an authentication, or the reason why there is no token.
    fn message(&self, now_ms: i64) -> Result<Vec<u8>, String>;

    /// A server has refused the token. The issuer may have withdrawn its key, so a new token may help.
    fn note_refusal(&self);
}

/// Why this side gives up.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Scram(scram::ClientError),
    /// The server refuses the token, for the reason in its words.
    #[error("the server refuses the token: {0}")]
    Token(String),
    /// The issuer has given no token. This is only a text, so that no caller mistakes the issuer's IO error for that of the server.
    #[error("{0}")]
    Issuer(String),
    #[error(transparent)]
    Kerberos(gssapi::Error),
    /// The server has more to say when everything was said.
    #[error("the server's response is malformed")]
    Unexpected,
}

/// The message to send next, and whether the response to it can be the last one.
#[derive(Debug)]
pub struct Step {
    pub message: Vec<u8>,
    pub next: Next,
}

#[derive(Debug)]
pub struct Next(AwaitedMessage);

#[derive(Debug)]
enum AwaitedMessage {
    Nothing,
    Challenge(scram::Client),
    Signature(scram::ExpectedSignature),
    Verdict,
    Context(gssapi::Client),
}

impl SaslCredentials {
    pub fn new(mechanism: Mechanism, user: &str, password: &Secret) -> Option<Self> {
        let user = user.to_owned();
        let password = password.clone();
        Some(match mechanism {
            Mechanism::Plain => Self::Plain { user, password },
            Mechanism::Scram(hash) => Self::Scram { hash, user, password, by_token: false },
            Mechanism::OAuthBearer | Mechanism::Gssapi => return None,
        })
    }

    /// Reads this side's credentials from a JAAS entry. Kerberos [needs more](gssapi::KerberosCredentials::new).
    pub fn of(entry: &jaas::Entry, mechanism: Mechanism) -> Option<Self> {
        let option = |name: &str| entry.option(name).map(Secret::reveal);
        if mechanism == Mechanism::OAuthBearer {
            let lifetime = option("unsecuredLoginLifetimeSeconds").and_then(|it| it.parse().ok());
            return Some(Self::Unsecured {
                user: option("unsecuredLoginStringClaim_sub")?.to_owned(),
                lifetime_ms: lifetime.unwrap_or(UNSECURED_LIFETIME_SECONDS).saturating_mul(1000),
            });
        }
        let (user, password) = entry.credentials()?;
        let mut credentials = Self::new(mechanism, user, password)?;
        if let Self::Scram { by_token, .. } = &mut credentials {
            *by_token = option("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        }
        Some(credentials)
    }

    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain { .. } => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::Unsecured { .. } | Self::Issued { .. } => Mechanism::OAuthBearer,
            Self::Kerberos(_) => Mechanism::Gssapi,
        }
    }

    pub fn user(&self) -> &str {
        match self {
            Self::Plain { user, .. }
            | Self::Scram { user, .. }
            | Self::Unsecured { user, .. }
            | Self::Issued { user, .. } => user,
            Self::Kerberos(credentials) => credentials.user(),
        }
    }

    /// Waits for the token that [`Self::begin`] needs, if it needs one.
    pub async fn prepare(&self) {
        if let Self::Issued { tokens, .. } = self {
            tokens.prepare().await;
        }
    }

    /// Notes why an authentication has failed.
    pub fn note_failure(&self, err: &Error) {
        if let (Self::Issued { tokens, .. }, Error::Token(_)) = (self, err) {
            tokens.note_refusal();
        }
    }

    /// Returns the first message for `host`. `now_ms` is the time of day. This may block, because Kerberos requests a ticket.
    pub fn begin(&self, host: &str, now_ms: i64) -> Result<Step, Error> {
        let (message, next) = match self {
            Self::Plain { user, password } => {
                (plain::message(user, password), AwaitedMessage::Nothing)
            }
            Self::Scram { hash, user, password, by_token } => {
                let nonce = scram::new_nonce();
                let (client, message) =
                    scram::Client::begin(*hash, user, password, *by_token, &nonce);
                (message, AwaitedMessage::Challenge(client))
            }
            Self::Unsecured { user, lifetime_ms } => {
                let token = oauthbearer::unsecured_token(user, now_ms, *lifetime_ms);
                (oauthbearer::Message::new(&token).to_bytes(), AwaitedMessage::Verdict)
            }
            Self::Issued { tokens, .. } => {
                let message = tokens.message(now_ms).map_err(Error::Issuer)?;
                (message, AwaitedMessage::Verdict)
            }
            Self::Kerberos(credentials) => {
                let (client, message) = credentials.begin(host).map_err(Error::Kerberos)?;
                (message, AwaitedMessage::Context(client))
            }
        };
        Ok(Step { message, next: Next(next) })
    }
}

impl Next {
    /// Reads the server's response. Returns `None` once this side is authenticated.
    pub fn handle_response(self, message: &[u8]) -> Result<Option<Step>, Error> {
        match self.0 {
            AwaitedMessage::Challenge(client) => {
                let (expected, message) = client.prove(message).map_err(Error::Scram)?;
                let next = Next(AwaitedMessage::Signature(expected));
                Ok(Some(Step { message, next }))
            }
            AwaitedMessage::Signature(expected) => {
                expected.verify(message).map_err(Error::Scram)?;
                Ok(None)
            }
            AwaitedMessage::Context(mut client) => {
                let message = client.handle_response(message).map_err(Error::Kerberos)?;
                Ok(message
                    .map(|message| Step { message, next: Next(AwaitedMessage::Context(client)) }))
            }
            AwaitedMessage::Nothing | AwaitedMessage::Verdict if message.is_empty() => Ok(None),
            AwaitedMessage::Verdict => {
                Err(Error::Token(String::from_utf8_lossy(message).into_owned()))
            }
            AwaitedMessage::Nothing => Err(Error::Unexpected),
        }
    }
}

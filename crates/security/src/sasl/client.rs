//! The client's side of SASL, by which nodes and tools authenticate.

use std::{fmt, pin::Pin, sync::Arc};

use super::{SaslMechanism, Secret, gssapi, jaas, oauthbearer, plain, scram};

/// The default lifetime of an unsigned token that this side creates.
const UNSECURED_LIFETIME_SECONDS: i64 = 3600;

/// The credentials with which this side authenticates.
#[derive(Debug, Clone)]
pub enum SaslCredentials {
    Plain {
        user: String,
        password: Secret,
    },
    Scram {
        hash: scram::ScramHash,
        user: String,
        password: Secret,
        /// Whether the user and the password are the id and the HMAC of a delegation token.
        by_token: bool,
    },
    /// An unsigned token that this side creates, as clients in tests do.
    Unsecured {
        user: String,
        lifetime_ms: i64,
    },
    /// A token from an OAuth issuer.
    Issued {
        /// The name is for messages only. The server reads the user from the token.
        user: String,
        tokens: Arc<dyn TokenSource>,
    },
    Kerberos(gssapi::KerberosCredentials),
}

/// A source of an issuer's tokens. Fetching them needs sockets, so a higher crate implements this.
pub trait TokenSource: fmt::Debug + Send + Sync {
    /// Waits until there is a token, or until further waiting is useless.
    fn prepare(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Returns the first message of an authentication, or the reason why there is no token.
    fn message(&self, now_ms: i64) -> Result<Vec<u8>, String>;

    /// Notes that a server has refused the token. The issuer may have withdrawn its key, so a new token may help.
    fn note_refusal(&self);
}

/// Why the client's side of an authentication has failed.
#[derive(Debug, thiserror::Error)]
pub enum SaslClientError {
    #[error(transparent)]
    Scram(scram::ScramError),
    /// The server has refused the token, with this reason.
    #[error("the server refuses the token: {0}")]
    Token(String),
    /// The issuer has given no token. This is only a text, so that no caller mistakes the issuer's IO error for that of the server.
    #[error("{0}")]
    Issuer(String),
    #[error(transparent)]
    Kerberos(gssapi::GssError),
    /// The server has sent data after the last step of the exchange.
    #[error("the server's response is malformed")]
    Unexpected,
}

/// The message to send next, and the state that handles the server's response to it.
#[derive(Debug)]
pub struct SaslClientStep {
    pub message: Vec<u8>,
    pub next: SaslContinuation,
}

#[derive(Debug)]
pub struct SaslContinuation(AwaitedMessage);

#[derive(Debug)]
enum AwaitedMessage {
    Nothing,
    Challenge(scram::ScramClient),
    Signature(scram::ExpectedSignature),
    Verdict,
    Context(gssapi::GssapiClient),
}

impl SaslCredentials {
    pub fn new(mechanism: SaslMechanism, user: &str, password: &Secret) -> Option<Self> {
        let user = user.to_owned();
        let password = password.clone();
        Some(match mechanism {
            SaslMechanism::Plain => Self::Plain { user, password },
            SaslMechanism::Scram(hash) => Self::Scram { hash, user, password, by_token: false },
            SaslMechanism::OAuthBearer | SaslMechanism::Gssapi => return None,
        })
    }

    /// Reads this side's credentials from a JAAS entry. Kerberos [needs more](gssapi::KerberosCredentials::new).
    pub fn of(entry: &jaas::JaasEntry, mechanism: SaslMechanism) -> Option<Self> {
        let option = |name: &str| entry.option(name).map(Secret::reveal);
        if mechanism == SaslMechanism::OAuthBearer {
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

    pub fn mechanism(&self) -> SaslMechanism {
        match self {
            Self::Plain { .. } => SaslMechanism::Plain,
            Self::Scram { hash, .. } => SaslMechanism::Scram(*hash),
            Self::Unsecured { .. } | Self::Issued { .. } => SaslMechanism::OAuthBearer,
            Self::Kerberos(_) => SaslMechanism::Gssapi,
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
    pub fn note_failure(&self, err: &SaslClientError) {
        if let (Self::Issued { tokens, .. }, SaslClientError::Token(_)) = (self, err) {
            tokens.note_refusal();
        }
    }

    /// Returns the first message for `host`. `now_ms` is the wall-clock time. This may block, because Kerberos requests a ticket.
    pub fn begin(&self, host: &str, now_ms: i64) -> Result<SaslClientStep, SaslClientError> {
        let (message, next) = match self {
            Self::Plain { user, password } => {
                (plain::message(user, password), AwaitedMessage::Nothing)
            }
            Self::Scram { hash, user, password, by_token } => {
                let nonce = scram::new_nonce();
                let (client, message) =
                    scram::ScramClient::begin(*hash, user, password, *by_token, &nonce);
                (message, AwaitedMessage::Challenge(client))
            }
            Self::Unsecured { user, lifetime_ms } => {
                let token = oauthbearer::unsecured_token(user, now_ms, *lifetime_ms);
                (oauthbearer::BearerMessage::new(&token).to_bytes(), AwaitedMessage::Verdict)
            }
            Self::Issued { tokens, .. } => {
                let message = tokens.message(now_ms).map_err(SaslClientError::Issuer)?;
                (message, AwaitedMessage::Verdict)
            }
            Self::Kerberos(credentials) => {
                let (client, message) =
                    credentials.begin(host).map_err(SaslClientError::Kerberos)?;
                (message, AwaitedMessage::Context(client))
            }
        };
        Ok(SaslClientStep { message, next: SaslContinuation(next) })
    }
}

impl SaslContinuation {
    /// Reads the server's response. Returns `None` once this side is authenticated.
    pub fn handle_response(
        self,
        message: &[u8],
    ) -> Result<Option<SaslClientStep>, SaslClientError> {
        match self.0 {
            AwaitedMessage::Challenge(client) => {
                let (expected, message) = client.prove(message).map_err(SaslClientError::Scram)?;
                let next = SaslContinuation(AwaitedMessage::Signature(expected));
                Ok(Some(SaslClientStep { message, next }))
            }
            AwaitedMessage::Signature(expected) => {
                expected.verify(message).map_err(SaslClientError::Scram)?;
                Ok(None)
            }
            AwaitedMessage::Context(mut client) => {
                let message = client.handle_response(message).map_err(SaslClientError::Kerberos)?;
                Ok(message.map(|message| SaslClientStep {
                    message,
                    next: SaslContinuation(AwaitedMessage::Context(client)),
                }))
            }
            AwaitedMessage::Nothing | AwaitedMessage::Verdict if message.is_empty() => Ok(None),
            AwaitedMessage::Verdict => {
                Err(SaslClientError::Token(String::from_utf8_lossy(message).into_owned()))
            }
            AwaitedMessage::Nothing => Err(SaslClientError::Unexpected),
        }
    }
}

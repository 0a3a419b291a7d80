//! SASL, by which clients and other nodes authenticate.
//!
//! Each mechanism has a file with both of its sides. Both only turn messages into messages, which the connection carries.

pub mod client;
pub mod gssapi;
pub mod jaas;
pub mod kerberos;
pub mod oauthbearer;
pub mod plain;
pub mod scram;
pub mod verifier;

use aws_lc_rs::{constant_time, digest};

/// A SASL mechanism. As in Kafka, names are case-sensitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.name())]
pub enum SaslMechanism {
    Plain,
    Scram(scram::ScramHash),
    OAuthBearer,
    /// This mechanism is available only [in a build with Kerberos](gssapi::IS_PRESENT).
    Gssapi,
}

impl SaslMechanism {
    /// The mechanisms of this build.
    pub const ALL: [Self; 4 + gssapi::IS_PRESENT as usize] = [
        Self::Plain,
        Self::Scram(scram::ScramHash::Sha256),
        Self::Scram(scram::ScramHash::Sha512),
        Self::OAuthBearer,
        #[cfg(feature = "gssapi")]
        Self::Gssapi,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// A password, a token or another secret. Neither logs nor errors show it.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("[hidden]")]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the secret, for callers that must send it or derive keys from it.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Whether the secret equals `text`. The time that this takes reveals neither the secret's length nor where the two differ.
    pub fn is(&self, text: &str) -> bool {
        let hash = |text: &str| digest::digest(&digest::SHA256, text.as_bytes());
        constant_time::verify_slices_are_equal(hash(&self.0).as_ref(), hash(text).as_ref()).is_ok()
    }
}

/// The reason why an authentication has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthenticationRefusal {
    /// The text for the client, in place of the default about invalid credentials. It must not say whether the user or the password was
    /// wrong.
    pub client_message: Option<String>,
    /// The reason for this side's log.
    pub reason: String,
}

impl AuthenticationRefusal {
    /// Creates a refusal whose reason only the log shows.
    pub fn silently(reason: impl Into<String>) -> Self {
        Self { client_message: None, reason: reason.into() }
    }

    /// Creates a refusal whose reason, in Kafka's words, is also sent to the client.
    pub fn telling(client_message: &str) -> Self {
        Self { client_message: Some(client_message.to_owned()), reason: client_message.to_owned() }
    }

    /// Returns the message that is sent with SASL_AUTHENTICATION_FAILED.
    pub fn message(&self, mechanism: SaslMechanism) -> String {
        self.client_message.clone().unwrap_or_else(|| {
            format!("Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}")
        })
    }
}

/// Quotes and shortens a name for the log. A client can send any text, of any length.
pub fn shown(name: &str) -> String {
    const SHOWN_MAX: usize = 100;
    let mut shown: String = name.chars().take(SHOWN_MAX).collect();
    if shown.len() < name.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_compared_whole_and_never_shown() {
        let secret = Secret::new("geheim");
        assert!(secret.is("geheim"));
        for wrong in ["", "gehei", "geheim ", "Geheim"] {
            assert!(!secret.is(wrong), "{wrong}");
        }
        assert_eq!(format!("{:?}", Some(secret)), "Some([hidden])");
    }

    #[test]
    fn mechanisms_are_known_by_their_exact_names() {
        for mechanism in SaslMechanism::ALL {
            assert_eq!(SaslMechanism::parse(mechanism.name()), Some(mechanism));
        }
        assert_eq!(SaslMechanism::parse("plain"), None);
    }
}

//! SASL: how clients say who they are, and how brokers say it to each other.
//!
//! Each mechanism has a file with both of its sides. They turn bytes into bytes: the connection carries them.

pub mod client;
pub mod gssapi;
pub mod jaas;
pub mod kerberos;
pub mod oauthbearer;
pub mod plain;
pub mod scram;
pub mod verifier;

use std::fmt;

use aws_lc_rs::{constant_time, digest};

/// A way to log in. Names are compared with case, as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    Plain,
    Scram(scram::Hash),
    OAuthBearer,
    /// Only [where the program has it](gssapi::IS_PRESENT).
    Gssapi,
}

impl Mechanism {
    /// Those that this program has.
    pub const ALL: [Self; 4 + gssapi::IS_PRESENT as usize] = [
        Self::Plain,
        Self::Scram(scram::Hash::Sha256),
        Self::Scram(scram::Hash::Sha512),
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

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A password, or what is as good as one. Neither logs nor errors show it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the secret, for callers that must send it or derive keys from it.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Takes as long for a wrong text as for the right one, whatever their lengths.
    pub fn is(&self, text: &str) -> bool {
        let hash = |text: &str| digest::digest(&digest::SHA256, text.as_bytes());
        constant_time::verify_slices_are_equal(hash(&self.0).as_ref(), hash(text).as_ref()).is_ok()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The reason why an authentication has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct AuthenticationRefusal {
    /// The text for the client, in place of the one about invalid credentials. It must not learn which half of them was wrong.
    pub told: Option<String>,
    /// The reason for this side's log.
    pub reason: String,
}

impl AuthenticationRefusal {
    /// The client learns no more than that it was refused.
    pub fn silently(reason: impl Into<String>) -> Self {
        Self { told: None, reason: reason.into() }
    }

    /// The client is told why, in Kafka's words.
    pub fn telling(told: &str) -> Self {
        Self { told: Some(told.to_owned()), reason: told.to_owned() }
    }

    /// The text that goes with SASL_AUTHENTICATION_FAILED.
    pub fn message(&self, mechanism: Mechanism) -> String {
        self.told.clone().unwrap_or_else(|| {
            format!("Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}")
        })
    }
}

/// A user's name for logs: a client can send any text, of any length.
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
        for mechanism in Mechanism::ALL {
            assert_eq!(Mechanism::parse(mechanism.name()), Some(mechanism));
        }
        assert_eq!(Mechanism::parse("plain"), None);
    }
}

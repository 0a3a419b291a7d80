//! Delegation tokens: short-lived passwords that a user gives to programs, instead of its own.
//!
//! A token's password is made of its id and of a secret that all nodes have (`delegation.token.secret.key`). So it is stored
//! nowhere.

use std::fmt;

use aws_lc_rs::{constant_time, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};

use crate::sasl::{
    Secret,
    scram::{Credential, Hash},
};

/// The secret that makes tokens' passwords.
#[derive(Clone)]
pub struct Key(hmac::Key);

impl Key {
    pub fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret.reveal().as_bytes()))
    }

    /// By this a token is named when it is renewed or ended.
    pub fn hmac(&self, id: &str) -> Vec<u8> {
        hmac::sign(&self.0, id.as_bytes()).as_ref().to_vec()
    }

    /// The token of `ids` that has this HMAC.
    pub fn find<'a>(&self, hmac: &[u8], mut ids: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        ids.find(|id| constant_time::verify_slices_are_equal(&self.hmac(id), hmac).is_ok())
    }

    /// The password of the token with this id.
    pub fn password(&self, id: &str) -> Secret {
        Secret::new(to_text(&self.hmac(id)))
    }

    /// The SCRAM credential of that password. It takes milliseconds.
    pub fn credential(&self, hash: Hash, id: &str) -> Credential {
        Credential::salted_by_name(hash, id, Some(&self.password(id)))
    }
}

/// An HMAC as it is typed and printed. It is the token's password too.
pub fn to_text(hmac: &[u8]) -> String {
    STANDARD.encode(hmac)
}

pub fn from_text(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_by_its_hmac() {
        let key = Key::new(&Secret::new("secret"));
        let hmac = key.hmac("b");
        assert_eq!(key.find(&hmac, ["a", "b", "c"].into_iter()), Some("b"));
        assert_eq!(key.find(&hmac, ["a", "c"].into_iter()), None);
        assert_eq!(key.find(&hmac[1..], ["a", "b"].into_iter()), None);
        let other = Key::new(&Secret::new("other"));
        assert_eq!(other.find(&hmac, ["b"].into_iter()), None);
    }
}

//! Delegation tokens: short-lived passwords that a user gives to programs, instead of its own.
//!
//! A token's password is derived from its id and a secret that all nodes have (`delegation.token.secret.key`), so it is never stored.

use aws_lc_rs::{constant_time, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};

use crate::sasl::{
    Secret,
    scram::{ScramCredential, ScramHash},
};

/// The key from which the passwords of tokens are derived.
#[derive(Clone, derive_more::Debug)]
#[debug("[hidden]")]
pub struct DelegationTokenKey(hmac::Key);

impl DelegationTokenKey {
    pub fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret.reveal().as_bytes()))
    }

    /// Returns the token's HMAC, by which requests name a token that they renew or expire.
    pub fn hmac(&self, id: &str) -> Vec<u8> {
        hmac::sign(&self.0, id.as_bytes()).as_ref().to_vec()
    }

    /// Returns the id among `ids` whose token has this HMAC.
    pub fn find<'a>(&self, hmac: &[u8], mut ids: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        ids.find(|id| constant_time::verify_slices_are_equal(&self.hmac(id), hmac).is_ok())
    }

    pub fn password(&self, id: &str) -> Secret {
        Secret::new(to_text(&self.hmac(id)))
    }

    /// Derives the SCRAM credential of the token's password, which takes milliseconds of CPU time.
    pub fn credential(&self, hash: ScramHash, id: &str) -> ScramCredential {
        ScramCredential::salted_by_name(hash, id, Some(&self.password(id)))
    }
}

/// Returns an HMAC as users type and see it. This text is also the token's password.
pub fn to_text(hmac: &[u8]) -> String {
    STANDARD.encode(hmac)
}

pub fn from_text(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_by_its_hmac() {
        let key = DelegationTokenKey::new(&Secret::new("secret"));
        let hmac = key.hmac("b");
        assert_eq!(key.find(&hmac, ["a", "b", "c"].into_iter()), Some("b"));
        assert_eq!(key.find(&hmac, ["a", "c"].into_iter()), None);
        assert_eq!(key.find(&hmac[1..], ["a", "b"].into_iter()), None);
        let other = DelegationTokenKey::new(&Secret::new("other"));
        assert_eq!(other.find(&hmac, ["b"].into_iter()), None);
    }
}

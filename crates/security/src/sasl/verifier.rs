//! The check of a password against a SCRAM credential, for clients that send the password itself.
//!
//! The key derivation takes milliseconds, and an HTTP client sends its password with every request. A success is therefore remembered,
//! as a keyed hash of the password together with the credential. A changed or deleted account matches no such hash, so nothing has to
//! expire.

use std::{collections::HashSet, sync::OnceLock};

use aws_lc_rs::{constant_time, hmac};
use parking_lot::Mutex;

use super::{
    Secret,
    scram::{self, ScramCredential, ScramHash},
};

/// The cache is emptied when it has this many successes.
const REMEMBERED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct PasswordVerifier {
    /// The key is created at its first use, because seeding the random generator would delay the start.
    key: OnceLock<hmac::Key>,
    verified: Mutex<HashSet<Vec<u8>>>,
}

impl PasswordVerifier {
    /// Whether [`Self::verify`] has accepted this password for this credential before. The lookup takes only microseconds.
    pub fn remembers(&self, credential: &ScramCredential, password: &Secret) -> bool {
        let tag = self.tag(credential, password);
        self.verified.lock().contains(&tag)
    }

    /// Whether the credential was derived from this password. The check takes milliseconds of CPU time.
    pub fn verify(&self, hash: ScramHash, credential: &ScramCredential, password: &Secret) -> bool {
        let salt = credential.salt.clone();
        let derived = ScramCredential::new(hash, password, salt, credential.iterations);
        let ours = &credential.stored_key;
        let theirs = &derived.stored_key;
        if constant_time::verify_slices_are_equal(ours, theirs).is_err() {
            return false;
        }
        let tag = self.tag(credential, password);
        let mut verified = self.verified.lock();
        if REMEMBERED_MAX <= verified.len() {
            verified.clear();
        }
        verified.insert(tag);
        true
    }

    fn tag(&self, credential: &ScramCredential, password: &Secret) -> Vec<u8> {
        let new_key = || hmac::Key::new(hmac::HMAC_SHA256, &scram::new_salt());
        let mut tag = hmac::Context::with_key(self.key.get_or_init(new_key));
        tag.update(&credential.stored_key.len().to_be_bytes());
        tag.update(&credential.stored_key);
        tag.update(password.reveal().as_bytes());
        tag.sign().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_right_password_is_remembered_and_only_for_its_credential() {
        let [right, wrong] = ["right", "wrong"].map(Secret::new);
        let of = |password| ScramCredential::new(ScramHash::Sha256, password, b"salt".to_vec(), 1);
        let verifier = PasswordVerifier::default();
        assert!(!verifier.remembers(&of(&right), &right));
        assert!(!verifier.verify(ScramHash::Sha256, &of(&right), &wrong));
        assert!(verifier.verify(ScramHash::Sha256, &of(&right), &right));
        assert!(verifier.remembers(&of(&right), &right));
        assert!(!verifier.remembers(&of(&right), &wrong));
        assert!(!verifier.remembers(&of(&wrong), &right));
    }
}

//! The check of a password against a SCRAM credential, for clients that send the password itself.
//!
//! The key derivation takes milliseconds, and an HTTP client sends its password with every request. A success is therefore remembered,
//! as a keyed hash of the password together with the credential. A changed or deleted account matches no such hash, so nothing has to
//! expire.

use std::{
    collections::HashSet,
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
};

use aws_lc_rs::{constant_time, hmac};

use super::{
    Secret,
    scram::{self, Credential, Hash},
};

/// More successes than this empty the cache.
const REMEMBERED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct Verifier {
    /// Made at first use: seeding the random generator would delay the start.
    key: OnceLock<hmac::Key>,
    verified: Mutex<HashSet<Vec<u8>>>,
}

impl Verifier {
    /// Whether [`Self::verify`] has accepted this pair. It takes microseconds.
    pub fn remembers(&self, credential: &Credential, password: &Secret) -> bool {
        let tag = self.tag(credential, password);
        self.verified().contains(&tag)
    }

    /// Whether the credential was made of this password. It takes milliseconds.
    pub fn verify(&self, hash: Hash, credential: &Credential, password: &Secret) -> bool {
        let salt = credential.salt.clone();
        let derived = Credential::new(hash, password, salt, credential.iterations);
        let ours = &credential.stored_key;
        let theirs = &derived.stored_key;
        if constant_time::verify_slices_are_equal(ours, theirs).is_err() {
            return false;
        }
        let tag = self.tag(credential, password);
        let mut verified = self.verified();
        if REMEMBERED_MAX <= verified.len() {
            verified.clear();
        }
        verified.insert(tag);
        true
    }

    fn tag(&self, credential: &Credential, password: &Secret) -> Vec<u8> {
        let new_key = || hmac::Key::new(hmac::HMAC_SHA256, &scram::new_salt());
        let mut tag = hmac::Context::with_key(self.key.get_or_init(new_key));
        tag.update(&credential.stored_key.len().to_be_bytes());
        tag.update(&credential.stored_key);
        tag.update(password.reveal().as_bytes());
        tag.sign().as_ref().to_vec()
    }

    fn verified(&self) -> MutexGuard<'_, HashSet<Vec<u8>>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_right_password_is_remembered_and_only_for_its_credential() {
        let [right, wrong] = ["right", "wrong"].map(Secret::new);
        let of = |password| Credential::new(Hash::Sha256, password, b"salt".to_vec(), 1);
        let verifier = Verifier::default();
        assert!(!verifier.remembers(&of(&right), &right));
        assert!(!verifier.verify(Hash::Sha256, &of(&right), &wrong));
        assert!(verifier.verify(Hash::Sha256, &of(&right), &right));
        assert!(verifier.remembers(&of(&right), &right));
        assert!(!verifier.remembers(&of(&right), &wrong));
        assert!(!verifier.remembers(&of(&wrong), &right));
    }
}

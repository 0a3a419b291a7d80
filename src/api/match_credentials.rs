//! MatchCredentials (key 20215), v0: whether users have the passwords that an administrator expects.
//!
//! The client derives the keys, so it sends no password, and the response has no key. No listener has to offer the mechanism.

use client::credentials::{CredentialCandidate, CredentialVerdict, MatchCredentials};
use security::sasl::scram::ScramHash;

use crate::broker::{
    Broker,
    accounts::{Accounts, is_account_of_node},
};

pub(crate) fn handle(broker: &Broker, call: &MatchCredentials) -> Vec<Option<CredentialVerdict>> {
    let image = broker.image();
    let accounts = Accounts::Metadata(&image, None);
    let judge = |candidate: &CredentialCandidate| {
        let stored = accounts.find(ScramHash::from_code(candidate.mechanism)?, &candidate.user)?;
        let is_match = stored.has_stored_key(&candidate.stored_key);
        let is_of_node = is_account_of_node(broker, &candidate.user);
        Some(CredentialVerdict {
            is_match,
            is_of_node,
            salt: stored.salt,
            iterations: stored.iterations,
        })
    };
    call.candidates.iter().map(judge).collect()
}

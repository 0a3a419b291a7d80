//! The calls that copy SCRAM credentials between two sordini clusters, and that compare them with passwords.
//!
//! Kafka's requests can do neither: none returns a credential, and the one that sets it needs the salted password, which no broker keeps.

use security::sasl::scram::ScramHash;
use serde::{Deserialize, Serialize};

use crate::{Client, Error, own_calls};

/// The start of the names of the SCRAM users in which `sordini apply` records what it owns. No client has their passwords.
pub const APPLY_MARKER_PREFIX: &str = "sordini-apply";

/// The number of users or credentials in one call, which keeps it below the broker's limit on its size.
const CREDENTIALS_PER_CALL: usize = 200;

own_calls! {
    /// Returns the credentials of these users. It leaves out the account that the broker itself uses.
    pub struct ExportCredentials { pub users: Vec<String> } -> Vec<ExportedCredential>;
    /// Stores a credential of another cluster.
    pub struct ImportCredential { pub credential: ExportedCredential } -> ();
    /// Returns a verdict for each candidate, or `None` if the user has no credential of its mechanism.
    pub struct MatchCredentials { pub candidates: Vec<CredentialCandidate> } -> Vec<Option<CredentialVerdict>>;
}

#[derive(Clone, Serialize, Deserialize)]
pub struct ExportedCredential {
    pub user: String,
    /// The [`ScramHash::code`] of the mechanism.
    pub mechanism: i8,
    /// The text of [`ScramCredential::reveal`](security::sasl::scram::ScramCredential::reveal).
    pub text: String,
}

/// A stored key that a user may have. A client that does not know the salt yet sends an empty one.
#[derive(Clone, Serialize, Deserialize)]
pub struct CredentialCandidate {
    pub user: String,
    pub mechanism: i8,
    pub stored_key: Vec<u8>,
}

/// Whether a candidate is right. The salt and the iterations are no secret, because every authentication begins with them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CredentialVerdict {
    pub is_match: bool,
    /// Whether the broker itself authenticates with this account.
    pub is_of_node: bool,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

impl Client {
    pub async fn export_credentials(
        &mut self,
        users: &[String],
    ) -> Result<Vec<ExportedCredential>, Error> {
        let mut credentials = Vec::new();
        for users in users.chunks(CREDENTIALS_PER_CALL) {
            credentials.extend(self.call(&ExportCredentials { users: users.to_vec() }).await?);
        }
        Ok(credentials)
    }

    pub async fn import_credential(
        &mut self,
        user: &str,
        hash: ScramHash,
        text: String,
    ) -> Result<(), Error> {
        let credential = ExportedCredential { user: user.to_owned(), mechanism: hash.code(), text };
        self.call(&ImportCredential { credential }).await
    }

    /// Returns the verdicts in the order of the candidates.
    pub async fn match_credentials(
        &mut self,
        candidates: &[CredentialCandidate],
    ) -> Result<Vec<Option<CredentialVerdict>>, Error> {
        let mut verdicts = Vec::new();
        for candidates in candidates.chunks(CREDENTIALS_PER_CALL) {
            verdicts
                .extend(self.call(&MatchCredentials { candidates: candidates.to_vec() }).await?);
        }
        Ok(verdicts)
    }
}

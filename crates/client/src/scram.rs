//! The SCRAM credentials of users. The password itself is never sent.
//!
//! Each change is a request of its own, because a broker takes only one change of a user at a time.

use std::sync::Arc;

use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
    alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
};
use security::sasl::{
    SaslMechanism, Secret,
    client::SaslCredentials,
    scram::{ScramHash, new_salt},
};

use crate::{BrokerDialer, Client, Error, refused};

impl Client {
    /// This client's own SASL credentials.
    pub fn sasl_credentials(&self) -> Option<&SaslCredentials> {
        self.dialer.caller.security.credentials.as_deref()
    }

    /// Returns the user and the mechanism of every credential.
    pub async fn scram_credentials(&mut self) -> Result<Vec<(String, ScramHash)>, Error> {
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let described = self.any(0, &request).await?;
        refused(described.error_code, described.error_message.as_ref())?;
        let mut credentials = Vec::new();
        for result in described.results {
            refused(result.error_code, result.error_message.as_ref())?;
            let hashes =
                result.credential_infos.iter().filter_map(|it| ScramHash::from_code(it.mechanism));
            credentials.extend(hashes.map(|hash| (result.user.to_string(), hash)));
        }
        Ok(credentials)
    }

    /// Whether a new connection authenticates with this password. It cannot if this client's listener lacks the mechanism.
    pub async fn accepts_password(&self, user: &str, hash: ScramHash, password: &Secret) -> bool {
        let Some(peer) = self.any_broker.as_ref().filter(|_| self.sasl_credentials().is_some())
        else {
            return false;
        };
        let mut dialer = BrokerDialer::clone(&self.dialer);
        let credentials = SaslCredentials::new(SaslMechanism::Scram(hash), user, password);
        dialer.caller.security.credentials = credentials.map(Arc::new);
        dialer.connect(peer.address()).await.is_ok()
    }

    pub async fn set_password(
        &mut self,
        user: &str,
        hash: ScramHash,
        iterations: u32,
        password: &Secret,
    ) -> Result<(), Error> {
        let salt = new_salt();
        let salted = hash.salted_password(password, &salt, iterations);
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(user.to_owned().into())
            .with_mechanism(hash.code())
            .with_iterations(i32::try_from(iterations).unwrap_or(i32::MAX))
            .with_salt(salt.into())
            .with_salted_password(salted.into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        self.alter_credential(&request).await
    }

    pub async fn delete_password(&mut self, user: &str, hash: ScramHash) -> Result<(), Error> {
        let deletion = ScramCredentialDeletion::default()
            .with_name(user.to_owned().into())
            .with_mechanism(hash.code());
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        self.alter_credential(&request).await
    }

    async fn alter_credential(
        &mut self,
        request: &AlterUserScramCredentialsRequest,
    ) -> Result<(), Error> {
        for result in self.any(0, request).await?.results {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }
}

//! ImportCredential (key 20214), v0: store a SCRAM credential that another sordini cluster has exported.

use client::{BrokerError, credentials::ExportedCredential};
use controller::decisions::scram::{CredentialChange, NewCredential};
use host::request::{Error, error::refusal};
use protocol::error::ErrorCode;

use crate::broker::{Broker, accounts::is_account_of_node};

pub(crate) async fn handle(
    broker: &Broker,
    credential: ExportedCredential,
) -> Result<(), BrokerError> {
    let ExportedCredential { user, mechanism, text } = credential;
    if is_account_of_node(broker, &user) {
        let why = "The nodes authenticate with this account, so another cluster's credential would lock them out.";
        return Err(BrokerError::new(ErrorCode::UnacceptableCredential, why));
    }
    let change = CredentialChange { user, mechanism, new: Some(NewCredential::Exported(text)) };
    store(broker, change).await.map_err(refusal)
}

async fn store(broker: &Broker, change: CredentialChange) -> Result<(), Error> {
    let results = broker.controller()?.alter_scram_credentials(vec![change]).await?;
    results.into_iter().try_for_each(|(_, result)| result.map_err(Error::from))
}

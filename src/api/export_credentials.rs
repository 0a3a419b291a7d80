//! ExportCredentials (key 20213), v0: the stored SCRAM credentials of users, for another sordini cluster.
//!
//! The account of the nodes is left out. Its copy would replace the password that the other cluster's nodes use, and lock them out.

use client::credentials::{ExportCredentials, ExportedCredential};
use security::sasl::scram::ScramHash;

use crate::broker::{
    Broker,
    accounts::{Accounts, is_account_of_node},
};

pub(crate) fn handle(broker: &Broker, call: &ExportCredentials) -> Vec<ExportedCredential> {
    let image = broker.image();
    let accounts = Accounts::Metadata(&image, None);
    let mut exported = Vec::new();
    for user in call.users.iter().filter(|user| !is_account_of_node(broker, user)) {
        for hash in ScramHash::ALL {
            exported.extend(accounts.find(hash, user).map(|credential| ExportedCredential {
                user: user.clone(),
                mechanism: hash.code(),
                text: credential.reveal(),
            }));
        }
    }
    exported
}

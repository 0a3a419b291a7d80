//! AlterUserScramCredentials (key 51), v0: set or delete the passwords of SCRAM users.
//!
//! The client sends salt and salted password, never the password itself.

use controller::decisions::scram::{CredentialChange, NewCredential};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
};
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = req.deletions.into_iter().map(|deletion| CredentialChange {
        user: deletion.name.to_string(),
        mechanism: deletion.mechanism,
        new: None,
    });
    let upsertions = req.upsertions.into_iter().map(|new| CredentialChange {
        user: new.name.to_string(),
        mechanism: new.mechanism,
        new: Some(NewCredential::Salted {
            iterations: new.iterations,
            salt: new.salt,
            salted_password: new.salted_password,
        }),
    });
    let changes: Vec<CredentialChange> = deletions.chain(upsertions).collect();
    let users: Vec<String> = changes.iter().map(|change| change.user.clone()).collect();
    let altered = async {
        ctx.access.cluster(Operation::ALTER)?;
        let altered = broker.controller()?.alter_scram_credentials(changes);
        Ok::<_, Error>(altered.await?)
    };
    let results = match altered.await {
        Ok(altered) => altered
            .into_iter()
            .map(|(user, result)| row(user, result.err().map(Error::from).as_ref()))
            .collect(),
        Err(err) => {
            let users = users.into_iter();
            users.map(|user| row(user, Some(&err))).collect()
        }
    };
    AlterUserScramCredentialsResponse::default().with_results(results)
}

fn row(user: String, err: Option<&Error>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(user.into())
        .with_error_code(err.map_or(0, |err| err.code().code()))
        .with_error_message(err.and_then(Error::message).map(Into::into))
}

impl_response!(AlterUserScramCredentialsResponse, quota: throttled, errors: []);

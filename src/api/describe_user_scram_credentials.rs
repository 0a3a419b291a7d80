//! DescribeUserScramCredentials (key 50), v0: which SCRAM users there are, with their mechanisms and iterations.
//!
//! An empty or null list of users means all of them. The response never has keys or salts.

use std::collections::{BTreeMap, BTreeSet};

use host::request::{Context, Error};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    describe_user_scram_credentials_response::{
        CredentialInfo, DescribeUserScramCredentialsResult,
    },
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use crate::broker::Broker;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if let Err(forbidden) = ctx.access.cluster(Operation::DESCRIBE) {
        let err = Error::from(forbidden);
        return with_error!(DescribeUserScramCredentialsResponse::default(), err);
    }
    let image = broker.image();
    let mut known: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for record in image.credentials().values() {
        let info = CredentialInfo::default()
            .with_mechanism(record.mechanism)
            .with_iterations(record.iterations);
        known.entry(&record.name).or_default().push(info);
    }
    let requested = req.users.unwrap_or_default();
    let mut once = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for user in &requested {
        if !once.insert(&*user.name) {
            twice.insert(&*user.name);
        }
    }
    let users: Vec<&str> = if requested.is_empty() {
        known.keys().copied().collect()
    } else {
        once.into_iter().collect()
    };
    let describe = |user: &str| {
        let result =
            DescribeUserScramCredentialsResult::default().with_user(user.to_owned().into());
        let refused = |code: ErrorCode, why: &str| {
            let message = format!("{why}: {user}");
            result.clone().with_error_code(code.code()).with_error_message(Some(message.into()))
        };
        if twice.contains(user) {
            let why =
                "Cannot describe SCRAM credentials for the same user twice in a single request";
            return refused(ErrorCode::DuplicateResource, why);
        }
        match known.get(user) {
            Some(infos) => result.with_credential_infos(infos.clone()),
            None => {
                let why = "Attempt to describe a user credential that does not exist";
                refused(ErrorCode::ResourceNotFound, why)
            }
        }
    };
    DescribeUserScramCredentialsResponse::default()
        .with_results(users.into_iter().map(describe).collect())
}

impl_response!(DescribeUserScramCredentialsResponse, quota: throttled, errors: []);

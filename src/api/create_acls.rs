//! CreateAcls (key 30), v1-v3: add ACLs, which allow or deny operations.
//!
//! - Each entry has its own result. An entry that exists already is a success.
//! - The response is sent when this broker authorizes by the new entries. Other brokers follow moments later.
//!
//! Versions: v2 flexible, v3 users as resources.

use host::request::{Context, Error};
use kafka_protocol::{
    messages::{
        CreateAclsRequest, CreateAclsResponse, create_acls_request::AclCreation,
        create_acls_response::AclCreationResult,
    },
    protocol::StrBytes,
};
use security::acl::{Acl, AclFields, Operation};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: CreateAclsRequest,
) -> CreateAclsResponse {
    let outcomes = match create(broker, ctx, &req).await {
        Ok(outcomes) => outcomes.iter().map(result).collect(),
        Err(err) => vec![result(&Err(err)); req.creations.len()],
    };
    CreateAclsResponse::default().with_results(outcomes)
}

async fn create(
    broker: &Broker,
    ctx: &Context,
    req: &CreateAclsRequest,
) -> Result<Vec<Result<(), Error>>, Error> {
    ctx.access.cluster(Operation::ALTER)?;
    if !ctx.access.has_authorizer() {
        return Err(Error::NoAuthorizer);
    }
    let wanted = req.creations.iter().map(acl).collect();
    let created = broker.controller()?.create_acls(wanted).await?;
    Ok(created.into_iter().map(|it| it.map_err(Error::from)).collect())
}

fn acl(creation: &AclCreation) -> Acl {
    Acl::new(&AclFields {
        resource_type: creation.resource_type,
        pattern_type: creation.resource_pattern_type,
        name: &creation.resource_name,
        principal: &creation.principal,
        host: &creation.host,
        operation: creation.operation,
        permission: creation.permission_type,
    })
}

fn result(outcome: &Result<(), Error>) -> AclCreationResult {
    match outcome {
        // "No error" is an empty text here, not a missing one.
        Ok(()) => AclCreationResult::default().with_error_message(Some(StrBytes::new())),
        Err(err) => with_error!(AclCreationResult::default(), err),
    }
}

impl_response!(CreateAclsResponse, quota: throttled, errors: [results.error_code]);

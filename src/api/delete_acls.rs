//! DeleteAcls (key 31), v1-v3: delete the ACLs that match filters.
//!
//! The response has the deleted entries of each filter. A request that would delete more than 10,000 entries deletes none.
//!
//! Versions: v2 flexible, v3 users as resources.

use std::sync::Arc;

use host::request::{Context, Error};
use kafka_protocol::messages::{
    DeleteAclsRequest, DeleteAclsResponse,
    delete_acls_request::DeleteAclsFilter,
    delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl},
};
use security::acl::{Acl, Operation, PatternType, Permission, ResourceType, filter::AclFilter};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let results = match delete(broker, ctx, &req).await {
        Ok(deleted) => deleted.iter().map(|acls| found(acls)).collect(),
        Err(err) => {
            let refused = with_error!(DeleteAclsFilterResult::default(), err);
            vec![refused; req.filters.len()]
        }
    };
    DeleteAclsResponse::default().with_filter_results(results)
}

async fn delete(
    broker: &Broker,
    ctx: &Context,
    req: &DeleteAclsRequest,
) -> Result<Vec<Vec<Arc<Acl>>>, Error> {
    ctx.access.cluster(Operation::ALTER)?;
    if !ctx.access.has_authorizer() {
        return Err(Error::NoAuthorizer);
    }
    let filters = req.filters.iter().map(filter).collect();
    Ok(broker.controller()?.delete_acls(filters).await??)
}

fn filter(requested: &DeleteAclsFilter) -> AclFilter {
    let text = |text: Option<&str>| text.map(str::to_owned);
    AclFilter {
        resource_type: ResourceType(requested.resource_type_filter),
        pattern_type: PatternType(requested.pattern_type_filter),
        name: text(requested.resource_name_filter.as_deref()),
        principal: text(requested.principal_filter.as_deref()),
        host: text(requested.host_filter.as_deref()),
        operation: Operation(requested.operation),
        permission: Permission(requested.permission_type),
    }
}

fn found(acls: &[Arc<Acl>]) -> DeleteAclsFilterResult {
    let acls = acls.iter().map(|acl| {
        DeleteAclsMatchingAcl::default()
            .with_error_message(None)
            .with_resource_type(acl.resource_type.0)
            .with_resource_name(acl.name.to_string().into())
            .with_pattern_type(acl.pattern_type.0)
            .with_principal(acl.principal.to_string().into())
            .with_host(acl.host().to_owned().into())
            .with_operation(acl.operation.0)
            .with_permission_type(acl.permission.0)
    });
    DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(acls.collect())
}

impl_response!(DeleteAclsResponse, quota: throttled, errors: [filter_results.error_code]);

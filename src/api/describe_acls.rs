//! DescribeAcls (key 29), v1-v3: the ACLs that match a filter.
//!
//! Versions: v2 flexible, v3 users as resources.

use std::{collections::BTreeMap, sync::Arc};

use host::request::{Context, Error};
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeAclsResponse,
    describe_acls_response::{AclDescription, DescribeAclsResource},
};
use security::acl::{Acl, Operation, PatternType, Permission, ResourceType, filter::AclFilter};

use crate::broker::Broker;

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let allowed = ctx.access.cluster(Operation::DESCRIBE).map_err(Error::from);
    let allowed = allowed
        .and_then(|()| if ctx.access.has_authorizer() { Ok(()) } else { Err(Error::NoAuthorizer) });
    if let Err(err) = allowed {
        return with_error!(DescribeAclsResponse::default(), err);
    }
    let text = |text: Option<&str>| text.map(str::to_owned);
    let filter = AclFilter {
        resource_type: ResourceType(req.resource_type_filter),
        pattern_type: PatternType(req.pattern_type_filter),
        name: text(req.resource_name_filter.as_deref()),
        principal: text(req.principal_filter.as_deref()),
        host: text(req.host_filter.as_deref()),
        operation: Operation(req.operation),
        permission: Permission(req.permission_type),
    };
    let image = broker.image();
    let mut resources: BTreeMap<_, Vec<&Arc<Acl>>> = BTreeMap::new();
    for acl in image.acls.iter().filter(|acl| filter.matches(acl)) {
        let resource = (acl.resource_type, acl.pattern_type, &acl.name);
        resources.entry(resource).or_default().push(acl);
    }
    let resources = resources.into_iter();
    let resources = resources.map(|((resource_type, pattern_type, name), acls)| {
        let acls = acls.into_iter().map(|acl| {
            AclDescription::default()
                .with_principal(acl.principal.to_string().into())
                .with_host(acl.host().to_owned().into())
                .with_operation(acl.operation.0)
                .with_permission_type(acl.permission.0)
        });
        DescribeAclsResource::default()
            .with_resource_type(resource_type.0)
            .with_pattern_type(pattern_type.0)
            .with_resource_name(name.to_string().into())
            .with_acls(acls.collect())
    });
    DescribeAclsResponse::default().with_error_message(None).with_resources(resources.collect())
}

impl_response!(DescribeAclsResponse, quota: throttled, errors: [error_code]);

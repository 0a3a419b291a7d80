//! The requests for ACLs.

use client::{Client, Error, refused};
use kafka_protocol::{
    messages::{
        CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
        create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
    },
    protocol::StrBytes,
};
use security::acl::{Operation, PatternType, Permission, ResourceType};

use super::{AccessControlEntry, AclBinding, ResourcePattern};

pub(crate) async fn describe(
    client: &mut Client,
    filter: &ResourcePattern,
) -> Result<Vec<AclBinding>, Error> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(filter.kind.0)
        .with_resource_name_filter(filter.name.as_deref().map(text))
        .with_pattern_type_filter(filter.pattern_type.0)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(Operation::ANY.0)
        .with_permission_type(Permission::ANY.0);
    let described = client.any(3, &request).await?;
    refused(described.error_code, described.error_message.as_ref())?;
    let mut found = Vec::new();
    for resource in &described.resources {
        found.extend(resource.acls.iter().map(|acl| AclBinding {
            resource: ResourcePattern {
                kind: ResourceType(resource.resource_type),
                name: Some(resource.resource_name.to_string()),
                pattern_type: PatternType(resource.pattern_type),
            },
            entry: AccessControlEntry {
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: Operation(acl.operation),
                permission: Permission(acl.permission_type),
            },
        }));
    }
    Ok(found)
}

pub(crate) async fn create(
    client: &mut Client,
    acls: impl IntoIterator<Item = &AclBinding>,
) -> Result<(), Error> {
    let creations = acls.into_iter().map(|AclBinding { resource, entry }| {
        AclCreation::default()
            .with_resource_type(resource.kind.0)
            .with_resource_name(text(resource.name.as_deref().unwrap_or_default()))
            .with_resource_pattern_type(resource.pattern_type.0)
            .with_principal(text(&entry.principal))
            .with_host(text(&entry.host))
            .with_operation(entry.operation.0)
            .with_permission_type(entry.permission.0)
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    for result in client.any(3, &request).await?.results {
        refused(result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

pub(crate) async fn delete(
    client: &mut Client,
    acls: impl IntoIterator<Item = &AclBinding>,
) -> Result<(), Error> {
    let filters = acls.into_iter().map(|AclBinding { resource, entry }| {
        filter(resource)
            .with_principal_filter(Some(text(&entry.principal)))
            .with_host_filter(Some(text(&entry.host)))
            .with_operation(entry.operation.0)
            .with_permission_type(entry.permission.0)
    });
    delete_matching(client, filters.collect()).await
}

pub(super) async fn delete_all(
    client: &mut Client,
    resource: &ResourcePattern,
) -> Result<(), Error> {
    delete_matching(client, vec![filter(resource)]).await
}

async fn delete_matching(client: &mut Client, filters: Vec<DeleteAclsFilter>) -> Result<(), Error> {
    let request = DeleteAclsRequest::default().with_filters(filters);
    for result in client.any(3, &request).await?.filter_results {
        refused(result.error_code, result.error_message.as_ref())?;
        for acl in result.matching_acls {
            refused(acl.error_code, acl.error_message.as_ref())?;
        }
    }
    Ok(())
}

fn filter(resource: &ResourcePattern) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(resource.kind.0)
        .with_resource_name_filter(resource.name.as_deref().map(text))
        .with_pattern_type_filter(resource.pattern_type.0)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(Operation::ANY.0)
        .with_permission_type(Permission::ANY.0)
}

fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

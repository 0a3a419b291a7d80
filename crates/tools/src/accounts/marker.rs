//! The cluster's record of the accounts and ACLs that `sordini accounts` owns (pure). Later releases must read these formats.
//!
//! An account's marker is another SCRAM user, because a cluster without an authorizer stores no ACLs.
//!
//! An ACL's marker is an ACL on a delegation token that cannot exist: real ids have 22 characters. A marker on the real resource would
//! close that resource under `allow.everyone.if.no.acl.found`.

use security::{
    acl::{Operation, PatternType, Permission, ResourceType, WILDCARD},
    sasl::scram::ScramHash,
};

use crate::acls::{AccessControlEntry, AclBinding, ResourcePattern};

/// The mechanism of an account's marker.
pub(super) const HASH: ScramHash = ScramHash::Sha256;

const USER_PREFIX: &str = "sordini-accounts:";
const TOKEN: &str = "sordini-accounts";
const PRINCIPAL_PREFIX: &str = "Owns:";

pub(super) fn marker_of_user(user: &str) -> String {
    format!("{USER_PREFIX}{user}")
}

pub(super) fn marked_user(marker: &str) -> Option<&str> {
    marker.strip_prefix(USER_PREFIX)
}

pub(super) fn marker_of_acl(AclBinding { resource, entry }: &AclBinding) -> AclBinding {
    let fields = serde_json::json!([
        entry.permission.name(),
        entry.principal,
        entry.operation.name(),
        resource.kind.name(),
        resource.pattern_type.name(),
        resource.name,
        entry.host,
    ]);
    AclBinding {
        resource: ResourcePattern {
            kind: ResourceType::DELEGATION_TOKEN,
            name: Some(TOKEN.to_owned()),
            pattern_type: PatternType::LITERAL,
        },
        entry: AccessControlEntry {
            principal: format!("{PRINCIPAL_PREFIX}{fields}"),
            host: WILDCARD.to_owned(),
            operation: Operation::DESCRIBE,
            permission: Permission::DENY,
        },
    }
}

pub(super) fn marked_acl(marker: &AclBinding) -> Option<AclBinding> {
    let fields = marker.entry.principal.strip_prefix(PRINCIPAL_PREFIX)?;
    let fields: [String; 7] = serde_json::from_str(fields).ok()?;
    let [permission, principal, operation, kind, pattern_type, name, host] = fields;
    let acl = AclBinding {
        resource: ResourcePattern {
            kind: ResourceType::parse(&kind)?,
            name: Some(name),
            pattern_type: PatternType::parse(&pattern_type)?,
        },
        entry: AccessControlEntry {
            principal,
            host,
            operation: Operation::parse(&operation)?,
            permission: Permission::parse(&permission)?,
        },
    };
    (marker_of_acl(&acl) == *marker).then_some(acl)
}

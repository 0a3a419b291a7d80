//! Conversions between ACLs and their metadata records.

use protocol::records::metadata::AccessControlEntryRecord;
use security::acl::{Acl, AclFields};
use uuid::Uuid;

pub(crate) fn entry(record: &AccessControlEntryRecord) -> Acl {
    Acl::new(&AclFields {
        resource_type: record.resource_type,
        pattern_type: record.pattern_type,
        name: &record.resource_name,
        principal: &record.principal,
        host: &record.host,
        operation: record.operation,
        permission: record.permission_type,
    })
}

pub fn record(id: Uuid, acl: &Acl) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id,
        resource_type: acl.resource_type.0,
        resource_name: acl.name.to_string(),
        pattern_type: acl.pattern_type.0,
        principal: acl.principal.to_string(),
        host: acl.host().to_owned(),
        operation: acl.operation.0,
        permission_type: acl.permission.0,
    }
}

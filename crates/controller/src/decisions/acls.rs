//! ACLs: CreateAcls and DeleteAcls (pure).
//!
//! Creating an ACL that already exists succeeds, and writes no record.

use std::{collections::BTreeSet, sync::Arc};

use cluster::{METADATA_VERSION, acls};
use protocol::records::metadata::{MetadataRecord, RemoveAccessControlEntryRecord};
use security::acl::{Acl, CLUSTER_NAME, PatternType, Permission, ResourceType, filter::AclFilter};
use uuid::Uuid;

use super::{Decision, DecisionContext, random_uuid};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The largest number of ACLs that one request may create or delete.
const CHANGES_MAX: usize = 10_000;

/// The first metadata version that allows a CIDR range as the host: 4.4-IV1.
const METADATA_VERSION_FOR_CIDR: i16 = 32;

pub(crate) fn create(
    ctx: &mut DecisionContext<'_>,
    requested: &[Acl],
) -> Decision<Vec<ChangeOutcome>> {
    let supports_cidr = METADATA_VERSION_FOR_CIDR <= ctx.image.feature(METADATA_VERSION);
    let mut known = (*ctx.image.acls).clone();
    let mut records = Vec::new();
    let mut response = Vec::with_capacity(requested.len());
    for acl in requested {
        let checked = check(acl, supports_cidr);
        if checked.is_ok() && !known.contains(acl) {
            let id = random_uuid(ctx.rng);
            let record = acls::record(id, acl);
            known.insert(id.as_u128(), acl.clone());
            records.push(MetadataRecord::AccessControlEntry(record));
        }
        response.push(checked);
    }
    if CHANGES_MAX < records.len() {
        let why = format!("Cannot create more than {CHANGES_MAX} acls in a single operation.");
        let refusal = ChangeRefusal::invalid_request(why);
        return Decision::refused(vec![Err(refusal); requested.len()]);
    }
    Decision::new(records, response)
}

/// Deletes the ACLs that match a filter. The response lists the matches of each filter.
pub(crate) fn delete(
    ctx: &DecisionContext<'_>,
    filters: &[AclFilter],
) -> Decision<ChangeOutcome<Vec<Vec<Arc<Acl>>>>> {
    for filter in filters {
        let unknown = if filter.pattern_type.name() == "UNKNOWN"
            || filter.resource_type.name() == "UNKNOWN"
        {
            "Unknown patternFilter."
        } else if filter.operation.name() == "UNKNOWN" || filter.permission.name() == "UNKNOWN" {
            "Unknown entryFilter."
        } else {
            continue;
        };
        return Decision::refused_for(RefusalCause::InvalidRequest, unknown);
    }
    let mut removed = BTreeSet::new();
    let mut response = Vec::with_capacity(filters.len());
    let mut found_count = 0;
    for filter in filters {
        let found: Vec<_> = ctx.image.acls.matching(filter).collect();
        found_count += found.len();
        if CHANGES_MAX < found_count {
            let why =
                format!("Cannot remove more than {CHANGES_MAX} acls in a single delete operation.");
            return Decision::refused_for(RefusalCause::InvalidRequest, why);
        }
        removed.extend(found.iter().map(|(id, _)| *id));
        response.push(found.into_iter().map(|(_, acl)| Arc::clone(acl)).collect());
    }
    let record = |id| {
        let id = Uuid::from_u128(id);
        MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id })
    };
    Decision::accepted(removed.into_iter().map(record).collect(), response)
}

fn check(acl: &Acl, supports_cidr: bool) -> ChangeOutcome {
    let invalid = |why: String| Err(ChangeRefusal::invalid_request(why));
    if acl.resource_type == ResourceType::CLUSTER && &*acl.name != CLUSTER_NAME {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
    }
    if acl.name.is_empty() {
        return invalid("Invalid empty resource name".to_owned());
    }
    if ["ANY", "UNKNOWN"].contains(&acl.resource_type.name()) {
        return invalid(format!("Invalid resourceType {}", acl.resource_type));
    }
    if ![PatternType::LITERAL, PatternType::PREFIXED].contains(&acl.pattern_type) {
        return invalid(format!("Invalid patternType {}", acl.pattern_type));
    }
    if ["ANY", "UNKNOWN"].contains(&acl.operation.name()) {
        return invalid(format!("Invalid operation {}", acl.operation));
    }
    if ![Permission::ALLOW, Permission::DENY].contains(&acl.permission) {
        return invalid(format!("Invalid permissionType {}", acl.permission));
    }
    if !acl.principal.contains(':') {
        return invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal name)",
            acl.principal
        ));
    }
    if acl.host().is_empty() {
        return invalid("Host pattern cannot be null or empty".to_owned());
    }
    if acl.host().contains('/') {
        if !acl.has_range() {
            return invalid(format!("Invalid CIDR notation '{}'", acl.host()));
        }
        if !supports_cidr {
            let why = "Ranges of hosts need metadata.version 4.4-IV1 or later.";
            return Err(ChangeRefusal::new(RefusalCause::UnsupportedVersion, why));
        }
    }
    Ok(())
}

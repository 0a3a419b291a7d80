//! The rules of `org.apache.kafka.metadata.authorizer.StandardAuthorizer`.
//!
//! 1. A super user may do everything.
//! 2. An entry applies if its pattern is the resource's name, a prefix of it, or `*`.
//! 3. If one of them denies the operation to the client, it is denied, whatever the others allow.
//! 4. If one of them allows it, it is allowed.
//! 5. If there is any entry for the resource, whichever principal it names, the operation is denied. Otherwise
//!    `allow.everyone.if.no.acl.found` decides.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use super::{
    Acl, Operation, PatternType, Permission, ResourceType, WILDCARD,
    list::{AclIndex, AclMatch},
};
use crate::principal::Principal;

/// The authorizer's settings, which apply beside the entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authorizer {
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`
    pub allow_if_no_acl: bool,
}

/// The client whose operation is authorized.
#[derive(Debug, Clone, Copy)]
pub struct ClientIdentity<'a> {
    pub principal: &'a Principal,
    /// The client's address, in the form of [`IpAddr::to_canonical`].
    pub host: IpAddr,
}

/// The rule that has decided. It is shown in the words of Apache Kafka's log.
#[derive(Debug, Clone, Copy, PartialEq, derive_more::Display)]
pub enum DecidingRule<'a> {
    SuperUser,
    #[display("MatchingAcl(acl={_0})")]
    Matching(&'a Acl),
    DefaultAllow,
    DefaultDeny,
}

impl DecidingRule<'_> {
    pub fn allows(self) -> bool {
        match self {
            DecidingRule::SuperUser | DecidingRule::DefaultAllow => true,
            DecidingRule::Matching(acl) => acl.permission == Permission::ALLOW,
            DecidingRule::DefaultDeny => false,
        }
    }
}

impl Authorizer {
    /// Parses `super.users`, whose principals are separated by semicolons. The error is the first part that is not a principal.
    pub fn super_users(text: &str) -> Result<BTreeSet<String>, String> {
        let parts = text.split(';').map(str::trim).filter(|part| !part.is_empty());
        let users = parts.map(|part| match Principal::parse(part) {
            Some(principal) => Ok(principal.as_str().to_owned()),
            None => Err(part.to_owned()),
        });
        users.collect()
    }

    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal.as_str())
    }

    /// Decides whether the client may perform the operation on the resource. The cost depends on the length of the name and on the client's
    /// entries for this resource, not on the total number of entries.
    pub fn decide<'a>(
        &self,
        acls: &'a AclIndex,
        client: ClientIdentity<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> DecidingRule<'a> {
        if self.is_super_user(client.principal) {
            return DecidingRule::SuperUser;
        }
        let fits = |acl: &Acl| {
            (acl.operation == Operation::ALL
                || acl.operation == operation
                || acl.permission == Permission::ALLOW && implies(acl.operation, operation))
                && acl.hosts.contain(client.host)
        };
        match acls.find(client.principal.as_str(), resource_type, name, fits) {
            AclMatch::Acl(acl) => DecidingRule::Matching(acl),
            AclMatch::OnlyOthers => DecidingRule::DefaultDeny,
            AclMatch::Nothing if self.allow_if_no_acl => DecidingRule::DefaultAllow,
            AclMatch::Nothing => DecidingRule::DefaultDeny,
        }
    }

    /// Whether the client may perform the operation on at least one resource of the type. `entries` must include those [of the client's
    /// principal](AclIndex::of_principal).
    ///
    /// Apache Kafka first checks whether the client may read a resource that is called `hardcode`. Only entries for the operation itself or
    /// `ALL` count. Ranges of addresses count too, although Kafka 4.4.0 ignores them here (KAFKA-20816).
    pub fn allows_any<'a>(
        &self,
        acls: &AclIndex,
        entries: impl IntoIterator<Item = &'a Arc<Acl>>,
        client: ClientIdentity<'_>,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        if self.decide(acls, client, Operation::READ, resource_type, "hardcode").allows() {
            return true;
        }
        let mut allowed = Vec::new();
        let mut denied = BTreeSet::new();
        for acl in entries {
            let is_meant = acl.resource_type == resource_type
                && [Operation::ALL, operation].contains(&acl.operation)
                && [client.principal.as_str(), super::WILDCARD_PRINCIPAL]
                    .contains(&&*acl.principal)
                && acl.hosts.contain(client.host);
            if !is_meant {
                continue;
            }
            let is_for_all = acl.pattern_type == PatternType::LITERAL && &*acl.name == WILDCARD;
            match acl.permission {
                Permission::DENY if is_for_all => return false,
                Permission::DENY => {
                    denied.insert((acl.pattern_type, &*acl.name));
                }
                Permission::ALLOW if is_for_all => allowed.push((acl.pattern_type, "")),
                Permission::ALLOW => allowed.push((acl.pattern_type, &*acl.name)),
                _ => (),
            }
        }
        let is_covered = |&(pattern_type, name): &(PatternType, &str)| {
            let ends = name.char_indices().map(|(at, char)| at + char.len_utf8());
            let mut prefixes = ends.map(|end| (PatternType::PREFIXED, &name[..end]));
            pattern_type == PatternType::LITERAL && denied.contains(&(pattern_type, name))
                || prefixes.any(|prefix| denied.contains(&prefix))
        };
        !allowed.iter().all(is_covered)
    }
}

/// Whether the permission for `granted` includes the permission for `wanted`.
fn implies(granted: Operation, wanted: Operation) -> bool {
    use Operation as O;
    match wanted {
        O::DESCRIBE => [O::READ, O::WRITE, O::DELETE, O::ALTER].contains(&granted),
        O::DESCRIBE_CONFIGS => granted == O::ALTER_CONFIGS,
        _ => false,
    }
}

#[cfg(test)]
mod tests;

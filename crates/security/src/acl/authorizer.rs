//! The rules of `org.apache.kafka.metadata.authorizer.StandardAuthorizer`.
//!
//! 1. A super user may do everything.
//! 2. All entries count whose pattern fits the resource: its name, a prefix of it, or `*`.
//! 3. If one of them denies the operation to the client, it is denied, whatever else they say.
//! 4. If one of them allows it, it is allowed.
//! 5. If there is any entry for the resource, whichever principal it names, the operation is denied. Otherwise
//!    `allow.everyone.if.no.acl.found` decides.

use std::{collections::BTreeSet, fmt, net::IpAddr, sync::Arc};

use super::{
    Acl, Operation, PatternType, Permission, ResourceType, WILDCARD,
    list::{AclMatch, Acls},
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
pub struct Client<'a> {
    pub principal: &'a Principal,
    /// Canonical: see [`IpAddr::to_canonical`].
    pub host: IpAddr,
}

/// The rule that has decided. It is shown in the words of Apache Kafka's log.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rule<'a> {
    SuperUser,
    Matching(&'a Acl),
    DefaultAllow,
    DefaultDeny,
}

impl Rule<'_> {
    pub fn allows(self) -> bool {
        match self {
            Rule::SuperUser | Rule::DefaultAllow => true,
            Rule::Matching(acl) => acl.permission == Permission::ALLOW,
            Rule::DefaultDeny => false,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rule::SuperUser => f.write_str("SuperUser"),
            Rule::Matching(acl) => write!(f, "MatchingAcl(acl={acl})"),
            Rule::DefaultAllow => f.write_str("DefaultAllow"),
            Rule::DefaultDeny => f.write_str("DefaultDeny"),
        }
    }
}

impl Authorizer {
    /// Reads `super.users`: principals with semicolons between them. `Err` is what is none.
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

    /// May the client do this to the resource? Takes time in proportion to the length of the name, and to what is
    /// said of the client for this resource, however many entries there are.
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        client: Client<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Rule<'a> {
        if self.is_super_user(client.principal) {
            return Rule::SuperUser;
        }
        let fits = |acl: &Acl| {
            (acl.operation == Operation::ALL
                || acl.operation == operation
                || acl.permission == Permission::ALLOW && implies(acl.operation, operation))
                && acl.hosts.contain(client.host)
        };
        match acls.find(client.principal.as_str(), resource_type, name, fits) {
            AclMatch::Acl(acl) => Rule::Matching(acl),
            AclMatch::OnlyOthers => Rule::DefaultDeny,
            AclMatch::Nothing if self.allow_if_no_acl => Rule::DefaultAllow,
            AclMatch::Nothing => Rule::DefaultDeny,
        }
    }

    /// May the client do this to any resource of the type, whichever it is? `entries` are those that are [of the client's
    /// principal](Acls::of_principal), or all.
    ///
    /// Apache Kafka first checks whether the client may read a resource that is called `hardcode`. Only the operation
    /// itself and `ALL` count, and ranges of hosts do, which 4.4.0 forgets here (KAFKA-20816).
    pub fn allows_any<'a>(
        &self,
        acls: &Acls,
        entries: impl IntoIterator<Item = &'a Arc<Acl>>,
        client: Client<'_>,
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

/// Does a right of the first kind come with one of the second?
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

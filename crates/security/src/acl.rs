//! Access control lists, evaluated as by Apache Kafka's `StandardAuthorizer`.
//!
//! - [`Acl`]: one entry. Its codes are those of Kafka's protocol and of its metadata log.
//! - [`AclIndex`](list::AclIndex): all entries of a cluster, indexed for lookups.
//! - [`Authorizer`](authorizer::Authorizer): the rules.
//! - [`AclFilter`](filter::AclFilter): selects the entries that a request lists or deletes.

pub mod access;
pub mod authorizer;
pub mod filter;
mod host;
pub mod list;

use std::{fmt, sync::Arc};

use self::host::HostPattern;

/// A name that stands for all names, hosts, or users.
pub const WILDCARD: &str = "*";

/// The principal of entries that apply to all clients, including anonymous ones.
pub(crate) const WILDCARD_PRINCIPAL: &str = "User:*";

/// The only name of the resource type [`ResourceType::CLUSTER`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

macro_rules! codes {
    ($(#[$about:meta])* $type:ident { $($constant:ident = $code:literal $shown:literal,)+ }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(pub i8);

        impl $type {
            $(pub const $constant: Self = Self($code);)+

            /// Kafka's constants, with their names.
            pub const ALL_NAMES: &[(Self, &str)] = &[$((Self::$constant, stringify!($constant)),)+];

            /// Returns Kafka's name for the code, or `UNKNOWN` if it has none.
            pub fn name(self) -> &'static str {
                let mut names = Self::ALL_NAMES.iter();
                names.find(|(one, _)| *one == self).map_or("UNKNOWN", |(_, name)| name)
            }

            /// Returns the name in camel case, such as `TransactionalId`.
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$constant => $shown,)+
                    _ => "Unknown",
                }
            }

            /// Parses either form of the name, ignoring case.
            pub fn parse(text: &str) -> Option<Self> {
                let same = |name: &str| name.eq_ignore_ascii_case(text);
                let mut names = Self::ALL_NAMES.iter();
                let found = names.find(|(one, name)| same(name) || same(one.word()));
                found.map(|(one, _)| *one)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

codes! {
    /// The type of the resource that an entry is about.
    ResourceType {
        ANY = 1 "Any",
        TOPIC = 2 "Topic",
        GROUP = 3 "Group",
        CLUSTER = 4 "Cluster",
        TRANSACTIONAL_ID = 5 "TransactionalId",
        DELEGATION_TOKEN = 6 "DelegationToken",
        USER = 7 "User",
    }
}

codes! {
    /// How an entry's name is matched with the names of resources. `ANY` and `MATCH` are for filters only.
    PatternType {
        ANY = 1 "Any",
        MATCH = 2 "Match",
        LITERAL = 3 "Literal",
        PREFIXED = 4 "Prefixed",
    }
}

codes! {
    /// The operation that a client wants to perform. `ANY` is for filters only.
    Operation {
        ANY = 1 "Any",
        ALL = 2 "All",
        READ = 3 "Read",
        WRITE = 4 "Write",
        CREATE = 5 "Create",
        DELETE = 6 "Delete",
        ALTER = 7 "Alter",
        DESCRIBE = 8 "Describe",
        CLUSTER_ACTION = 9 "ClusterAction",
        DESCRIBE_CONFIGS = 10 "DescribeConfigs",
        ALTER_CONFIGS = 11 "AlterConfigs",
        IDEMPOTENT_WRITE = 12 "IdempotentWrite",
        CREATE_TOKENS = 13 "CreateTokens",
        DESCRIBE_TOKENS = 14 "DescribeTokens",
        TWO_PHASE_COMMIT = 15 "TwoPhaseCommit",
    }
}

codes! {
    /// Whether an entry allows or denies its operation. `ANY` is for filters only.
    Permission {
        ANY = 1 "Any",
        DENY = 2 "Deny",
        ALLOW = 3 "Allow",
    }
}

/// One ACL entry, which allows or denies a principal an operation on some resources.
///
/// Its text is that of Apache Kafka's log.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display(
    "StandardAcl(resourceType={resource_type}, resourceName={name}, patternType={pattern_type}, principal={principal}, host={}, \
     operation={operation}, permissionType={permission})",
    self.host()
)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: Arc<str>,
    /// A principal such as `User:alice`, or [`WILDCARD_PRINCIPAL`].
    pub principal: Arc<str>,
    hosts: HostPattern,
    pub operation: Operation,
    pub permission: Permission,
}

/// The fields of an entry, before they are validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFields<'a> {
    pub resource_type: i8,
    pub pattern_type: i8,
    pub name: &'a str,
    pub principal: &'a str,
    pub host: &'a str,
    pub operation: i8,
    pub permission: i8,
}

impl Acl {
    /// Builds an entry as the metadata log has it. An invalid entry is kept, and matches no client.
    pub fn new(parts: &AclFields<'_>) -> Self {
        Self {
            resource_type: ResourceType(parts.resource_type),
            pattern_type: PatternType(parts.pattern_type),
            name: parts.name.into(),
            principal: parts.principal.into(),
            hosts: HostPattern::new(parts.host),
            operation: Operation(parts.operation),
            permission: Permission(parts.permission),
        }
    }

    /// Returns the host as it was written.
    pub fn host(&self) -> &str {
        self.hosts.text()
    }

    /// Whether any address matches the entry's host.
    pub(crate) fn has_addresses(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Whether the entry names a range of addresses (KIP-1276).
    pub fn has_range(&self) -> bool {
        self.hosts.is_range()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_the_names_that_tools_use() {
        assert_eq!(Operation::CLUSTER_ACTION.name(), "CLUSTER_ACTION");
        for text in ["ClusterAction", "CLUSTER_ACTION", "clusteraction"] {
            assert_eq!(Operation::parse(text), Some(Operation::CLUSTER_ACTION), "{text}");
        }
        assert_eq!(Operation::parse("Unknown"), None);
        assert_eq!(Operation(99).name(), "UNKNOWN");
        assert_eq!(ResourceType(5).word(), "TransactionalId");
    }
}

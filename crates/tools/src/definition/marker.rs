//! The cluster's record of what each owner of files has created (pure). Later releases must read these formats.
//!
//! A marker is a SCRAM user that no client has the password of. Every cluster can store those, also one without an authorizer, and also
//! Apache Kafka.
//!
//! Only an ACL's marker is an ACL. It is on a delegation token that cannot exist, because no real id has the form of an owner's name. A
//! marker on the real resource would close that resource under `allow.everyone.if.no.acl.found`.

use std::{collections::BTreeMap, fmt, str::FromStr};

use client::credentials::APPLY_MARKER_PREFIX;
use cluster::{ConfigResource, ResourceKind};
use regex::regex;
use security::{
    acl::{Operation, PatternType, Permission, ResourceType, WILDCARD},
    sasl::scram::ScramHash,
};
use serde_json::json;

use super::SettingsHolder;
use crate::acls::{AccessControlEntry, AclBinding, ResourcePattern};

/// The mechanism of a marker that is a user.
pub(super) const HASH: ScramHash = ScramHash::Sha256;

const ACCOUNTS_OWNER: &str = "sordini-accounts";
const PRINCIPAL_PREFIX: &str = "Owns:";

/// The name of one set of files. A run prunes only what has a marker with its own name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MarkerOwner(String);

/// A part of a cluster that has an owner. A topic and a subject include their settings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OwnedItem {
    Account(String),
    Acl(AclBinding),
    Topic(String),
    Setting(SettingsHolder, String),
    Subject(String),
}

pub(super) enum OwnershipMarker {
    User(String),
    Acl(AclBinding),
}

impl MarkerOwner {
    /// The owner of `sordini accounts`.
    pub(crate) fn of_accounts() -> Self {
        Self(ACCOUNTS_OWNER.to_owned())
    }

    /// The owner of `sordini apply` without `--owner`.
    pub(crate) fn of_apply() -> Self {
        Self(APPLY_MARKER_PREFIX.to_owned())
    }

    pub(super) fn marker(&self, item: &OwnedItem) -> OwnershipMarker {
        let owner = &self.0;
        OwnershipMarker::User(match item {
            OwnedItem::Acl(acl) => return OwnershipMarker::Acl(self.marker_of_acl(acl)),
            OwnedItem::Account(user) => format!("{owner}:{user}"),
            OwnedItem::Topic(name) => format!("{owner}/topic:{name}"),
            OwnedItem::Subject(name) => format!("{owner}/subject:{name}"),
            OwnedItem::Setting(SettingsHolder::Config(resource), key) => {
                format!("{owner}/setting:{}", json!([resource.kind.id(), resource.name, key]))
            }
            OwnedItem::Setting(SettingsHolder::Quota(entity), key) => {
                format!("{owner}/quota:{}", json!([entity, key]))
            }
        })
    }

    fn marker_of_acl(&self, AclBinding { resource, entry }: &AclBinding) -> AclBinding {
        let fields = json!([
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
                name: Some(self.0.clone()),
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

    fn read(name: &str) -> Option<Self> {
        let rest = name.strip_prefix(APPLY_MARKER_PREFIX);
        let is_of_apply = rest.is_some_and(|it| it.is_empty() || it.starts_with('.'));
        (is_of_apply || name == ACCOUNTS_OWNER).then(|| Self(name.to_owned()))
    }
}

/// Parses the value of `--owner`.
impl FromStr for MarkerOwner {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        if regex!(r"\A[A-Za-z0-9._-]{1,64}\z").is_match(name) {
            Ok(Self(format!("{APPLY_MARKER_PREFIX}.{name}")))
        } else {
            Err("an owner has 1 to 64 letters, digits, dots, dashes and underscores")
        }
    }
}

impl fmt::Display for OwnedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(user) => write!(f, "the account {user}"),
            Self::Acl(acl) => write!(f, "the ACL {acl}"),
            Self::Topic(name) => write!(f, "the topic {name}"),
            Self::Setting(holder, key) => write!(f, "{key} of {holder}"),
            Self::Subject(name) => write!(f, "the subject {name}"),
        }
    }
}

/// Whether a user's name has the form of a marker, including that of a later release.
pub(crate) fn is_reserved_user(name: &str) -> bool {
    split_user(name).is_some()
}

/// Returns what a user marks, or `None` if it is no marker that this release knows.
pub(super) fn read_user(marker: &str) -> Option<(MarkerOwner, OwnedItem)> {
    let (owner, kind, name) = split_user(marker)?;
    let item = match kind {
        "" => OwnedItem::Account(name.to_owned()),
        "topic" => OwnedItem::Topic(name.to_owned()),
        "subject" => OwnedItem::Subject(name.to_owned()),
        "setting" => {
            let (kind, name, key): (i8, String, String) = serde_json::from_str(name).ok()?;
            let resource = ConfigResource { kind: ResourceKind::from_id(kind)?, name };
            OwnedItem::Setting(SettingsHolder::Config(resource), key)
        }
        "quota" => {
            let (entity, key): (BTreeMap<String, Option<String>>, String) =
                serde_json::from_str(name).ok()?;
            OwnedItem::Setting(SettingsHolder::Quota(entity), key)
        }
        _ => return None,
    };
    Some((owner, item))
}

fn split_user(marker: &str) -> Option<(MarkerOwner, &str, &str)> {
    let (head, name) = marker.split_once(':')?;
    let (owner, kind) = head.split_once('/').unwrap_or((head, ""));
    Some((MarkerOwner::read(owner)?, kind, name))
}

/// Returns what an ACL marks, or `None` if it is no marker.
pub(crate) fn read_acl(marker: &AclBinding) -> Option<(MarkerOwner, OwnedItem)> {
    let owner = MarkerOwner::read(marker.resource.name.as_deref()?)?;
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
    (owner.marker_of_acl(&acl) == *marker).then_some((owner, OwnedItem::Acl(acl)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_names_of_markers_keep_their_meaning() {
        let group = ConfigResource { kind: ResourceKind::Group, name: "a:b".to_owned() };
        let entity = [("client-id".to_owned(), None), ("user".to_owned(), Some("u".to_owned()))];
        let setting = |holder| OwnedItem::Setting(holder, "k".to_owned());
        let team: MarkerOwner = "team".parse().expect("a name");
        for (owner, item, name) in [
            (
                MarkerOwner::of_accounts(),
                OwnedItem::Account("a/b:c".into()),
                "sordini-accounts:a/b:c",
            ),
            (MarkerOwner::of_apply(), OwnedItem::Topic("t".into()), "sordini-apply/topic:t"),
            (team.clone(), OwnedItem::Subject(":.c:s".into()), "sordini-apply.team/subject::.c:s"),
            (
                team.clone(),
                setting(SettingsHolder::Config(group)),
                r#"sordini-apply.team/setting:[32,"a:b","k"]"#,
            ),
            (
                team,
                setting(SettingsHolder::Quota(entity.into())),
                r#"sordini-apply.team/quota:[{"client-id":null,"user":"u"},"k"]"#,
            ),
        ] {
            assert!(
                matches!(owner.marker(&item), OwnershipMarker::User(it) if it == name),
                "{name}"
            );
            assert_eq!(read_user(name), Some((owner, item)));
        }
        assert!(!is_reserved_user("sordini-applyer:a"));
    }
}

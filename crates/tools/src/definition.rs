//! A cluster's definition: the topics, accounts, ACLs, settings, quotas and schemas that it should have (pure).
//!
//! `sordini export`, `sordini apply` and `sordini accounts` are built from these parts, none of which knows the command line:
//!
//! ```text
//! files ----------> ClusterDefinition --+
//!                                       +--> plan::make --> ClusterPlan --> preflight::check --> execute::step
//! read::for_plan -> ClusterSnapshot ----+
//!
//! read::for_export -> ClusterDefinition --> print::yaml
//! ```
//!
//! A plan removes only what has a [`marker`].

pub(crate) mod execute;
pub(crate) mod files;
pub(crate) mod marker;
pub(crate) mod password;
pub(crate) mod plan;
pub(crate) mod preflight;
pub(crate) mod print;
pub(crate) mod read;
pub(crate) mod step;

mod registry_copy;
mod snapshot;
mod yaml;

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    sync::Arc,
};

use client::{Client, registry::RegistryClient};
use cluster::{ConfigResource, ResourceKind};
use security::sasl::{
    Secret,
    scram::{ScramCredential, ScramHash},
};
use serde_json::{Map, Value};

use crate::{acls::AclBinding, joined};

/// The name under which [`ClusterDefinition::subjects`] has the settings of the whole registry.
const WHOLE_REGISTRY: &str = "";

#[derive(Debug, Default, Clone)]
pub(crate) struct ClusterDefinition {
    pub(crate) topics: BTreeMap<String, TopicDefinition>,
    pub(crate) accounts: BTreeMap<String, AccountDefinition>,
    pub(crate) acls: BTreeMap<AclBinding, AclDefinition>,
    /// The settings of groups and brokers, and the quotas.
    pub(crate) settings: BTreeMap<SettingsHolder, SettingDefinitions>,
    pub(crate) subjects: BTreeMap<String, SubjectDefinition>,
}

/// A topic. Without a count it gets the cluster's default, and keeps the count that it has.
#[derive(Debug, Default, Clone)]
pub(crate) struct TopicDefinition {
    pub(crate) partitions: Option<i32>,
    pub(crate) factor: Option<i16>,
    pub(crate) settings: SettingDefinitions,
    pub(crate) line: FileLine,
}

#[derive(Debug, Clone)]
pub(crate) struct AccountDefinition {
    /// An account without a secret must exist, and keeps its password.
    pub(crate) secret: Option<AccountSecret>,
    pub(crate) line: FileLine,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AccountSecret {
    /// A password for all mechanisms.
    Password(Secret),
    /// The stored credentials of another cluster.
    Credentials(BTreeMap<ScramHash, ScramCredential>),
}

#[derive(Debug, Default, Clone)]
pub(crate) struct AclDefinition {
    /// Whether the ACL is added even if it looks like a mistake. An export needs this, because a broker stores any ACL.
    pub(crate) is_unchecked: bool,
    pub(crate) line: FileLine,
}

/// Anything of a cluster that has settings, each of which is changed by itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SettingsHolder {
    Config(ConfigResource),
    /// The name of each entity type. `None` stands for the default entity.
    Quota(BTreeMap<String, Option<String>>),
}

pub(crate) type SettingDefinitions = BTreeMap<String, SettingDefinition>;

#[derive(Debug, Clone)]
pub(crate) struct SettingDefinition {
    /// The value as a broker takes it, which is without a unit.
    pub(crate) text: String,
    pub(crate) line: FileLine,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct SubjectDefinition {
    /// The fields of the subject's config, under the names that a PUT gives them.
    pub(crate) settings: BTreeMap<String, Value>,
    pub(crate) versions: Vec<VersionDefinition>,
    pub(crate) line: FileLine,
}

#[derive(Debug, Clone)]
pub(crate) struct VersionDefinition {
    /// The version's number and the schema's id. Without them the registry chooses both.
    pub(crate) numbers: Option<VersionNumbers>,
    pub(crate) is_deleted: bool,
    /// The fields of a registration that make up the schema.
    pub(crate) content: Map<String, Value>,
    pub(crate) line: FileLine,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VersionNumbers {
    pub(crate) version: i32,
    pub(crate) id: i32,
}

/// The place where a file defines something. The default is that of a definition which was read from a cluster.
#[derive(Debug, Default, Clone, derive_more::Display)]
#[display("{file}:{number}")]
pub(crate) struct FileLine {
    pub(crate) file: Arc<str>,
    pub(crate) number: usize,
}

/// The connections to one cluster.
pub(crate) struct ClusterClients {
    pub(crate) brokers: Client,
    /// The schema registry, if the user has named it.
    pub(crate) registry: Option<RegistryClient>,
}

impl ClusterDefinition {
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
            && self.accounts.is_empty()
            && self.acls.is_empty()
            && self.settings.is_empty()
            && self.subjects.is_empty()
    }
}

impl SettingsHolder {
    /// Returns the kind of the resource, or `None` for a quota.
    fn kind(&self) -> Option<ResourceKind> {
        match self {
            Self::Config(resource) => Some(resource.kind),
            Self::Quota(_) => None,
        }
    }

    /// Returns the id of the broker that must get the requests for these settings, or `None` if any broker serves them.
    fn broker(&self) -> Option<i32> {
        match self {
            Self::Config(it) if it.kind == ResourceKind::Broker => it.name.parse().ok(),
            _ => None,
        }
    }
}

impl Display for SettingsHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(ConfigResource { kind, name }) => match kind {
                ResourceKind::Topic => write!(f, "topic {name}"),
                ResourceKind::Broker if name.is_empty() => f.write_str("all brokers"),
                ResourceKind::Broker => write!(f, "broker {name}"),
                ResourceKind::Group => write!(f, "group {name}"),
                ResourceKind::ClientMetrics => write!(f, "subscription {name}"),
            },
            Self::Quota(entity) => {
                let parts = entity.iter().rev().map(|(kind, name)| match name {
                    Some(name) => format!("{kind} {name}"),
                    None => format!("the default {kind}"),
                });
                f.write_str(&joined(parts, " with "))
            }
        }
    }
}

impl FileLine {
    /// Returns an error message that begins with this place.
    pub(crate) fn error(&self, why: impl Display) -> String {
        format!("{self}: {why}")
    }
}

/// Whether a reassignment sets this key for its duration. Such a key is neither exported nor pruned.
fn is_throttle(key: &str) -> bool {
    let key = key.strip_prefix("leader.").or(key.strip_prefix("follower."));
    key.is_some_and(|it| it.starts_with("replication.throttled."))
}

/// Returns the question for the one of `names` that `word` most likely means. It is empty if none is similar.
fn suggestion(word: &str, names: &[&str]) -> String {
    let word = word.to_lowercase();
    let scores = names.iter().map(|name| (strsim::jaro(&word, &name.to_lowercase()), name));
    match scores.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((score, name)) if 0.75 < score => format!(" Did you mean {name}?"),
        _ => String::new(),
    }
}

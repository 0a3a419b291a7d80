//! The parts of a running cluster that a plan compares with a definition (pure).

use std::collections::{BTreeMap, BTreeSet};

use security::sasl::scram::ScramHash;

use super::{SettingsHolder, SubjectDefinition, marker::OwnedItem};
use crate::acls::AclBinding;

/// The values that are set on a holder itself. A broker hides the value of a sensitive key.
pub(super) type FoundSettings = BTreeMap<String, Option<String>>;

#[derive(Debug, Default)]
pub(crate) struct ClusterSnapshot {
    /// The ids of the brokers that run.
    pub(super) brokers: BTreeSet<i32>,
    pub(super) topics: BTreeMap<String, FoundTopic>,
    pub(super) users: BTreeMap<String, BTreeMap<ScramHash, PasswordMatch>>,
    /// Those accounts with a secret in the definition that the nodes use for each other.
    pub(super) accounts_of_nodes: BTreeSet<String>,
    /// The ACLs, or `None` if the cluster has no authorizer.
    pub(super) acls: Option<BTreeSet<AclBinding>>,
    pub(super) settings: BTreeMap<SettingsHolder, FoundSettings>,
    /// The registry, or `None` if it was not read.
    pub(super) registry: Option<RegistrySnapshot>,
    /// The items that have a marker of this run's owner.
    pub(super) owned: BTreeSet<OwnedItem>,
    /// The items that have a marker of another owner.
    pub(super) owned_by_others: BTreeSet<OwnedItem>,
}

#[derive(Debug, Default)]
pub(super) struct FoundTopic {
    pub(super) partitions: i32,
    /// The replication factors that its partitions have when all moves have ended.
    pub(super) factors: BTreeSet<i16>,
    pub(super) settings: FoundSettings,
    /// The value that holds for each of [`RETENTION_KEYS`].
    pub(super) retention: BTreeMap<&'static str, String>,
}

/// The keys of a topic that decide which records it keeps, each with the brokers' key that supplies its default.
pub(super) const RETENTION_KEYS: [(&str, &str); 4] = [
    ("retention.ms", "log.retention.ms"),
    ("retention.bytes", "log.retention.bytes"),
    ("cleanup.policy", "log.cleanup.policy"),
    ("remote.storage.enable", ""),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PasswordMatch {
    AsInFile,
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct RegistrySnapshot {
    /// All subjects with their versions. Only those of the definition and its markers have their settings.
    pub(super) subjects: BTreeMap<String, SubjectDefinition>,
    /// The modes that are set on a subject or a context itself.
    pub(super) modes: BTreeMap<String, String>,
}

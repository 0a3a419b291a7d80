//! The state of a broker that the cluster's metadata does not have: its disks, and the causes of its alerts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most partitions that an [`AffectedPartitions`] names.
const NAMED_MAX: usize = 3;

/// The [`NodeStatus::version`] of a broker that runs Apache Kafka. Its status has only its directories.
pub const APACHE_KAFKA: &str = "Apache Kafka";

/// Requests a broker's [`NodeStatus`]. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StatusQuery;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    pub version: String,
    pub directories: Vec<DirectoryReport>,
    /// Each TLS listener, and when its certificate expires, in milliseconds since the epoch.
    pub certificates: Vec<(String, i64)>,
    /// The time at which each fenced broker was fenced, in milliseconds since the epoch. Fencings before this broker's start are missing.
    pub fenced_at: BTreeMap<i32, i64>,
    /// No controller has responded to a heartbeat for a whole session.
    pub is_cut_off: bool,
    /// The number of replicas whose log is missing or cannot be used.
    pub offline_replicas: usize,
    pub failed_fetchers: AffectedPartitions,
    pub uncleanable: AffectedPartitions,
    /// The partitions with a transaction that has outlived `transaction.max.timeout.ms`.
    pub late_transactions: AffectedPartitions,
    /// The partitions with a segment that has long waited for its copy to remote storage.
    pub late_copies: AffectedPartitions,
    /// The milliseconds since the schema registry last had all records of its topic, or `None` if it has never read them.
    pub registry_age_ms: Option<i64>,
    /// The registry is served here and has a topic, which it has not read yet.
    pub is_registry_unread: bool,
    /// The users and the SCRAM mechanisms with which the node authenticates at other nodes.
    pub scram_accounts: Vec<(String, String)>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DirectoryReport {
    pub path: String,
    /// The space of the directory's file system, or `None` if the directory has failed.
    pub space: Option<ReportedSpace>,
    /// The size of the replicas in the directory.
    pub log_bytes: u64,
    pub is_cordoned: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ReportedSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// The partitions that have one problem.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AffectedPartitions {
    pub count: usize,
    /// The first few of the partitions that the user may see.
    pub named: Vec<(String, i32)>,
}

/// Requests the paths of the log directories that refuse producers for lack of space. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FullDirectoriesQuery;

/// Requests the paths of the broker's directories that hang. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HungDirectoriesQuery;

/// Requests a sentence for each advertised address that does not lead to the broker. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AddressWarningsQuery;

/// Requests the scrub of each of the broker's directories. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ScrubsQuery;

/// Requests the broker's values of the settings that all brokers should agree on. It needs DESCRIBE_CONFIGS on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SharedSettingsQuery;

impl AffectedPartitions {
    /// Counts a partition. `is_visible` tells whether the user may see a topic.
    pub fn add(&mut self, topic: &str, index: i32, is_visible: impl FnOnce(&str) -> bool) {
        self.count += 1;
        if self.named.len() < NAMED_MAX && is_visible(topic) {
            self.named.push((topic.to_owned(), index));
        }
    }
}

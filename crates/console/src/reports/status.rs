//! The state of a broker that the cluster's metadata does not have: its disks, and the causes of its alerts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Query;

/// So many partitions of an [`AffectedPartitions`] are named.
const NAMED_MAX: usize = 3;

/// The [`NodeStatus::version`] of a broker that runs Apache Kafka. Its status has only its directories.
pub const APACHE_KAFKA: &str = "Apache Kafka";

/// Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Status;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    pub version: String,
    pub directories: Vec<Directory>,
    /// Each TLS listener, and when its certificate expires, in milliseconds since the epoch.
    pub certificates: Vec<(String, i64)>,
    /// When brokers were fenced that still are, in milliseconds since the epoch. It lacks fencings before this broker's start.
    pub fenced_at: BTreeMap<i32, i64>,
    /// No controller has responded to a heartbeat for a whole session.
    pub is_cut_off: bool,
    /// Replicas whose log is missing or cannot be used.
    pub offline_replicas: usize,
    pub failed_fetchers: AffectedPartitions,
    pub uncleanable: AffectedPartitions,
    /// With a transaction that has outlived `transaction.max.timeout.ms`.
    pub late_transactions: AffectedPartitions,
    /// With a segment that has long waited for its copy to remote storage.
    pub late_copies: AffectedPartitions,
    /// The milliseconds since the schema registry last had all records of its topic. `None` if it has never read them.
    pub registry_age_ms: Option<i64>,
    /// The registry is served here and has a topic, which it has not read yet.
    pub is_registry_unread: bool,
}

/// A log directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Directory {
    pub path: String,
    /// `None` if the directory has failed.
    pub space: Option<Space>,
    /// The size of its replicas.
    pub log_bytes: u64,
    pub is_cordoned: bool,
}

/// The space of a file system.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Space {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// The partitions that have one problem.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AffectedPartitions {
    pub count: usize,
    /// The first few of those that the user may see.
    pub named: Vec<(String, i32)>,
}

/// The paths of the log directories that refuse producers for lack of space. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FullDirectories;

impl Query for FullDirectories {
    const NAME: &'static str = "full-directories";
    type Report = Vec<String>;
}

/// The paths of the broker's directories that hang. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HungDirectories;

impl Query for HungDirectories {
    const NAME: &'static str = "hung-directories";
    type Report = Vec<String>;
}

/// A sentence for each advertised address that does not lead to the broker. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AddressWarnings;

impl Query for AddressWarnings {
    const NAME: &'static str = "address-warnings";
    type Report = Vec<String>;
}

/// The scrub of each of the broker's directories. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scrubs;

impl Query for Scrubs {
    const NAME: &'static str = "scrubs";
    type Report = Vec<client::scrub::Status>;
}

impl Query for Status {
    const NAME: &'static str = "status";
    type Report = NodeStatus;
}

impl AffectedPartitions {
    /// Counts a partition. `is_visible` tells whether the user may see a topic.
    pub fn add(&mut self, topic: &str, index: i32, is_visible: impl FnOnce(&str) -> bool) {
        self.count += 1;
        if self.named.len() < NAMED_MAX && is_visible(topic) {
            self.named.push((topic.to_owned(), index));
        }
    }
}

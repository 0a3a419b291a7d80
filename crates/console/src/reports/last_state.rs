//! The last state of brokers that have stopped. Each broker gives its state to two others, every 10 s and when it fails.

use serde::{Deserialize, Serialize};

use super::{events::Event, history::MetricLines, status::DirectoryReport};

/// Requests the states that a broker keeps of processes that are fenced, have failed or were restarted. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LastStatesQuery;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LastState {
    pub node: i32,
    /// The broker epoch, which tells the node's processes apart.
    pub epoch: i64,
    /// The time of the state, in milliseconds since the epoch.
    pub at_ms: i64,
    /// The reason why the process exits, as a clause.
    pub failure: Option<String>,
    /// The log directories, without the sizes of their logs.
    pub directories: Vec<DirectoryReport>,
    pub full_directories: Vec<String>,
    pub hung_directories: Vec<String>,
    /// The latest events, newest first.
    pub events: Vec<Event>,
    /// The node's metrics.
    pub lines: MetricLines,
}

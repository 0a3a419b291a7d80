//! The last state of brokers that have stopped. Each broker gives its state to two others, every 10 s and when it fails.

use serde::{Deserialize, Serialize};

use super::{Query, events::Event, history::Lines, status::Directory};

/// The states that a broker keeps of processes that are fenced, have failed or were restarted. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LastStates;

impl Query for LastStates {
    const NAME: &'static str = "last-states";
    type Report = Vec<LastState>;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LastState {
    pub node: i32,
    /// The broker epoch, which tells the node's processes apart.
    pub epoch: i64,
    /// In milliseconds since the epoch.
    pub at_ms: i64,
    /// Why the process exits, as a clause.
    pub failure: Option<String>,
    /// Without the sizes of their logs.
    pub directories: Vec<Directory>,
    pub full_directories: Vec<String>,
    pub hung_directories: Vec<String>,
    /// The latest, newest first.
    pub events: Vec<Event>,
    /// The lines of the node.
    pub lines: Lines,
}

//! A mirror as its operator sees it. Of the connection it has only the addresses.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSummary {
    pub name: String,
    pub bootstrap_servers: String,
    pub mirroring_topic_count: usize,
    pub stopped_topic_count: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorDescription {
    pub name: String,
    pub bootstrap_servers: String,
    /// Oldest first. The last one that matches a topic decides whether it is copied.
    pub patterns: Vec<PatternDescription>,
    /// The copy has all records and group offsets that the source had at this time (ms since the epoch).
    pub recovery_point_ms: Option<i64>,
    /// What holds the recovery point back, as a sentence.
    pub obstacle: Option<String>,
    /// By topic and index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternDescription {
    /// It is that of a start, and not that of a stop.
    pub is_start: bool,
    pub topics: String,
    pub exclude: Option<String>,
}

/// An offset is `None` while the leader that knows it does not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDescription {
    pub topic: String,
    pub index: i32,
    pub state: PartitionState,
    pub mark: Option<PartitionMark>,
    pub source_end_offset: Option<i64>,
    /// Where the copied records end.
    pub end_offset: Option<i64>,
    pub lag: Option<i64>,
    /// The offsets that the source had deleted before this leader could copy them.
    pub missed_offsets: Option<u64>,
    /// Why it is not being copied, or does not take writes yet.
    pub error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionState {
    Mirroring,
    /// The topic is stopped, but no leader has confirmed that the log is sealed.
    Stopping,
    Stopped,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionMark {
    /// The copy may lack tombstones and transaction markers.
    Incomplete,
    /// The copy and the source have diverged.
    Failed,
}

impl MirrorDescription {
    pub fn count(&self, state: PartitionState) -> usize {
        self.partitions.iter().filter(|it| it.state == state).count()
    }
}

impl PartitionState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "MIRRORING",
            Self::Stopping => "STOPPING",
            Self::Stopped => "STOPPED",
        }
    }
}

impl PartitionMark {
    pub fn name(self) -> &'static str {
        match self {
            Self::Incomplete => "INCOMPLETE",
            Self::Failed => "FAILED",
        }
    }

    /// A sentence for the operator.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Incomplete => {
                "An INCOMPLETE copy was so far behind a compacted source that it may lack tombstones and transaction markers."
            }
            Self::Failed => {
                "A FAILED copy keeps its records, and gets no further ones from the source."
            }
        }
    }
}

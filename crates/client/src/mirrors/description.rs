//! A mirror as its operator sees it. The description has the source's addresses, and no other setting of the connection.

use serde::{Deserialize, Serialize};

/// A mirror is stalled if its recovery point is older than this. The alert `MirrorFallsBehind` has the same limit.
const AGE_MAX_MS: i64 = 300_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSummary {
    pub name: String,
    pub bootstrap_servers: String,
    pub mirroring_topic_count: usize,
    pub stopped_topic_count: usize,
    /// The age of the recovery point, or the time since the start if there is none yet. It is `None` if no topic is being copied.
    #[serde(default)]
    pub age_ms: Option<i64>,
    /// A sentence that says why the recovery point does not advance.
    #[serde(default)]
    pub obstacle: Option<String>,
    /// The partitions that are being copied, and have the mark [`PartitionMark::Incomplete`].
    #[serde(default)]
    pub incomplete_partition_count: usize,
}

/// The state of a mirror as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorHealth {
    /// The mirror copies no topic.
    Idle,
    Mirroring,
    /// The recovery point does not advance, but it is still recent.
    Delayed,
    Stalled,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorDescription {
    pub name: String,
    pub bootstrap_servers: String,
    /// The patterns, oldest first. The last one that matches a topic decides whether it is copied.
    pub patterns: Vec<PatternDescription>,
    /// The copy has all records and group offsets that the source had at this time (ms since the epoch).
    pub recovery_point_ms: Option<i64>,
    /// A sentence that says why the recovery point does not advance.
    pub obstacle: Option<String>,
    /// Sentences about the topics and groups that the recovery point does not cover.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The partitions, sorted by topic and index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternDescription {
    /// Whether the pattern comes from a start. Otherwise it comes from a stop.
    pub is_start: bool,
    pub topics: String,
    pub exclude: Option<String>,
}

/// One partition of a mirror. An offset is `None` while the leader that knows it does not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDescription {
    pub topic: String,
    pub index: i32,
    pub state: PartitionState,
    pub mark: Option<PartitionMark>,
    pub source_end_offset: Option<i64>,
    /// The offset at which the copied records end.
    pub end_offset: Option<i64>,
    pub lag: Option<i64>,
    /// The offsets that the source had deleted before this leader could copy them.
    pub missed_offsets: Option<u64>,
    /// The reason why the partition is not being copied, or does not take writes yet.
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

impl MirrorSummary {
    pub fn health(&self) -> MirrorHealth {
        match self.age_ms {
            Some(AGE_MAX_MS..) => MirrorHealth::Stalled,
            _ if self.mirroring_topic_count == 0 => MirrorHealth::Idle,
            _ if self.obstacle.is_some() => MirrorHealth::Delayed,
            _ => MirrorHealth::Mirroring,
        }
    }
}

impl MirrorHealth {
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "IDLE",
            Self::Mirroring => "MIRRORING",
            Self::Delayed => "DELAYED",
            Self::Stalled => "STALLED",
        }
    }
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

    /// Returns a sentence that explains the mark to the operator.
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

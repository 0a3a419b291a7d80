//! The topics on one broker: their traffic, their logs, and the reasons why logs do not shrink.
//!
//! Every query needs DESCRIBE on a topic. Sizes also need DESCRIBE on the cluster, as in DescribeLogDirs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    Query,
    history::{Line, Trend},
};

/// The sizes and rates of all topics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Topics;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// The bytes in each topic's replicas, if there are any.
    pub sizes: Vec<(String, u64)>,
    /// The rates of the busiest topics.
    pub rates: BTreeMap<String, Rates>,
    /// A topic without rates may have traffic too.
    pub has_more_rates: bool,
}

/// Per second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Rates {
    /// The incoming bytes of the last minutes.
    pub bytes_in: Line,
    pub bytes_out: f32,
    pub records_in: f32,
}

/// The replicas of one topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Logs {
    pub topic: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLogs {
    /// The size of all replicas on the broker.
    pub size_bytes: Option<u64>,
    pub led: Vec<Log>,
}

/// A partition, as its leader has it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Log {
    pub index: i32,
    pub start_offset: i64,
    pub high_watermark: i64,
    /// On the disk.
    pub size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiered: Option<TieringStatus>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TieringStatus {
    pub local_start_offset: i64,
    /// Both are of the leader's last round, and `None` before its first.
    pub remote_bytes: Option<u64>,
    pub copy_lag_bytes: Option<u64>,
}

/// The topics that grow fastest and the largest ones, or one topic. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DiskUsage {
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicUsage {
    pub name: String,
    pub size_bytes: u64,
    /// In bytes. `None` for a topic without a history.
    pub growth: Option<Trend>,
    /// At most one of each kind, from the largest replicas. They need DESCRIBE_CONFIGS on the topic.
    pub obstacles: Vec<Obstacle>,
}

/// Why retention or compaction does not free a partition's disk space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    pub partition: i32,
    pub cause: Cause,
}

/// Times are in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    UnlimitedRetention,
    /// The log is one segment, which stays open longer than the topic's policy would keep its records.
    ActiveSegment {
        segment_bytes: u32,
    },
    /// The largest timestamp in the oldest segment.
    FutureTimestamp {
        timestamp: i64,
    },
    Uncleanable,
    CleanerStopped,
    /// It keeps a closed segment from compaction, or from its copy to remote storage.
    OpenTransaction {
        first_offset: i64,
    },
    LateCopies {
        bytes: u64,
        since: i64,
    },
}

/// A broker's facts for the verdicts on all topics, or on one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Check {
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicCheckReport {
    /// Only those with something to report.
    pub topics: Vec<TopicCheck>,
    /// The broker has run out of time.
    pub is_partial: bool,
}

/// A topic with fewer partitions is never called skewed.
pub const SKEWED_PARTITIONS_MIN: usize = 3;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicCheck {
    pub name: String,
    /// These two are as in [`TopicUsage`], and need the same permissions.
    pub size_bytes: u64,
    pub obstacles: Vec<Obstacle>,
    pub expired: Option<ExpiredBatch>,
    /// The retained offsets of the partitions that the broker leads.
    pub offset_count: i64,
    /// The largest number of them in one partition, and its index.
    pub largest: (i64, i32),
}

/// A batch that was older than `retention.ms` when it arrived. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ExpiredBatch {
    pub partition: i32,
    /// The largest of its records.
    pub timestamp: i64,
    pub arrived_ms: i64,
}

/// A partition's segments in remote storage, by its leader. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteSegments {
    pub topic: String,
    pub partition: i32,
    /// The report begins with the segment that holds this offset, and has at most [`SEGMENTS_MAX`].
    pub offset: i64,
}

pub const SEGMENTS_MAX: usize = 1000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteSegment {
    pub start_offset: i64,
    /// Its last offset.
    pub end_offset: i64,
    pub size_bytes: u64,
    pub max_timestamp_ms: i64,
    /// `copying`, `copied` or `deleting`.
    pub state: String,
}

impl Query for Topics {
    const NAME: &'static str = "topics";
    type Report = Load;
}

impl Query for Logs {
    const NAME: &'static str = "logs";
    type Report = TopicLogs;
}

impl Query for DiskUsage {
    const NAME: &'static str = "disk-usage";
    type Report = Vec<TopicUsage>;
}

impl Query for Check {
    const NAME: &'static str = "check-topics";
    type Report = TopicCheckReport;
}

impl Query for RemoteSegments {
    const NAME: &'static str = "remote-segments";
    type Report = Vec<RemoteSegment>;
}

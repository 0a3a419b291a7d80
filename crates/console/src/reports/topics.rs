//! The topics on one broker: their traffic, their logs, and the reasons why logs do not shrink.
//!
//! Every query needs DESCRIBE on a topic. Sizes also need DESCRIBE on the cluster, as in DescribeLogDirs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::{MetricLine, Trend};

/// Requests the sizes and rates of all topics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicLoadQuery;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLoadReport {
    /// The bytes in each topic's replicas, if there are any.
    pub sizes: Vec<(String, u64)>,
    /// The rates of the busiest topics.
    pub rates: BTreeMap<String, TopicRates>,
    /// A topic without rates may have traffic too.
    pub has_more_rates: bool,
}

/// A topic's traffic on one broker, per second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TopicRates {
    /// The incoming bytes of the last minutes.
    pub bytes_in: MetricLine,
    pub bytes_out: f32,
    pub records_in: f32,
}

/// Requests the replicas of one topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicLogsQuery {
    pub topic: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLogs {
    /// The size of all replicas on the broker.
    pub size_bytes: Option<u64>,
    pub led: Vec<LeaderLog>,
}

/// A partition, as its leader has it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderLog {
    pub index: i32,
    pub start_offset: i64,
    pub high_watermark: i64,
    /// The size of the log on the disk.
    pub size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiered: Option<TieringStatus>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TieringStatus {
    pub local_start_offset: i64,
    /// The bytes in remote storage. This and `copy_lag_bytes` are of the leader's last round, and `None` before its first.
    pub remote_bytes: Option<u64>,
    pub copy_lag_bytes: Option<u64>,
}

/// Requests the topics that grow fastest and the largest ones, or one topic. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DiskUsageQuery {
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicUsage {
    pub name: String,
    pub size_bytes: u64,
    /// The growth in bytes, or `None` for a topic without a history.
    pub growth: Option<Trend>,
    /// At most one obstacle of each kind, from the largest replicas. They need DESCRIBE_CONFIGS on the topic.
    pub obstacles: Vec<CleanupObstacle>,
}

/// A reason why retention or compaction does not free a partition's disk space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanupObstacle {
    pub partition: i32,
    pub cause: ObstacleCause,
}

/// The kind of a [`CleanupObstacle`]. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObstacleCause {
    UnlimitedRetention,
    /// The log is one segment, which stays open longer than the topic's policy would keep its records.
    ActiveSegment {
        segment_bytes: u32,
    },
    /// The largest timestamp in the oldest segment is in the future.
    FutureTimestamp {
        timestamp: i64,
    },
    Uncleanable,
    CleanerStopped,
    /// An open transaction keeps a closed segment from compaction, or from its copy to remote storage.
    OpenTransaction {
        first_offset: i64,
    },
    LateCopies {
        bytes: u64,
        since: i64,
    },
}

/// Requests a broker's facts for the verdicts on all topics, or on one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicCheckQuery {
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicCheckReport {
    /// The topics that have something to report.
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
    /// The size of the topic's replicas. This and `obstacles` are as in [`TopicUsage`], and need the same permissions.
    pub size_bytes: u64,
    pub obstacles: Vec<CleanupObstacle>,
    pub expired: Option<ExpiredBatch>,
    /// The retained offsets of the partitions that the broker leads.
    pub offset_count: i64,
    /// The largest number of retained offsets in one partition, and that partition's index.
    pub largest: (i64, i32),
}

/// A batch that was older than `retention.ms` when it arrived. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ExpiredBatch {
    pub partition: i32,
    /// The largest timestamp of the batch's records.
    pub timestamp: i64,
    pub arrived_ms: i64,
}

/// Requests a partition's segments in remote storage from its leader. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteSegmentsQuery {
    pub topic: String,
    pub partition: i32,
    /// The report begins with the segment that holds this offset, and has at most [`SEGMENTS_MAX`].
    pub offset: i64,
}

pub const SEGMENTS_MAX: usize = 1000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SegmentReport {
    pub start_offset: i64,
    /// The last offset in the segment.
    pub end_offset: i64,
    pub size_bytes: u64,
    pub max_timestamp_ms: i64,
    /// The segment's state: `copying`, `copied` or `deleting`.
    pub state: String,
}

//! Groups, their offsets and their lag. Every report has only the groups and the topics on which the user has DESCRIBE.
//!
//! Times are in milliseconds, since the epoch where they are points in time.

use serde::{Deserialize, Serialize};

use super::{
    events::{Event, EventKind},
    history::MetricLines,
};

/// A group's lag in records, in its [`MetricLines`].
pub const LAG: &str = "lag";
/// The records a second that a group commits, in its [`MetricLines`].
pub const CONSUMED: &str = "consumed";

/// The kind of a queue's group.
pub const SHARE: &str = "share";

/// The most partitions of one [`InspectQuery`].
pub const INSPECTED_MAX: usize = 10_000;

/// Requests the groups that a broker coordinates.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct GroupsQuery {
    /// Counts only the offsets in this topic. Groups without any are left out, except for queues.
    pub topic: Option<String>,
    pub only_queues: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct GroupList {
    pub groups: Vec<GroupSummary>,
    /// Some groups are missing, because a coordinator is loading or there are too many.
    pub is_partial: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct GroupSummary {
    pub id: String,
    /// The group's type: `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// The group's state, as ListGroups names it.
    pub state: String,
    pub member_count: usize,
    /// The topics with committed offsets, each with its lag in records.
    pub topics: Vec<(String, i64)>,
    /// The lag lacks a partition whose leader has not responded.
    pub is_partial: bool,
    pub rates: Option<GroupRates>,
    /// The number of partitions that have a lag.
    pub lagging_count: usize,
    /// Some of the partitions with a lag. Only the groups that are furthest behind have any listed.
    pub lagging: Vec<LogPosition>,
    /// The [`LastCommit::standing_ms`] of each of `lagging`. The list is empty before the first sample.
    pub standing_ms: Vec<i64>,
    /// The group's own pace, as in [`GroupDetail::usual_standing_ms`].
    pub usual_standing_ms: i64,
}

/// The records a second over about the last minute, in the partitions for which a group has offsets.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct GroupRates {
    pub produced: f64,
    pub consumed: f64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// Requests one group in full. Only its coordinator has it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupQuery {
    pub id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct GroupDetail {
    /// The group's type, as in [`GroupSummary::kind`].
    pub kind: String,
    pub state: String,
    pub members: Vec<ReportedMember>,
    pub commits: Vec<LastCommit>,
    pub rates: Option<GroupRates>,
    /// The longest recent [`LastCommit::standing_ms`] that a commit has ended: the group's own pace.
    pub usual_standing_ms: i64,
    pub lines: MetricLines,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReportedMember {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The member's partitions, by topic.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// A rebalance cannot end before this member rejoins, assigns or revokes.
    pub is_awaited: bool,
}

/// A partition's last commit. The two durations are measured between samples, and only while the group is stable.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LastCommit {
    pub position: LogPosition,
    pub time_ms: i64,
    /// The time for which the offset has not moved although it was below the end.
    pub standing_ms: i64,
    /// The time for which each sample has found the offset below the end of the sample before.
    pub trailing_ms: i64,
}

/// The most groups of one [`EvidenceQuery`].
pub const EXAMINED_MAX: usize = 1000;

/// Requests a coordinator's facts for the verdicts on these groups. The report lacks the last ones if they have too many partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EvidenceQuery {
    pub ids: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupEvidence {
    pub id: String,
    /// The group's details, without its metrics.
    pub detail: GroupDetail,
    /// The topics to which the members of a classic group subscribe. In other groups the broker assigns, and overlooks no topic.
    pub subscribed: Vec<String>,
    /// A member has a partition, possibly of a topic that the user may not see.
    pub has_assignment: bool,
    pub restarts: Vec<RepeatedStart>,
    pub skips: Vec<SkippedRange>,
    /// The group's rebalances, newest first. They need DESCRIBE on the cluster.
    pub rebalances: Vec<Rebalance>,
}

/// The last range of a partition that was deleted before the group read it, and that its offset has passed since.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SkippedRange {
    /// The first offset of the range.
    pub position: LogPosition,
    /// The offset after the range.
    pub end_offset: i64,
    pub time_ms: i64,
    /// The number of offsets in this range and in the partition's earlier skipped ranges.
    pub count: i64,
}

/// A rebalance, or several with the same cause.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Rebalance {
    pub time_ms: i64,
    /// The number of such rebalances since `first_ms`.
    pub count: u64,
    pub first_ms: i64,
    /// The member that caused the rebalance, or an empty text.
    pub member: String,
    /// The cause, as a text for people.
    pub cause: String,
    pub departure: Option<MemberExit>,
}

/// The way in which the member that caused a rebalance has left its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberExit {
    Left,
    TimedOut,
}

impl Rebalance {
    /// Returns the group's id and the rebalance of an event, without its departure, or `None` for another kind of event.
    pub fn of(event: Event) -> Option<(String, Self)> {
        let EventKind::Rebalance { group, member, cause } = event.kind else {
            return None;
        };
        let rebalance = Self {
            time_ms: event.last_ms,
            count: event.count,
            first_ms: event.first_ms,
            member,
            cause,
            departure: None,
        };
        Some((group, rebalance))
    }
}

/// This many starts at one offset may be a crash loop.
pub const RESTARTS_MIN: usize = 3;

/// An offset at which a group's consumers have started again and again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RepeatedStart {
    /// The place of the starts. Its offset is -1 if none was committed.
    pub position: LogPosition,
    pub count: u64,
    /// The time of the first of the last [`RESTARTS_MIN`] starts, and that of the last.
    pub since_ms: i64,
    pub last_ms: i64,
}

/// Requests what a consumer finds at these positions, in partitions that the broker leads. The report is in their order.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InspectQuery {
    pub positions: Vec<LogPosition>,
}

/// A partition's log, as a consumer at one position finds it.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct InspectedLog {
    pub start_offset: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
    pub next: NextRecord,
    /// The topic's `retention.ms`, or `None` if it has no such limit or the user lacks DESCRIBE_CONFIGS on it.
    pub retention_ms: Option<i64>,
    /// The topic's `retention.bytes` as a number of records of the present size, or `None` in the same cases.
    pub retention_records: Option<i64>,
}

/// The first record at or after a position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NextRecord {
    /// The timestamp is the largest of the record's batch.
    Record { offset: i64, timestamp: i64 },
    /// Only transaction markers and aborted records follow, or nothing.
    Nothing,
    /// The record is in remote storage, or could not be read in time.
    #[default]
    Unknown,
}

/// Requests the offsets that a broker's groups have in these partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReadersQuery {
    pub partitions: Vec<(String, i32)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PartitionReader {
    pub group: String,
    pub is_queue: bool,
    /// The committed offset, or a queue's start offset.
    pub position: LogPosition,
}

/// Requests a broker's part of the share groups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct QueuesQuery {
    /// Selects this group.
    pub id: Option<String>,
    /// Selects this topic.
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct QueueParts {
    /// The partitions whose share coordinator the broker is.
    pub partitions: Vec<QueuePartition>,
    /// A group, a topic, and the outcomes of its records, for the partitions that the broker leads.
    pub outcomes: Vec<(String, String, QueueOutcomes)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct QueuePartition {
    pub group: String,
    /// The queue's start offset. All records before it are finished.
    pub start: LogPosition,
    /// The records that are not finished, or `None` if the leader has not responded.
    pub length: Option<i64>,
}

/// The numbers of a queue's records by outcome. All but `locked` count from the broker's start, or from the end of an idle hour.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct QueueOutcomes {
    pub locked: i64,
    pub accepted: i64,
    pub released: i64,
    pub rejected: i64,
    pub redelivered: i64,
    /// The records that came back after their last allowed delivery.
    pub exhausted: i64,
    pub dead_letters: i64,
    /// The records that the dead letter topic should have, and never will.
    pub lost_letters: i64,
}

impl QueueOutcomes {
    pub fn add(&mut self, other: &Self) {
        self.locked += other.locked;
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.redelivered += other.redelivered;
        self.exhausted += other.exhausted;
        self.dead_letters += other.dead_letters;
        self.lost_letters += other.lost_letters;
    }
}

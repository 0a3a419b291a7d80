//! Groups, their offsets and their lag. Every report has only the groups and the topics on which the user has DESCRIBE.
//!
//! Times are in milliseconds, since the epoch where they are points in time.

use serde::{Deserialize, Serialize};

use super::{
    Query,
    events::{Event, Kind},
    history::Lines,
};

/// A group's lag in records, in its [`Lines`].
pub const LAG: &str = "lag";
/// The records a second that a group commits, in its [`Lines`].
pub const CONSUMED: &str = "consumed";

/// The kind of a queue's group.
pub const SHARE: &str = "share";

/// The most partitions of one [`Inspect`].
pub const INSPECTED_MAX: usize = 10_000;

/// The groups that a broker coordinates.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Groups {
    /// Only this topic's offsets count. Groups without any are left out, but for queues.
    pub topic: Option<String>,
    pub only_queues: bool,
}

impl Query for Groups {
    const NAME: &'static str = "groups";
    type Report = List;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct List {
    pub groups: Vec<Summary>,
    /// Some groups are missing, because a coordinator is loading or there are too many.
    pub is_partial: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Summary {
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// The group's state, as ListGroups names it.
    pub state: String,
    pub member_count: usize,
    /// The topics with committed offsets, each with its lag in records.
    pub topics: Vec<(String, i64)>,
    /// The lag lacks a partition whose leader has not responded.
    pub is_partial: bool,
    pub rates: Option<Rates>,
    /// How many partitions have a lag.
    pub lagging_count: usize,
    /// Some of those partitions, in the groups that are furthest behind.
    pub lagging: Vec<Position>,
    /// The [`Commit::standing_ms`] of each of `lagging`. Empty before the first sample.
    pub standing_ms: Vec<i64>,
    /// This has the same meaning as in [`Detail`].
    pub usual_standing_ms: i64,
}

/// Records a second over about the last minute, in the partitions for which a group has offsets.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Rates {
    pub produced: f64,
    pub consumed: f64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// One group in full. Only its coordinator has it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Group {
    pub id: String,
}

impl Query for Group {
    const NAME: &'static str = "group";
    type Report = Option<Detail>;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Detail {
    /// This has the same meaning as in [`Summary`].
    pub kind: String,
    pub state: String,
    pub members: Vec<Member>,
    pub commits: Vec<Commit>,
    pub rates: Option<Rates>,
    /// The longest recent [`Commit::standing_ms`] that a commit has ended: the group's own pace.
    pub usual_standing_ms: i64,
    pub lines: Lines,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Partitions by topic.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// A rebalance cannot end before this member rejoins, assigns or revokes.
    pub is_awaited: bool,
}

/// A partition's last commit. The two durations are measured between samples, and only while the group is stable.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Commit {
    pub position: Position,
    pub time_ms: i64,
    /// The time for which the offset has not moved although it was below the end.
    pub standing_ms: i64,
    /// The time for which each sample has found the offset below the end of the sample before.
    pub trailing_ms: i64,
}

/// The most groups of one [`Examine`].
pub const EXAMINED_MAX: usize = 1000;

/// A coordinator's facts for the verdicts on these groups. The report lacks the last ones if they have too many partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Examine {
    pub ids: Vec<String>,
}

impl Query for Examine {
    const NAME: &'static str = "examine";
    type Report = Vec<Evidence>;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    pub id: String,
    /// Without its lines.
    pub detail: Detail,
    /// The topics to which the members of a classic group subscribe. In other groups the broker assigns, and overlooks no topic.
    pub subscribed: Vec<String>,
    /// A member has a partition, possibly of a topic that the user may not see.
    pub has_assignment: bool,
    pub restarts: Vec<Restart>,
    pub skips: Vec<Skip>,
    /// Newest first. They need DESCRIBE on the cluster.
    pub rebalances: Vec<Rebalance>,
}

/// The last range of a partition that was deleted before the group read it, and that its offset has passed since.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Skip {
    /// The first offset of the range.
    pub position: Position,
    /// The offset after the range.
    pub end_offset: i64,
    pub time_ms: i64,
    /// The offsets of this range and of the partition's earlier ones.
    pub count: i64,
}

/// A rebalance, or several with the same cause.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Rebalance {
    pub time_ms: i64,
    /// Since `first_ms`.
    pub count: u64,
    pub first_ms: i64,
    /// Empty if no member caused it.
    pub member: String,
    /// The cause, as a text for people.
    pub cause: String,
    pub departure: Option<Departure>,
}

/// How the member that caused a rebalance has left its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Departure {
    Left,
    TimedOut,
}

impl Rebalance {
    /// With the id of its group, and without its departure. `None` for another kind of event.
    pub fn of(event: Event) -> Option<(String, Self)> {
        let Kind::Rebalance { group, member, cause } = event.kind else {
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

/// So many starts at one offset may be a crash loop.
pub const RESTARTS_MIN: usize = 3;

/// An offset at which a group's consumers have started again and again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Restart {
    /// The offset is -1 if none was committed.
    pub position: Position,
    pub count: u64,
    /// The time of the first of the last [`RESTARTS_MIN`] starts, and that of the last.
    pub since_ms: i64,
    pub last_ms: i64,
}

/// A query for what a consumer finds at these positions, of partitions that the broker leads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Inspect {
    pub positions: Vec<Position>,
}

impl Query for Inspect {
    const NAME: &'static str = "inspect";
    /// In the order of the positions.
    type Report = Vec<Option<Log>>;
}

/// A partition as seen from a position.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Log {
    pub start_offset: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
    pub next: Next,
    /// `None` without a limit, and for a user without DESCRIBE_CONFIGS on the topic.
    pub retention_ms: Option<i64>,
    /// The same for `retention.bytes`, as a number of records of the present size.
    pub retention_records: Option<i64>,
}

/// The first record at or after a position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Next {
    /// The timestamp is the largest of the record's batch.
    Record { offset: i64, timestamp: i64 },
    /// Only transaction markers and aborted records follow, or nothing.
    Nothing,
    /// It is in remote storage, or could not be read in time.
    #[default]
    Unknown,
}

/// The offsets that a broker's groups have in these partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Offsets {
    pub partitions: Vec<(String, i32)>,
}

impl Query for Offsets {
    const NAME: &'static str = "offsets";
    type Report = Vec<Reader>;
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reader {
    pub group: String,
    pub is_queue: bool,
    /// The committed offset, or a queue's start offset.
    pub position: Position,
}

/// A broker's part of the share groups.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Queues {
    /// Only this group.
    pub id: Option<String>,
    /// Only this topic.
    pub topic: Option<String>,
}

impl Query for Queues {
    const NAME: &'static str = "queues";
    type Report = QueueParts;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct QueueParts {
    /// Those whose share coordinator the broker is.
    pub partitions: Vec<QueuePartition>,
    /// A group, a topic, and the outcomes of its records, for the partitions that the broker leads.
    pub outcomes: Vec<(String, String, Outcomes)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct QueuePartition {
    pub group: String,
    /// All records before it are finished.
    pub start: Position,
    /// The records that are not finished. `None` if the leader has not responded.
    pub length: Option<i64>,
}

/// Numbers of records. All but `locked` count from the broker's start, or from the end of an idle hour.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Outcomes {
    pub locked: i64,
    pub accepted: i64,
    pub released: i64,
    pub rejected: i64,
    pub redelivered: i64,
    /// They came back after their last allowed delivery.
    pub exhausted: i64,
    pub dead_letters: i64,
    /// The dead letter topic should have them, and never will.
    pub lost_letters: i64,
}

impl Outcomes {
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

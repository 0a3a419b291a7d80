//! Describes to an operator what a partition in unclean recovery waits for (pure).
//!
//! ElectLeaders carries the description, with election types that only sordini has. Other controllers refuse an unknown election type,
//! whereas they would ignore a tagged field and run the election.

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, Topic};
use kafka_protocol::messages::ElectLeadersResponse;
use protocol::extensions::tag;

use super::{LogReports, comparison::ReplicaComparison};

/// The election type that elects nothing, and responds with a [`LeaderlessPartition`] of each partition that waits.
pub const DRY_RUN: i8 = 100;

/// The election type for an unclean election of one replica. The request's `tag::UNCLEAN_ELECTION` holds its broker id, big-endian.
pub const NAMED_REPLICA: i8 = 101;

/// The state of a partition without a leader, as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderlessPartition {
    /// The thing that the partition waits for, and why: the object of "waits for".
    pub waits_for: String,
    pub replicas: Vec<DescribedReplica>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedReplica {
    pub broker_id: i32,
    /// The replica's state in a few words, such as `in the ISR, away`.
    pub state: String,
    /// The replica's log, or `None` if it has reported none.
    pub log: Option<DescribedLog>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescribedLog {
    pub end_offset: i64,
    /// The leader epoch of its last record, or -1.
    pub last_epoch: i32,
    /// The number of offsets in the other reported logs that are lost if this replica is elected.
    pub given_up: i64,
}

impl LeaderlessPartition {
    /// Describes a partition, or returns `None` if it does not exist or has a leader.
    pub fn of(
        image: &ClusterImage,
        reports: &LogReports,
        topic: &Topic,
        index: i32,
    ) -> Option<Self> {
        let partition = topic.partitions.get(&index).filter(|it| !it.has_leader())?;
        let logs = reports.compare(image, topic, index, partition);
        let waits_for = match logs.leader() {
            Ok(leader) => format!("the election of broker {leader}, which is due"),
            Err(wait) => wait.to_string(),
        };
        let replicas = partition.replicas.iter().map(|id| DescribedReplica::of(image, &logs, *id));
        Some(Self { waits_for, replicas: replicas.collect() })
    }

    /// Encodes the value of `tag::UNCLEAN_ELECTION` in a response: `waits_for`, then for each replica its id, state, end offset (-1 without
    /// a log), last epoch and `given_up`. Numbers are big-endian, and strings end with a zero byte.
    pub fn encode(&self) -> Bytes {
        let mut field = [self.waits_for.as_bytes(), &[0]].concat();
        for replica in &self.replicas {
            field.put_i32(replica.broker_id);
            field.extend(replica.state.bytes().chain([0]));
            field.put_i64(replica.log.map_or(-1, |it| it.end_offset));
            field.put_i32(replica.log.map_or(-1, |it| it.last_epoch));
            field.put_i64(replica.log.map_or(0, |it| it.given_up));
        }
        field.into()
    }

    /// The descriptions in the response to a [`DRY_RUN`], with their topics and indexes.
    pub fn all_in(response: &ElectLeadersResponse) -> impl Iterator<Item = (&str, i32, Self)> {
        response.replica_election_results.iter().flat_map(|topic| {
            topic.partition_result.iter().filter_map(move |result| {
                let description =
                    Self::decode(result.unknown_tagged_fields.get(&tag::UNCLEAN_ELECTION)?)?;
                Some((topic.topic.as_str(), result.partition_id, description))
            })
        })
    }

    fn decode(mut field: &[u8]) -> Option<Self> {
        let waits_for = text(&mut field)?;
        let replica = || {
            let broker_id = field.try_get_i32().ok()?;
            let state = text(&mut field)?;
            let log = DescribedLog {
                end_offset: field.try_get_i64().ok()?,
                last_epoch: field.try_get_i32().ok()?,
                given_up: field.try_get_i64().ok()?,
            };
            let log = (0 <= log.end_offset).then_some(log);
            Some(DescribedReplica { broker_id, state, log })
        };
        let replicas = std::iter::from_fn(replica).collect();
        Some(Self { waits_for, replicas })
    }
}

impl DescribedReplica {
    fn of(image: &ClusterImage, logs: &ReplicaComparison<'_>, id: i32) -> Self {
        let partition = logs.partition;
        let role = match () {
            () if partition.isr.contains(&id) => "in the ISR",
            () if partition.eligible_leader_replicas.contains(&id) => "eligible",
            () if partition.last_known_eligible_leader_replicas.contains(&id) => "was in sync",
            () if partition.adding_replicas.contains(&id) => "unfinished copy",
            () => "out of sync",
        };
        let condition = match () {
            () if !image.brokers.contains_key(&id) => ", unregistered",
            () if logs.lost.contains(&id) => ", log missing",
            () if !image.is_active(id) => ", away",
            () if !logs.is_directory_online(id) => ", directory offline",
            () => "",
        };
        let log = logs.log_of(id).map(|log| DescribedLog {
            end_offset: log.offset,
            last_epoch: log.last_epoch().unwrap_or(-1),
            given_up: log.lacks(logs.logs.iter().map(|(_, it)| *it)),
        });
        Self { broker_id: id, state: format!("{role}{condition}"), log }
    }
}

/// Returns a log message that counts the leaderless partitions, and says what the first few wait for. Returns `None` if there are none.
pub fn summary(image: &ClusterImage, reports: &LogReports) -> Option<String> {
    const NAMED_MAX: usize = 5;
    let partitions =
        image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let mut offline = partitions.filter(|(_, (_, it))| !it.has_leader());
    let named = offline.by_ref().take(NAMED_MAX).filter_map(|(topic, (index, _))| {
        let waits_for = LeaderlessPartition::of(image, reports, topic, *index)?.waits_for;
        Some(format!("{}-{index} waits for {waits_for}", topic.name))
    });
    let named: Vec<String> = named.collect();
    let count = named.len() + offline.count();
    (0 < count).then(|| format!("partitions without a leader: {count}. {}", named.join(". ")))
}

fn text(field: &mut &[u8]) -> Option<String> {
    let text = field.split_off(..=field.iter().position(|it| *it == 0)?)?;
    Some(String::from_utf8_lossy(text.strip_suffix(&[0])?).into_owned())
}

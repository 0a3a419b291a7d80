//! Unclean recovery (KIP-966): elects a leader by comparing logs, when no replica is known to have every committed record (pure).
//!
//! After an unclean shutdown, a broker claims in its registration which logs are [`Intact`]. A claim proves nothing, because the disk may
//! have been restored from a snapshot without a trace. The last known ELR lists the replicas that had every committed record before such a
//! shutdown:
//!
//! | in the last known ELR, and | the replica |
//! |---|---|
//! | in neither the ISR nor the ELR | may have lost a tail |
//! | in the ISR or the ELR | claims to have lost nothing. It leads only after the logs are compared. A leader removes it from the ISR. |
//! | the leader | is **provisional**: it was elected on a claim, and a replica outside the ISR may have more |
//!
//! Brokers [report](reports) the logs of partitions without a leader or with a provisional one, and the controller [compares](comparison)
//! them. This applies to partitions whose brokers all register [`FEATURE`]. Other partitions wait for their last known leader, as in Apache
//! Kafka.

mod comparison;
pub mod description;
mod log_end;
mod reports;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, PartitionInfo, RECOVERING};
use protocol::records::metadata::MetadataRecord;
use storage::{directory::Directory, log::Shutdown};
use uuid::Uuid;

use self::comparison::Verdict;
pub use self::{
    log_end::LogEnd,
    reports::{BrokerReport, Report, Reports},
};
use super::{
    Context, Decision,
    partition_change::{Change, Election, allows_unclean},
};

/// A broker that registers this feature reports its logs. No controller finalizes it.
pub const FEATURE: &str = "sordini.unclean.recovery";

/// The logs in which a broker claims to have every record that it has acknowledged, or reported to a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intact {
    /// The registration that the claim is about. If the broker has had a later one, its disk is an old copy.
    pub broker_epoch: i64,
    /// The topic ids of the intact logs. `None` means all logs: only the process was killed, and the page cache has survived.
    pub topics: Option<BTreeSet<Uuid>>,
}

/// What a replica may have lost while its broker was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    None,
    /// The records that were not fsynced, or all records. What remains is a prefix of the earlier log.
    Tail,
    /// The log was replaced: by a new one, or by an old copy, which may end with records that the replica has since truncated.
    Disk,
}

/// What [`elect`] has done to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// This leader has every record of a replica that claims to have lost nothing.
    Claimed(i32),
    /// This leader has the best log, and no replica claims to have lost nothing.
    Best(i32),
    /// A provisional leader has stepped down, because this replica has more records.
    SteppedDown(i32),
}

/// Compares the logs of each partition for which enough replicas have reported. Returns the partitions that have changed.
pub fn elect(ctx: &Context<'_>, reports: &Reports) -> Decision<Vec<(String, Outcome)>> {
    let (mut records, mut response) = (Vec::new(), Vec::new());
    for (topic, index, logs) in reports.comparisons(ctx.image) {
        let mut change = Change::of(ctx, topic, index, logs.partition);
        let outcome = match logs.verdict() {
            Verdict::Elect { leader, .. } if !change.is_alive(leader) => continue,
            Verdict::Elect {
                leader,
                is_provisional,
            } if logs.has_claim() => {
                (change.chosen, change.isr) = (Some(leader), vec![leader]);
                change.behind = logs.replicas_behind(leader);
                change.is_provisional = is_provisional && !allows_unclean(ctx, topic);
                Outcome::Claimed(leader)
            }
            Verdict::Elect { leader, .. } => {
                (change.chosen, change.election) = (Some(leader), Election::Unclean);
                Outcome::Best(leader)
            }
            // The leader may have appended since its report, so the logs are compared again when it has stopped.
            Verdict::StepDown { better } => {
                change.leaving = Some(logs.partition.leader);
                change
                    .last_known
                    .extend(logs.partition.isr.iter().chain(&change.eligible));
                Outcome::SteppedDown(better)
            }
            Verdict::Wait(_) | Verdict::Stay => continue,
        };
        records.extend(change.record().map(MetadataRecord::PartitionChange));
        response.push((format!("{}-{index}", topic.name), outcome));
    }
    Decision::new(records, response)
}

pub fn has_provisional_leader(partition: &PartitionInfo) -> bool {
    partition.has_leader()
        && partition
            .last_known_eligible_leader_replicas
            .contains(&partition.leader)
}

/// Whether the partition's replicas should report their logs.
pub fn wants_reports(partition: &PartitionInfo) -> bool {
    1 < partition.replicas.len() && (!partition.has_leader() || has_provisional_leader(partition))
}

/// Whether unclean recovery applies to this partition. The broker `registering` counts as having [`FEATURE`].
pub(super) fn compares_logs(
    image: &ClusterImage,
    partition: &PartitionInfo,
    registering: Option<i32>,
) -> bool {
    let reports = |id: &i32| match registering == Some(*id) {
        true => Some(true),
        false => Some(image.brokers.get(id)?.features.contains_key(FEATURE)),
    };
    let mut registered = partition.replicas.iter().filter_map(reports);
    1 < registered.clone().count() && registered.all(|reports| reports)
}

impl Intact {
    /// What a broker with these log directories can claim. Call it before the broker registers.
    pub fn of<'a>(directories: impl IntoIterator<Item = &'a Directory>) -> Option<Intact> {
        let claims = directories.into_iter().map(|directory| {
            let note = directory.registration()?;
            let has_lost_power = directory.shutdown() == Shutdown::PowerLost;
            Some(Intact {
                broker_epoch: note.broker_epoch,
                topics: has_lost_power.then_some(note.synced_topics),
            })
        });
        claims.reduce(|one, other| Some(one?.and(other?)))?
    }

    fn and(self, other: Intact) -> Intact {
        let topics = match (self.topics, other.topics) {
            (Some(one), Some(other)) => Some(&one & &other),
            (one, other) => one.or(other),
        };
        Intact {
            // If they differ, one directory is an old copy, and its epoch is the lower one.
            broker_epoch: self.broker_epoch.min(other.broker_epoch),
            topics,
        }
    }

    /// What a replica of the topic may have lost, if the broker's last registration has this epoch.
    pub(super) fn loss(&self, broker_epoch: Option<i64>, topic_id: Uuid) -> Loss {
        match &self.topics {
            _ if broker_epoch != Some(self.broker_epoch) => Loss::Disk,
            Some(topics) if !topics.contains(&topic_id) => Loss::Tail,
            _ => Loss::None,
        }
    }

    /// The value of `tag::LOG_REPORTS` in a registration: the broker epoch, a byte that is 1 for all logs, and the topics' ids.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        field.put_i64(self.broker_epoch);
        field.put_u8(self.topics.is_none().into());
        (self.topics.iter().flatten()).for_each(|id| field.put_u128(id.as_u128()));
        field.into()
    }

    /// `None` if the field is too short.
    pub fn decode(mut field: &[u8]) -> Option<Intact> {
        let (broker_epoch, are_all) = (field.try_get_i64().ok()?, field.try_get_u8().ok()? == 1);
        let ids = std::iter::from_fn(|| field.try_get_u128().ok().map(Uuid::from_u128));
        Some(Intact {
            broker_epoch,
            topics: (!are_all).then(|| ids.collect()),
        })
    }
}

/// Counts the unclean elections in `records`. A leader whose log was compared with that of an eligible replica does not count.
pub(crate) fn unclean_elections(before: &ClusterImage, records: &[MetadataRecord]) -> u64 {
    let is_unclean = |record: &MetadataRecord| {
        let MetadataRecord::PartitionChange(change) = record else {
            return None;
        };
        let topic = before.topic_by_id(change.topic_id)?;
        let partition = topic.partitions.get(&change.partition_id)?;
        let mut clean = partition
            .isr
            .iter()
            .chain(&partition.eligible_leader_replicas);
        let recovers = change.leader_recovery_state == RECOVERING || partition.leader_recovering;
        Some(0 <= change.leader && recovers && !clean.any(|id| *id == change.leader))
    };
    records.iter().filter_map(is_unclean).map(u64::from).sum()
}

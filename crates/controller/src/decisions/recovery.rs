//! Unclean recovery (KIP-966): elects a leader by comparing logs, when no replica is known to have every committed record (pure).
//!
//! `docs/durability.md` states the rule, and `docs/internals/recovery.md` explains it. The last known ELR lists the replicas that lead
//! only after a comparison:
//!
//! - A replica that leaves the ISR and the ELR is put first. It may have records that the others have only in their page caches, so it
//!   stays until the whole ISR [has synced](awaits_sync).
//! - A replica that syncs every write and has lost power is listed too, and keeps its place in the ISR or the ELR. It has lost nothing,
//!   unless its disk is a snapshot, which looks the same. A running leader removes it from the ISR until it has caught up.
//!
//! The three lists together are the [last synced ISR](last_synced_isr). Brokers [report](reports) their logs, and the controller
//! [compares](comparison) them. This applies to partitions whose brokers all register [`FEATURE`]. Other partitions wait for their last
//! known leader, as in Apache Kafka.

mod comparison;
pub mod description;
mod log_end;
mod reports;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, PartitionInfo, RECOVERING};
use protocol::records::metadata::{MetadataRecord, PartitionChangeRecord};
use storage::{directory::Directory, log::ShutdownKind};
use uuid::Uuid;

pub use self::{
    log_end::LogEnd,
    reports::{BrokerReport, LogReports, ReplicaLogReport},
};
use super::{
    Decision, DecisionContext,
    partition_change::{ElectionType, PartitionChange, unchanged},
};

/// A broker that registers this feature reports its logs. No controller finalizes it.
pub const FEATURE: &str = "sordini.unclean.recovery";

/// The logs in which a broker claims to have every record that it has acknowledged, or reported to a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntactLogs {
    /// The registration that the claim is about. If the broker has had a later one, its disk is an old copy.
    pub broker_epoch: i64,
    /// The processes that have run on these disks. A later registration by one of them does not make the disks an old copy.
    pub incarnation_ids: BTreeSet<Uuid>,
    /// The topic ids of the intact logs. `None` means all logs: only the process was killed, and the page cache has survived.
    pub topics: Option<BTreeSet<Uuid>>,
}

/// The data that a replica may have lost while its broker was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordLoss {
    None,
    /// The replica has lost nothing if this was a power cut, but it has lost the newest records if its disk is a snapshot.
    Unverified,
    /// The replica may have lost the records that were not fsynced, or all records. Its log is a prefix of the earlier log.
    Tail,
    /// The replica may have lost even fsynced records, because its disk may be an old copy.
    Disk,
    /// An empty log has replaced the replica's log.
    Log,
}

/// A leader that [`decide`] has elected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectedLeader {
    pub partition: String,
    pub leader: i32,
    /// Whether the leader has every record of a member of the ISR or the ELR.
    pub(crate) is_clean: bool,
}

/// Shrinks the last synced ISR of the partitions that have synced, and elects a leader wherever enough replicas have reported.
pub fn decide(ctx: &DecisionContext<'_>, reports: &LogReports) -> Decision<Vec<ElectedLeader>> {
    let mut records = Vec::new();
    let mut response = Vec::new();
    for (topic, index, partition) in reports.synced(ctx.image) {
        records.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
            last_known_elr: Some(unverified(partition).collect()),
            ..unchanged(topic.id, index)
        }));
    }
    for (index, logs) in reports.comparisons(ctx.image) {
        let mut change = PartitionChange::of(ctx, logs.topic, index, logs.partition);
        let Some(leader) = logs.leader().ok().filter(|id| change.is_alive(*id)) else {
            continue;
        };
        let partition = format!("{}-{index}", logs.topic.name);
        let is_clean = logs.has_complete_log();
        change.chosen = Some(leader);
        change.is_best = true;
        change.isr = vec![leader];
        if !is_clean {
            change.election = ElectionType::Unclean;
        }
        records.extend(change.record().map(MetadataRecord::PartitionChange));
        response.push(ElectedLeader { partition, leader, is_clean });
    }
    Decision::new(records, response)
}

/// Returns the replicas that may have the only durable copy of a committed record. The later a replica has left the ISR, the earlier it
/// comes. The list is empty if they are unknown: after a recovery of the metadata, or below `metadata.version` 4.0.
pub(crate) fn last_synced_isr(partition: &PartitionInfo) -> Vec<i32> {
    let eligible = partition.eligible_leader_replicas.iter().rev();
    let former = partition.last_known_eligible_leader_replicas.iter();
    let former = former.filter(|id| !is_in_isr_or_elr(partition, **id));
    Vec::from_iter(partition.isr.iter().chain(eligible).chain(former).copied())
}

/// Whether the members of the ISR should sync their logs, so that no election need wait for the former members.
pub fn awaits_sync(partition: &PartitionInfo) -> bool {
    partition.has_leader()
        && unverified(partition).count() < partition.last_known_eligible_leader_replicas.len()
}

/// Whether the partition's replicas may have something to report.
pub fn wants_reports(partition: &PartitionInfo) -> bool {
    1 < partition.replicas.len() && (!partition.has_leader() || awaits_sync(partition))
}

/// Returns the replica that never replaces its lost log by an empty one. A partition that has lost all logs thus waits for the operator.
pub fn last_resort(partition: &PartitionInfo) -> Option<i32> {
    let first = partition.last_known_eligible_leader_replicas.first();
    let id = first.or(partition.eligible_leader_replicas.last());
    id.copied().filter(|_| !partition.has_leader())
}

pub(super) fn is_in_isr_or_elr(partition: &PartitionInfo, id: i32) -> bool {
    partition.isr.contains(&id) || partition.eligible_leader_replicas.contains(&id)
}

/// The replicas with [`RecordLoss::Unverified`]. Metadata that 0.3.0 has stored may list the leader too.
fn unverified(partition: &PartitionInfo) -> impl Iterator<Item = i32> {
    let listed = partition.last_known_eligible_leader_replicas.iter().copied();
    listed.filter(|id| *id != partition.leader && is_in_isr_or_elr(partition, *id))
}

/// Whether unclean recovery applies to this partition. The broker `registering` counts as having [`FEATURE`].
pub(super) fn compares_logs(
    image: &ClusterImage,
    partition: &PartitionInfo,
    registering: Option<i32>,
) -> bool {
    let reports = |id: &i32| {
        if registering == Some(*id) {
            Some(true)
        } else {
            Some(image.brokers.get(id)?.features.contains_key(FEATURE))
        }
    };
    let mut registered = partition.replicas.iter().filter_map(reports);
    1 < partition.replicas.len() && registered.all(|reports| reports)
}

impl IntactLogs {
    /// Returns what a broker with these log directories can claim. Call it before the broker registers.
    pub fn of<'a>(directories: impl IntoIterator<Item = &'a Directory>) -> Option<IntactLogs> {
        let claims = directories.into_iter().map(|directory| {
            let note = directory.registration()?;
            let has_lost_power = directory.shutdown() == ShutdownKind::PowerLost;
            Some(IntactLogs {
                broker_epoch: note.broker_epoch,
                incarnation_ids: BTreeSet::from_iter(note.incarnation_ids),
                topics: has_lost_power.then_some(note.synced_topics),
            })
        });
        claims.reduce(|one, other| Some(one?.and(other?)))?
    }

    fn and(self, other: IntactLogs) -> IntactLogs {
        let topics = match (self.topics, other.topics) {
            (Some(one), Some(other)) => Some(&one & &other),
            (one, other) => one.or(other),
        };
        IntactLogs {
            // If the epochs differ, the directory with the lower one is an old copy.
            broker_epoch: self.broker_epoch.min(other.broker_epoch),
            incarnation_ids: &self.incarnation_ids & &other.incarnation_ids,
            topics,
        }
    }

    /// Returns what a replica of the topic may have lost, if the broker's last registration has this epoch and incarnation id.
    pub(super) fn loss(&self, last: Option<(i64, Uuid)>, topic_id: Uuid) -> RecordLoss {
        let is_current =
            |(epoch, id)| epoch == self.broker_epoch || self.incarnation_ids.contains(&id);
        match &self.topics {
            _ if !last.is_some_and(is_current) => RecordLoss::Disk,
            None => RecordLoss::None,
            Some(topics) if topics.contains(&topic_id) => RecordLoss::Unverified,
            Some(_) => RecordLoss::Tail,
        }
    }

    /// Encodes the value of `tag::LOG_REPORTS` in a registration: the broker epoch, a byte that is 1 for all logs, the topics' ids, the nil
    /// id, and the incarnation ids.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        field.put_i64(self.broker_epoch);
        field.put_u8(self.topics.is_none().into());
        (self.topics.iter().flatten()).for_each(|id| field.put_u128(id.as_u128()));
        field.put_u128(0);
        (self.incarnation_ids.iter()).for_each(|id| field.put_u128(id.as_u128()));
        field.into()
    }

    /// Decodes the field, or returns `None` if it is too short.
    pub fn decode(mut field: &[u8]) -> Option<IntactLogs> {
        let broker_epoch = field.try_get_i64().ok()?;
        let are_all = field.try_get_u8().ok()? == 1;
        let mut ids = std::iter::from_fn(|| field.try_get_u128().ok().map(Uuid::from_u128));
        let topics = ids.by_ref().take_while(|it| !it.is_nil()).collect();
        Some(IntactLogs {
            broker_epoch,
            incarnation_ids: ids.collect(),
            topics: (!are_all).then_some(topics),
        })
    }
}

/// Counts the unclean elections in `records`. A leader whose log was compared with that of an eligible replica does not count.
pub(crate) fn unclean_elections(before: &ClusterImage, records: &[MetadataRecord]) -> u64 {
    let is_unclean = |record: &MetadataRecord| {
        let MetadataRecord::PartitionChange(change) = record else {
            return None;
        };
        let partition = before.partition_by_key((change.topic_id, change.partition_id))?;
        let recovers = change.leader_recovery_state == RECOVERING || partition.leader_recovering;
        Some(0 <= change.leader && recovers && !is_in_isr_or_elr(partition, change.leader))
    };
    records.iter().filter_map(is_unclean).map(u64::from).sum()
}

//! Moves leadership and ISR membership away from hung or full log directories (pure).
//!
//! A broker reports the state of its directories in each heartbeat, unless all are healthy. The states are not written to the metadata log:
//! such a directory has lost nothing, and its replicas rejoin the ISR like any follower.
//!
//! - A replica in a hung directory leaves the ISR. So does one in a full directory, if `min.insync.replicas` members remain.
//! - A replica leaves only if another ISR member has a clearly better disk. Nothing moves if all disks hang, are slow or fill up.
//! - A directory counts as slow for a while after a hang, so that leadership does not rotate among disks that keep stalling.
//! - A replica whose log is damaged gives up the lead to one whose log is not. It stays in the ISR, because it still takes new records.
//! - No election here is unclean, and no partition loses its leader.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use cluster::{PartitionInfo, PartitionKey, Topic};
use protocol::records::metadata::PartitionChangeRecord;
use uuid::Uuid;

use super::{Decision, DecisionContext, brokers, leaders, partition_change::PartitionChange};
use crate::error::ChangeOutcome;

/// A report names at most this many directories, and as many damaged logs.
const ENTRIES_MAX: usize = 1024;

/// The health of a log directory. Later variants are worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskState {
    #[default]
    Healthy,
    /// The directory is nearly full.
    Low,
    /// The directory refuses writes from producers.
    Full,
    /// The directory has hung lately. Its replicas keep their roles, but take over from no other replica.
    Slow,
    /// The directory's replicas can follow but not lead: a hang in another directory keeps the broker from applying metadata.
    CannotLead,
    Hung,
}

/// The health of a broker's disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskHealthReport {
    /// The states of all log directories, by their ids. The map is empty if all are healthy.
    states: BTreeMap<Uuid, DiskState>,
    /// The partitions whose logs on this broker are damaged.
    damaged: BTreeSet<PartitionKey>,
}

/// The latest report of each broker, by broker id.
pub type DiskReports = BTreeMap<i32, DiskHealthReport>;

impl DiskHealthReport {
    pub fn new(states: impl IntoIterator<Item = (Uuid, DiskState)>) -> Self {
        let report = Self { states: states.into_iter().collect(), damaged: BTreeSet::new() };
        match report.worst() {
            DiskState::Healthy => Self::default(),
            _ => report,
        }
    }

    pub fn with_damaged(self, logs: impl IntoIterator<Item = PartitionKey>) -> Self {
        let damaged = logs.into_iter().take(ENTRIES_MAX).collect();
        Self { damaged, ..self }
    }

    /// Encodes the value of `tag::DAMAGED_LOGS`, which has the topic id and the index of each damaged log. Returns `None` if there is none.
    pub fn encode_damaged(&self) -> Option<Bytes> {
        let entry =
            |(id, index): &PartitionKey| id.into_bytes().into_iter().chain(index.to_be_bytes());
        (!self.damaged.is_empty()).then(|| self.damaged.iter().flat_map(entry).collect())
    }

    pub fn with_encoded_damaged(self, mut field: &[u8]) -> Self {
        self.with_damaged(std::iter::from_fn(|| {
            Some((Uuid::from_u128(field.try_get_u128().ok()?), field.try_get_i32().ok()?))
        }))
    }

    pub fn worst(&self) -> DiskState {
        self.states.values().copied().max().unwrap_or_default()
    }

    /// Whether [`relieve`] may have anything to do.
    pub(crate) fn has_unhealthy(&self) -> bool {
        let mut states = self.states.values();
        !self.damaged.is_empty()
            || states
                .any(|it| matches!(it, DiskState::Full | DiskState::CannotLead | DiskState::Hung))
    }

    /// Encodes the value of `tag::DISK_REPORT`, which has each directory's id and a byte for its state.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        for (id, state) in &self.states {
            field.put_u128(id.as_u128());
            field.put_u8(*state as u8);
        }
        field.into()
    }

    /// Decodes the complete entries. An unknown state counts as slow.
    pub fn decode(mut field: &[u8]) -> Self {
        let next = || {
            let id = Uuid::from_u128(field.try_get_u128().ok()?);
            let state = match field.try_get_u8().ok()? {
                0 => DiskState::Healthy,
                1 => DiskState::Low,
                2 => DiskState::Full,
                4 => DiskState::CannotLead,
                5 => DiskState::Hung,
                _ => DiskState::Slow,
            };
            Some((id, state))
        };
        Self::new(std::iter::from_fn(next).take(ENTRIES_MAX))
    }

    /// Returns the state of a replica's directory. If that is not known, the replica gets the best state among the broker's directories.
    fn state_of(&self, directory: Option<Uuid>) -> DiskState {
        let known = directory.and_then(|id| self.states.get(&id));
        let state = known.or_else(|| self.states.values().min());
        state.copied().unwrap_or_default()
    }
}

/// Moves leadership and ISR membership away from the unhealthy directories of `broker`. Returns the number of changed partitions.
pub(crate) fn relieve(
    ctx: &DecisionContext<'_>,
    broker: i32,
    epoch: i64,
    reports: &DiskReports,
) -> Decision<ChangeOutcome<usize>> {
    Decision::all_or_nothing(|records| {
        brokers::check_epoch(ctx.image, broker, epoch)?;
        records.extend(leaders::changes(ctx, |topic, index, partition| {
            change(ctx, (topic, index, partition), broker, reports)
        }));
        Ok(records.len())
    })
}

/// Returns the state of the directory that holds the replica on broker `id`.
pub(super) fn state_of(reports: &DiskReports, partition: &PartitionInfo, id: i32) -> DiskState {
    let report = reports.get(&id);
    report.map_or(DiskState::Healthy, |it| it.state_of(partition.directory_of(id)))
}

/// Whether the disk of broker `id` is good enough to take the lead from a healthy one.
pub(super) fn may_take_lead(reports: &DiskReports, change: &PartitionChange<'_>, id: i32) -> bool {
    state_of(reports, change.partition, id) < DiskState::Full && !is_damaged(reports, change, id)
}

fn is_damaged(reports: &DiskReports, change: &PartitionChange<'_>, id: i32) -> bool {
    reports.get(&id).is_some_and(|it| it.damaged.contains(&(change.topic.id, change.index)))
}

/// Whether the full disk of follower `id` would block writes that its leader accepts.
pub(super) fn blocks_writes(reports: &DiskReports, partition: &PartitionInfo, id: i32) -> bool {
    let state_of = |id| state_of(reports, partition, id);
    state_of(id) == DiskState::Full && state_of(partition.leader) < DiskState::Full
}

fn change(
    ctx: &DecisionContext<'_>,
    (topic, index, partition): (&Topic, i32, &PartitionInfo),
    broker: i32,
    reports: &DiskReports,
) -> Option<PartitionChangeRecord> {
    let state_of = |id| state_of(reports, partition, id);
    if !partition.has_leader() || !partition.isr.contains(&broker) {
        return None;
    }
    let mut change = PartitionChange::of(ctx, topic, index, partition);
    let worst_successor = match (state_of(broker), partition.leader == broker) {
        // Even a replica on a full disk may take over here, because a full disk still serves reads.
        (DiskState::Hung, _) | (DiskState::CannotLead, true) => DiskState::Full,
        (DiskState::Full, true) if change.min_isr() < partition.isr.len() => DiskState::Healthy,
        (DiskState::Full, false)
            if blocks_writes(reports, partition, broker)
                && change.min_isr() < partition.isr.len() =>
        {
            DiskState::Low
        }
        (_, true) if is_damaged(reports, &change, broker) => {
            let mut replicas = partition.replicas.iter().copied();
            change.successor = Some(
                replicas.find(|id| change.may_lead(*id) && may_take_lead(reports, &change, *id))?,
            );
            change.leaving = Some(broker);
            return change.record();
        }
        _ => return None,
    };
    let members = partition.replicas.iter().copied();
    let members = members.filter(|id| change.may_lead(*id));
    let successor = members.min_by_key(|id| state_of(*id));
    change.successor = Some(successor.filter(|id| state_of(*id) <= worst_successor)?);
    change.isr.retain(|id| *id != broker);
    change.record()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::decisions::script::check;

    /// Parses the `DIR=STATE` arguments of a script line.
    pub(crate) fn parse(words: &[&str]) -> DiskHealthReport {
        DiskHealthReport::new(words.iter().map(|word| {
            let (id, name) = word.split_once('=').unwrap();
            let (state, _) = STATES.into_iter().find(|(_, it)| *it == name).unwrap();
            (Uuid::from_u128(id.parse().unwrap()), state)
        }))
    }

    const STATES: [(DiskState, &str); 6] = [
        (DiskState::Healthy, "healthy"),
        (DiskState::Low, "low"),
        (DiskState::Full, "full"),
        (DiskState::Slow, "slow"),
        (DiskState::CannotLead, "cannot-lead"),
        (DiskState::Hung, "hung"),
    ];

    const CLUSTER: &str = "
        broker 1 dirs=210,211
        broker 2 dirs=220
        broker 3 dirs=230
        create t 0:1,2,3 1:2,1,3 2:1,2,3 => 3x3
        create alone 0:1 => 1x1
        place 1 t-0 210
        place 1 t-1 210
        place 1 alone-0 210
    ";

    #[test]
    fn hung_replicas_give_way_to_healthy_ones_and_an_only_replica_stays() {
        check(&format!(
            "{CLUSTER}
             disks 1 210=slow 211=slow => 0
             disks 2 220=slow => 0
             disks 1 210=hung 211=healthy => 2
             leader t-0 => 3
             leader t-1 => 2
             leader t-2 => 1
             leader alone-0 => 1
             disks 1 210=hung 211=healthy => 0
             disks 1 210=hung 211=hung => 1"
        ));
    }

    #[test]
    fn nothing_moves_to_a_replica_that_is_slow_or_fenced() {
        check(&format!(
            "{CLUSTER}
             disks 2 220=slow => 0
             fence 3
             disks 1 210=hung 211=hung => 0
             disks 2 220=full => 0
             disks 1 210=hung 211=hung => 3"
        ));
    }

    #[test]
    fn a_full_leader_gives_way_only_to_a_replica_with_room_and_keeps_the_minimum() {
        check(&format!(
            "{CLUSTER}
             disks 2 220=low => 0
             disks 3 230=low => 0
             disks 1 210=full 211=healthy => 1
             show t-1 => leader 2 epoch 0 isr [2, 3] in [220, 210, 230]
             disks 3 => 0
             set topic:t min.insync.replicas=3
             disks 1 210=full 211=healthy => 0
             set topic:t min.insync.replicas=2
             disks 1 210=full 211=healthy => 1
             leader t-0 => 3
             disks 3 230=full => 1
             isr 3 t-0 1,2,3 => leader 3 epoch 1 isr [1, 2, 3] in [210, 220, 230]
             balance
             leader t-0 => 3"
        ));
    }

    #[test]
    fn a_full_follower_is_in_the_isr_only_while_the_minimum_needs_it() {
        check(&format!(
            "{CLUSTER}
             set topic:t min.insync.replicas=2
             disks 3 230=full => 3
             isr 2 t-1 1,2,3 => IneligibleReplica
             isr 2 t-1 2 => leader 2 epoch 0 isr [2] eligible [1] in [220, 210, 230]
             isr 2 t-1 2,3 => leader 2 epoch 0 isr [2, 3] in [220, 210, 230]
             disks 3 230=full => 0"
        ));
    }

    #[test]
    fn a_broker_that_cannot_lead_goes_on_following() {
        check(&format!(
            "{CLUSTER}
             disks 1 210=cannot-lead 211=cannot-lead => 2
             leader t-0 => 2
             leader t-2 => 2"
        ));
    }

    #[test]
    fn a_report_round_trips_and_junk_is_harmless() {
        let states = STATES.map(|(state, _)| state);
        let report = DiskHealthReport::new((100..).map(Uuid::from_u128).zip(states));
        assert_eq!(DiskHealthReport::decode(&report.encode()), report);
        assert_eq!(DiskHealthReport::decode(&[9; 16]), DiskHealthReport::default());
        assert_eq!(DiskHealthReport::decode(&[9; 20]).worst(), DiskState::Slow);
    }
}

//! Partition leader elections (pure).
//!
//! An election follows a change of a broker's state, an ElectLeaders request or an ISR change. [`PartitionChange`] picks the leader in
//! every case.
//!
//! - A fenced broker never leads. A broker that registers again gives up its leaderships.
//! - A replica that may have lost records is not eligible: after a power loss, on another disk, or on a new broker with an old id. A
//!   replica whose process was only killed has lost nothing. With `flush.messages=1`, one that has lost power stays in the ISR or the ELR
//!   until its log is compared.

use std::collections::{BTreeMap, HashMap};

use cluster::{
    LOST_DIRECTORY, PartitionInfo, Topic, UNASSIGNED_DIRECTORY, is_tiered, may_be_online,
};
use protocol::records::metadata::{MetadataRecord, PartitionChangeRecord};
use uuid::Uuid;

pub use super::partition_change::ElectionType;
use super::{
    Decision, DecisionContext, handovers,
    partition_change::{PartitionChange, allows_unclean, unchanged},
    recovery::{IntactLogs, LogReports, RecordLoss, compares_logs, is_in_isr_or_elr, last_resort},
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The partitions to elect leaders for, by topic name. `None` stands for all partitions.
pub type ElectionTargets = Option<Vec<(String, Vec<i32>)>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicElectionResult {
    pub topic: String,
    pub partitions: Vec<(i32, ChangeOutcome)>,
}

/// Elects leaders for ElectLeaders. Without `targets`, the response omits the partitions that need no election.
///
/// An unclean election takes the `replica` that the operator has named, or else the best of the logs in `reports`.
pub(crate) fn elect(
    ctx: &DecisionContext<'_>,
    election: ElectionType,
    targets: &ElectionTargets,
    replica: Option<i32>,
    reports: &LogReports,
) -> Decision<Vec<TopicElectionResult>> {
    let mut records = Vec::new();
    let mut elect = |topic: &str, index: i32| {
        let change = elect_one(ctx, election, targets, replica, reports, (topic, index))?;
        records.push(MetadataRecord::PartitionChange(change));
        Ok(())
    };
    let response = match targets {
        Some(targets) => targets
            .iter()
            .map(|(topic, indexes)| TopicElectionResult {
                topic: topic.clone(),
                partitions: indexes.iter().map(|i| (*i, elect(topic, *i))).collect(),
            })
            .collect(),
        None => ctx
            .image
            .topics()
            .map(|topic| TopicElectionResult {
                topic: topic.name.to_string(),
                partitions: topic
                    .partitions
                    .keys()
                    .map(|index| (*index, elect(&topic.name, *index)))
                    .filter(|(_, elected)| {
                        !matches!(elected, Err(refusal) if refusal.reason == RefusalCause::ElectionNotNeeded)
                    })
                    .collect(),
            })
            .collect(),
    };
    Decision::new(records, response)
}

fn elect_one(
    ctx: &DecisionContext<'_>,
    election: ElectionType,
    targets: &ElectionTargets,
    replica: Option<i32>,
    reports: &LogReports,
    (name, index): (&str, i32),
) -> ChangeOutcome<PartitionChangeRecord> {
    let unknown = |message| ChangeRefusal::new(RefusalCause::UnknownTopicOrPartition, message);
    let topic = ctx.image.topic(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let partition = topic
        .partitions
        .get(&index)
        .ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
    let is_not_needed = match election {
        ElectionType::Preferred => partition.leader == partition.preferred_leader(),
        ElectionType::Unclean | ElectionType::Online => partition.has_leader(),
    };
    if is_not_needed {
        return Err(ChangeRefusal::bare(RefusalCause::ElectionNotNeeded));
    }
    let change = PartitionChange { election, ..PartitionChange::of(ctx, topic, index, partition) };
    // No topic forbids the election of a named replica, because the operator has seen which records it loses.
    if let Some(id) = replica.filter(|id| !change.is_alive(*id)) {
        let why = format!("Broker {id} is not active, or has no online replica of this partition.");
        return Err(ChangeRefusal::new(RefusalCause::EligibleLeadersNotAvailable, why));
    }
    let mut chosen = replica;
    if election == ElectionType::Unclean && replica.is_none() {
        if let Some(why) = why_not_unclean(ctx, targets, name, partition) {
            return Err(ChangeRefusal::new(RefusalCause::EligibleLeadersNotAvailable, why));
        }
        let logs = reports.compare(ctx.image, topic, index, partition);
        let best = logs.best(|id| change.is_alive(id)).map(|(id, _)| id);
        chosen =
            best.or_else(|| partition.replicas.iter().copied().find(|id| change.is_alive(*id)));
    }
    let record = PartitionChange { chosen, ..change }.record();
    if record.as_ref().is_some_and(|it| !handovers::allows(ctx, it)) {
        return Err(handovers::refusal(RefusalCause::PreferredLeaderNotAvailable));
    }
    record.ok_or_else(|| {
        ChangeRefusal::bare(match election {
            ElectionType::Preferred => RefusalCause::PreferredLeaderNotAvailable,
            ElectionType::Unclean | ElectionType::Online => {
                RefusalCause::EligibleLeadersNotAvailable
            }
        })
    })
}

/// Returns why an operator may not force an election of this partition of the topic `name`, or `None` if that is allowed.
fn why_not_unclean(
    ctx: &DecisionContext<'_>,
    targets: &ElectionTargets,
    name: &str,
    partition: &PartitionInfo,
) -> Option<String> {
    if !ctx.rules.forbids_unclean_elections(name) {
        return None;
    }
    if !ctx.rules.is_rebuilt_from_bucket(name) {
        return Some(format!(
            "{name} must not lose records, so it has no unclean elections. To accept the loss of records, name the replica to elect: see `sordini leader-election --dry-run`."
        ));
    }
    let image = ctx.image;
    if !image.topics().any(|topic| is_tiered(image, topic)) {
        return None;
    }
    let is_down = |id: &i32| image.brokers.contains_key(id) && !image.is_active(*id);
    let down: Vec<i32> = partition.replicas.iter().copied().filter(is_down).collect();
    let advice = match targets {
        _ if !down.is_empty() => format!(
            "The brokers {down:?} may have them: start these, or unregister those that will not return."
        ),
        None => "Name the partition to force its election.".to_owned(),
        Some(_) => return None,
    };
    Some(format!(
        "Segments in remote storage cannot be read if {name} loses records. {advice} After a forced election, run `sordini tiered rebuild`."
    ))
}

/// Elects leaders for the leaderless partitions when `broker` is unfenced.
pub(super) fn after_unfencing(ctx: &DecisionContext<'_>, broker: i32) -> Vec<MetadataRecord> {
    changes(ctx, |topic, index, partition| {
        if partition.has_leader() {
            return None;
        }
        PartitionChange {
            unfencing: Some(broker),
            ..PartitionChange::of(ctx, topic, index, partition)
        }
        .unclean_if_configured()
        .record()
    })
}

/// Removes `broker` from every ISR, and moves its leaderships, when it is fenced or starts a controlled shutdown.
pub(super) fn after_fencing_or_shutdown(
    ctx: &DecisionContext<'_>,
    broker: i32,
) -> Vec<MetadataRecord> {
    changes(ctx, |topic, index, partition| {
        if !partition.isr.contains(&broker) {
            return None;
        }
        leave_isr(PartitionChange::of(ctx, topic, index, partition), broker)
    })
}

/// The first partition that allows unclean elections and [needs](PartitionChange::needs) `broker`.
///
/// A single replica is no exception, because a reassignment can add an empty one.
pub(super) fn needed_by<'a>(ctx: &DecisionContext<'a>, broker: i32) -> Option<(&'a str, i32)> {
    let topics = ctx.image.topics();
    let mut topics = topics.filter(|topic| allows_unclean(ctx, topic));
    topics.find_map(|topic| {
        let mut partitions = topic.partitions.iter();
        let (index, _) = partitions
            .find(|(index, it)| PartitionChange::of(ctx, topic, **index, it).needs(broker))?;
        Some((&*topic.name, *index))
    })
}

/// The registration of a broker's new process, as far as it affects the broker's partitions.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerRestart<'a> {
    pub(super) broker: i32,
    /// Whether the previous process failed to shut down cleanly, so that unflushed records may be lost.
    pub(super) was_killed: bool,
    /// The logs that have lost nothing in the unclean shutdown, according to the broker.
    pub(super) intact: Option<&'a IntactLogs>,
    /// Whether the new process takes part in [unclean recovery](super::recovery).
    pub(super) reports_logs: bool,
    /// Whether the broker stays fenced after the registration. It may take long to open its logs, or never finish.
    pub(super) stays_fenced: bool,
}

/// Returns the partition changes for a broker that registers with a new process.
///
/// A replica that has lost nothing, or claims so, stays in the ISR or the ELR. Any other replica must catch up with those that stay. If
/// none stays, unclean recovery compares the logs. Where it cannot, the last member stays in the ISR and leads in a new leader epoch, which
/// lets consumers detect the truncation.
///
/// A broker that stays fenced gives up its leaderships. It still has them if no controller noticed that its previous process had exited.
pub(super) fn after_restart(
    ctx: &DecisionContext<'_>,
    restart: BrokerRestart<'_>,
) -> Vec<MetadataRecord> {
    let broker = restart.broker;
    let last = ctx.image.brokers.get(&broker).map(|it| (it.epoch, it.incarnation_id));
    changes(ctx, |topic, index, partition| {
        let is_last = partition.isr == [broker] && partition.eligible_leader_replicas.is_empty();
        let loss = if restart.was_killed {
            restart.intact.map_or(RecordLoss::Tail, |it| it.loss(last, topic.id))
        } else {
            RecordLoss::None
        };
        let mut change = PartitionChange::of(ctx, topic, index, partition);
        let has_compared = change.compares_logs;
        change.compares_logs =
            restart.reports_logs && compares_logs(ctx.image, partition, Some(broker));
        change.leaving = Some(broker);
        let has_lost = !matches!(loss, RecordLoss::None | RecordLoss::Unverified);
        if has_lost && (change.compares_logs || !is_last) && is_candidate(&change, broker) {
            return disqualify(change, broker, loss);
        }
        if loss == RecordLoss::Unverified
            && change.compares_logs
            && is_in_isr_or_elr(partition, broker)
        {
            change.last_known.push(broker);
            return change.record();
        }
        if partition.leader != broker {
            let stops_comparing = has_compared && !change.compares_logs && partition.isr.is_empty();
            return stops_comparing.then(|| change.record())?;
        }
        if restart.stays_fenced {
            // A replica that has lost nothing causes no unclean election, because it will serve again shortly.
            return if has_lost {
                change.unclean_if_configured().record()
            } else {
                change.record()
            };
        }
        restart
            .was_killed
            .then(|| PartitionChangeRecord { leader: broker, ..unchanged(topic.id, index) })
    })
}

/// Removes an unregistered `broker` from every ISR and ELR. The next broker with this id has none of its records.
pub(super) fn after_unregistration(ctx: &DecisionContext<'_>, broker: i32) -> Vec<MetadataRecord> {
    changes(ctx, |topic, index, partition| {
        let change = PartitionChange::of(ctx, topic, index, partition);
        is_candidate(&change, broker).then(|| disqualify(change, broker, RecordLoss::Tail))?
    })
}

fn is_candidate(change: &PartitionChange<'_>, broker: i32) -> bool {
    is_in_isr_or_elr(change.partition, broker)
        || change.compares_logs && change.last_known.contains(&broker)
}

/// Removes `broker`, which may have lost records, from the ISR and the ELR.
fn disqualify(
    change: PartitionChange<'_>,
    broker: i32,
    loss: RecordLoss,
) -> Option<PartitionChangeRecord> {
    let lost = Some((broker, loss));
    leave_isr(PartitionChange { lost, ..change }, broker)
}

/// Removes `broker` from the ISR, and elects another leader if it leads.
fn leave_isr(change: PartitionChange<'_>, broker: i32) -> Option<PartitionChangeRecord> {
    PartitionChange { leaving: Some(broker), isr: without(&change.isr, broker), ..change }
        .unclean_if_configured()
        .record()
}

/// Removes `broker` from the ISR of every partition whose replica is in a directory that is not `online`.
pub(super) fn after_directory_failure(
    ctx: &DecisionContext<'_>,
    broker: i32,
    online: &[Uuid],
) -> Vec<MetadataRecord> {
    changes(ctx, |topic, index, partition| {
        let lost = |directory| !may_be_online(directory, online);
        if !partition.isr.contains(&broker) || !partition.directory_of(broker).is_some_and(lost) {
            return None;
        }
        leave_isr(PartitionChange::of(ctx, topic, index, partition), broker)
    })
}

/// Records the directories of the replicas on `broker`, keyed by topic id and partition index. A partition that had no leader because its
/// replica was recorded in an offline directory may get one.
pub(super) fn after_assignment(
    ctx: &DecisionContext<'_>,
    broker: i32,
    assignments: &HashMap<Uuid, BTreeMap<i32, Uuid>>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for (id, indexes) in assignments {
        let Some(topic) = ctx.image.topic_by_id(*id) else {
            continue;
        };
        for (index, directory) in indexes {
            let Some(partition) = topic.partitions.get(index) else {
                continue;
            };
            let at = partition.replicas.iter().position(|id| *id == broker);
            let Some(at) = at.filter(|_| partition.directory_of(broker) != Some(*directory)) else {
                continue;
            };
            let mut directories = partition.directories.clone();
            directories.resize(partition.replicas.len(), UNASSIGNED_DIRECTORY);
            directories[at] = *directory;
            let change = PartitionChange {
                directories: Some(directories),
                ..PartitionChange::of(ctx, topic, *index, partition)
            };
            records
                .extend(assigned(change, broker, *directory).map(MetadataRecord::PartitionChange));
        }
    }
    records
}

/// The change to a partition whose replica on `broker` is now in `directory`.
fn assigned(
    mut change: PartitionChange<'_>,
    broker: i32,
    directory: Uuid,
) -> Option<PartitionChangeRecord> {
    let online = &change.ctx.image.brokers.get(&broker)?.log_dirs;
    if !may_be_online(directory, online) {
        change.isr = without(&change.isr, broker);
        if directory == LOST_DIRECTORY && 1 < change.replicas.len() {
            // Remove the replica from the ELR. Otherwise the partition would wait for it, and not for its last leader.
            change.lost = Some((broker, RecordLoss::Tail));
        }
        return change.unclean_if_configured().record();
    }
    let before = change.partition.directory_of(broker);
    if before.is_some_and(|it| !may_be_online(it, online)) && 1 < change.replicas.len() {
        // The replica counts as lost, because the broker may have created an empty log. If it led, all others would truncate theirs.
        let is_kept = last_resort(change.partition) == Some(broker);
        change.lost = Some((broker, if is_kept { RecordLoss::Tail } else { RecordLoss::Log }));
    }
    change.record()
}

/// The records that `change` returns for the partitions of all topics.
pub(super) fn changes(
    ctx: &DecisionContext<'_>,
    change: impl Fn(&Topic, i32, &PartitionInfo) -> Option<PartitionChangeRecord>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in ctx.image.topics() {
        for (index, partition) in &topic.partitions {
            records.extend(change(topic, *index, partition).map(MetadataRecord::PartitionChange));
        }
    }
    records
}

fn without(ids: &[i32], gone: i32) -> Vec<i32> {
    ids.iter().copied().filter(|id| *id != gone).collect()
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn another_isr_member_takes_over() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             fence 1
             show orders-0 => leader 2 epoch 1 isr [2]
             unfence 1
             show orders-0 => leader 2 epoch 1 isr [2]",
        );
    }

    /// Matches what Apache Kafka 4.4.0 wrote for the only replica of a partition, at a controlled shutdown and at the next start.
    #[test]
    fn the_last_replica_leads_again_after_a_clean_shutdown() {
        check(
            "broker 1
             create orders 0:1 => 1x1
             stop 1
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             restart 1
             show orders-0 => leader 1 epoch 2 isr [1]",
        );
    }

    /// Also matches Apache Kafka. Unflushed records may be lost, so the election is unclean.
    #[test]
    fn the_last_replica_is_elected_uncleanly_after_a_kill() {
        check(
            "broker 1
             create orders 0:1 => 1x1
             kill 1
             show orders-0 => leader 1 epoch 2 isr [1] recovering",
        );
    }

    /// Both replicas were in the ELR before broker 1 crashed.
    #[test]
    fn a_replica_that_crashes_leaves_the_elr() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             fence 1
             fence 2
             show orders-0 => leader -1 epoch 2 isr [] eligible [1, 2] last [2]
             crash 1
             show orders-0 => leader -1 epoch 2 isr [] eligible [2] last [2]
             restart 2
             show orders-0 => leader 2 epoch 3 isr [2]",
        );
    }

    #[test]
    fn a_replica_that_restarts_after_an_unnoticed_crash_must_catch_up() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             create alone 0:1 => 1x1
             crash 1
             show orders-0 => leader 2 epoch 1 isr [2]
             show alone-0 => leader 1 epoch 1 isr [1]",
        );
    }

    #[test]
    fn the_last_in_sync_replica_does_not_lead_after_a_crash_if_another_one_is_eligible() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             stop 2
             crash 1
             show orders-0 => leader -1 epoch 1 isr [] eligible [2] last [1]
             restart 2
             show orders-0 => leader 2 epoch 2 isr [2]",
        );
    }

    #[test]
    fn an_out_of_sync_replica_leads_only_after_an_unclean_election() {
        check(
            "broker 1
             broker 2
             create safe 0:1,2 => 1x2
             create fast 0:1,2 => 1x2
             set topic:fast unclean.leader.election.enable=true
             fence 2
             fence 1
             show safe-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             show fast-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             unfence 2
             show safe-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             show fast-0 => leader 2 epoch 2 isr [2] recovering
             elect unclean safe-0
             show safe-0 => leader 2 epoch 2 isr [2] recovering",
        );
    }

    #[test]
    fn an_election_may_be_needless_or_impossible() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             elect preferred orders-0 => ElectionNotNeeded
             elect unclean orders-0 => ElectionNotNeeded
             fence 1
             elect preferred orders-0 => PreferredLeaderNotAvailable
             fence 2
             elect unclean orders-0 => EligibleLeadersNotAvailable
             elect preferred orders-7 => UnknownTopicOrPartition: No such partition as orders-7
             elect preferred none-0 => UnknownTopicOrPartition: No such topic as none",
        );
    }

    #[test]
    fn a_leader_that_registers_again_hands_over_while_it_is_fenced() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             register 1 clean
             show orders-0 => leader 2 epoch 1 isr [1, 2]",
        );
    }

    /// Broker 2 also stopped while no controller ran. It is elected because the controller does not know that.
    #[test]
    fn a_leader_that_registers_again_keeps_its_place_in_the_isr() {
        for fate in ["fence 2", "register 2 killed", "register 2 clean"] {
            check(&format!(
                "broker 1
                 broker 2
                 create orders 0:1,2 => 1x2
                 register 1 clean
                 {fate}
                 unfence 1
                 show orders-0 => leader 1 epoch 3 isr [1]"
            ));
        }
    }

    #[test]
    fn a_clean_restart_is_no_reason_for_an_unclean_election() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders unclean.leader.election.enable=true
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             register 1 clean
             unfence 1
             show orders-0 => leader 1 epoch 2 isr [1]",
        );
    }

    /// All brokers have stopped while no controller ran. Broker 1 registers last, and may die before it is unfenced.
    #[test]
    fn the_first_broker_that_is_unfenced_leads_in_whatever_order_they_register() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             register 2 clean
             register 1 clean
             show orders-0 => leader -1 epoch 1 isr [1, 2]
             unfence 2
             show orders-0 => leader 2 epoch 2 isr [2]",
        );
    }

    #[test]
    fn the_last_isr_member_does_not_lead_while_it_recovers_from_a_crash() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             create other 0:1,2 => 1x2
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             isr 1 other-0 1 => leader 1 epoch 0 isr [1]
             register 1 killed
             show orders-0 => leader -1 epoch 1 isr [1]
             elect unclean orders-0
             show orders-0 => leader 2 epoch 2 isr [2] recovering
             unfence 1
             show other-0 => leader 1 epoch 2 isr [1]",
        );
    }

    #[test]
    fn a_broker_that_dies_before_it_is_unfenced_leaves_the_isr() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             create alone 0:2 => 1x1
             register 2 clean
             show orders-0 => leader 1 epoch 0 isr [1, 2]
             fence 2
             show orders-0 => leader 1 epoch 0 isr [1]
             show alone-0 => leader -1 epoch 1 isr [] eligible [2] last [2]
             crash 2
             show alone-0 => leader 2 epoch 2 isr [2] recovering",
        );
    }
}

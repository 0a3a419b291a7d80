//! Unclean recovery (KIP-966): the election of a leader by the replicas' logs, when none is known to have every committed record (pure).
//!
//! A broker that did not stop cleanly says in its registration which logs are [`Intact`]. With those it keeps its place in the ISR and
//! the ELR. With the others it loses it, and a partition whose ISR and ELR are both empty is recovered:
//!
//! 1. Each broker [`Report`]s where its logs of partitions without a leader end, in every heartbeat.
//! 2. The controller waits for all replicas. One that was out of the ISR may have fetched a record that the others have lost.
//! 3. The replica with the [best](best) log leads. If another log may have committed records that the best one lacks, the operator
//!    decides.
//!
//! The last known ELR names the replicas whose logs are prefixes of the committed log. Reports are only in the controller's memory.
//!
//! This holds for partitions whose brokers all register [`FEATURE`]. The others wait for their last known leader, as in Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use protocol::records::metadata::MetadataRecord;
use storage::{directory::Directory, log::Shutdown};
use uuid::Uuid;

use super::{
    Decision, Scene,
    change::{Change, Election},
};
use crate::cluster::{ClusterImage, PartitionInfo, Topic};

/// In a broker's registration: the broker reports its logs. No controller finalizes this feature.
pub const FEATURE: &str = "sordini.unclean.recovery";

/// The tagged field of BrokerRegistration with [`Intact`], and of BrokerHeartbeat with [`Report`]s.
pub const TAG: i32 = 20_001;

/// A report has so many of a log's last epochs. Logs that differ further back are compared by their last epochs alone.
const EPOCHS_MAX: usize = 32;

/// The logs in which a broker still has every record that it has acknowledged, or reported to a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intact {
    /// The claim is about this registration. If the broker has had a later one, its disk is an old copy.
    pub broker_epoch: i64,
    /// The ids of their topics. `None` means all logs: only the process was killed, and the page cache has survived.
    pub topics: Option<BTreeSet<Uuid>>,
}

/// What a replica may have lost while its broker was away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    None,
    /// The records that were not synced, or all of them. The rest is a prefix of the log that it had.
    Tail,
    /// Its log is another one: an old copy, which may end with records that it had truncated since, or a new one.
    Disk,
}

/// The end of a replica's log, while its partition has no leader and the log cannot change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    pub topic_id: Uuid,
    pub index: i32,
    /// The partition's, as the broker has applied it.
    pub leader_epoch: i32,
    /// `None` if the log is gone, and no failed directory may have it.
    pub log: Option<LogEnd>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    offset: i64,
    /// The last leader epochs that have records, with their first offsets.
    epochs: Vec<(i32, i64)>,
}

/// The last reports of each broker, with its broker epoch. They are in memory only, and each heartbeat repeats them.
#[derive(Debug, Clone, Default)]
pub struct Reports(BTreeMap<i32, (i64, ByPartition)>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Best {
    pub(super) id: i32,
    /// No other log can have a committed record that this one lacks.
    is_certain: bool,
}

type ByPartition = BTreeMap<(Uuid, i32), Report>;

/// Elects the replica with the best log wherever all replicas have reported. Answers with the partitions and their leaders.
pub fn elect(scene: &Scene<'_>, reports: &Reports) -> Decision<Vec<(String, i32)>> {
    let (mut records, mut answer) = (Vec::new(), Vec::new());
    for (topic, index, partition, best) in reports.due(scene.image) {
        let leader = best.id;
        let change = Change {
            election: Election::Unclean,
            best: Some(leader),
            ..Change::of(scene, topic, index, partition)
        };
        if best.is_certain && change.is_alive(leader) {
            records.extend(change.record().map(MetadataRecord::PartitionChange));
            answer.push((format!("{}-{index}", topic.name), leader));
        }
    }
    Decision { records, answer }
}

/// Is a leader of this partition chosen by the logs, once its ISR and ELR are empty? `registering` reports its logs from now on.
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

/// Does the partition wait for the reports of its replicas?
pub(super) fn is_recovering(image: &ClusterImage, partition: &PartitionInfo) -> bool {
    !partition.has_leader()
        && partition.isr.is_empty()
        && partition.eligible_leader_replicas.is_empty()
        && compares_logs(image, partition, None)
}

/// The replica that has the most of the committed records.
///
/// `last_known` replicas had all of them, and have lost at most a tail: the longest of these logs has the most. Another log beats it
/// only by continuing it, because a later epoch alone may be that of a leader that has committed nothing. Between logs that both
/// continue it, the later epoch wins. That is certain only if it is the last leader's epoch: a leader after it may have had the other log,
/// and committed it without appending a record.
fn best(logs: &[(i32, &LogEnd)], last_known: &[i32], last_leaders_epoch: i32) -> Option<Best> {
    let known = logs.iter().filter(|(id, _)| last_known.contains(id));
    let anchor = known.max_by_key(|(_, log)| log.offset);
    let continues = |log: &LogEnd| anchor.is_none_or(|(_, anchor)| anchor.is_prefix_of(log));
    // Among equal logs the first wins, which is the preferred leader if it is one of them.
    let mut candidates = logs.iter().filter(|(_, log)| continues(log));
    let (id, best) =
        (candidates.clone()).reduce(|best, next| if next.1.beats(best.1) { next } else { best })?;
    let is_of_last_leader = best.epoch_before(best.offset) == Some(last_leaders_epoch);
    Some(Best {
        id: *id,
        is_certain: is_of_last_leader || candidates.all(|(_, log)| log.is_prefix_of(best)),
    })
}

impl Reports {
    /// Replaces the reports of a broker. Those that `image` has no use for are dropped, which bounds the memory.
    pub fn note(&mut self, image: &ClusterImage, id: i32, epoch: i64, reports: Vec<Report>) {
        if image.brokers.get(&id).is_none_or(|it| it.epoch != epoch) {
            return;
        }
        let is_of_use = |report: &Report| {
            let topic = image.topic_by_id(report.topic_id);
            let partition = topic.and_then(|it| it.partitions.get(&report.index));
            partition.is_some_and(|it| !it.has_leader() && it.replicas.contains(&id))
        };
        let reports = reports.into_iter().filter(is_of_use);
        let reports = reports.map(|it| ((it.topic_id, it.index), it));
        self.0.insert(id, (epoch, reports.collect()));
        (self.0).retain(|id, (_, it)| !it.is_empty() && image.brokers.contains_key(id));
    }

    /// Could [`elect`] find a leader now?
    pub fn are_decisive(&self, image: &ClusterImage) -> bool {
        self.due(image)
            .any(|(.., best)| best.is_certain && image.is_active(best.id))
    }

    /// The partitions, by topic and index, that only a forced election gives a leader, because their logs diverge.
    pub fn diverged(&self, image: &ClusterImage) -> BTreeSet<(String, i32)> {
        let uncertain = self.due(image).filter(|(.., best)| !best.is_certain);
        uncertain
            .map(|(topic, index, ..)| (topic.name.to_string(), index))
            .collect()
    }

    /// The replica with the best log among `candidates`, as far as they have reported.
    pub(super) fn best_of(
        &self,
        image: &ClusterImage,
        key: (Uuid, i32),
        partition: &PartitionInfo,
        candidates: impl Iterator<Item = i32>,
    ) -> Option<Best> {
        let log = |id| Some((id, self.of(image, id, key, partition)?.log.as_ref()?));
        let logs: Vec<(i32, &LogEnd)> = candidates.filter_map(log).collect();
        // The loss of the leader has begun a new epoch.
        let last_leaders_epoch = partition.leader_epoch - 1;
        best(
            &logs,
            &partition.last_known_eligible_leader_replicas,
            last_leaders_epoch,
        )
    }

    /// The partitions whose recovery waits for no more reports, each with its best replica.
    fn due<'a>(
        &self,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (&'a Topic, i32, &'a PartitionInfo, Best)> {
        let keys = self.0.values().flat_map(|(_, reports)| reports.keys());
        let keys: BTreeSet<(Uuid, i32)> = keys.copied().collect();
        keys.into_iter().filter_map(move |key| {
            let topic = image.topic_by_id(key.0)?;
            let partition = topic.partitions.get(&key.1)?;
            let replicas = partition.replicas.iter().copied();
            let is_due =
                is_recovering(image, partition) && self.are_complete(image, key, partition);
            let best = is_due.then(|| self.best_of(image, key, partition, replicas))??;
            Some((&**topic, key.1, &**partition, best))
        })
    }

    /// Have all replicas on registered brokers reported? A log that is gone may be on a disk that is only not mounted. If that holds for
    /// all the last known replicas, the operator decides.
    fn are_complete(&self, image: &ClusterImage, key: (Uuid, i32), of: &PartitionInfo) -> bool {
        let report = |id: &i32| self.of(image, *id, key, of);
        let has_log = |id: &i32| report(id).is_some_and(|it| it.log.is_some());
        let last_known = &of.last_known_eligible_leader_replicas;
        let mut registered = of
            .replicas
            .iter()
            .filter(|id| image.brokers.contains_key(id));
        registered.all(|id| report(id).is_some())
            && (last_known.is_empty() || last_known.iter().any(has_log))
    }

    /// The report of the registered process, from the partition's current leader epoch.
    fn of(
        &self,
        image: &ClusterImage,
        id: i32,
        key: (Uuid, i32),
        partition: &PartitionInfo,
    ) -> Option<&Report> {
        let (epoch, reports) = self.0.get(&id)?;
        let is_registered = image.brokers.get(&id)?.epoch == *epoch;
        let report = reports.get(&key).filter(|_| is_registered);
        report.filter(|it| it.leader_epoch == partition.leader_epoch)
    }
}

impl LogEnd {
    /// `epochs` are those of the log with their first offsets, in ascending order.
    pub fn new(offset: i64, mut epochs: Vec<(i32, i64)>) -> LogEnd {
        epochs.retain(|(_, first)| *first < offset);
        epochs.drain(..epochs.len().saturating_sub(EPOCHS_MAX));
        LogEnd { offset, epochs }
    }

    /// The epoch of the last record before `offset`, if it is known.
    fn epoch_before(&self, offset: i64) -> Option<i32> {
        let entry = self.epochs.iter().rfind(|(_, first)| *first < offset);
        entry.map(|(epoch, _)| *epoch)
    }

    /// Two logs with the same epoch at an offset are equal up to there.
    fn is_prefix_of(&self, other: &LogEnd) -> bool {
        let epochs = [self, other].map(|log| log.epoch_before(self.offset));
        self.offset <= other.offset && (epochs[0] == epochs[1] || epochs.contains(&None))
    }

    fn beats(&self, other: &LogEnd) -> bool {
        let last_epoch = |log: &LogEnd| log.epoch_before(log.offset);
        !self.is_prefix_of(other)
            && (other.is_prefix_of(self) || last_epoch(other) < last_epoch(self))
    }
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

    /// The value of [`TAG`] in a registration: the broker epoch, a byte that is 1 for all logs, and the topics' ids.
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

impl Report {
    /// The value of [`TAG`] in a heartbeat: for each report the topic id, the index, the leader epoch, the end offset (-1 without a
    /// log), a byte with the number of epochs, and each epoch with its first offset. All is big-endian.
    pub fn encode(reports: &[Report]) -> Bytes {
        let mut field = Vec::new();
        for report in reports {
            field.put_u128(report.topic_id.as_u128());
            field.put_i32(report.index);
            field.put_i32(report.leader_epoch);
            field.put_i64(report.log.as_ref().map_or(-1, |it| it.offset));
            let epochs = report.log.as_ref().map_or(&[][..], |it| &it.epochs);
            field.put_u8(u8::try_from(epochs.len()).expect("EPOCHS_MAX at most"));
            for (epoch, first) in epochs {
                field.put_i32(*epoch);
                field.put_i64(*first);
            }
        }
        field.into()
    }

    /// The reports as far as they are whole.
    pub fn decode(mut field: &[u8]) -> Vec<Report> {
        let next = || {
            let topic_id = Uuid::from_u128(field.try_get_u128().ok()?);
            let (index, leader_epoch) = (field.try_get_i32().ok()?, field.try_get_i32().ok()?);
            let (offset, count) = (field.try_get_i64().ok()?, field.try_get_u8().ok()?);
            let epoch = |_| Some((field.try_get_i32().ok()?, field.try_get_i64().ok()?));
            let epochs = (0..count).map(epoch).collect::<Option<_>>()?;
            Some(Report {
                topic_id,
                index,
                leader_epoch,
                log: (0 <= offset).then(|| LogEnd::new(offset, epochs)),
            })
        };
        std::iter::from_fn(next).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::script::check;

    const CLUSTER: &str = "brokers-report
        broker 1
        broker 2
        broker 3
        create orders 0:1,2,3 => 1x3
        set topic:orders min.insync.replicas=2";

    #[test]
    fn a_killed_broker_leads_without_waiting_for_one_that_has_lost_power() {
        check(&format!(
            "{CLUSTER}
             register 2 intact
             register 3 intact
             unfence 2
             unfence 3
             fence 1
             show orders-0 => leader 2 epoch 1 isr [2, 3]"
        ));
    }

    #[test]
    fn no_election_waits_for_a_broker_that_is_unregistered() {
        check(&format!(
            "{CLUSTER}
             unregister 3
             register 1 tail
             register 2 tail
             unfence 1
             unfence 2
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             leader orders-0 => 2"
        ));
    }

    #[test]
    fn directories_of_different_registrations_are_an_old_disk() {
        let of = |broker_epoch| Intact {
            broker_epoch,
            topics: None,
        };
        assert_eq!(of(7).and(of(7)).loss(Some(7), Uuid::nil()), Loss::None);
        assert_eq!(of(7).and(of(5)).loss(Some(7), Uuid::nil()), Loss::Disk);
    }

    #[test]
    fn an_old_copy_of_a_disk_is_not_intact() {
        check(&format!(
            "{CLUSTER}
             register 2 old
             show orders-0 => leader 1 epoch 0 isr [1, 3]"
        ));
    }

    #[test]
    fn after_a_power_cut_of_all_the_longest_log_leads_in_whatever_order_they_return() {
        for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [3, 1, 2]] {
            let lines = order.map(|id| {
                let end = [15, 20, 5][id - 1];
                format!("register {id} tail\n unfence {id}\n report {id} orders-0 {end} 0:0")
            });
            check(&format!(
                "{CLUSTER}\n{}\n leader orders-0 => 2",
                lines.join("\n")
            ));
        }
    }

    #[test]
    fn the_last_isr_member_waits_for_a_replica_that_may_have_what_it_has_lost() {
        check(&format!(
            "{CLUSTER}
             set topic:orders min.insync.replicas=1
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             register 1 tail
             unfence 1
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             show orders-0 => leader -1 epoch 1 isr [] last [1]
             offline => partitions without a leader: 1. orders-0 waits for the logs of all of the brokers [1, 2, 3], which must not diverge
             report 3 orders-0 9 0:0
             show orders-0 => leader 3 epoch 2 isr [3] recovering"
        ));
    }

    /// A leader of epoch 2 may have had the log of broker 2, and committed it. A log with a record of epoch 2 rules that out.
    #[test]
    fn logs_that_diverge_before_the_last_leaders_epoch_wait_for_the_operator() {
        let waits = "leader orders-0 => -1\n elect unclean orders-0";
        for (last_epoch, operator) in [(1, waits), (2, "leader orders-0 => 3")] {
            check(&format!(
                "{CLUSTER}
                 set topic:orders min.insync.replicas=1
                 fence 1
                 unfence 1
                 isr 2 orders-0 1,2,3 => leader 2 epoch 1 isr [1, 2, 3]
                 fence 2
                 fence 3
                 unfence 2
                 unfence 3
                 show orders-0 => leader 1 epoch 2 isr [1]
                 register 1 tail
                 unfence 1
                 report 1 orders-0 0
                 report 2 orders-0 42 0:0
                 report 3 orders-0 38 0:0 {last_epoch}:37
                 {operator}
                 leader orders-0 => 3"
            ));
        }
    }

    #[test]
    fn an_election_that_an_operator_forces_takes_the_best_log_there_is() {
        check(&format!(
            "{CLUSTER}
             fence 3
             register 1 tail
             register 2 tail
             unfence 1
             unfence 2
             report 1 orders-0 5 0:0
             report 2 orders-0 8 0:0
             leader orders-0 => -1
             elect unclean orders-0
             leader orders-0 => 2"
        ));
    }

    #[test]
    fn a_log_that_is_gone_holds_up_the_election_only_if_no_other_was_complete() {
        for (other, leader) in [("tail", 2), ("old", -1)] {
            check(&format!(
                "{CLUSTER}
                 fence 3
                 unfence 3
                 register 1 tail
                 register 2 {other}
                 unfence 2
                 report 1 orders-0 none
                 report 2 orders-0 8 0:0
                 report 3 orders-0 5 0:0
                 leader orders-0 => {leader}"
            ));
        }
    }

    #[test]
    fn a_broker_of_another_release_keeps_the_rule_of_the_last_known_leader() {
        check(
            "broker 1
             brokers-report
             broker 2
             create orders 0:2,1 => 1x2
             isr 2 orders-0 2 => leader 2 epoch 0 isr [2]
             register 2 tail
             unfence 2
             leader orders-0 => 2",
        );
    }

    /// Broker 2 has led in epoch 1 and committed nothing. Broker 1 was elected after it, and has committed its records of epoch 0.
    #[test]
    fn a_later_epoch_does_not_beat_a_replica_that_had_every_committed_record() {
        let (one, two) = (
            LogEnd::new(10, vec![(0, 0)]),
            LogEnd::new(12, vec![(0, 0), (1, 8)]),
        );
        let cut = LogEnd::new(8, vec![(0, 0)]);
        let best = |logs: &[_], last_known: &[_]| best(logs, last_known, 2).map(|it| it.id);
        assert_eq!(best(&[(1, &one), (2, &two)], &[1]), Some(1));
        assert_eq!(best(&[(1, &one), (2, &two)], &[]), Some(2));
        assert_eq!(best(&[(1, &cut), (2, &two)], &[1]), Some(2));
    }

    #[test]
    fn fields_are_read_as_they_were_written_and_any_part_of_one_is_harmless() {
        let report = |log| Report {
            topic_id: Uuid::from_u128(7),
            index: 1,
            leader_epoch: 50,
            log,
        };
        let epochs = (0..50).map(|epoch| (epoch, i64::from(epoch))).collect();
        let reports = [report(Some(LogEnd::new(60, epochs))), report(None)];
        let field = Report::encode(&reports);
        assert_eq!(Report::decode(&field), reports);
        assert!((0..field.len()).all(|end| Report::decode(&field[..end]).len() < 2));
        for topics in [
            None,
            Some(BTreeSet::new()),
            Some([Uuid::from_u128(7)].into()),
        ] {
            let intact = Intact {
                broker_epoch: 9,
                topics,
            };
            assert_eq!(Intact::decode(&intact.encode()), Some(intact));
        }
    }
}

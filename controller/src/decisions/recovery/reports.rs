//! The log ends that brokers report (pure). The controller keeps them in memory only, and every heartbeat repeats them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, PartitionInfo, Topic};
use protocol::extensions::tag;
use uuid::Uuid;

use super::{
    LogEnd,
    comparison::{Comparison, Verdict, Wait},
    wants_reports,
};

/// A broker counts as starting for this long after a heartbeat that says so.
const STARTING_MS: i64 = 10_000;

/// The end of a replica's log. It cannot change while the partition has no leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub topic_id: Uuid,
    pub index: i32,
    /// The partition's leader epoch in the broker's metadata.
    pub leader_epoch: i32,
    /// `None` if the log is gone, and no failed directory may have it.
    pub log: Option<LogEnd>,
}

/// What one heartbeat reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerReport {
    pub logs: Vec<Report>,
    /// The ids and epochs of the brokers that were already fenced when the previous process fsynced its logs.
    pub synced_after: BTreeSet<(i32, i64)>,
    /// The broker is still opening its logs.
    pub is_starting: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Reports {
    brokers: BTreeMap<i32, Reported>,
    /// The time of the last heartbeat (ms).
    now: i64,
}

#[derive(Debug, Clone, Default)]
struct Reported {
    broker_epoch: i64,
    /// By topic id and index, each with the time of its first report in that leader epoch.
    logs: BTreeMap<(Uuid, i32), (Report, i64)>,
    synced_after: BTreeSet<(i32, i64)>,
    starting_at: Option<i64>,
}

impl Reports {
    /// Replaces the report of a broker. Entries that `image` does not need are dropped, which bounds the memory. `now` is in milliseconds
    /// of a monotonic clock.
    pub fn note(
        &mut self,
        image: &ClusterImage,
        id: i32,
        epoch: i64,
        mut report: BrokerReport,
        now: i64,
    ) {
        let is_registered =
            |id: &i32, epoch| image.brokers.get(id).is_some_and(|it| it.epoch == epoch);
        if !is_registered(&id, epoch) {
            return;
        }
        self.now = now;
        self.brokers
            .retain(|id, it| is_registered(id, it.broker_epoch));
        let before = self.brokers.remove(&id).unwrap_or_default().logs;
        let logs = report.logs.into_iter().filter_map(|log| {
            let key = (log.topic_id, log.index);
            let partition = image.topic_by_id(key.0)?.partitions.get(&key.1)?;
            let known = before
                .get(&key)
                .filter(|(it, _)| it.leader_epoch == log.leader_epoch);
            let since = known.map_or(now, |(_, since)| *since);
            (wants_reports(partition) && partition.replicas.contains(&id))
                .then_some((key, (log, since)))
        });
        report
            .synced_after
            .retain(|(id, epoch)| is_registered(id, *epoch));
        let reported = Reported {
            broker_epoch: epoch,
            logs: logs.collect(),
            synced_after: report.synced_after,
            starting_at: report.is_starting.then_some(now),
        };
        self.brokers.insert(id, reported);
    }

    /// Whether [`elect`](super::elect) could change a partition now.
    pub fn allow_election(&self, image: &ClusterImage) -> bool {
        self.comparisons(image).any(|(.., it)| {
            matches!(
                it.verdict(),
                Verdict::Elect { .. } | Verdict::StepDown { .. }
            )
        })
    }

    /// The partitions, by topic and index, that only a forced election gives a leader, because their logs diverge.
    pub fn diverged(&self, image: &ClusterImage) -> BTreeSet<(String, i32)> {
        let diverged = self
            .comparisons(image)
            .filter(|(.., it)| it.verdict() == Verdict::Wait(Wait::Diverged));
        diverged
            .map(|(topic, index, _)| (topic.name.to_string(), index))
            .collect()
    }

    /// A comparison for each partition that has a reported log.
    pub(super) fn comparisons<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (&'a Topic, i32, Comparison<'a>)> {
        let keys = self.brokers.values().flat_map(|it| it.logs.keys());
        BTreeSet::from_iter(keys)
            .into_iter()
            .filter_map(move |key| {
                let topic = image.topic_by_id(key.0)?;
                let partition = topic.partitions.get(&key.1)?;
                Some((&**topic, key.1, self.compare(image, *key, partition)))
            })
    }

    /// Only the reports of the registered processes count, and only from the partition's current leader epoch.
    pub(crate) fn compare<'a>(
        &'a self,
        image: &'a ClusterImage,
        key: (Uuid, i32),
        partition: &'a PartitionInfo,
    ) -> Comparison<'a> {
        let mut comparison = Comparison::new(image, partition);
        let mut synced_after: BTreeSet<&(i32, i64)> = BTreeSet::new();
        let registered = partition
            .replicas
            .iter()
            .filter_map(|id| image.brokers.get(id));
        for broker in registered {
            let reported = self
                .brokers
                .get(&broker.id)
                .filter(|it| it.broker_epoch == broker.epoch);
            let report = reported.and_then(|it| it.logs.get(&key));
            match report.filter(|(it, _)| it.leader_epoch == partition.leader_epoch) {
                Some((Report { log: Some(log), .. }, since)) => {
                    comparison.logs.push((broker.id, log));
                    if comparison.is_in_isr_or_elr(broker.id) {
                        comparison.claimed_for_ms = comparison.claimed_for_ms.max(self.now - since);
                    }
                    if partition
                        .last_known_eligible_leader_replicas
                        .contains(&broker.id)
                    {
                        synced_after.extend(reported.iter().flat_map(|it| &it.synced_after));
                    }
                }
                Some(_) => comparison.lost.push(broker.id),
                None => {
                    comparison.missing.push(broker.id);
                    let starting_at = reported.and_then(|it| it.starting_at);
                    if starting_at.is_some_and(|at| self.now - at < STARTING_MS) {
                        comparison.starting.push(broker.id);
                    }
                }
            }
        }
        let outdated = comparison.missing.iter().copied().filter(|id| {
            let broker = &image.brokers[id];
            broker.fenced
                && !partition.isr.contains(id)
                && synced_after.contains(&(*id, broker.epoch))
        });
        comparison.outdated = outdated.collect();
        // Among equal logs the first wins.
        comparison.logs.sort_by_key(|(id, _)| !image.is_active(*id));
        comparison
    }
}

impl BrokerReport {
    /// The tagged fields of a heartbeat, big-endian. `tag::LOG_REPORTS` has for each log the topic id, the index, the leader epoch and the
    /// [end](LogEnd::encode). `tag::SYNCED_AFTER` has ids and epochs.
    pub fn encode(&self) -> [(i32, Bytes); 2] {
        let (mut logs, mut brokers) = (Vec::new(), Vec::new());
        for report in &self.logs {
            logs.put_u128(report.topic_id.as_u128());
            logs.put_i32(report.index);
            logs.put_i32(report.leader_epoch);
            LogEnd::encode(report.log.as_ref(), &mut logs);
        }
        for (id, epoch) in &self.synced_after {
            brokers.put_i32(*id);
            brokers.put_i64(*epoch);
        }
        [
            (tag::LOG_REPORTS, logs.into()),
            (tag::SYNCED_AFTER, brokers.into()),
        ]
    }

    /// Decodes the complete entries. `None` if the broker does not report its logs.
    pub fn decode(fields: &BTreeMap<i32, Bytes>, is_starting: bool) -> Option<Self> {
        let mut logs = &fields.get(&tag::LOG_REPORTS)?[..];
        let mut brokers = fields.get(&tag::SYNCED_AFTER).map_or(&[][..], |it| it);
        let log = || {
            Some(Report {
                topic_id: Uuid::from_u128(logs.try_get_u128().ok()?),
                index: logs.try_get_i32().ok()?,
                leader_epoch: logs.try_get_i32().ok()?,
                log: LogEnd::decode(&mut logs)?,
            })
        };
        let broker = || Some((brokers.try_get_i32().ok()?, brokers.try_get_i64().ok()?));
        Some(Self {
            logs: std::iter::from_fn(log).collect(),
            synced_after: std::iter::from_fn(broker).collect(),
            is_starting,
        })
    }
}

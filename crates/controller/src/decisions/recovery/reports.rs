//! The brokers' reports of their logs (pure). The controller keeps them in memory only, and every heartbeat repeats them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use cluster::{ClusterImage, PartitionInfo, PartitionKey, Topic};
use protocol::extensions::tag;
use uuid::Uuid;

use super::{
    LogEnd, awaits_sync,
    comparison::{RecoveryWait, ReplicaComparison},
    wants_reports,
};

/// The log of a partition without a leader. Its end cannot change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLogReport {
    /// The partition's leader epoch in the broker's metadata.
    pub leader_epoch: i32,
    /// The end of the log, or `None` if the log is gone and no failed directory may have it.
    pub log: Option<LogEnd>,
}

/// The logs that one heartbeat reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerReport {
    pub logs: BTreeMap<PartitionKey, ReplicaLogReport>,
    /// The partition epoch in which the broker has synced each log that [awaits that](awaits_sync).
    pub synced: BTreeMap<PartitionKey, i32>,
}

/// The last report of each broker with its broker epoch, by broker id.
#[derive(Debug, Clone, Default)]
pub struct LogReports(BTreeMap<i32, (i64, BrokerReport)>);

impl LogReports {
    /// Replaces the report of a broker. Entries that `image` does not need are dropped, which bounds the memory.
    pub fn note(&mut self, image: &ClusterImage, id: i32, epoch: i64, mut report: BrokerReport) {
        let is_registered =
            |id: &i32, epoch| image.brokers.get(id).is_some_and(|it| it.epoch == epoch);
        let is_needed = |key: &PartitionKey| {
            find(image, key).is_some_and(|(.., it)| wants_reports(it) && it.replicas.contains(&id))
        };
        if is_registered(&id, epoch) {
            report.logs.retain(|key, _| is_needed(key));
            report.synced.retain(|key, _| is_needed(key));
            self.0.retain(|id, (epoch, _)| is_registered(id, *epoch));
            self.0.insert(id, (epoch, report));
        }
    }

    /// Whether [`decide`](super::decide) could change a partition now.
    pub(crate) fn allow_change(&self, image: &ClusterImage) -> bool {
        self.synced(image).next().is_some()
            || self.comparisons(image).any(|(_, it)| it.leader().is_ok())
    }

    /// Returns the logs that must delete records before broker `id` leads them, each with the start offset that it must advance to.
    pub fn deletions(&self, image: &ClusterImage, id: i32) -> BrokerReport {
        let deletion = |(key, report): (&PartitionKey, &ReplicaLogReport)| {
            let (topic, index, partition) = find(image, key).filter(|(.., it)| !it.has_leader())?;
            let Err(RecoveryWait::Deletion { best, start_offset }) =
                self.compare(image, topic, index, partition).leader()
            else {
                return None;
            };
            let mut report = (best == id).then(|| report.clone())?;
            report.log.as_mut()?.start_offset = Some(start_offset);
            Some((*key, report))
        };
        let logs = self.of(image, id).into_iter().flat_map(|it| &it.logs);
        BrokerReport { logs: logs.filter_map(deletion).collect(), synced: BTreeMap::new() }
    }

    /// The partitions whose whole ISR has synced since their last change.
    pub(super) fn synced<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (&'a Topic, i32, &'a PartitionInfo)> {
        let keys = BTreeSet::from_iter(self.0.values().flat_map(|(_, it)| it.synced.keys()));
        let partitions = keys.into_iter().filter_map(|key| find(image, key));
        partitions.filter(|(topic, index, partition)| {
            let synced_in = |id| self.of(image, id)?.synced.get(&(topic.id, *index));
            awaits_sync(partition)
                && partition.isr.iter().all(|id| synced_in(*id) == Some(&partition.partition_epoch))
        })
    }

    /// A comparison for each partition that has a reported log and no leader, with its index.
    pub(super) fn comparisons<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (i32, ReplicaComparison<'a>)> {
        let keys = BTreeSet::from_iter(self.0.values().flat_map(|(_, it)| it.logs.keys()));
        let partitions = keys.into_iter().filter_map(|key| find(image, key));
        let offline = partitions.filter(|(.., it)| !it.has_leader());
        offline.map(|(topic, index, it)| (index, self.compare(image, topic, index, it)))
    }

    /// Collects the replicas' reports on a partition. Only those from its current leader epoch count.
    pub(crate) fn compare<'a>(
        &'a self,
        image: &'a ClusterImage,
        topic: &'a Topic,
        index: i32,
        partition: &'a PartitionInfo,
    ) -> ReplicaComparison<'a> {
        let mut logs = Vec::new();
        let mut lost = Vec::new();
        let mut missing = Vec::new();
        let replicas = partition.replicas.iter();
        for &id in replicas.filter(|id| image.brokers.contains_key(id)) {
            let report = self.of(image, id).and_then(|it| it.logs.get(&(topic.id, index)));
            match report.filter(|it| it.leader_epoch == partition.leader_epoch) {
                Some(ReplicaLogReport { log: Some(log), .. }) => logs.push((id, log)),
                Some(_) => lost.push(id),
                None => missing.push(id),
            }
        }
        ReplicaComparison { image, topic, partition, logs, lost, missing }
    }

    /// Returns the report of broker `id`, or `None` if its registered process has sent none.
    fn of(&self, image: &ClusterImage, id: i32) -> Option<&BrokerReport> {
        let (epoch, report) = self.0.get(&id)?;
        (image.brokers.get(&id)?.epoch == *epoch).then_some(report)
    }
}

impl BrokerReport {
    /// Encodes the report as tagged fields of a heartbeat, big-endian. An entry of `tag::SYNCED_LOGS` has a topic id, an index and an
    /// epoch. In `tag::LOG_REPORTS` the [end](LogEnd::encode) follows these.
    pub fn encode(&self) -> [(i32, Bytes); 3] {
        let mut logs = Vec::new();
        let mut offsets = Vec::new();
        let mut synced = Vec::new();
        for (key, report) in &self.logs {
            put_entry(&mut logs, key, report.leader_epoch);
            LogEnd::encode(report.log.as_ref(), &mut logs, &mut offsets);
        }
        for (key, epoch) in &self.synced {
            put_entry(&mut synced, key, *epoch);
        }
        [
            (tag::LOG_REPORTS, logs.into()),
            (tag::LOG_OFFSETS, offsets.into()),
            (tag::SYNCED_LOGS, synced.into()),
        ]
    }

    /// Decodes the complete entries. Returns `None` if there is no report.
    pub fn decode(fields: &BTreeMap<i32, Bytes>) -> Option<Self> {
        let mut logs = &fields.get(&tag::LOG_REPORTS)?[..];
        let [mut offsets, mut synced] = [tag::LOG_OFFSETS, tag::SYNCED_LOGS]
            .map(|tag| fields.get(&tag).map_or(&[][..], |it| it));
        let log = || {
            let (key, leader_epoch) = get_entry(&mut logs)?;
            let log = LogEnd::decode(&mut logs, &mut offsets)?;
            Some((key, ReplicaLogReport { leader_epoch, log }))
        };
        Some(Self {
            logs: std::iter::from_fn(log).collect(),
            synced: std::iter::from_fn(|| get_entry(&mut synced)).collect(),
        })
    }
}

fn find<'a>(
    image: &'a ClusterImage,
    key: &PartitionKey,
) -> Option<(&'a Topic, i32, &'a PartitionInfo)> {
    let topic = image.topic_by_id(key.0)?;
    Some((topic, key.1, topic.partitions.get(&key.1)?))
}

fn put_entry(field: &mut Vec<u8>, (topic_id, index): &PartitionKey, epoch: i32) {
    field.put_u128(topic_id.as_u128());
    field.put_i32(*index);
    field.put_i32(epoch);
}

fn get_entry(field: &mut &[u8]) -> Option<(PartitionKey, i32)> {
    let topic_id = Uuid::from_u128(field.try_get_u128().ok()?);
    let key = (topic_id, field.try_get_i32().ok()?);
    Some((key, field.try_get_i32().ok()?))
}

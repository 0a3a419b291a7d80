//! Which replicas are in the ISR or the ELR, by the metadata logs on the nodes' disks. The judge does not read the last known ELR.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster::{ClusterImage, PartitionInfo};
use protocol::{
    batch::{Batch, BatchHeader},
    records::metadata::MetadataRecord,
};

use crate::{node::Node, setup::Partition};

pub(super) struct Members {
    image: ClusterImage,
    /// How much of its metadata log was read, for each node since its start.
    positions: BTreeMap<i32, usize>,
    /// By the partition's name.
    current: BTreeMap<String, BTreeSet<i32>>,
    /// Each partition's last ISR that was not empty.
    last_isr: BTreeMap<String, Vec<i32>>,
    /// How often each partition has got another leader.
    pub(super) elections: BTreeMap<String, usize>,
}

/// What has happened to a replica.
pub(super) enum Event {
    /// It is in neither the ISR nor the ELR any more.
    Left,
    /// Its leader has added it.
    JoinedIsr,
}

impl Members {
    pub(super) fn new() -> Self {
        Self {
            image: ClusterImage::empty(""),
            positions: BTreeMap::new(),
            current: BTreeMap::new(),
            last_isr: BTreeMap::new(),
            elections: BTreeMap::new(),
        }
    }

    /// A partition that is not known yet excuses no replica.
    pub(super) fn contains(&self, partition: &str, id: i32) -> bool {
        self.current.get(partition).is_none_or(|it| it.contains(&id))
    }

    /// Whether the broker is among the partition's replicas. As above, it is if the partition is not known yet.
    pub(super) fn is_assigned(&self, partition: &str, id: i32) -> bool {
        self.info(partition).is_none_or(|it| it.replicas.contains(&id))
    }

    pub(super) fn is_only(&self, partition: &str, id: i32) -> bool {
        self.current.get(partition).is_some_and(|it| it.iter().eq([&id]))
    }

    /// As [`Self::is_only`], but there may be an ELR.
    pub(super) fn is_alone_in_isr(&self, partition: Partition, id: i32) -> bool {
        let info = self.image.partition(partition.topic, partition.index);
        info.is_some_and(|it| it.isr == [id]) || self.is_only(&partition.to_string(), id)
    }

    pub(super) fn broker_epoch(&self, id: i32) -> Option<i64> {
        self.image.brokers.get(&id).map(|it| it.epoch)
    }

    /// The ISR, if all replicas are in it.
    pub(super) fn full_isr(&self, partition: &str) -> Option<Vec<i32>> {
        let info = self.info(partition)?;
        (info.isr.len() == info.replicas.len()).then(|| info.isr.clone())
    }

    pub(super) fn last_isr(&self, partition: &str) -> &[i32] {
        self.last_isr.get(partition).map_or(&[], Vec::as_slice)
    }

    fn info(&self, partition: &str) -> Option<&PartitionInfo> {
        let (topic, index) = partition.rsplit_once('-')?;
        self.image.partition(topic, index.parse().ok()?).map(AsRef::as_ref)
    }

    /// Reads what the node has appended. Each event comes with its partition and its broker.
    pub(super) fn follow(&mut self, node: &Node) -> Vec<(String, i32, Event)> {
        if node.process().is_none() {
            self.positions.remove(&node.id);
            return Vec::new();
        }
        let (position, mut events) = (self.positions.entry(node.id).or_default(), Vec::new());
        let mut rest = Bytes::from(node.disks.0[0].metadata_from(*position));
        while let Ok(header) = BatchHeader::parse(&rest)
            && header.size <= rest.len()
            && let Ok(batch) = Batch::parse(rest.split_to(header.size))
        {
            *position += header.size;
            if header.is_control() || header.base_offset <= self.image.offset {
                continue;
            }
            let before = self.image.clone();
            for record in batch.records(1 << 20).unwrap().map(Result::unwrap) {
                let decoded = MetadataRecord::decode(record.value.unwrap()).unwrap();
                self.image.replay(record.offset, &decoded).unwrap();
            }
            for topic in self.image.topics_changed_since(&before) {
                for (index, it) in &topic.partitions {
                    let name = format!("{}-{index}", topic.name);
                    if !it.isr.is_empty() {
                        self.last_isr.insert(name.clone(), it.isr.clone());
                    }
                    let old = before.topic_by_id(topic.id).and_then(|it| it.partitions.get(index));
                    let is_elected =
                        it.has_leader() && old.is_none_or(|old| old.leader != it.leader);
                    *self.elections.entry(name.clone()).or_default() += usize::from(is_elected);
                    if let Some(old) = old.filter(|old| old.leader_epoch == it.leader_epoch) {
                        let added = it.isr.iter().filter(|id| !old.isr.contains(id));
                        events.extend(added.map(|id| (name.clone(), *id, Event::JoinedIsr)));
                    }
                    let now = BTreeSet::from_iter(
                        it.isr.iter().chain(&it.eligible_leader_replicas).copied(),
                    );
                    let before = self.current.insert(name.clone(), now.clone()).unwrap_or_default();
                    events
                        .extend(before.difference(&now).map(|id| (name.clone(), *id, Event::Left)));
                }
            }
        }
        events
    }
}

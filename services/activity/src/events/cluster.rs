//! The events that follow from the difference between two cluster images.
//!
//! A partition's leader records the partition's changes. Every broker records fencings and lost leaders, because any broker may be the next
//! to fail. Partitions with the same change share one event.

use std::{collections::BTreeMap, sync::Arc};

use cluster::{ClusterImage, NO_LEADER, Topic};
use console::reports::events::{EventKind, EventPartitions};
use host::Host;

use super::RecentEvents;

/// The most partitions that an event names.
const NAMED_MAX: usize = 20;

#[derive(Default)]
struct PartitionChanges {
    /// The partitions with a new leader, by the old and the new leader.
    leaders: BTreeMap<(i32, i32), EventPartitions>,
    /// The partitions with a new ISR, by the removed and the added replicas.
    isrs: BTreeMap<(Vec<i32>, Vec<i32>), EventPartitions>,
}

impl RecentEvents {
    pub fn record_changes(&self, host: &Host, before: &ClusterImage, after: &ClusterImage) {
        // Until a starting broker sees its own registration, it replays changes of the past.
        let own = before.brokers.get(&host.node_id());
        if own.is_none_or(|own| own.epoch != host.epoch()) {
            return;
        }
        for (&node, broker) in after.brokers.iter().filter(|(id, _)| **id != host.node_id()) {
            let is_fenced = broker.fenced;
            if before.brokers.get(&node).is_none_or(|it| it.fenced) != is_fenced {
                self.record(EventKind::Fencing { node, is_fenced });
            }
        }
        let mut changes = PartitionChanges::default();
        for topic in after.topics_changed_since(before) {
            if let Some(old) = before.topic_by_id(topic.id) {
                changes.add(host.node_id(), old, topic);
            }
        }
        changes.kinds().for_each(|kind| self.record(kind));
    }
}

impl PartitionChanges {
    fn add(&mut self, node_id: i32, before: &Topic, after: &Topic) {
        for (index, new) in &after.partitions {
            let old = before.partitions.get(index);
            let Some(old) = old.filter(|old| !Arc::ptr_eq(old, new)) else {
                continue;
            };
            let add_to = |partitions: &mut EventPartitions| {
                partitions.count += 1;
                if partitions.named.len() < NAMED_MAX {
                    partitions.named.push((after.name.to_string(), *index));
                }
            };
            if old.leader != new.leader && [node_id, NO_LEADER].contains(&new.leader) {
                add_to(self.leaders.entry((old.leader, new.leader)).or_default());
            }
            let removed = without(&old.isr, &new.isr);
            let added = without(&new.isr, &old.isr);
            if new.leader == node_id && !(removed.is_empty() && added.is_empty()) {
                add_to(self.isrs.entry((removed, added)).or_default());
            }
        }
    }

    fn kinds(self) -> impl Iterator<Item = EventKind> {
        let leaders = self.leaders.into_iter();
        let leaders = leaders.map(|((from, to), partitions)| EventKind::LeaderChange {
            partitions,
            from,
            to,
        });
        let isrs = self.isrs.into_iter();
        let isrs = isrs.map(|((removed, added), partitions)| EventKind::IsrChange {
            partitions,
            removed,
            added,
        });
        isrs.chain(leaders)
    }
}

fn without(all: &[i32], others: &[i32]) -> Vec<i32> {
    let mut rest = all.to_vec();
    rest.retain(|id| !others.contains(id));
    rest.sort_unstable();
    rest
}

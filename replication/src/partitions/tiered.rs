//! Replicas of tiered topics on a broker without tiered storage. The broker neither leads nor follows them.
//!
//! The older part of a tiered log is in remote storage. A replica that cannot read it would report the start of its local part as
//! the log start offset, and the next leader would then delete the remote segments before that offset. So the log is not opened, and
//! retention and compaction do not see it. The replica counts as offline, and another one is elected.

use std::sync::Arc;

use cluster::{ClusterImage, ResourceKind, Topic, is_tiered};
use tracing::{error, info};

use super::{
    Applied, Partitions,
    replica_table::{Index, Slot, TopicPartitions},
};

pub(super) const ENABLE: &str = "remote.storage.enable";

impl Partitions {
    /// Whether the topic is tiered, and this broker cannot serve that.
    pub(super) fn must_hold(&self, image: &ClusterImage, topic: &Topic) -> bool {
        let overrides = image.config(ResourceKind::Topic, &topic.name);
        is_tiered(image, topic)
            && overrides.is_some_and(|it| (self.config_of)(it).log.tiering.is_none())
    }

    pub(super) fn has_remote_storage(&self) -> bool {
        let tiered = [(ENABLE.to_owned(), "true".to_owned())].into();
        (self.config_of)(&tiered).log.tiering.is_some()
    }

    /// Takes this broker's replicas of a tiered topic offline. Blocks.
    pub(super) fn hold_tiered(&self, state: &mut Applied, index: &mut Index, topic: &Arc<Topic>) {
        let known = index.by_id.get(&topic.id);
        let mut slots = Vec::new();
        for (&at, info) in &topic.partitions {
            if !info.replicas.contains(&self.node_id) {
                continue;
            }
            let name = format!("{}-{at}", topic.name);
            let found = match known.and_then(|known| known.slots.get(&at)) {
                Some(Slot::Offline | Slot::Tiered(_)) => continue,
                Some(Slot::Lost) => Vec::new(),
                Some(Slot::Here(partition)) => {
                    partition.close();
                    self.fetchers.follow([partition]);
                    let home = partition.home();
                    if let Err(err) = home.log.close() {
                        error!(partition = name, %err, "cannot close the log");
                    }
                    vec![Arc::clone(&home.directory)]
                }
                None => state.unclaimed.remove(&name).unwrap_or_default(),
            };
            slots.push((at, Slot::Tiered(found)));
        }
        if !slots.is_empty() {
            error!(
                topic = &*topic.name,
                partitions = slots.len(),
                "the topic has remote.storage.enable=true, and this broker does not have remote.log.storage.system.enable=true: it \
                 neither leads nor follows the topic's partitions, because that would delete their remote records. Their files are \
                 left as they are"
            );
            index.extend(topic, slots);
        }
    }

    /// Lets the logs of a topic that is no longer tiered be opened, as at a start. Returns whether there are any.
    pub(super) fn release_tiered(
        &self,
        state: &mut Applied,
        index: &mut Index,
        topic: &Topic,
    ) -> bool {
        let is_held = |slot: &Slot| matches!(slot, Slot::Tiered(_));
        let known = index.by_id.get(&topic.id);
        let Some(known) = known.filter(|known| known.slots.values().any(is_held)) else {
            return false;
        };
        let mut left = TopicPartitions::clone(known);
        left.slots.retain(|_, slot| !is_held(slot));
        for (at, slot) in &known.slots {
            if let Slot::Tiered(found) = slot {
                let name = format!("{}-{at}", topic.name);
                state.unclaimed.insert(name, found.clone());
            }
        }
        index.insert(left);
        info!(topic = &*topic.name, "the topic is no longer tiered");
        true
    }
}

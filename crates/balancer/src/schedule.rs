//! Chooses the moves of a plan that start now.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use cluster::{ClusterImage, PartitionKey};

use crate::{
    ReplicaMove,
    directories::limit_bytes,
    model::ClusterModel,
    tasks::{OwnMove, TaskUpdate},
};

/// The most moves of one round that copy nothing. Each can change a leader, which its clients notice.
const INSTANT_MAX: usize = 100;

/// The actions that the controller is to decide, all in one batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalancerActions {
    pub start: Vec<ReplicaMove>,
    /// The partitions whose moves are to be cancelled. The balancer cancels only its own.
    pub cancel: Vec<PartitionKey>,
    pub updates: Vec<TaskUpdate>,
    /// The decommissioned brokers that have no replicas and whose process has exited.
    pub unregister: Vec<i32>,
}

impl BalancerActions {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The slots that the moves in progress occupy.
#[derive(Default)]
struct MoveSlots<'a> {
    /// The number of copies that each broker receives, or sends as the leader, by broker id.
    copies: BTreeMap<i32, usize>,
    /// The bytes that each broker receives for the copies that start in this round, by broker id.
    arriving_bytes: BTreeMap<i32, u64>,
    instant_count: usize,
    /// The internal topics in which a leader is about to change. Its successor must load the partition, so they change one at a time.
    reloading: BTreeSet<&'a str>,
}

/// Returns the planned moves that can start now. `copying` are the balancer's reassignments that have a leader to copy from.
///
/// A repair helps whenever it starts, so one that must wait is passed over. The other moves are only known to help in the plan's order, so
/// the first that must wait ends the round.
pub(crate) fn startable(
    model: &ClusterModel<'_>,
    image: &ClusterImage,
    copying: &[(PartitionKey, &OwnMove)],
) -> Vec<ReplicaMove> {
    let mut slots = MoveSlots::default();
    for ((topic_id, index), own) in copying {
        let Some(topic) = image.topic_by_id(*topic_id) else {
            continue;
        };
        let Some(info) = topic.partitions.get(index) else {
            continue;
        };
        slots.count_copy(info.leader, own.target);
        if info.removing_replicas.contains(&info.leader) {
            slots.reloading.insert(&topic.name);
        }
    }
    let mut started = Vec::new();
    let mut seen = HashSet::new();
    let mut has_passed_over = false;
    for planned in &model.moves {
        let is_first = seen.insert(planned.key());
        let is_next = !has_passed_over || !planned.reason.evens_out();
        if is_first && is_next && slots.take(model, image, planned).is_some() {
            started.push(planned.clone())
        } else {
            has_passed_over = true
        }
    }
    started
}

impl<'a> MoveSlots<'a> {
    fn take(
        &mut self,
        model: &ClusterModel<'_>,
        image: &ClusterImage,
        planned: &'a ReplicaMove,
    ) -> Option<()> {
        let info = image.partition_by_key(planned.key())?;
        let changes_leader = match planned.added() {
            Some(_) => !planned.after.contains(&info.leader),
            None => planned.after.first() != Some(&info.leader),
        };
        let reloads = changes_leader && model.settings.is_internal(&planned.topic);
        if info.is_reassigning() || reloads && self.reloading.contains(&*planned.topic) {
            return None;
        }
        match planned.added() {
            Some(target) => self.take_copy(model, info.leader, target, planned.size_bytes)?,
            None if self.instant_count < INSTANT_MAX => self.instant_count += 1,
            None => return None,
        }
        self.reloading.extend(reloads.then_some(&*planned.topic));
        Some(())
    }

    /// Takes the slots for a copy, or returns `None` if it must wait. The target's room is checked again, because the plan may count on
    /// room that other moves have yet to make.
    fn take_copy(
        &mut self,
        model: &ClusterModel<'_>,
        leader: i32,
        target: i32,
        size_bytes: u64,
    ) -> Option<()> {
        let is_busy =
            |id| self.copies.get(&id).is_some_and(|it| model.settings.moves_per_broker <= *it);
        if is_busy(leader) || is_busy(target) {
            return None;
        }
        let broker = &model.brokers[model.position_of(target)?];
        let arriving_bytes = self.arriving_bytes.entry(target).or_default();
        let used_bytes = broker.space.other_bytes + broker.present.size_bytes + *arriving_bytes;
        if limit_bytes(broker.space.total_bytes, model.settings) < used_bytes + size_bytes {
            return None;
        }
        *arriving_bytes += size_bytes;
        self.count_copy(leader, target);
        Some(())
    }

    fn count_copy(&mut self, leader: i32, target: i32) {
        for id in [leader, target] {
            *self.copies.entry(id).or_default() += 1;
        }
    }
}

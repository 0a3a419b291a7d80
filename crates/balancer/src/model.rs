//! The cluster as it will be when the reassignments in progress and the moves planned so far have ended.
//!
//! Brokers, racks, topics and partitions are named by their positions in the model, because a plan looks them up millions of times.

mod build;

use std::{collections::BTreeMap, ops::Range};

use cluster::{PartitionInfo, PartitionKey};
use uuid::Uuid;

use crate::{
    BalancerSettings, MoveReason, ReplicaMove,
    obstacles::{BalancerGoal, BlockingCause, Obstacles},
    status::{BrokerLoad, BrokerState},
};

/// The brokers, topics and partitions after all planned moves, with those moves and their obstacles.
#[derive(Clone)]
pub(crate) struct ClusterModel<'a> {
    pub(crate) settings: &'a BalancerSettings,
    /// The brokers, in ascending order of their ids.
    pub(crate) brokers: Vec<ModelBroker<'a>>,
    pub(crate) topics: Vec<ModelTopic<'a>>,
    pub(crate) partitions: Vec<ModelPartition<'a>>,
    /// The id of a broker that has no rack while others have one. Dead and decommissioned brokers do not count.
    pub(crate) rackless_id: Option<i32>,
    /// Whether nearly all writes go to partitions whose rates have settled.
    pub(crate) knows_write_rates: bool,
    pub(crate) moves: Vec<ReplicaMove>,
    pub(crate) obstacles: Obstacles,
}

#[derive(Clone)]
pub(crate) struct ModelBroker<'a> {
    pub(crate) id: i32,
    /// The position of the rack's first broker. Brokers without a rack share one, unless there is a [`ClusterModel::rackless_id`].
    pub(crate) rack: usize,
    pub(crate) rack_name: Option<&'a str>,
    pub(crate) state: BrokerState,
    pub(crate) is_decommissioned: bool,
    pub(crate) space: BrokerSpace,
    /// The load after all moves. It counts preferred leaders as leaders.
    pub(crate) load: BrokerLoad,
    /// The sum of the [peaks](ModelPartition::peak_bytes) of the broker's partitions. It spans many reports, so 64 bits could overflow.
    pub(crate) peak_bytes: u128,
    /// The most by which the size of one of the broker's partitions has varied lately.
    pub(crate) swing_bytes: u64,
    /// The load according to the image, in which a moving replica is on both brokers. It counts the actual leaders.
    pub(crate) present: BrokerLoad,
}

/// The space on all of a broker's disks together. All numbers are zero if the broker has not reported.
#[derive(Clone, Copy, Default)]
pub(crate) struct BrokerSpace {
    pub(crate) size_bytes: u64,
    /// The part of the size that replicas may count on.
    pub(crate) total_bytes: u64,
    pub(crate) other_bytes: u64,
    /// The largest replica that one of the disks could hold. `None` if none takes replicas.
    pub(crate) replica_bytes_max: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct ModelTopic<'a> {
    pub(crate) id: Uuid,
    pub(crate) name: &'a str,
    pub(crate) partitions: Range<usize>,
    /// The replication factor that an operator has requested.
    pub(crate) factor: Option<usize>,
    pub(crate) is_excluded: bool,
    /// The racks of `sordini.leader.racks`, without those that no broker has.
    pub(crate) leader_racks: Vec<usize>,
    /// The number of the topic's partitions on each broker, for each [`PartitionRole`].
    counts: [BTreeMap<usize, u32>; 2],
}

#[derive(Clone)]
pub(crate) struct ModelPartition<'a> {
    pub(crate) topic: usize,
    pub(crate) index: i32,
    pub(crate) info: &'a PartitionInfo,
    /// The brokers with a replica. The first is the preferred leader.
    pub(crate) replicas: Vec<usize>,
    /// The broker that leads. A change of the preferred leader is also an election.
    pub(crate) leader: Option<usize>,
    /// The size of the partition's largest replica. A smaller replica may still grow to this size.
    pub(crate) size_bytes: u64,
    /// The partition's greatest [recent size](crate::sizes), by which bytes are evened out.
    pub(crate) peak_bytes: u64,
    pub(crate) write_rate: u64,
    /// Whether an operator's reassignment is in progress.
    pub(crate) is_reassigned: bool,
    /// Whether the partition has moved too recently to be moved again for an even load.
    pub(crate) is_resting: bool,
    /// Whether the partition has a leader, all replicas are in sync, and no reassignment is in progress.
    pub(crate) is_healthy: bool,
}

/// The role of a broker in a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionRole {
    Replica,
    PreferredLeader,
}

impl ClusterModel<'_> {
    pub(crate) fn position_of(&self, id: i32) -> Option<usize> {
        self.brokers.binary_search_by_key(&id, |it| it.id).ok()
    }

    pub(crate) fn key_of(&self, partition: usize) -> PartitionKey {
        (self.topic_of(partition).id, self.partitions[partition].index)
    }

    pub(crate) fn topic_of(&self, partition: usize) -> &ModelTopic<'_> {
        &self.topics[self.partitions[partition].topic]
    }

    /// Returns how many replicas besides `leaving` share the rack of `broker`.
    pub(crate) fn rack_mates(
        &self,
        partition: usize,
        broker: usize,
        leaving: Option<usize>,
    ) -> usize {
        let others = self.partitions[partition]
            .replicas
            .iter()
            .filter(|it| **it != broker && Some(**it) != leaving);
        others.filter(|it| self.brokers[**it].rack == self.brokers[broker].rack).count()
    }

    /// The place of a broker's rack in the topic's `sordini.leader.racks`. Racks that are not listed share the last place.
    pub(crate) fn rank(&self, partition: usize, broker: usize) -> usize {
        let racks = &self.topic_of(partition).leader_racks;
        racks.iter().position(|it| *it == self.brokers[broker].rack).unwrap_or(racks.len())
    }

    /// The best rank of the replicas besides `leaving`.
    pub(crate) fn best_rank(&self, partition: usize, leaving: Option<usize>) -> usize {
        let staying = self.partitions[partition].replicas.iter().filter(|it| Some(**it) != leaving);
        staying.map(|it| self.rank(partition, *it)).min().unwrap_or(usize::MAX)
    }

    /// The first replica that is in sync, or will be when it is copied.
    pub(crate) fn first_in_sync(&self, partition: usize) -> Option<usize> {
        let ModelPartition { replicas, info, .. } = &self.partitions[partition];
        replicas.iter().copied().find(|it| {
            let id = &self.brokers[*it].id;
            info.isr.contains(id)
                || info.adding_replicas.contains(id)
                || !info.replicas.contains(id)
        })
    }

    /// Whether a broker can take a new replica of the partition, and then uses at most `used_bytes_max` of its total.
    pub(crate) fn fits(
        &self,
        partition: usize,
        broker: usize,
        used_bytes_max: fn(u64, &BalancerSettings) -> u64,
    ) -> bool {
        let partition = &self.partitions[partition];
        let target = &self.brokers[broker];
        target.is_target()
            && !partition.replicas.contains(&broker)
            && Some(partition.size_bytes) <= target.space.replica_bytes_max
            && target.used_bytes() + partition.size_bytes
                <= used_bytes_max(target.space.total_bytes, self.settings)
    }

    /// Plans a new replica on `to`. It replaces the one on `from`, if that is given.
    pub(crate) fn copy(
        &mut self,
        partition: usize,
        from: Option<usize>,
        to: usize,
        reason: MoveReason,
    ) {
        let mut replicas = self.partitions[partition].replicas.clone();
        match replicas.iter_mut().find(|it| Some(**it) == from) {
            Some(place) => *place = to,
            None => replicas.push(to),
        }
        self.assign(partition, replicas, reason);
    }

    /// Plans that the replica on `to` becomes the preferred leader.
    pub(crate) fn prefer(&mut self, partition: usize, to: usize, reason: MoveReason) {
        let mut replicas = self.partitions[partition].replicas.clone();
        replicas.sort_by_key(|it| *it != to);
        self.assign(partition, replicas, reason);
    }

    /// Plans a move to these replicas. They are sorted by `sordini.leader.racks`, so that elections follow it.
    pub(crate) fn assign(&mut self, at: usize, mut replicas: Vec<usize>, reason: MoveReason) {
        replicas.sort_by_key(|it| self.rank(at, *it));
        let partition = &self.partitions[at];
        let topic = self.topic_of(at);
        let ids = |replicas: &[usize]| replicas.iter().map(|it| self.brokers[*it].id).collect();
        let is_copy = replicas.iter().any(|it| !partition.replicas.contains(it));
        self.moves.push(ReplicaMove {
            topic: topic.name.to_owned(),
            topic_id: topic.id,
            index: partition.index,
            partition_epoch: partition.info.partition_epoch,
            before: ids(&partition.replicas),
            after: ids(&replicas),
            reason,
            size_bytes: if is_copy { partition.size_bytes } else { 0 },
        });
        self.remove_load(at);
        self.partitions[at].replicas = replicas;
        self.add_load(at);
        self.replace_leader(at, !is_copy);
    }

    /// Elects a leader as the controller would, if the present one is no longer a replica or if `must_yield` is set.
    fn replace_leader(&mut self, at: usize, must_yield: bool) {
        let ModelPartition { leader, replicas, .. } = &self.partitions[at];
        if leader.is_some_and(|it| must_yield || !replicas.contains(&it)) {
            self.partitions[at].leader = self.first_in_sync(at);
        }
    }

    /// Notes that `cause` keeps the partition from reaching `goal`.
    pub(crate) fn block(&mut self, goal: BalancerGoal, cause: BlockingCause, partition: usize) {
        let ModelPartition { topic, index, .. } = self.partitions[partition];
        self.obstacles.note_partition(goal, cause, self.topics[topic].name, index);
    }

    fn add_load(&mut self, at: usize) {
        let partition = &self.partitions[at];
        for (place, broker) in partition.replicas.iter().enumerate() {
            self.brokers[*broker].load.add(partition, place == 0);
            self.brokers[*broker].peak_bytes += u128::from(partition.peak_bytes);
            for counts in &mut self.topics[partition.topic].counts[..=usize::from(place == 0)] {
                *counts.entry(*broker).or_default() += 1;
            }
        }
    }

    fn remove_load(&mut self, at: usize) {
        let partition = &self.partitions[at];
        for (place, broker) in partition.replicas.iter().enumerate() {
            self.brokers[*broker].load.remove(partition, place == 0);
            self.brokers[*broker].peak_bytes -= u128::from(partition.peak_bytes);
            for counts in &mut self.topics[partition.topic].counts[..=usize::from(place == 0)] {
                counts.entry(*broker).and_modify(|count| *count -= 1);
            }
        }
    }
}

impl ModelBroker<'_> {
    /// Whether the broker may get replicas now.
    pub(crate) fn is_target(&self) -> bool {
        self.state == BrokerState::Active && !self.is_decommissioned
    }

    /// Whether the broker may get replicas now, or after a restart or an upgrade.
    pub(crate) fn may_be_target(&self) -> bool {
        !matches!(self.state, BrokerState::Cordoned | BrokerState::Dead) && !self.is_decommissioned
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(self.state, BrokerState::Offline | BrokerState::Dead)
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.space.other_bytes + self.load.size_bytes
    }
}

impl ModelTopic<'_> {
    pub(crate) fn count(&self, role: PartitionRole, broker: usize) -> u32 {
        self.counts[role as usize].get(&broker).copied().unwrap_or(0)
    }

    pub(crate) fn count_max(&self, role: PartitionRole) -> u32 {
        self.counts[role as usize].values().copied().max().unwrap_or(0)
    }
}

impl ModelPartition<'_> {
    /// The brokers that have this role.
    pub(crate) fn holders(&self, role: PartitionRole) -> &[usize] {
        match role {
            PartitionRole::Replica => &self.replicas,
            PartitionRole::PreferredLeader => self.replicas.get(..1).unwrap_or_default(),
        }
    }
}

impl BrokerLoad {
    fn add(&mut self, partition: &ModelPartition<'_>, is_leader: bool) {
        self.replicas += 1;
        self.leaders += u64::from(is_leader);
        self.size_bytes += partition.size_bytes;
        self.write_rate += partition.write_rate;
    }

    fn remove(&mut self, partition: &ModelPartition<'_>, is_leader: bool) {
        self.replicas -= 1;
        self.leaders -= u64::from(is_leader);
        self.size_bytes -= partition.size_bytes;
        self.write_rate -= partition.write_rate;
    }
}

//! The number of times that consumers have started at the same offset of a partition, which reveals a crash loop on one record (pure).
//!
//! A consumer fetches the committed offsets of the partitions that it is assigned. Monitors fetch them too, so at most one fetch counts
//! after each join of a member, and only from another connection than the last.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::SocketAddr,
};

use console::reports::groups::RESTARTS_MIN;
use coordinator::group::rebalance::RebalanceCause;
use uuid::Uuid;

/// The limits on groups, and on the partitions of all groups. Beyond them, the group that has rebalanced least recently is forgotten.
const GROUPS_MAX: usize = 1000;
const PARTITIONS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub struct ConsumerStarts {
    hasher: RandomState,
    /// The groups by the hash of their id, because an id may be long.
    groups: HashMap<u64, GroupStarts>,
    partition_count: usize,
    /// The number of rebalances that have been noted, in all groups.
    rebalance_count: u64,
}

#[derive(Debug, Default)]
struct GroupStarts {
    /// The value of `rebalance_count` at the group's last rebalance.
    rebalance: u64,
    /// The starts by topic id and partition index.
    partitions: HashMap<(Uuid, i32), PartitionStarts>,
}

#[derive(Debug, Clone, Copy)]
pub struct PartitionStarts {
    /// The committed offset, or -1 if there is none.
    pub offset: i64,
    pub count: u64,
    /// The times of the last starts, oldest first.
    pub times_ms: [i64; RESTARTS_MIN],
    rebalance: u64,
    client: SocketAddr,
}

impl ConsumerStarts {
    pub(crate) fn note_rebalance(&mut self, group: &str, cause: Option<RebalanceCause>) {
        if !matches!(
            cause,
            Some(RebalanceCause::Join | RebalanceCause::Rejoin | RebalanceCause::Replacement)
        ) {
            return;
        }
        self.rebalance_count += 1;
        let group = self.groups.entry(self.hasher.hash_one(group));
        group.or_default().rebalance = self.rebalance_count;
        self.shrink();
    }

    /// Notes an OffsetFetch. `offsets` are those that `client` has received, by topic id and partition index.
    pub fn note_fetch(
        &mut self,
        group: &str,
        client: SocketAddr,
        offsets: impl Iterator<Item = ((Uuid, i32), i64)>,
        now: i64,
    ) {
        let Some(GroupStarts { rebalance, partitions }) =
            self.groups.get_mut(&self.hasher.hash_one(group))
        else {
            return;
        };
        self.partition_count -= partitions.len();
        for (partition, offset) in offsets.take(PARTITIONS_MAX) {
            let first = PartitionStarts {
                offset,
                count: 1,
                times_ms: [now; RESTARTS_MIN],
                rebalance: *rebalance,
                client,
            };
            let start = partitions.entry(partition).or_insert(first);
            if start.offset != offset {
                *start = first;
            } else if start.rebalance != *rebalance && start.client != client {
                start.times_ms[0] = now;
                start.times_ms.rotate_left(1);
                start.count += 1;
                start.rebalance = *rebalance;
                start.client = client;
            }
        }
        self.partition_count += partitions.len();
        self.shrink();
    }

    /// Returns the partitions in which consumers have started at least [`RESTARTS_MIN`] times at one offset.
    pub fn repeated(&self, group: &str) -> Vec<((Uuid, i32), PartitionStarts)> {
        let group = self.groups.get(&self.hasher.hash_one(group));
        let starts = group.into_iter().flat_map(|it| &it.partitions);
        let repeated = starts.filter(|(_, it)| RESTARTS_MIN as u64 <= it.count);
        repeated.map(|(partition, start)| (*partition, *start)).collect()
    }

    fn shrink(&mut self) {
        while GROUPS_MAX < self.groups.len() || PARTITIONS_MAX < self.partition_count {
            let oldest = self.groups.iter().min_by_key(|(_, it)| it.rebalance);
            let oldest = oldest.map(|(key, _)| *key);
            let forgotten = oldest.and_then(|key| self.groups.remove(&key));
            self.partition_count -= forgotten.map_or(0, |it| it.partitions.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is whether a member has joined or left, the client's port, and the offset that it gets. Returns the count of starts.
    fn count(steps: &[(bool, u16, i64)]) -> Option<u64> {
        let mut starts = ConsumerStarts::default();
        for &(has_joined, port, offset) in steps {
            let cause = if has_joined { RebalanceCause::Join } else { RebalanceCause::Leave };
            starts.note_rebalance("g", Some(cause));
            let offsets = [((Uuid::nil(), 0), offset)].into_iter();
            starts.note_fetch("g", ([127, 0, 0, 1], port).into(), offsets, 0);
        }
        starts.repeated("g").pop().map(|(_, it)| it.count)
    }

    #[test]
    fn only_a_new_consumer_at_the_same_offset_is_a_restart() {
        assert_eq!(count(&[(true, 1, 0), (true, 2, 7), (true, 3, 7), (true, 4, 7)]), Some(3));
        assert_eq!(count(&[(true, 1, 7), (true, 2, 7), (true, 3, 7), (true, 4, 8)]), None);
        // A member that stays through rebalances, and a monitor.
        assert_eq!(count(&[(true, 1, 7), (true, 1, 7), (true, 1, 7)]), None);
        assert_eq!(count(&[(true, 1, 7), (false, 2, 7), (false, 3, 7)]), None);
    }

    #[test]
    fn many_groups_and_partitions_displace_the_oldest() {
        let mut starts = ConsumerStarts::default();
        for group in (0..2 * GROUPS_MAX).map(|it| it.to_string()) {
            starts.note_rebalance(&group, Some(RebalanceCause::Join));
            let offsets = (0..100).map(|index| ((Uuid::nil(), index), 0));
            starts.note_fetch(&group, ([127, 0, 0, 1], 1).into(), offsets, 0);
        }
        assert_eq!((starts.groups.len(), starts.partition_count), (200, PARTITIONS_MAX));
    }
}

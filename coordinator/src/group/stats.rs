//! Statistics of groups for monitoring: counters, and a snapshot of the current state.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use super::GroupCoordinator;

/// Counters over all partitions of a broker since its start. Records replayed while a partition loads are not counted,
/// because they are past events.
#[derive(Debug, Default)]
pub struct Stats {
    pub offset_commits: Count,
    pub offset_expirations: Count,
    pub offset_deletions: Count,
    /// Of classic groups: those that ended with an assignment.
    pub completed_rebalances: Count,
    /// Of groups of the consumer protocol: whenever one comes into another epoch.
    pub consumer_rebalances: Count,
}

#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, times: usize) {
        self.0.fetch_add(times as u64, Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Groups as they were at one moment. It is made while requests wait, and is therefore a copy of the least there is
/// to compute the rest from.
#[derive(Debug, Default)]
pub struct View {
    /// Groups by protocol and state.
    pub counts: BTreeMap<(&'static str, &'static str), usize>,
    pub offset_count: usize,
    pub groups: Vec<GroupView>,
    /// There are more, for which there was no room.
    pub left_out: usize,
}

#[derive(Debug)]
pub struct GroupView {
    pub id: Arc<str>,
    pub member_count: usize,
    pub topics: Vec<TopicView>,
}

#[derive(Debug)]
pub struct TopicView {
    pub name: Arc<str>,
    /// Partitions and their committed offsets.
    pub offsets: Vec<(i32, i64)>,
}

impl GroupCoordinator {
    /// Adds this partition's groups. `room` is the number of groups, topics and partitions that still fit.
    pub fn show(&self, to: &mut View, room: &mut usize) {
        to.offset_count += self.offsets.count();
        for (id, group) in &self.groups {
            *to.counts
                .entry((group.kind().name(), group.state()))
                .or_default() += 1;
            let topics = self.offsets.of(id);
            let topics = topics.into_iter().flatten();
            let size = 1 + topics
                .clone()
                .map(|(_, known)| 1 + known.len())
                .sum::<usize>();
            let Some(left) = room.checked_sub(size) else {
                to.left_out += 1;
                continue;
            };
            *room = left;
            let topics = topics.map(|(topic, partitions)| {
                let offsets = partitions.iter().map(|it| (it.partition, it.offset));
                TopicView {
                    name: Arc::clone(topic),
                    offsets: offsets.collect(),
                }
            });
            to.groups.push(GroupView {
                id: Arc::clone(id),
                member_count: group.member_count(),
                topics: topics.collect(),
            });
        }
    }
}

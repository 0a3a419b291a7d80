//! Statistics of groups for monitoring: counters, and a snapshot of the current state.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use cluster::ClusterImage;
use uuid::Uuid;

use super::{Group, GroupCoordinator};

/// Counters over all partitions of a broker since its start. Records replayed while a partition loads are not counted,
/// because they are past events.
#[derive(Debug, Default)]
pub struct Stats {
    pub offset_commits: Count,
    pub offset_expirations: Count,
    pub offset_deletions: Count,
    /// The rebalances of classic groups that ended with an assignment.
    pub completed_rebalances: Count,
    /// The rebalances of groups of the consumer protocol. Each new epoch counts as one.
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
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// The state, as ListGroups names it.
    pub state: &'static str,
    pub member_count: usize,
    pub topics: Vec<TopicView>,
}

#[derive(Debug)]
pub struct TopicView {
    pub name: Arc<str>,
    /// Partitions and their committed offsets.
    pub offsets: Vec<(i32, i64)>,
}

/// One group in full.
#[derive(Debug)]
pub struct Detail {
    /// This has the same meaning as in [`GroupView`].
    pub kind: &'static str,
    pub state: &'static str,
    pub members: Vec<MemberView>,
    /// In the order of topics and partitions.
    pub commits: Vec<Commit>,
}

#[derive(Debug)]
pub struct MemberView {
    pub id: Arc<str>,
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The host, as DescribeGroups has it, with a leading slash.
    pub client_host: String,
    /// By topic. Empty in a classic group whose members are not consumers.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// A rebalance cannot end before this member rejoins, assigns or revokes.
    pub is_awaited: bool,
}

/// A partition's last commit.
#[derive(Debug)]
pub struct Commit {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// A topic's partitions under its name. `None` if the topic has been deleted.
pub(super) fn named<'a>(
    topic_id: Uuid,
    indexes: impl IntoIterator<Item = &'a i32>,
    image: &ClusterImage,
) -> Option<(String, Vec<i32>)> {
    let name = image.topic_by_id(topic_id)?.name.to_string();
    Some((name, indexes.into_iter().copied().collect()))
}

impl GroupCoordinator {
    /// `None` if this partition does not have the group.
    pub fn detail(&self, group_id: &str, image: &ClusterImage) -> Option<Detail> {
        let group = self.groups.get(group_id)?;
        let topics = self.offsets.visible(group_id, image);
        let commits = topics.flat_map(|(topic, partitions)| {
            partitions.map(move |it| Commit {
                topic: Arc::clone(topic),
                partition: it.partition,
                offset: it.offset,
                timestamp: it.commit_timestamp,
            })
        });
        Some(Detail {
            kind: group.kind().name(),
            state: group.state(),
            members: match group {
                Group::Classic(group) => group.member_views(),
                Group::Consumer(group) => group.member_views(image),
                Group::Share(group) => group.member_views(image),
                Group::Streams(group) => group.member_views(),
            },
            commits: commits.collect(),
        })
    }

    /// The topics to which the members of a classic group subscribe. Empty for other groups, and if a subscription cannot be read.
    pub fn classic_subscription(&self, group_id: &str) -> Vec<String> {
        match self.groups.get(group_id) {
            Some(Group::Classic(group)) => group.subscribed_topics().map(str::to_owned).collect(),
            _ => Vec::new(),
        }
    }

    /// Adds this partition's groups. A room is the number of groups, topics and partitions that still fit. The groups with members have
    /// one of their own, so that abandoned groups never displace one that is in use.
    pub fn show_apart(
        &self,
        to: &mut View,
        [with_members, empty]: &mut [usize; 2],
        image: &ClusterImage,
    ) {
        to.offset_count += self.offsets.count();
        self.show_where(to, with_members, image, |group| 0 < group.member_count());
        self.show_where(to, empty, image, |group| group.member_count() == 0);
    }

    fn show_where(
        &self,
        to: &mut View,
        room: &mut usize,
        image: &ClusterImage,
        is_shown: fn(&Group) -> bool,
    ) {
        for (id, group) in self.groups.iter().filter(|(_, group)| is_shown(group)) {
            let (kind, state) = (group.kind().name(), group.state());
            *to.counts.entry((kind, state)).or_default() += 1;
            let topics = || self.offsets.visible(id, image);
            let size = 1 + topics().map(|(_, known)| 1 + known.count()).sum::<usize>();
            let Some(left) = room.checked_sub(size) else {
                to.left_out += 1;
                continue;
            };
            *room = left;
            let topics = topics().map(|(topic, partitions)| {
                let offsets = partitions.map(|it| (it.partition, it.offset));
                TopicView { name: Arc::clone(topic), offsets: offsets.collect() }
            });
            to.groups.push(GroupView {
                id: Arc::clone(id),
                kind,
                state,
                member_count: group.member_count(),
                topics: topics.collect(),
            });
        }
    }
}

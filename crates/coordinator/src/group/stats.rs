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
pub struct GroupStats {
    pub offset_commits: EventCounter,
    pub offset_expirations: EventCounter,
    pub offset_deletions: EventCounter,
    /// The rebalances of classic groups that ended with an assignment.
    pub completed_rebalances: EventCounter,
    /// The rebalances of groups of the consumer protocol. Each new epoch counts as one.
    pub consumer_rebalances: EventCounter,
}

#[derive(Debug, Default)]
pub struct EventCounter(AtomicU64);

impl EventCounter {
    pub fn add(&self, times: usize) {
        self.0.fetch_add(times as u64, Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A snapshot of many groups. Requests wait while it is taken, so it copies only the data that cannot be computed afterwards.
#[derive(Debug, Default)]
pub struct CoordinatorView {
    /// The number of groups of each type and state.
    pub counts: BTreeMap<(&'static str, &'static str), usize>,
    pub offset_count: usize,
    pub groups: Vec<GroupView>,
    /// The number of groups that did not fit in the snapshot.
    pub left_out: usize,
}

#[derive(Debug)]
pub struct GroupView {
    pub id: Arc<str>,
    /// The group's type: `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// The state, as ListGroups names it.
    pub state: &'static str,
    pub member_count: usize,
    pub topics: Vec<TopicView>,
}

#[derive(Debug)]
pub struct TopicView {
    pub name: Arc<str>,
    /// The partition indexes, each with its committed offset.
    pub offsets: Vec<(i32, i64)>,
}

/// A snapshot of one group, with its members and commits.
#[derive(Debug)]
pub struct DetailedGroupView {
    /// The group's type, as in [`GroupView`].
    pub kind: &'static str,
    pub state: &'static str,
    pub members: Vec<MemberView>,
    /// The commits, sorted by topic and partition.
    pub commits: Vec<CommitView>,
}

#[derive(Debug)]
pub struct MemberView {
    pub id: Arc<str>,
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The host with a leading slash, as DescribeGroups shows it.
    pub client_host: String,
    /// The member's partitions by topic name. The list is empty in a classic group whose members are not consumers.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// A rebalance cannot end before this member rejoins, assigns or revokes.
    pub is_awaited: bool,
}

/// A partition's last commit.
#[derive(Debug)]
pub struct CommitView {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
    /// The time of the commit, in milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// Returns the topic's name with these partitions, or `None` if the topic has been deleted.
pub(super) fn named<'a>(
    topic_id: Uuid,
    indexes: impl IntoIterator<Item = &'a i32>,
    image: &ClusterImage,
) -> Option<(String, Vec<i32>)> {
    let name = image.topic_by_id(topic_id)?.name.to_string();
    Some((name, indexes.into_iter().copied().collect()))
}

impl GroupCoordinator {
    /// Returns a snapshot of the group, or `None` if this partition does not have it.
    pub fn detail(&self, group_id: &str, image: &ClusterImage) -> Option<DetailedGroupView> {
        let group = self.groups.get(group_id)?;
        let topics = self.offsets.visible(group_id, image);
        let commits = topics.flat_map(|(topic, partitions)| {
            partitions.map(move |it| CommitView {
                topic: Arc::clone(topic),
                partition: it.partition,
                offset: it.offset,
                timestamp: it.commit_timestamp,
            })
        });
        Some(DetailedGroupView {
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

    /// Returns the topics that a classic group subscribes to. The list is empty for other types, and if a subscription cannot be decoded.
    pub fn classic_subscription(&self, group_id: &str) -> Vec<String> {
        match self.groups.get(group_id) {
            Some(Group::Classic(group)) => group.subscribed_topics().map(str::to_owned).collect(),
            _ => Vec::new(),
        }
    }

    /// Adds this partition's groups to a snapshot. The two budgets count the groups, topics and partitions that still fit. Groups with
    /// members have their own budget, so that abandoned groups never displace one that is in use.
    pub fn add_to_view(
        &self,
        to: &mut CoordinatorView,
        [with_members, empty]: &mut [usize; 2],
        image: &ClusterImage,
    ) {
        to.offset_count += self.offsets.count();
        self.show_where(to, with_members, image, |group| 0 < group.member_count());
        self.show_where(to, empty, image, |group| group.member_count() == 0);
    }

    fn show_where(
        &self,
        to: &mut CoordinatorView,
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

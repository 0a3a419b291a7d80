//! The computation of the target assignment.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::ClusterImage;
use config::Groups;
use uuid::Uuid;

use super::{ConsumerGroup, member::ConsumerMetadata, partition_count};
use crate::{
    Env,
    group::assignor::{Assignor, MemberSubscription, PartitionSet},
};

static NOTHING: PartitionSet = PartitionSet::new();

/// One member's target assignment.
pub(super) struct MemberTarget<'a> {
    pub(super) id: &'a str,
    before: Option<&'a Arc<PartitionSet>>,
    /// The new assignment, or `None` if the assignor has left it unchanged.
    other: Option<PartitionSet>,
}

impl MemberTarget<'_> {
    pub(super) fn is_new(&self) -> bool {
        let is_other = |before: &Arc<PartitionSet>| {
            let other = self.other.as_ref();
            other.is_some_and(|other| **before != *other)
        };
        self.before.is_none_or(is_other)
    }

    pub(super) fn assigned(&self) -> &PartitionSet {
        let before = self.before.map_or(&NOTHING, |before| &**before);
        self.other.as_ref().unwrap_or(before)
    }

    pub(super) fn into_assigned(self) -> Arc<PartitionSet> {
        match self.other {
            Some(other) => Arc::new(other),
            None => self.before.cloned().unwrap_or_default(),
        }
    }
}

/// The members' subscribed topics. Equal sets are stored once.
struct SubscribedTopics {
    sets: Vec<BTreeSet<Uuid>>,
    /// For each member, the index of its set in `sets`.
    members: Vec<usize>,
}

impl SubscribedTopics {
    fn of<'a>(
        group: &ConsumerGroup,
        all_metadata: impl Iterator<Item = &'a ConsumerMetadata>,
        image: &ClusterImage,
    ) -> Self {
        let mut sets = Vec::new();
        let mut known: BTreeMap<(&[Arc<str>], &str), usize> = BTreeMap::new();
        let mut last: Option<(&ConsumerMetadata, usize)> = None;
        let reads_the_same = |a: &ConsumerMetadata, b: &ConsumerMetadata| {
            a.topic_names == b.topic_names && a.topic_regex == b.topic_regex
        };
        let members = all_metadata.map(|metadata| {
            let set = match last {
                Some((last, set)) if reads_the_same(last, metadata) => set,
                _ => *known.entry((&metadata.topic_names, &metadata.topic_regex)).or_insert_with(
                    || {
                        sets.push(group.topic_ids(metadata, image));
                        sets.len() - 1
                    },
                ),
            };
            last = Some((metadata, set));
            set
        });
        let members = members.collect();
        Self { sets, members }
    }

    /// `index` is the member's position in the iterator that was passed to [`Self::of`].
    fn of_member(&self, index: usize) -> &BTreeSet<Uuid> {
        &self.sets[self.members[index]]
    }
}

impl ConsumerGroup {
    /// Computes the target assignment of all members, with `metadata` as the new metadata of `member_id`.
    ///
    /// This runs once for each member when a large group joins at once, so unchanged targets are not copied.
    pub(super) fn assign<'a>(
        &'a self,
        member_id: &'a Arc<str>,
        metadata: &'a ConsumerMetadata,
        replaces: Option<&Arc<str>>,
        env: &Env<'_>,
    ) -> Vec<MemberTarget<'a>> {
        let others = self.members.iter();
        let others = others.filter(|(id, _)| *id != member_id && replaces != Some(*id));
        let mut all_metadata: Vec<(&str, &ConsumerMetadata)> =
            others.map(|(id, member)| (&**id, &*member.metadata)).collect();
        let place = all_metadata.partition_point(|(id, _)| *id < &**member_id);
        all_metadata.insert(place, (member_id, metadata));

        let topics = SubscribedTopics::of(
            self,
            all_metadata.iter().map(|(_, metadata)| *metadata),
            env.image,
        );
        let mut targets = self.targets.iter().peekable();
        let befores: Vec<Option<&Arc<PartitionSet>>> = all_metadata
            .iter()
            .map(|&(id, _)| {
                while targets.next_if(|(other, _)| &***other < id).is_some() {}
                let own = targets.next_if(|(other, _)| &***other == id);
                match replaces {
                    Some(former) if *id == **member_id => self.targets.get(former),
                    _ => own.map(|(_, target)| target),
                }
            })
            .collect();
        let members: Vec<MemberSubscription<'_>> = all_metadata
            .iter()
            .zip(&befores)
            .enumerate()
            .map(|(index, ((id, metadata), before))| MemberSubscription {
                id,
                instance_id: metadata.instance_id.as_deref(),
                topics: topics.of_member(index),
                before: before.map_or(&NOTHING, |before| &**before),
            })
            .collect();
        let assignor =
            preferred(all_metadata.iter().map(|(_, metadata)| *metadata), &env.config.groups);
        let image: &ClusterImage = env.image;
        let assigned = assignor.assign(&members, |topic| partition_count(image, topic));
        let targets = all_metadata.iter().zip(befores).zip(assigned);
        targets
            .map(|(((id, _), before), assigned)| MemberTarget {
                id,
                before,
                other: match assigned {
                    Cow::Borrowed(_) => None,
                    Cow::Owned(assigned) => Some(assigned),
                },
            })
            .collect()
    }

    /// Returns the assignor that most members prefer.
    pub(super) fn assignor(&self, config: &Groups) -> Assignor {
        preferred(self.members.values().map(|member| &*member.metadata), config)
    }
}

fn preferred<'a>(members: impl Iterator<Item = &'a ConsumerMetadata>, config: &Groups) -> Assignor {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for name in members.filter_map(|metadata| metadata.assignor.as_deref()) {
        *votes.entry(name).or_default() += 1;
    }
    let supported = config.consumer_assignors.iter();
    let supported = supported.filter_map(|name| Assignor::named(name));
    let vote = |assignor: &Assignor| votes.get(assignor.name()).copied().unwrap_or(0);
    // The order in the configuration breaks a tie.
    let preferred = supported.rev().max_by_key(vote);
    preferred.unwrap_or(Assignor::Uniform)
}

//! The topics that members subscribe to: by name, by regular expression, and as ids of existing topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::{ClusterImage, Topic};
use twox_hash::XxHash3_64;
use uuid::Uuid;

use super::{ConsumerGroup, member::ConsumerMetadata, regex::ResolvedRegex};

/// The version of the hash input's layout.
const TOPIC_HASH_VERSION: u8 = 0;

type Regexes = BTreeMap<Arc<str>, ResolvedRegex>;

/// Returns the topics that a member subscribes to by name, and those that its regular expression has been resolved to.
fn names<'a>(
    metadata: &'a ConsumerMetadata,
    regexes: &'a Regexes,
) -> impl Iterator<Item = &'a Arc<str>> {
    let resolved = regexes.get(&metadata.topic_regex);
    let matched = resolved.into_iter().flat_map(|resolved| &*resolved.topics);
    metadata.topic_names.iter().chain(matched)
}

/// The group's subscriptions with their member counts, so that a member can join or leave without a scan of all the
/// others.
#[derive(Debug, Clone, Default)]
pub(super) struct SubscriptionCounts {
    topics: BTreeMap<Arc<str>, usize>,
    patterns: BTreeMap<Arc<str>, usize>,
}

/// The hash of some topics, as the cluster image at `offset` describes them.
#[derive(Debug)]
pub(super) struct TopicsHash {
    offset: i64,
    /// The sorted names of the topics.
    topics: Vec<Arc<str>>,
    pub(super) hash: i64,
}

impl TopicsHash {
    fn is_of(&self, topics: &BTreeSet<&Arc<str>>, image: &ClusterImage) -> bool {
        self.offset == image.offset && self.topics.iter().eq(topics.iter().copied())
    }
}

impl SubscriptionCounts {
    pub(super) fn add(&mut self, metadata: &ConsumerMetadata) {
        for name in &metadata.topic_names {
            *self.topics.entry(Arc::clone(name)).or_default() += 1;
        }
        if !metadata.topic_regex.is_empty() {
            *self.patterns.entry(Arc::clone(&metadata.topic_regex)).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, metadata: &ConsumerMetadata) {
        for name in &metadata.topic_names {
            discount(&mut self.topics, name);
        }
        discount(&mut self.patterns, &metadata.topic_regex);
    }
}

fn discount(counts: &mut BTreeMap<Arc<str>, usize>, name: &Arc<str>) {
    match counts.get_mut(name) {
        Some(count) if 1 < *count => *count -= 1,
        Some(_) => {
            counts.remove(name);
        }
        None => (),
    }
}

impl ConsumerGroup {
    /// Returns the ids of the existing topics that a member with this metadata subscribes to.
    pub(super) fn topic_ids(
        &self,
        metadata: &ConsumerMetadata,
        image: &ClusterImage,
    ) -> BTreeSet<Uuid> {
        let topics = names(metadata, &self.regexes).filter_map(|name| image.topic(name));
        topics.map(|topic| topic.id).collect()
    }

    /// Returns the hash of the group's subscribed topics after `changed` is applied. It has new metadata by member id, or `None` for a
    /// member that leaves.
    pub(super) fn hash(
        &self,
        changed: &BTreeMap<&str, Option<&ConsumerMetadata>>,
        regexes: &Regexes,
        image: &ClusterImage,
    ) -> i64 {
        hash(&self.read(changed, regexes), image)
    }

    /// Works like [`Self::hash`], with the current expressions. Hashing a large topic is expensive, so the last hash is reused when many
    /// members join in a row with topics that the group already subscribes to.
    pub(super) fn hash_after(
        &self,
        changed: &BTreeMap<&str, Option<&ConsumerMetadata>>,
        image: &ClusterImage,
    ) -> Arc<TopicsHash> {
        let read = self.read(changed, &self.regexes);
        let known = self.refresh.hashed.as_ref();
        let known = known.filter(|known| known.is_of(&read, image));
        known.map_or_else(
            || {
                Arc::new(TopicsHash {
                    offset: image.offset,
                    topics: read.iter().map(|name| Arc::clone(name)).collect(),
                    hash: hash(&read, image),
                })
            },
            Arc::clone,
        )
    }

    /// Returns whether the group's hash is known to match the topics of this image.
    pub(super) fn is_hash_current(&self, image: &ClusterImage) -> bool {
        let hashed = self.refresh.hashed.as_ref();
        hashed.is_some_and(|it| it.offset == image.offset && it.hash == self.metadata_hash)
    }

    /// Returns the names of all subscribed topics after `changed` is applied, as in [`Self::hash`].
    fn read<'a>(
        &'a self,
        changed: &BTreeMap<&str, Option<&'a ConsumerMetadata>>,
        regexes: &'a Regexes,
    ) -> BTreeSet<&'a Arc<str>> {
        // For each topic and each expression, these maps count the current subscribers that change or leave.
        let mut gone: BTreeMap<&str, usize> = BTreeMap::new();
        let mut gone_patterns: BTreeMap<&str, usize> = BTreeMap::new();
        let known = changed.keys().filter_map(|id| self.members.get(*id));
        for metadata in known.map(|member| &member.metadata) {
            for name in &metadata.topic_names {
                *gone.entry(name).or_default() += 1;
            }
            *gone_patterns.entry(&metadata.topic_regex).or_default() += 1;
        }
        let topics = self.subscriptions.topics.iter();
        let topics = topics.filter(|(name, count)| gone.get(&***name) != Some(count));
        let mut read: BTreeSet<&Arc<str>> = topics.map(|(name, _)| name).collect();
        let patterns = self.subscriptions.patterns.iter();
        let patterns = patterns.filter(|(name, count)| gone_patterns.get(&***name) != Some(count));
        let resolved = patterns.filter_map(|(pattern, _)| regexes.get(pattern));
        read.extend(resolved.flat_map(|resolved| &*resolved.topics));
        for metadata in changed.values().flatten() {
            read.extend(names(metadata, regexes));
        }
        read
    }

    /// Returns the topics that members subscribe to by name.
    #[cfg(test)]
    pub(super) fn topic_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscriptions.topics.keys()
    }

    /// Returns the regular expressions that members subscribe to.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscriptions.patterns.keys()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        // An unresolved expression counts as a match, because it may match any topic.
        let matches = |pattern| {
            let resolved = self.regexes.get(pattern);
            resolved.is_none_or(|it| it.has(topic))
        };
        self.subscriptions.topics.contains_key(topic) || self.patterns().any(matches)
    }

    /// Works like [`Self::is_subscribed_to`], but an unresolved expression matches nothing.
    pub(crate) fn is_known_to_read(&self, topic: &str) -> bool {
        let matches = |pattern| self.regexes.get(pattern).is_some_and(|it| it.has(topic));
        self.subscriptions.topics.contains_key(topic) || self.patterns().any(matches)
    }

    /// Returns the number of members that subscribe to this expression.
    pub(super) fn regex_subscribers(&self, regex: &str) -> usize {
        let count = self.subscriptions.patterns.get(regex);
        count.copied().unwrap_or(0)
    }
}

/// Returns the metadata hash of these topics. A different hash causes a new assignment. The hash appears only in records. Its algorithm is
/// Apache Kafka's, so that neither broker reassigns a group that it takes over from the other.
pub(crate) fn hash(topics: &BTreeSet<&Arc<str>>, image: &ClusterImage) -> i64 {
    let mut input = Vec::new();
    for topic in topics.iter().filter_map(|name| image.topic(name)) {
        input.extend(topic_hash(topic, image).to_le_bytes());
    }
    match &*input {
        [] => 0,
        input => XxHash3_64::oneshot(input).cast_signed(),
    }
}

fn topic_hash(topic: &Topic, image: &ClusterImage) -> u64 {
    let mut input = vec![TOPIC_HASH_VERSION];
    let (high, low) = topic.id.as_u64_pair();
    input.extend(high.to_le_bytes());
    input.extend(low.to_le_bytes());
    put_text(&mut input, &topic.name);
    put_count(&mut input, topic.partitions.len());
    for (index, partition) in &topic.partitions {
        input.extend(index.to_le_bytes());
        let brokers = partition.replicas.iter().filter_map(|id| image.brokers.get(id));
        let mut racks: Vec<&str> = brokers.filter_map(|it| it.rack.as_deref()).collect();
        racks.sort_unstable();
        for rack in racks {
            put_count(&mut input, rack.encode_utf16().count());
            put_text(&mut input, rack);
        }
    }
    XxHash3_64::oneshot(&input)
}

/// Appends the text in UTF-16, as Java stores it, followed by its length in code units.
fn put_text(input: &mut Vec<u8>, text: &str) {
    let mut count = 0;
    for unit in text.encode_utf16() {
        input.extend(unit.to_le_bytes());
        count += 1;
    }
    put_count(input, count);
}

fn put_count(input: &mut Vec<u8>, count: usize) {
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    input.extend(count.to_le_bytes());
}

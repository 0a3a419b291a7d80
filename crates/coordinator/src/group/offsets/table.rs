//! The committed offsets by group, topic and partition (pure). The layout is compact, because a broker may keep a million in memory.
//!
//! An offset without metadata or an expiry time takes 56 bytes. Group ids and topic names are shared. The offsets of a topic are in one
//! sorted vector, because most groups read few partitions of few topics.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use cluster::ClusterImage;
use protocol::records::group::OffsetCommitValue;
use uuid::Uuid;

/// The expiry timestamp of an offset that expires by the broker's rules.
const NO_EXPIRY: i64 = -1;

/// The position up to which a group has read a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    pub(crate) commit_timestamp: i64,
    /// The offset of the commit's own record in the log. The later of two commits wins, in whichever order their transactions end.
    pub(super) record_offset: i64,
    rare: Option<Box<RareFields>>,
    /// The topic's id, or nil if the record has none.
    pub(super) topic_id: Uuid,
    /// The leader epoch, or -1 if the client sent none.
    pub(super) leader_epoch: i32,
    pub(crate) partition: i32,
}

/// The fields that most clients leave empty.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RareFields {
    metadata: Box<str>,
    expire_timestamp: i64,
}

impl CommittedOffset {
    pub(super) fn new(partition: i32, value: OffsetCommitValue, record_offset: i64) -> Self {
        let is_plain = value.metadata.is_empty() && value.expire_timestamp == NO_EXPIRY;
        let rare = (!is_plain).then(|| {
            Box::new(RareFields {
                metadata: value.metadata.as_str().into(),
                expire_timestamp: value.expire_timestamp,
            })
        });
        Self {
            offset: value.offset,
            commit_timestamp: value.commit_timestamp,
            record_offset,
            rare,
            topic_id: value.topic_id,
            leader_epoch: value.leader_epoch,
            partition,
        }
    }

    pub(super) fn metadata(&self) -> &str {
        self.rare.as_ref().map_or("", |rare| &rare.metadata)
    }

    /// Returns the time at which the offset expires (ms), if the client sent a retention time.
    pub(super) fn expire_timestamp(&self) -> Option<i64> {
        let timestamp = self.rare.as_ref()?.expire_timestamp;
        (timestamp != NO_EXPIRY).then_some(timestamp)
    }

    /// Returns whether the offset belongs to another topic that had the same name. A nil id on either side matches.
    pub(super) fn is_of_another(&self, topic_id: Uuid) -> bool {
        !self.topic_id.is_nil() && !topic_id.is_nil() && self.topic_id != topic_id
    }

    /// Returns whether the offset's topic id is missing from the image.
    pub(super) fn is_of_deleted_topic(&self, image: &ClusterImage) -> bool {
        !self.topic_id.is_nil() && image.topic_by_id(self.topic_id).is_none()
    }
}

/// A group's offsets by topic name. Invariant: each topic has at least one offset, and they are sorted by partition.
pub(crate) type OffsetsByTopic = BTreeMap<Arc<str>, Vec<CommittedOffset>>;

/// The offsets of many groups. Invariant: each group has at least one offset.
#[derive(Debug, Default)]
pub(super) struct OffsetTable {
    groups: HashMap<Arc<str>, OffsetsByTopic>,
    /// The number of offsets of all groups.
    len: usize,
}

impl OffsetTable {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn group(&self, group_id: &str) -> Option<&OffsetsByTopic> {
        self.groups.get(group_id)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (&Arc<str>, &OffsetsByTopic)> {
        self.groups.iter()
    }

    pub(super) fn into_groups(self) -> impl Iterator<Item = (Arc<str>, OffsetsByTopic)> {
        self.groups.into_iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(
        &self,
        group_id: &str,
        topic: &str,
        partition: i32,
    ) -> Option<&CommittedOffset> {
        find(self.group(group_id)?.get(topic)?, partition)
    }

    pub(super) fn put(
        &mut self,
        group_id: &Arc<str>,
        topic: &Arc<str>,
        committed: CommittedOffset,
    ) {
        // The lookup comes first and saves a clone of the key, because nearly every commit is of a known group and topic.
        let topics = match self.groups.get_mut(group_id) {
            Some(topics) => topics,
            None => self.groups.entry(Arc::clone(group_id)).or_default(),
        };
        let Some(partitions) = topics.get_mut(topic) else {
            topics.insert(Arc::clone(topic), vec![committed]);
            self.len += 1;
            return;
        };
        match partitions.binary_search_by_key(&committed.partition, |known| known.partition) {
            Ok(place) => partitions[place] = committed,
            Err(place) => {
                partitions.insert(place, committed);
                self.len += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, group_id: &str, topic: &str, partition: i32) {
        let Some(topics) = self.groups.get_mut(group_id) else {
            return;
        };
        let Some(partitions) = topics.get_mut(topic) else {
            return;
        };
        if let Ok(place) = partitions.binary_search_by_key(&partition, |known| known.partition) {
            partitions.remove(place);
            self.len -= 1;
        }
        if partitions.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.groups.remove(group_id);
        }
    }
}

/// Returns the offset of a partition among the sorted offsets of its topic.
pub(super) fn find(partitions: &[CommittedOffset], partition: i32) -> Option<&CommittedOffset> {
    let place = partitions.binary_search_by_key(&partition, |known| known.partition).ok()?;
    Some(&partitions[place])
}

/// The topic names, each stored once however many groups read the topic.
#[derive(Debug, Default)]
pub(super) struct SharedTopicNames {
    all: HashSet<Arc<str>>,
    /// The name that was looked up last: a commit has many partitions of few topics.
    last: Option<Arc<str>>,
}

impl SharedTopicNames {
    pub(super) fn shared(&mut self, name: &str) -> Arc<str> {
        if let Some(last) = self.last.as_ref().filter(|last| &***last == name) {
            return Arc::clone(last);
        }
        let shared = match self.all.get(name) {
            Some(known) => Arc::clone(known),
            None => {
                let name: Arc<str> = Arc::from(name);
                self.all.insert(Arc::clone(&name));
                name
            }
        };
        self.last = Some(Arc::clone(&shared));
        shared
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.all.contains(name)
    }

    /// Drops the names that have no other reference.
    pub(super) fn drop_unused(&mut self) {
        self.last = None;
        self.all.retain(|name| Arc::strong_count(name) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_with_nothing_beside_it_takes_56_bytes() {
        assert_eq!(size_of::<CommittedOffset>(), 56);
    }

    #[test]
    fn partitions_stay_in_order_and_empty_entries_are_removed() {
        let mut table = OffsetTable::default();
        let group = Arc::from("g");
        let topic = Arc::from("t");
        for partition in [2, 0, 1, 2] {
            let value = OffsetCommitValue::default();
            table.put(&group, &topic, CommittedOffset::new(partition, value, 0));
        }
        let partitions = &table.group("g").expect("a group")["t"];
        assert_eq!(table.len(), 3);
        let order: Vec<i32> = partitions.iter().map(|known| known.partition).collect();
        assert_eq!(order, [0, 1, 2]);
        table.remove("g", "t", 7);
        table.remove("g", "u", 0);
        table.remove("h", "t", 0);
        for partition in order {
            assert!(!table.is_empty());
            table.remove("g", "t", partition);
        }
        assert!(table.is_empty());
        assert_eq!(table.len, 0);
    }
}

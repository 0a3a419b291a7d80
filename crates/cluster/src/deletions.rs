//! The last state of deleted topics, and the marks of the deletions that were undone.
//!
//! - A broker may apply many records in one step, or start after a deletion. The image therefore remembers the exact state that each
//!   replayed deletion has removed. A snapshot does not have this.
//! - A mark is in every snapshot. It tells a broker that has missed an undelete that its files of that deletion are outdated. Apache
//!   Kafka has no record for it, so it is a config of a topic that cannot exist, which no request shows.
//! - Further marks tell each leader of an undeleted partition which transactions have ended meanwhile, and whether it lacks records.

use std::sync::Arc;

use protocol::records::metadata::ConfigRecord;
use uuid::Uuid;

use crate::{ClusterImage, ConfigResource, Configs, PersistentMap, ResourceKind, Topic};

/// The name of the topic whose configs are the marks. It cannot exist, because no topic's name has a colon.
const MARKS: &str = "sordini:undeleted";

const COMMIT: &str = "commit";
const PARTIAL: &str = "partial";

/// An image that remembers this many deletions forgets those that are older than [`REMEMBERED_MS`].
const REMEMBERED_MIN: usize = 1000;
const REMEMBERED_MS: i64 = 10 * 60 * 1000;

/// A topic's state at the time of its deletion.
#[derive(Debug)]
pub struct TopicRemoval {
    pub topic: Arc<Topic>,
    pub configs: Arc<Configs>,
    /// The offset of the deletion's record. It tells two deletions of one topic id apart.
    pub offset: i64,
    /// The time of the deletion by the controller's clock, in ms since the epoch.
    pub timestamp: i64,
}

/// The last undelete of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicUndelete {
    /// The offset of the deletion that was undone.
    pub offset: i64,
    /// The number of partitions that came back. Any further partitions were added later.
    pub partition_count: i32,
}

/// A transaction that has ended while its topic was deleted, and so has got no marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    pub is_committed: bool,
}

/// The deletions that an image remembers.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicRemovals {
    by_id: PersistentMap<Uuid, Arc<TopicRemoval>>,
    /// The number of deletions that were left when old ones were last forgotten.
    left_count: usize,
}

impl ClusterImage {
    /// Returns the last state of a deleted topic, or `None` if the topic exists or this image does not remember its deletion.
    pub fn removal(&self, topic_id: Uuid) -> Option<&Arc<TopicRemoval>> {
        self.removals.by_id.get(&topic_id)
    }

    /// Returns the names of the remembered topics that were deleted after `timestamp`, in ms since the epoch.
    pub fn names_deleted_after(&self, timestamp: i64) -> impl Iterator<Item = &str> {
        let removals = self.removals.by_id.values();
        removals.filter_map(move |it| (timestamp < it.timestamp).then_some(&*it.topic.name))
    }

    /// The remembered deletions that an earlier image does not have.
    pub fn removals_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<TopicRemoval>> {
        let changes = (self.removals.by_id).changes_since(&before.removals.by_id, Arc::ptr_eq);
        changes.filter_map(|(_, _, removal)| removal)
    }

    /// Returns the topic's last undelete, or `None` if it was never undeleted.
    pub fn undeleted(&self, topic_id: Uuid) -> Option<TopicUndelete> {
        let marks = self.config(ResourceKind::Topic, MARKS)?;
        let (offset, count) = marks.get(&topic_id.to_string())?.split_once(',')?;
        Some(TopicUndelete { offset: offset.parse().ok()?, partition_count: count.parse().ok()? })
    }

    /// Returns the transactions that ended while the topic was deleted, as of the partition's last undelete.
    pub fn ended_transactions(&self, topic_id: Uuid, index: i32) -> Vec<EndedTransaction> {
        let parse = |(name, value): (&str, &str)| {
            let (producer_id, first_offset) = name.split_once(':')?;
            Some(EndedTransaction {
                producer_id: producer_id.parse().ok()?,
                first_offset: first_offset.parse().ok()?,
                is_committed: value == COMMIT,
            })
        };
        self.marks(format!("{topic_id}:{index}:")).filter_map(parse).collect()
    }

    /// Whether the operator has accepted that the partition's last undelete lacks records.
    pub fn is_partly_undeleted(&self, topic_id: Uuid, index: i32) -> bool {
        self.marks(format!("{topic_id}:{index}:")).any(|(name, _)| name == PARTIAL)
    }

    /// The records that remove the marks of a topic's partitions.
    pub fn partition_mark_removals(&self, topic_id: Uuid) -> impl Iterator<Item = ConfigRecord> {
        self.marks(format!("{topic_id}:"))
            .map(move |(name, _)| mark(&format!("{topic_id}:{name}"), None))
    }

    /// Returns the marks whose names begin with `prefix`, as the rest of the name and the value.
    fn marks(&self, prefix: String) -> impl Iterator<Item = (&str, &str)> {
        let marks = self.config(ResourceKind::Topic, MARKS).map(|it| it.range(prefix.clone()..));
        marks
            .into_iter()
            .flatten()
            .map_while(move |(name, value)| Some((name.strip_prefix(&prefix)?, value.as_str())))
    }

    /// Whether a topic may have been undeleted since an earlier image.
    pub fn has_undeleted_since(&self, before: &Self) -> bool {
        let marks = |of: &Self| of.config(ResourceKind::Topic, MARKS).map(Arc::as_ptr);
        marks(self) != marks(before)
    }
}

impl TopicUndelete {
    /// The record that makes [`ClusterImage::undeleted`] return this.
    pub fn record(self, topic_id: Uuid) -> ConfigRecord {
        mark(&topic_id.to_string(), Some(format!("{},{}", self.offset, self.partition_count)))
    }

    /// The record that makes [`ClusterImage::is_partly_undeleted`] true.
    pub fn partial_record(topic_id: Uuid, index: i32) -> ConfigRecord {
        mark(&format!("{topic_id}:{index}:{PARTIAL}"), Some("true".to_owned()))
    }
}

impl EndedTransaction {
    /// The record that makes [`ClusterImage::ended_transactions`] return this.
    pub fn record(self, topic_id: Uuid, index: i32) -> ConfigRecord {
        let name = format!("{topic_id}:{index}:{}:{}", self.producer_id, self.first_offset);
        mark(&name, Some(if self.is_committed { COMMIT } else { "abort" }.to_owned()))
    }
}

fn mark(name: &str, value: Option<String>) -> ConfigRecord {
    ConfigResource::topic(MARKS).record(name, value)
}

impl TopicRemovals {
    pub(crate) fn remember(&mut self, removal: TopicRemoval) {
        if REMEMBERED_MIN.max(2 * self.left_count) <= self.by_id.len() {
            let oldest = removal.timestamp.saturating_sub(REMEMBERED_MS);
            for old in self.by_id.clone().values().filter(|it| it.timestamp < oldest) {
                self.by_id.remove(&old.topic.id);
            }
            self.left_count = self.by_id.len();
        }
        self.by_id.insert(removal.topic.id, Arc::new(removal));
    }

    pub(crate) fn forget(&mut self, topic_id: Uuid) {
        if self.by_id.contains_key(&topic_id) {
            self.by_id.remove(&topic_id);
        }
    }
}

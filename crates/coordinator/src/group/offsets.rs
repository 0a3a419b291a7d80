//! Committed offsets: how far each group has read each partition.
//!
//! - [`table`] holds the offsets; [`commit`], [`fetch`], [`delete`] and [`expiry`] are the operations on them. [`mirrored`] commits
//!   the offsets that a mirror has read from another cluster, and [`growth`] the first offsets of added partitions.
//! - An offset committed in a transaction is *pending* until the transaction's marker arrives. It is kept by producer,
//!   beside the committed offset, and fetches that require stable offsets are refused meanwhile.
//! - Of two commits for a partition the later one in the log wins, even if the earlier one's transaction ends last:
//!   compaction may have removed the order in which they took effect.
//! - Each offset has its topic's id. It is hidden while the topic is deleted, and is never used for a new topic of the same name.
//!   Tombstones remove expired offsets, and those of topics that can no longer be undeleted ([`dropping`]), in batches of bounded size.

mod commit;
mod delete;
mod dropping;
mod expiry;
mod fetch;
mod growth;
mod mirrored;
mod table;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use cluster::ClusterImage;
use protocol::records::group::{LegacyOffsetCommitValue, OffsetCommitKey, OffsetCommitValue};

pub use self::expiry::LogStarts;
pub use self::mirrored::{LocalOffset, MirroredOffset, MirroredOffsetKind};
pub(crate) use self::table::OffsetsByTopic;
use self::table::{CommittedOffset, OffsetTable, SharedTopicNames};
use super::{Group, GroupCoordinator, classic::ClassicGroup};
use crate::{ProducerIdAndEpoch, RecordOrigin, deleted_topics::DeletedTopics};

/// The size limit of the batches that the coordinator writes on its own. It is well below a log's default limit of 1 MiB.
const BATCH_BYTES: usize = 256 << 10;

/// The size of a commit in a batch without its strings, rounded up.
const RECORD_BYTES: usize = 80;

/// The pause before the next batch of tombstones, so that a log that refuses appends does not keep the coordinator busy.
const PAUSE_MS: i64 = 100;

/// The delay before a failed write is retried.
const AGAIN_MS: i64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct OffsetStore {
    committed: OffsetTable,
    /// The offsets of open transactions, by producer id.
    pending: HashMap<i64, OffsetTable>,
    /// The producers with pending offsets, by group. Invariant: each producer has a table in `pending` that contains the group.
    open: HashMap<Arc<str>, BTreeSet<i64>>,
    topics: SharedTopicNames,
    /// The last image that was checked for deleted topics.
    compared: Option<Arc<ClusterImage>>,
    /// The groups that this round of expiry has yet to search, because their tombstones did not fit in one batch.
    expiring: Vec<Arc<str>>,
    /// The groups whose expired offsets exceed the memory budget in this round of expiry.
    evicted: HashSet<Arc<str>>,
    /// The start offsets of the partitions with expired offsets, from the last lookup.
    log_starts: LogStarts,
    /// The unfinished search for offsets of deleted topics.
    dropping: Option<dropping::DeletedTopicSearch>,
    deleted_topics: DeletedTopics,
    /// The last image that was searched for added partitions.
    seen: Option<Arc<ClusterImage>>,
    /// The first offsets of added partitions that are not in the log yet.
    unwritten: OffsetTable,
}

impl OffsetStore {
    #[cfg(test)]
    pub(super) fn of(&self, group_id: &str) -> Option<&OffsetsByTopic> {
        self.committed.group(group_id)
    }

    /// Returns a group's committed offsets by topic, without those of deleted topics.
    pub(super) fn visible<'a>(
        &'a self,
        group_id: &str,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = (&'a Arc<str>, impl Iterator<Item = &'a CommittedOffset> + use<'a>)>
    + use<'a> {
        let topics = self.committed.group(group_id).into_iter().flatten();
        topics.filter_map(move |(topic, partitions)| {
            let found = image.topic(topic).map(|found| found.id);
            let is_visible =
                move |it: &&CommittedOffset| it.topic_id.is_nil() || found == Some(it.topic_id);
            let mut visible = partitions.iter().filter(is_visible).peekable();
            visible.peek().is_some().then_some((topic, visible))
        })
    }

    /// Returns the number of committed offsets in all groups.
    pub(super) fn count(&self) -> usize {
        self.committed.len()
    }

    /// Returns whether an open transaction has committed an offset for this partition.
    fn is_pending(&self, group_id: &str, topic: &str, partition: i32) -> bool {
        let pending = |id| {
            let table: Option<&OffsetTable> = self.pending.get(id);
            table.is_some_and(|table| table.get(group_id, topic, partition).is_some())
        };
        self.open.get(group_id).is_some_and(|ids| ids.iter().any(pending))
    }

    /// Returns a group's committed offsets, followed by its pending offsets in each open transaction.
    fn known_in(&self, group_id: &str) -> impl Iterator<Item = &OffsetsByTopic> {
        let ids = self.open.get(group_id).into_iter().flatten();
        let pending = ids.filter_map(move |id| self.pending.get(id)?.group(group_id));
        self.committed.group(group_id).into_iter().chain(pending)
    }

    fn put(
        &mut self,
        group_id: &Arc<str>,
        key: &OffsetCommitKey,
        value: OffsetCommitValue,
        origin: RecordOrigin,
    ) {
        let topic = self.topics.shared(&key.topic);
        let committed = CommittedOffset::new(key.partition, value, origin.offset);
        match origin.producer {
            None => self.committed.put(group_id, &topic, committed),
            Some(producer) => {
                let table = self.pending.entry(producer.id).or_default();
                table.put(group_id, &topic, committed);
                let open = self.open.entry(Arc::clone(group_id)).or_default();
                open.insert(producer.id);
            }
        }
    }

    /// Removes the offset and its pending commits, so that a deleted offset does not return when a transaction ends.
    fn remove(&mut self, key: &OffsetCommitKey) {
        let OffsetCommitKey { group: group_id, topic, partition } = key;
        self.committed.remove(group_id, topic, *partition);
        let Some(open) = self.open.get_mut(&**group_id) else {
            return;
        };
        open.retain(|id| {
            let Some(table) = self.pending.get_mut(id) else {
                return false;
            };
            table.remove(group_id, topic, *partition);
            let stays = table.group(group_id).is_some();
            if table.is_empty() {
                self.pending.remove(id);
            }
            stays
        });
        if open.is_empty() {
            self.open.remove(&**group_id);
        }
    }

    pub(super) fn end_transaction(&mut self, producer: ProducerIdAndEpoch, commit: bool) {
        let Some(table) = self.pending.remove(&producer.id) else {
            return;
        };
        for (group_id, topics) in table.into_groups() {
            if let Some(open) = self.open.get_mut(&group_id) {
                open.remove(&producer.id);
                if open.is_empty() {
                    self.open.remove(&group_id);
                }
            }
            if commit {
                self.settle(&group_id, topics);
            }
        }
    }

    /// Commits pending offsets, unless a later record has already been committed.
    fn settle(&mut self, group_id: &Arc<str>, topics: OffsetsByTopic) {
        for (topic, partitions) in topics {
            for pending in partitions {
                let known = self.committed.get(group_id, &topic, pending.partition);
                if known.is_none_or(|known| known.record_offset < pending.record_offset) {
                    self.committed.put(group_id, &topic, pending);
                }
            }
        }
    }
}

impl GroupCoordinator {
    pub(super) fn replay_offset(
        &mut self,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
        origin: RecordOrigin,
    ) {
        match value {
            Some(value) => {
                let group_id = self.group_with_offsets(&key.group);
                self.offsets.put(&group_id, &key, value, origin);
            }
            None => self.offsets.remove(&key),
        }
    }

    /// Replays an offset in the oldest record format. No broker writes that format any more, but a log may still hold it.
    pub(super) fn replay_legacy_offset(
        &mut self,
        key: OffsetCommitKey,
        value: Option<LegacyOffsetCommitValue>,
        origin: RecordOrigin,
    ) {
        let value = value.map(|value| OffsetCommitValue {
            offset: value.offset,
            metadata: value.metadata,
            commit_timestamp: value.commit_timestamp,
            ..OffsetCommitValue::default()
        });
        self.replay_offset(key, value, origin);
    }

    /// Returns the shared copy of the group's id. Offsets always belong to a group, so this creates an empty one if there is none.
    fn group_with_offsets(&mut self, group_id: &str) -> Arc<str> {
        if let Some((known, _)) = self.groups.get_key_value(group_id) {
            return Arc::clone(known);
        }
        let group_id: Arc<str> = Arc::from(group_id);
        let simple = Group::Classic(ClassicGroup::simple());
        self.groups.insert(Arc::clone(&group_id), simple);
        group_id
    }
}

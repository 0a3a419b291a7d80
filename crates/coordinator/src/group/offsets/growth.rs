//! The first offsets of the partitions that are added to a topic.
//!
//! - A group that reads the whole topic gets offset 0 in each new partition. In Apache Kafka it has no offset there, so by default it
//!   skips the records that are written before it notices the partition.
//! - Fetches return such an offset before it is written. A client's own commit always wins.
//! - A coordinator that has just loaded its log takes over the growths that the last one may have missed.
//! - A mirror copies the offsets of its topics, and a share group initializes its new partitions itself.

use std::sync::Arc;

use cluster::Topic;
use protocol::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use uuid::Uuid;

use super::{
    super::{Effects, Group, GroupCoordinator, GroupTimer},
    AGAIN_MS, BATCH_BYTES, RECORD_BYTES,
    table::{self, CommittedOffset},
};
use crate::Env;

/// A coordinator that wrote this long after a topic grew had seen the new partitions. The margin covers late metadata and clock skew.
const SEEN_AFTER_MS: i64 = 60_000;

impl GroupCoordinator {
    /// Finds the partitions that were added since the last call, and schedules the commit of their first offsets.
    pub(in crate::group) fn note_growth(&mut self, env: &Env<'_>) {
        let image = env.image;
        let before = self.offsets.seen.replace(Arc::clone(image));
        if self.groups.is_empty() {
            return;
        }
        match before {
            Some(before) if Arc::ptr_eq(&before, image) => (),
            Some(before) => {
                for topic in image.topics_changed_since(&before) {
                    if let Some(old) = before.topic_by_id(topic.id) {
                        self.add_first_offsets(topic, old.partitions.len(), env);
                    }
                }
            }
            None => {
                let seen_until = self.record_timestamp.saturating_sub(SEEN_AFTER_MS);
                for growth in image.growths().filter(|it| seen_until < it.timestamp) {
                    if let Some(topic) = image.topic_by_id(growth.topic_id) {
                        self.add_first_offsets(topic, growth.old_count, env);
                    }
                }
            }
        }
    }

    /// Commits one batch of first offsets.
    pub(in crate::group) fn commit_first_offsets(&mut self, env: &Env<'_>) -> Effects {
        let offsets = &self.offsets;
        let all = offsets.unwritten.groups().flat_map(|(group_id, topics)| {
            topics.iter().flat_map(move |(topic, partitions)| {
                partitions.iter().map(move |first| (group_id, topic, first))
            })
        });
        let bytes_max = BATCH_BYTES.min(env.records_bytes_max / 2);
        let mut bytes = 0;
        let mut records = Vec::new();
        let mut handled = Vec::new();
        for (group_id, topic, first) in all {
            if bytes_max < bytes {
                break;
            }
            // A pending transactional offset is left alone, because a later record would replace it.
            if offsets.is_pending(group_id, topic, first.partition) {
                continue;
            }
            handled.push((Arc::clone(group_id), Arc::clone(topic), first.partition));
            let known = offsets.committed.get(group_id, topic, first.partition);
            if known.is_some_and(|known| !known.is_of_another(first.topic_id))
                || matches!(self.groups.get(group_id), None | Some(Group::Share(_)))
                || first.is_of_deleted_topic(env.image)
            {
                continue;
            }
            bytes += RECORD_BYTES + group_id.len() + topic.len();
            let key = OffsetCommitKey {
                group: group_id.to_string().into(),
                topic: topic.to_string().into(),
                partition: first.partition,
            };
            let value = Some(first_offset(first.topic_id, env));
            records.push(GroupRecord::OffsetCommit { key, value });
        }
        let is_full = bytes_max < bytes;
        self.timers.set(GroupTimer::CommitFirstOffsets, env.steady_now + AGAIN_MS);
        Effects::write_then(records, move |coordinator, env| {
            for (group_id, topic, partition) in handled {
                coordinator.offsets.unwritten.remove(&group_id, &topic, partition);
            }
            if coordinator.offsets.unwritten.is_empty() {
                coordinator.timers.cancel(&GroupTimer::CommitFirstOffsets);
            } else if is_full {
                coordinator.timers.set(GroupTimer::CommitFirstOffsets, env.steady_now);
            }
            Vec::new()
        })
    }

    fn add_first_offsets(&mut self, grown: &Topic, old_count: usize, env: &Env<'_>) {
        if !(1..grown.partitions.len()).contains(&old_count)
            || env.image.mirrored_topic(grown.id).is_some_and(|it| it.is_mirroring())
        {
            return;
        }
        let readers =
            self.groups.iter().filter(|(id, group)| self.reads_whole(id, group, grown, old_count));
        let readers: Vec<Arc<str>> = readers.map(|(id, _)| Arc::clone(id)).collect();
        for group_id in &readers {
            for index in grown.partitions.keys().skip(old_count) {
                let first = CommittedOffset::new(*index, first_offset(grown.id, env), -1);
                self.offsets.unwritten.put(group_id, &grown.name, first);
            }
        }
        if !readers.is_empty() {
            self.timers.set(GroupTimer::CommitFirstOffsets, env.steady_now);
        }
    }

    /// Returns whether the group reads the first `count` partitions of the topic.
    fn reads_whole(&self, group_id: &str, group: &Group, topic: &Topic, count: usize) -> bool {
        let offsets = &self.offsets;
        let tables = [&offsets.committed, &offsets.unwritten];
        let known = tables.map(|all| all.group(group_id).and_then(|it| it.get(&*topic.name)));
        let known = || known.into_iter().flatten();
        let is_own = |offset: &CommittedOffset| !offset.is_of_another(topic.id);
        let has_any = || known().flatten().any(is_own);
        match group {
            Group::Share(_) => false,
            Group::Classic(group) if group.is_of_consumers() => {
                has_any() || group.subscribed_topics().any(|name| name == &*topic.name)
            }
            // Without the consumer protocol type no subscription is known, so the group must have an offset in every partition.
            Group::Classic(_) => topic.partitions.keys().take(count).all(|index| {
                known().filter_map(|partitions| table::find(partitions, *index)).any(is_own)
            }),
            Group::Consumer(group) => has_any() || group.is_known_to_read(&topic.name),
            Group::Streams(group) => has_any() || group.is_subscribed_to(&topic.name),
        }
    }
}

fn first_offset(topic_id: Uuid, env: &Env<'_>) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: 0,
        leader_epoch: -1,
        commit_timestamp: env.now,
        expire_timestamp: -1,
        topic_id,
        ..OffsetCommitValue::default()
    }
}

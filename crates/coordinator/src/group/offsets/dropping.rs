//! The deletion of offsets with their topic.
//!
//! - The offsets stay until the topic can no longer be undeleted, so that they return with it.
//! - An offset without a topic id goes at once, because a new topic of the same name would inherit it.
//! - Each step writes at most one batch, and the next follows after a short pause.

use std::{collections::BTreeSet, mem, sync::Arc};

use cluster::ClusterImage;
use protocol::records::group::GroupRecord;

use super::{
    super::{Effects, GroupCoordinator, GroupTimer},
    AGAIN_MS, BATCH_BYTES, PAUSE_MS,
    delete::TombstoneBatch,
};
use crate::Env;

/// One search of all groups for the offsets of deleted topics.
#[derive(Debug)]
pub(super) struct DeletedTopicSearch {
    /// The offset of the image that the search uses. The search begins again if the image changes.
    image_offset: i64,
    /// The start of the search, in milliseconds since the Unix epoch.
    began_at: i64,
    /// The groups that are still to be searched.
    rest: Vec<Arc<str>>,
}

impl GroupCoordinator {
    /// Runs when the metadata changes, and when a deletion becomes final.
    pub(crate) fn drop_deleted_topics(&mut self, env: &mut Env<'_>) -> Effects {
        let deadline = self.offsets.deleted_topics.next_deadline(env);
        let compared = self.offsets.compared.as_deref();
        if compared.is_some_and(|before| !self.lost_a_topic(before, env.image))
            && deadline.is_none_or(|at| env.steady_now < at)
        {
            self.offsets.dropping = None;
            self.offsets.compared = Some(Arc::clone(env.image));
            self.await_final_deletion(env);
            return Effects::default();
        }
        let begun = self.offsets.dropping.take().filter(|it| it.image_offset == env.image.offset);
        let mut round = begun.unwrap_or_else(|| DeletedTopicSearch {
            image_offset: env.image.offset,
            began_at: env.now,
            rest: self.groups.keys().map(Arc::clone).collect(),
        });
        let gone = self.collect_deleted(&mut round.rest, env);
        self.stats.offset_deletions.add(gone.offset_count);
        if !round.rest.is_empty() {
            self.offsets.dropping = Some(round);
            self.timers.set(GroupTimer::DropDeletedTopics, env.steady_now + PAUSE_MS);
            return Effects::write(gone.records);
        }
        self.offsets.compared = Some(Arc::clone(env.image));
        let began_at = round.began_at;
        Effects::write_then(gone.records, move |coordinator, env| {
            coordinator.offsets.deleted_topics.forget_final(began_at, env);
            coordinator.await_final_deletion(env);
            Vec::new()
        })
    }

    /// Retries the tombstones of deleted topics, because nothing else would write them.
    pub(crate) fn offsets_append_failed(&mut self, records: &[GroupRecord], env: &mut Env<'_>) {
        let is_tombstone =
            |record: &GroupRecord| matches!(record, GroupRecord::OffsetCommit { value: None, .. });
        if records.iter().any(is_tombstone) {
            self.offsets.compared = None;
            // The groups whose tombstones were lost must be searched again.
            self.offsets.dropping = None;
            self.offsets.expiring.clear();
            let at = env.steady_now + AGAIN_MS;
            self.timers.set(GroupTimer::DropDeletedTopics, at);
        }
    }

    /// Collects one batch of tombstones, and removes the groups that it has finished from `rest`.
    fn collect_deleted(&mut self, rest: &mut Vec<Arc<str>>, env: &Env<'_>) -> TombstoneBatch {
        let mut gone = TombstoneBatch::at_most(BATCH_BYTES, env);
        let mut deleted = mem::take(&mut self.offsets.deleted_topics);
        while let Some(group_id) = rest.last() {
            // The keys are a set, because a partition with both a committed and a pending offset needs only one tombstone.
            let mut keys = BTreeSet::new();
            for (topic, partitions) in self.offsets.known_in(group_id).flatten() {
                let found = env.image.topic(topic).map(|topic| topic.id);
                let dropped = partitions.iter().filter(|it| {
                    if it.topic_id.is_nil() {
                        found.is_none()
                    } else {
                        found != Some(it.topic_id) && deleted.is_final(it.topic_id, env)
                    }
                });
                keys.extend(dropped.map(|known| (topic, known.partition)));
            }
            for (topic, partition) in keys {
                if !gone.is_full() {
                    gone.push(group_id, topic, partition);
                }
            }
            if gone.is_full() {
                break;
            }
            rest.pop();
        }
        self.offsets.deleted_topics = deleted;
        gone
    }

    fn await_final_deletion(&mut self, env: &Env<'_>) {
        if let Some(at) = self.offsets.deleted_topics.next_deadline(env) {
            self.timers.set(GroupTimer::DropDeletedTopics, at);
        }
    }

    /// Returns whether a topic with committed offsets was deleted between these images.
    fn lost_a_topic(&self, before: &ClusterImage, now: &ClusterImage) -> bool {
        now.topics_gone_since(before).any(|topic| self.offsets.topics.contains(&topic.name))
    }
}

//! The commit of offsets that a mirror has read from its source.
//!
//! - An offset is taken only while its topic is being copied, and its group has no members and no open transaction here. The mirror
//!   learns of each offset that is *blocked* so, because a drain must wait for it.
//! - Only differences are written, so a mirror may send all its offsets every second.
//! - The leader epoch is -1, because the source's epochs mean nothing in the copy.
//! - The commit timestamp is the start of the copy. A later one therefore shows that a client has committed here, also to the next
//!   coordinator. Every other offset follows the source, up or down. The timestamp does not affect the [expiry](super::expiry).

use cluster::{ClusterImage, PartitionKey, mirrors::MirroredTopic};
use kafka_protocol::messages::OffsetCommitResponse;
use protocol::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    super::{Effects, Group, GroupCoordinator, request::GroupResponse},
    BATCH_BYTES, RECORD_BYTES,
};
use crate::{Env, Ticket};

/// An offset that a mirror wants a group to have in this cluster.
#[derive(Debug, Clone, Copy)]
pub struct MirroredOffset<'a> {
    pub group_id: &'a str,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub metadata: &'a str,
    pub kind: MirroredOffsetKind,
}

/// The origin of a [`MirroredOffset`], which decides whether it replaces the offset here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirroredOffsetKind {
    /// The offset is the start of the log, because the group's offset at the source cannot be copied now. It lowers no offset.
    LowerBound,
    /// The source has had the offset since the previous round. It may be old, so it does not rewind a group that has moved to this
    /// cluster.
    Unchanged,
    /// The group has committed the offset at the source since the previous round.
    Changed,
    /// The source has deleted the offset since the previous round, or it has expired there.
    Deleted,
}

/// A group's offset in this cluster.
#[derive(Debug, Clone, Copy)]
pub struct LocalOffset<'a> {
    pub offset: i64,
    pub metadata: &'a str,
    /// A client has committed the offset in this cluster since the copy began.
    pub is_from_client: bool,
}

impl MirroredOffset<'_> {
    pub fn replaces(&self, ours: Option<LocalOffset<'_>>) -> bool {
        use MirroredOffsetKind::{Changed, Deleted, LowerBound, Unchanged};
        let Some(ours) = ours else {
            return self.kind != Deleted;
        };
        match (self.kind, ours.is_from_client) {
            (Deleted, _) => !ours.is_from_client,
            (LowerBound, _) | (Unchanged, true) => ours.offset < self.offset,
            (Changed, _) | (Unchanged, false) => {
                (ours.offset, ours.metadata) != (self.offset, self.metadata)
            }
        }
    }
}

impl GroupCoordinator {
    /// Commits one batch, and leaves in `offsets` those that it has no room for. It adds the blocked ones to `blocked`.
    pub fn commit_mirrored<'a>(
        &self,
        ticket: Ticket,
        offsets: &mut &[MirroredOffset<'a>],
        blocked: &mut Vec<MirroredOffset<'a>>,
        env: &Env<'_>,
    ) -> Effects {
        let bytes_max = BATCH_BYTES.min(env.records_bytes_max / 2);
        let mut records = Vec::new();
        let mut bytes = 0;
        while let [offset, rest @ ..] = *offsets
            && bytes <= bytes_max
        {
            *offsets = rest;
            let Some((key, value)) = self.mirrored_record(*offset, env) else { continue };
            let group = self.groups.get(offset.group_id);
            if group.is_some_and(|it| !it.is_empty() || matches!(it, Group::Share(_)))
                || self.offsets.is_pending(offset.group_id, &key.topic, offset.partition)
            {
                blocked.push(*offset);
            } else {
                bytes += RECORD_BYTES + key.group.len() + key.topic.len() + offset.metadata.len();
                records.push(GroupRecord::OffsetCommit { key, value });
            }
        }
        self.stats.offset_commits.add(records.len());
        Effects::append(records, ticket, GroupResponse::Commit(OffsetCommitResponse::default()))
    }

    /// Returns the group and the partition of each offset that `mirror` has committed in the topics that it still copies.
    pub fn mirrored_offsets(
        &self,
        mirror: &str,
        image: &ClusterImage,
    ) -> Vec<(String, PartitionKey)> {
        let mut found = Vec::new();
        for (group_id, topics) in self.offsets.committed.groups() {
            for (topic, offsets) in topics {
                let Some(copy) = image.mirroring_topic(topic).filter(|it| it.mirror == mirror)
                else {
                    continue;
                };
                let copied = offsets.iter().filter(|it| it.commit_timestamp == copy.started_at_ms);
                found
                    .extend(copied.map(|it| (group_id.to_string(), (copy.topic_id, it.partition))));
            }
        }
        found
    }

    /// Returns the record that gives a group this offset, or `None` if the group is to keep the one that it has.
    fn mirrored_record(
        &self,
        mut new: MirroredOffset<'_>,
        env: &Env<'_>,
    ) -> Option<(OffsetCommitKey, Option<OffsetCommitValue>)> {
        let topic = env.image.topic_by_id(new.topic_id)?;
        let copy = env.image.mirrored_topic(topic.id).filter(|it| it.is_mirroring())?;
        // The source may allow longer metadata than this cluster. Such metadata is dropped, so that the offset is still committed.
        if env.config.groups.offset_metadata_max_bytes < new.metadata.encode_utf16().count() {
            new.metadata = "";
        }
        let known = self.offsets.committed.get(new.group_id, &topic.name, new.partition);
        let ours = known.filter(|it| !it.is_of_another(topic.id)).map(|it| LocalOffset {
            offset: it.offset,
            metadata: it.metadata(),
            is_from_client: copy.started_at_ms < it.commit_timestamp,
        });
        if !new.replaces(ours)
            || new.kind == MirroredOffsetKind::Deleted
                && self.has_moved_here(new.group_id, copy, env.image)
        {
            return None;
        }
        let key = OffsetCommitKey {
            group: new.group_id.to_owned().into(),
            topic: topic.name.to_string().into(),
            partition: new.partition,
        };
        let value = OffsetCommitValue {
            offset: new.offset,
            leader_epoch: -1,
            metadata: new.metadata.to_owned().into(),
            commit_timestamp: copy.started_at_ms,
            expire_timestamp: -1,
            topic_id: topic.id,
        };
        Some((key, (new.kind != MirroredOffsetKind::Deleted).then_some(value)))
    }

    /// Whether a client has committed any offset of the group here since `copy` began. Such a group keeps the copied offsets of its idle
    /// partitions too, when its offsets expire at the source.
    fn has_moved_here(&self, group_id: &str, copy: &MirroredTopic, image: &ClusterImage) -> bool {
        let topics = self.offsets.committed.group(group_id).into_iter().flatten();
        topics.flat_map(|(_, offsets)| offsets).any(|it| {
            let copied_at_ms = image.mirrored_topic(it.topic_id).map(|it| it.started_at_ms);
            copy.started_at_ms < it.commit_timestamp && copied_at_ms != Some(it.commit_timestamp)
        })
    }
}

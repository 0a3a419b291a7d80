//! The commit of offsets that a mirror has read from its source.
//!
//! - An offset is taken only while its topic is being copied, and its group has no members and no open transaction here.
//! - Only differences are written, so a mirror may send all its offsets every second.
//! - The leader epoch is -1, because the source's epochs mean nothing in the copy.
//! - The commit timestamp is the start of the copy. A later one therefore shows that a client has committed here, also to the next
//!   coordinator. Every other offset follows the source, up or down. The timestamp does not affect the [expiry](super::expiry).

use kafka_protocol::messages::OffsetCommitResponse;
use protocol::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    super::{Effects, Group, GroupCoordinator, request::GroupResponse},
    BATCH_BYTES, RECORD_BYTES,
};
use crate::{Env, Ticket};

#[derive(Debug, Clone, Copy)]
pub struct MirroredOffset<'a> {
    pub group_id: &'a str,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub metadata: &'a str,
    pub kind: MirroredOffsetKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirroredOffsetKind {
    /// The start of the log, for a group whose offset at the source cannot be copied now. It lowers no offset.
    LowerBound,
    /// The source's offset, unchanged since the previous round. It may be old, so it does not rewind a group that has moved to this
    /// cluster.
    Unchanged,
    /// An offset that the group has committed at the source since the previous round.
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
    /// Commits one batch, and leaves in `offsets` those that it has no room for.
    pub fn commit_mirrored(
        &self,
        ticket: Ticket,
        offsets: &mut &[MirroredOffset<'_>],
        env: &Env<'_>,
    ) -> Effects {
        let bytes_max = BATCH_BYTES.min(env.records_bytes_max / 2);
        let mut records = Vec::new();
        let mut bytes = 0;
        while let [offset, rest @ ..] = *offsets
            && bytes <= bytes_max
        {
            *offsets = rest;
            if let Some((key, value)) = self.mirrored_record(*offset, env) {
                bytes += RECORD_BYTES + key.group.len() + key.topic.len() + offset.metadata.len();
                records.push(GroupRecord::OffsetCommit { key, value });
            }
        }
        self.stats.offset_commits.add(records.len());
        Effects::append(records, ticket, GroupResponse::Commit(OffsetCommitResponse::default()))
    }

    fn mirrored_record(
        &self,
        mut new: MirroredOffset<'_>,
        env: &Env<'_>,
    ) -> Option<(OffsetCommitKey, Option<OffsetCommitValue>)> {
        let topic = env.image.topic_by_id(new.topic_id)?;
        let copy = env.image.mirrored_topic(topic.id).filter(|it| it.is_mirroring())?;
        let group = self.groups.get(new.group_id);
        let is_in_use = group.is_some_and(|it| !it.is_empty() || matches!(it, Group::Share(_)))
            || self.offsets.is_pending(new.group_id, &topic.name, new.partition);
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
        if is_in_use || !new.replaces(ours) {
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
}

//! The commit of offsets that a mirror has read from its source.
//!
//! - An offset is taken only while its topic is being copied, and its group has no members and no open transaction here.
//! - Only differences are written, so a mirror may send all its offsets every second.
//! - The leader epoch is -1, because the source's epochs mean nothing in the copy.

use kafka_protocol::messages::OffsetCommitResponse;
use protocol::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use uuid::Uuid;

use super::super::{Effects, Group, GroupCoordinator, request::Response};
use crate::{Env, Ticket};

/// The size of a record in a batch without its strings, rounded up.
const RECORD_BYTES: usize = 80;

/// The size at which a batch takes no further record.
const BATCH_BYTES: usize = 256 << 10;

#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct MirroredOffset<'a> {
    pub group_id: &'a str,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub metadata: &'a str,
    /// The group has just committed it at the source. Any other offset is only a lower bound, so that a group which has moved to this
    /// cluster is not rewound.
    pub is_fresh: bool,
}

impl MirroredOffset<'_> {
    /// Whether it takes the place of the offset and the metadata that the group has here.
    pub fn replaces(&self, offset: i64, metadata: &str) -> bool {
        if self.offset == offset {
            self.metadata != metadata && (self.is_fresh || metadata.is_empty())
        } else {
            self.is_fresh || offset < self.offset
        }
    }
}

#[doc(hidden)]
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
                bytes += RECORD_BYTES + key.group.len() + key.topic.len() + value.metadata.len();
                records.push(GroupRecord::OffsetCommit { key, value: Some(value) });
            }
        }
        self.stats.offset_commits.add(records.len());
        Effects::append(records, ticket, Response::Commit(OffsetCommitResponse::default()))
    }

    fn mirrored_record(
        &self,
        mut new: MirroredOffset<'_>,
        env: &Env<'_>,
    ) -> Option<(OffsetCommitKey, OffsetCommitValue)> {
        let topic = env.image.topic_by_id(new.topic_id)?;
        let is_mirroring = env.image.mirrored_topic(topic.id)?.is_mirroring();
        let group = self.groups.get(new.group_id);
        let is_in_use = group.is_some_and(|it| !it.is_empty() || matches!(it, Group::Share(_)))
            || self.offsets.is_pending(new.group_id, &topic.name, new.partition);
        // The source may allow longer metadata. The offset matters more.
        if env.config.groups.offset_metadata_max_bytes < new.metadata.encode_utf16().count() {
            new.metadata = "";
        }
        let known = self.offsets.committed.get(new.group_id, &topic.name, new.partition);
        let known = known.filter(|it| !it.is_of_another(topic.id));
        if !is_mirroring
            || is_in_use
            || known.is_some_and(|it| !new.replaces(it.offset, it.metadata()))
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
            commit_timestamp: env.now,
            expire_timestamp: -1,
            topic_id: topic.id,
        };
        Some((key, value))
    }
}

//! The replayed records that end the tiering of a topic: its deletion, and `remote.storage.enable` turned off.
//!
//! Only such a record allows a broker to delete the topic's remote segments. An image that merely lacks the topic, or the setting, may be
//! an old copy. A snapshot does not have these records, so a broker acts on them at once, or leaves itself a note.

use std::sync::Arc;

use protocol::topic_name;
use uuid::Uuid;

use crate::{ClusterImage, Configs, ResourceKind, Topic};

pub(crate) const ENABLE: &str = "remote.storage.enable";

/// The number of such records that an image remembers. The remote segments of a topic that it has forgotten too early stay in the bucket.
const REMEMBERED_MAX: usize = 10_000;

/// The reason why a topic is no longer tiered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TieringEnd {
    Deleted,
    /// Tiering was turned off at this time of the controller's clock, in ms since the epoch. The topic may have become tiered again since.
    Disabled(i64),
}

/// Whether the topic has `remote.storage.enable=true`. Apache Kafka accepts that for a coordinator's topic, and ignores it.
pub fn is_tiered(image: &ClusterImage, topic: &Topic) -> bool {
    image.enables_tiering(&topic.name) == Some(true) && !topic_name::is_internal(&topic.name)
}

/// Whether a topic's overrides have `remote.storage.enable=true`.
pub fn enables_tiering(overrides: &Configs) -> bool {
    let value = overrides.get(ENABLE);
    value.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

impl ClusterImage {
    /// The last record that has ended the tiering of this topic, among those that this image has replayed.
    pub fn tiering_end(&self, topic_id: Uuid) -> Option<TieringEnd> {
        let found = self.tiering_ends.iter().rfind(|(id, _)| *id == topic_id);
        found.map(|(_, end)| *end)
    }

    /// Whether a record has ended the tiering of a topic since an earlier image.
    pub fn has_tiering_ended_since(&self, before: &ClusterImage) -> bool {
        self.tiering_ends.back() != before.tiering_ends.back()
    }

    /// The topic's `remote.storage.enable`, if it is set.
    pub fn enables_tiering(&self, topic: &str) -> Option<bool> {
        let value = self.config(ResourceKind::Topic, topic)?.get(ENABLE)?;
        Some(value.trim().eq_ignore_ascii_case("true"))
    }

    /// Forgets that a deletion has ended the topic's tiering, because the topic is undeleted.
    pub(crate) fn resume_tiering(&mut self, topic_id: Uuid) {
        Arc::make_mut(&mut self.tiering_ends).retain(|it| *it != (topic_id, TieringEnd::Deleted));
    }

    pub(crate) fn end_tiering(&mut self, topic_id: Uuid, end: TieringEnd) {
        let ends = Arc::make_mut(&mut self.tiering_ends);
        if ends.len() == REMEMBERED_MAX {
            ends.pop_front();
        }
        ends.push_back((topic_id, end));
    }
}

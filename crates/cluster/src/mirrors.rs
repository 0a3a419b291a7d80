//! The mirrors of this cluster, and the topics that they copy or have copied.
//!
//! - Apache Kafka has no record for these. They are written as the configs of a topic that cannot exist, but the image keeps them apart
//!   from its configs. No code that shows configs can therefore come upon a source's password.
//! - A topic's entry outlives the topic and its mirror. An undelete brings back the id, and its replicas still need the stop's epoch.
//! - A topic's state changes only together with the leader epochs of all its partitions.

mod entries;
mod pattern;

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::{
    entries::{MirrorEntry, is_secret},
    pattern::{MirrorPattern, MirrorRule},
};
use crate::{ClusterImage, PersistentMap};

/// Nodes that know mirrors register with this feature. Any other node would let clients write to a copy.
pub const FEATURE: &str = "sordini.mirror";

/// A named connection to a source cluster, with the rules that select the topics to copy from it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mirror {
    pub name: String,
    pub connection: MirrorConnection,
    /// The operator's starts and stops, oldest first.
    pub rules: Vec<MirrorRule>,
    /// The last stored recovery point, in ms since the epoch.
    pub recovery_point_ms: Option<i64>,
}

/// The settings by which a mirror reaches its source. `Debug` shows only the keys.
#[derive(
    Clone, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::From, derive_more::Deref,
)]
pub struct MirrorConnection(pub BTreeMap<String, String>);

/// A topic that is or was a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirroredTopic {
    pub topic_id: Uuid,
    pub name: String,
    pub mirror: String,
    pub source_topic_id: Uuid,
    /// The time at which the mirror created the topic or took it over, in ms since the epoch.
    pub started_at_ms: i64,
    /// When the mirror started the topic, it had every tombstone and marker that the source had written before this time. After a failback,
    /// that is the time of the failover.
    pub complete_at_ms: i64,
    /// The leader epoch in which an existing topic became a copy. State that names an earlier epoch dates from the topic's own life.
    pub takeover_epoch: Option<i32>,
    pub state: MirrorState,
    /// The defects of the topic's partitions, by partition index.
    pub marks: BTreeMap<i32, CopyMark>,
}

/// Whether a mirror still copies a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MirrorState {
    /// Only the mirror may append to the topic.
    #[default]
    Mirroring,
    /// The stop gave all partitions this leader epoch. Partitions from `partition_count` on were added later, and have no copied batches.
    Stopped { leader_epoch: i32, partition_count: i32, at_ms: i64 },
}

/// A lasting defect of a partition's copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyMark {
    /// The copy cannot go on, for this reason.
    Failed(String),
    /// The copy goes on, but may lack tombstones and markers that the source has compacted away.
    Incomplete,
}

/// The image's mirrors by name, and their topics by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct MirrorTables {
    mirrors: PersistentMap<String, Arc<Mirror>>,
    topics: PersistentMap<Uuid, Arc<MirroredTopic>>,
}

impl ClusterImage {
    pub fn has_mirrors(&self) -> bool {
        !self.mirror_tables.mirrors.is_empty()
    }

    /// All mirrors, by name.
    pub fn mirrors(&self) -> impl Iterator<Item = &Arc<Mirror>> {
        self.mirror_tables.mirrors.values()
    }

    pub fn mirror(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirror_tables.mirrors.get(name)
    }

    /// The entry of a topic, even if the topic or its mirror has been deleted.
    pub fn mirrored_topic(&self, topic_id: Uuid) -> Option<&Arc<MirroredTopic>> {
        self.mirror_tables.topics.get(&topic_id)
    }

    /// The existing topics that a mirror copies or has copied, by id.
    pub fn mirrored_topics<'a>(
        &'a self,
        mirror: &str,
    ) -> impl Iterator<Item = &'a Arc<MirroredTopic>> {
        let entries = self.mirror_tables.topics.values();
        entries.filter(move |it| it.mirror == mirror && self.topics.contains_key(&it.topic_id))
    }

    /// The entry of the topic with this name, while a mirror copies it.
    pub fn mirroring_topic(&self, name: &str) -> Option<&Arc<MirroredTopic>> {
        self.mirrored_topic(self.topic(name)?.id).filter(|it| it.is_mirroring())
    }
}

impl Mirror {
    /// Whether the mirror is to copy the source's topic of this name. The last rule that matches decides, so a stopped topic does not
    /// return after its deletion, until the operator starts it again.
    pub fn selects(&self, topic: &str) -> bool {
        matches!(self.rules.iter().rfind(|it| it.applies_to(topic)), Some(MirrorRule::Start(_)))
    }

    /// Returns a time such that the copy has every tombstone and marker that the source wrote before it. A recovery point from before the
    /// copy's start says nothing about that copy.
    pub fn complete_at_ms(&self, topic: &MirroredTopic) -> i64 {
        self.recovery_point_ms
            .filter(|it| topic.started_at_ms < *it)
            .unwrap_or(topic.complete_at_ms)
    }
}

impl MirroredTopic {
    pub fn is_mirroring(&self) -> bool {
        self.state == MirrorState::Mirroring
    }

    /// Returns the leader epoch that the mirror's stop began, or `None` while the topic is being copied.
    pub fn stop_epoch(&self) -> Option<i32> {
        match self.state {
            MirrorState::Mirroring => None,
            MirrorState::Stopped { leader_epoch, .. } => Some(leader_epoch),
        }
    }
}

impl fmt::Debug for MirrorConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys()).finish()
    }
}

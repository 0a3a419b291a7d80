//! Which partitions are here, by topic: what is looked up for every request.

use std::{collections::BTreeMap, sync::Arc};

use cluster::{Map, Topic};
use storage::directory::Directory;
use uuid::Uuid;

use crate::partition::Partition;

/// The partitions of one topic that this broker has.
#[derive(Debug, Clone)]
pub struct TopicPartitions {
    pub(super) topic: Arc<Topic>,
    pub(super) slots: BTreeMap<i32, Slot>,
    /// A shortcut into `slots` by index, because each level of that tree costs a batch a cache miss. [`Index::insert`] derives it.
    open: Vec<Option<Arc<Partition>>>,
}

#[derive(Debug, Clone)]
pub(super) enum Slot {
    Here(Arc<Partition>),
    /// Its log could not be opened, or its directory has failed.
    Offline,
    /// Its log was missing at the start, and no empty log may replace it yet. Or it is new, and the disk has no room to begin it.
    Lost,
    /// Its topic is [tiered](super::tiered). These directories have a log of its name.
    Tiered(Vec<Arc<Directory>>),
}

impl Slot {
    pub(super) fn partition(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Here(partition) => Some(partition),
            Self::Offline | Self::Lost | Self::Tiered(_) => None,
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Self::Lost)
    }

    /// May there be files that this broker has not recovered?
    pub(super) fn has_unopened_log(&self) -> bool {
        match self {
            Self::Here(_) | Self::Lost => false,
            Self::Offline => true,
            Self::Tiered(found) => !found.is_empty(),
        }
    }
}

/// Why there is no partition to work with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// The topic does not have it.
    Unknown,
    /// It has replicas on other brokers only. `leader` is -1 while there is none.
    Elsewhere { leader: i32, epoch: i32 },
    /// Its log directory has failed, its log is lost, or its topic is tiered.
    Offline,
}

impl TopicPartitions {
    pub fn name(&self) -> &Arc<str> {
        &self.topic.name
    }

    pub fn id(&self) -> Uuid {
        self.topic.id
    }

    pub fn get(&self, index: i32) -> Result<Arc<Partition>, Missing> {
        if let Some(Some(partition)) = usize::try_from(index).ok().and_then(|at| self.open.get(at))
        {
            return Ok(Arc::clone(partition));
        }
        match self.slots.get(&index) {
            Some(Slot::Here(partition)) => Ok(Arc::clone(partition)),
            Some(Slot::Offline | Slot::Lost | Slot::Tiered(_)) => Err(Missing::Offline),
            None => Err(match self.topic.partitions.get(&index) {
                Some(info) => Missing::Elsewhere { leader: info.leader, epoch: info.leader_epoch },
                None => Missing::Unknown,
            }),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.slots.values().filter_map(Slot::partition)
    }

    /// The replicas without an open log: their indexes, and the names of their logs.
    pub(super) fn offline(&self) -> impl Iterator<Item = (i32, String)> {
        let offline = self.slots.iter().filter(|(_, slot)| slot.partition().is_none());
        offline.map(|(at, _)| (*at, format!("{}-{at}", self.name())))
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    pub(super) by_name: Map<Arc<str>, Arc<TopicPartitions>>,
    pub(super) by_id: Map<Uuid, Arc<TopicPartitions>>,
}

impl Index {
    pub(super) fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.by_id.values().flat_map(|topic| topic.slots.values())
    }

    /// The ids of the topics that have a lost log.
    pub(super) fn with_lost_logs(&self) -> impl Iterator<Item = Uuid> {
        let topics = self.by_id.values();
        let hit = topics.filter(|topic| topic.slots.values().any(Slot::is_lost));
        hit.map(|topic| topic.id())
    }

    /// Takes over what is new of a topic, and adds partitions to those that are here.
    pub(super) fn extend(&mut self, topic: &Arc<Topic>, opened: Vec<(i32, Slot)>) {
        let known = self.by_id.get(&topic.id);
        let mut slots = known.map(|known| known.slots.clone()).unwrap_or_default();
        slots.extend(opened);
        self.insert(TopicPartitions { topic: Arc::clone(topic), slots, open: Vec::new() });
    }

    pub(super) fn insert(&mut self, mut topic: TopicPartitions) {
        let indexes = (0..).take(topic.topic.partitions.len());
        topic.open = indexes.map(|at| topic.slots.get(&at)?.partition().cloned()).collect();
        let topic = Arc::new(topic);
        self.by_name.insert(Arc::clone(topic.name()), Arc::clone(&topic));
        self.by_id.insert(topic.id(), topic);
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        let topic = self.by_id.remove(&id)?;
        // A new topic of the same name may have taken its place.
        if self.by_name.get(topic.name()).is_some_and(|named| named.id() == id) {
            self.by_name.remove(topic.name());
        }
        Some(topic)
    }
}

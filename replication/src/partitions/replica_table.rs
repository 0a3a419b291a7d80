//! The table of this broker's replicas, in which every request looks up its partitions.
//!
//! A lookup takes no lock. A change is made to a copy of the [`ReplicaMap`], which then replaces the published one.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::{ArcSwap, Guard};
use cluster::{PersistentMap, Topic};
use storage::directory::Directory;
use uuid::Uuid;

use crate::partition::Partition;

#[derive(Default)]
pub(super) struct ReplicaTable {
    current: ArcSwap<ReplicaMap>,
}

/// This broker's replicas at one moment, by topic.
#[derive(Debug, Clone, Default)]
pub(super) struct ReplicaMap {
    by_name: PersistentMap<Arc<str>, Arc<TopicPartitions>>,
    by_id: PersistentMap<Uuid, Arc<TopicPartitions>>,
}

/// The partitions of one topic that have a replica on this broker.
#[derive(Debug, Clone)]
pub struct TopicPartitions {
    topic: Arc<Topic>,
    replicas: BTreeMap<i32, ReplicaState>,
    /// The online partitions of `replicas`, by partition index. A lookup in that tree would cost each batch a cache miss for each level.
    online: Vec<Option<Arc<Partition>>>,
}

#[derive(Debug, Clone)]
pub(super) enum ReplicaState {
    Online(Arc<Partition>),
    /// The log could not be opened, or its directory has failed.
    Offline,
    /// The log was missing at startup, and no empty log may replace it yet. Or the disk has no room for that empty log.
    Lost,
    /// The partition is new, and the disk has no room for its log. The controller counts the log as lost, although it has never existed.
    Postponed,
    /// The topic is [tiered](super::tiered), and this broker has no tiered storage. These directories have a log with the replica's name.
    Tiered(Vec<Arc<Directory>>),
}

/// The reason why this broker cannot serve a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingPartition {
    /// The topic or the partition does not exist.
    Unknown,
    /// Only other brokers have replicas of the partition. `leader` is -1 while it has no leader.
    NotHere { leader: i32, epoch: i32 },
    /// The replica's log directory has failed, its log is lost, or its topic is tiered and this broker has no tiered storage.
    Offline,
}

impl ReplicaTable {
    pub(super) fn load(&self) -> Guard<Arc<ReplicaMap>> {
        self.current.load()
    }

    /// Returns the current map for a caller that keeps it for long.
    pub(super) fn load_full(&self) -> Arc<ReplicaMap> {
        self.current.load_full()
    }

    /// Returns a copy of the current map, to be changed and published.
    pub(super) fn copy(&self) -> ReplicaMap {
        ReplicaMap::clone(&self.load())
    }

    /// Replaces the map. The caller has held the lock of the image applier since it made the copy.
    pub(super) fn publish(&self, replicas: ReplicaMap) {
        self.current.store(Arc::new(replicas));
    }

    /// Returns the online partitions, in no particular order.
    pub(super) fn partitions(&self) -> Vec<Arc<Partition>> {
        self.load().topics().flat_map(|topic| topic.iter().cloned()).collect()
    }
}

impl ReplicaMap {
    pub(super) fn topic(&self, name: &str) -> Option<&Arc<TopicPartitions>> {
        self.by_name.get(name)
    }

    pub(super) fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicPartitions>> {
        self.by_id.get(&id)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<TopicPartitions>> {
        self.by_id.values()
    }

    pub(super) fn topic_count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn state(&self, topic_id: Uuid, index: i32) -> Option<&ReplicaState> {
        self.topic_by_id(topic_id)?.state(index)
    }

    pub(super) fn states(&self) -> impl Iterator<Item = &ReplicaState> {
        self.topics().flat_map(|topic| topic.replicas.values())
    }

    pub(super) fn topics_with_lost_logs(&self) -> impl Iterator<Item = Uuid> {
        self.topics()
            .filter(|topic| topic.replicas.values().any(ReplicaState::is_lost))
            .map(|topic| topic.id())
    }

    /// Stores the metadata of `topic`, and sets the states of the given replicas. Its other replicas stay as they are.
    pub(super) fn update(&mut self, topic: &Arc<Topic>, states: Vec<(i32, ReplicaState)>) {
        let mut replicas = self.replicas_of(topic);
        replicas.extend(states);
        self.insert(topic, replicas);
    }

    /// Stores the metadata of `topic`, and keeps only the replicas for which `keep` returns true.
    pub(super) fn retain(&mut self, topic: &Arc<Topic>, keep: impl Fn(i32, &ReplicaState) -> bool) {
        let mut replicas = self.replicas_of(topic);
        replicas.retain(|index, state| keep(*index, state));
        self.insert(topic, replicas);
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        let topic = self.by_id.remove(&id)?;
        // A new topic may have taken the name.
        if self.topic(topic.name()).is_some_and(|named| named.id() == id) {
            self.by_name.remove(topic.name());
        }
        Some(topic)
    }

    fn replicas_of(&self, topic: &Topic) -> BTreeMap<i32, ReplicaState> {
        self.topic_by_id(topic.id).map(|local| local.replicas.clone()).unwrap_or_default()
    }

    fn insert(&mut self, topic: &Arc<Topic>, replicas: BTreeMap<i32, ReplicaState>) {
        let indexes = (0..).take(topic.partitions.len());
        let online = indexes.map(|index| replicas.get(&index)?.partition().cloned()).collect();
        let local = Arc::new(TopicPartitions { topic: Arc::clone(topic), replicas, online });
        self.by_name.insert(Arc::clone(&topic.name), Arc::clone(&local));
        self.by_id.insert(topic.id, local);
    }
}

impl TopicPartitions {
    pub fn name(&self) -> &Arc<str> {
        &self.topic.name
    }

    pub fn id(&self) -> Uuid {
        self.topic.id
    }

    pub fn get(&self, index: i32) -> Result<Arc<Partition>, MissingPartition> {
        if let Ok(position) = usize::try_from(index)
            && let Some(Some(partition)) = self.online.get(position)
        {
            return Ok(Arc::clone(partition));
        }
        if let Some(state) = self.state(index) {
            return state.partition().cloned().ok_or(MissingPartition::Offline);
        }
        let info = self.topic.partitions.get(&index).ok_or(MissingPartition::Unknown)?;
        Err(MissingPartition::NotHere { leader: info.leader, epoch: info.leader_epoch })
    }

    /// Returns the online partitions, in the order of their indexes.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.replicas.values().filter_map(ReplicaState::partition)
    }

    /// Returns the topic's metadata from the last applied image that changed it.
    pub(super) fn metadata(&self) -> &Arc<Topic> {
        &self.topic
    }

    pub(super) fn state(&self, index: i32) -> Option<&ReplicaState> {
        self.replicas.get(&index)
    }

    /// Returns the partition index and the state of each replica.
    pub(super) fn states(&self) -> impl Iterator<Item = (i32, &ReplicaState)> {
        self.replicas.iter().map(|(index, state)| (*index, state))
    }

    /// Returns the partition index and the log name of each replica that has no open log.
    pub(super) fn offline(&self) -> impl Iterator<Item = (i32, String)> {
        self.states()
            .filter(|(_, state)| state.partition().is_none())
            .map(|(index, _)| (index, log_name(&self.topic, index)))
    }
}

impl ReplicaState {
    pub(super) fn partition(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Online(partition) => Some(partition),
            Self::Offline | Self::Lost | Self::Postponed | Self::Tiered(_) => None,
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Self::Lost | Self::Postponed)
    }

    /// Whether the replica may have files that this broker has not recovered.
    pub(super) fn has_unopened_log(&self) -> bool {
        match self {
            Self::Online(_) | Self::Lost | Self::Postponed => false,
            Self::Offline => true,
            Self::Tiered(directories) => !directories.is_empty(),
        }
    }
}

/// Returns the name of a partition's log, which is also the name of its folder.
pub(super) fn log_name(topic: &Topic, index: i32) -> String {
    format!("{}-{index}", topic.name)
}

//! What the cluster knows about itself: a fold of the records of `__cluster_metadata-0`.
//!
//! - [`ClusterImage::replay`] is the only mutator: live, at start, from a checkpoint and in tests.
//! - An image that has been published never changes. A copy is cheap: what it holds is shared, and
//!   replaying a record copies only the entry that it names, and the path to it in a [`Map`].
//! - A record that cannot be folded (it names a topic that is not there) means that the log is not
//!   what its writer decided on. Replay refuses it, and the controller stops there.
//! - Applying an image costs what has changed. [`Map::changes_since`] skips the entries that two images share. Partitions, quota rules
//!   and the group coordinator follow that difference. The unit is a topic: a change of one partition walks all partitions of its
//!   topic.

pub(crate) mod acls;
mod broker;
mod map;
mod replay;
mod resource;
mod tables;
mod topic;

use std::{collections::BTreeMap, sync::Arc};

use protocol::records::{
    control::{KRaftVersionRecord, VoterNode, VotersRecord},
    metadata::{ProducerIdsRecord, RegisterControllerRecord},
};
use security::acl::list::Acls;
use uuid::Uuid;

pub(crate) use self::topic::{LEADER_UNCHANGED, RECOVERED, RECOVERING};
pub use self::{
    broker::{Broker, Endpoint},
    map::{Difference, Map},
    replay::ReplayError,
    resource::{Resource, ResourceKind},
    tables::PlainTables,
    topic::{
        LOST_DIRECTORY, NO_LEADER, PartitionInfo, Topic, UNASSIGNED_DIRECTORY, is_assigned,
        may_be_online,
    },
};
use self::{replay::Transaction, tables::Tables};

/// The feature that says which metadata records may be written.
pub const METADATA_VERSION: &str = "metadata.version";

#[derive(Debug, Clone)]
pub struct ClusterImage {
    pub cluster_id: Arc<str>,
    /// Offset of the newest record in here, -1 before the first.
    pub offset: i64,
    /// Leader epoch of that record.
    pub epoch: i32,
    /// When the newest batch in here was decided, by its leader's clock.
    pub timestamp: i64,
    pub brokers: BTreeMap<i32, Arc<Broker>>,
    pub controllers: BTreeMap<i32, Arc<RegisterControllerRecord>>,
    /// Finalized levels; a feature at level 0 is not in here.
    pub features: BTreeMap<String, i16>,
    /// The newest allocation: its `next_producer_id` is the first of the next block.
    pub producer_ids: Option<ProducerIdsRecord>,
    pub acls: Arc<Acls>,
    tables: Tables,
    topics: Map<Uuid, Arc<Topic>>,
    topic_ids: Map<Arc<str>, Uuid>,
    /// The topic names that contain a period, by their [`metric_name`].
    dotted_names: Map<Arc<str>, Vec<Arc<str>>>,
    configs: Map<Resource, Arc<Configs>>,
    /// A metadata transaction that has begun and not ended: not yet part of the state.
    transaction: Option<Arc<Transaction>>,
    /// What control records said about the quorum itself, where it can change (`kraft.version` 1).
    pub(crate) quorum: Option<Arc<Quorum>>,
    /// The end offset of the snapshot that this image was loaded from; 0 if it has seen every record.
    pub(crate) snapshot_end: i64,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Quorum {
    pub(crate) version: KRaftVersionRecord,
    pub(crate) voters: VotersRecord,
}

/// Config names and values.
pub type Configs = BTreeMap<String, String>;

/// Who a client quota is for: pairs of type and name, `None` the default of its type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

impl ClusterImage {
    pub fn empty(cluster_id: &str) -> ClusterImage {
        ClusterImage {
            cluster_id: Arc::from(cluster_id),
            offset: -1,
            epoch: -1,
            timestamp: -1,
            brokers: BTreeMap::new(),
            controllers: BTreeMap::new(),
            features: BTreeMap::new(),
            producer_ids: None,
            acls: Arc::default(),
            tables: Tables::default(),
            topics: Map::default(),
            topic_ids: Map::default(),
            dotted_names: Map::default(),
            configs: Map::default(),
            transaction: None,
            quorum: None,
            snapshot_end: 0,
        }
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// Every topic, in no order a client may rely on, but always the same.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The topics of an earlier image that are not in this one, also where another has the name now. What the two
    /// share is not looked at.
    pub fn topics_gone_since<'a>(
        &'a self,
        before: &'a ClusterImage,
    ) -> impl Iterator<Item = &'a Arc<Topic>> {
        let changes = self.topics.changes_since(&before.topics, |_, _| true);
        changes.filter_map(|(_, gone, _)| gone)
    }

    /// Does a snapshot lie between an earlier image and this one? Then no record proves that what is gone was deleted.
    pub(crate) fn has_jumped_since(&self, before: &ClusterImage) -> bool {
        self.snapshot_end != before.snapshot_end
    }

    /// The topics that are new since an earlier image, or whose partitions or configs have changed. Each is returned once.
    pub fn topics_changed_since<'a>(&'a self, before: &'a ClusterImage) -> Vec<&'a Arc<Topic>> {
        let topics = self.topics.changes_since(&before.topics, Arc::ptr_eq);
        let configs = self.configs.changes_since(&before.configs, Arc::ptr_eq);
        let configured = configs
            .filter(|(resource, ..)| resource.kind == ResourceKind::Topic)
            .filter_map(|(resource, ..)| self.topic(&resource.name));
        let topics = topics.filter_map(|(_, _, topic)| topic);
        let mut changed: Vec<_> = topics.chain(configured).collect();
        changed.sort_unstable_by_key(|topic| topic.id);
        changed.dedup_by_key(|topic| topic.id);
        changed
    }

    /// The name of a topic that metrics could not tell from a topic called `name`.
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        let name = metric_name(name);
        let dotted = || self.dotted_names.get(&name)?.first();
        self.topic(&name).map(|topic| &topic.name).or_else(dotted)
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&Arc<PartitionInfo>> {
        self.topic(topic)?.partitions.get(&index)
    }

    /// The overrides of one resource, if it has any. Never defaults.
    pub fn config(&self, kind: ResourceKind, name: &str) -> Option<&Arc<Configs>> {
        let name = name.to_owned();
        self.configs_of(&Resource { kind, name })
    }

    pub fn configs_of(&self, resource: &Resource) -> Option<&Arc<Configs>> {
        self.configs.get(resource)
    }

    /// Every resource with overrides.
    pub fn configs(&self) -> impl Iterator<Item = (&Resource, &Arc<Configs>)> {
        self.configs.iter()
    }

    /// First id of the next block of producer ids.
    pub fn next_producer_id(&self) -> i64 {
        self.producer_ids
            .as_ref()
            .map_or(0, |block| block.next_producer_id)
    }

    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// A broker that may lead: registered, not fenced, not on its way out.
    pub fn is_active(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|b| b.is_active())
    }

    /// Who votes, with host and port of this listener, where the metadata says it.
    pub fn voters<'a>(&'a self, listener: &'a str) -> impl Iterator<Item = (i32, &'a str, u16)> {
        let voters = self.quorum.iter().flat_map(|it| &it.voters.voters);
        voters.filter_map(move |voter| {
            let endpoint = voter.endpoints.iter().find(|it| it.name == listener)?;
            Some((voter.voter_id, &*endpoint.host, endpoint.port))
        })
    }

    /// The finalized level of `kraft.version`. From 1 on the metadata names the voters, and they can change.
    pub fn kraft_version(&self) -> i16 {
        self.quorum
            .as_ref()
            .map_or(0, |it| it.version.k_raft_version)
    }

    /// A voter as the metadata names it. There is none at `kraft.version` 0.
    pub fn voter(&self, id: i32) -> Option<&VoterNode> {
        self.voter_nodes().iter().find(|it| it.voter_id == id)
    }

    /// Empty at `kraft.version` 0.
    #[doc(hidden)]
    pub fn voter_ids(&self) -> impl Iterator<Item = i32> {
        self.voter_nodes().iter().map(|it| it.voter_id)
    }

    pub(crate) fn voter_nodes(&self) -> &[VoterNode] {
        self.quorum.as_ref().map_or(&[], |it| &it.voters.voters)
    }

    /// Does this directory of a broker take no new partitions?
    pub fn has_cordoned(&self, broker: i32, directory: Uuid) -> bool {
        let broker = self.brokers.get(&broker);
        broker.is_some_and(|broker| broker.has_cordoned(directory))
    }

    /// Replicas that cannot serve: of a broker that does not, or in a directory that has failed.
    pub fn offline_replicas(&self, partition: &PartitionInfo) -> Vec<i32> {
        let is_online = |id: i32| match self.brokers.get(&id) {
            Some(broker) if broker.is_active() => partition
                .directory_of(id)
                .is_none_or(|directory| may_be_online(directory, &broker.log_dirs)),
            _ => false,
        };
        let replicas = partition.replicas.iter().copied();
        replicas.filter(|id| !is_online(*id)).collect()
    }

    /// Are records held back, because their metadata transaction has not ended?
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }
}

/// A topic's name as metrics spell it.
fn metric_name(topic: &str) -> Arc<str> {
    topic.replace('.', "_").into()
}

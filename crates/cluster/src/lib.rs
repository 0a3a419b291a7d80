//! The cluster's metadata image: the result of replaying the records of `__cluster_metadata-0`.
//!
//! - [`ClusterImage::replay`] is the only mutator: live, at startup, from a checkpoint and in tests.
//! - A published image never changes. A clone is cheap, because it shares its contents. Replaying a record copies only the entry that it
//!   names, and the path to that entry in a [`PersistentMap`].
//! - A record that does not fit the image, for example one that names an unknown topic, means that the log differs from what the controller
//!   wrote. Replay returns an error, and the controller stops there.
//! - Applying an image costs what has changed. [`PersistentMap::changes_since`] skips the entries that two images share. Partitions, quota
//!   rules and the group coordinator follow that difference. The unit is a topic: a change of one partition walks all partitions of its
//!   topic.
//!
//! The crate has no IO and no runtime. It also has the types that `config` and `coordinator` pass to `controller`: [`NewTopic`],
//! [`settings`] and [`throttle`].

pub mod acls;
mod broker;
mod deletions;
mod growths;
mod map;
pub mod min_isr;
pub mod mirrors;
mod replay;
mod resource;
pub mod settings;
pub mod throttle;
mod tiering;
mod topic;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use protocol::records::{
    control::{KRaftVersionRecord, VoterNode, VotersRecord},
    metadata::{
        DelegationTokenRecord, ProducerIdsRecord, RegisterControllerRecord,
        UserScramCredentialRecord,
    },
};
use security::acl::list::AclIndex;
use uuid::Uuid;

pub use self::{
    broker::{ListenerEndpoint, RegisteredBroker},
    deletions::{EndedTransaction, TopicRemoval, TopicUndelete},
    growths::TopicGrowth,
    map::{MapDifference, PersistentMap},
    min_isr::MinIsr,
    replay::ReplayError,
    resource::{ConfigResource, ResourceKind},
    tiering::{TieringEnd, enables_tiering, is_tiered},
    topic::{
        LEADER_UNCHANGED, LOST_DIRECTORY, NO_LEADER, NewTopic, PartitionInfo, PartitionKey,
        RECOVERED, RECOVERING, Topic, UNASSIGNED_DIRECTORY, is_assigned, may_be_online,
    },
};
use self::{
    deletions::TopicRemovals, growths::TopicGrowths, mirrors::MirrorTables,
    replay::MetadataTransaction,
};

/// The feature that says which metadata records may be written.
pub const METADATA_VERSION: &str = "metadata.version";

/// The feature of KIP-966. It is the only one that depends on a minimum metadata version.
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// The cluster's metadata as of one offset of the metadata log.
#[derive(Debug, Clone)]
pub struct ClusterImage {
    pub cluster_id: Arc<str>,
    /// The offset of the last replayed record, or -1 if there is none.
    pub offset: i64,
    /// The leader epoch of the last replayed record.
    pub epoch: i32,
    /// The timestamp of the last replayed batch, by its leader's clock.
    pub timestamp: i64,
    pub brokers: BTreeMap<i32, Arc<RegisteredBroker>>,
    pub controllers: BTreeMap<i32, Arc<RegisterControllerRecord>>,
    /// The finalized feature levels. Features at level 0 are left out.
    pub features: BTreeMap<String, i16>,
    /// The newest allocation of a block of producer ids. Its `next_producer_id` is the first id of the next block.
    pub producer_ids: Option<ProducerIdsRecord>,
    pub acls: Arc<AclIndex>,
    quotas: PersistentMap<QuotaEntity, BTreeMap<String, f64>>,
    credentials: PersistentMap<(String, i8), UserScramCredentialRecord>,
    tokens: PersistentMap<String, DelegationTokenRecord>,
    topics: PersistentMap<Uuid, Arc<Topic>>,
    topic_ids: PersistentMap<Arc<str>, Uuid>,
    /// The number of partitions in all topics. Clients can make the controller read it with each request, so it is not counted each time.
    partition_count: usize,
    /// The topic names that contain a period, by their [`metric_name`].
    dotted_names: PersistentMap<Arc<str>, Vec<Arc<str>>>,
    configs: PersistentMap<ConfigResource, Arc<Configs>>,
    /// The open metadata transaction, whose records are not applied yet.
    transaction: Option<Arc<MetadataTransaction>>,
    /// The ids of the topics whose tiering has ended, with the reasons, oldest first.
    tiering_ends: Arc<VecDeque<(Uuid, TieringEnd)>>,
    removals: TopicRemovals,
    growths: TopicGrowths,
    mirror_tables: Arc<MirrorTables>,
    /// The state of a dynamic quorum (`kraft.version` 1), from control records.
    pub quorum: Option<Arc<QuorumRecords>>,
    /// The end offset of the snapshot that this image was loaded from; 0 if it has seen every record.
    pub snapshot_end: i64,
}

/// The `kraft.version` and the voters, as the newest control records name them.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QuorumRecords {
    pub version: KRaftVersionRecord,
    pub voters: VotersRecord,
}

/// Config names and values.
pub type Configs = BTreeMap<String, String>;

/// The entity of a client quota: names by entity type. `None` is the default entity of its type.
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
            quotas: PersistentMap::default(),
            credentials: PersistentMap::default(),
            tokens: PersistentMap::default(),
            topics: PersistentMap::default(),
            topic_ids: PersistentMap::default(),
            partition_count: 0,
            dotted_names: PersistentMap::default(),
            configs: PersistentMap::default(),
            transaction: None,
            tiering_ends: Arc::default(),
            removals: TopicRemovals::default(),
            growths: TopicGrowths::default(),
            mirror_tables: Arc::default(),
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

    /// All topics, in a deterministic order that clients must not rely on.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The topics of an earlier image that are not in this one, even if a new topic has the same name. The parts that the images share are
    /// skipped.
    pub fn topics_gone_since<'a>(
        &'a self,
        before: &'a ClusterImage,
    ) -> impl Iterator<Item = &'a Arc<Topic>> {
        let changes = self.topics.changes_since(&before.topics, |_, _| true);
        changes.filter_map(|(_, gone, _)| gone)
    }

    /// Whether a snapshot was loaded between an earlier image and this one. If so, no record proves that a missing topic was deleted.
    pub fn has_jumped_since(&self, before: &ClusterImage) -> bool {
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

    /// Returns the name of an existing topic that has the same name in metrics as a topic called `name` would have.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<str>> {
        let name = metric_name(name);
        let dotted = || self.dotted_names.get(&name)?.first();
        self.topic(&name).map(|topic| &topic.name).or_else(dotted)
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&Arc<PartitionInfo>> {
        self.topic(topic)?.partitions.get(&index)
    }

    pub fn partition_by_key(&self, (id, index): PartitionKey) -> Option<&Arc<PartitionInfo>> {
        self.topic_by_id(id)?.partitions.get(&index)
    }

    /// Returns the partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionInfo>> {
        self.topics().flat_map(|topic| topic.partitions.values())
    }

    /// The config overrides of one resource, if it has any. Defaults are not included.
    pub fn config(&self, kind: ResourceKind, name: &str) -> Option<&Arc<Configs>> {
        let name = name.to_owned();
        self.configs_of(&ConfigResource { kind, name })
    }

    pub fn configs_of(&self, resource: &ConfigResource) -> Option<&Arc<Configs>> {
        self.configs.get(resource)
    }

    /// Whether a resource of this kind has other overrides than in an earlier image. The cost depends only on what has changed.
    pub fn has_changed_configs(&self, before: &Self, kind: ResourceKind) -> bool {
        let mut changes = self.configs.changes_since(&before.configs, |a, b| a == b);
        changes.any(|(it, ..)| it.kind == kind)
    }

    /// Returns every resource that has overrides, with those overrides.
    pub fn configs(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.configs.iter()
    }

    /// Returns the client quotas of each entity, by the name of the quota.
    pub fn quotas(&self) -> &PersistentMap<QuotaEntity, BTreeMap<String, f64>> {
        &self.quotas
    }

    /// Returns the SCRAM credentials, by user name and mechanism.
    pub fn credentials(&self) -> &PersistentMap<(String, i8), UserScramCredentialRecord> {
        &self.credentials
    }

    /// Returns the delegation tokens, by id.
    pub fn tokens(&self) -> &PersistentMap<String, DelegationTokenRecord> {
        &self.tokens
    }

    /// Returns the first id of the next block of producer ids.
    pub fn next_producer_id(&self) -> i64 {
        self.producer_ids.as_ref().map_or(0, |block| block.next_producer_id)
    }

    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Whether a broker may lead: it is registered, not fenced, and not in controlled shutdown.
    pub fn is_active(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|b| b.is_active())
    }

    /// The voters that the metadata names, with their host and port for this listener.
    pub fn voters<'a>(&'a self, listener: &'a str) -> impl Iterator<Item = (i32, &'a str, u16)> {
        let voters = self.quorum.iter().flat_map(|it| &it.voters.voters);
        voters.filter_map(move |voter| {
            let endpoint = voter.endpoints.iter().find(|it| it.name == listener)?;
            Some((voter.voter_id, &*endpoint.host, endpoint.port))
        })
    }

    /// The finalized level of `kraft.version`. From 1 on the metadata names the voters, and they can change.
    pub fn kraft_version(&self) -> i16 {
        self.quorum.as_ref().map_or(0, |it| it.version.k_raft_version)
    }

    /// Returns the voter with this node id. The metadata names no voters at `kraft.version` 0.
    pub fn voter(&self, id: i32) -> Option<&VoterNode> {
        self.voter_nodes().iter().find(|it| it.voter_id == id)
    }

    /// Returns the node ids of the voters. The metadata names none at `kraft.version` 0.
    pub fn voter_ids(&self) -> impl Iterator<Item = i32> {
        self.voter_nodes().iter().map(|it| it.voter_id)
    }

    pub fn voter_nodes(&self) -> &[VoterNode] {
        self.quorum.as_ref().map_or(&[], |it| &it.voters.voters)
    }

    /// Whether a broker's directory is cordoned, and so takes no new partitions.
    pub fn has_cordoned(&self, broker: i32, directory: Uuid) -> bool {
        let broker = self.brokers.get(&broker);
        broker.is_some_and(|broker| broker.has_cordoned(directory))
    }

    /// The replicas whose broker is not active, or whose directory has failed.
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

    /// Whether a metadata transaction is open, so that its records are not applied yet.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }
}

/// A topic's name as it appears in metrics.
fn metric_name(topic: &str) -> Arc<str> {
    topic.replace('.', "_").into()
}

//! The five topics in which brokers keep their own state, and what clients may do to each.
//!
//! The coordinators' topics respond as in Apache Kafka, except that they cannot be tiered. Kafka does not count the other two as
//! internal. A record that they lose makes other data unreadable, so they are guarded more closely.

use std::collections::BTreeMap;

use protocol::topic_name;

use crate::{
    Config, error::ConfigRefusal, key::Key, resolved_values::ResolvedValues, settings::Reader,
    table::topic_key,
};

const POLICY: &Key = topic_key!("cleanup.policy");
const FLUSH: &Key = topic_key!("flush.messages");
const RETENTION_BYTES: &Key = topic_key!("retention.bytes");
const RETENTION_MS: &Key = topic_key!("retention.ms");
const UNCLEAN: &Key = topic_key!("unclean.leader.election.enable");

type Values = BTreeMap<String, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    /// `__consumer_offsets`
    Offsets,
    /// `__transaction_state`
    Transactions,
    /// `__share_group_state`
    ShareState,
    /// `__remote_log_metadata`
    RemoteLogMetadata,
    /// `_schemas`, while this node has the schema registry on.
    Schemas,
}

/// A change that a client's request, or the broker on its own, makes to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicChange {
    /// Kafka's own tools send the client id `__admin_client`.
    Produce {
        by_admin_client: bool,
    },
    AddToTransaction,
    DeleteRecords,
    Delete,
    AddPartitions,
    Tier,
    ApplyRetention,
    ElectUncleanly,
    WriteDeadLetters,
}

/// The names of all five, for the controller. It cannot tell whether another node has the schema registry on.
pub(super) fn names(read: &mut Reader<'_>) -> [String; 5] {
    [
        topic_name::OFFSETS,
        topic_name::TRANSACTIONS,
        topic_name::SHARE_STATE,
        tiered::metadata::TOPIC,
        &read.text("sordini.registry.topic"),
    ]
    .map(str::to_owned)
}

impl Config {
    pub fn internal_topic(&self, name: &str) -> Option<InternalTopic> {
        match name {
            _ if self.registry.is_on && name == self.registry.topic => Some(InternalTopic::Schemas),
            topic_name::OFFSETS => Some(InternalTopic::Offsets),
            topic_name::TRANSACTIONS => Some(InternalTopic::Transactions),
            topic_name::SHARE_STATE => Some(InternalTopic::ShareState),
            tiered::metadata::TOPIC => Some(InternalTopic::RemoteLogMetadata),
            _ => None,
        }
    }

    /// Whether the configuration names no other voter, and sets no replication factor that one broker cannot meet. The internal
    /// topics then default to one replica, until another broker registers.
    pub fn may_be_whole_cluster(&self) -> bool {
        let factors = [
            ("default.replication.factor", self.default_replication_factor),
            ("offsets.topic.replication.factor", self.groups.offsets_topic_replication_factor),
            (
                "transaction.state.log.replication.factor",
                self.transactions.state_log_replication_factor,
            ),
            (
                "share.coordinator.state.topic.replication.factor",
                self.share.state_topic_replication_factor,
            ),
        ];
        self.is_whole_quorum()
            && !factors.iter().any(|(key, factor)| 1 < *factor && self.is_set(key))
    }

    /// Whether the topic `name` allows `change`. An ordinary topic allows all.
    pub fn topic_allows(&self, name: &str, change: TopicChange) -> bool {
        self.internal_topic(name).is_none_or(|topic| topic.allows(change))
    }

    /// The message for a request, if the topic `name` refuses `change`.
    pub fn topic_refuses(&self, name: &str, change: TopicChange) -> Option<&'static str> {
        let topic = self.internal_topic(name)?;
        (!topic.allows(change)).then(|| topic.why_not(change))
    }
}

impl InternalTopic {
    #[rustfmt::skip]
    pub fn allows(self, change: TopicChange) -> bool {
        use TopicChange::*;
        let [coordinators, remote_log_metadata, schemas] = match change {
            // Brokers, those of Apache Kafka too, write `__remote_log_metadata` by Produce.
            Produce { by_admin_client } => [by_admin_client, true,  false],
            AddToTransaction            => [false,           false, false],
            // `allows_while_unused` and `is_rebuilt_from_bucket` name the exceptions to these three.
            DeleteRecords               => [false,           false, false],
            Delete                      => [true,            false, false],
            ElectUncleanly              => [true,            false, false],
            AddPartitions               => [true,            false, false],
            // Brokers load these topics from their own disks. Apache Kafka accepts the setting, and ignores it.
            Tier                        => [false,           false, false],
            // The last two may have inherited a retention from the broker.
            ApplyRetention              => [true,            false, false],
            WriteDeadLetters            => [false,           false, false],
        };
        match self {
            Self::Offsets | Self::Transactions | Self::ShareState => coordinators,
            Self::RemoteLogMetadata => remote_log_metadata,
            Self::Schemas => schemas,
        }
    }

    /// Whether a change that [`Self::allows`] refuses is allowed while the topic describes no remote segment.
    pub fn allows_while_unused(self, change: TopicChange) -> bool {
        self == Self::RemoteLogMetadata
            && matches!(change, TopicChange::Delete | TopicChange::DeleteRecords)
    }

    /// Whether `sordini tiered rebuild` can write lost records again. An operator may then force an election as a last resort.
    pub fn is_rebuilt_from_bucket(self) -> bool {
        self == Self::RemoteLogMetadata
    }

    /// The message for a request whose change is refused.
    pub(crate) fn why_not(self, change: TopicChange) -> &'static str {
        match (self, change) {
            (Self::RemoteLogMetadata, TopicChange::AddPartitions) => {
                "The number of this topic's partitions decides where a remote segment's metadata is, and cannot change."
            }
            (Self::RemoteLogMetadata, _) => {
                "Segments in remote storage cannot be read without this topic. Delete the tiered topics first, and wait until their \
                 segments are deleted."
            }
            (Self::Schemas, TopicChange::AddPartitions) => {
                "The schema registry's topic has one partition."
            }
            (Self::Schemas, _) => {
                "This topic holds the schemas of the schema registry, which is on."
            }
            (Self::Offsets | Self::Transactions | Self::ShareState, _) => {
                "This topic holds the state of the brokers' coordinators."
            }
        }
    }

    /// Refuses settings that lose records. A value that the topic already has blocks no other change.
    pub(crate) fn check(
        self,
        name: &str,
        topic: &ResolvedValues<'_>,
        proposed: &Values,
        existing: &Values,
    ) -> Result<(), ConfigRefusal> {
        let is_changed = |key: &Key| proposed.get(key.name) != existing.get(key.name);
        // A new topic inherits the broker's value.
        let is_new = |key: &Key| is_changed(key) || existing.is_empty();
        let is_finite = |key: &Key| 0 <= topic.long(key);
        let policy = topic.list(POLICY);
        let (key, safe) = match self {
            Self::RemoteLogMetadata if is_finite(RETENTION_MS) && is_new(RETENTION_MS) => {
                (RETENTION_MS, "-1")
            }
            // Apache Kafka's brokers create the topic without this key.
            Self::RemoteLogMetadata
                if is_finite(RETENTION_BYTES) && is_changed(RETENTION_BYTES) =>
            {
                (RETENTION_BYTES, "-1")
            }
            Self::RemoteLogMetadata
                if policy.iter().any(|it| it == "compact") && is_changed(POLICY) =>
            {
                (POLICY, "delete")
            }
            Self::Schemas if policy != ["compact"] && is_new(POLICY) => (POLICY, "compact"),
            // Apache Kafka's brokers create the topic without this key too.
            Self::RemoteLogMetadata if topic.long(FLUSH) != 1 && is_changed(FLUSH) => (FLUSH, "1"),
            Self::RemoteLogMetadata | Self::Schemas
                if topic.boolean(UNCLEAN) && is_changed(UNCLEAN) =>
            {
                (UNCLEAN, "false")
            }
            _ => return Ok(()),
        };
        let why = match self {
            Self::Schemas => "the id of a lost schema would be given to another one",
            _ => "if it loses records, segments in remote storage cannot be found",
        };
        Err(ConfigRefusal::InvalidConfig(format!("{name} must have {}={safe}: {why}.", key.name)))
    }
}

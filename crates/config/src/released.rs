//! Released names that the product no longer uses. Only programs outside this workspace do.

use std::collections::BTreeMap;

use protocol::{batch::TimestampType, schema_validation::Validation};

use crate::{Compression, Config, IgnoredValue, InternalTopic, Protocol, TopicChange};

/// The former name of the module `token_credentials`.
pub mod token_login {
    pub use crate::token_credentials::of_tool;
}

impl Protocol {
    #[deprecated = "use `requires_sasl`"]
    pub fn asks_for_login(self) -> bool {
        self.requires_sasl()
    }
}

impl IgnoredValue {
    #[deprecated = "use `is_judged_by_broker`, which also covers `cordoned.log.dirs`"]
    pub fn is_of_listeners(&self) -> bool {
        self.is_judged_by_broker() && self.key.starts_with("listener")
    }
}

/// The internal topics that are not a coordinator's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateTopic {
    /// `__remote_log_metadata`
    RemoteLogMetadata,
    /// `_schemas`, while this node has the schema registry on.
    Schemas,
}

impl Config {
    #[deprecated = "use `internal_topic`"]
    pub fn state_topic(&self, name: &str) -> Option<StateTopic> {
        match self.internal_topic(name)? {
            InternalTopic::RemoteLogMetadata => Some(StateTopic::RemoteLogMetadata),
            InternalTopic::Schemas => Some(StateTopic::Schemas),
            _ => None,
        }
    }
}

impl StateTopic {
    #[deprecated = "use `InternalTopic::why_not`"]
    pub fn why_partitions_are_fixed(self) -> &'static str {
        let topic = match self {
            Self::RemoteLogMetadata => InternalTopic::RemoteLogMetadata,
            Self::Schemas => InternalTopic::Schemas,
        };
        topic.why_not(TopicChange::AddPartitions)
    }
}

pub use crate::{
    ConfigRefusal as Refused, IgnoredValue as Ignored, ReplicaFetchConfig as Fetching,
};

/// The configuration of a topic. A field is named after its key, with underscores for dots.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    /// The settings that the storage layer needs.
    pub log: storage::config::Config,
    pub compression_type: Compression,
    pub max_message_bytes: usize,
    pub max_decompressed_message_bytes: usize,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub min_insync_replicas: usize,
    /// The checks of records against the schema registry.
    pub schema_validation: Validation,
    /// Share groups may have their dead letters here (`errors.deadletterqueue.group.enable`).
    pub takes_dead_letters: bool,
    pub unclean_leader_election_enable: bool,
}

impl Config {
    /// Returns the effective settings of a topic with these overrides. An override that cannot be parsed counts as unset.
    #[deprecated = "it lacks the settings of later releases"]
    pub fn topic(&self, overrides: &BTreeMap<String, String>) -> TopicConfig {
        let settings = self.topic_settings(overrides);
        TopicConfig {
            log: (&settings.log).into(),
            compression_type: settings.compression_type,
            max_message_bytes: settings.max_message_bytes,
            max_decompressed_message_bytes: settings.max_decompressed_message_bytes,
            message_timestamp_type: settings.message_timestamp_type,
            message_timestamp_before_max_ms: settings.message_timestamp_before_max_ms,
            message_timestamp_after_max_ms: settings.message_timestamp_after_max_ms,
            min_insync_replicas: settings.min_insync_replicas,
            schema_validation: settings.schema_validation,
            takes_dead_letters: settings.takes_dead_letters,
            unclean_leader_election_enable: settings.unclean_leader_election_enable,
        }
    }
}

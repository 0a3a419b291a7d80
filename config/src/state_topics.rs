//! The topics in which a feature of the broker keeps its state, although Kafka does not count them as internal.
//!
//! A lost record there makes other data unreadable. Such a topic is therefore created with its own settings, is exempt from retention,
//! is never tiered, and keeps its number of partitions.

use std::collections::BTreeMap;

use crate::{Config, Refused, topic::Resolved};

const POLICY: &str = "cleanup.policy";
const UNCLEAN: &str = "unclean.leader.election.enable";

type Values = BTreeMap<String, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateTopic {
    /// `__remote_log_metadata`
    RemoteLogMetadata,
    /// `_schemas`, while this node has the schema registry on.
    Schemas,
}

impl Config {
    /// The role of the topic `name`, if it has one.
    pub fn state_topic(&self, name: &str) -> Option<StateTopic> {
        if self.registry.is_on && name == self.registry.topic {
            return Some(StateTopic::Schemas);
        }
        (name == tiered::metadata::TOPIC).then_some(StateTopic::RemoteLogMetadata)
    }
}

impl StateTopic {
    /// The message for a request that adds partitions.
    pub fn why_partitions_are_fixed(self) -> &'static str {
        match self {
            Self::RemoteLogMetadata => {
                "The number of this topic's partitions decides where a remote segment's metadata is, and cannot change."
            }
            Self::Schemas => "The schema registry's topic has one partition.",
        }
    }

    /// Refuses settings that lose records. A value that the topic already has blocks no other change.
    pub(crate) fn check(
        self,
        name: &str,
        topic: &Resolved<'_>,
        proposed: &Values,
        existing: &Values,
    ) -> Result<(), Refused> {
        let is_changed = |key: &str| proposed.get(key) != existing.get(key);
        // A new topic inherits the broker's value.
        let is_new = |key: &str| is_changed(key) || existing.is_empty();
        let is_finite = |key: &str| 0 <= topic.long(key);
        let policy = topic.list(POLICY);
        let (key, safe) = match self {
            Self::RemoteLogMetadata if is_finite("retention.ms") && is_new("retention.ms") => {
                ("retention.ms", "-1")
            }
            // Apache Kafka's brokers create the topic without this key.
            Self::RemoteLogMetadata
                if is_finite("retention.bytes") && is_changed("retention.bytes") =>
            {
                ("retention.bytes", "-1")
            }
            Self::RemoteLogMetadata
                if policy.iter().any(|it| it == "compact") && is_changed(POLICY) =>
            {
                (POLICY, "delete")
            }
            Self::Schemas if policy != ["compact"] && is_new(POLICY) => (POLICY, "compact"),
            Self::Schemas if topic.boolean(UNCLEAN) && is_changed(UNCLEAN) => (UNCLEAN, "false"),
            _ => return Ok(()),
        };
        let why = match self {
            Self::RemoteLogMetadata => {
                "without its oldest records, the segments in remote storage cannot be found"
            }
            Self::Schemas => "the id of a lost schema would be given to another one",
        };
        Err(Refused::InvalidConfig(format!(
            "{name} must have {key}={safe}: {why}."
        )))
    }
}

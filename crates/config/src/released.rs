//! Released names that the product no longer uses. Only programs outside this workspace do.

use crate::{Config, InternalTopic, Protocol, TopicChange};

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

//! The entries of the audit log that a broker keeps in memory.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::Query;

/// The most entries that a broker keeps.
pub const ENTRIES_MAX: usize = 1000;

/// A broker's recent administrative changes, in no particular order. Needs DESCRIBE_CONFIGS on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecentChanges;

impl Query for RecentChanges {
    const NAME: &'static str = "recent-changes";
    type Report = Vec<Entry>;
}

/// One line of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// In milliseconds since the epoch.
    pub at_ms: i64,
    pub caller: Caller,
    /// The name of the API, such as `CreateTopics`.
    pub operation: String,
    pub resource_type: String,
    pub resource: String,
    pub values: String,
    pub outcome: Outcome,
}

/// The client that has requested a change, or the part of sordini that has made it by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The name of a part of sordini has no colon, so no client can have it.
    pub principal: String,
    /// `None` for a part of sordini.
    pub address: Option<IpAddr>,
    pub client_id: Option<String>,
}

/// The result of a change. The text is the name of the error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Succeeded,
    Refused(String),
    /// The change may have been made, or may still be made.
    Unknown(String),
}

impl Outcome {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Refused(_) => "refused",
            Self::Unknown(_) => "unknown",
        }
    }

    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Succeeded => None,
            Self::Refused(error) | Self::Unknown(error) => Some(error),
        }
    }
}

//! The entries of the audit log that a broker keeps in memory.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The most entries that a broker keeps.
pub const ENTRIES_MAX: usize = 1000;

/// Requests a broker's recent administrative changes, in no particular order. It needs DESCRIBE_CONFIGS on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AuditQuery;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The time of the change, in milliseconds since the epoch.
    pub at_ms: i64,
    pub caller: AuditCaller,
    /// The name of the API, such as `CreateTopics`.
    pub operation: String,
    pub resource_type: String,
    pub resource: String,
    pub values: String,
    pub outcome: AuditOutcome,
}

/// The client that has requested a change, or the part of sordini that has made it by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditCaller {
    /// The client's principal, or the name of a part of sordini. Such a name has no colon, so no client can have it.
    pub principal: String,
    /// The client's address, or `None` for a part of sordini.
    pub address: Option<IpAddr>,
    pub client_id: Option<String>,
}

/// The result of a change. The text is the name of the error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditOutcome {
    Succeeded,
    Refused(String),
    /// The change may have been made, or may still be made.
    Unknown(String),
}

impl AuditOutcome {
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

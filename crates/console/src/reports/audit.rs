//! The entries of the audit log that a broker keeps.

use serde::{Deserialize, Serialize};

/// The most entries that a broker keeps.
pub const ENTRIES_MAX: usize = 1000;

/// Requests a broker's recent administrative changes, in no particular order. It needs DESCRIBE_CONFIGS on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AuditQuery;

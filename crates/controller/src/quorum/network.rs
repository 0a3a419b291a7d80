//! The RPCs between controllers.
//!
//! They are sordini's own, and share the controller listener with Kafka's requests. The listener passes each frame with one of the [`KEYS`]
//! to [`QuorumHandle::handle`](super::voters::QuorumHandle::handle).
//!
//! ```text
//! message       requests and responses, and their encoding            (pure)
//! validation    the checks that openraft expects its caller to make   (pure)
//! peers         the connections to each other node, and its progress
//! client        sends a request, and checks who has responded
//! replication   openraft's outgoing RPCs
//! server        handles the requests of other nodes
//! ```

pub(crate) mod client;
pub(crate) mod message;
pub(crate) mod peers;
pub(super) mod replication;
pub(super) mod server;
#[cfg(test)]
mod tests;
pub(super) mod validation;

use std::ops::RangeInclusive;

use protocol::extensions::key;

/// The API keys of the RPCs between controllers. Apache Kafka's are far below.
pub const KEYS: RangeInclusive<i16> = key::QUORUM_CONTROL..=key::QUORUM_INSTALL_SNAPSHOT;

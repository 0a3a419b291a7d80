//! Copies that agree.
//!
//! What the cluster knows about itself ([`cluster`]) is decided by the [`controller`] and agreed on
//! by Raft. Nothing here responds to a client. Other nodes are reached through the crate `network`.

pub mod admission;
mod blocking;
pub mod controller;
pub mod error;
#[doc(hidden)]
pub mod lease;
pub mod metadata;
mod mutex;
pub mod partition;
pub mod partitions;
mod quorum;
pub mod replica;
#[doc(hidden)]
pub mod undelete;
mod wait;
pub mod watermark;

// Released under these paths.
pub use cluster;
pub use network::{peer, stream};

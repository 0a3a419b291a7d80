//! A broker's partitions, and their replication between leaders and followers.
//!
//! The crate `controller` decides which broker leads a partition. Nothing here responds to a client. Other nodes are reached through the
//! crate `network`.

pub mod admission;
pub mod lease;
pub mod partition;
pub mod partitions;
pub mod refused_batches;
pub mod replica;
pub mod watermark;

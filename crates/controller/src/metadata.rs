//! The metadata log: its files on a controller, and its copy on a node that has no vote.
//!
//! A broker whose controllers are other processes follows the metadata log by Fetch, as Apache Kafka's brokers do. It keeps only the
//! resulting image, in memory, so each start fetches a snapshot and the records after it.

mod active;
pub(crate) mod batches;
mod controllers;
mod copy;
pub(crate) mod damage;
mod follower;
mod images;
pub mod log;
pub mod snapshot;
mod status;
pub(crate) mod tail;

pub use active::{ControllerLocation, ControllerLocator};
pub use controllers::ControllerAddress;
pub(crate) use controllers::split_address;
pub use follower::{FollowedMetadata, FollowerSetup, FollowerTask, cluster_at, cluster_id, follow};
pub(crate) use follower::{MetadataFetcher, ObservedLeader};
pub use images::ImageChannel;
pub use status::{QuorumMonitor, QuorumStatus, RaftRole};

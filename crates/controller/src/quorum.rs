//! The controllers' quorum, which replicates the metadata log by Raft. It knows nothing of what is decided.
//!
//! openraft implements log replication, voting and joint consensus. The modules here give it storage, a network and timers.
//!
//! ```text
//! voters                     the handle: it builds the components below
//! opening, handle, raft      the start, from a directory to a running Raft
//! bootstrap                  the start of a voter without a log
//! election                   pre-votes, campaigns, heartbeats, CheckQuorum
//! network, snapshot          the RPCs
//! membership, identity       which nodes vote, and with which disks
//! node                       the state of the local node
//! log, state_machine         the Raft log, and its application to the metadata log
//! observer                   follows by Fetch while this node has no vote
//! migration, recover         from and to Apache Kafka; after the loss of a majority
//! ```
//!
//! It differs from the Raft paper and from KRaft in these ways:
//!
//! - The Raft log is a small file, `raft.journal`, beside the metadata log. The metadata log has only committed entries, so its end is its
//!   high watermark. Raft's terms are its leader epochs. Partition data never goes through Raft.
//! - The leader pushes entries by RPCs of sordini's own. Only brokers and observers use Fetch.
//! - A new disk under a voter's id has no vote until it has learned from all other voters what that id may have voted for and
//!   acknowledged (`bootstrap/rules.rs`). Otherwise the node is an observer until the id is removed and added again.
//! - A disk that was replaced never votes again: every majority has a voter that refuses its identity (`identity/store.rs`).
//! - A quorum of one has no connections and no timers, until a node is added.
//!
//! `crates/controller/tests/elections` simulates the quorum.

mod bootstrap;
mod election;
pub mod existing_logs;
#[cfg(test)]
pub(crate) mod fixture;
pub mod formatted;
pub(crate) mod handle;
mod identity;
pub(crate) mod log;
pub(crate) mod membership;
pub mod migration;
pub mod network;
pub mod node;
pub(crate) mod observer;
pub mod opening;
pub mod raft;
pub mod recover;
mod snapshot;
pub(crate) mod state_machine;
pub(crate) mod types;
pub mod voters;

//! The controllers' quorum: how they agree on the metadata log. It knows nothing of what is decided.
//!
//! ```text
//! seat, migration, restore -> opening, takeover, observer -> raft -> voters, state_machine -> inherited -> journal, quorum_state -> identity, types
//! ```
//!
//! - Raft's log is a small journal beside the metadata log, which follows from it. Partition data never goes through Raft.
//! - The metadata log has only what a majority has, so its end is its high watermark.
//! - Voters exchange messages of their own (`voters/message.rs`), on the listener that brokers use too.
//! - A new disk under a voter's id has no vote, unless it has asked all other voters what that id may have promised
//!   (`voters/rules.rs`). Otherwise the node is an observer until the id is removed and added again.
//! - A disk that was replaced never votes again: every majority has a voter that refuses its journal (`voters/credentials.rs`).
//!
//! `controller/tests/elections` simulates the quorum.

pub mod existing_logs;
#[cfg(test)]
pub(crate) mod fixture;
pub mod formatted;
pub(crate) mod handle;
pub(crate) mod identity;
pub(crate) mod log;
pub mod migration;
pub(crate) mod observer;
pub mod opening;
pub mod raft;
pub mod recover;
pub(crate) mod state_machine;
pub(crate) mod types;
pub mod voters;

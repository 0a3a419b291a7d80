//! The controllers' quorum: how they agree on the metadata log. It knows nothing of what is decided.
//!
//! ```text
//! seat, migration, restore -> opening, takeover, observer -> raft -> voters, state_machine -> inherited -> journal, quorum_state -> identity, types
//! ```

mod committed;
pub(crate) mod existing_logs;
pub(crate) mod formatted;
pub(crate) mod identity;
mod inherited;
pub(crate) mod journal;
pub mod migration;
pub(crate) mod observer;
pub(crate) mod opening;
pub(crate) mod quorum_state;
pub(crate) mod raft;
#[doc(hidden)]
pub mod restore;
pub(crate) mod seat;
#[cfg(test)]
pub(crate) mod stage;
pub(crate) mod state_machine;
mod takeover;
pub(crate) mod types;
pub mod voters;

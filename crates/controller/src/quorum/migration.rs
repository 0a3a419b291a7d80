//! Moves a quorum from Apache Kafka to sordini ([`takeover`]), and back ([`revert`]).

pub(super) mod committed;
pub(super) mod inherited;
pub(super) mod kafka;
pub(crate) mod quorum_state;
pub mod revert;
pub(super) mod takeover;

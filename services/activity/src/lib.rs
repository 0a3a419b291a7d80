//! The records of a broker's own activity, for the console and for metrics.

pub mod connection;
pub mod events;
pub(crate) mod expired;
pub mod history;
pub mod lag;
pub mod last_states;
pub mod refusals;
mod ring;
pub(crate) mod starts;
pub mod telemetry;

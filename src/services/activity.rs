//! The records of a broker's own activity, for the console and for metrics.

pub(crate) mod connection;
pub(crate) mod events;
pub(crate) mod expired;
pub(crate) mod history;
pub(crate) mod lag;
pub(crate) mod last_states;
pub(crate) mod refusals;
mod ring;
pub(crate) mod starts;

//! What a broker records of its own work, for the console and for metrics.

pub(crate) mod connection;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod lag;

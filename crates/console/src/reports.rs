//! The queries that the console sends to each broker, for facts that only a broker knows, and their reports.
//!
//! They travel as JSON between brokers of different releases. A new field therefore needs a default.

pub mod audit;
pub mod connections;
pub mod events;
pub mod groups;
pub mod history;
pub mod last_state;
pub mod records;
pub mod refusals;
pub mod status;
pub mod telemetry;
pub mod topics;
pub mod transactions;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// A question to one broker. `src/api/console.rs` has the table of their handlers.
pub trait Query: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Its name on the wire.
    const NAME: &'static str;

    type Report: Serialize + DeserializeOwned + Send + 'static;
}

/// Why a broker gives no report. The text is for the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The user lacks a permission, such as `DESCRIBE on the cluster`.
    #[error("This needs {0}.")]
    Forbidden(String),
    #[error("{0}")]
    Failed(String),
}

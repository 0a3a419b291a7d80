//! The calls that operate mirrors, which only sordini has.
//!
//! A call is JSON in a tagged field of a CreateTopics request without topics, and so is its outcome in the response. Any other broker
//! ignores the field, creates nothing, and responds without an outcome.

mod description;
mod progress;
mod rounds;
mod source;

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::messages::CreateTopicsResponse;
use protocol::extensions::tag;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

pub use self::{description::*, progress::*, rounds::*, source::*};
pub use crate::undelete::request;
use crate::{
    Client, Error, BrokerError,
    undelete::{outcome_in, response_in},
};

/// A broker that has used up the time of a call still needs this long to say what it has waited for.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// `topics` and `exclude` are regular expressions for whole names. It has no `Debug`, because a connection has secrets.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Stores or replaces the connection. Returns [`CreatedMirror`].
    Create { mirror: String, connection: BTreeMap<String, String> },
    /// Returns [`StartedTopics`].
    Start { mirror: String, topics: String, exclude: Option<String> },
    /// Changes nothing, and returns `()` once a stop would neither lose nor repeat anything. It is apart from the stop, so that an operator
    /// who interrupts the wait causes no failover later.
    DrainWait { mirror: String, topics: String },
    /// Returns the [`MirrorDescription`] of these topics once they take writes, or when the time is up. It can be repeated.
    Stop { mirror: String, topics: String },
    /// Returns `()`.
    Delete { mirror: String },
    /// Returns [`MirrorDescription`].
    Describe { mirror: String },
    /// Returns [`MirrorSummary`]s.
    List,
    /// Returns the source's id for each of these topics that is being copied, by their ids. A cluster that is about to copy them sends it,
    /// so it needs only DESCRIBE on the topics.
    Origins { topic_ids: Vec<Uuid> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedMirror {
    pub was_replaced: bool,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedTopics {
    /// The source's topics that get a new copy.
    pub new: Vec<String>,
    /// The topics of this cluster that go on from their ends.
    pub resumed: Vec<String>,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

impl Client {
    /// Sends a call to any broker, which may take `default.api.timeout.ms` for it. Each [`Call`] names its `T`.
    pub async fn call_mirrors<T: DeserializeOwned>(&mut self, call: &Call) -> Result<T, Error> {
        let timeout = self.settings.api_timeout;
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let request = request(tag::MIRRORS, call).with_timeout_ms(timeout_ms);
        let response = self.any_for(7, &request, timeout.saturating_add(GRACE_PERIOD)).await?;
        Ok(outcome(&response, "The broker")?)
    }
}

pub fn response<T: Serialize>(outcome: Result<T, BrokerError>) -> CreateTopicsResponse {
    response_in(tag::MIRRORS, outcome)
}

/// `node` names the sender of the response at the start of a sentence. UNSUPPORTED_VERSION means that it does not know the call.
pub fn outcome<T: DeserializeOwned>(
    response: &CreateTopicsResponse,
    node: &str,
) -> Result<T, BrokerError> {
    outcome_in(tag::MIRRORS, response, node, "has no mirrors")
}

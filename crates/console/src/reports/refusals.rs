//! Refusals: the error codes that a broker has lately sent to its clients, in responses of any API.

use protocol::{api::ApiKey, error::ErrorCode};
use serde::{Deserialize, Serialize};

use super::events::EventClient;

/// After a longer pause, the same error begins a new series. Clients retry within a few seconds.
pub const PAUSE_MAX_MS: i64 = 20_000;

/// Requests the errors that a broker has lately sent. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RefusalsQuery {
    /// Selects the refusals that name this group.
    pub group: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusalReport {
    /// The refusals, newest first.
    pub refusals: Vec<EventSeries<RefusedRequest>>,
    /// The time of the newest [`Severity::Lasting`] refusal that the broker has dropped for lack of room, or 0 if there is none.
    pub dropped_ms: i64,
}

/// Something that has happened once, or repeatedly without a long pause. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventSeries<T> {
    pub first_ms: i64,
    pub last_ms: i64,
    pub count: u64,
    /// The thing that has happened, with the details of a recent repeat.
    pub item: T,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRequest {
    /// The refused client. A client of the schema registry has no id.
    pub client: EventClient,
    pub error: RefusalCode,
    pub severity: Severity,
    pub resource: RefusedResource,
    /// The names and values of the client's and the broker's settings that have led to the error.
    pub settings: Vec<(String, String)>,
    /// The schema registry's message, or empty.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RefusalCode {
    Kafka {
        api_key: i16,
        code: i16,
    },
    /// Confluent's `error_code`: an HTTP status, or one with two more digits.
    Registry(u32),
    /// A quota has delayed the response. A throttled client may time out and reconnect, so its connections do not show that.
    Throttled {
        api_key: i16,
    },
}

/// The severity of an error for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Severity {
    /// The error is a step of the protocol, or the result of a lookup. Healthy clients get it at any rate.
    Expected,
    /// The client recovers by itself. It is in trouble only if the error keeps coming.
    Transient,
    /// The error stays until an operator or the application acts.
    Lasting,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RefusedResource {
    /// The resource has no name, or the user may not see it.
    Unnamed,
    Topic(String),
    Group(String),
    TransactionalId(String),
    Subject(String),
}

impl RefusalsQuery {
    pub fn selects(&self, refused: &RefusedRequest) -> bool {
        let names = |group| matches!(&refused.resource, RefusedResource::Group(id) if id == group);
        self.group.as_ref().is_none_or(names)
    }
}

impl RefusalCode {
    /// Returns Kafka's API and error code, or `None` if there is no such code or the API is of a newer release.
    pub(crate) fn api_and_code(self) -> Option<(ApiKey, ErrorCode)> {
        match self {
            Self::Kafka { api_key, code } => {
                Some((api_key.try_into().ok()?, ErrorCode::try_from_code(code)?))
            }
            Self::Registry(_) | Self::Throttled { .. } => None,
        }
    }
}

impl RefusedResource {
    /// Returns the resource's name, which is empty for [`Self::Unnamed`].
    pub fn name(&self) -> &str {
        match self {
            Self::Unnamed => "",
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::Subject(name) => name,
        }
    }
}

//! Refusals: the error codes that a broker has lately sent to its clients, in responses of any API.

use protocol::{api::ApiKey, error::ErrorCode};
use serde::{Deserialize, Serialize};

use super::{Query, events::Client};

/// After a longer pause, the same error begins a new series. Clients retry within a few seconds.
pub const PAUSE_MAX_MS: i64 = 20_000;

/// Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Refusals {
    /// Only those that name this group.
    pub group: Option<String>,
}

impl Query for Refusals {
    const NAME: &'static str = "refusals";
    type Report = RefusalReport;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusalReport {
    /// Newest first.
    pub refusals: Vec<Series<RefusedRequest>>,
    /// When the newest [`Severity::Lasting`] refusal happened that the broker has dropped for lack of room. 0 if there is none.
    pub dropped_ms: i64,
}

/// Something that has happened once, or repeatedly without a long pause. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series<T> {
    pub first_ms: i64,
    pub last_ms: i64,
    pub count: u64,
    /// With the details of a recent repeat.
    pub item: T,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRequest {
    /// A client of the schema registry has no id.
    pub client: Client,
    pub error: Error,
    pub severity: Severity,
    pub resource: Resource,
    /// The names and values of the client's and the broker's settings that have led to the error.
    pub settings: Vec<(String, String)>,
    /// The schema registry's message, or empty.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Error {
    Kafka {
        api_key: i16,
        code: i16,
    },
    /// Confluent's `error_code`: an HTTP status, or one with two more digits.
    Registry(u32),
    /// No error code, but a quota's delay. A throttled client may time out and reconnect, so its connections do not show that.
    Throttled {
        api_key: i16,
    },
}

/// The severity of an error for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Severity {
    /// A step of the protocol, or the result of a lookup. Healthy clients get it at any rate.
    Expected,
    /// The client recovers by itself. It is in trouble only if the error keeps coming.
    Transient,
    /// The error stays until an operator or the application acts.
    Lasting,
}

/// The resource that a refused request was about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Resource {
    /// Nothing with a name, or something that the user may not see.
    Unnamed,
    Topic(String),
    Group(String),
    TransactionalId(String),
    Subject(String),
}

impl Refusals {
    pub fn selects(&self, refused: &RefusedRequest) -> bool {
        let names = |group| matches!(&refused.resource, Resource::Group(id) if id == group);
        self.group.as_ref().is_none_or(names)
    }
}

impl Error {
    /// `None` without an error code of Kafka, and for an API of a newer release.
    pub(crate) fn api_and_code(self) -> Option<(ApiKey, ErrorCode)> {
        match self {
            Self::Kafka { api_key, code } => {
                Some((api_key.try_into().ok()?, ErrorCode::try_from_code(code)?))
            }
            Self::Registry(_) | Self::Throttled { .. } => None,
        }
    }
}

impl Resource {
    /// Empty for [`Self::Unnamed`].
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

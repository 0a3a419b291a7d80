//! The open connections of a broker's clients. Times are in milliseconds since the epoch.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::Query;

/// The most connections in a report.
pub const LISTED_MAX: usize = 5000;

/// The connections that have sent a request. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Connections {
    /// Only those with this client id and this principal.
    pub client: Option<(String, String)>,
    /// Only those that have written to this topic lately.
    pub topic: Option<String>,
}

impl Query for Connections {
    const NAME: &'static str = "connections";
    type Report = ConnectionReport;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ConnectionReport {
    /// The throttled ones first, then the busiest. At most [`LISTED_MAX`].
    pub connections: Vec<Connection>,
    /// How many more there are.
    pub unlisted: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Connection {
    pub client_id: String,
    pub principal: String,
    pub address: SocketAddr,
    pub listener: String,
    /// The name and the version from ApiVersions, or empty.
    pub software: String,
    pub opened_ms: i64,
    pub last_request_ms: i64,
    /// Since the connection was opened.
    pub totals: Traffic<u64>,
    /// The traffic per second, over the last 10 to 20 seconds.
    pub rates: Traffic<f64>,
    pub throttling: Option<Throttling>,
    pub last_error: Option<LastError>,
    /// The few topics that it last appended to, newest first.
    pub topics: Vec<TopicWrites>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Traffic<T> {
    pub requests: T,
    pub bytes_in: T,
    pub bytes_out: T,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttling {
    /// When a quota last delayed the connection.
    pub last_ms: i64,
    /// Kafka's name of the API that was delayed then.
    pub request: String,
    /// The sum of all delays.
    pub total_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    pub at_ms: i64,
    /// Kafka's name of the API.
    pub request: String,
    pub code: i16,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicWrites {
    pub topic: String,
    pub last_ms: i64,
    /// Since the topic entered the connection's list.
    pub bytes: u64,
}

//! The open connections of a broker's clients. Times are in milliseconds since the epoch.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The most connections in a report.
pub const LISTED_MAX: usize = 5000;

/// Requests the connections that have sent a request. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ConnectionsQuery {
    /// Selects the connections with this client id and this principal.
    pub client: Option<(String, String)>,
    /// Selects the connections that have written to this topic lately.
    pub topic: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ConnectionReport {
    /// At most [`LISTED_MAX`] connections: the throttled ones first, and then the busiest.
    pub connections: Vec<ClientConnection>,
    /// The number of connections that are left out.
    pub unlisted: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClientConnection {
    pub client_id: String,
    pub principal: String,
    pub address: SocketAddr,
    pub listener: String,
    /// The name and the version from ApiVersions, or empty.
    pub software: String,
    pub opened_ms: i64,
    pub last_request_ms: i64,
    /// The traffic since the connection was opened.
    pub totals: Traffic<u64>,
    /// The traffic per second, over the last 10 to 20 seconds.
    pub rates: Traffic<f64>,
    pub throttling: Option<Throttling>,
    pub last_error: Option<LastError>,
    /// The few topics to which the client last appended, newest first.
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
    /// The time at which a quota last delayed the connection.
    pub last_ms: i64,
    /// Kafka's name of the API that was last delayed.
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
    /// The bytes that were written since the topic entered the connection's list.
    pub bytes: u64,
}

//! The metrics that a client has pushed, and the broker's own time for that client's requests.

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

/// The most instances in a report.
pub const INSTANCES_MAX: usize = 200;

/// The most instances in the report of a [`TelemetrySummaryQuery`].
pub const SUMMARIZED_MAX: usize = 5000;

/// The metrics that the findings about a client rest on.
pub const SUMMARIZED: [&str; 7] = [
    "producer_record_send_rate",
    "producer_record_error_total",
    "producer_record_error_rate",
    "producer_record_queue_time_max",
    "producer_bufferpool_wait_ratio",
    "consumer_poll_idle_ratio_avg",
    "consumer_time_between_poll_max",
];

/// Requests the telemetry of all clients, with only the [`SUMMARIZED`] values. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TelemetrySummaryQuery;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TelemetryByClient {
    /// The report of each client, with its client id and principal.
    pub clients: Vec<((String, String), TelemetryReport)>,
    /// The number of instances beyond [`SUMMARIZED_MAX`].
    pub unlisted: usize,
}

/// Requests the telemetry of one client. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TelemetryQuery {
    pub client_id: String,
    pub principal: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TelemetryReport {
    /// The client's instances that have pushed to this broker.
    pub instances: Vec<InstanceMetrics>,
    /// The mean milliseconds from a request's arrival to the end of its response, on the slowest connection from each of the client's
    /// hosts, over the last 10 to 20 s. Requests for authentication, metadata and telemetry do not count.
    pub request_ms: BTreeMap<IpAddr, f64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InstanceMetrics {
    pub id: String,
    pub host: IpAddr,
    /// The time of the last push, in milliseconds since the epoch.
    pub received_ms: i64,
    pub is_closed: bool,
    /// The points without labels, by their names in a scrape without `kafka_client_`.
    pub values: BTreeMap<String, f64>,
    /// The mean latency of requests to each broker, as the client measures it.
    pub request_ms: BTreeMap<i32, f64>,
}

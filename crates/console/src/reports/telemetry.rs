//! The metrics that a client has pushed, and the broker's own time for that client's requests.

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::Query;

/// The most instances in a report.
pub const INSTANCES_MAX: usize = 200;

/// The most instances in the [`Summaries`] of a broker.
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

/// [`Telemetry`] for all clients, with only the [`SUMMARIZED`] values. Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Summaries;

impl Query for Summaries {
    const NAME: &'static str = "telemetry-summaries";
    type Report = ByClient;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ByClient {
    /// By client id and principal.
    pub clients: Vec<((String, String), TelemetryReport)>,
    /// The instances beyond [`SUMMARIZED_MAX`].
    pub unlisted: usize,
}

/// Needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Telemetry {
    pub client_id: String,
    pub principal: String,
}

impl Query for Telemetry {
    const NAME: &'static str = "telemetry";
    type Report = TelemetryReport;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TelemetryReport {
    /// Those that have pushed to this broker.
    pub instances: Vec<Instance>,
    /// By the client's host: the mean milliseconds from a request's arrival to the end of its response, on the slowest connection, over
    /// the last 10 to 20 s. Requests for authentication, metadata and telemetry do not count.
    pub request_ms: BTreeMap<IpAddr, f64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Instance {
    pub id: String,
    pub host: IpAddr,
    /// In milliseconds since the epoch.
    pub received_ms: i64,
    pub is_closed: bool,
    /// The points without labels, by their names in a scrape without `kafka_client_`.
    pub values: BTreeMap<String, f64>,
    /// By broker id, the mean latency of requests as the client measures it.
    pub request_ms: BTreeMap<i32, f64>,
}

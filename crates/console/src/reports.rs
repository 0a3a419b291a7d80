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
pub trait BrokerQuery: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The query's name on the wire.
    const NAME: &'static str;

    type Report: Serialize + DeserializeOwned + Send + 'static;
}

/// The reason why a broker gives no report. The text is for the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum QueryError {
    /// The user lacks a permission, such as `DESCRIBE on the cluster`.
    #[error("This needs {0}.")]
    Forbidden(String),
    #[error("{0}")]
    Failed(String),
}

pub type QueryResult<T> = Result<T, QueryError>;

/// Implements [`BrokerQuery`]. A row is a query's name on the wire, its type, and the type of its report.
macro_rules! queries {
    ($($name:literal: $query:ty => $report:ty,)*) => {
        $(impl BrokerQuery for $query {
            const NAME: &'static str = $name;
            type Report = $report;
        })*
    };
}

queries! {
    "recent-changes": audit::AuditQuery => Vec<client::audit::AuditEntry>,
    "connections": connections::ConnectionsQuery => connections::ConnectionReport,
    "events": events::EventsQuery => Vec<events::Event>,
    "groups": groups::GroupsQuery => groups::GroupList,
    "group": groups::GroupQuery => Option<groups::GroupDetail>,
    "examine": groups::EvidenceQuery => Vec<groups::GroupEvidence>,
    "inspect": groups::InspectQuery => Vec<Option<groups::InspectedLog>>,
    "offsets": groups::ReadersQuery => Vec<groups::PartitionReader>,
    "queues": groups::QueuesQuery => groups::QueueParts,
    "history": history::HistoryQuery => history::MetricLines,
    "sampling": history::SamplingQuery => history::SamplingReport,
    "last-states": last_state::LastStatesQuery => Vec<last_state::LastState>,
    "record-bounds": records::BoundsQuery => records::BoundsReport,
    "record-scan": records::ScanQuery => records::ScanReport,
    "record-scan-as": records::DecodingScanQuery => records::ScanReport,
    "record-scan-nested": records::NestedScanQuery => records::ScanReport,
    "record-encode": records::EncodeQuery => records::EncodedPayload,
    "record-sample": records::SampleQuery => Option<String>,
    "refusals": refusals::RefusalsQuery => refusals::RefusalReport,
    "full-directories": status::FullDirectoriesQuery => Vec<String>,
    "hung-directories": status::HungDirectoriesQuery => Vec<String>,
    "address-warnings": status::AddressWarningsQuery => Vec<String>,
    "scrubs": status::ScrubsQuery => Vec<client::scrub::ScrubStatus>,
    "shared-settings": status::SharedSettingsQuery => std::collections::BTreeMap<String, String>,
    "status": status::StatusQuery => status::NodeStatus,
    "telemetry-summaries": telemetry::TelemetrySummaryQuery => telemetry::TelemetryByClient,
    "telemetry": telemetry::TelemetryQuery => telemetry::TelemetryReport,
    "topics": topics::TopicLoadQuery => topics::TopicLoadReport,
    "logs": topics::TopicLogsQuery => topics::TopicLogs,
    "disk-usage": topics::DiskUsageQuery => Vec<topics::TopicUsage>,
    "check-topics": topics::TopicCheckQuery => topics::TopicCheckReport,
    "remote-segments": topics::RemoteSegmentsQuery => Vec<topics::SegmentReport>,
    "transactions": transactions::TransactionsQuery => transactions::TransactionReport,
    "transaction-failures": transactions::AbortsQuery => Vec<transactions::AbortingProducer>,
}

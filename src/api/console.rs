//! Console (key 20101), v0: a query of the web console, about what only this broker knows.
//!
//! The request is not Kafka's and is not advertised. `server::relay` unpacks it, so the context is that of the console's user. Each
//! handler authorizes that user, and leaves out what the user may not see.

mod audit;
mod connections;
mod disk_usage;
mod encode;
mod events;
mod groups;
mod history;
mod inspect;
mod kafka;
mod records;
mod refusals;
mod settings;
mod status;
mod telemetry;
mod topics;
mod transactions;

use std::sync::Arc;

use bytes::Bytes;
use console::reports::{self, BrokerQuery, QueryError, QueryResult};
use host::request::Context;
use network::task;
use protocol::{between_brokers::ConsoleResponse, error::ErrorCode};
use security::acl::{Operation, access::RequestAccess};
use serde::Serialize;

use crate::broker::Broker;

/// The broker that serves a query, and the context of the console's user.
#[derive(Clone, Copy)]
struct QueryCall<'a> {
    broker: &'a Arc<Broker>,
    ctx: &'a Context,
}

/// Runs the handler that has the query `$name`. A row is a query, and its handler: `async fn($args, Q) -> QueryResult<Q::Report>`.
macro_rules! table {
    (@run $handler:path, ($($arg:expr),*), $query:ident) => { $handler($($arg,)* $query) };
    ($args:tt, $name:expr, $body:expr; { $($query:ty => $handler:path,)* } else $otherwise:expr) => {
        match $name {
            $(<$query>::NAME => {
                let query: $query = serde_json::from_slice($body).or(Err(ErrorCode::InvalidRequest))?;
                encode::<<$query as BrokerQuery>::Report>(&Box::pin(table!(@run $handler, $args, query)).await)
            })*
            _ => $otherwise,
        }
    };
}

/// Runs the query `name`. Its body and the result are JSON.
pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    name: &str,
    body: &[u8],
) -> Result<Bytes, ErrorCode> {
    broker.services.history.queried.notify_one();
    table! {
        (QueryCall { broker, ctx }), name, body; {
            reports::audit::AuditQuery => audit::handle,
            reports::history::HistoryQuery => history::handle,
            reports::records::BoundsQuery => records::bounds,
            reports::records::ScanQuery => records::scan,
            reports::records::DecodingScanQuery => records::scan,
            reports::records::NestedScanQuery => records::scan,
            reports::records::EncodeQuery => encode::handle,
            reports::records::SampleQuery => encode::sample,
            reports::connections::ConnectionsQuery => connections::handle,
            reports::events::EventsQuery => events::handle,
            reports::refusals::RefusalsQuery => refusals::handle,
            reports::history::SamplingQuery => history::sampling,
            reports::last_state::LastStatesQuery => events::last_states,
            reports::status::AddressWarningsQuery => status::address_warnings,
            reports::status::FullDirectoriesQuery => status::full_directories,
            reports::status::StatusQuery => status::handle,
            reports::status::HungDirectoriesQuery => status::hung_directories,
            reports::status::ScrubsQuery => status::scrubs,
            reports::status::SharedSettingsQuery => settings::handle,
            reports::telemetry::TelemetryQuery => telemetry::handle,
            reports::topics::TopicCheckQuery => topics::check,
            reports::telemetry::TelemetrySummaryQuery => telemetry::summaries,
            reports::topics::DiskUsageQuery => disk_usage::handle,
            reports::topics::TopicLogsQuery => topics::logs,
            reports::topics::RemoteSegmentsQuery => topics::remote_segments,
            reports::topics::TopicLoadQuery => topics::load,
            reports::groups::GroupsQuery => groups::list,
            reports::groups::GroupQuery => groups::detail,
            reports::groups::EvidenceQuery => groups::examine,
            reports::groups::ReadersQuery => groups::offsets,
            reports::groups::QueuesQuery => groups::queues,
            reports::groups::InspectQuery => inspect::handle,
            reports::transactions::AbortsQuery => transactions::failures,
            reports::transactions::TransactionsQuery => transactions::handle,
        }
        // The console is of a newer release.
        else Err(ErrorCode::UnsupportedVersion)
    }
}

/// Like [`handle`], about the broker `id`, which runs Apache Kafka.
pub(crate) async fn handle_for_kafka(
    broker: &Arc<Broker>,
    ctx: &Context,
    id: i32,
    name: &str,
    body: &[u8],
) -> Result<Bytes, ErrorCode> {
    let unreported = format!(
        "Node {id} runs Apache Kafka, which does not report its clients, events, charts and transactions."
    );
    let kafka = kafka::KafkaBroker { broker: Arc::clone(broker), id };
    table! {
        (&kafka, QueryCall { broker, ctx }), name, body; {
            reports::groups::EvidenceQuery => kafka::groups::examine,
            reports::groups::GroupQuery => kafka::groups::detail,
            reports::groups::GroupsQuery => kafka::groups::list,
            reports::groups::InspectQuery => kafka::logs::inspect,
            reports::groups::ReadersQuery => kafka::groups::offsets,
            reports::groups::QueuesQuery => kafka::nothing,
            reports::records::BoundsQuery => kafka::logs::bounds,
            reports::records::ScanQuery => records::scan_kafka,
            reports::records::DecodingScanQuery => records::scan_kafka,
            reports::records::NestedScanQuery => records::scan_kafka,
            reports::status::StatusQuery => kafka::disks::status,
            reports::topics::DiskUsageQuery => kafka::disks::usage,
            reports::topics::TopicLogsQuery => kafka::logs::of_topic,
            reports::topics::TopicLoadQuery => kafka::disks::load,
        } else encode::<()>(&Err(QueryError::Failed(unreported)))
    }
}

impl QueryCall<'_> {
    /// Makes a report on a thread that may walk all partitions, and wait for a disk or for other brokers.
    async fn blocking<R: Send + 'static>(
        self,
        report: impl FnOnce(&Arc<Broker>, &RequestAccess) -> R + Send + 'static,
    ) -> QueryResult<R> {
        let broker = Arc::clone(self.broker);
        let access = self.ctx.access.clone();
        let made = task::spawn_blocking(move || report(&broker, &access)).await;
        made.map_err(|err| QueryError::Failed(err.to_string()))
    }

    fn describe_cluster(self) -> QueryResult<()> {
        require(self.ctx.access.has_cluster(Operation::DESCRIBE), "DESCRIBE on the cluster")
    }

    fn describe_topic(self, name: &str) -> QueryResult<()> {
        require(self.ctx.access.sees_topic(name), &format!("DESCRIBE on the topic {name}"))
    }

    fn describe_group(self, id: &str) -> QueryResult<()> {
        require(self.ctx.access.sees_group(id), &format!("DESCRIBE on the group {id}"))
    }

    fn authorize(self, operation: Operation, topic: &str) -> QueryResult<()> {
        let is_allowed = self.ctx.access.topic(operation, topic).is_ok();
        require(is_allowed, &format!("{operation} on the topic {topic}"))
    }
}

fn require(is_allowed: bool, permission: &str) -> QueryResult<()> {
    if is_allowed { Ok(()) } else { Err(QueryError::Forbidden(permission.to_owned())) }
}

fn encode<R: Serialize>(report: &QueryResult<R>) -> Result<Bytes, ErrorCode> {
    let encoded = serde_json::to_vec(report).or(Err(ErrorCode::UnknownServerError))?;
    Ok(encoded.into())
}

impl_response!(ConsoleResponse, quota: exempt, errors: [error_code], own_schema);

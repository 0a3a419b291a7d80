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
mod status;
mod telemetry;
mod topics;
mod transactions;

use std::sync::Arc;

use bytes::Bytes;
use console::reports::{self, Query, Refusal};
use host::request::Context;
use network::task;
use protocol::{between_brokers::ConsoleResponse, error::ErrorCode};
use security::acl::access::Access;
use serde::Serialize;

use crate::broker::Broker;

/// Runs the handler that has the query `$name`. A row is a query, and its handler: `async fn($at, &Context, Q) -> Result<Q::Report, Refusal>`.
macro_rules! table {
    ($at:expr, $ctx:expr, $name:expr, $body:expr; { $($query:ty => $handler:path,)* } else $otherwise:expr) => {
        match $name {
            $(<$query>::NAME => {
                let query: $query = serde_json::from_slice($body).or(Err(ErrorCode::InvalidRequest))?;
                encode::<<$query as Query>::Report>(&Box::pin($handler($at, $ctx, query)).await)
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
        broker, ctx, name, body; {
            reports::audit::RecentChanges => audit::handle,
            reports::history::History => history::handle,
            reports::records::Bounds => records::bounds,
            reports::records::Scan => records::scan,
            reports::records::ScanAs => records::scan,
            reports::records::ScanNested => records::scan,
            reports::records::Encode => encode::handle,
            reports::records::Sample => encode::sample,
            reports::connections::Connections => connections::handle,
            reports::events::Events => events::handle,
            reports::refusals::Refusals => refusals::handle,
            reports::history::Sampling => history::sampling,
            reports::last_state::LastStates => events::last_states,
            reports::status::AddressWarnings => status::address_warnings,
            reports::status::FullDirectories => status::full_directories,
            reports::status::Status => status::handle,
            reports::status::HungDirectories => status::hung_directories,
            reports::status::Scrubs => status::scrubs,
            reports::telemetry::Telemetry => telemetry::handle,
            reports::topics::Check => topics::check,
            reports::telemetry::Summaries => telemetry::summaries,
            reports::topics::DiskUsage => disk_usage::handle,
            reports::topics::Logs => topics::logs,
            reports::topics::RemoteSegments => topics::remote_segments,
            reports::topics::Topics => topics::load,
            reports::groups::Groups => groups::list,
            reports::groups::Group => groups::detail,
            reports::groups::Examine => groups::examine,
            reports::groups::Offsets => groups::offsets,
            reports::groups::Queues => groups::queues,
            reports::groups::Inspect => inspect::handle,
            reports::transactions::Failures => transactions::failures,
            reports::transactions::Transactions => transactions::handle,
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
    table! {
        &kafka::Kafka { broker: Arc::clone(broker), id }, ctx, name, body; {
            reports::groups::Examine => kafka::groups::examine,
            reports::groups::Group => kafka::groups::detail,
            reports::groups::Groups => kafka::groups::list,
            reports::groups::Inspect => kafka::logs::inspect,
            reports::groups::Offsets => kafka::groups::offsets,
            reports::groups::Queues => kafka::nothing,
            reports::records::Bounds => kafka::logs::bounds,
            reports::records::Scan => records::scan_kafka,
            reports::records::ScanAs => records::scan_kafka,
            reports::records::ScanNested => records::scan_kafka,
            reports::status::Status => kafka::disks::status,
            reports::topics::DiskUsage => kafka::disks::usage,
            reports::topics::Logs => kafka::logs::of_topic,
            reports::topics::Topics => kafka::disks::load,
        } else encode::<()>(&Err(Refusal::Failed(unreported)))
    }
}

/// Makes a report on a thread that may walk all partitions, and wait for a disk or for other brokers.
async fn blocking<R: Send + 'static>(
    broker: &Arc<Broker>,
    ctx: &Context,
    report: impl FnOnce(&Arc<Broker>, &Access) -> R + Send + 'static,
) -> Result<R, Refusal> {
    let broker = Arc::clone(broker);
    let access = ctx.access.clone();
    let made = task::spawn_blocking(move || report(&broker, &access)).await;
    made.map_err(|err| Refusal::Failed(err.to_string()))
}

fn encode<R: Serialize>(report: &Result<R, Refusal>) -> Result<Bytes, ErrorCode> {
    let encoded = serde_json::to_vec(report).or(Err(ErrorCode::UnknownServerError))?;
    Ok(encoded.into())
}

impl_response!(ConsoleResponse, quota: exempt, errors: [error_code], own_schema);

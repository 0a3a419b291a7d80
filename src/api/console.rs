//! Console (key 20101), v0: a query of the web console, about what only this broker knows.
//!
//! The request is not Kafka's and is not advertised. `server::relay` unpacks it, so the context is that of the console's user. Each
//! handler authorizes that user, and leaves out what the user may not see.

mod connections;
mod disk_usage;
mod events;
mod history;
mod status;
mod topics;

use std::sync::Arc;

use bytes::Bytes;
use console::reports::{self, Query, Refusal};
use protocol::{between_brokers::ConsoleResponse, error::ErrorCode};

use crate::{broker::Broker, request::Context};

/// Runs the query `name`. Its body and the result are JSON.
pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    name: &str,
    body: &[u8],
) -> Result<Bytes, ErrorCode> {
    /// A row is a query, and its handler: `async fn(&Arc<Broker>, &Context, Q) -> Result<Q::Report, Refusal>`.
    macro_rules! table {
        ($($query:ty => $handler:path,)*) => {
            match name {
                $(<$query>::NAME => {
                    let query: $query = serde_json::from_slice(body).or(Err(ErrorCode::InvalidRequest))?;
                    encode::<$query>(&Box::pin($handler(broker, ctx, query)).await)
                })*
                // The console is of a newer release.
                _ => Err(ErrorCode::UnsupportedVersion),
            }
        };
    }
    table! {
        reports::history::History => history::handle,
        reports::connections::Connections => connections::handle,
        reports::events::Events => events::handle,
        reports::status::Status => status::handle,
        reports::topics::DiskUsage => disk_usage::handle,
        reports::topics::Logs => topics::logs,
        reports::topics::RemoteSegments => topics::remote_segments,
        reports::topics::Topics => topics::load,
    }
}

fn encode<Q: Query>(report: &Result<Q::Report, Refusal>) -> Result<Bytes, ErrorCode> {
    let encoded = serde_json::to_vec(report).or(Err(ErrorCode::UnknownServerError))?;
    Ok(encoded.into())
}

impl_response!(ConsoleResponse, quota: exempt, errors: [error_code], own_schema);

//! The console's queries about a broker that runs Apache Kafka, as during a migration.
//!
//! This broker stands in for it. It sends Kafka's requests in its own name, so each handler authorizes the console's user as the
//! handler of the same query for this broker does. ACLs are the same at all brokers.

pub(super) mod disks;
pub(super) mod groups;
pub(super) mod logs;

use std::sync::Arc;

use console::reports::{BrokerQuery, QueryError, QueryResult};
use host::router::{self, Outbound, Route};
use protocol::error::ErrorCode;

use super::QueryCall;
use crate::broker::Broker;

/// A broker of Apache Kafka.
#[derive(Clone)]
pub(super) struct KafkaBroker {
    /// This broker, which stands in for the broker `id`.
    pub(super) broker: Arc<Broker>,
    pub(super) id: i32,
}

impl KafkaBroker {
    async fn call<R: Outbound>(&self, request: &R) -> QueryResult<R::Response> {
        let response = self.broker.router().call(Route::Broker(self.id), request).await;
        response
            .map_err(|err| QueryError::Failed(format!("Node {} does not respond: {err}", self.id)))
    }

    fn check(&self, code: i16) -> QueryResult<()> {
        router::check(code).map_err(|code| self.refusal(code))
    }

    fn refusal(&self, code: ErrorCode) -> QueryError {
        QueryError::Failed(format!(
            "Node {} runs Apache Kafka, and refuses a request of this broker: {code:?}",
            self.id
        ))
    }
}

/// Serves a query with the empty report.
pub(super) async fn nothing<Q: BrokerQuery<Report: Default>>(
    _: &KafkaBroker,
    _: QueryCall<'_>,
    _: Q,
) -> QueryResult<Q::Report> {
    Ok(Q::Report::default())
}

//! The console's queries about a broker that runs Apache Kafka, as during a migration.
//!
//! This broker stands in for it. It sends Kafka's requests in its own name, so each handler authorizes the console's user as the
//! handler of the same query for this broker does. ACLs are the same at all brokers.

pub(super) mod disks;
pub(super) mod groups;
pub(super) mod logs;

use std::sync::Arc;

use console::reports::{Query, Refusal};
use host::{
    request::Context,
    router,
    router::{Outbound, Route},
};
use protocol::error::ErrorCode;

use crate::broker::Broker;

/// A broker of Apache Kafka.
#[derive(Clone)]
pub(super) struct Kafka {
    /// The one that stands in.
    pub(super) broker: Arc<Broker>,
    pub(super) id: i32,
}

impl Kafka {
    async fn call<R: Outbound>(&self, request: &R) -> Result<R::Response, Refusal> {
        let response = self.broker.router().call(Route::Broker(self.id), request).await;
        response.map_err(|err| Refusal::Failed(format!("Node {} does not respond: {err}", self.id)))
    }

    fn check(&self, code: i16) -> Result<(), Refusal> {
        router::check(code).map_err(|code| self.refusal(code))
    }

    fn refusal(&self, code: ErrorCode) -> Refusal {
        Refusal::Failed(format!(
            "Node {} runs Apache Kafka, and refuses a request of this broker: {code:?}",
            self.id
        ))
    }
}

/// The empty report.
pub(super) async fn nothing<Q: Query<Report: Default>>(
    _: &Kafka,
    _: &Context,
    _: Q,
) -> Result<Q::Report, Refusal> {
    Ok(Q::Report::default())
}

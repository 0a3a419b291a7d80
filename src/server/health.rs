//! The handlers of the calls that survey all brokers, for `sordini cluster health` and `sordini cluster audit`.
//!
//! The console's code makes their results, also where no console is served. That code queries the brokers in the client's name, through a
//! [`ConsoleNode`]. A handler in `api` cannot import that type, so these handlers are in `server`.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use client::{
    BrokerError,
    audit::AuditSearchResult,
    health::{HealthReport, HealthScope},
};
use config::HttpListener;
use console::node::{BrokerNode, ConsoleUser};
use host::request::Context;
use protocol::error::ErrorCode;
use security::acl::Operation;
use tokio::time::timeout;

use super::ConsoleNode;
use crate::broker::Broker;

/// The longest wait for other clients' surveys.
const WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) async fn report(
    broker: &Arc<Broker>,
    ctx: &Context,
    scope: HealthScope,
) -> HealthReport {
    // The report itself says that the permission is missing. A denial would count as a refused client, and the cluster would be unhealthy
    // for the next caller.
    if !ctx.access.has_cluster(Operation::DESCRIBE) {
        return HealthReport::unknown("Nothing was checked. This needs DESCRIBE on the cluster.");
    }
    let report = survey(broker, ctx, |node, user| console::health::report(node, user, scope));
    report.await.unwrap_or_else(HealthReport::unknown)
}

pub(super) async fn search_audit(
    broker: &Arc<Broker>,
    ctx: &Context,
    search: &str,
) -> Result<AuditSearchResult, BrokerError> {
    let result = survey(broker, ctx, |node, user| console::search_audit(node, user, search));
    result.await.map_err(|why| BrokerError::new(ErrorCode::BrokerNotAvailable, why))
}

/// Runs `gather` in the client's name when it is the client's turn. The error is a sentence.
async fn survey<F: Future>(
    broker: &Arc<Broker>,
    ctx: &Context,
    gather: impl FnOnce(Arc<dyn BrokerNode>, ConsoleUser) -> F,
) -> Result<F::Output, &'static str> {
    let config = Arc::clone(&broker.config());
    let Some(security) = config.listeners.iter().find(|it| *it.name == *ctx.listener) else {
        return Err("The broker no longer has this listener.");
    };
    let turn = broker.services.health_checks.acquire(&ctx.principal, ctx.peer);
    let Ok(_turn) = timeout(WAIT_MAX, turn).await else {
        return Err("The broker is busy with other health checks and searches.");
    };
    // No page is served, so the HTTP address is a placeholder. Only the Kafka listener matters: the responses to the console's queries have
    // the brokers' addresses on that listener.
    let unbound = SocketAddr::from(([0, 0, 0, 0], 0));
    let listener = HttpListener { address: unbound, security: security.clone(), hosts: Vec::new() };
    let node = ConsoleNode::new(broker, listener, Box::new(|_, _| Box::pin(async { None })));
    let user = ConsoleUser {
        principal: ctx.principal.clone(),
        address: SocketAddr::new(ctx.peer, ctx.port),
        by_token: ctx.by_token,
    };
    Ok(gather(Arc::new(node), user).await)
}

//! The handler of DescribeHealth, the call of `sordini cluster health`.
//!
//! The console's code makes the report, also where no console is served. That code queries the brokers in the client's name, through a
//! [`ConsoleNode`]. A handler in `api` cannot import that type, so this handler is in `server`.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use client::health::{HealthReport, HealthScope};
use config::HttpListener;
use console::node::ConsoleUser;
use host::request::Context;
use security::acl::Operation;
use tokio::time::timeout;

use super::ConsoleNode;
use crate::broker::Broker;

/// The longest wait for other clients' checks.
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
    let config = Arc::clone(&broker.config());
    let Some(security) = config.listeners.iter().find(|it| *it.name == *ctx.listener) else {
        return HealthReport::unknown("The broker no longer has this listener.");
    };
    let turn = broker.services.health_checks.acquire(&ctx.principal, ctx.peer);
    let Ok(_turn) = timeout(WAIT_MAX, turn).await else {
        return HealthReport::unknown("The broker is busy with other health checks.");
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
    console::health::report(Arc::new(node), user, scope).await
}

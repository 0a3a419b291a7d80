//! The report on the cluster's health, which `sordini cluster health` requests in a tagged field of DescribeCluster.
//!
//! The console's code makes the report, also where no console is served. That code queries the brokers in the client's name, through a
//! [`ConsoleNode`]. A handler in `api` cannot import that type, so this handler is in `server`.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use client::health::{Report, Scope};
use config::HttpListener;
use console::node::User;
use host::request::{Context, Role};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use protocol::extensions::tag;
use security::acl::Operation;
use tokio::time::timeout;

use super::ConsoleNode;
use crate::{api::describe_cluster, broker::Broker};

/// The longest wait for other clients' checks.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Serves a DescribeCluster, and adds the report if the client has requested it.
pub(super) async fn describe_cluster(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let scope = req.unknown_tagged_fields.get(&tag::HEALTH).map(|field| Scope::decode(field));
    let mut response = describe_cluster::handle(broker, ctx, req).await;
    if let Some(scope) = scope
        && ctx.role == Role::Broker
        && response.error_code == 0
    {
        let report = Box::pin(report(broker, ctx, scope)).await;
        response.unknown_tagged_fields.insert(tag::HEALTH, report.encode());
    }
    response
}

async fn report(broker: &Arc<Broker>, ctx: &Context, scope: Scope) -> Report {
    // The report itself says that the permission is missing. An error code would count as a refused client, and the cluster would be
    // unhealthy for the next caller.
    if !ctx.access.has_cluster(Operation::DESCRIBE) {
        return Report::unknown("Nothing was checked. This needs DESCRIBE on the cluster.");
    }
    let config = Arc::clone(&broker.config());
    let Some(security) = config.listeners.iter().find(|it| *it.name == *ctx.listener) else {
        return Report::unknown("The broker no longer has this listener.");
    };
    let turn = broker.services.health_checks.acquire(&ctx.principal, ctx.peer);
    let Ok(_turn) = timeout(WAIT_MAX, turn).await else {
        return Report::unknown("The broker is busy with other health checks.");
    };
    // No page is served, so the HTTP address is a placeholder. Only the Kafka listener matters: the responses to the console's queries have
    // the brokers' addresses on that listener.
    let unbound = SocketAddr::from(([0, 0, 0, 0], 0));
    let listener = HttpListener { address: unbound, security: security.clone(), hosts: Vec::new() };
    let node = ConsoleNode::new(broker, listener, Box::new(|_, _| Box::pin(async { None })));
    let user = User {
        principal: ctx.principal.clone(),
        address: SocketAddr::new(ctx.peer, ctx.port),
        by_token: ctx.by_token,
    };
    console::health::report(Arc::new(node), user, scope).await
}

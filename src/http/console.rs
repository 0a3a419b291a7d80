//! The console's listener: it refuses what the pages of other sites send. The crate `console` has the routes.

use std::sync::Arc;

use axum::{
    Router,
    extract::{Request, State},
    http::StatusCode,
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};
use console::node::BrokerNode;

use super::origin::{self, AllowedHosts};

pub(crate) fn routes(node: Arc<dyn BrokerNode>) -> Router {
    let hosts = Arc::new(AllowedHosts::new(&node.config(), node.listener()));
    console::routes(node).layer(from_fn_with_state(hosts, guard))
}

async fn guard(hosts: State<Arc<AllowedHosts>>, request: Request, next: Next) -> Response {
    if !hosts.allow(request.headers()) {
        let why = "The broker does not know the name in the Host header. Add it to sordini.console.hosts.\n";
        return (StatusCode::MISDIRECTED_REQUEST, why).into_response();
    }
    // Also without a login: the network may be all that protects the cluster.
    if !request.method().is_safe() && origin::is_same_origin(request.headers()) != Some(true) {
        let why = "Only the console's own pages may send this request.\n";
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    next.run(request).await
}

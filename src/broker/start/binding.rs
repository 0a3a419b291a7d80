//! The addresses that a node listens on.

use std::sync::Arc;

use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::{METRICS_LISTENER, StartError};
use crate::{
    broker::Broker,
    certificates::Certificates,
    config::{self, Config},
    metrics,
    server::{Listener, Role},
};

pub(super) async fn bind(
    config: &Config,
    certificates: &Certificates,
) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::new();
    let brokers = config.listeners.iter().map(|it| (it, Role::Broker));
    let controllers = config.controller_listeners.iter();
    let controllers = controllers.map(|it| (it, Role::Controller));
    for (listener, role) in brokers.chain(controllers) {
        let (host, sockets) = (&listener.host, config.sockets);
        let bound = Listener::bind(&listener.name, role, host, listener.port, sockets).await;
        let bound = bound.map_err(|source| StartError::Listen {
            listener: listener.clone(),
            source,
        })?;
        listeners.push(bound.secured(certificates.server(&listener.name), config));
    }
    Ok(listeners)
}

/// Nobody has asked for the default address: it may belong to another node on this machine, and is no reason not to
/// start.
pub(super) async fn bind_metrics(config: &Config) -> Result<Option<metrics::Endpoint>, StartError> {
    let Some(address) = config.metrics_listener else {
        return Ok(None);
    };
    match metrics::Endpoint::bind(address).await {
        Ok(endpoint) => Ok(Some(endpoint)),
        Err(err) if !config.is_set(METRICS_LISTENER) => {
            warn!(
                "metrics are not served, because {address} cannot be bound ({err}); set {METRICS_LISTENER} to another \
                 address, or to nothing to turn metrics off"
            );
            Ok(None)
        }
        Err(source) => Err(StartError::Metrics { address, source }),
    }
}

pub(super) fn serve_metrics(broker: &Arc<Broker>, endpoint: metrics::Endpoint) -> JoinHandle<()> {
    info!(
        address = endpoint.address().ok().map(display),
        "metrics are served"
    );
    let access = metrics::Access {
        tls: broker.certificates.server(config::METRICS),
        readers: broker.fixed_config.metrics_readers.clone(),
    };
    let scrapes = endpoint.serve(Arc::clone(&broker.metrics), access);
    let stopping = broker.stopping();
    tokio::spawn(async move {
        tokio::select! {
            () = scrapes => (),
            () = stopping => (),
        }
    })
}

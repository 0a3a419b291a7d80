//! The addresses that a node listens on.

use std::{net::SocketAddr, sync::Arc};

use axum::Router;
use config::{Config, HttpListener, Origin};
use host::{metrics::Metrics, request::ListenerRole};
use network::task;
use tokio::{
    sync::{mpsc::UnboundedReceiver, watch},
    task::JoinHandle,
};
use tracing::{info, warn};

use super::{METRICS_LISTENER, StartError};
use crate::{
    broker::{Broker, listeners::certificates::Certificates},
    http,
    node::{console, health::Health},
    server::{Listener, ReservedPort},
};

/// Reserves the ports of all listeners.
pub(super) async fn bind(
    config: &Config,
    certificates: &Certificates,
) -> Result<Vec<Listener<ReservedPort>>, StartError> {
    if config.origin("listeners") == Some(Origin::BuiltIn) {
        info!(
            "only this machine can connect. To admit others, set listeners=PLAINTEXT://:9092 and \
             advertised.listeners=PLAINTEXT://HOST:9092, and see docs/security.md"
        );
    }
    let mut listeners = Vec::new();
    let brokers = config.listeners.iter().map(|it| (it, ListenerRole::Broker));
    let controllers = config.controller_listeners.iter();
    let controllers = controllers.map(|it| (it, ListenerRole::Controller));
    for (listener, role) in brokers.chain(controllers) {
        let tls = certificates.server(&listener.name);
        let bound = Listener::bind(listener, role, tls, config).await;
        listeners.push(
            bound.map_err(|source| StartError::Listen { listener: listener.clone(), source })?,
        );
    }
    Ok(listeners)
}

/// Opens the ports that [`bind`] has reserved for `config`.
pub(super) fn listen(
    listeners: Vec<Listener<ReservedPort>>,
    config: &Config,
) -> Result<Vec<Listener>, StartError> {
    let open = |listener: Listener<ReservedPort>| {
        let name = listener.name.to_string();
        let address = listener.address();
        let open = listener.listen().map_err(|source| {
            let mut all = config.listeners.iter().chain(&config.controller_listeners);
            let configured = all.find(|it| it.name == name);
            StartError::Listen {
                listener: configured.expect("it was bound by this config").clone(),
                source,
            }
        })?;
        info!(listener = name, %address, "serving");
        Ok(open)
    };
    listeners.into_iter().map(open).collect()
}

pub(super) fn serve(broker: &Arc<Broker>, listeners: Vec<Listener>) -> Vec<JoinHandle<()>> {
    let serve = |listener: Listener| task::spawn(listener.serve(Arc::clone(broker)));
    listeners.into_iter().map(serve).collect()
}

/// Serves the listeners that a dynamic configuration adds.
pub(super) fn serve_added(
    broker: &Arc<Broker>,
    mut added: UnboundedReceiver<Listener>,
) -> JoinHandle<()> {
    broker.listeners.begin_serving();
    broker.spawn_until_stop(|broker| async move {
        while let Some(listener) = added.recv().await {
            serve(&broker, vec![listener]);
        }
    })
}

/// Binds the metrics listener. Failing to bind the default address does not prevent the start: the operator did not choose that
/// address, and it may belong to another node on this machine.
pub(super) async fn bind_metrics(config: &Config) -> Result<Option<http::Endpoint>, StartError> {
    let Some(address) = config.metrics_listener else {
        return Ok(None);
    };
    match http::Endpoint::bind(address).await {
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

/// The reserved port of an HTTP service.
pub(super) struct HttpPort {
    port: ReservedPort,
    /// The setting that has the address.
    key: &'static str,
    listener: HttpListener,
}

impl HttpPort {
    pub(super) async fn of_registry(config: &Config) -> Result<Option<Self>, StartError> {
        match &config.registry.listener {
            Some(listener) => {
                Self::reserve("sordini.registry.listener", listener, config).await.map(Some)
            }
            None => Ok(None),
        }
    }

    /// A default address that cannot be used does not prevent the start, as with metrics.
    pub(super) async fn of_console(config: &Config) -> Result<Option<Self>, StartError> {
        const KEY: &str = "sordini.console.listener";
        let why = match config.console.wanted_listener() {
            Some(listener) => match Self::reserve(KEY, listener, config).await {
                Err(err) if !config.is_set(KEY) => format!("{err}; set it to another address, or"),
                reserved => return reserved.map(Some),
            },
            None if config.console.is_wanted && config.is_broker && !config.is_set(KEY) => {
                format!(
                    "the listeners differ in their security; name one in sordini.console.security.listener, or set {KEY}"
                )
            }
            None => return Ok(None),
        };
        warn!("the console is not served: {why} to nothing");
        Ok(None)
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.port.address()
    }

    pub(super) fn serve_registry(
        self,
        broker: &Arc<Broker>,
        connections: usize,
    ) -> Result<JoinHandle<()>, StartError> {
        let routes = http::registry::routes(broker, &self.listener);
        self.serve(broker, "the schema registry", routes, connections)
    }

    pub(super) fn serve_console(
        self,
        broker: &Arc<Broker>,
        connections: usize,
    ) -> Result<JoinHandle<()>, StartError> {
        let address = self.address();
        let security = &self.listener.security;
        if !address.ip().to_canonical().is_loopback()
            && !authenticates(&broker.config(), &security.name)
        {
            warn!(
                "the console at {address} has no authentication, because the listener {} has none: every visitor is \
                 User:ANONYMOUS. Set sordini.console.listener to a loopback address, or secure that listener",
                security.name
            );
        }
        let routes = http::console::routes(Arc::new(console::node(broker, &self.listener)));
        self.serve(broker, "the console", routes, connections)
    }

    async fn reserve(
        key: &'static str,
        listener: &HttpListener,
        config: &Config,
    ) -> Result<Self, StartError> {
        let address = listener.address;
        let port =
            ReservedPort::reserve(&address.ip().to_string(), address.port(), config.sockets).await;
        let port = port.map_err(|source| StartError::Http { key, address, source })?;
        Ok(Self { port, key, listener: listener.clone() })
    }

    /// Opens the port, and serves it until the broker stops.
    fn serve(
        self,
        broker: &Arc<Broker>,
        service: &str,
        routes: Router,
        connections: usize,
    ) -> Result<JoinHandle<()>, StartError> {
        let key = self.key;
        let address = self.address();
        let listener = &self.listener.security.name;
        let socket =
            self.port.listen().map_err(|source| StartError::Http { key, address, source })?;
        let tls = broker.certificates.server(listener);
        let limits = http::Limits::of_service(connections);
        let scheme = if tls.is_some() { "https" } else { "http" };
        info!(%address, security_listener = listener, "serving {service} at {scheme}://{address}");
        Ok(broker.spawn_until_stop(|_| http::Endpoint(socket).serve_routes(routes, tls, limits)))
    }
}

/// Unless a setting opens or guards the metrics, other machines read them only where they could read the topics without an account.
pub(super) fn metrics_access(
    config: &Config,
    certificates: &Certificates,
    listeners: &[Listener<ReservedPort>],
) -> http::Access {
    let credentials = config.metrics_readers.clone();
    let has_credentials = !credentials.admits(&[]) || authenticates(config, config::METRICS);
    let is_default = !has_credentials && !config.is_set(METRICS_LISTENER);
    let open = listeners.iter().filter(|it| {
        it.role == ListenerRole::Broker
            && config.authorizer.is_none()
            && !authenticates(config, &it.name)
    });
    let open_at = is_default.then(|| open.map(|it| it.address().ip()).collect());
    http::Access {
        tls: certificates.server(config::METRICS),
        readers: http::monitoring::MetricsReaders { credentials, open_at },
    }
}

/// Serves scrapes and probes until the broker stops, or until its start fails and drops `stopping`.
pub(super) fn serve_metrics(
    endpoint: http::Endpoint,
    access: http::Access,
    metrics: &Arc<Metrics>,
    health: &Arc<Health>,
    stopping: &watch::Sender<bool>,
) -> JoinHandle<()> {
    info!(address = endpoint.address().ok().map(display), "metrics are served");
    let health = Arc::clone(health);
    let check = move |probe| Arc::clone(&health).check(probe);
    let routes = http::monitoring::routes(Arc::clone(metrics), access.readers, check);
    let scrapes = endpoint.serve_routes(routes, access.tls, http::Limits::MONITORING);
    let mut stopping = stopping.subscribe();
    task::spawn(async move {
        tokio::select! {
            () = scrapes => (),
            _ = stopping.wait_for(|stopping| *stopping) => (),
        }
    })
}

/// Whether every client of the listener must prove who it is.
fn authenticates(config: &Config, listener: &str) -> bool {
    let tls = config.tls.get(listener);
    config.sasl.contains_key(listener)
        || tls.is_some_and(|it| it.client_auth == security::tls::ClientAuth::Required)
}

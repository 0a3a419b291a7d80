//! The addresses that are bound. Those for clients come and go while the broker runs.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use config::Config;
use replication::cluster::Endpoint;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};
use tracing::{error, info};

use super::certificates::Certificates;
use crate::{
    process::lock,
    request::Role,
    server::{Listener, Port},
};

#[derive(Debug)]
pub(crate) struct Listeners {
    open: Mutex<BTreeMap<String, Open>>,
    /// Listeners that a dynamic configuration has added during the start. `None` once the broker serves.
    reserved: Mutex<Option<Vec<Listener<Port>>>>,
    /// Listeners that accept connections, and are not served yet.
    bound: mpsc::UnboundedSender<Listener>,
    /// Has something changed that the controller does not know?
    is_changed: AtomicBool,
}

#[derive(Debug)]
struct Open {
    address: SocketAddr,
    /// Tells whoever serves it to end.
    is_over: watch::Sender<bool>,
}

impl Open {
    fn at(address: SocketAddr) -> Self {
        let is_over = watch::Sender::new(false);
        Self { address, is_over }
    }
}

impl Listeners {
    /// Also returns where listeners arrive that are to be served.
    pub(crate) fn new(
        bound: BTreeMap<String, SocketAddr>,
    ) -> (Self, mpsc::UnboundedReceiver<Listener>) {
        let open = bound
            .into_iter()
            .map(|(name, address)| (name, Open::at(address)));
        let open = Mutex::new(open.collect());
        let (bound, to_serve) = mpsc::unbounded_channel();
        let is_changed = AtomicBool::new(false);
        let listeners = Self {
            open,
            reserved: Mutex::new(Some(Vec::new())),
            bound,
            is_changed,
        };
        (listeners, to_serve)
    }

    pub(crate) fn address(&self, name: &str) -> Option<SocketAddr> {
        Some(lock(&self.open).get(name)?.address)
    }

    /// Becomes true when the listener is to be closed. Whoever holds it has its address. `None`: it is closed already.
    pub(crate) fn is_over(&self, name: &str) -> Option<watch::Receiver<bool>> {
        Some(lock(&self.open).get(name)?.is_over.subscribe())
    }

    /// What clients are told of these listeners, with the ports that were really bound.
    pub(crate) fn endpoints(&self, advertised: &[config::Listener]) -> Vec<Endpoint> {
        let endpoint = |listener: &config::Listener| {
            let bound = self.address(&listener.name)?;
            Some(Endpoint {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: match listener.port {
                    0 => bound.port(),
                    port => port,
                },
                security_protocol: listener.protocol.code(),
            })
        };
        advertised.iter().filter_map(endpoint).collect()
    }

    /// Is there something to tell the controller? Whoever asks tells it.
    pub(super) fn take_change(&self) -> bool {
        self.is_changed.swap(false, Relaxed)
    }

    pub(super) fn not_told(&self) {
        self.is_changed.store(true, Relaxed);
    }

    /// Opens and closes listeners as the configuration says. Looks up hosts and waits: not for a thread that serves others.
    pub(super) fn follow(&self, config: &Config, certificates: &Certificates) {
        let all = || config.listeners.iter().chain(&config.controller_listeners);
        let is_removed = |name: &&String| all().all(|it| it.name != **name);
        let removed: Vec<(String, Open)> = {
            let mut open = lock(&self.open);
            let names: Vec<String> = open.keys().filter(is_removed).cloned().collect();
            names
                .iter()
                .filter_map(|name| open.remove_entry(name))
                .collect()
        };
        for (listener, open) in &removed {
            open.is_over.send_replace(true);
            // Its address is free then, for another one.
            Handle::current().block_on(open.is_over.closed());
            info!(listener, "the listener is closed");
        }
        if !removed.is_empty() {
            self.not_told();
        }
        for listener in &config.listeners {
            if self.address(&listener.name).is_some() {
                continue;
            }
            let tls = certificates.server(&listener.name);
            if listener.protocol.is_encrypted() && tls.is_none() {
                // Its certificates cannot be used, which is told.
                continue;
            }
            match Handle::current().block_on(Listener::bind(listener, Role::Broker, tls, config)) {
                Ok(bound) => {
                    let open = Open::at(bound.address());
                    lock(&self.open).insert(listener.name.clone(), open);
                    match &mut *lock(&self.reserved) {
                        Some(reserved) => reserved.push(bound),
                        None => self.listen(bound),
                    }
                    self.not_told();
                }
                Err(err) => error!(%listener, %err, "the listener cannot be opened"),
            }
        }
    }

    /// The broker serves: the ports of added listeners are opened, now and as soon as they are added.
    pub(crate) fn begin_serving(&self) {
        for listener in lock(&self.reserved).take().into_iter().flatten() {
            self.listen(listener);
        }
    }

    fn listen(&self, listener: Listener<Port>) {
        let (name, address) = (listener.name().to_owned(), listener.address());
        match listener.listen() {
            Ok(open) => {
                info!(listener = name, %address, "serving");
                // Nobody takes it if the broker stops.
                let _ = self.bound.send(open);
            }
            Err(err) => error!(listener = name, %err, "the listener cannot be opened"),
        }
    }
}

//! The bound listeners. Dynamic configuration can add and remove client listeners.

pub(crate) mod certificates;
pub(crate) mod connections;
pub(crate) mod outgoing;
mod watched_socket;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use cluster::ListenerEndpoint;
use config::Config;
use host::request::ListenerRole;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};
use tracing::{error, info};

use self::certificates::Certificates;
use crate::server::{Listener, ReservedPort};

#[derive(Debug)]
pub(crate) struct Listeners {
    open: Mutex<BTreeMap<String, OpenListener>>,
    /// Listeners that a dynamic configuration has added during the start. `None` once the broker serves.
    reserved: Mutex<Option<Vec<Listener<ReservedPort>>>>,
    /// Passes new listeners to the task that serves them.
    bound: mpsc::UnboundedSender<Listener>,
    /// The listeners have changed since they were last reported to the controller.
    is_changed: AtomicBool,
}

#[derive(Debug)]
struct OpenListener {
    address: SocketAddr,
    /// Set to `true` to stop the task that serves the listener.
    close_signal: watch::Sender<bool>,
}

impl OpenListener {
    fn at(address: SocketAddr) -> Self {
        let close_signal = watch::Sender::new(false);
        Self { address, close_signal }
    }
}

impl Listeners {
    /// Also returns the receiver of the listeners that are added later.
    pub(crate) fn new(
        bound: BTreeMap<String, SocketAddr>,
    ) -> (Self, mpsc::UnboundedReceiver<Listener>) {
        let open = bound.into_iter().map(|(name, address)| (name, OpenListener::at(address)));
        let open = Mutex::new(open.collect());
        let (bound, to_serve) = mpsc::unbounded_channel();
        let is_changed = AtomicBool::new(false);
        let listeners = Self { open, reserved: Mutex::new(Some(Vec::new())), bound, is_changed };
        (listeners, to_serve)
    }

    pub(crate) fn address(&self, name: &str) -> Option<SocketAddr> {
        Some(self.open.lock().get(name)?.address)
    }

    /// Returns a signal that becomes `true` when the listener must close, or `None` if it is already closed. Drop the receiver only after
    /// the socket, because the address counts as in use until then.
    pub(crate) fn close_signal(&self, name: &str) -> Option<watch::Receiver<bool>> {
        Some(self.open.lock().get(name)?.close_signal.subscribe())
    }

    /// The advertised endpoints of these listeners. Port 0 is replaced with the bound port.
    pub(crate) fn endpoints(&self, advertised: &[config::Listener]) -> Vec<ListenerEndpoint> {
        let endpoint = |listener: &config::Listener| {
            let bound = self.address(&listener.name)?;
            Some(ListenerEndpoint {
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

    /// Returns and clears the flag of unreported changes. After `true`, the caller must report the listeners to the controller.
    pub(super) fn take_change(&self) -> bool {
        self.is_changed.swap(false, Relaxed)
    }

    pub(super) fn mark_changed(&self) {
        self.is_changed.store(true, Relaxed);
    }

    /// Opens and closes listeners to match the configuration. It resolves hosts and blocks, so call it on a blocking thread.
    pub(super) fn follow(&self, config: &Config, certificates: &Certificates) {
        let all = || config.listeners.iter().chain(&config.controller_listeners);
        let is_removed = |name: &&String| all().all(|it| it.name != **name);
        let removed: Vec<(String, OpenListener)> = {
            let mut open = self.open.lock();
            let names: Vec<String> = open.keys().filter(is_removed).cloned().collect();
            names.iter().filter_map(|name| open.remove_entry(name)).collect()
        };
        for (listener, open) in &removed {
            open.close_signal.send_replace(true);
            // Wait until the socket is closed, because a new listener may use the same address.
            Handle::current().block_on(open.close_signal.closed());
            info!(listener, "the listener is closed");
        }
        if !removed.is_empty() {
            self.mark_changed();
        }
        for listener in &config.listeners {
            if self.address(&listener.name).is_some() {
                continue;
            }
            let tls = certificates.server(&listener.name);
            if listener.protocol.is_encrypted() && tls.is_none() {
                // The listener's certificates cannot be used. That error is already logged.
                continue;
            }
            match Handle::current().block_on(Listener::bind(
                listener,
                ListenerRole::Broker,
                tls,
                config,
            )) {
                Ok(bound) => {
                    let open = OpenListener::at(bound.address());
                    self.open.lock().insert(listener.name.clone(), open);
                    match &mut *self.reserved.lock() {
                        Some(reserved) => reserved.push(bound),
                        None => self.listen(bound),
                    }
                    self.mark_changed();
                }
                Err(err) => error!(%listener, %err, "the listener cannot be opened"),
            }
        }
    }

    /// Starts to listen on the ports that were added during startup. Ports that are added later listen immediately.
    pub(crate) fn begin_serving(&self) {
        for listener in self.reserved.lock().take().into_iter().flatten() {
            self.listen(listener);
        }
    }

    fn listen(&self, listener: Listener<ReservedPort>) {
        let name = listener.name.to_string();
        let address = listener.address();
        match listener.listen() {
            Ok(open) => {
                info!(listener = name, %address, "serving");
                // The receiver is gone if the broker is stopping.
                let _ = self.bound.send(open);
            }
            Err(err) => error!(listener = name, %err, "the listener cannot be opened"),
        }
    }
}

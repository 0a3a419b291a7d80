//! The certificates of this node's listeners and of its outgoing connections, which are reloaded while it runs.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use config::{Config, METRICS};
use network::{clock, task};
use parking_lot::Mutex;
use security::tls;
use tokio::{sync::watch, time::timeout};
use tracing::{error, info, warn};

/// The interval between checks for replaced files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// The TLS endpoints by listener name: servers for this node's listeners, and clients for its outgoing connections.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    servers: ArcSwap<Servers>,
    clients: BTreeMap<String, Arc<tls::TlsClient>>,
    /// By listener: the revocation list expiry that was last logged, so that each is logged once.
    expired_lists: Mutex<BTreeMap<String, u64>>,
}

type Servers = BTreeMap<String, Arc<tls::TlsServer>>;

/// The reason why the TLS settings of a listener cannot be used, to serve or to connect.
#[derive(Debug, thiserror::Error)]
#[error("the listener {listener} has no TLS: {cause}")]
pub struct CertificateError {
    listener: String,
    cause: tls::TlsError,
}

impl CertificateError {
    /// Returns the key store, trust store or revocation list that caused the error, if that is a file.
    pub fn file(&self) -> Option<&Path> {
        self.cause.file.as_deref()
    }
}

impl Certificates {
    /// Reads the configured key stores and trust stores.
    pub(crate) fn open(config: &Config) -> Result<Self, CertificateError> {
        let called = [
            Some(config.inter_broker_listener_name.as_str()),
            config.controller_listener_name.as_deref(),
        ];
        let certificates = Self {
            servers: ArcSwap::from_pointee(open(config, served(config))?),
            clients: open(config, called.into_iter().flatten())?,
            expired_lists: Mutex::default(),
        };
        for (listener, server) in &**certificates.servers.load() {
            warn_of_expiry(listener, server.expires_at());
        }
        certificates.warn_of_expired_lists();
        Ok(certificates)
    }

    /// The TLS endpoint that accepts this listener's connections. `None` if the listener is not encrypted.
    pub(crate) fn server(&self, listener: &str) -> Option<Arc<tls::TlsServer>> {
        self.servers.load().get(listener).cloned()
    }

    /// The TLS endpoint for connections to this listener of other nodes.
    pub(crate) fn client(&self, listener: &str) -> Option<Arc<tls::TlsClient>> {
        self.clients.get(listener).cloned()
    }

    /// When the certificate of each listener expires, in seconds since the epoch.
    pub(crate) fn ends(&self) -> Vec<(String, u64)> {
        let servers = self.servers.load();
        let ends = servers.iter();
        ends.filter_map(|(name, server)| Some((name.clone(), server.expires_at()?))).collect()
    }

    /// Opens the stores of listeners that the configuration has added, and drops those of removed ones. Reads files.
    pub(crate) fn open_added(&self, config: &Config) {
        let mut servers = Servers::clone(&self.servers.load());
        servers.retain(|name, _| served(config).any(|served| served == name));
        let added: Vec<&str> = served(config).filter(|name| !servers.contains_key(*name)).collect();
        for name in added {
            match open(config, [name].into_iter()) {
                Ok(opened) => servers.extend(opened),
                Err(err) => error!("{err}"),
            }
        }
        self.servers.store(Arc::new(servers));
    }

    /// Validates new settings without applying them. As in Kafka, only changed settings are checked. A file that has become invalid under
    /// unchanged settings is only logged.
    pub(crate) fn check(&self, config: &Config) -> Result<(), CertificateError> {
        for (listener, server) in &**self.servers.load() {
            let settings = config.tls.get(listener);
            if let Some(settings) = settings.filter(|it| **it != server.settings()) {
                let checked = server.check(settings.clone(), now());
                checked.map_err(|cause| CertificateError { listener: listener.clone(), cause })?;
            }
        }
        let servers = self.servers.load();
        let added = served(config).filter(|name| !servers.contains_key(*name));
        let opened: Result<Servers, CertificateError> = open(config, added);
        opened.map(|_| ())
    }

    /// Reloads changed settings and files. An unusable change is logged, and the previous certificates stay in use. Reads files, so
    /// it must not run on a thread that serves requests.
    pub(crate) fn follow(&self, config: &Config) {
        for (listener, server) in &**self.servers.load() {
            if exchange(config, listener, server) {
                info!(listener, "the listener has a new certificate or new settings for TLS");
                warn_of_expiry(listener, server.expires_at());
            }
        }
        for (listener, client) in &self.clients {
            exchange(config, listener, client);
        }
        self.warn_of_expired_lists();
    }

    /// Reloads replaced files until the node stops, or its start fails. This begins with the start, which may wait for a renewed
    /// certificate.
    pub(crate) async fn keep_current(
        self: Arc<Self>,
        config: Arc<ArcSwap<Config>>,
        mut stopping: watch::Receiver<bool>,
    ) {
        while timeout(RELOAD_INTERVAL, stopping.wait_for(|it| *it)).await.is_err() {
            let certificates = Arc::clone(&self);
            let config = Arc::clone(&config);
            let reload = task::spawn_blocking(move || certificates.follow(&config.load_full()));
            // A file system that hangs must not hold up the stop.
            tokio::select! {
                _ = reload => (),
                _ = stopping.wait_for(|it| *it) => return,
            }
        }
    }

    /// When the first revocation list of each listener expires, in seconds since the epoch.
    pub(crate) fn list_expiries(&self) -> BTreeMap<String, u64> {
        let servers = self.servers.load();
        let served = servers.iter().map(|(name, it)| (name, it.lists_expire_at()));
        let called = self.clients.iter().map(|(name, it)| (name, it.lists_expire_at()));
        let all = called.chain(served);
        all.filter_map(|(name, at)| Some((name.clone(), at?))).collect()
    }

    fn warn_of_expired_lists(&self) {
        let mut warned = self.expired_lists.lock();
        for (listener, at) in self.list_expiries() {
            if at < now() && warned.insert(listener.clone(), at) != Some(at) {
                warn!(
                    listener,
                    "a revocation list has expired: replace it with the CA's current list (sordini.ssl.crl.location). Until then \
                     that CA's certificates are refused, unless sordini.ssl.crl.required is false"
                );
            }
        }
    }
}

/// The names of this node's listeners, including the metrics listener.
fn served(config: &Config) -> impl Iterator<Item = &str> {
    let listeners = config.listeners.iter().chain(&config.controller_listeners);
    let names = listeners.map(|listener| listener.name.as_str());
    names.chain([METRICS])
}

fn open<'a, C: tls::TlsSide>(
    config: &Config,
    listeners: impl Iterator<Item = &'a str>,
) -> Result<BTreeMap<String, Arc<tls::TlsEndpoint<C>>>, CertificateError> {
    let encrypted = listeners.filter_map(|name| Some((name, config.tls.get(name)?)));
    let opened = encrypted.map(|(name, settings)| {
        let endpoint = tls::TlsEndpoint::open(settings.clone())
            .map_err(|cause| CertificateError { listener: name.to_owned(), cause })?;
        Ok((name.to_owned(), Arc::new(endpoint)))
    });
    opened.collect()
}

/// Reloads the endpoint if its settings or files have changed. Returns whether it now uses new ones.
fn exchange<C: tls::TlsSide>(
    config: &Config,
    listener: &str,
    endpoint: &tls::TlsEndpoint<C>,
) -> bool {
    let Some(settings) = config.tls.get(listener) else {
        return false;
    };
    if !endpoint.is_outdated(settings, now()) {
        return false;
    }
    match endpoint.reload(settings.clone(), now()) {
        Ok(()) => true,
        Err(err) => {
            error!(
                listener,
                "the certificates of before stay in use, because the new ones cannot be used: {err}"
            );
            false
        }
    }
}

/// The time in seconds since the epoch, the unit of certificates.
fn now() -> u64 {
    u64::try_from(clock::now() / 1000).unwrap_or(0)
}

fn warn_of_expiry(listener: &str, ends_at: Option<u64>) {
    const DAY: i64 = 24 * 3600;
    let Some(left) = ends_at.and_then(|end| Some(i64::try_from(end).ok()? - clock::now() / 1000))
    else {
        return;
    };
    if left <= 0 {
        warn!(
            listener,
            "the listener's certificate has expired, and clients refuse it (ssl.keystore.location)"
        );
    } else if left < 14 * DAY {
        warn!(
            listener,
            "the listener's certificate expires in {} days (ssl.keystore.location)",
            left / DAY
        );
    }
}

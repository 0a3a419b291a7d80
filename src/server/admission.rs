//! The admission of a new connection, within `max.connections`, `max.connections.per.ip` and `connection_creation_rate`.
//!
//! These limits apply to clients only. A connection that exceeds them is admitted provisionally if it comes from the address of a node. Its
//! first request then decides: a node's connection stays, and a client's is refused.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use config::Config;
use host::request::ListenerRole;
use network::task;
use tokio::{net::TcpStream, sync::oneshot, time::timeout};
use tracing::{debug, info};

use crate::broker::{
    Broker,
    listeners::connections::{ConnectionLimits, ConnectionPermit},
};

/// A provisional connection is closed if it has sent no request within this time.
const PROVISIONAL_TIMEOUT: Duration = Duration::from_secs(10);

const TOO_MANY_CONNECTIONS: &str = "refusing a connection: max.connections, max.connections.per.ip or the limit of open files is reached";

/// An admitted connection's slot within the connection limits.
pub(super) struct ConnectionAdmission {
    pub(super) permit: ConnectionPermit,
    /// The limit that a provisional connection exceeds.
    exceeded_limit: Option<ExceededLimit>,
    /// Dropping this sender cancels the timeout of [`Self::start_provisional_timeout`].
    cancel_timeout: Option<oneshot::Sender<()>>,
}

#[derive(Clone, Copy)]
enum ExceededLimit {
    Count,
    Rate,
}

/// Checks a new connection against the limits. Returns `None` if the connection is refused.
pub(super) fn admit(
    broker: &Broker,
    listener: &Arc<str>,
    role: ListenerRole,
    socket: TcpStream,
    peer: SocketAddr,
) -> Option<(TcpStream, ConnectionAdmission)> {
    let config = broker.config();
    // In a cluster of one broker, only clients connect to the inter-broker listener.
    let is_used_by_nodes = role == ListenerRole::Controller
        || **listener == *config.inter_broker_listener_name && 1 < broker.image().brokers.len();
    let address_limit = broker.connections.address_limit(&peer.ip());
    let limits = ConnectionLimits {
        all: if is_used_by_nodes && is_only_for_nodes(&config, listener, role) {
            usize::MAX
        } else {
            config.max_connections
        },
        per_ip: address_limit.unwrap_or(config.max_connections_per_ip),
        per_listener: config.limits_of(listener).max_connections.unwrap_or(usize::MAX),
    };
    let (exceeded_limit, throttled) = match broker.connections.acquire(peer.ip(), listener, limits)
    {
        None => (ExceededLimit::Count, None),
        Some(permit) => match broker.quotas.charge_address_connection(peer.ip()) {
            Duration::ZERO => return Some((socket, ConnectionAdmission::new(permit, None))),
            delay => (ExceededLimit::Rate, Some((permit, delay))),
        },
    };
    if is_used_by_nodes
        && is_node_address(broker, peer.ip())
        && let Some(permit) = broker.connections.acquire_provisional(peer.ip(), listener)
    {
        return Some((socket, ConnectionAdmission::new(permit, Some(exceeded_limit))));
    }
    record_refusal(broker, listener, peer, exceeded_limit);
    if let Some((permit, delay)) = throttled {
        // The socket is held open for the throttle time, because a client would reconnect as soon as it is closed.
        task::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((socket, permit));
        });
    }
    None
}

/// Whether a node has connected from this address, or a broker advertises it.
fn is_node_address(broker: &Broker, ip: IpAddr) -> bool {
    let image = broker.image();
    let mut endpoints = image.brokers.values().flat_map(|it| &it.endpoints);
    broker.connections.has_seen_node_at(ip)
        || endpoints.any(|endpoint| endpoint.host.parse() == Ok(ip))
}

/// Whether only nodes use this listener. The broker-wide connection limits do not apply to such a listener (KIP-402, KIP-612).
pub(super) fn is_only_for_nodes(config: &Config, listener: &str, role: ListenerRole) -> bool {
    role == ListenerRole::Controller
        || 1 < config.listeners.len() && listener == config.inter_broker_listener_name
}

impl ConnectionAdmission {
    fn new(permit: ConnectionPermit, exceeded_limit: Option<ExceededLimit>) -> Self {
        Self { permit, exceeded_limit, cancel_timeout: None }
    }

    /// Starts the timeout of a provisional connection, and returns `None` for any other. The future yields `true` if the connection is
    /// still provisional at the timeout.
    pub(super) fn start_provisional_timeout(
        &mut self,
    ) -> Option<impl Future<Output = bool> + use<>> {
        self.exceeded_limit?;
        let (cancel_timeout, cancelled) = oneshot::channel();
        self.cancel_timeout = Some(cancel_timeout);
        Some(async { timeout(PROVISIONAL_TIMEOUT, cancelled).await.is_err() })
    }

    /// Exempts the connection from the limits, because its first request has shown that the peer is a node.
    pub(super) fn accept_node(&mut self, broker: &Broker, peer: SocketAddr) {
        if self.exceeded_limit.take().is_none() {
            broker.quotas.refund_connection(peer.ip());
        }
        self.cancel_timeout = None;
        self.permit.exempt();
    }

    /// Returns whether a client may keep this connection. If it may not, the refusal is counted and logged.
    pub(super) fn accept_client(&self, broker: &Broker, listener: &str, peer: SocketAddr) -> bool {
        let Some(exceeded_limit) = self.exceeded_limit else {
            return true;
        };
        record_refusal(broker, listener, peer, exceeded_limit);
        false
    }
}

fn record_refusal(
    broker: &Broker,
    listener: &str,
    peer: SocketAddr,
    exceeded_limit: ExceededLimit,
) {
    broker.metrics().listener(listener).refused.fetch_add(1, Relaxed);
    match exceeded_limit {
        ExceededLimit::Count if broker.should_log(peer.ip(), TOO_MANY_CONNECTIONS) => {
            info!(%peer, "{TOO_MANY_CONNECTIONS}")
        }
        ExceededLimit::Count => debug!(%peer, "{TOO_MANY_CONNECTIONS}"),
        ExceededLimit::Rate => {
            debug!(%peer, "refusing a connection: connection_creation_rate is reached")
        }
    }
}

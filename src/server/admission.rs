//! The admission of a new connection, within `max.connections`, `max.connections.per.ip` and `connection_creation_rate`.
//!
//! These limits are for clients. A connection beyond them is admitted provisionally if it comes from the address of a node. It stays if its
//! first request is a node's, and is refused then otherwise.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use config::Config;
use network::task;
use tokio::{net::TcpStream, sync::oneshot, time::timeout};
use tracing::{debug, info};

use crate::{
    broker::{
        Broker,
        listeners::connections::{ConnectionPermit, Limits},
    },
    request::Role,
};

const LOG: &str = "sordini::server::listener";

/// How long a provisional connection may take until its first request.
const PROVISIONAL_TIMEOUT: Duration = Duration::from_secs(10);

const TOO_MANY: &str = "refusing a connection: max.connections, max.connections.per.ip or the limit of open files is reached";

/// A connection's place within the limits.
pub(super) struct Admission {
    pub(super) permit: ConnectionPermit,
    /// The limit that a provisional connection exceeds.
    exceeded: Option<Limit>,
    /// Dropping it cancels the [`Self::expiry`].
    unexpired: Option<oneshot::Sender<()>>,
}

#[derive(Clone, Copy)]
enum Limit {
    Count,
    Rate,
}

/// `None` if the connection is refused.
pub(super) fn admit(
    broker: &Broker,
    listener: &Arc<str>,
    role: Role,
    socket: TcpStream,
    peer: SocketAddr,
) -> Option<(TcpStream, Admission)> {
    let config = broker.config();
    // A broker that is alone has only clients, at its inter-broker listener too.
    let has_nodes = role == Role::Controller
        || **listener == *config.inter_broker_listener_name && 1 < broker.image().brokers.len();
    let own_limit = broker.connections.own_limit(&peer.ip());
    let limits = Limits {
        all: if has_nodes && is_for_nodes(&config, listener, role) {
            usize::MAX
        } else {
            config.max_connections
        },
        from_one_ip: own_limit.unwrap_or(config.max_connections_per_ip),
        of_listener: config.limits_of(listener).max_connections.unwrap_or(usize::MAX),
    };
    let (exceeded, held) = match broker.connections.acquire(peer.ip(), listener, limits) {
        None => (Limit::Count, None),
        Some(permit) => match broker.quotas.connect(peer.ip()) {
            Duration::ZERO => return Some((socket, Admission::new(permit, None))),
            delay => (Limit::Rate, Some((permit, delay))),
        },
    };
    if has_nodes
        && is_of_a_node(broker, peer.ip())
        && let Some(permit) = broker.connections.acquire_provisional(peer.ip(), listener)
    {
        return Some((socket, Admission::new(permit, Some(exceeded))));
    }
    record_refusal(broker, listener, peer, exceeded);
    if let Some((permit, delay)) = held {
        // A client that is closed at once comes back at once.
        task::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((socket, permit));
        });
    }
    None
}

/// Whether a node has connected from this address, or a broker advertises it.
fn is_of_a_node(broker: &Broker, ip: IpAddr) -> bool {
    let image = broker.image();
    let mut endpoints = image.brokers.values().flat_map(|it| &it.endpoints);
    broker.connections.has_seen_node_at(ip) || endpoints.any(|it| it.host.parse() == Ok(ip))
}

/// Whether nodes have this listener to themselves. It is not held to the limits of the whole broker then (KIP-402, KIP-612).
pub(super) fn is_for_nodes(config: &Config, listener: &str, role: Role) -> bool {
    role == Role::Controller
        || 1 < config.listeners.len() && listener == config.inter_broker_listener_name
}

impl Admission {
    fn new(permit: ConnectionPermit, exceeded: Option<Limit>) -> Self {
        Self { permit, exceeded, unexpired: None }
    }

    /// For a provisional connection, a future that returns whether it is still provisional after its timeout.
    pub(super) fn expiry(&mut self) -> Option<impl Future<Output = bool> + use<>> {
        self.exceeded?;
        let (unexpired, cancelled) = oneshot::channel();
        self.unexpired = Some(unexpired);
        Some(async { timeout(PROVISIONAL_TIMEOUT, cancelled).await.is_err() })
    }

    /// Takes a node's connection out of the limits.
    pub(super) fn accept_node(&mut self, broker: &Broker, peer: SocketAddr) {
        if self.exceeded.take().is_none() {
            broker.quotas.refund_connection(peer.ip());
        }
        self.unexpired = None;
        self.permit.exempt();
    }

    /// Returns whether a client may keep this connection.
    pub(super) fn accept_client(&self, broker: &Broker, listener: &str, peer: SocketAddr) -> bool {
        let Some(exceeded) = self.exceeded else {
            return true;
        };
        record_refusal(broker, listener, peer, exceeded);
        false
    }
}

fn record_refusal(broker: &Broker, listener: &str, peer: SocketAddr, exceeded: Limit) {
    broker.metrics().listener(listener).refused.fetch_add(1, Relaxed);
    match exceeded {
        Limit::Count if broker.should_log(peer.ip(), TOO_MANY) => {
            info!(target: LOG, %peer, "{TOO_MANY}")
        }
        Limit::Count => debug!(target: LOG, %peer, "{TOO_MANY}"),
        Limit::Rate => {
            debug!(target: LOG, %peer, "refusing a connection: connection_creation_rate is reached")
        }
    }
}

//! Accepting connections, and starting their tasks.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use activity::connection::ConnectionActivity;
use config::{Config, Sasl, Sockets};
use host::{metrics::ListenerMetrics, request::ListenerRole};
use network::{run_queue, task};
use security::{quotas::rate::SampledRate, tls};
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tracing::warn;

use super::{ReservedPort, admission, connection::Connection, handshake};
use crate::broker::Broker;

/// The backoff after `accept` has failed, usually because the system had no descriptor or memory for a connection.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The socket of one named listener. It begins as a [`ReservedPort`] that refuses connections, until [`Listener::listen`] opens it.
#[derive(Debug)]
pub(crate) struct Listener<S = TcpListener> {
    pub(crate) name: Arc<str>,
    pub(crate) role: ListenerRole,
    socket: S,
    /// `None` if the listener is not encrypted.
    tls: Option<Arc<tls::TlsServer>>,
    /// `None` if the listener does not require SASL. The listener keeps these settings, because the configuration forgets a removed
    /// listener before its socket is closed.
    sasl: Option<Arc<Sasl>>,
}

impl Listener<ReservedPort> {
    /// Reserves the listener's address.
    pub(crate) async fn bind(
        listener: &config::Listener,
        role: ListenerRole,
        tls: Option<Arc<tls::TlsServer>>,
        config: &Config,
    ) -> io::Result<Self> {
        // Socket buffers that are sized for clients would slow down the connections between nodes. The send buffer of a client's connection
        // is therefore set at its first request.
        let sockets = Sockets {
            send_buffer_bytes: None,
            receive_buffer_bytes: config
                .sockets
                .receive_buffer_bytes
                .filter(|_| role == ListenerRole::Broker),
            ..config.sockets
        };
        Ok(Self {
            name: listener.name.as_str().into(),
            role,
            socket: ReservedPort::reserve(&listener.host, listener.port, sockets).await?,
            tls,
            sasl: config.sasl.get(&listener.name).cloned(),
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.address()
    }

    /// Starts to listen. The kernel accepts connections from now on, so the caller must serve the listener at once.
    pub(crate) fn listen(self) -> io::Result<Listener> {
        Ok(Listener {
            name: self.name,
            role: self.role,
            socket: self.socket.listen()?,
            tls: self.tls,
            sasl: self.sasl,
        })
    }
}

impl Listener {
    pub(super) fn tls(&self) -> Option<Arc<tls::TlsServer>> {
        self.tls.clone()
    }

    /// Accepts connections until the broker stops or the listener is removed. A removal also closes the listener's connections.
    pub(crate) async fn serve(self, broker: Arc<Broker>) {
        let Some(mut close_signal) = broker.listeners.close_signal(&self.name) else {
            return;
        };
        let listener_metrics = broker.metrics().listener(&self.name);
        let stopping = broker.stopping();
        tokio::pin!(stopping);
        let mut rate = SampledRate::default();
        loop {
            let (socket, peer) = tokio::select! {
                accepted = self.accept() => accepted,
                () = &mut stopping => return,
                _ = close_signal.wait_for(|is_removed| *is_removed) => break,
            };
            // A dual-stack socket reports IPv4 peers as IPv4-mapped IPv6 addresses. Operators do not write those into a configuration, or
            // recognise them in a list of group members.
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            let throttle_time = self.throttle_time(&broker, &mut rate);
            if !throttle_time.is_zero() {
                tokio::select! {
                    () = tokio::time::sleep(throttle_time) => listener_metrics.blocked(throttle_time),
                    () = &mut stopping => return,
                }
            }
            self.spawn_connection(&broker, &listener_metrics, socket, peer);
        }
        let name = Arc::clone(&self.name);
        // The thread that removes the listener waits for `close_signal` to be dropped, so the socket and the connections go first.
        drop(self);
        broker.connections.abort_listener(&name);
        drop(close_signal);
    }

    /// Counts a new connection against `max.connection.creation.rate`, and returns how long the listener must pause before it serves this
    /// connection and accepts others. `rate` counts the connections of this listener.
    fn throttle_time(&self, broker: &Broker, rate: &mut SampledRate) -> Duration {
        let config = broker.config();
        let quotas = &broker.quotas;
        let is_exempt = admission::is_only_for_nodes(&config, &self.name, self.role);
        let broker_limit = config.max_connection_creation_rate.filter(|_| !is_exempt);
        let listener_limit = config.limits_of(&self.name).max_connection_creation_rate;
        let broker_throttle_time =
            broker_limit.map(|limit| quotas.charge_broker_connection(limit.into()));
        let listener_throttle_time =
            listener_limit.map(|limit| quotas.charge_listener_connection(rate, limit.into()));
        broker_throttle_time.max(listener_throttle_time).unwrap_or_default()
    }

    /// Accepts the next connection, and retries after errors.
    pub(super) async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((socket, peer)) => {
                    // Responses are written whole, so Nagle's algorithm would only delay them.
                    if let Err(err) = socket.set_nodelay(true) {
                        warn!(%peer, %err, "cannot set TCP_NODELAY");
                    }
                    // A peer whose machine has crashed sends no FIN, and the broker may have nothing to send to it for a long time.
                    if let Err(err) = SockRef::from(&socket).set_keepalive(true) {
                        warn!(%peer, %err, "cannot set SO_KEEPALIVE");
                    }
                    return (socket, peer);
                }
                Err(err) => {
                    // The usual cause is a lack of file descriptors, so the listener waits for some to be freed.
                    warn!(listener = &*self.name, %err, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    /// Admits an accepted connection, and spawns the task that serves it.
    fn spawn_connection(
        &self,
        broker: &Arc<Broker>,
        listener_metrics: &Arc<ListenerMetrics>,
        socket: TcpStream,
        peer: SocketAddr,
    ) {
        let Some((socket, mut admission)) =
            admission::admit(broker, &self.name, self.role, socket, peer)
        else {
            return;
        };
        listener_metrics.created.fetch_add(1, Relaxed);
        let open_connection = OpenConnection(Arc::clone(listener_metrics));
        let id = admission.permit.id;
        let voters = match self.role {
            ListenerRole::Broker => None,
            ListenerRole::Controller => broker.link().voters().cloned(),
        };
        let task_broker = Arc::clone(broker);
        let tls = self.tls();
        let sasl = self.sasl.clone();
        let name = Arc::clone(&self.name);
        let role = self.role;
        let watched_socket = admission.permit.watch(&socket, peer);
        let provisional_timeout = admission.start_provisional_timeout();
        let serve = async move {
            let activity = ConnectionActivity::new(&task_broker.services.events, peer, &name);
            let pending = match handshake::accept(socket, tls.as_deref(), sasl.is_some()).await {
                Ok(pending) => pending,
                Err(failure) => {
                    return handshake::record_failure(
                        &task_broker,
                        &activity,
                        &open_connection.0,
                        &failure,
                    );
                }
            };
            if role == ListenerRole::Broker {
                admission.permit.list(&activity);
            }
            let mut connection = Connection::new(task_broker, pending, admission, activity, role);
            // The future is boxed, because authentication ends soon and its state would enlarge the task for as long as that lives.
            if let Some(sasl) = sasl
                && !Box::pin(connection.authenticate(sasl)).await
            {
                return;
            }
            match voters {
                Some(voters) if connection.is_voter().await => {
                    Box::pin(connection.serve_voter(&voters)).await;
                }
                _ => connection.serve().await,
            }
            drop(open_connection);
        };
        let task = match role {
            ListenerRole::Broker => run_queue::spawn(watched_socket.serve(Box::pin(serve))),
            // Controllers' connections stay out of the run queue, so that votes and heartbeats do not wait behind appends.
            ListenerRole::Controller => task::spawn(serve),
        };
        let name = Arc::clone(&self.name);
        broker.connections.register_task(id, name, task.abort_handle());
        if let Some(provisional_timeout) = provisional_timeout {
            let task = task.abort_handle();
            task::spawn(async move {
                if provisional_timeout.await {
                    task.abort();
                }
            });
        }
    }
}

/// A guard that counts a connection as closed when it is dropped.
struct OpenConnection(Arc<ListenerMetrics>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.closed.fetch_add(1, Relaxed);
    }
}

//! Accepting connections, and starting their tasks.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use config::{Config, Sasl, Sockets};
use network::{run_queue, task};
use security::{quotas::rate::Rate, tls};
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tracing::warn;

use super::{Port, admission, connection::Connection, handshake};
use crate::{
    broker::Broker, metrics::Listener as Counts, request::Role,
    services::activity::connection::Activity,
};

/// How long to wait after the system had no descriptor or memory for a connection.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The socket of one named listener: a [`Port`] that refuses connections, until [`Listener::listen`] opens it.
#[derive(Debug)]
pub(crate) struct Listener<S = TcpListener> {
    pub(crate) name: Arc<str>,
    pub(crate) role: Role,
    socket: S,
    /// `None`: what is said there is not encrypted.
    tls: Option<Arc<tls::Server>>,
    /// `None`: nobody logs in. It is kept here because the configuration forgets a removed listener before that is closed.
    sasl: Option<Arc<Sasl>>,
}

impl Listener<Port> {
    /// Reserves the listener's address.
    pub(crate) async fn bind(
        listener: &config::Listener,
        role: Role,
        tls: Option<Arc<tls::Server>>,
        config: &Config,
    ) -> io::Result<Self> {
        // Buffers that are sized for clients would slow nodes down. A client gets its send buffer with its first request.
        let sockets = Sockets {
            send_buffer_bytes: None,
            receive_buffer_bytes: config
                .sockets
                .receive_buffer_bytes
                .filter(|_| role == Role::Broker),
            ..config.sockets
        };
        Ok(Self {
            name: listener.name.as_str().into(),
            role,
            socket: Port::reserve(&listener.host, listener.port, sockets).await?,
            tls,
            sasl: config.sasl.get(&listener.name).cloned(),
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.address()
    }

    /// From now on the kernel accepts connections, so the listener must be served at once.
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
    pub(super) fn tls(&self) -> Option<Arc<tls::Server>> {
        self.tls.clone()
    }

    /// Accepts until the broker stops, or until the listener is removed. Its connections end with it then.
    pub(crate) async fn serve(self, broker: Arc<Broker>) {
        let Some(mut is_over) = broker.listeners.is_over(&self.name) else {
            return;
        };
        let counts = broker.metrics().listener(&self.name);
        let stopping = broker.stopping();
        tokio::pin!(stopping);
        let mut rate = Rate::default();
        loop {
            let (socket, peer) = tokio::select! {
                accepted = self.accepted() => accepted,
                () = &mut stopping => return,
                _ = is_over.wait_for(|is_over| *is_over) => break,
            };
            // A socket that takes both kinds of address shows IPv4 ones as IPv6 ones, which nobody
            // writes into a configuration or recognises in a list of members.
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            let pause = self.pause(&broker, &mut rate);
            if !pause.is_zero() {
                tokio::select! {
                    () = tokio::time::sleep(pause) => counts.blocked(pause),
                    () = &mut stopping => return,
                }
            }
            self.accept(&broker, &counts, socket, peer);
        }
        let name = Arc::clone(&self.name);
        // Whoever removes the listener waits until nothing is left of it.
        drop(self);
        broker.connections.cut_off_those_of(&name);
        drop(is_over);
    }

    /// For how long the newest connection and all others have to wait (`max.connection.creation.rate`). `rate` counts those of
    /// this listener.
    fn pause(&self, broker: &Broker, rate: &mut Rate) -> Duration {
        let config = broker.config();
        let quotas = &broker.quotas;
        let of_all = config.max_connection_creation_rate;
        let of_all = of_all.filter(|_| !admission::is_for_nodes(&config, &self.name, self.role));
        let own = config.limits_of(&self.name).max_connection_creation_rate;
        let for_all = of_all.map(|limit| quotas.accept(limit.into()));
        let for_own = own.map(|limit| quotas.accept_at(rate, limit.into()));
        for_all.max(for_own).unwrap_or_default()
    }

    /// The next connection.
    pub(super) async fn accepted(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok((socket, peer)) => {
                    // Answers are written whole; waiting for more to send would only delay them.
                    if let Err(err) = socket.set_nodelay(true) {
                        warn!(%peer, %err, "cannot set TCP_NODELAY");
                    }
                    // Whose machine is gone never says so, and a connection may have nothing to send for long.
                    if let Err(err) = SockRef::from(&socket).set_keepalive(true) {
                        warn!(%peer, %err, "cannot set SO_KEEPALIVE");
                    }
                    return (socket, peer);
                }
                Err(err) => {
                    // Out of descriptors, usually: there is nothing to do but to wait for some.
                    warn!(listener = &*self.name, %err, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    fn accept(
        &self,
        broker: &Arc<Broker>,
        counts: &Arc<Counts>,
        socket: TcpStream,
        peer: SocketAddr,
    ) {
        let Some((socket, mut admission)) =
            admission::admit(broker, &self.name, self.role, socket, peer)
        else {
            return;
        };
        counts.created.fetch_add(1, Relaxed);
        let open = Open(Arc::clone(counts));
        let id = admission.permit.id;
        let voters = match self.role {
            Role::Broker => None,
            Role::Controller => broker.link().voters().cloned(),
        };
        let server = Arc::clone(broker);
        let tls = self.tls();
        let sasl = self.sasl.clone();
        let name = Arc::clone(&self.name);
        let role = self.role;
        let watched = admission.permit.watch(&socket, peer);
        let expiry = admission.expiry();
        let serve = async move {
            let activity = Activity::new(&server.services.events, peer, &name);
            let guest = match handshake::enter(socket, tls.as_deref(), sasl.is_some()).await {
                Ok(guest) => guest,
                Err(failure) => {
                    return handshake::turn_away(&server, &activity, &open.0, &failure);
                }
            };
            if role == Role::Broker {
                admission.permit.list(&activity);
            }
            let mut connection = Connection::new(server, guest, admission, activity, role);
            // On the heap, because it is over soon and the task stays.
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
            drop(open);
        };
        let task = match role {
            Role::Broker => run_queue::spawn(watched.serve(Box::pin(serve))),
            // Votes and heartbeats do not wait behind appends.
            Role::Controller => task::spawn(serve),
        };
        let name = Arc::clone(&self.name);
        broker.connections.remember(id, name, task.abort_handle());
        if let Some(expiry) = expiry {
            let task = task.abort_handle();
            task::spawn(async move {
                if expiry.await {
                    task.abort();
                }
            });
        }
    }
}

/// A connection that has been counted as created; counted as closed when dropped.
struct Open(Arc<Counts>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.closed.fetch_add(1, Relaxed);
    }
}

//! The node's HTTP server. A feature adds a [`Router`], as [`monitoring`] does.
//!
//! A new connection never waits for older ones. When there are too many, the oldest that has sent no request is closed, or else the
//! one whose last request is oldest.

pub(crate) mod authentication;
pub(crate) mod console;
pub(crate) mod monitoring;
mod origin;
pub(crate) mod registry;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
};

use ::console::node::HttpVisitor;
use axum::Router;
use bytes::Bytes;
use host::process::log_throttle::LogThrottle;
use hyper::{
    Request,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use network::stream::Stream;
use security::{principal::Principal, tls};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

/// The addresses of Kafka clients that have connected here.
static MISTAKES: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);

/// The timeout for the TLS handshake and the head of the first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The bounds of one listener.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    connections: usize,
    /// The request line and the headers together, in bytes.
    head_size: usize,
    /// From the head of a request to that of the next one. It bounds a slow body, a slow reader and an idle connection alike.
    request_timeout: Duration,
    keep_alive: bool,
}

impl Limits {
    /// The descriptors come from the few that neither logs nor clients may have.
    pub(crate) const MONITORING: Self = Self {
        connections: 48,
        head_size: 8 << 10,
        request_timeout: Duration::from_secs(10),
        keep_alive: false,
    };

    /// Returns the limits for a service whose clients keep their connections, and may send large tokens.
    pub(crate) fn of_service(connections: usize) -> Self {
        Self {
            connections,
            head_size: 64 << 10,
            request_timeout: Duration::from_secs(120),
            keep_alive: true,
        }
    }
}

/// A bound address. Nothing is served before [`Endpoint::serve_routes`].
pub(crate) struct Endpoint(pub(crate) TcpListener);

/// The encryption and authentication of an [`Endpoint`]. The default has neither.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// `None`: connections are not encrypted.
    pub tls: Option<Arc<tls::TlsServer>>,
    /// The clients that may scrape. Probes are open to all.
    pub readers: monitoring::MetricsReaders,
}

/// The address of this machine that a request has arrived at. Every request has it as an extension.
#[derive(Clone, Copy)]
struct LocalAddress(IpAddr);

struct Connection {
    task: AbortHandle,
    last_request_at: watch::Receiver<Option<Instant>>,
}

impl Endpoint {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Endpoint> {
        TcpListener::bind(address).await.map(Endpoint)
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Serves `routes` until it is dropped. They authenticate their requests themselves.
    pub(crate) async fn serve_routes(
        self,
        routes: Router,
        tls: Option<Arc<tls::TlsServer>>,
        limits: Limits,
    ) {
        let mut tasks = JoinSet::new();
        let mut open = Vec::new();
        loop {
            let (socket, address) = self.accept().await;
            while tasks.try_join_next().is_some() {}
            make_room(&mut open, limits.connections);
            let (requested, last_request_at) = watch::channel(None);
            let expired = expired(last_request_at.clone(), limits.request_timeout);
            let served = serve(socket, address, tls.clone(), routes.clone(), limits, requested);
            // A client that goes away or stays silent is not worth a log line.
            let task = tasks.spawn(async move {
                tokio::select! {
                    _ = served => (),
                    () = expired => (),
                }
            });
            open.push(Connection { task, last_request_at });
            // The connection reads its request before a crowd behind it can push it out.
            tokio::task::yield_now().await;
        }
    }

    async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.0.accept().await {
                Ok((socket, peer)) => {
                    return (socket, SocketAddr::new(peer.ip().to_canonical(), peer.port()));
                }
                Err(err) => {
                    tracing::warn!(%err, "cannot accept an HTTP connection");
                    // Most likely no descriptor is free; the next attempt would fail as fast.
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }
}

/// A body that holds `permit` until its last byte is written.
fn with_permit(body: impl AsRef<[u8]> + Send + 'static, permit: OwnedSemaphorePermit) -> Bytes {
    struct Owner<T> {
        body: T,
        _permit: OwnedSemaphorePermit,
    }

    impl<T: AsRef<[u8]>> AsRef<[u8]> for Owner<T> {
        fn as_ref(&self) -> &[u8] {
            self.body.as_ref()
        }
    }

    Bytes::from_owner(Owner { body, _permit: permit })
}

/// Closes a connection if there is no room for another. `open` has the oldest first.
fn make_room(open: &mut Vec<Connection>, max: usize) {
    open.retain(|it| !it.task.is_finished());
    if max <= open.len()
        && let Some(stalest) = (0..open.len()).min_by_key(|at| *open[*at].last_request_at.borrow())
    {
        open.remove(stalest).task.abort();
    }
}

/// Returns when the connection has had no new request for too long.
async fn expired(mut last_request_at: watch::Receiver<Option<Instant>>, request_timeout: Duration) {
    let mut limit = FIRST_REQUEST_TIMEOUT;
    while let Ok(Ok(())) = timeout(limit, last_request_at.changed()).await {
        limit = request_timeout;
    }
}

async fn serve(
    socket: TcpStream,
    address: SocketAddr,
    tls: Option<Arc<tls::TlsServer>>,
    routes: Router,
    limits: Limits,
    requested: watch::Sender<Option<Instant>>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let local = socket.local_addr()?;
    // A request of Kafka's protocol begins with its size, and no request of HTTP or TLS with a zero.
    let mut first = [1];
    socket.peek(&mut first).await?;
    if first == [0] && MISTAKES.should_log(&address.ip().to_string()) {
        tracing::info!(
            peer = %address,
            port = local.port(),
            "a Kafka client has reached a port for HTTP by mistake: check its bootstrap servers, and advertised.listeners"
        );
    }
    let (principal, stream) = match tls {
        None => (Ok(Principal::anonymous()), Stream::Plain(socket)),
        Some(tls) => {
            let stream = Stream::accept(socket, &tls).await?;
            (tls.principal(stream.certificates()), stream)
        }
    };
    let visitor = HttpVisitor { address, principal };
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(|mut request: Request<_>| {
        requested.send_replace(Some(Instant::now()));
        request.extensions_mut().insert(visitor.clone());
        request.extensions_mut().insert(LocalAddress(local.ip().to_canonical()));
        routes.call(request)
    });
    let connection = http1::Builder::new()
        .keep_alive(limits.keep_alive)
        .max_header_size(limits.head_size)
        .title_case_headers(true)
        // `nc` closes its side after the request.
        .half_close(true)
        // Otherwise hyper copies a body and drops it at once, with the permit that limits how many are in memory.
        .writev(true)
        .serve_connection(TokioIo::new(stream), service);
    connection.await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use security::http::AllowedCredentials;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn only_a_get_of_a_probe_needs_no_credentials() {
        let credentials = AllowedCredentials::new(None, Some("t0ken"));
        let readers = monitoring::MetricsReaders { credentials, open_at: None };
        let late = |_| async { Err("late".to_owned()) };
        let address = start(monitoring::routes(Arc::default(), readers, late)).await;
        let token = "Authorization: Bearer t0ken\r\n";
        for (target, header, status, text) in [
            ("GET /metrics", token, 200, "process_threads "),
            ("GET /metrics?a=b", token, 200, "sordini_build_info{version="),
            ("GET /", token, 404, "at /metrics\n"),
            ("POST /metrics", token, 405, "only GET"),
            ("HEAD /metrics", token, 405, ""),
            ("POST /", token, 405, "only GET"),
            ("GET /health/live", "", 200, "live\n"),
            ("GET /health/ready", "", 503, "late\n"),
            ("GET /health/rollout", "", 503, "late\n"),
            ("GET /health/restart", "", 503, "late\n"),
            ("GET /metrics", "", 401, "Basic realm=\"metrics\""),
            ("GET /metrics", "Authorization: Bearer x\r\n", 401, "token"),
            ("GET /", "", 401, "token"),
            ("POST /health/live", "", 401, "token"),
        ] {
            let response = response(address, &format!("{target} HTTP/1.1\r\n{header}\r\n")).await;
            for part in [
                &format!("HTTP/1.1 {status} "),
                "Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n",
                "Connection: close\r\n",
                text,
            ] {
                assert!(response.contains(part), "{target}: {response}");
            }
        }
    }

    #[tokio::test]
    async fn a_head_beyond_the_limit_is_refused() {
        let address = start(Router::new()).await;
        let response = response(address, &"X".repeat(Limits::MONITORING.head_size)).await;
        assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    }

    #[tokio::test]
    async fn a_slow_reader_keeps_its_body_and_outlasts_silent_connections() {
        // More than the sockets' buffers take.
        let body: Arc<[u8]> = vec![0; 64 << 20].into();
        let weak = Arc::downgrade(&body);
        let respond = move || async move { Bytes::from_owner(weak.upgrade().expect("the body")) };
        let address = start(Router::new().fallback(respond)).await;
        let mut slow = send(address, "GET / HTTP/1.1\r\n\r\n").await;
        slow.read_u8().await.expect("the start of a response");
        assert_eq!(Arc::strong_count(&body), 2);

        let mut silent = Vec::new();
        for _ in 0..Limits::MONITORING.connections {
            silent.push(TcpStream::connect(address).await.expect("a connection"));
        }
        silent[0].read_u8().await.expect_err("it is closed");
        let size = tokio::io::copy(&mut slow, &mut tokio::io::sink()).await;
        assert!(body.len() as u64 <= size.expect("the rest of the response"));
    }

    async fn start(routes: Router) -> SocketAddr {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let endpoint = Endpoint::bind(any).await.expect("a free port");
        let address = endpoint.address().expect("a bound address");
        tokio::spawn(endpoint.serve_routes(routes, None, Limits::MONITORING));
        address
    }

    async fn send(address: SocketAddr, request: &str) -> TcpStream {
        let mut socket = TcpStream::connect(address).await.expect("a connection");
        socket.write_all(request.as_bytes()).await.expect("sent");
        socket.shutdown().await.expect("half closed");
        socket
    }

    async fn response(address: SocketAddr, request: &str) -> String {
        let mut socket = send(address, request).await;
        let mut response = String::new();
        socket.read_to_string(&mut response).await.expect("text");
        response
    }
}

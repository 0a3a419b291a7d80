//! The node's HTTP server. A feature adds a [`Router`], as [`monitoring`] does.
//!
//! Each connection carries one request. A new connection never waits for older ones: when there are too many, the oldest that has
//! sent no request is closed.

pub(crate) mod monitoring;

use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::Router;
use hyper::{
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use network::stream::Stream;
use security::{http::Allowed, tls};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
    time::timeout,
};

use crate::metrics::Metrics;

const LOG: &str = "sordini::metrics::endpoint";

/// Their descriptors come from the few that neither logs nor clients may have.
const CONNECTIONS_MAX: usize = 48;
/// The request line and the headers together, in bytes.
const HEAD_SIZE_MAX: usize = 8 << 10;
/// For the TLS handshake, the request and its response together.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A bound address. Nothing is served before [`Endpoint::serve`].
pub struct Endpoint(TcpListener);

/// The encryption and authentication of an [`Endpoint`]. The default has neither.
#[derive(Debug, Default)]
pub struct Access {
    /// `None`: connections are not encrypted.
    pub tls: Option<Arc<tls::Server>>,
    /// The credentials that a scrape needs. Probes need none.
    pub readers: Allowed,
}

struct Connection {
    task: AbortHandle,
    has_request: Arc<AtomicBool>,
}

impl Endpoint {
    pub async fn bind(address: SocketAddr) -> io::Result<Endpoint> {
        TcpListener::bind(address).await.map(Endpoint)
    }

    pub fn address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Serves scrapes until it is dropped. There is no node behind it, so it is always ready.
    pub async fn serve(self, metrics: Arc<Metrics>, access: Access) {
        let routes = monitoring::routes(metrics, access.readers, || Ok(()));
        self.serve_routes(routes, access.tls).await;
    }

    /// Serves `routes` until it is dropped. They authenticate their requests themselves.
    pub(crate) async fn serve_routes(self, routes: Router, tls: Option<Arc<tls::Server>>) {
        let (mut tasks, mut open) = (JoinSet::new(), VecDeque::new());
        loop {
            let socket = self.accept().await;
            while tasks.try_join_next().is_some() {}
            make_room(&mut open);
            let has_request = Arc::new(AtomicBool::new(false));
            let exchange = exchange(socket, tls.clone(), routes.clone(), has_request.clone());
            // A client that goes away or stays silent is not worth a log line.
            let task = tasks.spawn(timeout(EXCHANGE_TIMEOUT, exchange));
            open.push_back(Connection { task, has_request });
            // The connection reads its request before a crowd behind it can push it out.
            tokio::task::yield_now().await;
        }
    }

    async fn accept(&self) -> TcpStream {
        loop {
            match self.0.accept().await {
                Ok((socket, _)) => return socket,
                Err(err) => {
                    tracing::warn!(target: LOG, %err, "cannot accept a connection for metrics");
                    // Most likely no descriptor is free; the next attempt would fail as fast.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }
}

/// Closes a connection if there is no room for another. `open` has the oldest first.
fn make_room(open: &mut VecDeque<Connection>) {
    open.retain(|it| !it.task.is_finished());
    if CONNECTIONS_MAX <= open.len() {
        let silent = open.iter().position(|it| !it.has_request.load(Relaxed));
        if let Some(closed) = open.remove(silent.unwrap_or(0)) {
            closed.task.abort();
        }
    }
}

async fn exchange(
    socket: TcpStream,
    tls: Option<Arc<tls::Server>>,
    routes: Router,
    has_request: Arc<AtomicBool>,
) -> io::Result<()> {
    let stream = match tls {
        None => Stream::Plain(socket),
        Some(tls) => Stream::accept(socket, &tls).await?,
    };
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |request| {
        has_request.store(true, Relaxed);
        routes.call(request)
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_header_size(HEAD_SIZE_MAX)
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
    use bytes::Bytes;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn only_a_get_of_a_probe_needs_no_credentials() {
        let readers = Allowed::new(None, Some("t0ken"));
        let address = start(monitoring::routes(Arc::default(), readers, || Err("late"))).await;
        let token = "Authorization: Bearer t0ken\r\n";
        for (target, header, status, text) in [
            ("GET /metrics", token, 200, "process_threads "),
            ("GET /metrics?a=b", token, 200, "process_threads "),
            ("GET /", token, 404, "at /metrics\n"),
            ("POST /metrics", token, 405, "only GET"),
            ("HEAD /metrics", token, 405, ""),
            ("POST /", token, 405, "only GET"),
            ("GET /health/live", "", 200, "live\n"),
            ("GET /health/ready", "", 503, "late\n"),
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
        let response = response(address, &"X".repeat(HEAD_SIZE_MAX)).await;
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
        for _ in 0..CONNECTIONS_MAX {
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
        tokio::spawn(endpoint.serve_routes(routes, None));
        address
    }

    async fn send(address: SocketAddr, request: &str) -> TcpStream {
        let mut socket = TcpStream::connect(address).await.expect("a connection");
        socket.write_all(request.as_bytes()).await.expect("sent");
        socket.shutdown().await.expect("half closed");
        socket
    }

    async fn response(address: SocketAddr, request: &str) -> String {
        let (mut socket, mut response) = (send(address, request).await, String::new());
        socket.read_to_string(&mut response).await.expect("text");
        response
    }
}

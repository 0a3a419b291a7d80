//! The metrics port: `/metrics` for Prometheus, and `/health/live` and `/health/ready` for probes, which need no credentials.
//!
//! Each connection carries one GET without a body. A new connection never waits for older ones: when there are too many, the
//! oldest that has sent no request is closed.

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

use replication::stream::Stream;
use security::{http::Allowed, tls};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::timeout,
};

use super::Metrics;

/// Their descriptors come from the few that neither logs nor clients may have.
const CONNECTIONS_MAX: usize = 48;
/// Each scrape holds its whole response in memory. Further scrapes wait.
const SCRAPES_MAX: usize = 8;
const REQUEST_MAX: usize = 8 << 10;
/// For a request and its response together.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

const OK: &str = "200 OK";
const UNAUTHORIZED: &str = "401 Unauthorized";

/// The address, bound; nothing is served before [`Endpoint::serve`].
pub struct Endpoint(TcpListener);

/// Who may read, and how.
#[derive(Debug, Default)]
pub struct Access {
    /// `None`: the answer is not encrypted.
    pub tls: Option<Arc<tls::Server>>,
    pub readers: Allowed,
}

/// Says whether the node serves. The error is one line that says why not.
pub(crate) type Readiness = Box<dyn Fn() -> Result<(), &'static str> + Send + Sync>;

/// What all connections share.
struct Routes {
    metrics: Arc<Metrics>,
    access: Access,
    readiness: Readiness,
    scrapes: Arc<Semaphore>,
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
        self.serve_with(metrics, access, Box::new(|| Ok(()))).await;
    }

    /// Serves scrapes and probes until it is dropped.
    pub(crate) async fn serve_with(
        self,
        metrics: Arc<Metrics>,
        access: Access,
        readiness: Readiness,
    ) {
        let routes = Arc::new(Routes {
            metrics,
            access,
            readiness,
            scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
        });
        let (mut tasks, mut open) = (JoinSet::new(), VecDeque::new());
        loop {
            let socket = self.accept().await;
            while tasks.try_join_next().is_some() {}
            make_room(&mut open);
            let has_request = Arc::new(AtomicBool::new(false));
            let exchange = Arc::clone(&routes).exchange(socket, Arc::clone(&has_request));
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
                    tracing::warn!(%err, "cannot accept a connection for metrics");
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

impl Routes {
    async fn exchange(
        self: Arc<Self>,
        socket: TcpStream,
        has_request: Arc<AtomicBool>,
    ) -> io::Result<()> {
        let mut stream = match &self.access.tls {
            None => Stream::Plain(socket),
            Some(tls) => Stream::accept(socket, tls).await?,
        };
        let mut request = Vec::with_capacity(1024);
        while !request.windows(4).any(|window| window == b"\r\n\r\n") {
            if request.len() >= REQUEST_MAX || stream.read_buf(&mut request).await? == 0 {
                return Ok(());
            }
        }
        has_request.store(true, Relaxed);

        let mut words = request.split(|byte| b" \r".contains(byte));
        let (method, target) = (words.next(), words.next().unwrap_or_default());
        let path = target.split(|&byte| byte == b'?').next();
        let (status, body) = match (method.unwrap_or_default(), path.unwrap_or_default()) {
            (b"GET", b"/health/live") => (OK, "live"),
            (b"GET", b"/health/ready") => match (self.readiness)() {
                Ok(()) => (OK, "ready"),
                Err(why) => ("503 Service Unavailable", why),
            },
            _ if !self.access.readers.admits(&request) => {
                (UNAUTHORIZED, "a password or a token is needed")
            }
            (b"GET", b"/metrics") => return self.scrape(stream).await,
            (b"GET", _) => ("404 Not Found", "metrics are at /metrics"),
            _ => ("405 Method Not Allowed", "only GET is served"),
        };
        respond(stream, status, &format!("{body}\n")).await
    }

    async fn scrape(&self, stream: Stream) -> io::Result<()> {
        let place = Arc::clone(&self.scrapes).acquire_owned().await;
        let metrics = Arc::clone(&self.metrics);
        // With ten thousand partitions this takes milliseconds that no other task should wait for. The thread keeps the place,
        // because it goes on when the connection is closed.
        let (page, _place) = tokio::task::spawn_blocking(move || (metrics.render(), place)).await?;
        respond(stream, OK, &page).await
    }
}

async fn respond(mut stream: Stream, status: &str, body: &str) -> io::Result<()> {
    let challenge = match status {
        UNAUTHORIZED => "WWW-Authenticate: Basic realm=\"metrics\"\r\n",
        _ => "",
    };
    let head = format!(
        "HTTP/1.1 {status}\r\n{challenge}Content-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    stream.send(head.as_bytes()).await?;
    stream.send(body.as_bytes()).await?;
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn a_get_of_metrics_is_answered_and_nothing_else_is() {
        check(
            "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n",
            "HTTP/1.1 200 OK",
            "process_threads ",
        )
        .await;
        check(
            "GET /metrics?a=b HTTP/1.0\r\n\r\n",
            "HTTP/1.1 200 OK",
            "process_threads ",
        )
        .await;
        check(
            "GET / HTTP/1.1\r\n\r\n",
            "HTTP/1.1 404 Not Found",
            "at /metrics",
        )
        .await;
        check(
            "POST /metrics HTTP/1.1\r\n\r\n",
            "HTTP/1.1 405 Method Not Allowed",
            "only GET",
        )
        .await;
        check(&"x".repeat(REQUEST_MAX), "", "").await;
    }

    async fn check(request: &str, status: &str, body: &str) {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let endpoint = Endpoint::bind(any).await.expect("a free port");
        let address = endpoint.address().expect("a bound address");
        let server = tokio::spawn(endpoint.serve(Arc::new(Metrics::default()), Access::default()));
        let mut socket = TcpStream::connect(address).await.expect("a connection");
        socket
            .write_all(request.as_bytes())
            .await
            .expect("a request sent");
        let mut answer = String::new();
        // Closing on what was not read resets the connection; nothing was promised to that client.
        let _ = socket.read_to_string(&mut answer).await;
        assert!(answer.starts_with(status), "{answer}");
        assert!(answer.contains(body), "{answer}");
        server.abort();
    }
}

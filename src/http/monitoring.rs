//! The routes for monitoring: `/metrics` for Prometheus, and the probes, which need no credentials.

use std::{net::IpAddr, sync::Arc, time::Instant};

use axum::{
    Extension, Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::get,
};
use bytes::Bytes;
use console::node::HttpVisitor;
use futures_util::stream;
use host::metrics::Metrics;
use network::task;
use security::http::AllowedCredentials;
use tokio::sync::Semaphore;

use super::{LocalAddress, with_permit};

const LIVE: &str = "/health/live";

/// A probe that can fail, its path, and its response if it passes.
const PROBES: [(HealthProbe, &str, &str); 3] = [
    (HealthProbe::Ready, "/health/ready", "ready\n"),
    (HealthProbe::Rollout, "/health/rollout", "the rollout may go on\n"),
    (HealthProbe::Restart, "/health/restart", "the node may be restarted\n"),
];

/// Each scrape holds its whole response in memory. Further scrapes wait.
const SCRAPES_MAX: usize = 8;

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

#[derive(Debug, Clone, Copy)]
pub(crate) enum HealthProbe {
    /// Clients can use the node.
    Ready,
    /// The node is back after a restart.
    Rollout,
    /// The cluster can do without the node.
    Restart,
}

/// The clients that may read the metrics. The default admits all.
#[derive(Debug, Default)]
pub(crate) struct MetricsReaders {
    pub(crate) credentials: AllowedCredentials,
    /// The addresses of this machine at which other machines are admitted. `None` stands for all, as an unspecified address does.
    pub(crate) open_at: Option<Vec<IpAddr>>,
}

/// The error of `check` is one line that says why the probe fails.
pub(crate) fn routes<F: Future<Output = Result<(), String>> + Send>(
    metrics: Arc<Metrics>,
    readers: MetricsReaders,
    check: impl Fn(HealthProbe) -> F + Clone + Send + Sync + 'static,
) -> Router {
    let mut router = Router::new();
    for (probe, path, passed) in PROBES {
        let check = check.clone();
        let respond = move || async move {
            let unavailable = |why| (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
            check(probe).await.map(|()| passed).map_err(unavailable)
        };
        router = router.route(path, get(respond));
    }
    router
        .route("/metrics", get(scrape))
        .route(LIVE, get("live\n"))
        .fallback((StatusCode::NOT_FOUND, "metrics are at /metrics\n"))
        .layer(from_fn_with_state(Arc::new(readers), authenticate))
        .with_state((metrics, Arc::new(Semaphore::new(SCRAPES_MAX))))
}

impl MetricsReaders {
    fn admits_peer(&self, peer: IpAddr, local: IpAddr) -> bool {
        let is_open = |it: &IpAddr| it.is_unspecified() || it.to_canonical() == local;
        peer.is_loopback()
            || peer == local
            || self.open_at.as_ref().is_none_or(|it| it.iter().any(is_open))
    }
}

/// Passes on only GET requests, and without credentials only those for a probe.
async fn authenticate(
    readers: State<Arc<MetricsReaders>>,
    Extension(visitor): Extension<HttpVisitor>,
    Extension(LocalAddress(local)): Extension<LocalAddress>,
    request: Request,
    next: Next,
) -> Response {
    let is_get = request.method() == Method::GET;
    let path = request.uri().path();
    let is_probe = is_get && (path == LIVE || PROBES.iter().any(|(_, it, _)| path == *it));
    let credentials = request.headers().get(header::AUTHORIZATION);
    let credentials = credentials.map_or(&[][..], HeaderValue::as_bytes);
    let head = [b"Authorization:", credentials].concat();
    let mut response = if !is_probe && !readers.admits_peer(visitor.address.ip(), local) {
        let text = "the metrics are closed to other machines, as the Kafka listeners are. To open them, set sordini.metrics.listener, \
                    sordini.metrics.bearer.token or sordini.metrics.basic.auth\n";
        (StatusCode::FORBIDDEN, text).into_response()
    } else if !is_probe && !readers.credentials.admits(&head) {
        let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"metrics\"")];
        let text = "a password or a token is needed\n";
        (StatusCode::UNAUTHORIZED, challenge, text).into_response()
    } else if !is_get {
        let allow = [(header::ALLOW, "GET")];
        let text = "only GET is served\n";
        (StatusCode::METHOD_NOT_ALLOWED, allow, text).into_response()
    } else {
        next.run(request).await
    };
    response.headers_mut().insert(header::CONTENT_TYPE, TEXT);
    response
}

async fn scrape(
    State((metrics, permits)): State<(Arc<Metrics>, Arc<Semaphore>)>,
) -> Result<Response, StatusCode> {
    let failed = StatusCode::INTERNAL_SERVER_ERROR;
    let permit = permits.acquire_owned().await.or(Err(failed))?;
    // With ten thousand partitions this takes milliseconds that no other task should wait for. The thread keeps the permit,
    // because it goes on when the connection is closed.
    let rendered = task::spawn_blocking(move || (metrics.render_parts(Instant::now()), permit));
    let (mut parts, permit) = rendered.await.or(Err(failed))?;
    let size: usize = parts.iter().map(String::len).sum();
    let last = with_permit(parts.pop().unwrap_or_default(), permit);
    let parts = parts.into_iter().map(Bytes::from).chain([last]);
    let body = Body::from_stream(stream::iter(parts.map(Ok::<_, !>)));
    Ok(([(header::CONTENT_LENGTH, size)], body).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_machine_reads_only_at_an_open_address() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        for (open_at, peer, is_admitted) in [
            (&[][..], "127.0.0.1", true),
            (&[], "192.0.2.1", true),
            (&[], "192.0.2.2", false),
            (&["127.0.0.1", "198.51.100.1"], "192.0.2.2", false),
            (&["192.0.2.1"], "192.0.2.2", true),
            (&["::"], "192.0.2.2", true),
        ] {
            let open_at = Some(open_at.iter().copied().map(ip).collect());
            let readers = MetricsReaders { open_at, ..MetricsReaders::default() };
            assert_eq!(readers.admits_peer(ip(peer), ip("192.0.2.1")), is_admitted, "{readers:?}");
        }
    }

    #[tokio::test]
    async fn a_scrape_holds_its_permit_until_its_body_is_dropped() {
        let permits = Arc::new(Semaphore::new(1));
        let body = scrape(State((Arc::default(), Arc::clone(&permits)))).await;
        assert_eq!(permits.available_permits(), 0);
        drop(body);
        assert_eq!(permits.available_permits(), 1);
    }

    #[tokio::test]
    async fn a_scrape_in_several_parts_has_all_series_and_its_length() {
        let metrics = Arc::new(Metrics::default());
        for index in 0..2000 {
            metrics.count(&format!("topic-{index}"), |counts| counts.appended(1, 1));
        }
        assert!(1 < metrics.render_parts(Instant::now()).len());
        let response = scrape(State((metrics, Arc::new(Semaphore::new(1))))).await;
        let (head, body) = response.unwrap().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        assert_eq!(head.headers[header::CONTENT_LENGTH], body.len().to_string());
        let text = str::from_utf8(&body).unwrap();
        assert_eq!(text.matches("_bytesin_total{topic=").count(), 2000);
    }
}

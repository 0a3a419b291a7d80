//! The sender of HTTP requests with large bodies, which time out only if the upload makes no progress.
//!
//! `object_store`'s client does not show how much of a body it has sent, so these requests have a client of their own.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::bucket::{
    store::progress::{ProgressClock, buffer_time, timed_out},
    upload::PART_SIZE,
};

/// The unit in which progress is seen. A request with a smaller body is not large.
pub(super) const PIECE_SIZE: usize = 128 << 10;

/// The options that `object_store`'s client has too.
#[derive(Debug)]
pub(super) struct SenderOptions {
    pub(super) allows_http: bool,
    pub(super) needs_no_certificates: bool,
    pub(super) allows_invalid_certificates: bool,
    pub(super) attempt_timeout: Duration,
}

#[derive(Debug)]
pub(super) struct LargeBodySender {
    options: SenderOptions,
    /// The client is built for the first request, because it loads the system's certificates.
    client: OnceLock<reqwest::Client>,
    /// The latest start time among the full-sized parts that were uploaded successfully.
    last_arrived_start: Mutex<Instant>,
}

/// How much of a body the connection has taken, and when it took the last piece.
#[derive(Clone, Copy)]
struct UploadProgress {
    size: u64,
    at: Instant,
}

impl LargeBodySender {
    pub(super) fn new(options: SenderOptions) -> LargeBodySender {
        LargeBodySender {
            options,
            client: OnceLock::new(),
            last_arrived_start: Mutex::new(Instant::now()),
        }
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = self.client().map_err(failed)?;
        let timeout = self.options.attempt_timeout;
        let (head, mut body) = request.into_parts();
        let size = body.content_length() as u64;
        let mut pieces: Vec<Bytes> = Vec::new();
        while let Some(frame) = body.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            pieces.extend(data.chunks(PIECE_SIZE).map(|it| data.slice_ref(it)));
        }
        let start = Instant::now();
        let call = ProgressClock::current();
        let taken = Arc::new(Mutex::new(UploadProgress { size: 0, at: start }));
        let pieces = stream::iter(pieces).map({
            let taken = Arc::clone(&taken);
            let call = call.clone();
            move |piece| {
                let mut taken = taken.lock();
                taken.size += piece.len() as u64;
                taken.at = Instant::now();
                call.allow(buffer_time(taken.size, timeout));
                Ok::<_, !>(piece)
            }
        });
        let request = client.request(head.method, head.uri.to_string());
        let request = request.headers(head.headers).body(reqwest::Body::wrap_stream(pieces));
        let response = tokio::select! {
            biased;
            response = request.send() => response,
            () = self.until_stalled(&taken) => {
                let cause = io::Error::new(io::ErrorKind::TimedOut, timed_out(timeout));
                return Err(HttpError::new(HttpErrorKind::Timeout, cause));
            }
        };
        call.note();
        let response = response.map_err(failed)?;
        if size >= PART_SIZE && response.status().is_success() {
            let mut last_arrived_start = self.last_arrived_start.lock();
            *last_arrived_start = start.max(*last_arrived_start);
        }
        let mut converted = HttpResponse::new(Bytes::new().into());
        *converted.status_mut() = response.status();
        *converted.headers_mut() = response.headers().clone();
        *converted.body_mut() =
            HttpResponseBody::new(reqwest::Body::from(response).map_err(failed));
        Ok(converted)
    }

    async fn until_stalled(&self, taken: &Mutex<UploadProgress>) {
        let timeout = self.options.attempt_timeout;
        loop {
            let UploadProgress { size, at } = *taken.lock();
            let mut deadline = at + timeout;
            // If a later part has arrived since, a slow link is not the cause of the delay, and the buffers get no extra time.
            if *self.last_arrived_start.lock() <= at {
                deadline += buffer_time(size, timeout);
            }
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline.min(Instant::now() + timeout / 4)).await;
        }
    }

    fn client(&self) -> reqwest::Result<&reqwest::Client> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("sordini/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .https_only(!self.options.allows_http)
            .danger_accept_invalid_certs(self.options.allows_invalid_certificates)
            .connect_timeout(Duration::from_secs(5))
            .pool_idle_timeout(super::IDLE_TIMEOUT)
            .pool_max_idle_per_host(super::IDLE_CONNECTIONS_MAX);
        if self.options.needs_no_certificates {
            builder = builder.tls_certs_only([]);
        }
        let client = builder.build()?;
        Ok(self.client.get_or_init(|| client))
    }
}

/// Converts an error, without its URL, which may hold a secret. `object_store` retries an interrupted request if it is idempotent, as
/// every upload is.
fn failed(err: reqwest::Error) -> HttpError {
    let kind = if err.is_builder() { HttpErrorKind::Unknown } else { HttpErrorKind::Interrupted };
    HttpError::new(kind, err.without_url())
}

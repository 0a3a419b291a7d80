//! `object_store`'s HTTP client, with what it lacks: a limit on the responses that it reads into memory whole, the progress of
//! transfers, and the checksums that a store reports.

use std::{cell::Cell, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody,
        HttpService, ReqwestConnector,
    },
};
use reqwest::{
    Method,
    header::{CACHE_CONTROL, HeaderMap, HeaderValue},
};

use super::{
    element,
    sender::{LargeBodySender, PIECE_SIZE},
};
use crate::bucket::{checksum::Checksum, store::progress::ProgressClock};

/// The limit for a response that is read whole. Azure's pages of 5,000 names are the largest, at about 4 MiB.
const SUCCESS_BYTES_MAX: usize = 16 << 20;

const ERROR_BYTES_MAX: usize = 16 << 10;

tokio::task_local! {
    /// The checksum of the last response. `object_store` returns nothing of the response to an uploaded part.
    static REPORTED: Cell<Option<Checksum>>;
}

#[derive(Debug)]
pub(super) struct LimitedConnector(pub(super) Arc<LargeBodySender>);

/// The request extension that makes a caching proxy pass the request on.
#[derive(Clone)]
pub(super) struct BypassCache;

#[derive(Debug)]
struct LimitedClient {
    client: HttpClient,
    sender: Arc<LargeBodySender>,
}

/// Runs a request that writes, and returns the checksum that the store has computed.
pub(super) async fn reported_checksum<T>(
    request: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<Option<Checksum>> {
    let reported = async { request.await.map(|_| REPORTED.with(Cell::get)) };
    REPORTED.scope(Cell::new(None), reported).await
}

impl HttpConnector for LimitedConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        let sender = Arc::clone(&self.0);
        Ok(HttpClient::new(LimitedClient { client, sender }))
    }
}

impl HttpService for LimitedClient {
    // This is the signature that `async_trait` makes of an `async fn`.
    fn call<'a, 'b>(
        &'a self,
        mut request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move {
            let is_range = request.headers().contains_key("range");
            let query = request.uri().query().unwrap_or_default();
            let is_completion = request.method() == Method::POST && query.contains("uploadId=");
            if request.extensions().get::<BypassCache>().is_some() {
                // No store needs this header in the signature.
                request.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
            }
            let response = if request.method() == Method::PUT
                && request.body().content_length() > PIECE_SIZE
            {
                self.sender.send(request).await?
            } else {
                self.client.execute(request).await?
            };
            let is_success = response.status().is_success();
            report(computed_checksum(response.headers()));
            let mut room = match response.status().as_u16() {
                // A range needs no limit, because it is streamed and its reader knows its size.
                206 if is_range => usize::MAX,
                200..300 => SUCCESS_BYTES_MAX,
                _ => ERROR_BYTES_MAX,
            };
            let progress = ProgressClock::current();
            let (head, body) = response.into_parts();
            let mut body = HttpResponseBody::new(body.map_frame(move |frame| {
                // The bytes of an error, and those beyond the limit, count as no progress, so that they do not keep a call alive.
                if is_success && room > 0 {
                    progress.note();
                }
                frame.map_data(|data| cut(data, &mut room))
            }));
            if is_completion && is_success {
                body = completion(&String::from_utf8_lossy(&body.bytes().await?)).into();
            }
            Ok(HttpResponse::from_parts(head, body))
        })
    }
}

fn report(checksum: Option<Checksum>) {
    // Outside of `reported_checksum`, no caller needs the checksum.
    let _ = REPORTED.try_with(|reported| reported.set(checksum));
}

/// Returns the checksum that GCS or Azure has computed of a request's body. S3's header is no proof: the request has it too, and a server
/// may just repeat it.
fn computed_checksum(headers: &HeaderMap) -> Option<Checksum> {
    if let Some(crc) = headers.get("x-ms-content-crc64") {
        return Some(Checksum::Crc64(u64::from_le_bytes(decoded(crc.to_str().ok()?)?)));
    }
    let lists = headers.get_all("x-goog-hash").iter();
    let mut hashes = lists.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(','));
    let crc = hashes.find_map(|hash| hash.trim().strip_prefix("crc32c="))?;
    Some(Checksum::Crc32c(u32::from_be_bytes(decoded(crc)?)))
}

/// Reports the checksum in the response that completes an upload, and returns the body for `object_store`.
///
/// S3 may send an error with the status 200. `object_store` finds it by two words, so these are escaped in the key of a success.
fn completion(body: &str) -> String {
    let crc = element(body, "ChecksumCRC64NVME").and_then(decoded);
    report(crc.map(|crc| Checksum::Crc64(u64::from_be_bytes(crc))));
    if body.contains("<Error") {
        body.to_owned()
    } else {
        body.replace("SlowDown", "Slow&#68;own").replace("InternalError", "Internal&#69;rror")
    }
}

fn decoded<const N: usize>(base64: &str) -> Option<[u8; N]> {
    STANDARD.decode(base64).ok()?.try_into().ok()
}

/// Returns the part of `data` that fits into `room`, and subtracts its size from `room`.
fn cut(mut data: Bytes, room: &mut usize) -> Bytes {
    data.truncate(*room);
    *room -= data.len();
    // An empty result is made anew, because an empty slice would still pin its buffer.
    if data.is_empty() { Bytes::new() } else { data }
}

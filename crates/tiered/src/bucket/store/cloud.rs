//! S3, GCS and Azure as stores, through `object_store`.
//!
//! The errors of `object_store` hold URLs and whole response bodies, and either may hold a secret. Only their innermost cause is shown,
//! shortened and without the secrets that we know.

mod http;
mod sender;

use std::{error::Error as _, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    StreamExt, TryFutureExt, TryStreamExt, future,
    stream::{self, BoxStream},
};
use object_store::{
    Attribute, Attributes, BackoffConfig, ClientOptions, GetOptions, MultipartUpload, ObjectStore,
    ObjectStoreExt, PutPayload, RetryConfig,
    aws::AmazonS3Builder,
    azure::MicrosoftAzureBuilder,
    gcp::GoogleCloudStorageBuilder,
    list::{PaginatedListOptions, PaginatedListStore},
    path::{Error as PathError, Path},
};

use self::sender::LargeBodySender;
use super::{ObjectBody, PartWriter, StoreBackend, StoreFault, StoreFuture, check_size};
use crate::bucket::{
    BucketSettings,
    checksum::{Checksum, ObjectDigest},
    credentials::{StoreAccess, full_key},
    settings::{self as key, StoreKind},
    upload::PART_SIZE,
};

/// The most characters of a server's reason that are shown.
const REASON_MAX: usize = 300;

/// The longest word of a reason that is shown. A longer one is probably a token that we do not know.
const WORD_MAX: usize = 60;

/// The beginning of `object_store`'s message for an error response.
const STATUS: &str = "Server returned non-2xx status code: ";

const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 16;

/// The range of one request of a verification. `object_store` resumes a broken download only within the call's timeout.
const READ_BACK_SIZE: u64 = 8 * PART_SIZE;

pub(super) struct CloudStore {
    store: Box<dyn CloudClient>,
    attributes: Attributes,
    explainer: Arc<ErrorExplainer>,
}

trait CloudClient: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> CloudClient for T {}

struct CloudParts {
    upload: Box<dyn MultipartUpload>,
    explainer: Arc<ErrorExplainer>,
}

/// A translator of `object_store`'s errors into failures that name a setting.
struct ErrorExplainer {
    kind: StoreKind,
    bucket_setting: &'static str,
    endpoint_setting: &'static str,
    credentials_source: String,
    secrets: Vec<String>,
}

impl CloudStore {
    pub(super) fn open(settings: &BucketSettings) -> Result<CloudStore, String> {
        let access = StoreAccess::new(settings, &|name| std::env::var(name).ok())?;
        let store = build(settings, &access);
        let explainer = ErrorExplainer::new(settings, access);
        let store = store.map_err(|err| {
            let why = explainer.cause(&err);
            let source = &explainer.credentials_source;
            format!("the bucket cannot be used: {} (check {source})", shortened(&why))
        })?;
        let class = settings.text(key::S3_STORAGE_CLASS);
        let class = class.filter(|_| settings.kind == StoreKind::S3);
        let class = class.map(|class| (Attribute::StorageClass, class.to_owned()));
        Ok(CloudStore {
            store,
            attributes: class.into_iter().collect(),
            explainer: Arc::new(explainer),
        })
    }

    fn request<'a, T, F>(&'a self, key: &str, send: impl FnOnce(Path) -> F) -> StoreFuture<'a, T>
    where
        T: Send + 'a,
        F: Future<Output = object_store::Result<T>> + Send + 'a,
    {
        let sent = future::ready(Path::parse(key).map(send).map_err(Into::into));
        Box::pin(sent.try_flatten().map_err(self.explainer.explain()))
    }

    /// Works like [`Self::request`], for an object that may be missing.
    ///
    /// A 404 without a body comes from a gateway that has lost its route, but also from some stores. A listing tells which it is.
    async fn request_existing<T, F>(
        &self,
        key: &str,
        send: impl FnOnce(Path) -> F,
    ) -> Result<T, StoreFault>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let path = Path::parse(key).map_err(|err| self.explainer.failure(&err.into()))?;
        let err = match send(path).await {
            Ok(done) => return Ok(done),
            Err(err) if is_bare_404(&err) => err,
            Err(err) => return Err(self.explainer.failure(&err)),
        };
        // The listing's prefix lacks the key's last character, because `object_store` omits an Azure blob whose name is the whole prefix.
        let (end, _) = key.char_indices().next_back().unwrap_or_default();
        let mut objects = self.list_all(&key[..end]);
        while let Some((listed, _)) = objects.try_next().await? {
            if listed == key {
                return Err(self.explainer.failure(&err));
            }
        }
        Err(StoreFault::Missing)
    }

    async fn download(&self, key: &str, options: GetOptions) -> Result<ObjectBody, StoreFault> {
        let get = |path| async move { self.store.get_opts(&path, options).await };
        let result = self.request_existing(key, get).await?;
        let object_size = result.meta.size;
        let body = result.into_stream().map_err(self.explainer.explain()).boxed();
        Ok(ObjectBody { object_size, body })
    }
}

fn uncached() -> GetOptions {
    let mut options = GetOptions::new();
    options.extensions.insert(http::BypassCache);
    options
}

fn build(
    settings: &BucketSettings,
    access: &StoreAccess,
) -> object_store::Result<Box<dyn CloudClient>> {
    let has = |option| access.options.contains_key(option);
    let mut urls = ["endpoint", "base_url"].into_iter();
    let is_plain = urls.any(|it| has(it) && access.options[it].starts_with("http://"));
    let mut identity_keys = ["role_arn", "tenant_id", "application_credentials"].into_iter();
    let options = sender::SenderOptions {
        // Plain HTTP is used only where the operator has written it.
        allows_http: is_plain,
        // `object_store` fails on a machine without certificates, even if it will need none.
        needs_no_certificates: is_plain && !identity_keys.any(has),
        allows_invalid_certificates: has("allow_invalid_certificates"),
        attempt_timeout: settings.attempt_timeout(),
    };
    let client = ClientOptions::new()
        .with_allow_http(options.allows_http)
        .with_no_system_certificates(options.needs_no_certificates)
        // The read timeout begins again with each piece of a response.
        .with_timeout_disabled()
        .with_read_timeout(options.attempt_timeout)
        .with_pool_idle_timeout(IDLE_TIMEOUT)
        .with_pool_max_idle_per_host(IDLE_CONNECTIONS_MAX);
    let connector = http::LimitedConnector(Arc::new(LargeBodySender::new(options)));
    // Callers try again themselves, so there are few retries here, and an unreachable bucket is reported within seconds.
    let retry = RetryConfig {
        backoff: BackoffConfig::default(),
        max_retries: 3,
        retry_timeout: settings.call_timeout(),
    };
    macro_rules! configured {
        ($builder:expr) => {{
            let builder = $builder.with_client_options(client).with_retry(retry);
            let mut builder = builder.with_http_connector(connector);
            for (option, value) in &access.options {
                builder = builder.with_config(option.parse()?, value);
            }
            Box::new(builder.build()?)
        }};
    }
    // Objects are deleted one by one, because not every look-alike of S3 or GCS has the request that deletes many.
    Ok(match settings.kind {
        StoreKind::Gcs => {
            configured!(GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true))
        }
        StoreKind::Azure => configured!(MicrosoftAzureBuilder::new()),
        _ => configured!(AmazonS3Builder::new().with_disable_bulk_delete(true)),
    })
}

impl StoreBackend for CloudStore {
    fn setting(&self) -> &'static str {
        self.explainer.endpoint_setting
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, ObjectBody> {
        Box::pin(self.download(key, GetOptions::new().with_range(range)))
    }

    fn size<'a>(&'a self, key: &'a str) -> StoreFuture<'a, u64> {
        let head = self.download(key, uncached().with_head(true));
        Box::pin(head.map_ok(|it| it.object_size))
    }

    fn digest<'a>(&'a self, key: &'a str, size: u64) -> StoreFuture<'a, ObjectDigest> {
        Box::pin(async move {
            let mut digest = ObjectDigest::new();
            for index in 0..size.div_ceil(READ_BACK_SIZE).max(1) {
                let range = index * READ_BACK_SIZE..size.min((index + 1) * READ_BACK_SIZE);
                // Only a large object is read by ranges: an empty one has no range, and a response without a range is cut at 16 MiB.
                let options = uncached().with_range((size > PART_SIZE).then_some(range));
                let mut download = self.download(key, options).await?;
                check_size(download.object_size, size)?;
                while digest.size() <= size
                    && let Some(piece) = download.body.try_next().await?
                {
                    digest.update(&piece);
                }
            }
            Ok(digest)
        })
    }

    fn put<'a>(&'a self, key: &'a str, pieces: Vec<Bytes>) -> StoreFuture<'a, ()> {
        self.request(key, |path| async move {
            let payload = PutPayload::from_iter(pieces);
            let options = self.attributes.clone();
            self.store.put_opts(&path, payload, options.into()).await?;
            Ok(())
        })
    }

    fn multipart<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn PartWriter>> {
        self.request(key, |path| async move {
            let options = self.attributes.clone().into();
            let upload = self.store.put_multipart_opts(&path, options).await?;
            let explainer = Arc::clone(&self.explainer);
            Ok(Box::new(CloudParts { upload, explainer }) as _)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        let delete = move |path| async move { self.store.delete(&path).await };
        Box::pin(self.request_existing(key, delete))
    }

    fn list(&self, directory: &str) -> BoxStream<'static, Result<String, StoreFault>> {
        let objects = match Path::parse(directory) {
            Ok(path) => self.store.list(Some(&path)),
            Err(err) => stream::iter([Err(err.into())]).boxed(),
        };
        let prefix = format!("{directory}/");
        let names = objects.map_ok(move |object| {
            let name = object.location.as_ref().strip_prefix(&prefix);
            name.unwrap_or_default().to_owned()
        });
        names.map_err(self.explainer.explain()).boxed()
    }

    fn list_all<'a>(&'a self, prefix: &'a str) -> BoxStream<'a, Result<(String, u64), StoreFault>> {
        let first = Some(PaginatedListOptions::default());
        let pages = stream::try_unfold(first, move |options| async move {
            let Some(options) = options else {
                return Ok(None);
            };
            let prefix = Some(prefix).filter(|it| !it.is_empty());
            let page = self.store.list_paginated(prefix, options).await;
            let page = page.map_err(self.explainer.explain())?;
            let token = page.page_token.filter(|it| !it.is_empty());
            let next = token.map(|token| PaginatedListOptions {
                page_token: Some(token),
                ..Default::default()
            });
            let objects = page.result.objects.into_iter();
            let objects = objects.map(|it| Ok((it.location.into(), it.size)));
            Ok(Some((stream::iter(objects), next)))
        });
        pages.try_flatten().boxed()
    }
}

impl PartWriter for CloudParts {
    fn put(&mut self, part: Bytes) -> StoreFuture<'static, Option<Checksum>> {
        let sent = http::reported_checksum(self.upload.put_part(part.into()));
        Box::pin(sent.map_err(self.explainer.explain()))
    }

    fn complete(&mut self) -> StoreFuture<'_, Option<Checksum>> {
        let sent = http::reported_checksum(self.upload.complete());
        Box::pin(sent.map_err(self.explainer.explain()))
    }

    fn abort(&mut self) -> StoreFuture<'_, ()> {
        Box::pin(self.upload.abort().map_err(self.explainer.explain()))
    }
}

impl ErrorExplainer {
    fn new(settings: &BucketSettings, access: StoreAccess) -> ErrorExplainer {
        let (bucket_setting, endpoint_setting) = match settings.kind {
            StoreKind::Gcs => (key::GCS_BUCKET, key::GCS_ENDPOINT),
            StoreKind::Azure if settings.text(key::AZURE_CONNECTION).is_some() => {
                (key::AZURE_CONTAINER, key::AZURE_CONNECTION)
            }
            StoreKind::Azure if settings.text(key::AZURE_ENDPOINT).is_none() => {
                (key::AZURE_CONTAINER, key::AZURE_ACCOUNT)
            }
            StoreKind::Azure => (key::AZURE_CONTAINER, key::AZURE_ENDPOINT),
            _ => (key::S3_BUCKET, key::S3_ENDPOINT),
        };
        let mut secrets = access.secrets;
        if settings.flag(key::KEY_PREFIX_MASK) == Some(true) {
            secrets.extend(settings.text(key::KEY_PREFIX).map(str::to_owned));
        }
        // The longest secret is hidden first, because one may be a part of another.
        secrets.sort_by_key(|secret| usize::MAX - secret.len());
        ErrorExplainer {
            kind: settings.kind,
            bucket_setting,
            endpoint_setting,
            credentials_source: access.source,
            secrets,
        }
    }

    fn explain(self: &Arc<Self>) -> impl Fn(object_store::Error) -> StoreFault + Send + use<> {
        let this = Arc::clone(self);
        move |err| this.failure(&err)
    }

    fn failure(&self, err: &object_store::Error) -> StoreFault {
        if let object_store::Error::InvalidPath { source } = err {
            return self.foreign_key(source);
        }
        let cause = innermost(err);
        let response = cause.strip_prefix(STATUS).unwrap_or_default();
        let (status, body) = response.split_once(": ").unwrap_or((response, ""));
        let code = element(body, "Code").unwrap_or_default();
        let is_not_found = matches!(err, object_store::Error::NotFound { .. });
        let has_no_bucket = ["NoSuchBucket", "ContainerNotFound"].contains(&code)
            || cause.contains("container does not exist");
        // Only these codes prove that the object is missing, because any web server can send a page for 404.
        let has_no_object = ["NoSuchKey", "BlobNotFound"].contains(&code);
        if is_not_found && has_no_object && !has_no_bucket {
            return StoreFault::Missing;
        }
        if status.starts_with("416") {
            return StoreFault::Damaged("it is shorter than its manifest says".into());
        }
        let is_s3 = self.kind == StoreKind::S3;
        let hint = if has_no_bucket || code == "InvalidBucketName" {
            full_key(self.bucket_setting)
        } else if is_s3 && ["InvalidStorageClass", "InvalidObjectState"].contains(&code) {
            full_key(key::S3_STORAGE_CLASS)
        } else if is_s3 && self.cause(err).contains("region") {
            full_key(key::S3_REGION)
        } else if is_s3 && code != "BadDigest" && is_about_checksums(status, body) {
            full_key(key::S3_LEGACY_CHECKSUM)
        } else if status.starts_with("401") || status.starts_with("403") || code.contains("Token") {
            self.credentials_source.clone()
        } else if code.is_empty() {
            full_key(self.endpoint_setting)
        } else {
            format!("the server of {}", full_key(self.bucket_setting))
        };
        StoreFault::Other(format!("{} (check {hint})", shortened(&self.cause(err))))
    }

    /// Returns the failure for a key that is not a valid path. It cannot be skipped, because `object_store` refuses its whole listing page.
    fn foreign_key(&self, err: &PathError) -> StoreFault {
        let key = match err {
            PathError::EmptySegment { path } | PathError::BadSegment { path, .. } => path.clone(),
            err => err.to_string(),
        };
        let key: String = self.hidden(key).chars().take(REASON_MAX).collect();
        StoreFault::Other(format!(
            "the key {key:?} is not sordini's, and a key with `//` or a control character ends a listing. Rename that object, or add \
             --topic, which lists only the keys of one topic"
        ))
    }

    /// Returns the innermost cause. Of an XML body it keeps only the code and the message, because other elements may repeat the request's
    /// headers.
    fn cause(&self, err: &object_store::Error) -> String {
        let cause = innermost(err);
        let cause = cause.trim_prefix(STATUS);
        let cause = match (cause.split_once(": "), element(cause, "Code")) {
            (Some((status, body)), Some(code)) => {
                let message = element(body, "Message").and_then(|it| it.lines().next());
                format!("{status}, {code}: {}", message.unwrap_or_default())
            }
            _ => cause.to_owned(),
        };
        self.hidden(cause)
    }

    fn hidden(&self, text: String) -> String {
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        secrets.fold(text, |text, secret| text.replace(secret, "[hidden]"))
    }
}

/// Whether the error is a 404 without a body. Azure's response to a deletion is one.
fn is_bare_404(err: &object_store::Error) -> bool {
    let cause = innermost(err);
    let response = cause.strip_prefix(STATUS).unwrap_or_default();
    let body = response.split_once(": ").map_or("", |(_, body)| body);
    matches!(err, object_store::Error::NotFound { .. }) && body.trim().is_empty()
}

fn innermost(err: &object_store::Error) -> String {
    let causes = std::iter::successors(err.source(), |&cause| cause.source());
    causes.last().unwrap_or(err).to_string()
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

fn is_about_checksums(status: &str, body: &str) -> bool {
    let message = element(body, "Message").unwrap_or_default().to_lowercase();
    let is_refusal = status.starts_with("400") || status.starts_with("501");
    is_refusal && (message.contains("checksum") || message.contains("sha256"))
}

/// Returns the text as one short line, without the signatures of URLs and without words that look like tokens.
fn shortened(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let words = words.filter(|word| !word.is_empty()).take(REASON_MAX);
    let words = words
        .map(|word| if word.len() > WORD_MAX || word.contains("sig=") { "[hidden]" } else { word });
    let line = words.collect::<Vec<_>>().join(" ");
    let line: String = line.chars().take(REASON_MAX).collect();
    line.trim_end_matches(['.', ':']).to_owned()
}

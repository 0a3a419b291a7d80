//! The settings of a bucket (pure).
//!
//! Keys and class names are those of Aiven's plug-in, without the broker's prefix `rsm.config.`. A key that only tunes the
//! plug-in is accepted and has no effect. A key that promises protection or a route that we cannot give is refused.

use std::{collections::BTreeMap, fmt, ops::RangeInclusive, time::Duration};

const CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const BACKEND_PACKAGE: &str = "io.aiven.kafka.tieredstorage.storage.";
const AWS_PROVIDER_PACKAGE: &str = "software.amazon.awssdk.auth.credentials.";

const BACKEND: &str = "storage.backend.class";
pub(super) const KEY_PREFIX: &str = "key.prefix";
pub(super) const KEY_PREFIX_MASK: &str = "key.prefix.mask";
const CHUNK_SIZE: &str = "chunk.size";
const UPLOAD_RATE: &str = "upload.rate.limit.bytes.per.second";
const CACHE_CLASS: &str = "fetch.chunk.cache.class";
const CACHE_SIZE: &str = "fetch.chunk.cache.size";
const CACHE_RETENTION: &str = "fetch.chunk.cache.retention.ms";
const READ_AHEAD: &str = "fetch.chunk.cache.prefetch.max.size";
pub(super) const MACHINE_CREDENTIALS: &str = "storage.machine.credentials.enabled";
pub(super) const ROOT: &str = "storage.root";
pub(super) const S3_BUCKET: &str = "storage.s3.bucket.name";
pub(super) const S3_REGION: &str = "storage.s3.region";
pub(super) const S3_ENDPOINT: &str = "storage.s3.endpoint.url";
pub(super) const S3_PATH_STYLE: &str = "storage.s3.path.style.access.enabled";
pub(super) const S3_STORAGE_CLASS: &str = "storage.s3.storage.class";
pub(super) const S3_LEGACY_CHECKSUM: &str = "storage.s3.legacy.md5.plugin.enabled";
const CALL_TIMEOUT: &str = "storage.s3.api.call.timeout";
const ATTEMPT_TIMEOUT: &str = "storage.s3.api.call.attempt.timeout";
pub(super) const AWS_KEY_ID: &str = "storage.aws.access.key.id";
pub(super) const AWS_SECRET: &str = "storage.aws.secret.access.key";
pub(super) const AWS_TOKEN: &str = "storage.aws.session.token";
pub(super) const AWS_PROVIDER: &str = "storage.aws.credentials.provider.class";
pub(super) const AWS_CERTIFICATE_CHECK: &str = "storage.aws.certificate.check.enabled";
pub(super) const GCS_BUCKET: &str = "storage.gcs.bucket.name";
pub(super) const GCS_ENDPOINT: &str = "storage.gcs.endpoint.url";
pub(super) const GCS_JSON: &str = "storage.gcs.credentials.json";
pub(super) const GCS_PATH: &str = "storage.gcs.credentials.path";
pub(super) const GCS_DEFAULT: &str = "storage.gcs.credentials.default";
pub(super) const AZURE_CONTAINER: &str = "storage.azure.container.name";
pub(super) const AZURE_ACCOUNT: &str = "storage.azure.account.name";
pub(super) const AZURE_ENDPOINT: &str = "storage.azure.endpoint.url";
pub(super) const AZURE_KEY: &str = "storage.azure.account.key";
pub(super) const AZURE_SAS: &str = "storage.azure.sas.token";
pub(super) const AZURE_CONNECTION: &str = "storage.azure.connection.string";

const INT_MAX: i64 = i32::MAX as i64;
const MIB: i64 = 1 << 20;

/// The keys that have an effect.
const KEYS: [(&str, ValueSyntax); 35] = [
    (BACKEND, ValueSyntax::Text),
    (KEY_PREFIX, ValueSyntax::Prefix),
    (KEY_PREFIX_MASK, ValueSyntax::Flag),
    (CHUNK_SIZE, ValueSyntax::Number(1..=INT_MAX / 2)),
    (UPLOAD_RATE, ValueSyntax::Number(MIB..=1_000_000_000)),
    (CACHE_SIZE, ValueSyntax::Number(-1..=i64::MAX)),
    (CACHE_RETENTION, ValueSyntax::Number(-1..=i64::MAX)),
    (READ_AHEAD, ValueSyntax::Number(0..=INT_MAX)),
    (MACHINE_CREDENTIALS, ValueSyntax::Flag),
    (ROOT, ValueSyntax::Text),
    (S3_BUCKET, ValueSyntax::Name),
    (S3_REGION, ValueSyntax::Name),
    (S3_ENDPOINT, ValueSyntax::Url),
    (S3_PATH_STYLE, ValueSyntax::Flag),
    (S3_STORAGE_CLASS, ValueSyntax::Name),
    (S3_LEGACY_CHECKSUM, ValueSyntax::Flag),
    (CALL_TIMEOUT, ValueSyntax::Number(1..=i64::MAX)),
    (ATTEMPT_TIMEOUT, ValueSyntax::Number(1..=i64::MAX)),
    (AWS_KEY_ID, ValueSyntax::Secret),
    (AWS_SECRET, ValueSyntax::Secret),
    (AWS_TOKEN, ValueSyntax::Secret),
    (AWS_PROVIDER, ValueSyntax::Text),
    (AWS_CERTIFICATE_CHECK, ValueSyntax::Flag),
    (GCS_BUCKET, ValueSyntax::Name),
    (GCS_ENDPOINT, ValueSyntax::Url),
    (GCS_JSON, ValueSyntax::Secret),
    (GCS_PATH, ValueSyntax::Text),
    (GCS_DEFAULT, ValueSyntax::Flag),
    (AZURE_CONTAINER, ValueSyntax::Name),
    (AZURE_ACCOUNT, ValueSyntax::Name),
    (AZURE_ENDPOINT, ValueSyntax::Url),
    (AZURE_KEY, ValueSyntax::Secret),
    (AZURE_SAS, ValueSyntax::Secret),
    (AZURE_CONNECTION, ValueSyntax::Secret),
    // The cache's class decides whether `CACHE_SIZE` is a size in memory or on disk.
    (CACHE_CLASS, ValueSyntax::Text),
];

/// Each store with its class in the plug-in, and the key that names its bucket.
const STORES: [(StoreKind, &str, &str); 4] = [
    (StoreKind::Directory, "filesystem.FileSystemStorage", ROOT),
    (StoreKind::S3, "s3.S3Storage", S3_BUCKET),
    (StoreKind::Gcs, "gcs.GcsStorage", GCS_BUCKET),
    (StoreKind::Azure, "azure.AzureBlobStorage", AZURE_CONTAINER),
];

/// The validated settings of a bucket. `Debug` hides the secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketSettings {
    pub(super) kind: StoreKind,
    /// The non-empty values of the keys that have an effect. Each is valid for its key's type.
    values: BTreeMap<&'static str, String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidBucketSetting {
    /// The key, without the broker's prefix. It is empty if the class is refused.
    pub key: String,
    /// The reason, which never holds a secret.
    pub why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreKind {
    Directory,
    S3,
    Gcs,
    Azure,
}

/// The credentials providers of the AWS SDK that we have an equivalent of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AwsProvider {
    Chain,
    Variables,
    WebIdentity,
    Container,
    Instance,
}

#[derive(PartialEq)]
enum ValueSyntax {
    Text,
    Secret,
    /// A name that becomes part of a URL or a header.
    Name,
    Prefix,
    Url,
    Flag,
    Number(RangeInclusive<i64>),
}

impl BucketSettings {
    /// Validates the settings. `class` is `remote.log.storage.manager.class.name`. Without it and without `storage.backend.class`, the key
    /// that names a bucket or a directory selects the store. An empty value counts as not set.
    ///
    /// # Errors
    /// It returns every setting that is refused. An unknown class is reported alone, because the keys then belong to that class.
    pub fn parse(
        class: Option<&str>,
        keys: &BTreeMap<String, String>,
    ) -> Result<BucketSettings, Vec<InvalidBucketSetting>> {
        if let Some(class) = class.map(str::trim).filter(|it| !["", CLASS].contains(it)) {
            let why = format!(
                "{class} is not built in, and plug-ins cannot be loaded. The built-in tiered storage reads only the objects of {CLASS}"
            );
            return Err(vec![invalid("", why)]);
        }
        let mut errors = Vec::new();
        let mut values = BTreeMap::new();
        let keys = keys.iter().map(|(key, value)| (key, value.trim()));
        for (key, value) in keys.filter(|(_, value)| !value.is_empty()) {
            match KEYS.iter().find(|(known, _)| known == key) {
                Some((key, of)) => {
                    errors.extend(of.check(value).err().map(|why| invalid(key, why)));
                    values.insert(*key, value.to_owned());
                }
                None => errors.extend(refusal(key, value).map(|why| invalid(key, why))),
            }
        }
        match select(&values) {
            Ok(kind) => {
                let settings = BucketSettings { kind, values };
                errors.extend(settings.conflict());
                if errors.is_empty() {
                    return Ok(settings);
                }
            }
            Err(error) => errors.push(error),
        }
        Err(errors)
    }

    /// Whether the value must not be shown. That holds for every key that we do not know.
    pub fn is_secret(key: &str) -> bool {
        let known = KEYS.iter().find(|(known, _)| *known == key);
        known.is_none_or(|(_, of)| *of == ValueSyntax::Secret)
    }

    /// Whether the key has an effect. Many others are accepted and ignored.
    pub fn has_effect(key: &str) -> bool {
        KEYS.iter().any(|(known, _)| *known == key)
    }

    /// Returns the bucket's path, or `None` if it is not a directory.
    pub fn directory(&self) -> Option<&str> {
        let root = self.values.get(ROOT).map(String::as_str);
        root.filter(|_| self.kind == StoreKind::Directory)
    }

    /// Returns the bound of the cache: 128 MiB by default, less in a process with less than 1 GiB, and at least 8 MiB.
    ///
    /// The plug-in's "no bound" and the size of its cache on disk are no amounts of memory, so they give the default.
    pub fn cache_bytes(&self) -> u64 {
        let on_disk = self.text(CACHE_CLASS);
        let on_disk = on_disk.is_some_and(|class| class.ends_with(".DiskChunkCache"));
        let size = self.number(CACHE_SIZE).filter(|_| !on_disk);
        size.unwrap_or(protocol::memory::scaled(128 << 20) as u64).max(8 << 20)
    }

    /// Returns how long the cache keeps an entry that is not read, or `None` if it keeps it until the room is needed.
    pub(crate) fn cache_retention(&self) -> Option<Duration> {
        match self.text(CACHE_RETENTION) {
            Some(_) => self.number(CACHE_RETENTION).map(Duration::from_millis),
            None => Some(Duration::from_secs(60)),
        }
    }

    /// Returns the most bytes that the cache downloads ahead of one reader.
    pub(crate) fn read_ahead_bytes(&self) -> u64 {
        self.number(READ_AHEAD).unwrap_or(32 << 20)
    }

    /// Returns the unit in which the plug-in reads the objects that we write.
    pub(crate) fn chunk_bytes(&self) -> u64 {
        self.number(CHUNK_SIZE).unwrap_or(4 << 20)
    }

    /// Returns the limit for all uploads together.
    pub(crate) fn upload_bytes_per_second(&self) -> Option<u64> {
        self.number(UPLOAD_RATE)
    }

    /// Returns how long a request with all its retries may go without progress, which is at most a day.
    pub(crate) fn call_timeout(&self) -> Duration {
        let default = self.number(ATTEMPT_TIMEOUT).unwrap_or(0).max(60_000);
        Duration::from_millis(self.number(CALL_TIMEOUT).unwrap_or(default).min(86_400_000))
    }

    /// Returns how long one attempt of a request may go without progress.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        let timeout = Duration::from_millis(self.number(ATTEMPT_TIMEOUT).unwrap_or(30_000));
        timeout.min(self.call_timeout())
    }

    /// Returns why the storage class forbids uploads, if it does. [`Self::parse`] accepts such a class, so that the broker starts and
    /// serves its local logs.
    pub(super) fn refused_class(&self) -> Option<String> {
        let class = self.text(S3_STORAGE_CLASS).filter(|_| self.kind == StoreKind::S3)?;
        let is_archive = ["GLACIER", "DEEP_ARCHIVE"].contains(&&*class.to_ascii_uppercase());
        is_archive.then(|| {
            format!(
                "objects of the storage class {class} cannot be read without a restore (set rsm.config.{S3_STORAGE_CLASS} to a class such as STANDARD_IA or GLACIER_IR)"
            )
        })
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub(super) fn flag(&self, key: &str) -> Option<bool> {
        self.text(key).map(|it| it.eq_ignore_ascii_case("true"))
    }

    /// Returns the key's number, or `None` if the key is not set or is -1.
    fn number(&self, key: &str) -> Option<u64> {
        self.text(key)?.parse().ok()
    }

    /// Returns the configured provider, or `None` for a class that we have no equivalent of.
    pub(super) fn aws_provider(&self) -> Option<AwsProvider> {
        let Some(class) = self.text(AWS_PROVIDER) else {
            return Some(AwsProvider::Chain);
        };
        Some(match class.strip_prefix(AWS_PROVIDER_PACKAGE)? {
            "DefaultCredentialsProvider" => AwsProvider::Chain,
            "EnvironmentVariableCredentialsProvider" => AwsProvider::Variables,
            "WebIdentityTokenFileCredentialsProvider" => AwsProvider::WebIdentity,
            "ContainerCredentialsProvider" => AwsProvider::Container,
            "InstanceProfileCredentialsProvider" => AwsProvider::Instance,
            _ => return None,
        })
    }

    /// Returns a setting of the selected store that conflicts with its other settings, if any.
    fn conflict(&self) -> Option<InvalidBucketSetting> {
        let has = |key| self.text(key).is_some();
        let needs = |key, other| {
            (has(key) && !has(other)).then(|| invalid(key, format!("needs {other} too")))
        };
        let excludes = |key, others: &[&'static str]| {
            let other = others.iter().find(|other| has(key) && has(other))?;
            Some(invalid(key, format!("cannot be set together with {other}")))
        };
        match self.kind {
            StoreKind::Directory => None,
            StoreKind::S3 => needs(AWS_KEY_ID, AWS_SECRET)
                .or_else(|| needs(AWS_SECRET, AWS_KEY_ID))
                .or_else(|| needs(AWS_TOKEN, AWS_KEY_ID))
                .or_else(|| excludes(AWS_PROVIDER, &[AWS_KEY_ID]))
                .or_else(|| self.refused_provider()),
            StoreKind::Gcs => excludes(GCS_JSON, &[GCS_PATH]),
            StoreKind::Azure => {
                excludes(AZURE_CONNECTION, &[AZURE_ACCOUNT, AZURE_KEY, AZURE_SAS, AZURE_ENDPOINT])
                    .or_else(|| excludes(AZURE_KEY, &[AZURE_SAS]))
            }
        }
    }

    fn refused_provider(&self) -> Option<InvalidBucketSetting> {
        let class = self.text(AWS_PROVIDER)?;
        let why = match self.aws_provider() {
            None => format!(
                "{class} is not built in. Credentials come from the settings, the AWS_ variables or web identity"
            ),
            Some(AwsProvider::Container | AwsProvider::Instance)
                if self.flag(MACHINE_CREDENTIALS) != Some(true) =>
            {
                format!(
                    "{class} uses the machine's metadata address, which needs {MACHINE_CREDENTIALS}=true"
                )
            }
            Some(_) => return None,
        };
        Some(invalid(AWS_PROVIDER, why))
    }
}

impl fmt::Debug for BucketSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.values.iter().map(|(key, value)| {
            let is_masked = *key == KEY_PREFIX && self.flag(KEY_PREFIX_MASK) == Some(true);
            if is_masked || BucketSettings::is_secret(key) {
                (key, "[hidden]")
            } else {
                (key, value.as_str())
            }
        });
        f.debug_map().entries(shown).finish()
    }
}

impl ValueSyntax {
    /// Checks a value. The error does not repeat it, because a value such as a URL may hold a password.
    fn check(&self, value: &str) -> Result<(), String> {
        let (is_valid, expected) = match self {
            ValueSyntax::Text | ValueSyntax::Secret => return Ok(()),
            ValueSyntax::Name => {
                (is_name(value), "a name of letters, digits, '.', '-' and '_'".into())
            }
            ValueSyntax::Prefix => (
                is_object_name(&format!("{value}x")),
                "a path without a leading '/', '//', '.', '..' and control characters".into(),
            ),
            ValueSyntax::Url => (
                is_endpoint(value),
                "a URL such as https://host:port, without a user or a query".into(),
            ),
            ValueSyntax::Flag => {
                (["true", "false"].contains(&&*value.to_ascii_lowercase()), "true or false".into())
            }
            ValueSyntax::Number(range) => (
                value.parse().is_ok_and(|number| range.contains(&number)),
                format!("a number from {} to {}", range.start(), range.end()),
            ),
        };
        if is_valid { Ok(()) } else { Err(format!("must be {expected}")) }
    }
}

pub(super) fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    text.chars().all(is_allowed)
}

/// Whether every store takes the name as it is. In a directory, such a name cannot lead outside.
pub(super) fn is_object_name(name: &str) -> bool {
    !name.contains(char::is_control) && name.split('/').all(|it| !["", ".", ".."].contains(&it))
}

pub(super) fn is_endpoint(url: &str) -> bool {
    let Some(("http" | "https", rest)) = url.split_once("://") else {
        return false;
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = match authority.rsplit_once(':') {
        Some(parts) if !authority.ends_with(']') => parts,
        _ => (authority, "0"),
    };
    let last_label = host.trim_end_matches('.').rsplit('.').next();
    let last_label = last_label.unwrap_or_default();
    let is_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        // A host whose last label is a number is an IPv4 address, or invalid.
        None if last_label.bytes().all(|byte| byte.is_ascii_digit()) => {
            host.parse::<std::net::Ipv4Addr>().is_ok()
        }
        None => is_name(host),
    };
    is_host && port.parse::<u16>().is_ok() && path.split('/').all(is_name)
}

/// Returns why a key that has no effect here must be refused, or `None` if it can be ignored.
fn refusal(key: &str, value: &str) -> Option<&'static str> {
    let is_off = value.eq_ignore_ascii_case("false");
    let is_encryption = |word| ["sse", "kms", "encryption"].contains(&word);
    Some(match key {
        "encryption.enabled" if !is_off => {
            "the plug-in's encryption is not supported: its objects can be neither read nor written"
        }
        "segment.format" if !value.eq_ignore_ascii_case("kafka") => {
            "only the format kafka is supported, Iceberg is not"
        }
        "iceberg.catalog.class" => "Iceberg is not supported",
        "storage.aws.credentials.file" => {
            "a file of credentials is not supported. Credentials come from the settings, the AWS_ variables or web identity"
        }
        _ if key.starts_with("storage.proxy.") => {
            "a SOCKS5 proxy is not supported. The variable HTTPS_PROXY names an HTTP proxy"
        }
        _ if key.starts_with("storage.") && key.split('.').any(is_encryption) && !is_off => {
            "server-side encryption cannot be requested for each object. Make it the bucket's default"
        }
        _ => return None,
    })
}

fn select(values: &BTreeMap<&'static str, String>) -> Result<StoreKind, InvalidBucketSetting> {
    if let Some(class) = values.get(BACKEND) {
        let name = class.strip_prefix(BACKEND_PACKAGE);
        return match STORES.iter().find(|(_, known, _)| Some(*known) == name) {
            Some((kind, _, key)) if values.contains_key(key) => Ok(*kind),
            Some((.., key)) => Err(invalid(key, format!("must be set for {class}"))),
            None => Err(invalid(
                BACKEND,
                format!("{class} is not built in. S3, GCS, Azure and a directory are"),
            )),
        };
    }
    let mut named = STORES.iter().filter(|(.., key)| values.contains_key(key));
    match (named.next(), named.next()) {
        (Some((kind, ..)), None) => Ok(*kind),
        (Some((.., first)), Some((.., second))) => Err(invalid(
            second,
            format!("cannot be set together with {first}, unless {BACKEND} selects one"),
        )),
        (None, _) => Err(invalid(
            S3_BUCKET,
            format!("must be set, or else {GCS_BUCKET}, {AZURE_CONTAINER} or {ROOT}"),
        )),
    }
}

fn invalid(key: &str, why: impl Into<String>) -> InvalidBucketSetting {
    InvalidBucketSetting { key: key.to_owned(), why: why.into() }
}

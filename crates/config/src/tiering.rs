//! A broker's settings for tiered storage.
//!
//! - Apache Kafka hands the keys under two prefixes to its plug-ins. Here `rsm.config.*` are the bucket's settings, and
//!   `rlmm.config.*` those of `__remote_log_metadata`. Both are read from the static configuration only.
//! - A node that is only a controller reads just the switch, to validate topics. It needs no bucket, and any build will do.

pub(super) mod topics;

use std::{collections::BTreeMap, time::Duration};

use tiered::bucket;

use crate::{
    key::Value,
    settings::{Build, Reader, Settings, milliseconds},
    table,
};

const ENABLE: &str = "remote.log.storage.system.enable";
const STORAGE_CLASS: &str = "remote.log.storage.manager.class.name";
const STORAGE_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
const METADATA_CLASS: &str = "remote.log.metadata.manager.class.name";
const METADATA_PREFIX: &str = "remote.log.metadata.manager.impl.prefix";

/// The settings of a broker that has tiered storage.
#[derive(Debug, Clone, PartialEq)]
pub struct TieringConfig {
    pub bucket: bucket::BucketSettings,
    /// How often a leader copies segments and applies remote retention.
    pub task_interval: Duration,
    /// How many partitions may copy at once. This and the next four counts are at least 1.
    pub copier_threads: usize,
    /// How many partitions may delete remote segments at once.
    pub expiration_threads: usize,
    /// How many followers may read remote state at once.
    pub follower_threads: usize,
    /// How many reads of the bucket may run at once.
    pub reader_threads: usize,
    /// How many further reads may wait for their turn.
    pub reader_max_pending_tasks: usize,
    pub copy_quota: RemoteQuota,
    pub fetch_quota: RemoteQuota,
    /// How long a fetch waits for the bucket.
    pub fetch_max_wait: Duration,
    /// How long ListOffsets waits for the bucket, unless the request has a timeout.
    pub list_offsets_timeout: Duration,
    /// An empty follower begins after the last copied offset, not at the leader's local start (KIP-1023).
    pub follower_fetch_last_tiered_offset: bool,
    /// The partition count with which `__remote_log_metadata` is created.
    pub metadata_partitions: i32,
    /// `None` if the key is not set, as for `metadata_min_isr`.
    pub metadata_replication_factor: Option<i16>,
    pub metadata_min_isr: Option<i16>,
    /// How long a metadata record may take to be written and read back.
    pub metadata_timeout: Duration,
}

/// A broker's limit on the bytes that it copies to the bucket, or fetches from it (KIP-956).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteQuota {
    /// At least 1. `None` is no limit.
    pub bytes_per_second: Option<u64>,
    /// The span of one sample, at least a second.
    pub window: Duration,
    /// The number of samples over which the rate is measured, at least 1.
    pub window_count: usize,
}

impl TieringConfig {
    /// `None` if tiered storage is off, if the node is no broker, or if a problem was recorded.
    pub(super) fn read(read: &mut Reader<'_>) -> Option<Self> {
        if !read.boolean(ENABLE) || read.list("process.roles") == ["controller"] {
            return None;
        }
        if read.settings().build == Build::Plain {
            read.refuse(
                ENABLE,
                "this program is built without tiered storage. The Debian package, the tarball and the container image have it, \
                 and so has a build with the cargo feature tiered: make run FEATURES=tiered",
            );
        }
        topics::check_static_defaults(read);
        check_metadata_manager(read);
        let bucket = bucket(read);
        // Apache Kafka's name for this pool before 4.2.
        let follower_pool =
            ["remote.log.manager.follower.thread.pool.size", "remote.log.manager.thread.pool.size"];
        let is_renamed = read.settings().is_set(follower_pool[0]);
        let short = |number: i64| i16::try_from(number).ok();
        let partitions = metadata_number(read, "remote.log.metadata.topic.num.partitions");
        let replicas = metadata_number(read, "remote.log.metadata.topic.replication.factor");
        let min_isr = metadata_number(read, "remote.log.metadata.topic.min.isr");
        let timeout_ms = metadata_number(read, "remote.log.metadata.consume.wait.ms");
        Some(Self {
            task_interval: read.duration("remote.log.manager.task.interval.ms"),
            copier_threads: read.size("remote.log.manager.copier.thread.pool.size"),
            expiration_threads: read.size("remote.log.manager.expiration.thread.pool.size"),
            follower_threads: read.size(follower_pool[usize::from(!is_renamed)]),
            reader_threads: read.size("remote.log.reader.threads"),
            reader_max_pending_tasks: read.size("remote.log.reader.max.pending.tasks"),
            copy_quota: RemoteQuota::read(
                read,
                "remote.log.manager.copy.max.bytes.per.second",
                "remote.log.manager.copy.quota.window.size.seconds",
                "remote.log.manager.copy.quota.window.num",
            ),
            fetch_quota: RemoteQuota::read(
                read,
                "remote.log.manager.fetch.max.bytes.per.second",
                "remote.log.manager.fetch.quota.window.size.seconds",
                "remote.log.manager.fetch.quota.window.num",
            ),
            fetch_max_wait: read.duration("remote.fetch.max.wait.ms"),
            list_offsets_timeout: read.duration("remote.list.offsets.request.timeout.ms"),
            follower_fetch_last_tiered_offset: read
                .boolean("follower.fetch.last.tiered.offset.enable"),
            metadata_partitions: partitions.and_then(|it| it.try_into().ok()).unwrap_or(50),
            metadata_replication_factor: replicas.and_then(short),
            metadata_min_isr: min_isr.and_then(short),
            metadata_timeout: milliseconds(timeout_ms.unwrap_or(120_000)),
            bucket: bucket?,
        })
    }
}

impl RemoteQuota {
    fn read(
        read: &mut Reader<'_>,
        rate: &'static str,
        window: &'static str,
        count: &'static str,
    ) -> Self {
        let rate = read.long(rate);
        Self {
            bytes_per_second: (rate < i64::MAX).then_some(rate.unsigned_abs()),
            window: Duration::from_secs(read.long(window).unsigned_abs()),
            window_count: read.size(count),
        }
    }
}

/// Would Apache Kafka hand this key to one of its two plug-ins?
pub(super) fn has_plugin_prefix(settings: &Settings, name: &str) -> bool {
    let prefixes = [STORAGE_PREFIX, METADATA_PREFIX].map(|key| text(settings, key));
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The bucket's key that `name` stands for: the name without its prefix.
pub(super) fn bucket_key<'a>(settings: &Settings, name: &'a str) -> Option<&'a str> {
    let key = name.strip_prefix(text(settings, STORAGE_PREFIX));
    key.filter(|_| table::broker(name).is_none())
}

/// May the value of this plug-in's key be printed? A key without effect may be a secret's key with a typo.
pub(super) fn is_public(settings: &Settings, name: &str) -> bool {
    let of_metadata = name.strip_prefix(text(settings, METADATA_PREFIX));
    of_metadata.is_some_and(|key| table::find(table::REMOTE_METADATA, key).is_some())
        || bucket_key(settings, name).is_some_and(|key| !bucket::BucketSettings::is_secret(key))
}

/// The name of one of the bucket's secrets, if `before` ends with one.
pub(super) fn secret_at_end<'a>(settings: &Settings, before: &'a str) -> Option<&'a str> {
    let name = &before[before.rfind(text(settings, STORAGE_PREFIX))?..];
    let key = bucket_key(settings, name)?;
    (bucket::BucketSettings::has_effect(key) && bucket::BucketSettings::is_secret(key))
        .then_some(name)
}

fn is_enabled(settings: &Settings) -> bool {
    text(settings, ENABLE).eq_ignore_ascii_case("true")
}

/// The value of a key that has a default. An empty value is refused by another check, and counts as the default here.
fn text<'a>(settings: &'a Settings, name: &str) -> &'a str {
    let set = settings.set_value(name).map(str::trim);
    let set = set.filter(|text| !text.is_empty());
    set.or_else(|| table::broker(name)?.default).unwrap_or_default()
}

fn bucket(read: &mut Reader<'_>) -> Option<bucket::BucketSettings> {
    let settings = read.settings();
    let prefix = read.text(STORAGE_PREFIX);
    let mut keys = BTreeMap::new();
    for (name, setting) in &settings.fixed {
        if let Some(key) = bucket_key(settings, name) {
            keys.insert(key.to_owned(), setting.value.clone());
            if bucket::BucketSettings::has_effect(key) {
                read.mark_used(name);
            }
        }
    }
    let class = read.optional_text(STORAGE_CLASS);
    let parsed = bucket::BucketSettings::parse(class.as_deref(), &keys);
    for invalid in parsed.as_ref().err().into_iter().flatten() {
        match invalid.key.as_str() {
            "" => read.refuse(STORAGE_CLASS, &invalid.why),
            // The message has no value, because even an endpoint may hold a password.
            key => {
                let name = format!("{prefix}{key}");
                read.record(&name, format!("Invalid configuration {name}: {}", invalid.why), None);
            }
        }
    }
    parsed.ok()
}

fn check_metadata_manager(read: &mut Reader<'_>) {
    let built_in = table::broker(METADATA_CLASS).and_then(|key| key.default);
    let built_in = built_in.unwrap_or_default();
    if read.text(METADATA_CLASS) != built_in {
        let why = format!(
            "Java classes cannot be loaded, so the remote segments would be unknown. {built_in} is built in"
        );
        read.refuse(METADATA_CLASS, &why);
    }
    // The topic is always created without a limit, so any other value is reported as one without effect.
    let retention = read.text(METADATA_PREFIX) + "remote.log.metadata.topic.retention.ms";
    if read.settings().set_value(&retention).map(str::trim) == Some("-1") {
        read.mark_used(&retention);
    }
}

/// The value of a key of `table::REMOTE_METADATA`. `None` if it is not set, or invalid.
fn metadata_number(read: &mut Reader<'_>, name: &str) -> Option<i64> {
    let key = table::find(table::REMOTE_METADATA, name)?;
    let name = read.text(METADATA_PREFIX) + name;
    let setting = read.settings().fixed.get(&name)?;
    read.mark_used(&name);
    match key.parse(&setting.value) {
        Ok(Value::Integer(number)) => Some(number),
        Ok(_) => None,
        Err(reason) => {
            read.record(&name, reason.replacen(key.name, &name, 1), Some(key.allowed()));
            None
        }
    }
}

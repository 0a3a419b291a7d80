//! The rules for the settings of tiered topics, and for the broker's defaults of them. The messages are Apache Kafka's.

use std::collections::BTreeMap;

use storage::config::Tiering;

use crate::{
    key::Key,
    resolved_values::ResolvedValues,
    settings::{Reader, Settings},
    table::topic_key,
};

pub(crate) const ENABLE: &Key = topic_key!("remote.storage.enable");
const COPY_DISABLE: &Key = topic_key!("remote.log.copy.disable");
const POLICY: &Key = topic_key!("cleanup.policy");

/// A local retention with this value is the whole retention.
const AS_RETENTION: i64 = -2;
/// A copy lag with this value is the local retention.
const AS_LOCAL_RETENTION: i64 = -1;

type Values = BTreeMap<String, String>;

/// The storage layer's settings of a topic. `None` if it is not tiered.
pub(crate) fn resolve(topic: &ResolvedValues<'_>) -> Option<Tiering> {
    topic.boolean(ENABLE).then(|| {
        let [bytes, ms] = Limits::of(topic, "");
        Tiering {
            local_retention_ms: ms.effective_local(),
            local_retention_bytes: bytes.effective_local(),
            copy_lag_ms: ms.effective_lag(),
            copy_lag_bytes: bytes.effective_lag(),
            copy_disable: topic.boolean(COPY_DISABLE),
        }
    })
}

/// Checks the settings of a topic in Apache Kafka's order. None of the rules holds for a topic that is not tiered.
pub(crate) fn check(settings: &Settings, topic: &ResolvedValues<'_>) -> Result<(), String> {
    if !topic.boolean(ENABLE) {
        return Ok(());
    }
    if !super::is_enabled(settings) {
        return Err("Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.".to_owned());
    }
    if topic.list(POLICY).iter().any(|policy| policy != "delete") {
        return Err("Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.".to_owned());
    }
    let limits = Limits::of(topic, "");
    limits.iter().try_for_each(Limits::check_local)?;
    limits.iter().try_for_each(Limits::check_lag)?;
    if topic.boolean(COPY_DISABLE) {
        limits.iter().try_for_each(Limits::check_without_copies)
    } else {
        Ok(())
    }
}

/// Checks a dynamic change of the broker's defaults. Limits that stay as they are block no other change.
pub(crate) fn check_changed_defaults(old: &Settings, new: &Settings) -> Result<(), String> {
    let ([old_bytes, old_ms], [bytes, ms]) = (Limits::of_broker(old), Limits::of_broker(new));
    let changed = [(ms, old_ms), (bytes, old_bytes)];
    let mut changed = changed.iter().filter(|(new, old)| new != old).map(|(new, _)| new);
    changed.clone().try_for_each(Limits::check_local)?;
    changed.try_for_each(Limits::check_lag)
}

/// Checks the defaults with which a broker starts. Stored dynamic values are not judged here: they would be ignored, and an
/// ignored retention deletes records.
pub(super) fn check_static_defaults(read: &mut Reader<'_>) {
    let settings = read.settings();
    if !settings.cluster.is_empty() || !settings.broker.is_empty() {
        return;
    }
    for limits in Limits::of_broker(settings) {
        if let Err(reason) = limits.check_local() {
            read.record(&limits.key("local.retention"), reason, None);
        }
    }
}

/// The three limits of a topic in one unit, as they are written.
#[derive(PartialEq)]
struct Limits {
    /// `log.` where the keys are the broker's.
    prefix: &'static str,
    unit: &'static str,
    retention: i64,
    local: i64,
    lag: i64,
}

impl Limits {
    /// In bytes, and in milliseconds.
    fn of(topic: &ResolvedValues<'_>, prefix: &'static str) -> [Self; 2] {
        [
            Self {
                prefix,
                unit: "bytes",
                retention: topic.long(topic_key!("retention.bytes")),
                local: topic.long(topic_key!("local.retention.bytes")),
                lag: topic.long(topic_key!("remote.copy.lag.bytes")),
            },
            Self {
                prefix,
                unit: "ms",
                retention: topic.long(topic_key!("retention.ms")),
                local: topic.long(topic_key!("local.retention.ms")),
                lag: topic.long(topic_key!("remote.copy.lag.ms")),
            },
        ]
    }

    fn of_broker(settings: &Settings) -> [Self; 2] {
        Self::of(&ResolvedValues::new(settings, &Values::new()), "log.")
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}.{}", self.prefix, self.unit)
    }

    fn effective_local(&self) -> i64 {
        match self.local {
            AS_RETENTION => self.retention,
            local => local,
        }
    }

    fn effective_lag(&self) -> i64 {
        match self.lag {
            AS_LOCAL_RETENTION => self.effective_local(),
            lag => lag,
        }
    }

    fn check_local(&self) -> Result<(), String> {
        let key = self.key("retention");
        let retention = self.retention;
        let local = self.local;
        let why = if retention < 0 {
            return Ok(());
        } else if local == -1 {
            format!("Value must not be -1 as {key} value is set as {retention}.")
        } else if retention < local {
            format!("Value must not be more than {key} property value: {retention}")
        } else {
            return Ok(());
        };
        Err(format!(
            "Invalid value {local} for configuration {}: {why}",
            self.key("local.retention")
        ))
    }

    fn check_lag(&self) -> Result<(), String> {
        let lag = self.lag;
        let local = self.effective_local();
        if local < 0 || lag <= local {
            return Ok(());
        }
        Err(format!(
            "Invalid value {lag} for configuration {}: Value must not exceed {} (effective value: {local})",
            self.key("remote.copy.lag"),
            self.key("local.retention")
        ))
    }

    fn check_without_copies(&self) -> Result<(), String> {
        if self.effective_local() == self.retention {
            return Ok(());
        }
        Err(format!(
            "When `{}` is set to true, the `{}` and `{}` must be set to the identical value because there will be no \
             more logs copied to the remote storage.",
            COPY_DISABLE.name,
            self.key("local.retention"),
            self.key("retention")
        ))
    }
}

//! The settings that a copy takes from the source's topic (pure).
//!
//! - The effective values are copied, because two clusters' defaults differ. Replication, flushing and tiering are each cluster's own.
//! - No value of the source blocks a topic. One that is invalid here is replaced by a value that keeps records longer, or refuses fewer.

use std::ops::RangeInclusive;

use client::describe_configs_request;
use cluster::{ClusterImage, Configs, ResourceKind};
use config::Config;
use controller::decisions::mirrors::MirrorChange;
use kafka_protocol::messages::{
    DescribeConfigsRequest, describe_configs_response::DescribeConfigsResult,
};
use uuid::Uuid;

/// The versions of DescribeConfigs that a mirror can send.
pub(crate) const VERSIONS: RangeInclusive<i16> = 1..=4;

const TOPICS_PER_REQUEST: usize = 500;

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const COMPACTION_LAG_MIN: &str = "min.compaction.lag.ms";
const COMPACTION_LAG_MAX: &str = "max.compaction.lag.ms";
const SEGMENT_BYTES: &str = "segment.bytes";

/// Apache Kafka before 4.0 allows smaller segments than this release does.
const SEGMENT_BYTES_MIN: i64 = 1 << 20;

/// Apache Kafka before 3.6 has this key in place of [`TIMESTAMP_LIMITS`]. Up to 3.9 it applies wherever those set no limit.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];

const UNLIMITED_MS: &str = "9223372036854775807";

/// This stands for "for ever" where a broker adds the value to the current time. [`UNLIMITED_MS`] would overflow in Apache Kafka.
const CENTURY_MS: &str = "3153600000000";

/// The keys that each copy gets. Each has the value that replaces an invalid one, such as Redpanda's -1 for "no limit".
const SAFE_VALUES: [(&str, &str); 15] = [
    (POLICY, ""),
    ("compression.type", "producer"),
    ("delete.retention.ms", CENTURY_MS),
    ("errors.deadletterqueue.group.enable", "false"),
    (COMPACTION_LAG_MAX, UNLIMITED_MS),
    ("max.message.bytes", "2147483647"),
    ("message.timestamp.type", "CreateTime"),
    ("min.cleanable.dirty.ratio", "0.5"),
    (COMPACTION_LAG_MIN, CENTURY_MS),
    (RETENTION_BYTES, "-1"),
    (RETENTION_MS, "-1"),
    ("segment.ms", "604800000"),
    (SEGMENT_BYTES, "1073741824"),
    (TIMESTAMP_LIMITS[0], UNLIMITED_MS),
    (TIMESTAMP_LIMITS[1], UNLIMITED_MS),
];

const DEFAULT_STRATEGY: &str = "TopicNameStrategy";

/// The settings of schema validation, each with its names and its default.
///
/// Apache Kafka refuses these keys, so a copy gets one only if the source's value is not the default. A source that omits a key has the
/// default.
const VALIDATION: [(&[&str], &str); 8] = [
    (&["confluent.key.schema.validation", "redpanda.key.schema.id.validation"], "false"),
    (&["confluent.value.schema.validation", "redpanda.value.schema.id.validation"], "false"),
    (
        &["confluent.key.subject.name.strategy", "redpanda.key.subject.name.strategy"],
        DEFAULT_STRATEGY,
    ),
    (
        &["confluent.value.subject.name.strategy", "redpanda.value.subject.name.strategy"],
        DEFAULT_STRATEGY,
    ),
    (&["sordini.key.payload.validation"], "false"),
    (&["sordini.value.payload.validation"], "false"),
    (&["sordini.key.schema.contract"], "false"),
    (&["sordini.value.schema.contract"], "false"),
];

/// No sensible value is longer. The limit keeps a source from filling the metadata log.
const VALUE_BYTES_MAX: usize = 100;

/// Builds the requests that read the settings of these topics from the source.
pub(crate) fn requests(topics: &[String]) -> Vec<DescribeConfigsRequest> {
    let mut keys = Vec::from(SAFE_VALUES.map(|(key, _)| key));
    keys.push(TIMESTAMP_DIFFERENCE);
    keys.extend(VALIDATION.iter().flat_map(|(names, _)| names.iter().copied()));
    let request =
        |names: &[String]| describe_configs_request(ResourceKind::Topic.id(), names, Some(&keys));
    topics.chunks(TOPICS_PER_REQUEST).map(request).collect()
}

/// Translates the source's description of a topic into settings that are valid here. A new copy is created with them.
pub(crate) fn translate(described: &DescribeConfigsResult) -> Configs {
    let value_of = |key: &str| {
        let entry = described.configs.iter().find(|it| it.name.as_str() == key)?;
        entry.value.as_deref().map(str::trim)
    };
    let mut settings = Configs::new();
    for (key, _) in SAFE_VALUES {
        settings.extend(value_of(key).map(|value| (key.to_owned(), value.to_owned())));
    }
    if let Some(difference) = value_of(TIMESTAMP_DIFFERENCE) {
        for key in TIMESTAMP_LIMITS {
            if value_of(key).is_none_or(|it| it == UNLIMITED_MS) {
                settings.insert(key.to_owned(), difference.to_owned());
            }
        }
    }
    retain_policies(&mut settings, &["compact", "delete"]);
    raise(&mut settings, SEGMENT_BYTES, SEGMENT_BYTES_MIN);
    // A negative lag means none, and the safe value is for one that is too large.
    raise(&mut settings, COMPACTION_LAG_MIN, 0);
    for (key, safe) in SAFE_VALUES {
        if let Some(value) = settings.get_mut(key).filter(|it| !is_valid(key, it)) {
            safe.clone_into(value);
        }
    }
    if let Some(lag_min) = number(&settings, COMPACTION_LAG_MIN) {
        raise(&mut settings, COMPACTION_LAG_MAX, lag_min);
    }
    for (names, default) in VALIDATION {
        // A strategy may have the name of its Java class.
        let is_default =
            |it: &str| it.rsplit('.').take(1).any(|it| it.eq_ignore_ascii_case(default));
        let chosen = names.iter().find_map(|&key| {
            let value = value_of(key).filter(|it| is_valid(key, it) && !is_default(it))?;
            Some((key.to_owned(), value.to_owned()))
        });
        settings.extend(chosen);
    }
    settings
}

/// Returns the change that gives an existing copy these [translated](translate) settings, or `None` if it has them.
pub(crate) fn change(
    config: &Config,
    image: &ClusterImage,
    topic_id: Uuid,
    theirs: &Configs,
) -> Option<MirrorChange> {
    let ours = image.config(ResourceKind::Topic, &image.topic_by_id(topic_id)?.name);
    let configs = differences(config, ours.map_or(&Configs::new(), |it| &**it), theirs);
    (!configs.is_empty()).then_some(MirrorChange::Configure { topic_id, configs })
}

/// Returns the values that a copy with the overrides `ours` must get. They are adapted so that they agree with its other settings.
fn differences(config: &Config, ours: &Configs, theirs: &Configs) -> Configs {
    let mut wanted = theirs.clone();
    for (names, default) in VALIDATION {
        let value = names.iter().find_map(|it| theirs.get(*it)).map_or(default, String::as_str);
        // All names of one setting must have the same value.
        for name in names.iter().filter(|it| ours.contains_key(**it)) {
            wanted.insert((*name).to_owned(), value.to_owned());
        }
    }
    let mut merged = ours.clone();
    merged.extend(wanted.clone());
    if let Some(tiering) = config.topic_settings(&merged).log.tiering {
        // A tiered topic cannot be compacted, and must keep its records for at least its local retention.
        retain_policies(&mut wanted, &["delete"]);
        for (key, local, copy_lag) in [
            (RETENTION_MS, tiering.local_retention_ms, tiering.copy_lag_ms),
            (RETENTION_BYTES, tiering.local_retention_bytes, tiering.copy_lag_bytes),
        ] {
            if let Some(retention) = number(&wanted, key).filter(|it| 0 <= *it) {
                let longer = if local < 0 { -1 } else { retention.max(local).max(copy_lag) };
                wanted.insert(key.to_owned(), longer.to_string());
            }
        }
    }
    wanted.retain(|key, value| ours.get(key) != Some(&*value));
    wanted
}

fn is_valid(key: &str, value: &str) -> bool {
    value.len() <= VALUE_BYTES_MAX
        && Config::key(ResourceKind::Topic, key).is_some_and(|it| it.parse(value).is_ok())
}

fn number(settings: &Configs, key: &str) -> Option<i64> {
    settings.get(key)?.parse().ok()
}

fn raise(settings: &mut Configs, key: &str, min: i64) {
    if number(settings, key).is_some_and(|it| it < min) {
        settings.insert(key.to_owned(), min.to_string());
    }
}

fn retain_policies(settings: &mut Configs, allowed: &[&str]) {
    if let Some(policy) = settings.get_mut(POLICY) {
        let kept = policy.split(',').map(str::trim).filter(|it| allowed.contains(it));
        *policy = Vec::from_iter(kept).join(",");
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::*;

    fn parse(text: &str) -> Configs {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn translated(text: &str) -> Configs {
        let entries = parse(text).into_iter().map(|(key, value)| {
            DescribeConfigsResourceResult::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
        });
        translate(&DescribeConfigsResult::default().with_configs(entries.collect()))
    }

    #[test]
    fn a_foreign_value_becomes_one_that_keeps_the_records() {
        for (described, expected) in [
            ("min.insync.replicas=3 retention.ms=5", "retention.ms=5"),
            ("segment.bytes=14 retention.ms=-7", "segment.bytes=1048576 retention.ms=-1"),
            ("delete.retention.ms=-1", "delete.retention.ms=3153600000000"),
            ("retention.bytes=18446744073709551615", "retention.bytes=-1"),
            ("cleanup.policy=compact,archive", "cleanup.policy=compact"),
            ("compression.type=none", "compression.type=producer"),
            ("min.compaction.lag.ms=-1", "min.compaction.lag.ms=0"),
            (
                "min.compaction.lag.ms=9 max.compaction.lag.ms=5",
                "min.compaction.lag.ms=9 max.compaction.lag.ms=9",
            ),
        ] {
            assert_eq!(translated(described), parse(expected), "{described}");
        }
    }

    #[test]
    fn no_description_is_refused_here() {
        let config = Config::single_node(&[]).unwrap();
        let keys = requests(&["t".to_owned()]).remove(0).resources.remove(0).configuration_keys;
        for value in ["-1", "0", "", "infinite", "true", "99999999999", &"9".repeat(200)] {
            let pairs = keys.iter().flatten().map(|key| format!("{}={value} ", key.as_str()));
            let settings = translated(&String::from_iter(pairs));
            let checked = config.check_topic_change("t", &settings, &Configs::new());
            assert!(checked.is_ok(), "{value}: {checked:?}");
        }
    }

    #[test]
    fn the_timestamp_difference_of_an_old_source_becomes_both_limits() {
        let [before, after] = TIMESTAMP_LIMITS;
        let old = format!("{TIMESTAMP_DIFFERENCE}=7");
        assert_eq!(translated(&old), parse(&format!("{after}=7 {before}=7")));
        let both = format!("{old} {before}={UNLIMITED_MS} {after}=3");
        assert_eq!(translated(&both), parse(&format!("{after}=3 {before}=7")));
    }

    #[test]
    fn validation_follows_the_source_under_each_name_that_the_copy_uses() {
        let config = Config::single_node(&[]).unwrap();
        let [confluent, redpanda] = [0, 1].map(|at| VALIDATION[1].0[at]);
        let changed =
            |ours: &str, theirs: &str| differences(&config, &parse(ours), &translated(theirs));
        let strategy = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicNameStrategy";
        assert_eq!(changed("", &format!("{confluent}=false {strategy}")), parse(""));
        assert_eq!(
            changed(&format!("{redpanda}=false"), &format!("{confluent}=true")),
            parse(&format!("{confluent}=true {redpanda}=true"))
        );
        assert_eq!(changed(&format!("{redpanda}=true"), ""), parse(&format!("{redpanda}=false")));
    }
}

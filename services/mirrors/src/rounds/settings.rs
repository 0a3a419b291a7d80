//! The settings of a source's topic that its copy gets too (pure).
//!
//! The effective values are copied, because the defaults of two clusters differ. Replication, flushes and tiering are each cluster's own.

use cluster::Configs;

const POLICY: &str = "cleanup.policy";
const SEGMENT_BYTES: &str = "segment.bytes";

/// Apache Kafka before 4.0 allows smaller segments than we do.
const SEGMENT_BYTES_MIN: i64 = 1 << 20;

/// Apache Kafka before 3.6 has this key in the place of [`TIMESTAMP_LIMITS`]. Up to 3.9 it counts where those have no limit.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];

/// The keys that are read from the source.
pub(super) const KEYS: [&str; 16] = [
    POLICY,
    "compression.type",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.ms",
    SEGMENT_BYTES,
    TIMESTAMP_DIFFERENCE,
    TIMESTAMP_LIMITS[0],
    TIMESTAMP_LIMITS[1],
];

/// No valid value is longer.
const VALUE_BYTES_MAX: usize = 100;

/// Translates what the source has described into settings of this release.
pub(super) fn of_copy<'a>(described: impl Iterator<Item = (&'a str, &'a str)>) -> Configs {
    let known =
        described.filter(|(key, value)| KEYS.contains(key) && value.len() <= VALUE_BYTES_MAX);
    let mut settings: Configs =
        known.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    if let Some(difference) = settings.remove(TIMESTAMP_DIFFERENCE) {
        for key in TIMESTAMP_LIMITS {
            if settings.get(key).is_none_or(|it| it.parse() == Ok(i64::MAX)) {
                settings.insert(key.to_owned(), difference.clone());
            }
        }
    }
    raise(&mut settings, SEGMENT_BYTES, SEGMENT_BYTES_MIN);
    // A broker's `log.retention.ms` may be any negative number, and a topic's only -1.
    raise(&mut settings, "retention.ms", -1);
    settings
}

/// A tiered topic cannot be compacted. The controller would refuse that policy, and the copy would go on deleting by its old one.
pub(super) fn without_compaction(mut settings: Configs) -> Configs {
    if let Some(policy) = settings.get_mut(POLICY) {
        let others = policy.split(',').map(str::trim).filter(|it| *it != "compact");
        *policy = Vec::from_iter(others).join(",");
    }
    settings
}

fn raise(settings: &mut Configs, key: &str, min: i64) {
    if let Some(value) = settings.get_mut(key)
        && value.parse().is_ok_and(|it: i64| it < min)
    {
        *value = min.to_string();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(described: &[(&str, &str)]) -> String {
        let settings = of_copy(described.iter().copied());
        Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
    }

    #[test]
    fn a_copy_keeps_its_own_replication_and_gets_only_valid_sizes() {
        let described =
            [("min.insync.replicas", "3"), ("retention.ms", "5"), (SEGMENT_BYTES, "14")];
        assert_eq!(copied(&described), "retention.ms=5 segment.bytes=1048576");
    }

    #[test]
    fn the_timestamp_difference_of_an_old_source_becomes_both_limits() {
        let [before, after] = TIMESTAMP_LIMITS;
        assert_eq!(copied(&[(TIMESTAMP_DIFFERENCE, "7")]), format!("{after}=7 {before}=7"));
        let both = [(TIMESTAMP_DIFFERENCE, "7"), (before, "9223372036854775807"), (after, "3")];
        assert_eq!(copied(&both), format!("{after}=3 {before}=7"));
    }
}

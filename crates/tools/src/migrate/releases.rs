//! The releases of Apache Kafka that a cluster can come from and go back to (pure).

use cluster::METADATA_VERSION;

use super::facts::FeatureLevels;
use crate::{features::level_text, joined};

/// A release of Apache Kafka, which is identified by its highest `metadata.version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{name}")]
pub(super) struct KafkaRelease {
    pub(super) metadata_version: i16,
    name: &'static str,
}

const fn release(name: &'static str, metadata_version: i16) -> KafkaRelease {
    KafkaRelease { metadata_version, name }
}

pub(super) const OLDEST: KafkaRelease = release("3.9", 21);
const V4_0: KafkaRelease = release("4.0", 25);
const V4_1: KafkaRelease = release("4.1", 27);
pub(super) const NEWEST: KafkaRelease = release("4.4", 33);

const ALL: [KafkaRelease; 6] = [OLDEST, V4_0, V4_1, release("4.2", 29), release("4.3", 30), NEWEST];

/// A feature, a level, and the first release that supports the levels up to it.
const FEATURES: [(&str, i16, KafkaRelease); 7] = [
    ("eligible.leader.replicas.version", 1, V4_0),
    ("group.version", 1, V4_0),
    ("kraft.version", 1, OLDEST),
    ("share.version", 1, V4_1),
    ("share.version", 2, NEWEST),
    ("streams.version", 1, V4_1),
    ("transaction.version", 2, V4_0),
];

impl KafkaRelease {
    /// Parses `3.9` or `3.9.1`.
    pub(super) fn named(text: &str) -> Result<KafkaRelease, String> {
        let name = joined(text.split('.').take(2), ".");
        let found = ALL.into_iter().find(|it| it.name == name);
        found.ok_or_else(|| format!("the known releases are {}", joined(ALL, ", ")))
    }

    /// Returns the release whose highest `metadata.version` is `level`.
    pub(super) fn supporting(level: i16) -> Option<KafkaRelease> {
        ALL.into_iter().find(|it| it.metadata_version == level)
    }

    /// Returns the oldest release that runs with these finalized levels.
    pub(super) fn oldest_for(levels: &FeatureLevels) -> Option<KafkaRelease> {
        ALL.into_iter().find(|it| it.lacks(levels).is_empty())
    }

    /// Returns the finalized levels that this release does not support, as `name=level`.
    pub(super) fn lacks(self, levels: &FeatureLevels) -> Vec<String> {
        let is_supported = |name: &str, level: i16| match name {
            METADATA_VERSION => level <= self.metadata_version,
            _ if level == 0 => true,
            _ => FEATURES
                .iter()
                .any(|(known, max, since)| *known == name && level <= *max && *since <= self),
        };
        let lacking = levels.iter().filter(|(name, it)| !is_supported(name, **it));
        lacking.map(|(name, level)| format!("{name}={}", level_text(name, *level))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_ends_at_the_last_metadata_version_of_its_name() {
        for release in ALL {
            let level = crate::features::metadata_version(release.name);
            assert_eq!(level, Some(release.metadata_version), "{release}");
        }
        assert_eq!(KafkaRelease::named("3.9.1"), Ok(OLDEST));
        assert!(KafkaRelease::named("3.8").is_err());
    }

    #[test]
    fn a_feature_can_need_a_newer_release_than_the_metadata_version() {
        let oldest = |name: &str, level| {
            let levels = [(METADATA_VERSION.to_owned(), 21), (name.to_owned(), level)];
            KafkaRelease::oldest_for(&levels.into())
        };
        assert_eq!(oldest("kraft.version", 1), Some(OLDEST));
        assert_eq!(oldest("group.version", 0), Some(OLDEST));
        assert_eq!(oldest("group.version", 1), Some(V4_0));
        assert_eq!(oldest("share.version", 2), Some(NEWEST));
        assert_eq!(oldest("later.version", 1), None);
        let new_cluster = config::features::initial();
        assert_eq!(KafkaRelease::oldest_for(&new_cluster), Some(NEWEST));
    }
}

//! The cluster's features: the levels that this version supports, and those of a new cluster.
//!
//! Clients choose their behaviour by the finalized levels in ApiVersions, so no feature is finalized here that does not work.

use std::collections::BTreeMap;

/// Feature, lowest and highest level that works, and the level of a new cluster.
const FEATURES: &[(&str, i16, i16, i16)] = &[
    ("eligible.leader.replicas.version", 0, 1, 1),
    ("group.version", 0, 1, 1),
    ("metadata.version", 7, 33, 33),
    ("share.version", 0, 2, 2),
    ("streams.version", 0, 1, 1),
    ("transaction.version", 0, 2, 2),
];

/// Features whose level is not in the metadata's feature records. The quorum keeps `kraft.version` in its control records.
const LEFT_ALONE: &[(&str, i16, i16)] = &[("kraft.version", 0, 1)];

/// May clients be told of this feature?
pub fn works(name: &str) -> bool {
    FEATURES.iter().any(|(feature, ..)| *feature == name)
}

/// The finalized levels with which a broker of this version can run.
pub fn tolerated() -> BTreeMap<String, (i16, i16)> {
    let mut ranges = supported();
    let range = |&(name, min, max): &(&str, i16, i16)| (name.to_owned(), (min, max));
    ranges.extend(LEFT_ALONE.iter().map(range));
    ranges
}

/// A message for each finalized level with which this version cannot run. It names the supported range.
pub fn beyond(finalized: &BTreeMap<String, i16>) -> Vec<String> {
    let tolerated = tolerated();
    let beyond = finalized.iter().filter_map(|(name, level)| {
        let (min, max) = tolerated.get(name).copied().unwrap_or((0, 0));
        (!(min..=max).contains(level))
            .then(|| format!("{name} is {level}, and this version of sordini knows {min} to {max}"))
    });
    beyond.collect()
}

/// Name to the range of levels that work.
pub fn supported() -> BTreeMap<String, (i16, i16)> {
    let range = |&(name, min, max, _): &(&str, i16, i16, i16)| (name.to_owned(), (min, max));
    FEATURES.iter().map(range).collect()
}

/// The levels with which a new cluster is formatted.
pub fn initial() -> BTreeMap<String, i16> {
    FEATURES.iter().map(|&(name, _, _, level)| (name.to_owned(), level)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_of_a_later_version_is_told_by_its_feature() {
        let finalized = [("metadata.version", 34), ("share.version", 1), ("later.version", 1)];
        let finalized = finalized.map(|(name, level)| (name.to_owned(), level));
        assert_eq!(
            beyond(&finalized.into()),
            [
                "later.version is 1, and this version of sordini knows 0 to 0",
                "metadata.version is 34, and this version of sordini knows 7 to 33",
            ]
        );
    }
}

//! The keys that limit the cluster's topics. The active controller enforces them.

use std::collections::BTreeMap;

use cluster::settings::{MAX_PARTITIONS, MIN_REPLICATION_FACTOR, TopicLimits};

use crate::{internal_topics, settings::Reader};

pub(super) fn read(read: &mut Reader<'_>) -> TopicLimits {
    let mut internal_topics =
        BTreeMap::from(internal_topics::names(read).map(|name| (name, usize::MAX)));
    // The registry uses one partition. While it is off, clients can create and write its topic like any other.
    internal_topics.insert(read.text("sordini.registry.topic").to_string(), 1);
    TopicLimits {
        max_partitions: read.size(MAX_PARTITIONS),
        min_replication_factor: read.size(MIN_REPLICATION_FACTOR),
        internal_topics,
    }
}

//! The keys that limit the cluster's topics. The active controller enforces them.

use cluster::settings::{MAX_PARTITIONS, MIN_REPLICATION_FACTOR, TopicLimits};

use crate::{Config, internal_topics, settings::Reader};

pub(super) fn read(read: &mut Reader<'_>) -> TopicLimits {
    TopicLimits {
        max_partitions: read.size(MAX_PARTITIONS),
        min_replication_factor: read.size(MIN_REPLICATION_FACTOR),
        internal_topics: internal_topics::names(read).into(),
    }
}

impl Config {
    /// `sordini.max.partitions` and `sordini.min.replication.factor`
    #[doc(hidden)]
    pub fn topic_limits(&self) -> &TopicLimits {
        &self.topic_limits
    }
}

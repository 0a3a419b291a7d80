//! The settings `sordini.balancer.*` and `sordini.leader.racks`.

use cluster::{ClusterImage, ResourceKind};
use regex::{Regex, RegexBuilder};

/// The config that names the racks in which leaders belong. A topic can override the cluster's default.
pub const LEADER_RACKS: &str = "sordini.leader.racks";

/// The work that the balancer does without an operator's request. A mode includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum BalancerMode {
    Off,
    /// The balancer replaces dead brokers, spreads replicas over racks and relieves full disks.
    Heal,
    /// The balancer also evens out the load.
    Continuous,
}

#[derive(Debug, Clone)]
pub struct BalancerSettings {
    pub mode: BalancerMode,
    /// The time for which a broker is fenced before its replicas are replaced, or `None` if they never are.
    pub broker_failure_ms: Option<i64>,
    /// The share of a disk that may be used, from 1 to 100 percent.
    pub disk_max_percent: u64,
    /// The difference between two brokers that is tolerated, from 1 to 100 percent of the average.
    pub tolerance_percent: u64,
    /// The number of copies that a broker sends and receives at once. It is at least 1.
    pub moves_per_broker: usize,
    /// The bytes a second that a broker receives for moves, beyond what producers write to those partitions.
    pub throttled_rate: u64,
    pub exclude_topics: Vec<TopicPattern>,
    /// The leader racks of topics without their own, best first.
    pub leader_racks: Vec<String>,
    /// The `min.insync.replicas` of topics without their own.
    pub min_insync_replicas: usize,
    /// The topics whose leaders load a coordinator or another service.
    pub internal_topics: Vec<String>,
}

/// A regular expression that matches whole names.
#[derive(Debug, Clone)]
pub struct TopicPattern {
    pub(crate) pattern: String,
    whole: Regex,
}

impl TopicPattern {
    /// Compiles a pattern. Returns `None` if it is not a regular expression, or is far too large for the name of a topic.
    pub fn new(pattern: &str) -> Option<Self> {
        const SIZE_MAX: usize = 1 << 20;
        let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(SIZE_MAX).build().ok();
        // The pattern must be valid alone, or `a)|(b` would escape from the anchors.
        compile(pattern)?;
        Some(Self { pattern: pattern.to_owned(), whole: compile(&format!("^(?:{pattern})$"))? })
    }
}

impl BalancerSettings {
    /// Returns the racks in which a topic's leaders belong, best first. The list is empty if any rack will do.
    pub(crate) fn leader_racks_of<'a>(
        &'a self,
        image: &'a ClusterImage,
        topic: &str,
    ) -> Vec<&'a str> {
        match topic_config(image, topic, LEADER_RACKS) {
            Some(own) => items(own).collect(),
            None => self.leader_racks.iter().map(String::as_str).collect(),
        }
    }

    pub(crate) fn pins_leaders(&self, image: &ClusterImage) -> bool {
        let mut topics = image.configs().filter(|(it, _)| it.kind == ResourceKind::Topic);
        !self.leader_racks.is_empty()
            || topics.any(|(_, configs)| configs.contains_key(LEADER_RACKS))
    }

    pub(crate) fn min_insync_replicas_of(&self, image: &ClusterImage, topic: &str) -> usize {
        let own = topic_config(image, topic, "min.insync.replicas");
        own.and_then(|it| it.trim().parse().ok()).unwrap_or(self.min_insync_replicas)
    }

    /// Whether the topic moves only if a broker is removed or dead, or its replication factor changes.
    pub fn excludes(&self, topic: &str) -> bool {
        self.exclude_topics.iter().any(|it| it.whole.is_match(topic))
    }

    pub(crate) fn is_internal(&self, topic: &str) -> bool {
        self.internal_topics.iter().any(|it| it == topic)
    }
}

/// The items of a config that is a list.
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn topic_config<'a>(image: &'a ClusterImage, topic: &str, name: &str) -> Option<&'a str> {
    Some(image.config(ResourceKind::Topic, topic)?.get(name)?)
}

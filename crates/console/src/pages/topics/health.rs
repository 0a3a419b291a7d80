//! The health of partitions, by the cluster's metadata.

use std::collections::BTreeMap;

use cluster::{ClusterImage, PartitionInfo, ResourceKind, Topic};
use config::{Config, TopicSettings};
use maud::Html;

use crate::{
    pages::words::{counted, finding, with_names},
    reports::status::AffectedPartitions,
    ui::{self, Finding, Level},
};

/// The state of a partition, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PartitionHealth {
    Healthy,
    UnderReplicated,
    UnderMinIsr,
    Offline,
}

/// The partitions that are not healthy, each under its worst state.
#[derive(Debug, Default)]
pub(crate) struct HealthSummary {
    pub(crate) partitions: usize,
    pub(crate) troubled: BTreeMap<PartitionHealth, AffectedPartitions>,
    pub(crate) by_node: BTreeMap<i32, NodeShare>,
}

#[derive(Debug, Default)]
pub(crate) struct NodeShare {
    pub(crate) replicas: usize,
    pub(crate) leaders: usize,
    /// The number of the node's partitions in each state that is not healthy.
    pub(crate) troubled: BTreeMap<PartitionHealth, usize>,
}

/// Returns a topic's settings in force. Showing one needs DESCRIBE_CONFIGS.
pub(crate) fn config_of(image: &ClusterImage, config: &Config, topic: &str) -> TopicSettings {
    match image.config(ResourceKind::Topic, topic) {
        Some(overrides) => config.topic_settings(overrides),
        None => config.topic_settings(&BTreeMap::new()),
    }
}

/// Returns the partitions of a topic by index, with their states.
pub(crate) fn states<'a>(
    image: &'a ClusterImage,
    config: &'a Config,
    topic: &'a Topic,
) -> impl Iterator<Item = (i32, &'a PartitionInfo, PartitionHealth)> {
    let min_isr = config.min_isr(image, &topic.name);
    let partitions = topic.partitions.iter();
    partitions.map(move |(index, info)| {
        (*index, &**info, PartitionHealth::of(info, min_isr.of_partition(info)))
    })
}

impl PartitionHealth {
    fn of(partition: &PartitionInfo, min_isr: usize) -> Self {
        let isr = partition.isr.len();
        let replicas = partition.replicas.len();
        if !partition.has_leader() {
            Self::Offline
        } else if isr < replicas && isr < min_isr {
            Self::UnderMinIsr
        } else if isr + partition.adding_replicas.len() < replicas {
            // A replica that a reassignment adds is not missing.
            Self::UnderReplicated
        } else {
            Self::Healthy
        }
    }

    pub(crate) fn level(self) -> Level {
        match self {
            Self::Healthy => Level::Good,
            Self::UnderReplicated => Level::Warning,
            Self::UnderMinIsr | Self::Offline => Level::Critical,
        }
    }

    pub(crate) fn badge(self) -> Html {
        let label = match self {
            Self::Healthy => "in sync",
            Self::UnderReplicated => "under-replicated",
            Self::UnderMinIsr => "under min ISR",
            Self::Offline => "offline",
        };
        ui::badge(self.level(), label)
    }

    /// Says what clients notice if this is the worst state of any partition.
    pub(crate) fn effect(self) -> &'static str {
        match self {
            Self::Healthy => "This alone does not affect clients, which use the other brokers.",
            Self::UnderReplicated => {
                "This alone stops no read or write, but a further failure can."
            }
            Self::UnderMinIsr => {
                "Writes with acks=all, the default of producers, fail in these partitions. Consumers get only the records that were committed before."
            }
            Self::Offline => "Reads and writes fail in the partitions that have no leader.",
        }
    }

    /// Describes partitions in this state, as in `14 partitions refuse acks=all`.
    pub(crate) fn clause(self, count: usize) -> String {
        let (one, many) = match self {
            Self::Healthy => ("partition is healthy", "partitions are healthy"),
            Self::UnderReplicated => {
                ("partition is under-replicated", "partitions are under-replicated")
            }
            Self::UnderMinIsr => ("partition refuses acks=all", "partitions refuse acks=all"),
            Self::Offline => ("partition is offline", "partitions are offline"),
        };
        counted(count, one, many)
    }
}

impl HealthSummary {
    /// Sums up the partitions of `topics`. The caller leaves out the topics that the user may not see.
    pub(crate) fn of<'a>(
        image: &ClusterImage,
        config: &Config,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> Self {
        let mut health = Self::default();
        for topic in topics {
            for (index, partition, state) in states(image, config, topic) {
                health.add(&topic.name, index, partition, state);
            }
        }
        health
    }

    fn add(&mut self, topic: &str, index: i32, partition: &PartitionInfo, state: PartitionHealth) {
        self.partitions += 1;
        if state != PartitionHealth::Healthy {
            let affected = self.troubled.entry(state).or_default();
            affected.add(topic, index, |_| true);
        }
        for id in &partition.replicas {
            let share = self.by_node.entry(*id).or_default();
            share.replicas += 1;
            share.leaders += usize::from(*id == partition.leader);
            if state != PartitionHealth::Healthy {
                *share.troubled.entry(state).or_default() += 1;
            }
        }
    }

    /// Returns a finding for each state that is not healthy, worst first.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let sentence = |(state, affected): (&PartitionHealth, &AffectedPartitions)| {
            let bring_back = |flag: &str| {
                sentence! {
                    [Command: "sordini topics --describe --" (flag)] " shows which " [Link("/nodes"): "brokers"] " the ISRs lack. "
                    "Start those, or check their disks and their network if they run."
                }
            };
            let (why, action) = match state {
                PartitionHealth::Offline => (
                    "",
                    sentence! {
                        [Link("/topics/offline"): "See what they wait for."] " " [Command: "sordini leader-election --dry-run"] " says that too. "
                        "Start those brokers. A forced election can lose records, and is the last resort."
                    },
                ),
                PartitionHealth::UnderMinIsr => (
                    " The ISR is smaller than min.insync.replicas.",
                    bring_back("under-min-isr-partitions"),
                ),
                PartitionHealth::UnderReplicated | PartitionHealth::Healthy => (
                    " A replica is away, or does not keep up with its leader.",
                    bring_back("under-replicated-partitions"),
                ),
            };
            let clause = state.clause(affected.count);
            let sentence = sentence! { (clause) (with_names(affected)) (why) [Effect { (state.effect()) } Action { (action) }] };
            finding(state.level(), sentence)
        };
        self.troubled.iter().rev().map(sentence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_has_its_worst_state() {
        for (leader, isr, adding, min_isr, state) in [
            (1, &[1, 2, 3][..], &[][..], 5, PartitionHealth::Healthy),
            (1, &[1, 2], &[3], 2, PartitionHealth::Healthy),
            (1, &[1, 2], &[], 2, PartitionHealth::UnderReplicated),
            (1, &[1], &[], 2, PartitionHealth::UnderMinIsr),
            (-1, &[1], &[], 2, PartitionHealth::Offline),
        ] {
            let partition = PartitionInfo {
                replicas: vec![1, 2, 3],
                isr: isr.to_vec(),
                removing_replicas: Vec::new(),
                adding_replicas: adding.to_vec(),
                leader,
                leader_recovering: false,
                leader_epoch: 0,
                partition_epoch: 0,
                directories: Vec::new(),
                eligible_leader_replicas: Vec::new(),
                last_known_eligible_leader_replicas: Vec::new(),
            };
            assert_eq!(PartitionHealth::of(&partition, min_isr), state, "{partition:?}");
        }
    }
}

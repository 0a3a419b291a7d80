//! The `min.insync.replicas` that holds for a partition.
//!
//! With eligible leader replicas (KIP-966), the controller copies the value of its file into the metadata, as Apache Kafka's does. No
//! operator has chosen that copy, so it is only a lower limit: a broker's file may raise it, and a copy of 1 leaves the value automatic. A
//! value that an operator sets for all brokers holds as it is. A mark tells the two apart. It is a config of a topic that cannot exist.
//!
//! A leader may require more replicas than the controller assumes, but never fewer, or it would commit records that an eligible leader
//! replica lacks.

use protocol::records::metadata::ConfigRecord;

use crate::{
    ClusterImage, ConfigResource, Configs, ELIGIBLE_LEADER_REPLICAS, PartitionInfo, ResourceKind,
};

pub const KEY: &str = "min.insync.replicas";

/// A broker registers with this feature if it requires at least [`MinIsr::Automatic`] of a topic without a chosen value.
pub const FEATURE: &str = "sordini.min.isr";

/// The topic and the name of the config that is the mark. Its value is the one that the operator has chosen.
const MARK: (&str, &str) = ("sordini:chosen", "brokers/min.insync.replicas");

/// The number of in-sync replicas that a write with `acks=all` needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MinIsr {
    /// A partition needs two if it can spare a replica and still have two. Otherwise it needs one.
    Automatic,
    Fixed(usize),
}

impl MinIsr {
    /// Returns the minimum for a partition with `replica_count` replicas.
    pub fn of_replicas(self, replica_count: usize) -> usize {
        match (self, replica_count) {
            (Self::Fixed(count), _) => count,
            (Self::Automatic, 3..) => 2,
            (Self::Automatic, _) => 1,
        }
    }

    /// Works like [`Self::of_replicas`]. The replicas that a reassignment adds do not count, because they have yet to catch up.
    pub fn of_partition(self, partition: &PartitionInfo) -> usize {
        self.of_replicas(partition.replicas.len().saturating_sub(partition.adding_replicas.len()))
    }

    /// Returns the minimum that `configs` set, or `None` if they set none.
    pub fn set_in(configs: &Configs) -> Option<Self> {
        count_in(configs).map(Self::Fixed)
    }
}

impl ClusterImage {
    /// Returns the minimum that `broker` applies to `topic`. `file` is the value in that broker's configuration file.
    pub fn min_isr(&self, topic: &str, broker: i32, file: MinIsr) -> MinIsr {
        let own = self.config(ResourceKind::Topic, topic).and_then(|it| MinIsr::set_in(it));
        own.unwrap_or_else(|| self.default_min_isr(broker, file))
    }

    /// Returns the minimum that `broker` applies to topics without an override. `file` is the value in that broker's configuration file.
    pub fn default_min_isr(&self, broker: i32, file: MinIsr) -> MinIsr {
        let own = self.config(ResourceKind::Broker, &broker.to_string());
        own.and_then(|it| MinIsr::set_in(it)).unwrap_or_else(|| self.cluster_min_isr(file))
    }

    /// Returns the cluster-wide minimum, as a broker applies it whose configuration file has the value `file`.
    pub fn cluster_min_isr(&self, file: MinIsr) -> MinIsr {
        let Some(stored) = self.config(ResourceKind::Broker, "").and_then(|it| count_in(it)) else {
            return file;
        };
        let is_chosen =
            self.feature(ELIGIBLE_LEADER_REPLICAS) == 0 || self.chosen_min_isr() == Some(stored);
        match file {
            MinIsr::Fixed(count) if !is_chosen => MinIsr::Fixed(count.max(stored)),
            MinIsr::Automatic if !is_chosen && stored == 1 => MinIsr::Automatic,
            _ => MinIsr::Fixed(stored),
        }
    }

    /// Returns the lowest minimum that any leader among `replicas` applies, or `None` if that depends on the brokers' files. A reassignment
    /// adds `adding_count` of the replicas.
    pub fn least_min_isr(
        &self,
        topic: &str,
        replicas: &[i32],
        adding_count: usize,
    ) -> Option<usize> {
        if let Some(own) = self.config(ResourceKind::Topic, topic).and_then(|it| count_in(it)) {
            return Some(own);
        }
        let stored = count_in(self.config(ResourceKind::Broker, "")?)?;
        // Unregistered brokers are left out, because they cannot lead.
        let mut brokers = replicas.iter().filter_map(|id| self.brokers.get(id));
        Some(if brokers.all(|it| it.features.contains_key(FEATURE)) {
            let replica_count = replicas.len().saturating_sub(adding_count);
            self.cluster_min_isr(MinIsr::Automatic).of_replicas(replica_count)
        } else {
            stored
        })
    }

    fn chosen_min_isr(&self) -> Option<usize> {
        self.config(ResourceKind::Topic, MARK.0)?.get(MARK.1)?.trim().parse().ok()
    }
}

/// The record that marks `value` as the operator's choice for all brokers.
pub fn mark(value: Option<String>) -> ConfigRecord {
    ConfigResource::topic(MARK.0).record(MARK.1, value)
}

fn count_in(configs: &Configs) -> Option<usize> {
    configs.get(KEY)?.trim().parse().ok()
}

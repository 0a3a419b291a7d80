//! The settings of streams groups (KIP-1071): the broker's keys, and a group's overrides.

use std::collections::BTreeMap;

use crate::{Config, settings::Reader, table::group_key};

/// The broker's keys for streams groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroups {
    /// `streams` stands in `group.coordinator.rebalance.protocols`.
    pub is_served: bool,
    /// Members of a group (`group.streams.max.size`).
    pub max_size: usize,
}

/// The effective settings of one streams group. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroupConfig {
    /// How many offsets the state of a task may lag and still count as caught up.
    pub acceptable_recovery_lag: i64,
    pub assignment_interval_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub num_standby_replicas: usize,
    /// Client tags that every member has to have.
    pub rack_aware_assignment_tags: Vec<String>,
    pub session_timeout_ms: i32,
    /// How often members report the offsets of their tasks.
    pub task_offset_interval_ms: i32,
}

impl StreamsGroups {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        let protocols = read.list("group.coordinator.rebalance.protocols");
        Self {
            is_served: protocols.iter().any(|protocol| protocol == "streams"),
            max_size: read.size("group.streams.max.size"),
        }
    }
}

impl Config {
    /// The effective settings of a streams group with these overrides. A value that cannot be parsed counts as unset.
    pub fn streams_group(&self, overrides: &BTreeMap<String, String>) -> StreamsGroupConfig {
        let group = self.resolve(overrides);
        StreamsGroupConfig {
            acceptable_recovery_lag: group.long(group_key!("streams.acceptable.recovery.lag")),
            assignment_interval_ms: group.int(group_key!("streams.assignment.interval.ms")),
            heartbeat_interval_ms: group.int(group_key!("streams.heartbeat.interval.ms")),
            initial_rebalance_delay_ms: group.int(group_key!("streams.initial.rebalance.delay.ms")),
            num_standby_replicas: usize::try_from(
                group.int(group_key!("streams.num.standby.replicas")),
            )
            .unwrap_or(0),
            rack_aware_assignment_tags: group
                .list(group_key!("streams.rack.aware.assignment.tags")),
            session_timeout_ms: group.int(group_key!("streams.session.timeout.ms")),
            task_offset_interval_ms: group.int(group_key!("streams.task.offset.interval.ms")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_its_own_values_and_those_of_the_broker() {
        let broker = [("group.streams.initial.rebalance.delay.ms", "0")];
        let config = Config::single_node(&broker).expect("a configuration");
        let own = [
            ("streams.num.standby.replicas", "1"),
            ("streams.rack.aware.assignment.tags", "zone,cluster"),
        ];
        let own = own.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let group = config.streams_group(&own.into());
        assert_eq!(group.initial_rebalance_delay_ms, 0);
        assert_eq!(group.num_standby_replicas, 1);
        assert_eq!(group.rack_aware_assignment_tags, ["zone", "cluster"]);
        assert_eq!(group.session_timeout_ms, 45_000);
    }
}

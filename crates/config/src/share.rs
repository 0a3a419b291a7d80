//! The settings of share groups (KIP-932): the broker's keys, and a group's overrides.

use std::{collections::BTreeMap, time::Duration};

use crate::{Config, duration::duration_ms, settings::Reader, table::group_key};

/// The broker's keys for share groups and their state. A field is named after the end of its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroups {
    /// Members of a group (`group.share.max.size`).
    pub max_size: usize,
    /// Members that this broker gives records to at a time (`group.share.max.share.sessions`).
    pub max_share_sessions: usize,
    /// Dead letter topics are created when they are first needed (`errors.deadletterqueue.auto.create.topics.enable`).
    pub dead_letter_auto_create: bool,
    /// The prefix of dead letter topics' names (`errors.deadletterqueue.topic.name.prefix`).
    pub dead_letter_prefix: String,
    /// How long a group waits for the share coordinator before it repeats InitializeShareGroupState.
    pub initialize_retry_interval_ms: i32,
    pub snapshot_update_records_per_snapshot: i32,
    pub(crate) write_timeout: Duration,
    pub state_topic_min_isr: i16,
    pub state_topic_num_partitions: i32,
    pub state_topic_prune_interval_ms: i64,
    pub state_topic_replication_factor: i16,
    pub state_topic_segment_bytes: i32,
}

/// The effective settings of one share group. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    pub assignment_interval_ms: i32,
    pub auto_offset_reset: OffsetReset,
    /// Dead letters have the key and the value of the record (`errors.deadletterqueue.copy.record.enable`).
    pub copies_dead_letters: bool,
    /// The topic for the records that the group gives up on (`errors.deadletterqueue.topic.name`).
    pub dead_letter_topic: Option<String>,
    pub delivery_count_limit: i16,
    pub heartbeat_interval_ms: i32,
    /// Members see no records of open and aborted transactions.
    pub is_read_committed: bool,
    pub partition_max_record_locks: i64,
    pub record_lock_duration_ms: i32,
    pub renew_acknowledge_enable: bool,
    pub session_timeout_ms: i32,
}

/// Where a group begins to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is not older (ms).
    ByDuration(i64),
}

impl ShareGroups {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        Self {
            max_size: read.size("group.share.max.size"),
            max_share_sessions: read.size("group.share.max.share.sessions"),
            dead_letter_auto_create: read
                .boolean("errors.deadletterqueue.auto.create.topics.enable"),
            dead_letter_prefix: read.text("errors.deadletterqueue.topic.name.prefix"),
            initialize_retry_interval_ms: read
                .int("group.share.initialize.retry.interval.ms")
                .max(read.int("offsets.commit.timeout.ms")),
            snapshot_update_records_per_snapshot: read
                .int("share.coordinator.snapshot.update.records.per.snapshot"),
            write_timeout: read.duration("share.coordinator.write.timeout.ms"),
            state_topic_min_isr: read.short("share.coordinator.state.topic.min.isr"),
            state_topic_num_partitions: read.int("share.coordinator.state.topic.num.partitions"),
            state_topic_prune_interval_ms: read
                .long("share.coordinator.state.topic.prune.interval.ms"),
            state_topic_replication_factor: read
                .short("share.coordinator.state.topic.replication.factor"),
            state_topic_segment_bytes: read.int("share.coordinator.state.topic.segment.bytes"),
        }
    }
}

impl Config {
    /// The effective settings of a share group with these overrides. A value that cannot be parsed counts as unset.
    pub fn share_group(&self, overrides: &BTreeMap<String, String>) -> ShareGroupConfig {
        let group = self.resolve(overrides);
        ShareGroupConfig {
            assignment_interval_ms: group.int(group_key!("share.assignment.interval.ms")),
            auto_offset_reset: OffsetReset::parse(
                &group.text(group_key!("share.auto.offset.reset")),
            ),
            copies_dead_letters: group
                .boolean(group_key!("errors.deadletterqueue.copy.record.enable")),
            dead_letter_topic: Some(group.text(group_key!("errors.deadletterqueue.topic.name")))
                .filter(|name| !name.is_empty()),
            delivery_count_limit: i16::try_from(
                group.long(group_key!("share.delivery.count.limit")),
            )
            .unwrap_or(i16::MAX),
            heartbeat_interval_ms: group.int(group_key!("share.heartbeat.interval.ms")),
            is_read_committed: group.text(group_key!("share.isolation.level")) == "read_committed",
            partition_max_record_locks: group.long(group_key!("share.partition.max.record.locks")),
            record_lock_duration_ms: group.int(group_key!("share.record.lock.duration.ms")),
            renew_acknowledge_enable: group.boolean(group_key!("share.renew.acknowledge.enable")),
            session_timeout_ms: group.int(group_key!("share.session.timeout.ms")),
        }
    }
}

impl OffsetReset {
    fn parse(text: &str) -> Self {
        let duration = text.strip_prefix("by_duration:").and_then(duration_ms);
        match (text, duration) {
            (_, Some(ms @ 0..)) => Self::ByDuration(ms),
            ("earliest", _) => Self::Earliest,
            _ => Self::Latest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_its_own_values_and_those_of_the_broker() {
        let broker = [("group.share.record.lock.duration.ms", "1000")];
        let config = Config::single_node(&broker).expect("a configuration");
        let own = [
            ("share.auto.offset.reset", "by_duration:P1DT1H1M1.5S"),
            ("share.isolation.level", "read_committed"),
        ];
        let own = own.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let group = config.share_group(&own.into());
        assert_eq!(group.record_lock_duration_ms, 1000);
        assert_eq!(group.delivery_count_limit, 5);
        assert!(group.is_read_committed && group.renew_acknowledge_enable);
        let day_and_more = ((25 * 60 + 1) * 60 + 1) * 1000 + 500;
        assert_eq!(group.auto_offset_reset, OffsetReset::ByDuration(day_and_more));
        let plain = config.share_group(&BTreeMap::new());
        assert_eq!(plain.auto_offset_reset, OffsetReset::Latest);
    }
}

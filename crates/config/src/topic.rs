//! The effective settings of one topic: its overrides, and the broker's values for the other keys.

use std::collections::BTreeMap;

use cluster::{ClusterImage, MinIsr, min_isr};
use protocol::{batch::TimestampType, schema_validation::Validation};
use storage::config::LogSettings;

use crate::{
    Config, key::Value, resolved_values::ResolvedValues, schema_validation, settings::Reader,
    table::topic_key, tiering,
};

/// The effective settings of a topic. A field is named after its key, with underscores for dots.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicSettings {
    /// The settings that the storage layer needs.
    pub log: LogSettings,
    pub compression_type: Compression,
    pub max_message_bytes: usize,
    pub max_decompressed_message_bytes: usize,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    /// A partition may need more: see [`Config::min_isr`].
    pub min_insync_replicas: usize,
    /// A write with `acks=all` is synced if no other replica is in sync. A `flush.messages` that is set takes the place of this.
    pub flushes_single_replica: bool,
    /// The checks of records against the schema registry.
    pub schema_validation: Validation,
    /// Share groups may have their dead letters here (`errors.deadletterqueue.group.enable`).
    pub takes_dead_letters: bool,
    pub unclean_leader_election_enable: bool,
}

/// `compression.type` and the level that goes with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// A batch keeps the compression with which the client sent it.
    Producer,
    /// `None` means the codec's own default level.
    Codec(protocol::compression::Compression, Option<i32>),
}

impl Config {
    /// The effective settings of a topic with these overrides. An override that cannot be parsed counts as unset: it was checked
    /// when it was set, so only a newer version could have accepted it.
    pub fn topic_settings(&self, overrides: &BTreeMap<String, String>) -> TopicSettings {
        let topic = self.resolve(overrides);
        let policy = topic.list(topic_key!("cleanup.policy"));
        let has = |name: &str| policy.iter().any(|item| item == name);
        let tiering = tiering::topics::resolve(&topic);
        TopicSettings {
            log: LogSettings {
                segment_bytes: topic.segment_bytes(),
                segment_ms: topic.long(topic_key!("segment.ms")),
                segment_jitter_ms: topic.long(topic_key!("segment.jitter.ms")),
                index_interval_bytes: topic.size(topic_key!("index.interval.bytes")),
                segment_index_bytes: topic.size(topic_key!("segment.index.bytes")),
                retention_ms: topic.long(topic_key!("retention.ms")),
                retention_bytes: topic.long(topic_key!("retention.bytes")),
                flush_messages: topic.long(topic_key!("flush.messages")),
                flush_ms: topic.long(topic_key!("flush.ms")),
                file_delete_delay_ms: topic.long(topic_key!("file.delete.delay.ms")),
                preallocate: topic.boolean(topic_key!("preallocate")),
                delete: has("delete"),
                // A tiered topic can inherit this policy from a later change of the broker's default.
                compact: has("compact") && tiering.is_none(),
                delete_retention_ms: topic.long(topic_key!("delete.retention.ms")),
                min_compaction_lag_ms: topic.long(topic_key!("min.compaction.lag.ms")),
                max_compaction_lag_ms: topic.long(topic_key!("max.compaction.lag.ms")),
                min_cleanable_dirty_ratio: topic.double(topic_key!("min.cleanable.dirty.ratio")),
                producer_id_expiration_ms: self.producer_id_expiration_ms,
                tiering: tiering.filter(|_| self.tiering.is_some()),
                // No key sets these. A partition takes them from its own state.
                is_mirrored: false,
                mirror_stop_epoch: None,
                is_flushed_on_demand: false,
            },
            compression_type: topic.compression(),
            max_message_bytes: topic.size(topic_key!("max.message.bytes")),
            max_decompressed_message_bytes: topic
                .size(topic_key!("max.decompressed.message.bytes")),
            message_timestamp_type: match topic.text(topic_key!("message.timestamp.type")).as_str()
            {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            message_timestamp_before_max_ms: topic
                .long(topic_key!("message.timestamp.before.max.ms")),
            message_timestamp_after_max_ms: topic
                .long(topic_key!("message.timestamp.after.max.ms")),
            min_insync_replicas: topic.size(topic_key!("min.insync.replicas")),
            flushes_single_replica: self.flushes_single_replica
                && !overrides.contains_key("flush.messages")
                && !self.is_set("log.flush.interval.messages"),
            schema_validation: schema_validation::resolve(&topic),
            takes_dead_letters: topic.boolean(topic_key!("errors.deadletterqueue.group.enable")),
            unclean_leader_election_enable: topic
                .boolean(topic_key!("unclean.leader.election.enable")),
        }
    }

    /// `default.replication.factor`, if it is set.
    pub fn chosen_replication_factor(&self) -> Option<i16> {
        self.is_set("default.replication.factor").then_some(self.default_replication_factor)
    }

    /// The `min.insync.replicas` that `topic` has on this node.
    pub fn min_isr(&self, image: &ClusterImage, topic: &str) -> MinIsr {
        image.min_isr(topic, self.node_id, self.static_min_isr())
    }

    /// The `min.insync.replicas` of this node's file, without dynamic changes.
    pub fn static_min_isr(&self) -> MinIsr {
        let setting = self.settings.fixed.get(min_isr::KEY);
        setting.and_then(|it| it.value.trim().parse().ok()).map_or(MinIsr::Automatic, MinIsr::Fixed)
    }
}

impl ResolvedValues<'_> {
    /// The one for tests goes first. Kafka lets it be anything, and so does nothing but refuse records if it is
    /// less than one: as if it were one.
    fn segment_bytes(&self) -> u32 {
        match self.value(topic_key!("internal.segment.bytes")) {
            Some(Value::Integer(number)) => u32::try_from(number).unwrap_or(1).max(1),
            _ => self.size(topic_key!("segment.bytes")),
        }
    }

    fn compression(&self) -> Compression {
        use protocol::compression::Compression as Codec;
        let level = |key| Some(self.size(key));
        match self.text(topic_key!("compression.type")).as_str() {
            "uncompressed" => Compression::Codec(Codec::None, None),
            "gzip" => Compression::Codec(
                Codec::Gzip,
                level(topic_key!("compression.gzip.level")).filter(|level| *level != -1),
            ),
            "snappy" => Compression::Codec(Codec::Snappy, None),
            "lz4" => Compression::Codec(Codec::Lz4, level(topic_key!("compression.lz4.level"))),
            "zstd" => Compression::Codec(Codec::Zstd, level(topic_key!("compression.zstd.level"))),
            _ => Compression::Producer,
        }
    }
}

/// Limits on the broker's log keys that only hold once hours, minutes and milliseconds have been weighed up.
pub(super) fn check_broker(read: &mut Reader<'_>) {
    let limits = [
        ("log.roll.ms", 1, "log.roll.ms must be greater than or equal to 1"),
        ("log.roll.jitter.ms", 0, "log.roll.jitter.ms must be greater than or equal to 0"),
    ];
    let effective = |read: &Reader<'_>, name| {
        let text = read.settings().value_of_synonyms(name)?;
        text.trim().parse::<i64>().ok()
    };
    for (name, min, why) in limits {
        if effective(read, name).is_some_and(|value| value < min) {
            read.refuse(name, why);
        }
    }
    if effective(read, "log.retention.ms") == Some(0) {
        read.refuse(
            "log.retention.ms",
            "log.retention.ms must be unlimited, -1 or, equal or greater than 1",
        );
    }
    // The topics read these through their synonyms.
    for name in
        ["log.retention.minutes", "log.retention.hours", "log.roll.hours", "log.roll.jitter.hours"]
    {
        read.optional_long(name);
    }
    read.optional_long("log.flush.scheduler.interval.ms");
}

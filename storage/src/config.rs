//! The settings of a log, with Kafka's defaults.

/// The topic settings that apply to a log. The names are Kafka's keys, with underscores for dots.
#[derive(Debug, Clone, PartialEq)]
pub struct LogSettings {
    /// The log rolls before its active segment would grow beyond this size.
    pub segment_bytes: u32,
    /// The log rolls when a batch is this much newer than the first batch of the active segment.
    pub segment_ms: i64,
    /// The rolls of many partitions are spread over this much time.
    pub segment_jitter_ms: i64,
    /// The index gets one entry for about this many bytes of the log.
    pub index_interval_bytes: u32,
    /// The largest size of an index file. The log rolls when an index is full.
    pub segment_index_bytes: u32,
    /// A segment is deleted when its newest record is older than this. A negative value sets no limit.
    pub retention_ms: i64,
    /// The oldest segments are deleted while the log is larger than this. A negative value sets no limit.
    pub retention_bytes: i64,
    /// A flush is due after this many records. With 1, the log is flushed before every acknowledgement.
    pub flush_messages: i64,
    /// A flush is due when the oldest unflushed record has waited this long.
    pub flush_ms: i64,
    /// The time between the rename of a file to `.deleted` and its removal, in which readers can finish.
    pub file_delete_delay_ms: i64,
    /// A new segment's file gets its full length, `segment_bytes`, at once. The file is sparse, so this takes no space.
    pub preallocate: bool,
    /// `cleanup.policy` contains `delete`.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`.
    pub compact: bool,
    pub delete_retention_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    /// A producer's state expires when the producer has written nothing for this long.
    pub producer_id_expiration_ms: i64,
    /// `Some` if the older part of the log may be in remote storage.
    pub tiering: Option<Tiering>,
    /// The log only copies one of another cluster. No producer can retry here, so only those with an open transaction are remembered.
    pub is_mirrored: bool,
    /// The leader epoch in which the log's mirror has stopped. The producers of earlier epochs belong to the source, and are forgotten.
    pub mirror_stop_epoch: Option<i32>,
    /// Single appends have been flushed at their writers' request, so the log uses the journal like one with `flush.messages`.
    pub is_flushed_on_demand: bool,
}

/// The settings of a tiered log. Values that stand for another setting (-2, and -1 for a lag) are resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tiering {
    /// A copied segment is deleted from the disk when its newest record is older than this. A negative value sets no limit.
    pub local_retention_ms: i64,
    /// The oldest copied segments are deleted from the disk while the local log is larger than this. A negative value sets no limit.
    pub local_retention_bytes: i64,
    /// A segment is copied when its newest record is this old. 0 copies it at once, and a negative value sets no such limit.
    pub copy_lag_ms: i64,
    /// A segment is copied when this many bytes follow it. 0 copies it at once, and a negative value sets no such limit.
    pub copy_lag_bytes: i64,
    /// `remote.log.copy.disable`: nothing more is copied, and local segments follow `retention.*`.
    pub copy_disable: bool,
}

impl LogSettings {
    /// Whether the log is flushed often: on demand, or because `flush.messages` or `flush.ms` is set.
    pub(crate) fn has_flush_policy(&self) -> bool {
        self.is_flushed_on_demand || self.flush_messages < i64::MAX || self.flush_ms < i64::MAX
    }

    /// Returns the retention settings for the copied segments on the disk, or `None` if no segments are copied.
    pub(crate) fn local_retention(&self) -> Option<LogSettings> {
        let tiering = self.tiering.filter(|tiering| !tiering.copy_disable)?;
        Some(LogSettings {
            retention_ms: tiering.local_retention_ms,
            retention_bytes: tiering.local_retention_bytes,
            // Local retention applies even with an empty `cleanup.policy`, because remote storage is what keeps those records for ever.
            delete: true,
            ..self.clone()
        })
    }

    /// Returns the age at which the active segment is rolled. That segment is never compacted, so its age must stay within
    /// `max.compaction.lag.ms`.
    pub(crate) fn roll_ms(&self) -> i64 {
        if self.compact && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for LogSettings {
    fn default() -> LogSettings {
        const DAY_MS: i64 = 24 * 60 * 60 * 1000;
        LogSettings {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            retention_ms: 7 * DAY_MS,
            retention_bytes: -1,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            file_delete_delay_ms: 60_000,
            preallocate: false,
            delete: true,
            compact: false,
            delete_retention_ms: DAY_MS,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            producer_id_expiration_ms: DAY_MS,
            tiering: None,
            is_mirrored: false,
            mirror_stop_epoch: None,
            is_flushed_on_demand: false,
        }
    }
}

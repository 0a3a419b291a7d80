//! The progress of one partition of a copy, as its leader reports it.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The progress of one partition. The fields about the source count from the start of `leader_epoch`, as they are kept only in memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionProgress {
    /// The id of the copy, which is not that of the source's topic.
    pub topic_id: Uuid,
    pub index: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub high_watermark: i64,
    /// The offset below which the copy lacks nothing. It stops at an open transaction, and also at records that the source has compacted
    /// away, until the records that replace them are replicated here.
    pub last_stable_offset: i64,
    pub end_offset: i64,
    /// The high watermark in the source's last response. It is unknown while the source does not respond.
    pub source_high_watermark: Option<i64>,
    /// The source's leader epoch in which the last batch was last compared and found equal.
    pub compared_epoch: Option<i32>,
    /// The number of times that the source had deleted records before they were copied. It includes all such gaps below `end_offset`.
    pub gap_count: u64,
    /// The copy goes on only when its log starts here, because the next gap has no room for the abort markers of its open transactions.
    pub awaited_start_offset: Option<i64>,
    /// The offsets that the source had deleted before they were copied. Those before the first record of a copy do not count.
    pub missed_offsets: u64,
    /// Whether the topic is stopped, and the seal is in the log.
    pub is_sealed: bool,
    /// In a stopped topic, the offset at which the copied records end and the seal begins.
    pub copied_end_offset: Option<i64>,
    /// The reason why the partition is not being copied.
    pub error: Option<String>,
}

impl PartitionProgress {
    /// The offsets that the source has committed and the copy has not.
    pub fn lag(&self) -> Option<i64> {
        self.source_high_watermark.map(|it| it.saturating_sub(self.high_watermark).max(0))
    }
}

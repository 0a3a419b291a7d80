//! The metadata of a remote segment (pure).

use bytes::Bytes;
use uuid::Uuid;

/// A partition, by its topic's id. A new topic with an old name has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    pub topic_id: Uuid,
    pub index: i32,
}

/// The states of a remote segment, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentState {
    CopyStarted = 0,
    /// The only state in which the segment is read.
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

/// One copy of a segment. Another attempt to copy the same records has another id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteSegment {
    pub partition: PartitionId,
    pub topic: String,
    pub id: Uuid,
    pub start_offset: i64,
    /// The last offset: the next segment's base offset minus 1.
    pub end_offset: i64,
    /// The broker that wrote the newest record about the segment.
    pub broker_id: i32,
    /// The timestamp of its newest record, in ms since the epoch.
    pub max_timestamp_ms: i64,
    /// When the newest record about the segment was written, in ms since the epoch.
    pub event_timestamp_ms: i64,
    /// Leader epochs and their first offsets in the segment, ascending. An epoch without records may be among them.
    pub epochs: Vec<(i32, i64)>,
    /// The size of the records, without indexes.
    pub size_bytes: u64,
    /// Opaque data of the storage plug-in that made the copy.
    pub custom_metadata: Option<Bytes>,
    /// Whether no aborted transaction ends in the segment (KIP-1058). `false` may also mean that this is not known.
    pub txn_index_empty: bool,
    pub state: SegmentState,
}

impl RemoteSegment {
    /// Returns the offset after the segment's last one.
    pub fn next_offset(&self) -> i64 {
        self.end_offset.saturating_add(1)
    }

    /// Returns the leader epoch of the record at `offset`, or `None` outside of the segment.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let (epoch, _) = self.epochs.iter().rfind(|(_, first)| *first <= offset)?;
        (offset <= self.end_offset).then_some(*epoch)
    }
}

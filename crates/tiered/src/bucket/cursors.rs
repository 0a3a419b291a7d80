//! The positions at which recent reads began and ended.
//!
//! A read that continues an earlier one needs no index, and earns more reading ahead. The number of cursors tells how many
//! readers share the cache.

use std::ops::RangeInclusive;

use parking_lot::Mutex;
use protocol::batch::BatchHeader;
use tokio::time::Instant;
use uuid::Uuid;

use super::cache::PROTECTION;

/// The most cursors that are kept. Further readers use the index.
const COUNT_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct ReadCursors(Mutex<Vec<(ReadCursor, Instant)>>);

#[derive(Debug, Clone)]
pub(super) struct ReadCursor {
    pub(super) segment_id: Uuid,
    /// The range from the last read's requested offset to the one that follows its result.
    pub(super) offsets: RangeInclusive<i64>,
    /// The two ends of the last read's result. A caller may use only a part of the result, and then read again from within it.
    pub(super) from: BatchStart,
    pub(super) to: BatchStart,
    /// The bytes that the reader has read without a jump.
    pub(super) streak_bytes: u64,
}

/// The beginning of a batch, with what is known about that batch from outside of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchStart {
    pub(super) position: u64,
    /// The batch's base offset, unless compaction has left a gap.
    pub(super) next_offset: i64,
    pub(super) previous_epoch: Option<i32>,
    /// The offset of the index entry that led here. Apache Kafka may index several batches as one, so the batch ends at or
    /// before it.
    pub(super) indexed_offset: Option<i64>,
}

impl ReadCursors {
    pub(super) fn find(&self, segment_id: Uuid, offset: i64) -> Option<ReadCursor> {
        let cursors = self.0.lock();
        let found = cursors.iter().find(|(it, _)| it.covers(segment_id, offset));
        found.map(|(cursor, _)| cursor.clone())
    }

    /// Replaces the cursor that a read at `offset` has found.
    pub(super) fn replace(&self, segment_id: Uuid, offset: i64, new: Option<ReadCursor>) {
        let now = Instant::now();
        let mut cursors = self.0.lock();
        cursors.retain(|(it, used)| now < *used + PROTECTION && !it.covers(segment_id, offset));
        if cursors.len() < COUNT_MAX {
            cursors.extend(new.map(|cursor| (cursor, now)));
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub(super) fn forget(&self, segment_id: Uuid) {
        self.0.lock().retain(|(it, _)| it.segment_id != segment_id);
    }
}

impl ReadCursor {
    /// Returns the closest known start of a batch at or before `offset`, which the cursor must cover.
    pub(super) fn place(&self, offset: i64) -> BatchStart {
        if offset == *self.offsets.end() { self.to } else { self.from }
    }

    fn covers(&self, segment_id: Uuid, offset: i64) -> bool {
        self.segment_id == segment_id && self.offsets.contains(&offset)
    }
}

impl BatchStart {
    /// Returns the start of the next batch, given the header of the one that begins here.
    pub(super) fn after(&self, header: &BatchHeader) -> BatchStart {
        BatchStart {
            position: self.position + header.size as u64,
            next_offset: header.next_offset(),
            previous_epoch: Some(header.leader_epoch),
            indexed_offset: None,
        }
    }
}

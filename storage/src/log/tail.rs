//! The positions of a log's last few batches.
//!
//! Consumers and followers at the end of the log nearly always find their batch here, and so does the high watermark. They then need
//! neither the index nor the file.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU8, Ordering},
};

use protocol::batch::BatchHeader;

use crate::{segment::BatchLocation, tail_cache::CachedWrite};

/// The tail knows this many batches. The next one displaces the oldest.
const BATCHES_MAX: usize = 32;

/// After a read at the end of a log, this many of its writes go into the tail cache.
const WRITES_TO_CACHE: u8 = 64;

#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The last batches of the active segment, in ascending order.
    batches: VecDeque<BatchPosition>,
    /// The last write, if the directory's tail cache has taken it.
    cached: Option<CachedWrite>,
}

#[derive(Debug, Clone, Copy)]
struct BatchPosition {
    base_offset: i64,
    next_offset: i64,
    position: u64,
}

impl Tail {
    pub(super) fn push(&mut self, header: &BatchHeader, position: u64) {
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(BatchPosition {
            base_offset: header.base_offset,
            next_offset: header.next_offset(),
            position,
        });
    }

    /// Returns the batch that holds `offset`, or the next one if the leader's compaction has removed that offset. Returns `None` if
    /// there is no such batch, or if it may lie before the tail.
    pub(super) fn locate(&self, offset: i64, segment_size: u64) -> Option<BatchLocation> {
        // The search begins at the end, where nearly all readers are.
        let floor_index = self.batches.iter().rposition(|batch| batch.base_offset <= offset)?;
        let index = floor_index + usize::from(self.batches[floor_index].next_offset <= offset);
        let batch = self.batches.get(index)?;
        let end = self.batches.get(index + 1).map_or(segment_size, |next| next.position);
        Some(BatchLocation {
            position: batch.position,
            size: usize::try_from(end - batch.position).ok()?,
            min_base_offset: batch.base_offset,
        })
    }

    /// The offset after the last batch, unless the tail is empty.
    pub(super) fn end_offset(&self) -> Option<i64> {
        self.batches.back().map(|batch| batch.next_offset)
    }

    pub(super) fn cached(&self) -> Option<CachedWrite> {
        self.cached
    }

    pub(super) fn set_cached(&mut self, cached: Option<CachedWrite>) {
        self.cached = cached;
    }
}

/// The number of further writes that are copied into the directory's [tail cache](crate::tail_cache). It falls to 0 in a log without
/// readers, whose writes then cost no such copy.
#[derive(Debug, Default)]
pub(super) struct TailDemand(AtomicU8);

impl TailDemand {
    /// Records a read at the end of the log.
    pub(super) fn renew(&self) {
        self.0.store(WRITES_TO_CACHE, Ordering::Relaxed);
    }

    /// Counts a write, and returns whether it belongs in the cache. Only the writer calls this.
    pub(super) fn take_one(&self) -> bool {
        let Some(left) = self.0.load(Ordering::Relaxed).checked_sub(1) else {
            return false;
        };
        self.0.store(left, Ordering::Relaxed);
        true
    }
}

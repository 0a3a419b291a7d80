//! Steady write-back of segments that grow by small batches.
//!
//! Left alone, the kernel writes gigabytes at once, and keeps a page locked while it waits for room in the disk's queue. A small append
//! continues the last page of its file, so it waits too, and a Produce does so for each of its partitions. Full pages are therefore
//! sent to the disk a step at a time, which leaves the kernel little to do. This makes nothing durable.
//!
//! The partitions of a topic grow at the same pace. Their steps end at different sizes, or the disk would get all of them in one burst.

use std::{
    num::NonZero,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use super::Segment;

/// Bytes that a segment grows by between two write-backs.
const STEP: u64 = 1 << 20;

/// Larger writes seldom meet a locked page. The kernel writes them at its own pace, or never if retention deletes them first.
const WRITE_MAX: u64 = 64 << 10;

impl Segment {
    /// Queues the segment for write-back if the write at these positions is small and completes a step.
    pub(crate) fn has_written(self: &Arc<Self>, positions: Range<u64>) {
        let Range { start, end } = positions;
        let is_due = self.last_step(start) < self.last_step(end) && end - start <= WRITE_MAX;
        if is_due && !self.awaits_writeback.swap(true, Ordering::AcqRel) {
            self.place.volume.write_back(Arc::downgrade(self));
        }
    }

    /// Starts writing all complete steps to the disk. Waits while the disk's queue is full.
    pub(crate) fn write_back_steps(&self) {
        self.awaits_writeback.store(false, Ordering::Release);
        if let Some(size) = NonZero::new(self.last_step(self.size()))
            && let Ok(file) = self.log.get(&self.place)
        {
            // A hint. A write that fails is reported by the next sync.
            let _ = file.start_writeback_below(size);
        }
    }

    /// Where the last complete step of so many bytes ends. No page of small writes spans a multiple of [`WRITE_MAX`].
    fn last_step(&self, size: u64) -> u64 {
        let shift = self.spread % (STEP / WRITE_MAX) * WRITE_MAX;
        ((size + shift) / STEP * STEP).saturating_sub(shift)
    }
}

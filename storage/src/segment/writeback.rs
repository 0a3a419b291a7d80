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
use crate::{config::LogSettings, directory::JOURNAL_ENTRY_BYTES_MAX};

/// The number of bytes that a segment grows by between two write-backs.
const STEP_BYTES: u64 = 1 << 20;

/// The step for a log in the journal. It is smaller, because a sync of the journal waits behind all other writes to the disk.
const JOURNALED_STEP_BYTES: u64 = 128 << 10;

/// The number of different positions within a step at which a segment's steps can end. All are page boundaries.
const SHIFTS: u64 = 16;

/// The largest write that starts a write-back in a log without a flush policy or compaction. Larger writes seldom meet a locked page, so
/// the kernel writes them at its own pace, or never if retention deletes them first.
const WRITE_BYTES_MAX: u64 = 64 << 10;

impl Segment {
    /// Queues the segment for write-back if the write at these positions completes a step.
    pub(crate) fn note_written(self: &Arc<Self>, positions: Range<u64>, settings: &LogSettings) {
        let Range { start, end } = positions;
        let step = match (settings.has_flush_policy(), end - start) {
            (true, ..=JOURNAL_ENTRY_BYTES_MAX) => JOURNALED_STEP_BYTES,
            (false, ..=WRITE_BYTES_MAX) => STEP_BYTES,
            // A compacted log writes back large writes too, because it syncs the segment when it rolls, and appends wait for that sync.
            _ if settings.compact => STEP_BYTES,
            _ => return,
        };
        let shift = self.path_hash % SHIFTS * (step / SHIFTS);
        let step_end = ((end + shift) / step * step).saturating_sub(shift);
        if start < step_end && self.writeback_end.swap(step_end, Ordering::AcqRel) == 0 {
            self.folder.volume.write_back(Arc::downgrade(self));
        }
    }

    /// Starts writing all complete steps to the disk. Waits while the disk's queue is full.
    pub(crate) fn write_back_steps(&self) {
        if let Some(size) = NonZero::new(self.writeback_end.swap(0, Ordering::AcqRel))
            && let Ok(file) = self.log.open(&self.folder)
        {
            // This is only a hint. A write that fails is reported by the next sync.
            let _ = file.start_writeback_below(size);
        }
    }
}

//! The records that must be on the disk before they are committed.
//!
//! A topic's `flush.messages` requires that. So does a write with `acks=all` while no other replica is in sync, because the disk then has
//! the only copy that survives a power cut. Meanwhile the high watermark stays at the flushed offset. The flusher's thread takes no
//! partition's lock, so the task that has waited for the flush moves the high watermark.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use storage::log::Log;

use super::{Leadership, PartitionSettings};

/// The value of `flush.messages` that never requires a flush.
const UNLIMITED: i64 = i64::MAX;

/// A copy of the topic's settings that each append can read without a lock.
#[derive(Debug)]
pub(super) struct FlushPolicy {
    flush_messages: AtomicI64,
    flushes_single_replica: AtomicBool,
}

impl FlushPolicy {
    pub(super) fn new(flush_messages: i64) -> Self {
        Self {
            flush_messages: AtomicI64::new(flush_messages),
            flushes_single_replica: AtomicBool::new(false),
        }
    }

    pub(super) fn set(&self, settings: &PartitionSettings) {
        self.flush_messages.store(settings.log.flush_messages, Relaxed);
        self.flushes_single_replica.store(settings.flushes_single_replica, Relaxed);
    }

    /// Returns whether the topic sets `flush.messages`.
    pub(super) fn is_set(&self) -> bool {
        self.flush_messages.load(Relaxed) != UNLIMITED
    }

    /// Returns whether a sync must take the place of the other replicas.
    pub(super) fn replaces_replication(&self, leadership: &Leadership) -> bool {
        leadership.isr.len() == 1 && self.flushes_single_replica.load(Relaxed)
    }

    /// Returns the highest high watermark that the flushes allow for `log`, which ends at `log_end`.
    pub(super) fn committable_end(&self, log: &Log, log_end: i64) -> i64 {
        let (flush_messages, demanded_end) =
            (self.flush_messages.load(Relaxed), log.demanded_end());
        if flush_messages == UNLIMITED && demanded_end == 0 {
            return log_end;
        }
        let flushed = log.flushed_offset();
        if flush_messages <= log_end - flushed || flushed < demanded_end {
            flushed.min(log_end)
        } else {
            log_end
        }
    }
}

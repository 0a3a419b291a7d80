//! The limit that a topic's `flush.messages` puts on the high watermark.
//!
//! While `flush.messages` requires a flush, the high watermark stays at the flushed offset. The flusher's thread takes no partition's
//! lock, so the task that has waited for the flush moves the high watermark.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use storage::log::Log;

/// The value of `flush.messages` that never requires a flush.
const UNLIMITED: i64 = i64::MAX;

/// A copy of the topic's `flush.messages` that each append can read without a lock.
#[derive(Debug)]
pub(super) struct FlushPolicy {
    flush_messages: AtomicI64,
}

impl FlushPolicy {
    pub(super) fn new(flush_messages: i64) -> Self {
        Self { flush_messages: AtomicI64::new(flush_messages) }
    }

    pub(super) fn set(&self, flush_messages: i64) {
        self.flush_messages.store(flush_messages, Relaxed);
    }

    pub(super) fn is_set(&self) -> bool {
        self.flush_messages.load(Relaxed) != UNLIMITED
    }

    /// Returns the highest high watermark that `flush.messages` allows for `log`, which ends at `log_end`.
    pub(super) fn committable_end(&self, log: &Log, log_end: i64) -> i64 {
        let flush_messages = self.flush_messages.load(Relaxed);
        if flush_messages == UNLIMITED {
            return log_end;
        }
        let flushed = log.flushed_offset();
        if flush_messages <= log_end - flushed { flushed } else { log_end }
    }
}

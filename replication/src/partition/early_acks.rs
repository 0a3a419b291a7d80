//! The records above the high watermark that may have been acknowledged.
//!
//! A leader acknowledges `acks=1` before the ISR has the records. A [handover](super::handover) waits until the ISR has them, and a
//! follower that must truncate them keeps them in files.

use std::sync::atomic::{
    AtomicBool, AtomicI64,
    Ordering::{Relaxed, SeqCst},
};

#[derive(Debug, Default)]
pub(super) struct EarlyAcks {
    /// As the leader, this process may have acknowledged records below this offset before they were replicated.
    end: AtomicI64,
    /// The log end offset after an unclean shutdown. Records below it may have been acknowledged, because the checkpoint of the high
    /// watermark may lag far behind.
    recovered_end: AtomicI64,
    /// A handover is under way, so the leader acknowledges no further record before the ISR has it.
    is_paused: AtomicBool,
}

impl EarlyAcks {
    pub(super) fn end(&self) -> i64 {
        self.end.load(SeqCst)
    }

    /// Records an append that ends at `end_offset`, and whose producer does not wait for the ISR.
    pub(super) fn record(&self, end_offset: i64) {
        self.end.fetch_max(end_offset, SeqCst);
    }

    /// Lowers the end after a truncation at `offset`.
    pub(super) fn lower_end(&self, offset: i64) {
        self.end.fetch_min(offset, Relaxed);
    }

    pub(super) fn pause(&self) {
        self.is_paused.store(true, SeqCst);
    }

    pub(super) fn unpause(&self) {
        self.is_paused.store(false, SeqCst);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.load(SeqCst)
    }

    pub(super) fn set_recovered_end(&self, offset: i64) {
        self.recovered_end.store(offset, Relaxed);
    }

    /// Lowers the recovered end after a truncation at `offset`. Returns its previous value.
    pub(super) fn lower_recovered_end(&self, offset: i64) -> i64 {
        self.recovered_end.fetch_min(offset, Relaxed)
    }
}

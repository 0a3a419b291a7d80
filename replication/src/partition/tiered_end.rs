//! The state of a tiered log that may have lost records.
//!
//! A log's end is *unconfirmed* if the log has just been opened or has left the ISR, and has not caught up with a leader since. Remote
//! storage may have records beyond that end, and the log must then continue after them. Until remote storage has been checked, the
//! partition is *held*: as the leader it serves no request. Otherwise a producer would get offsets that other records have, and a consumer
//! would reset its position.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The end of a leader's log at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderEnd {
    pub leader_epoch: i32,
    pub end_offset: i64,
}

/// This broker's knowledge about the end of a tiered log.
#[derive(Debug, Default)]
pub(super) struct TieredEnd {
    /// Neither a leader nor remote storage has confirmed the log end offset.
    is_unconfirmed: AtomicBool,
    /// This broker refuses requests as the leader.
    is_held_for_remote_check: AtomicBool,
}

impl TieredEnd {
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed.load(Relaxed)
    }

    pub(super) fn is_held_for_remote_check(&self) -> bool {
        self.is_held_for_remote_check.load(Relaxed)
    }

    /// Marks the end as unconfirmed, and holds the partition.
    pub(super) fn hold(&self) {
        self.is_unconfirmed.store(true, Relaxed);
        self.is_held_for_remote_check.store(true, Relaxed);
    }

    pub(super) fn release(&self) {
        self.is_held_for_remote_check.store(false, Relaxed);
    }

    pub(super) fn confirm(&self) {
        self.is_unconfirmed.store(false, Relaxed);
        self.release();
    }
}

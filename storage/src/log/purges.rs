//! How far tombstones and transaction markers may have been removed from a log.
//!
//! A follower that never gets one of them would keep a deleted key, or serve an aborted record.

use std::sync::atomic::Ordering;

use protocol::batch::Batch;

use super::{Log, NEXT_SERIAL};

/// It is kept in memory only. A log that is opened counts as purged up to its end.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Purges {
    /// No tombstone or marker is missing from this offset on.
    pub end_offset: i64,
    /// Changes with each removal, and is unique in the process.
    pub serial: u64,
}

impl Purges {
    pub(super) fn below(end_offset: i64) -> Self {
        let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
        Self { end_offset, serial }
    }

    pub(super) fn add(&mut self, end_offset: i64) {
        *self = Self::below(end_offset.max(self.end_offset));
    }
}

/// The first offset from `start` on whose record the batches may lack.
#[doc(hidden)]
pub fn first_gap(mut start: i64, batches: &[Batch]) -> Option<i64> {
    for header in batches.iter().map(Batch::header) {
        if start < header.base_offset || header.record_count <= header.last_offset_delta {
            return Some(start);
        }
        start = header.next_offset();
    }
    None
}

#[doc(hidden)]
impl Log {
    pub fn purges(&self) -> Purges {
        self.view().purges
    }

    /// Whether later compactions keep tombstones and markers beyond `delete.retention.ms`.
    pub fn set_keeps_tombstones(&self, keeps: bool) {
        self.keeps_tombstones.store(keeps, Ordering::Relaxed);
    }
}

//! The switches by which other threads exclude, end or restrict the compaction of a log.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::MutexGuard;

use super::removal_guard::RemovalGuard;
use crate::lock_order::{RankedGuard, RankedMutex, ranks};

#[derive(Debug, Default)]
pub(super) struct CompactionControl {
    lock: RankedMutex<(), { ranks::COMPACTION }>,
    is_ended: AtomicBool,
    keeps_tombstones: AtomicBool,
}

impl CompactionControl {
    /// Waits for a compaction, repair or move in progress, and excludes others.
    #[track_caller]
    pub(super) fn lock(&self) -> MutexGuard<'_, ()> {
        self.lock.lock().into_unranked()
    }

    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        self.lock.try_lock().map(RankedGuard::into_unranked)
    }

    /// Ends compaction for good: from now on, no compacted copy is swapped in for a segment. The guard shows that no swap is in progress.
    pub(super) fn end(&self, _: &RemovalGuard<'_>) {
        self.is_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Relaxed)
    }

    pub(super) fn keeps_tombstones(&self) -> bool {
        self.keeps_tombstones.load(Ordering::Relaxed)
    }

    pub(super) fn set_keeps_tombstones(&self, keeps: bool) {
        self.keeps_tombstones.store(keeps, Ordering::Relaxed);
    }
}

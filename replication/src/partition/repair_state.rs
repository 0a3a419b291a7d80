//! A partition's knowledge about the repairs of its log. The scrub's task makes the repairs.
//!
//! A follower that fetches batches with a gap in their offsets may have missed a tombstone or a marker. If its leader has
//! [purged](storage::log::PurgeState) one in the gap, the follower requests a *copy*: the scrub's task replaces the log's records by the
//! leader's. The follower fetches nothing until the copy has ended.

use std::path::{Path, PathBuf};

use storage::lock_order::{RankedMutex, ranks};

use super::LeaderPurge;

/// Another replica that copies this log for a repair counts as having given up after this long without a read. This time is longer than the
/// timeout of a fetch.
const READ_PAUSE_MAX_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct RepairState(RankedMutex<State, { ranks::REPAIR_STATE }>);

#[derive(Debug, Default)]
struct State {
    /// The files whose repair has failed.
    failed_files: Vec<PathBuf>,
    /// The time at which another replica last read this one for its own repair.
    read_at_ms: i64,
    /// The purge that this follower has missed, while it waits for a copy.
    missed_purge: Option<LeaderPurge>,
    /// The purge after which the log was last copied, so that the follower does not request the same copy again. The log's compaction marks
    /// are not enough for that, because they cover only the range that the leader has compacted.
    copied_after: Option<LeaderPurge>,
}

impl RepairState {
    /// Returns whether a repair has failed for `path`, or for another file of the same segment.
    pub(super) fn has_failed(&self, path: &Path) -> bool {
        self.0.lock().failed_files.iter().any(|failed| failed.file_stem() == path.file_stem())
    }

    pub(super) fn set_failed_files(&self, files: Vec<PathBuf>) {
        self.0.lock().failed_files = files;
    }

    pub(super) fn record_read(&self, now: i64) {
        self.0.lock().read_at_ms = now;
    }

    pub(super) fn was_read_recently(&self, now: i64) -> bool {
        now.abs_diff(self.0.lock().read_at_ms) < READ_PAUSE_MAX_MS
    }

    pub(super) fn request_copy(&self, purge: LeaderPurge) {
        self.0.lock().missed_purge = Some(purge);
    }

    /// Returns the purge for which a copy is requested. Drops the request if it was made under another leader than `leader`.
    pub(super) fn missed_purge(&self, leader: i32) -> Option<LeaderPurge> {
        let mut state = self.0.lock();
        state.missed_purge.take_if(|purge| purge.leader != leader);
        state.missed_purge
    }

    pub(super) fn end_copy(&self) {
        self.0.lock().missed_purge = None;
    }

    pub(super) fn was_copied_after_purge(&self, purge: LeaderPurge) -> bool {
        let copied_after = self.0.lock().copied_after;
        copied_after.is_some_and(|copied| copied.identity() == purge.identity())
    }

    pub(super) fn record_copy_after_purge(&self, purge: LeaderPurge) {
        self.0.lock().copied_after = Some(purge);
    }
}

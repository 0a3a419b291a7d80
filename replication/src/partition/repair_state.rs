//! What a partition knows of the repairs of its log, which another task makes.
//!
//! A follower that is sent a gap may have missed a tombstone or a marker in it. If its leader has [purged](storage::log::Purges) one
//! there, the follower requests a copy of its records, and fetches nothing until that has ended.

use std::{path::PathBuf, sync::Mutex};

use bytes::{Buf, BufMut, Bytes};
use network::mutex::lock;
use storage::{error::Error as StorageError, log::Purges};

use super::Partition;

#[derive(Debug, Default)]
pub(super) struct Repairs(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The files whose repair has failed.
    failed: Vec<PathBuf>,
    /// When another replica has last read this one for its repair (ms).
    read_at: i64,
    /// Set while a copy is requested.
    missed: Option<LeaderPurge>,
    /// The purge after which the log was last copied. The log itself remembers only the purges that its leader has compacted.
    copied_after: Option<LeaderPurge>,
}

/// The purges in the log of one process of a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderPurge {
    pub leader: i32,
    pub broker_epoch: i64,
    pub purges: Purges,
}

impl LeaderPurge {
    /// The value of `tag::PURGES`: the fields in their order, big-endian.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        field.put_i32(self.leader);
        field.put_i64(self.broker_epoch);
        field.put_i64(self.purges.end_offset);
        field.put_u64(self.purges.serial);
        field.put_i32(self.purges.end_epoch);
        field.put_i64(self.purges.cleaned_end);
        field.put_i32(self.purges.latest_epoch);
        field.into()
    }

    #[doc(hidden)]
    pub fn decode(mut field: &[u8]) -> Option<Self> {
        Some(Self {
            leader: field.try_get_i32().ok()?,
            broker_epoch: field.try_get_i64().ok()?,
            purges: Purges {
                end_offset: field.try_get_i64().ok()?,
                serial: field.try_get_u64().ok()?,
                // 0.4.0 sends none of the following fields.
                end_epoch: field.try_get_i32().unwrap_or(i32::MAX),
                cleaned_end: field.try_get_i64().unwrap_or(0),
                latest_epoch: field.try_get_i32().unwrap_or(0),
            },
        })
    }

    /// Two of these are equal if the same process has led all the time, and has purged nothing.
    fn identity(self) -> (i32, i64, i32, u64) {
        let purges = self.purges;
        (self.leader, self.broker_epoch, purges.latest_epoch, purges.serial)
    }
}

#[doc(hidden)]
impl Partition {
    /// Whether a reader should try again after this error, because the log is about to be repaired.
    pub fn awaits_repair(&self, err: &StorageError) -> bool {
        let StorageError::Corrupt { path, .. } = err else {
            return false;
        };
        let has_source =
            err.is_derivable() || !self.is_alone() || self.log().config().tiering.is_some();
        has_source
            && lock(&self.repairs.0).failed.iter().all(|it| it.file_stem() != path.file_stem())
    }

    pub fn set_failed_repairs(&self, files: Vec<PathBuf>) {
        lock(&self.repairs.0).failed = files;
    }

    pub fn note_repair_read(&self, now: i64) {
        lock(&self.repairs.0).read_at = now;
    }

    /// Whether another replica may be in the middle of a copy of this one.
    pub fn is_read_for_repair(&self, now: i64) -> bool {
        /// Longer than the timeout of a fetch.
        const PAUSE_MAX_MS: u64 = 60_000;
        now.abs_diff(lock(&self.repairs.0).read_at) < PAUSE_MAX_MS
    }

    pub(crate) fn request_copy(&self, purge: LeaderPurge) {
        lock(&self.repairs.0).missed = Some(purge);
        self.home().directory.wake_repairs();
    }

    /// The purge because of which the log waits to be [copied](storage::log::Log::copy_in_place). A new leader ends the wait.
    pub fn missed_purge(&self) -> Option<LeaderPurge> {
        let leader = self.leadership().leader;
        let mut state = lock(&self.repairs.0);
        state.missed.take_if(|it| it.leader != leader);
        state.missed
    }

    pub(crate) fn is_copied_after(&self, purge: LeaderPurge) -> bool {
        let copied_after = lock(&self.repairs.0).copied_after;
        copied_after.is_some_and(|it| it.identity() == purge.identity())
    }

    pub fn note_copied_after(&self, purge: LeaderPurge) {
        lock(&self.repairs.0).copied_after = Some(purge);
        self.end_copy();
    }

    /// Lets the follower fetch again. It requests another copy if it still needs one.
    pub fn end_copy(&self) {
        lock(&self.repairs.0).missed = None;
    }
}

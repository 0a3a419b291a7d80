//! The changes to a log's files that the next flush must make durable.

use std::{mem, sync::Arc};

use crate::segment::Segment;

#[derive(Debug)]
pub(super) struct UnsyncedFiles {
    work: FlushWork,
    /// When the oldest unflushed record was appended, in ms since the epoch.
    oldest_append_ms: Option<i64>,
    /// Whether any file has changed since the log was opened. A flush does not reset this.
    has_changed_since_open: bool,
}

/// The syncs that a flush needs besides that of the active segment.
#[derive(Debug, Default)]
pub(super) struct FlushWork {
    pub(super) sealed_segments: Vec<Arc<Segment>>,
    /// Files were created or renamed since the log's folder was synced.
    pub(super) has_folder_changed: bool,
    pub(super) have_epochs_changed: bool,
    /// The log's folder itself may not be on the disk.
    pub(super) is_folder_new: bool,
}

impl UnsyncedFiles {
    /// `has_changed` says that recovery has changed the log or cannot trust it. The first flush then syncs everything.
    pub(super) fn new(
        sealed_segments: Vec<Arc<Segment>>,
        has_changed: bool,
        oldest_append_ms: Option<i64>,
    ) -> Self {
        let work = FlushWork {
            sealed_segments,
            has_folder_changed: has_changed,
            have_epochs_changed: has_changed,
            is_folder_new: has_changed,
        };
        Self { work, oldest_append_ms, has_changed_since_open: has_changed }
    }

    pub(super) fn has_changed_since_open(&self) -> bool {
        self.has_changed_since_open
    }

    /// Whether a flush has work even if no record is unflushed.
    pub(super) fn has_metadata_changes(&self) -> bool {
        self.work.has_folder_changed || self.work.have_epochs_changed
    }

    pub(super) fn oldest_append_ms(&self) -> Option<i64> {
        self.oldest_append_ms
    }

    pub(super) fn sealed_bytes(&self) -> u64 {
        self.work.sealed_segments.iter().map(|segment| segment.size()).sum()
    }

    pub(super) fn note_append(&mut self, now: i64) {
        self.has_changed_since_open = true;
        self.oldest_append_ms.get_or_insert(now);
    }

    /// Records that a group commit has taken all appends, so that `flush.ms` counts from the next one.
    pub(super) fn note_journaled(&mut self) {
        self.oldest_append_ms = None;
    }

    pub(super) fn note_folder_change(&mut self) {
        self.work.has_folder_changed = true;
        self.has_changed_since_open = true;
    }

    pub(super) fn note_epoch_change(&mut self) {
        self.work.have_epochs_changed = true;
        self.has_changed_since_open = true;
    }

    pub(super) fn note_start_offset_change(&mut self, have_epochs_changed: bool) {
        self.work.have_epochs_changed |= have_epochs_changed;
        self.has_changed_since_open = true;
    }

    pub(super) fn has_segment(&self, segment: &Arc<Segment>) -> bool {
        self.work.sealed_segments.iter().any(|other| Arc::ptr_eq(other, segment))
    }

    pub(super) fn add_segment(&mut self, segment: Arc<Segment>) {
        self.work.sealed_segments.push(segment);
    }

    /// Removes segments from the next flush's work, because they have left the log or are active again.
    pub(super) fn forget_segments(&mut self, is_forgotten: impl Fn(&Arc<Segment>) -> bool) {
        self.work.sealed_segments.retain(|segment| !is_forgotten(segment));
    }

    /// Hands all work to a flush. If that fails, the directory goes offline, so the work never comes back.
    pub(super) fn take(&mut self) -> FlushWork {
        self.oldest_append_ms = None;
        mem::take(&mut self.work)
    }
}

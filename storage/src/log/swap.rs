//! The replacement of segments by rewritten copies, for compaction and for repair.
//!
//! A copy is called `.cleaned` while it is written, and `.swap` once it is on the disk. Recovery uses the copies only if none of them is
//! still called `.cleaned`, so a crash leaves either all old segments or all new ones.

use std::sync::Arc;

use super::{Log, flush::FlushGuard, producer_snapshots::SnapshotFile};
use crate::{error::Error, files::FileStage, segment::Segment};

/// Segments that a job reads without a lock, and may replace.
#[derive(Clone, Copy)]
pub(super) struct SourceSegments<'a> {
    pub(super) log: &'a Log,
    /// The segments, in ascending order.
    pub(super) segments: &'a [Arc<Segment>],
    /// [`Log::truncation_count`] before the segments were read.
    pub(super) truncation_count: u64,
}

impl SourceSegments<'_> {
    /// Whether the segments are still in the log, and the log was neither truncated nor abandoned.
    pub(super) fn are_current(&self) -> bool {
        self.log.truncation_count() == self.truncation_count
            && !self.log.folder.is_abandoned()
            && self.segments.iter().all(|segment| self.log.view().contains(segment))
    }

    /// Puts `copies` in the place of the segments. The copies are sealed, synced and in ascending order.
    ///
    /// Removes the copies and returns `false` if the segments have changed, or after [`Log::end_compaction`]. After an error the caller
    /// must not remove the copies, because the next start may need them to complete the swap.
    pub(super) fn swap(&self, copies: &[Arc<Segment>], now: i64) -> Result<bool, Error> {
        let log = self.log;
        let sources = self.segments;
        // Retention and truncation wait. Appends go on while the files are renamed.
        let _segments = log.lock_segments();
        log.folder.volume.check_online()?;
        if !self.are_current() || log.compaction.is_ended() {
            copies.iter().try_for_each(|copy| copy.remove())?;
            return Ok(false);
        }
        copies.iter().rev().try_for_each(|copy| copy.rename_to(FileStage::Swap))?;
        log.folder.sync_dir()?;

        // The sources are about to be renamed to `.deleted`. Segments that an earlier swap has deleted may still have those names, so they
        // are removed first.
        let deleted_with_same_name =
            log.writer()?.deleted_mut().take_early(|offset| has_base_offset(sources, offset));
        deleted_with_same_name.iter().try_for_each(|segment| segment.remove())?;
        sources.iter().try_for_each(|source| source.mark_deleted())?;
        copies.iter().try_for_each(|copy| copy.rename_to(FileStage::Live))?;

        let mut writer = log.writer()?;
        let mut view = log.view_mut();
        for source in sources {
            debug_assert!(
                source.base_offset < writer.active().segment.base_offset
                    && source.base_offset <= view.recovery_point(),
                "segment {} is replaced, and is active or not synced",
                source.base_offset
            );
        }
        view.replace_segments(sources, copies);
        drop(view);
        writer
            .unsynced_mut()
            .forget_segments(|segment| has_base_offset(sources, segment.base_offset));
        writer.deleted_mut().add(sources, &log.settings(), now);
        let stale_snapshots: Vec<_> = sources
            .iter()
            .map(|source| source.base_offset)
            .filter(|offset| {
                !has_base_offset(copies, *offset) && writer.snapshots_mut().forget(*offset)
            })
            .collect();
        writer.list_as_pending();
        writer.unsynced_mut().note_folder_change();
        drop(writer);
        for offset in stale_snapshots {
            SnapshotFile::new(&log.folder, offset).remove()?;
        }
        Ok(true)
    }
}

/// Makes the records below `end_offset` durable, and lets recovery know that. It would otherwise blame a power cut for the gaps in a copy.
pub(super) fn prepare(log: &Log, end_offset: i64) -> Result<(), Error> {
    FlushGuard::lock(log).leave_journal()?;
    // The later records are flushed too, because their markers decide which records a copy lacks.
    log.flush()?;
    log.folder.volume.ensure_recovery_point_written(&log.name(), end_offset)?;
    // A copy need not have the records below the start offset, so a crash must not lower that offset.
    log.folder.volume.write_start_offsets()
}

fn has_base_offset(segments: &[Arc<Segment>], base_offset: i64) -> bool {
    segments.binary_search_by_key(&base_offset, |segment| segment.base_offset).is_ok()
}

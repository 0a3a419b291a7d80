//! The removal of a log's newest records, which the leader does not have.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use super::{
    Log, holes::HoleDetector, producer_snapshots::SnapshotFile, read::LogReader, retention,
    writer::LogWriter,
};
use crate::{
    epochs::LeaderEpochCache,
    error::Error,
    producers::ProducerTable,
    recovery::{copies::CutPart, remove_epochs},
    segment::{ActiveSegment, Segment},
};

/// One truncation of a log.
pub(super) struct Truncation<'a> {
    log: &'a Log,
    now: i64,
    /// The paths of the `.cut` files to which removed segments have been renamed so far. `None` if removed segments are not kept.
    kept_paths: Option<Vec<PathBuf>>,
}

/// The end of a truncated log in its last segment.
struct CutPoint {
    position: u64,
    end_offset: i64,
}

impl<'a> Truncation<'a> {
    pub(super) fn new(log: &'a Log, now: i64) -> Self {
        Self { log, now, kept_paths: None }
    }

    /// Prepares a truncation that renames whole segments to [kept copies](super::kept_copies).
    pub(super) fn keeping_segments(log: &'a Log, now: i64) -> Self {
        Self { log, now, kept_paths: Some(Vec::new()) }
    }

    pub(super) fn into_kept_paths(self) -> Vec<PathBuf> {
        let mut paths = self.kept_paths.unwrap_or_default();
        paths.sort();
        paths
    }

    /// Saves in a `.cut` file the bytes that a truncation to `to` would cut off the last remaining segment. Returns that file's path.
    pub(super) fn copy_partial_segment(&self, to: i64) -> Result<Option<PathBuf>, Error> {
        let log = self.log;
        LogReader::new(log).retry_if_gone(|| {
            let last = log.view().floor_segment(to).cloned();
            let Some(last) = last else { return Ok(None) };
            let cut = self.cut_point(&last, to)?;
            if cut.end_offset <= log.start_offset() {
                return Ok(None);
            }
            Ok(log.kept_copies.keep(&last, CutPart::From(cut.position), self.now))
        })
    }

    /// Removes the batch that contains `to`, and all later ones. Returns the new log end offset.
    pub(super) fn truncate_to(&mut self, to: i64) -> Result<i64, Error> {
        let log = self.log;
        let removes_records = to < log.end_offset();
        let _segments = if removes_records {
            log.lock_segments_outside_journal()?
        } else {
            log.lock_segments()
        };
        let mut writer = log.writer()?;
        if !removes_records || to >= writer.next_offset() {
            // The new leader does not know an epoch in which this broker led and wrote nothing. If that epoch stayed, the two logs would
            // never be found to agree (KAFKA-10706).
            let end_offset = writer.next_offset();
            if log.view_mut().epochs_mut().truncate_from_end(end_offset) {
                writer.write_epochs()?;
            }
            return Ok(end_offset);
        }
        let view = log.view();
        let start_offset = view.start_offset();
        let last = view.floor_segment(to).cloned();
        drop(view);
        debug_assert!(
            !log.is_in_journal(),
            "a replay of the journal would undo the truncation to {to}"
        );
        writer.count_truncation();
        writer.producer_state_mut().end_backlog();
        let Some(last) = last else {
            // `to` lies below the first local segment, where a tiered log has no producer state. The log is therefore emptied, and fetched
            // again from its start offset, which must not rise.
            let new_start = to.min(start_offset);
            self.reset_to(&mut writer, new_start, &ProducerTable::default())?;
            return Ok(new_start);
        };
        let cut = self.cut_point(&last, to)?;
        if cut.end_offset <= start_offset {
            // No readable record is left. If the start offset is inside a batch, the part of that batch above it goes too.
            let new_start = if cut.end_offset < start_offset { to } else { cut.end_offset };
            let producers = writer.snapshots_mut().load(log, new_start, self.now)?;
            self.reset_to(&mut writer, new_start, &producers)?;
            return Ok(new_start);
        }
        self.cut(&mut writer, last, &cut)?;
        Ok(cut.end_offset)
    }

    /// Removes the segments after `last`, shortens that one, and makes it the active segment.
    fn cut(
        &mut self,
        writer: &mut LogWriter<'_>,
        last: Arc<Segment>,
        cut: &CutPoint,
    ) -> Result<(), Error> {
        let log = self.log;
        let folder = &log.folder;
        let CutPoint { position: size, end_offset } = *cut;
        // The checkpoints are lowered first, so that recovery checks the records that will be written above the cut.
        folder.volume.lower_checkpoints(&log.name(), end_offset)?;
        let mut later = log.view().segments_from(last.base_offset + 1);
        // The newest segment goes first, so that a crash in between leaves no hole.
        later.reverse();
        log.view_mut().truncate(end_offset, &last, size);
        later.iter().for_each(|segment| self.keep(segment));
        let snapshot_offsets = writer.detach_segments(&later, self.now);
        retention::mark_deleted(folder, &later, &snapshot_offsets)?;

        let shortened = last.log.open(folder)?.set_size(size);
        folder.volume.check_io("truncate", &last.log.path(folder), shortened)?;
        // Without these syncs, a power cut could bring the old end back behind the next appends.
        last.sync(false)?;
        folder.sync_dir()?;
        let stays = |relative: i32| last.base_offset + i64::from(relative) < end_offset;
        last.offset_index.truncate(folder, |entry| stays(entry.relative_offset))?;
        last.time_index.truncate(folder, |entry| stays(entry.relative_offset))?;
        last.truncate_aborted(end_offset)?;
        last.reread_max_timestamp(size)?;
        let ends_in_gap = last.damage_start(end_offset)?.1 < end_offset;

        writer.unsynced_mut().forget_segments(|other| Arc::ptr_eq(other, &last));
        writer.resume(ActiveSegment::resume(last, &log.settings(), self.now), end_offset);
        writer.recount_unflushed_bytes();
        writer.unload_producers(end_offset)?;
        writer.write_epochs()?;
        log.demanded_end.fetch_min(end_offset, Relaxed);
        log.marks.note_truncated(end_offset, &log.settings())?;
        if ends_in_gap {
            log.marks.note_compacted(end_offset, 0, &log.settings())?;
        }
        Ok(())
    }

    /// Replaces all segments by an empty one at `new_start`, where the log has these `producers`. The caller holds the locks of
    /// [`Log::lock_segments_outside_journal`].
    pub(super) fn reset_to(
        &mut self,
        writer: &mut LogWriter<'_>,
        new_start: i64,
        producers: &ProducerTable,
    ) -> Result<(), Error> {
        let log = self.log;
        let folder = &log.folder;
        debug_assert!(
            !log.is_in_journal(),
            "a replay of the journal would undo the new start at {new_start}"
        );
        folder.volume.lower_checkpoints(&log.name(), new_start)?;
        writer.count_truncation();
        let mut stale_snapshots = writer.snapshots_mut().forget_all();
        if !producers.is_blank() {
            // The snapshot is written first, so that no crash leaves the new log without producer state. If the old log survives a crash,
            // recovery removes a snapshot beyond its end.
            writer.snapshots_mut().replace(folder, new_start, &producers.encode())?;
            stale_snapshots.remove(&new_start);
        }
        if new_start > 0 {
            // The start offset is checkpointed first, because the process may crash before the new segment exists.
            folder.volume.set_start_offset(&log.name(), new_start, 0, new_start);
            folder.volume.write_start_offsets()?;
        }
        if log.latest_epoch().is_some() {
            remove_epochs(folder)?;
        }
        let segments: Vec<_> = log.view().segments().values().cloned().collect();
        for segment in &segments {
            self.keep(segment);
            segment.mark_deleted()?;
        }
        // The old snapshots are removed before the folder is synced. One at `new_start` knows producers that the new log does not, so a
        // power cut must not bring it back.
        for offset in stale_snapshots {
            SnapshotFile::new(folder, offset).remove()?;
        }
        let active = ActiveSegment::create(folder, new_start, &log.settings(), self.now)?;
        folder.sync_dir()?;
        log.view_mut().reset(new_start, &active.segment, LeaderEpochCache::default());
        // The files are removed without the usual delay, because new segments may get the same names.
        for segment in segments {
            segment.remove()?;
        }

        writer.resume(active, new_start);
        writer.unsynced_mut().forget_segments(|_| true);
        writer.recount_unflushed_bytes();
        writer.unsynced_mut().note_folder_change();
        writer.unload_producers(new_start)?;
        // The pending first batches (`ProducerTable::note_pending_batch`) are forgotten. The new log may begin after such a batch, and
        // would then wait for it and refuse that producer's later batches.
        writer.producer_state_mut().discard_in_flight();
        writer.write_epochs()?;
        log.demanded_end.store(0, Relaxed);
        log.marks.note_truncated(new_start, &log.settings())?;
        // The checkpoints are written at once, because a restart with an old start offset above the new end would delete the records that
        // are appended next.
        writer.report_start_offset();
        folder.volume.write_checkpoints()
    }

    fn keep(&mut self, segment: &Segment) {
        if let Some(paths) = &mut self.kept_paths {
            paths.extend(self.log.kept_copies.keep(segment, CutPart::Whole, self.now));
        }
    }

    fn cut_point(&self, segment: &Segment, to: i64) -> Result<CutPoint, Error> {
        let (position, end_offset) = match segment.locate(to, segment.size()) {
            Ok(Some(batch)) => {
                let header = segment.walk(batch.position, segment.size(), 0, |walk| walk.next())?;
                (batch.position, header.map_or(to, |(_, header)| header.base_offset.min(to)))
            }
            // Damaged or missing records before `to` go too, because the leader has them.
            Ok(None) => {
                let next_base_offset = self.log.view().next_base_offset(to).unwrap_or(to);
                let hole = HoleDetector::new(self.log).find(segment, next_base_offset)?;
                (segment.size(), hole.map_or(to, |hole| hole.start))
            }
            Err(Error::Corrupt { .. }) => segment.damage_start(to)?,
            Err(err) => return Err(err),
        };
        Ok(CutPoint { position, end_offset })
    }
}

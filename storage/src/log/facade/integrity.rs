//! The methods that keep a replica equal to the others: the scrub, repairs, lost segments, and missed tombstones.

use std::{mem, ops::Range, sync::Arc};

use protocol::batch::Batch;

use crate::{
    compaction::PaceCallback,
    error::Error,
    log::{
        Log, PurgeState, RepairError, RepairSource, SegmentFindings,
        holes::HoleDetector,
        repair::{LogDownload, SegmentRepair},
        scrub::SegmentScrub,
    },
};

/// The scrub and repairs.
impl Log {
    /// Returns the first of these offsets at which a segment begins. The active segment counts only if it was last written before
    /// `written_before`, in ms since the epoch.
    pub fn next_segment_to_scrub(&self, offsets: Range<i64>, written_before: i64) -> Option<i64> {
        let view = self.view();
        let mut rest = view.segments().range(offsets.start..).map(|(_, segment)| segment);
        let segment = Arc::clone(rest.next().filter(|first| first.base_offset < offsets.end)?);
        let is_sealed = rest.next().is_some();
        drop(view);
        (is_sealed || segment.modified().ok()? < written_before).then_some(segment.base_offset)
    }

    /// Requests an early scrub of the segment with this base offset.
    pub fn mark_suspect(&self, base_offset: i64) {
        self.folder.mark_suspect(base_offset);
    }

    /// Returns the base offsets of the segments in which a reader has met damage since the last call.
    pub fn take_suspects(&self) -> Vec<i64> {
        Vec::from_iter(mem::take(&mut *self.folder.suspects.lock()))
    }

    /// Checks the segment with this base offset. It reads past the page cache, and an unreadable sector counts as damage. Returns `None` if
    /// `pace` has stopped it, or if the segment has left the log or was truncated.
    pub fn scrub_segment(
        &self,
        base_offset: i64,
        now: i64,
        pace: PaceCallback<'_>,
    ) -> Result<Option<SegmentFindings>, Error> {
        SegmentScrub::new(self, base_offset, now).run(pace)
    }

    /// Replaces the damage that a scrub has found. Waits for the disk, for the replicas and for a compaction in progress.
    pub fn repair(
        &self,
        findings: &SegmentFindings,
        replicas: &[&dyn RepairSource],
        now: i64,
        pace: PaceCallback<'_>,
    ) -> Result<(), RepairError> {
        SegmentRepair::new(self, findings, replicas, now).run(pace)
    }

    /// The number of repairs of segments since the log was opened.
    pub fn repair_count(&self) -> u64 {
        self.damage.repair_count()
    }
}

/// Segments that were removed while the log was closed.
impl Log {
    /// Treats the oldest records as missing (a hole) if their segment files were removed, so that a repair brings them back. A leader would
    /// otherwise have its followers delete their copies.
    pub fn restore_lost_start(&self, now: i64) -> Result<(), Error> {
        HoleDetector::new(self).restore_lost_start(now)
    }

    /// Takes the place of [`Self::restore_lost_start`] in a log without another replica. It only logs the lost offsets.
    pub fn report_lost_start(&self) {
        HoleDetector::new(self).report_lost_start();
    }

    /// Returns whether the log's end offset was below its recovery point when it was opened.
    pub fn has_lost_end(&self) -> bool {
        self.damage.has_lost_end()
    }

    /// Works like [`Self::has_lost_end`], but returns `true` only once.
    pub fn take_lost_end(&self) -> bool {
        self.damage.take_lost_end()
    }

    /// Lets readers skip the segments that are missing now, because the operator has accepted their loss.
    pub fn accept_lost_segments(&self) -> Result<(), Error> {
        self.delete_records(self.start_offset())?;
        self.marks.note_compacted(self.end_offset(), 0, &self.settings())
    }
}

/// Followers of a compacted log, which must not miss a tombstone or a marker that the leader has purged.
impl Log {
    /// Returns the extent of this log's purges. The first call may read a file.
    pub fn purges(&self) -> Result<PurgeState, Error> {
        self.marks.purges(self)
    }

    /// Whether the log may keep records that the leader has deleted, if it accepts batches that leave a gap at the offset `gap`.
    pub fn would_miss_purge(&self, leader: PurgeState, gap: i64) -> Result<bool, Error> {
        let is_covered = self.marks.get()?.is_complete_copy_for(leader);
        Ok(gap < leader.purged_end && !is_covered)
    }

    /// Whether batches without a gap need [`Self::note_leader_purges`] too. That is so while the log ends below the offset up to which an
    /// earlier leader had compacted, because the current leader may have compacted less.
    pub fn is_below_source_cleaned_end(&self) -> Result<bool, Error> {
        Ok(self.end_offset() < self.marks.get()?.source_cleaned_end())
    }

    /// Records the leader's purges in the compaction marks. It must precede an append of batches that have a gap, and any append to a log
    /// for which [`Self::is_below_source_cleaned_end`] is true. The `leader` must have reported its purges after it sent the batches.
    /// Apache Kafka reports none. Waits for the disk.
    pub fn note_leader_purges(
        &self,
        leader: Option<PurgeState>,
        batches: &[Batch],
        high_watermark: i64,
    ) -> Result<(), Error> {
        self.marks.note_fetched(
            leader,
            self.end_offset(),
            batches,
            high_watermark,
            &self.settings(),
        )
    }

    /// If the log is empty, records that it needs none of the tombstones and markers that the `leader` has purged, as after a finished
    /// [download](Self::download_from_leader). Returns whether the log is empty. If so, it may take only batches that the leader sends from
    /// now on.
    pub fn mark_complete_copy_if_empty(&self, leader: PurgeState) -> Result<bool, Error> {
        let is_empty = self.start_offset() == self.end_offset();
        if is_empty {
            self.marks.update(&self.settings(), |marks| {
                marks.begin_copy(leader);
                marks.finish_copy();
            })?;
        }
        Ok(is_empty)
    }

    /// Replaces the log's records by the leader's, segment by segment if the leader has compacted them all. Afterwards the log misses none
    /// of the `leader`'s purges, and no transaction is open that a purged marker had ended.
    ///
    /// `replica` is that leader, and has reported its purges before this call.
    pub fn download_from_leader(
        &self,
        replica: &dyn RepairSource,
        leader: PurgeState,
        now: i64,
        pace: PaceCallback<'_>,
    ) -> Result<(), RepairError> {
        if leader.cleaned_end < self.end_offset() {
            return self.download_in_one_swap(replica, now, pace).map(drop);
        }
        LogDownload::begin(self, replica, now)?.replace_one_by_one(leader, pace)
    }

    /// Works like [`Self::download_from_leader`], but `replica` may be any ISR member, and all segments are replaced in one step. That
    /// member's compactions keep their tombstones while a repair reads from it. Returns the offset at which the downloaded records end.
    pub(crate) fn download_in_one_swap(
        &self,
        replica: &dyn RepairSource,
        now: i64,
        pace: PaceCallback<'_>,
    ) -> Result<i64, RepairError> {
        LogDownload::begin(self, replica, now)?.replace_at_once(pace)
    }
}

//! The marks that say how far compactions have removed records from a log.
//!
//! A follower that has missed a purge (see below) fetches all its records again from another replica. That is a *copy*. The marks also
//! say how far the copy has got, and how far its source had compacted.
//!
//! A compaction removes a tombstone or a transaction marker only after an earlier one has removed the records that it ends. That is a
//! *purge*. A follower that has those records and never gets the tombstone would keep a deleted key, or serve an aborted record.
//!
//! The [`CompactionMarks`] reach the disk before the change that they describe. They are read when they are first needed. Apache Kafka and
//! sordini 0.4.0 ignore the file, so their compactions count as having purged all that `cleaner-offset-checkpoint` covers.
//!
//! ```text
//! 0                    the version of this file
//! 5000 4200 0 0 0      compacted_end, purged_end, copied_end, source_cleaned_end, source_epoch
//! 2b7e1516             a CRC-32C of the lines before
//! ```

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use protocol::batch::{Batch, BatchHeader};

use super::{Log, folder_name, next_serial};
use crate::{
    checkpoint,
    config::LogSettings,
    error::Error,
    files::{LogFolder, read_small},
    lock_order::{RankedMutex, ranks},
    recovery::COMPACTION_MARKS_FILE,
};

/// The extent of a log's purges, which it reports to the replicas that copy it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PurgeState {
    /// No tombstone or marker is missing from this offset on.
    pub purged_end: i64,
    /// A number that changes with each purge, and is unique in the process.
    pub serial: u64,
    /// The leader epoch of the offset before `purged_end`.
    pub end_epoch: i32,
    /// The log is compacted up to this offset: it has no record that a tombstone or a marker below this offset deletes or aborts.
    pub cleaned_end: i64,
    pub latest_epoch: i32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct CompactionMarks {
    /// No record was removed from this offset on, so a gap there is damage.
    compacted_end: i64,
    /// No tombstone or marker is missing from this offset on.
    purged_end: i64,
    /// The records below this offset were copied from replicas that had compacted at least up to `source_cleaned_end`. No tombstone or
    /// marker below `source_cleaned_end` deletes or aborts any of them, so it does no harm if a leader has purged those.
    copied_end: i64,
    /// The offset up to which every source of the copied records had compacted its log.
    source_cleaned_end: i64,
    /// The latest leader epoch of the copy's source. After an unclean election, later epochs have other records at the same offsets.
    source_epoch: i32,
}

/// The `copied_end` of a finished copy. It covers the records that are fetched afterwards.
const ALL_COPIED: i64 = i64::MAX;

/// The file with a log's [`CompactionMarks`]. Each change is on the disk when its call returns.
#[derive(Debug)]
pub(super) struct MarksFile {
    folder: Arc<LogFolder>,
    write_lock: RankedMutex<(), { ranks::MARKS_FILE }>,
    /// The marks, once they have been needed.
    cached: RankedMutex<Option<CompactionMarks>, { ranks::MARKS }>,
    exists: AtomicBool,
    purge_serial: AtomicU64,
    /// Without a valid file, there may be gaps below this offset.
    default_compacted_end: i64,
}

/// Returns the first offset from `start` on whose record the batches may lack.
pub fn first_gap(mut start: i64, batches: &[Batch]) -> Option<i64> {
    for header in batches.iter().map(Batch::header) {
        if start < header.base_offset || has_lost_records(header) {
            return Some(start);
        }
        start = header.next_offset();
    }
    None
}

/// Whether compaction has removed records from the batch. A mirror's gap filler has never had any.
pub(super) fn has_lost_records(header: &BatchHeader) -> bool {
    header.record_count <= header.last_offset_delta && !header.fills_gap()
}

impl MarksFile {
    pub(super) fn new(folder: Arc<LogFolder>, exists: bool, default_compacted_end: i64) -> Self {
        Self {
            folder,
            write_lock: RankedMutex::default(),
            cached: RankedMutex::default(),
            exists: AtomicBool::new(exists),
            purge_serial: AtomicU64::new(next_serial()),
            default_compacted_end,
        }
    }

    /// Returns the marks. The first call may read the file.
    pub(super) fn get(&self) -> Result<CompactionMarks, Error> {
        if let Some(marks) = *self.cached.lock() {
            return Ok(marks);
        }
        let marks = self.read()?;
        Ok(*self.cached.lock().get_or_insert(marks))
    }

    /// Whether records may have been removed from the segment with this base offset.
    pub(super) fn may_have_gaps(&self, base_offset: i64) -> Result<bool, Error> {
        Ok(base_offset < self.get()?.compacted_end)
    }

    pub(super) fn purges(&self, log: &Log) -> Result<PurgeState, Error> {
        let purged_end = self.get()?.purged_end;
        let cleaned_end = self.cleaned_offset();
        let view = log.view();
        Ok(PurgeState {
            purged_end,
            serial: self.purge_serial.load(Ordering::SeqCst),
            end_epoch: view.epochs().at(purged_end - 1).unwrap_or(0),
            cleaned_end,
            latest_epoch: view.epochs().latest().unwrap_or(0),
        })
    }

    /// Records that compaction may have removed records below `end`, and tombstones or markers below `purged_end`. The call must precede
    /// the removal.
    pub(super) fn note_compacted(
        &self,
        end: i64,
        purged_end: i64,
        settings: &LogSettings,
    ) -> Result<(), Error> {
        self.update(settings, |marks| {
            marks.compacted_end = marks.compacted_end.max(end);
            if 0 < purged_end {
                self.add_purge(marks, purged_end);
            }
        })
    }

    /// Lowers the marks after a truncation to `end`, because the records that are appended from there on have not been compacted.
    pub(super) fn note_truncated(&self, end: i64, settings: &LogSettings) -> Result<(), Error> {
        self.update(settings, |marks| {
            marks.compacted_end = marks.compacted_end.min(end);
            marks.purged_end = marks.purged_end.min(end);
        })
    }

    /// Takes over the gaps and purges of the leader's batches, which a follower is about to append at `start`.
    pub(super) fn note_fetched(
        &self,
        leader: Option<PurgeState>,
        start: i64,
        batches: &[Batch],
        high_watermark: i64,
        settings: &LogSettings,
    ) -> Result<(), Error> {
        let end = batches.last().map_or(start, |batch| batch.header().next_offset());
        self.update(settings, |marks| {
            if start < marks.source_cleaned_end {
                marks.lower_source_cleaned_end(leader.map_or(0, |leader| leader.cleaned_end));
            }
            if let Some(gap) = first_gap(start, batches) {
                let purged_end = leader.map_or(end, |leader| leader.purged_end);
                if gap < purged_end {
                    self.add_purge(marks, purged_end);
                }
                if marks.compacted_end < end {
                    // The mark jumps to the high watermark, so that a follower that catches up need not rewrite the file for each fetch.
                    marks.compacted_end = high_watermark.max(end);
                }
            }
        })
    }

    /// Changes the marks. A compacted log gets the file even without a change, because its next start would otherwise have to allow gaps
    /// anywhere.
    pub(super) fn update(
        &self,
        settings: &LogSettings,
        change: impl FnOnce(&mut CompactionMarks),
    ) -> Result<(), Error> {
        let _lock = self.write_lock.lock();
        let before = self.get()?;
        let mut marks = before;
        change(&mut marks);
        let lacks_file = settings.compact && !self.exists.load(Ordering::Relaxed);
        if marks != before || lacks_file {
            self.folder.volume.check_online()?;
            let replace = |path: &_| checkpoint::replace(self.folder.disk(), path, &marks.encode());
            self.folder.with_path("write", COMPACTION_MARKS_FILE, replace)?;
            self.exists.store(true, Ordering::Relaxed);
            *self.cached.lock() = Some(marks);
        }
        Ok(())
    }

    fn add_purge(&self, marks: &mut CompactionMarks, end: i64) {
        marks.purged_end = marks.purged_end.max(end);
        self.purge_serial.store(next_serial(), Ordering::SeqCst);
    }

    fn read(&self) -> Result<CompactionMarks, Error> {
        let bytes = if self.exists.load(Ordering::Relaxed) {
            self.folder.with_path("read", COMPACTION_MARKS_FILE, |path| {
                read_small(self.folder.disk(), path)
            })?
        } else {
            None
        };
        let stored = bytes.and_then(|bytes| CompactionMarks::decode(&bytes));
        let mut marks = stored.unwrap_or_default();
        let cleaned_offset = self.cleaned_offset();
        if marks.compacted_end < cleaned_offset {
            // Another program has compacted the log.
            marks.compacted_end = cleaned_offset;
            marks.purged_end = marks.purged_end.max(cleaned_offset);
        }
        if stored.is_none() {
            marks.compacted_end = marks.compacted_end.max(self.default_compacted_end);
        }
        Ok(marks)
    }

    /// The log's entry in `cleaner-offset-checkpoint`, or 0.
    fn cleaned_offset(&self) -> i64 {
        self.folder.volume.cleaned_offset(&folder_name(&self.folder)).unwrap_or(0)
    }
}

impl CompactionMarks {
    pub(super) fn compacted_end(self) -> i64 {
        self.compacted_end
    }

    pub(super) fn copied_end(self) -> i64 {
        self.copied_end
    }

    pub(super) fn source_cleaned_end(self) -> i64 {
        self.source_cleaned_end
    }

    /// Whether the log has finished a copy, and needs none of the tombstones and markers that this leader has purged.
    pub(super) fn is_complete_copy_for(self, leader: PurgeState) -> bool {
        self.copied_end == ALL_COPIED && self.is_unaffected_by_purges_of(leader)
    }

    pub(super) fn begin_copy(&mut self, source: PurgeState) {
        self.copied_end = 0;
        self.source_cleaned_end = source.cleaned_end;
        self.source_epoch = source.latest_epoch;
    }

    /// Resumes an earlier copy if its records need none of the tombstones and markers that this leader has purged. Otherwise begins anew.
    pub(super) fn resume_or_begin_copy(&mut self, leader: PurgeState) {
        if !self.is_unaffected_by_purges_of(leader) {
            self.begin_copy(leader);
        }
        self.lower_source_cleaned_end(leader.cleaned_end);
    }

    pub(super) fn advance_copy(&mut self, end_offset: i64) {
        self.copied_end = end_offset;
    }

    pub(super) fn finish_copy(&mut self) {
        self.copied_end = ALL_COPIED;
    }

    /// Records that the log may get outdated records from `cleaned_end` on, because its source has compacted no further.
    pub(super) fn lower_source_cleaned_end(&mut self, cleaned_end: i64) {
        self.source_cleaned_end = self.source_cleaned_end.min(cleaned_end);
    }

    /// Records that the log has records from a replica that may not have compacted them at all.
    pub(super) fn forget_source(&mut self) {
        self.source_cleaned_end = 0;
    }

    /// Whether the copied records need none of the tombstones and markers that this leader has purged. That is so if their source had
    /// compacted at least as far as the purges reach, and the purges end in a leader epoch no later than the source's latest.
    fn is_unaffected_by_purges_of(self, leader: PurgeState) -> bool {
        leader.purged_end <= self.source_cleaned_end && leader.end_epoch <= self.source_epoch
    }

    fn encode(self) -> Vec<u8> {
        let lines = format!(
            "0\n{} {} {} {} {}\n",
            self.compacted_end,
            self.purged_end,
            self.copied_end,
            self.source_cleaned_end,
            self.source_epoch
        );
        format!("{lines}{:08x}\n", crc32c::crc32c(lines.as_bytes())).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(bytes).ok()?.split_whitespace().skip(1);
        let mut offset = || words.next()?.parse::<i64>().ok();
        let marks = Self {
            compacted_end: offset()?,
            purged_end: offset()?,
            copied_end: offset()?,
            source_cleaned_end: offset()?,
            source_epoch: i32::try_from(offset()?).ok()?,
        };
        (marks.encode() == bytes).then_some(marks)
    }
}

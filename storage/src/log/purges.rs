//! What compactions have removed from a log, and what the log has taken from other replicas.
//!
//! A compaction removes a tombstone or a transaction marker only after an earlier one has removed the records that it ends. That is a
//! *purge*. A follower that has those records and never gets the tombstone would keep a deleted key, or serve an aborted record.
//!
//! The [`Marks`] are stored beside the segments before anything happens that they describe. They are read when they are first needed.
//! Apache Kafka and 0.4.0 ignore the file, so their compactions count as having purged all that `cleaner-offset-checkpoint` covers.
//!
//! ```text
//! 0                    the version of this file
//! 5000 4200 0 0 0      the marks, in the order of their fields
//! 2b7e1516             a CRC-32C of the lines before
//! ```

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use protocol::batch::Batch;

use super::{Log, NEXT_SERIAL};
use crate::{checkpoint, error::Error, files::read_small, mutex::lock, recovery::MARKS};

/// What a log tells the replicas that copy it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Purges {
    /// No tombstone or marker is missing from this offset on.
    pub end_offset: i64,
    /// It changes with each purge, and is unique in the process.
    pub serial: u64,
    /// The leader epoch of the offset before `end_offset`.
    pub end_epoch: i32,
    /// The log has no record that a tombstone or a marker below this offset ends.
    pub cleaned_end: i64,
    pub latest_epoch: i32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Marks {
    /// No record was removed from this offset on, so a gap there is damage.
    pub(super) compacted_end: i64,
    /// [`Purges::end_offset`]
    pub(super) purged_end: i64,
    /// The records below this offset come from replicas whose [`Purges::cleaned_end`] was at least `source_cleaned_end`. Those purges
    /// that end at or below it therefore cannot concern them.
    pub(super) copied_end: i64,
    pub(super) source_cleaned_end: i64,
    /// The [`Purges::latest_epoch`] of the copy's source. After an unclean election, later epochs have other records at the same offsets.
    pub(super) source_epoch: i32,
}

/// The [`Marks::copied_end`] of a finished copy. It covers the records that are fetched afterwards.
pub(super) const ALL_COPIED: i64 = i64::MAX;

/// The file of a log's marks.
#[derive(Debug)]
pub(super) struct MarksFile {
    /// `None` until they are first needed.
    marks: Mutex<Option<Marks>>,
    /// Held while the file is replaced. No other lock of the log is taken under it.
    writing: Mutex<()>,
    exists: AtomicBool,
    /// [`Purges::serial`]
    serial: AtomicU64,
    /// Without a valid file, there may be gaps below this offset.
    unknown_end: i64,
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
    /// The first call may read a file.
    pub fn purges(&self) -> Result<Purges, Error> {
        let end_offset = self.marks()?.purged_end;
        let cleaned_end = self.place.volume.cleaned_offset(&self.name());
        let view = self.view();
        Ok(Purges {
            end_offset,
            serial: self.marks.serial.load(Ordering::SeqCst),
            end_epoch: view.epochs.at(end_offset - 1).unwrap_or(0),
            cleaned_end: cleaned_end.unwrap_or(0),
            latest_epoch: view.epochs.latest().unwrap_or(0),
        })
    }

    /// Whether later compactions keep tombstones and markers beyond `delete.retention.ms`.
    pub fn set_keeps_tombstones(&self, keeps: bool) {
        self.keeps_tombstones.store(keeps, Ordering::Relaxed);
    }

    /// Whether the log may keep records that the leader has deleted, if it goes on over a gap at this offset.
    pub fn would_miss(&self, leader: Purges, gap: i64) -> Result<bool, Error> {
        let marks = self.marks()?;
        let is_covered = marks.copied_end == ALL_COPIED && marks.source_covers(leader);
        Ok(gap < leader.end_offset && !is_covered)
    }

    /// Whether batches without a gap need [`Self::note_leader`] too. They may come from a leader that has compacted less than the last.
    pub fn is_behind_its_source(&self) -> Result<bool, Error> {
        Ok(self.end_offset() < self.marks()?.source_cleaned_end)
    }

    /// Must precede the append of batches that have a gap, or to a log that is [behind its source](Self::is_behind_its_source). The
    /// `leader` has told its purges after it has sent them, or tells none, as Apache Kafka. Waits for the disk.
    pub fn note_leader(
        &self,
        leader: Option<Purges>,
        batches: &[Batch],
        high_watermark: i64,
    ) -> Result<(), Error> {
        let start = self.end_offset();
        let end = batches.last().map_or(start, |it| it.header().next_offset());
        self.update_marks(|marks| {
            if start < marks.source_cleaned_end {
                let cleaned_end = leader.map_or(0, |it| it.cleaned_end);
                marks.source_cleaned_end = marks.source_cleaned_end.min(cleaned_end);
            }
            if let Some(gap) = first_gap(start, batches) {
                let purged_end = leader.map_or(end, |it| it.end_offset);
                if gap < purged_end {
                    self.add_purge(marks, purged_end);
                }
                if marks.compacted_end < end {
                    // One write then covers the whole backlog.
                    marks.compacted_end = high_watermark.max(end);
                }
            }
        })
    }

    /// An empty log needs no copy, if it takes only batches that the `leader` sends from now on. Returns whether it is empty.
    pub fn copy_if_empty(&self, leader: Purges) -> Result<bool, Error> {
        let is_empty = self.start_offset() == self.end_offset();
        if is_empty {
            self.update_marks(|marks| {
                marks.begin_copy(leader);
                marks.copied_end = ALL_COPIED;
            })?;
        }
        Ok(is_empty)
    }

    /// Must precede the change that removes records below `end`, and tombstones or markers below `purged_end`.
    pub(super) fn note_compacted(&self, end: i64, purged_end: i64) -> Result<(), Error> {
        self.update_marks(|marks| {
            marks.compacted_end = marks.compacted_end.max(end);
            if 0 < purged_end {
                self.add_purge(marks, purged_end);
            }
        })
    }

    fn add_purge(&self, marks: &mut Marks, end: i64) {
        marks.purged_end = marks.purged_end.max(end);
        self.marks.serial.store(next_serial(), Ordering::SeqCst);
    }

    /// Nothing is missing of the records that will be appended from `end` on.
    pub(super) fn note_truncated(&self, end: i64) -> Result<(), Error> {
        self.update_marks(|marks| {
            marks.compacted_end = marks.compacted_end.min(end);
            marks.purged_end = marks.purged_end.min(end);
        })
    }

    /// Whether records may have been removed from the segment with this base offset.
    pub(super) fn may_have_gaps(&self, base_offset: i64) -> Result<bool, Error> {
        Ok(base_offset < self.marks()?.compacted_end)
    }

    pub(super) fn marks(&self) -> Result<Marks, Error> {
        if let Some(marks) = *lock(&self.marks.marks) {
            return Ok(marks);
        }
        let read = self.read_marks()?;
        Ok(*lock(&self.marks.marks).get_or_insert(read))
    }

    /// Returns when the changed marks are on the disk. A compacted log gets the file even without a change, because its next start would
    /// otherwise have to allow gaps anywhere.
    pub(super) fn update_marks(&self, change: impl FnOnce(&mut Marks)) -> Result<(), Error> {
        let _one = lock(&self.marks.writing);
        let before = self.marks()?;
        let mut marks = before;
        change(&mut marks);
        let lacks_file = self.config().compact && !self.marks.exists.load(Ordering::Relaxed);
        if marks != before || lacks_file {
            self.place.volume.check()?;
            let replace = |path: &_| checkpoint::replace(self.place.disk(), path, &marks.encode());
            self.place.at("write", MARKS, replace)?;
            self.marks.exists.store(true, Ordering::Relaxed);
            *lock(&self.marks.marks) = Some(marks);
        }
        Ok(())
    }

    fn read_marks(&self) -> Result<Marks, Error> {
        let read = |path: &_| read_small(self.place.disk(), path);
        let bytes = if self.marks.exists.load(Ordering::Relaxed) {
            self.place.at("read", MARKS, read)?
        } else {
            None
        };
        let stored = bytes.and_then(|it| Marks::decode(&it));
        let mut marks = stored.unwrap_or_default();
        let cleaned = self.place.volume.cleaned_offset(&self.name()).unwrap_or(0);
        if marks.compacted_end < cleaned {
            // Another program has compacted the log.
            marks.compacted_end = cleaned;
            marks.purged_end = marks.purged_end.max(cleaned);
        }
        if stored.is_none() {
            marks.compacted_end = marks.compacted_end.max(self.marks.unknown_end);
        }
        Ok(marks)
    }
}

impl MarksFile {
    pub(super) fn new(exists: bool, unknown_end: i64) -> Self {
        Self {
            marks: Mutex::new(None),
            writing: Mutex::new(()),
            exists: AtomicBool::new(exists),
            serial: AtomicU64::new(next_serial()),
            unknown_end,
        }
    }
}

fn next_serial() -> u64 {
    NEXT_SERIAL.fetch_add(1, Ordering::Relaxed)
}

impl Marks {
    /// Whether the copied records cannot be concerned by the purges of this leader.
    pub(super) fn source_covers(self, leader: Purges) -> bool {
        leader.end_offset <= self.source_cleaned_end && leader.end_epoch <= self.source_epoch
    }

    pub(super) fn begin_copy(&mut self, source: Purges) {
        self.copied_end = 0;
        self.source_cleaned_end = source.cleaned_end;
        self.source_epoch = source.latest_epoch;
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

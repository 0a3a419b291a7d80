//! A segment: a `.log` file of consecutive batches, with its indexes.
//!
//! Readers use [`Segment`] for a segment of any age. [`ActiveSegment`] is the writer's side of the newest one. Sealing it writes the
//! buffered index entries, and the segment does not change afterwards.

mod aborted;
mod active;
mod unchecked_ranges;
mod writeback;

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::batch::{Batch, BatchHeader};

pub(crate) use self::active::ActiveSegment;
use self::unchecked_ranges::UncheckedRanges;
use crate::{
    batch_walk::{BatchConstraints, BatchWalk, SegmentPart},
    error::Error,
    files::{FileHandle, FileKind, FileStage, LogFolder, OpenFile},
    index::{OffsetEntry, SparseIndex, TimeEntry},
};

/// The read-ahead in bytes for a walk from an index entry to an offset. It is the default distance between two entries.
const LOOKUP_CHUNK_SIZE: usize = 4096;

pub(crate) const NO_TIMESTAMP: i64 = -1;

/// The offset and the timestamp of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub offset: i64,
    pub timestamp: i64,
    /// The epoch of the leader that wrote the record. `None` if only the time index was consulted.
    pub leader_epoch: Option<i32>,
}

/// The position and the size of a batch in its segment's file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchLocation {
    pub(crate) position: u64,
    pub(crate) size: usize,
    /// The lowest base offset that the batch can have.
    pub(crate) min_base_offset: i64,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    pub(crate) folder: Arc<LogFolder>,
    pub(crate) log: FileHandle,
    pub(crate) offset_index: SparseIndex<OffsetEntry>,
    pub(crate) time_index: SparseIndex<TimeEntry>,
    pub(crate) txn_index: FileHandle,
    txn_checksums: FileHandle,
    pub(crate) has_txn_checksums: AtomicBool,
    /// Whether there is a `.txnindex`.
    has_txn_index: AtomicBool,
    /// The `.txnindex` may have changes that are not synced.
    is_txn_index_unsynced: AtomicBool,
    /// The number of entries in the `.txnindex`, and the last offset of its last entry. `None` until the first abort needs them.
    txn_index_end: Mutex<Option<(usize, i64)>>,
    /// The number of bytes that readers may see.
    size: AtomicU64,
    /// The size up to which the file is to be written back. It is 0 unless the segment is queued for the write-back thread.
    writeback_end: AtomicU64,
    /// A hash of the segment's path. It keeps segments that were created together from rolling or being written back together.
    path_hash: u64,
    /// The byte ranges of the log file whose batches must be checked before they are sent.
    pub(crate) unchecked: UncheckedRanges,
    /// One of the batches that this process has written or checked has no records.
    has_empty_batch: AtomicBool,
    /// The position and the size of the last batch above 16 MiB that has failed its CRC. Its length is likely wrong. It is remembered so
    /// that each retry of a client does not read it again.
    pub(crate) last_corrupt_huge_batch: Mutex<(u64, usize)>,
    /// The last scrub has found damage in the segment.
    pub(crate) is_damaged: AtomicBool,
    /// Producer state was loaded from the segment's batches.
    pub(crate) was_replayed_for_producers: AtomicBool,
    /// The largest timestamp, and the last offset of the batch that has it. `None` until it is first needed.
    cached_max_timestamp: Mutex<Option<(i64, i64)>>,
}

impl Segment {
    /// Creates the state for a segment that was found on the disk.
    pub(crate) fn existing(
        folder: &Arc<LogFolder>,
        base_offset: i64,
        size: u64,
        has_txn_index: bool,
    ) -> Segment {
        let unchecked = UncheckedRanges::default();
        unchecked.reset(size);
        Segment {
            base_offset,
            folder: Arc::clone(folder),
            log: FileHandle::new(base_offset, FileKind::Log),
            offset_index: SparseIndex::existing(base_offset, FileKind::OffsetIndex),
            time_index: SparseIndex::existing(base_offset, FileKind::TimeIndex),
            txn_index: FileHandle::new(base_offset, FileKind::TxnIndex),
            txn_checksums: FileHandle::new(base_offset, FileKind::TxnChecksums),
            has_txn_checksums: AtomicBool::new(false),
            has_txn_index: AtomicBool::new(has_txn_index),
            is_txn_index_unsynced: AtomicBool::new(has_txn_index),
            txn_index_end: Mutex::new(None),
            size: AtomicU64::new(size),
            writeback_end: AtomicU64::new(0),
            path_hash: BuildHasherDefault::<DefaultHasher>::new()
                .hash_one((folder.dir(), base_offset)),
            unchecked,
            has_empty_batch: AtomicBool::new(false),
            last_corrupt_huge_batch: Mutex::default(),
            is_damaged: AtomicBool::new(false),
            was_replayed_for_producers: AtomicBool::new(false),
            cached_max_timestamp: Mutex::new(None),
        }
    }

    fn new(folder: &Arc<LogFolder>, base_offset: i64) -> Segment {
        let mut segment = Segment::existing(folder, base_offset, 0, false);
        segment.offset_index = SparseIndex::empty(base_offset, FileKind::OffsetIndex);
        segment.time_index = SparseIndex::empty(base_offset, FileKind::TimeIndex);
        segment.cached_max_timestamp = Mutex::new(Some((NO_TIMESTAMP, base_offset)));
        segment
    }

    /// Creates the state for a segment that a compaction or a repair is about to write, in files with the suffix `.cleaned`.
    fn cleaned(folder: &Arc<LogFolder>, base_offset: i64) -> Segment {
        let segment = Segment::new(folder, base_offset);
        for handle in segment.handles() {
            handle.set_initial_stage(FileStage::Cleaned);
        }
        segment
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    /// Notes whether the batch is empty. Call it for each batch that is written or checked.
    pub(crate) fn note_batch(&self, header: &BatchHeader) {
        if header.record_count == 0 {
            self.has_empty_batch.store(true, Ordering::Release);
        }
    }

    pub(crate) fn has_empty_batch(&self) -> bool {
        self.has_empty_batch.load(Ordering::Acquire)
    }

    /// Finds the first batch that ends at or after `offset`, if it begins below the position `end`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if there is damage where the batch should be. Earlier damage is skipped.
    pub(crate) fn locate(&self, offset: i64, end: u64) -> Result<Option<BatchLocation>, Error> {
        let mut walk = self.walk_to(offset, end)?;
        let mut found = walk.next();
        let mut before = None;
        loop {
            let damage = match found {
                Ok(Some((at, header))) if header.last_offset() < offset => {
                    found = walk.next();
                    before = Some((at, header.size));
                    continue;
                }
                Ok(batch) => {
                    // A wrong length or record count in the previous batch would look like a gap in the offsets, so its CRC is checked.
                    if let Some((at, size)) = before.take()
                        && batch.is_none_or(|(_, header)| offset < header.base_offset)
                        && self.unchecked.overlaps(&(at..at + 1))
                        && !walk.has_valid_crc(at, size)?
                    {
                        return Err(self.mark_suspect(self.corrupt(at, "the batch's CRC is wrong")));
                    }
                    let Some((position, header)) = batch else {
                        return Ok(None);
                    };
                    let size = header.size;
                    let min_base_offset = walk.min_base_offset();
                    let has_no_gap = header.base_offset == min_base_offset
                        && header.last_offset_delta < header.record_count;
                    if has_no_gap || !walk.is_last_batch_misplaced()? {
                        return Ok(Some(BatchLocation { position, size, min_base_offset }));
                    }
                    self.corrupt(position, "the batch has the offsets of another one")
                }
                Err(damage @ Error::Corrupt { .. }) => {
                    walk.skip_damage()?;
                    damage
                }
                Err(err) => return Err(err),
            };
            let damage = self.mark_suspect(damage);
            found = walk.next();
            before = None;
            let reaches_offset =
                matches!(&found, Ok(Some((_, next))) if next.base_offset <= offset);
            if !reaches_offset {
                return Err(damage);
            }
        }
    }

    /// Returns the base offset of the first intact batch that begins after `offset`, and before the position `end`.
    pub(crate) fn next_intact_base_offset(
        &self,
        offset: i64,
        end: u64,
        constraints: &BatchConstraints,
    ) -> Result<Option<i64>, Error> {
        let mut walk = self.walk_to(offset, end)?;
        while let Some(part) = walk.next_part(constraints)? {
            if let SegmentPart::Intact(_, header) = part
                && offset < header.base_offset
            {
                return Ok(Some(header.base_offset));
            }
        }
        Ok(None)
    }

    /// Returns the position of the damage that hides `offset`, and the end offset of the batches before it.
    pub(crate) fn damage_start(&self, offset: i64) -> Result<(u64, i64), Error> {
        let mut walk = self.walk_to(offset, self.size())?;
        let position = loop {
            match walk.next() {
                Ok(Some((at, header)))
                    if header.last_offset() < offset && walk.has_valid_crc(at, header.size)? => {}
                Ok(Some((at, _))) => {
                    walk.step_back_to(at);
                    break at;
                }
                Ok(None) => break walk.position(),
                Err(Error::Corrupt { .. }) => break walk.find_damage()?.0,
                Err(err) => return Err(err),
            }
        };
        Ok((position, walk.next_offset()))
    }

    /// Marks the segment for the scrub, because a reader has found this damage. Returns the same error.
    pub(crate) fn mark_suspect(&self, damage: Error) -> Error {
        self.folder.mark_suspect(self.base_offset);
        damage
    }

    pub(crate) fn corrupt(&self, position: u64, reason: &'static str) -> Error {
        Error::Corrupt { path: self.log.path(&self.folder), position, reason }
    }

    /// Returns a walk that reaches `offset` below the position `end`. It begins at an index entry that agrees with its batch.
    pub(crate) fn walk_to(&self, offset: i64, end: u64) -> Result<BatchWalk<'_>, Error> {
        /// After this many wrong entries, the walk begins at the segment's start.
        const TRIES: usize = 8;
        let mut relative = offset - self.base_offset;
        for attempt in 0..TRIES {
            // Entries at or beyond `end` are ignored, because the index of a truncated file may still have them.
            let is_before = |entry: &OffsetEntry| {
                i64::from(entry.relative_offset) <= relative
                    && u64::try_from(entry.position).unwrap_or(0) < end
            };
            let Some(entry) = self.offset_index.last_where(&self.folder, is_before)? else {
                break;
            };
            let position = u64::try_from(entry.position).unwrap_or(0);
            relative = i64::from(entry.relative_offset) - 1;
            let mut walk = BatchWalk::new(self, position, end, LOOKUP_CHUNK_SIZE)?;
            // An entry need not have the last offset of its batch: Apache Kafka 3 gives it the offset of the last record in several
            // batches, which compaction may have shortened. After the first attempt, any batch that ends before `offset` is accepted too.
            let matches_entry = |header: &BatchHeader| {
                (header.base_offset..header.next_offset())
                    .contains(&(self.base_offset + relative + 1))
                    || 0 < attempt && header.last_offset() < offset
            };
            if let Some(header) = walk
                .header_at(position)?
                .filter(|header| self.base_offset <= header.base_offset && matches_entry(header))
            {
                return Ok(walk.with_min_base_offset(header.base_offset));
            }
        }
        BatchWalk::new(self, 0, end, LOOKUP_CHUNK_SIZE)
    }

    /// Reads from the log file. If the read must wait for the disk, the whole segment counts as unchecked again, because the kernel's
    /// read-ahead may load other batches too.
    pub(crate) fn read_at(
        &self,
        file: &OpenFile,
        buffer: &mut [u8],
        position: u64,
    ) -> Result<usize, Error> {
        if self.log.check_io(&self.folder, "read", file.read_now_at(buffer, position))? {
            return Ok(buffer.len());
        }
        self.unchecked.reset(self.size());
        self.log.check_io(&self.folder, "read", file.read_at(buffer, position))
    }

    /// Returns the position of the last indexed batch at or before `position`.
    pub(crate) fn indexed_position_before(&self, position: u64) -> Result<Option<u64>, Error> {
        let start = |entry: &OffsetEntry| u64::try_from(entry.position).unwrap_or(0);
        let entry = self.offset_index.last_where(&self.folder, |entry| start(entry) <= position)?;
        Ok(entry.as_ref().map(start))
    }

    /// Calls `visit` with a walk that begins with the batch at `position`.
    pub(crate) fn walk<T>(
        &self,
        position: u64,
        end: u64,
        chunk_size: usize,
        visit: impl FnOnce(&mut BatchWalk<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        visit(&mut BatchWalk::new(self, position, end, chunk_size)?)
    }

    /// Returns the largest timestamp so far, or -1 if there is none, and the last offset of the batch that has it.
    pub(crate) fn max_timestamp_and_offset(&self) -> Result<(i64, i64), Error> {
        let known = *self.cached_max_timestamp.lock();
        if let Some(max_so_far) = known {
            return Ok(max_so_far);
        }
        let max_so_far = self.max_timestamp_in_index()?;
        self.set_max_timestamp_and_offset(max_so_far);
        Ok(max_so_far)
    }

    /// Returns the largest timestamp and its offset according to the last entry of the time index.
    fn max_timestamp_in_index(&self) -> Result<(i64, i64), Error> {
        let Some(entry) = self.time_index.last(&self.folder)? else {
            return Ok((NO_TIMESTAMP, self.base_offset));
        };
        let offset = self.base_offset + i64::from(entry.relative_offset);
        Ok((entry.timestamp, offset))
    }

    pub(crate) fn set_max_timestamp_and_offset(&self, max_so_far: (i64, i64)) {
        *self.cached_max_timestamp.lock() = Some(max_so_far);
    }

    /// Recomputes the largest timestamp of the batches before the position `end`. It reads from the last entry of the time index on,
    /// because that index may have lost more of its end than the offset index.
    pub(crate) fn reread_max_timestamp(&self, end: u64) -> Result<(), Error> {
        let mut max_so_far = self.max_timestamp_in_index()?;
        let mut walk = self.walk_to(max_so_far.1, end)?;
        while let Some((_, header)) = walk.next_skipping_damage()? {
            if header.max_timestamp > max_so_far.0 {
                max_so_far = (header.max_timestamp, header.last_offset());
            }
        }
        self.set_max_timestamp_and_offset(max_so_far);
        Ok(())
    }

    /// Returns the timestamp that retention uses: that of the newest record, or the file's modification time if no record has one.
    pub(crate) fn largest_timestamp(&self) -> Result<i64, Error> {
        match self.max_timestamp_and_offset()? {
            (timestamp, _) if timestamp >= 0 => Ok(timestamp),
            _ => self.modified(),
        }
    }

    /// Returns the time of the last write to the log file, in ms since the epoch.
    pub(crate) fn modified(&self) -> Result<i64, Error> {
        let folder = &self.folder;
        self.log.with_path("stat", folder, |path| folder.disk().modified(path))
    }

    /// Finds the first record at or after the offset `start` whose timestamp is at least `timestamp`.
    pub(crate) fn find_timestamp(
        &self,
        timestamp: i64,
        start: i64,
        end: u64,
    ) -> Result<Option<TimestampOffset>, Error> {
        // All records up to the entry's offset are older.
        let entry =
            self.time_index.last_where(&self.folder, |entry| entry.timestamp < timestamp)?;
        let after = entry
            .map_or(self.base_offset, |entry| self.base_offset + i64::from(entry.relative_offset));
        self.first_record(after.max(start), end, start, |header, record_timestamp| {
            header.max_timestamp >= timestamp && record_timestamp >= timestamp
        })
    }

    /// Finds the first record that has the segment's largest timestamp.
    pub(crate) fn find_max_timestamp(&self, end: u64) -> Result<Option<TimestampOffset>, Error> {
        let (timestamp, last_offset) = self.max_timestamp_and_offset()?;
        if timestamp < 0 {
            return Ok(None);
        }
        self.first_record(last_offset, end, self.base_offset, |header, record_timestamp| {
            header.max_timestamp == timestamp && record_timestamp == timestamp
        })
    }

    /// Finds the first record at or after the offset `start` that `wanted` accepts, in a walk from the offset `from`. `wanted` gets the
    /// batch's header and the record's timestamp. A batch's records are read only if `wanted` accepts the batch's largest timestamp.
    fn first_record(
        &self,
        from: i64,
        end: u64,
        start: i64,
        wanted: impl Fn(&BatchHeader, i64) -> bool,
    ) -> Result<Option<TimestampOffset>, Error> {
        let mut walk = self.walk_to(from, end)?;
        while let Some((at, header)) = walk.next_skipping_damage()? {
            if header.last_offset() < start || !wanted(&header, header.max_timestamp) {
                continue;
            }
            let bytes = bytes::Bytes::copy_from_slice(walk.batch(at, header.size)?);
            let corrupt = |_| self.corrupt(at, "the batch's records cannot be read");
            let Ok(batch) = Batch::parse(bytes) else {
                walk.skip_damage()?;
                continue;
            };
            let found = batch
                .find_record(|offset, record_timestamp| {
                    start <= offset && wanted(&header, record_timestamp)
                })
                .map_err(corrupt)?;
            if let Some((offset, timestamp)) = found {
                return Ok(Some(TimestampOffset {
                    offset,
                    timestamp,
                    leader_epoch: (header.leader_epoch >= 0).then_some(header.leader_epoch),
                }));
            }
        }
        Ok(None)
    }

    /// Returns an offset at or after the end of the `size` bytes at `position`, according to the index. The reader of those bytes needs the
    /// aborted transactions only up to there. `None` stands for the end of the segment.
    pub(crate) fn offset_bound_after(
        &self,
        position: u64,
        size: usize,
    ) -> Result<Option<i64>, Error> {
        let end = position + size as u64;
        let entry = self.offset_index.first_where_not(&self.folder, |entry| {
            u64::try_from(entry.position).unwrap_or(0) < end
        })?;
        let Some(entry) = entry else { return Ok(None) };
        // The entry is checked against its batch, because a bound that is too low would hide aborted transactions.
        let at = u64::try_from(entry.position).unwrap_or(0);
        let bound = self.base_offset + i64::from(entry.relative_offset);
        let header = BatchWalk::new(self, at, self.size(), 0)?.header_at(at)?;
        Ok(header.filter(|header| end <= at && header.last_offset() <= bound).map(|_| bound))
    }

    /// Syncs the log file, and the index of aborted transactions, which the recovery scan cannot rebuild. If `with_indexes` is set, it also
    /// syncs the other indexes, which is needed before recovery trusts those of a sealed segment.
    pub(crate) fn sync(&self, with_indexes: bool) -> Result<(), Error> {
        self.sync_file(&self.log)?;
        self.sync_aborted()?;
        if with_indexes {
            self.sync_file(&self.offset_index.handle)?;
            self.sync_file(&self.time_index.handle)?;
        }
        Ok(())
    }

    /// Starts writing the log file to the disk, without waiting for it.
    pub(crate) fn start_writeback(&self) {
        if let Ok(file) = self.log.open(&self.folder) {
            // This is only a hint. A write that fails here is reported by the sync that follows.
            let _ = file.start_writeback();
        }
    }

    /// Syncs the index of aborted transactions, if it has changed. Only this index has the first offset of a transaction that was aborted
    /// below the recovery point: recovery does not read that far back, and producer snapshots list only open transactions.
    pub(crate) fn sync_aborted(&self) -> Result<(), Error> {
        if self.is_txn_index_unsynced.swap(false, Ordering::AcqRel) {
            self.sync_file(&self.txn_index)?;
        }
        Ok(())
    }

    fn sync_file(&self, handle: &FileHandle) -> Result<(), Error> {
        let done = handle.open(&self.folder)?.sync();
        let path = handle.path(&self.folder);
        self.folder.volume.check_io("fsync", &path, done)
    }

    fn handles(&self) -> [&FileHandle; 5] {
        [
            &self.log,
            &self.offset_index.handle,
            &self.time_index.handle,
            &self.txn_index,
            &self.txn_checksums,
        ]
    }

    /// Renames the files to `.deleted`. Current readers can still read them.
    pub(crate) fn mark_deleted(&self) -> Result<(), Error> {
        self.rename_to(FileStage::Deleted)
    }

    pub(crate) fn rename_to(&self, stage: FileStage) -> Result<(), Error> {
        self.handles().iter().try_for_each(|handle| handle.rename_to(stage, &self.folder))
    }

    /// Removes the files, which no reader needs any more.
    pub(crate) fn remove(&self) -> Result<(), Error> {
        self.handles().iter().try_for_each(|handle| handle.remove(&self.folder))
    }

    /// Closes the segment's files.
    pub(crate) fn close(&self) {
        for handle in self.handles() {
            handle.close(&self.folder);
        }
    }
}

impl Drop for Segment {
    /// Closes the files, which no caller can use any more. An open file would keep its space even after it is removed.
    fn drop(&mut self) {
        self.close();
    }
}

//! A segment: a `.log` file of batches in a row, with its indexes.
//!
//! [`Segment`] is what readers use, of any age. [`Active`] is the writer's side of the newest one;
//! sealing it writes out what the indexes hold in memory, and it will not change again.

mod aborted;
mod active;
mod unchecked_ranges;
mod writeback;

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use protocol::batch::{Batch, Header};

pub(crate) use self::active::Active;
use self::unchecked_ranges::Unchecked;
use crate::{
    error::Error,
    files::{Handle, Kind, Open, Place, Stage},
    index::{Index, OffsetEntry, TimeEntry},
    mutex::lock,
    read::{Expected, Part, Walk},
};

/// Read ahead when walking from an index entry to an offset: the distance between two entries.
const LOOKUP_CHUNK: usize = 4096;

pub(crate) const NO_TIMESTAMP: i64 = -1;

/// A record's time and place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub offset: i64,
    pub timestamp: i64,
    /// Of the leader that wrote it; `None` where only the time index was asked.
    pub leader_epoch: Option<i32>,
}

/// Where a batch lies.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Located {
    pub(crate) position: u64,
    pub(crate) size: usize,
    /// The least base offset that it can have.
    pub(crate) floor: i64,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    pub(crate) place: Arc<Place>,
    pub(crate) log: Handle,
    pub(crate) offsets: Index<OffsetEntry>,
    pub(crate) times: Index<TimeEntry>,
    pub(crate) txns: Handle,
    txn_checksums: Handle,
    pub(crate) has_txn_checksums: AtomicBool,
    /// Whether there is a `.txnindex`.
    has_txns: AtomicBool,
    /// It may not be on the disk as it is.
    txns_changed: AtomicBool,
    /// How many entries the `.txnindex` has and the last one's last offset; unknown until an abort comes.
    txns_end: Mutex<Option<(usize, i64)>>,
    /// Bytes that readers may see.
    size: AtomicU64,
    /// The size up to which it is to be written back. 0 unless it is in the queue of the thread that does that.
    writeback_end: AtomicU64,
    /// A hash of its path. It keeps segments that were created together from rolling or being written back together.
    spread: u64,
    pub(crate) unchecked: Unchecked,
    /// One of the batches that this process has written or checked has no records.
    has_empty_batch: AtomicBool,
    /// The position and the size of the last huge batch that has failed its CRC. Its length is likely wrong, and clients retry it.
    pub(crate) huge_damaged: Mutex<(u64, usize)>,
    /// The last check has found damage.
    pub(crate) is_damaged: AtomicBool,
    /// Producer state was loaded from its batches.
    pub(crate) was_replayed: AtomicBool,
    /// The largest timestamp and the last offset of the batch that has it; unknown until asked.
    newest: Mutex<Option<(i64, i64)>>,
}

impl Segment {
    /// A segment found on disk.
    pub(crate) fn existing(
        place: &Arc<Place>,
        base_offset: i64,
        size: u64,
        has_txns: bool,
    ) -> Segment {
        let unchecked = Unchecked::default();
        unchecked.reset(size);
        Segment {
            base_offset,
            place: Arc::clone(place),
            log: Handle::new(base_offset, Kind::Log),
            offsets: Index::existing(base_offset, Kind::OffsetIndex),
            times: Index::existing(base_offset, Kind::TimeIndex),
            txns: Handle::new(base_offset, Kind::TxnIndex),
            txn_checksums: Handle::new(base_offset, Kind::TxnChecksums),
            has_txn_checksums: AtomicBool::new(false),
            has_txns: AtomicBool::new(has_txns),
            txns_changed: AtomicBool::new(has_txns),
            txns_end: Mutex::new(None),
            size: AtomicU64::new(size),
            writeback_end: AtomicU64::new(0),
            spread: BuildHasherDefault::<DefaultHasher>::new().hash_one((place.dir(), base_offset)),
            unchecked,
            has_empty_batch: AtomicBool::new(false),
            huge_damaged: Mutex::default(),
            is_damaged: AtomicBool::new(false),
            was_replayed: AtomicBool::new(false),
            newest: Mutex::new(None),
        }
    }

    fn new(place: &Arc<Place>, base_offset: i64) -> Segment {
        let mut segment = Segment::existing(place, base_offset, 0, false);
        segment.offsets = Index::empty(base_offset, Kind::OffsetIndex);
        segment.times = Index::empty(base_offset, Kind::TimeIndex);
        segment.newest = Mutex::new(Some((NO_TIMESTAMP, base_offset)));
        segment
    }

    /// A segment that compaction is about to write.
    fn cleaned(place: &Arc<Place>, base_offset: i64) -> Segment {
        let segment = Segment::new(place, base_offset);
        for handle in segment.handles() {
            handle.begin_at(Stage::Cleaned);
        }
        segment
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    /// Call it for each batch that is written or checked.
    pub(crate) fn note_batch(&self, header: &Header) {
        if header.record_count == 0 {
            self.has_empty_batch.store(true, Ordering::Release);
        }
    }

    pub(crate) fn has_empty_batch(&self) -> bool {
        self.has_empty_batch.load(Ordering::Acquire)
    }

    /// The first batch that ends at or after `offset`, if it begins below the position `end`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if there is damage where the batch should be. Damage before it is passed over.
    pub(crate) fn locate(&self, offset: i64, end: u64) -> Result<Option<Located>, Error> {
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
                    // A wrong length or count in the batch before would pass for a gap.
                    if let Some((at, size)) = before.take()
                        && batch.is_none_or(|(_, it)| offset < it.base_offset)
                        && self.unchecked.touches(&(at..at + 1))
                        && !walk.is_whole(at, size)?
                    {
                        return Err(self.suspect(self.corrupt(at, "the batch's CRC is wrong")));
                    }
                    let Some((position, header)) = batch else {
                        return Ok(None);
                    };
                    let size = header.size;
                    let floor = walk.floor();
                    let is_dense = header.base_offset == floor
                        && header.last_offset_delta < header.record_count;
                    if is_dense || !walk.is_misplaced()? {
                        return Ok(Some(Located { position, size, floor }));
                    }
                    self.corrupt(position, "the batch has the offsets of another one")
                }
                Err(damage @ Error::Corrupt { .. }) => {
                    walk.pass_damage()?;
                    damage
                }
                Err(err) => return Err(err),
            };
            let damage = self.suspect(damage);
            found = walk.next();
            before = None;
            let goes_on = matches!(&found, Ok(Some((_, next))) if next.base_offset <= offset);
            if !goes_on {
                return Err(damage);
            }
        }
    }

    /// The base offset of the first intact batch that begins after `offset`, and before the position `end`.
    pub(crate) fn next_batch(
        &self,
        offset: i64,
        end: u64,
        expected: &Expected,
    ) -> Result<Option<i64>, Error> {
        let mut walk = self.walk_to(offset, end)?;
        while let Some(part) = walk.next_part(expected)? {
            if let Part::Intact(_, header) = part
                && offset < header.base_offset
            {
                return Ok(Some(header.base_offset));
            }
        }
        Ok(None)
    }

    /// Where the damage begins that hides `offset`, and the offset after the batches before it.
    pub(crate) fn damage_start(&self, offset: i64) -> Result<(u64, i64), Error> {
        let mut walk = self.walk_to(offset, self.size())?;
        let position = loop {
            match walk.next() {
                Ok(Some((at, header)))
                    if header.last_offset() < offset && walk.is_whole(at, header.size)? => {}
                Ok(Some((at, _))) => {
                    walk.reject(at);
                    break at;
                }
                Ok(None) => break walk.position(),
                Err(Error::Corrupt { .. }) => break walk.find_damage()?.0,
                Err(err) => return Err(err),
            }
        };
        Ok((position, walk.next_offset()))
    }

    /// Has the segment checked, because a reader has met this damage.
    pub(crate) fn suspect(&self, damage: Error) -> Error {
        self.place.suspect(self.base_offset);
        damage
    }

    pub(crate) fn corrupt(&self, position: u64, reason: &'static str) -> Error {
        Error::Corrupt { path: self.log.path(&self.place), position, reason }
    }

    /// A walk that finds `offset` below the position `end`. It begins at an index entry that agrees with its batch.
    pub(crate) fn walk_to(&self, offset: i64, end: u64) -> Result<Walk<'_>, Error> {
        /// So many entries are tried before the walk begins at the segment's start.
        const TRIES: usize = 8;
        let mut relative = offset - self.base_offset;
        for attempt in 0..TRIES {
            // A file that was cut has entries beyond its end.
            let is_before = |it: &OffsetEntry| {
                i64::from(it.relative_offset) <= relative
                    && u64::try_from(it.position).unwrap_or(0) < end
            };
            let Some(entry) = self.offsets.last_where(&self.place, is_before)? else {
                break;
            };
            let position = u64::try_from(entry.position).unwrap_or(0);
            relative = i64::from(entry.relative_offset) - 1;
            let mut walk = Walk::new(self, position, end, LOOKUP_CHUNK)?;
            // Apache Kafka 3 gives an entry the offset of the last record in several batches, which compaction may have shortened.
            let agrees = |it: &Header| {
                (it.base_offset..it.next_offset()).contains(&(self.base_offset + relative + 1))
                    || 0 < attempt && it.last_offset() < offset
            };
            if let Some(header) = walk
                .header_at(position)?
                .filter(|it| self.base_offset <= it.base_offset && agrees(it))
            {
                return Ok(walk.after(header.base_offset));
            }
        }
        Walk::new(self, 0, end, LOOKUP_CHUNK)
    }

    /// Reads from the log file. If that waits for the disk, no batch counts as checked any more, because the kernel reads ahead.
    pub(crate) fn read_at(
        &self,
        file: &Open,
        buffer: &mut [u8],
        position: u64,
    ) -> Result<usize, Error> {
        if self.log.done(&self.place, "read", file.read_now_at(buffer, position))? {
            return Ok(buffer.len());
        }
        self.unchecked.reset(self.size());
        self.log.done(&self.place, "read", file.read_at(buffer, position))
    }

    /// The last place at or before `position` where the index knows that a batch starts.
    pub(crate) fn known_start(&self, position: u64) -> Result<Option<u64>, Error> {
        let start = |entry: &OffsetEntry| u64::try_from(entry.position).unwrap_or(0);
        let entry = self.offsets.last_where(&self.place, |entry| start(entry) <= position)?;
        Ok(entry.as_ref().map(start))
    }

    /// Headers from the batch at `position` on.
    pub(crate) fn walk<T>(
        &self,
        position: u64,
        end: u64,
        chunk: usize,
        visit: impl FnOnce(&mut Walk<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        visit(&mut Walk::new(self, position, end, chunk)?)
    }

    /// The largest timestamp so far (-1: none) and the last offset of the batch that has it.
    pub(crate) fn newest(&self) -> Result<(i64, i64), Error> {
        let known = *lock(&self.newest);
        if let Some(newest) = known {
            return Ok(newest);
        }
        let newest = self.newest_indexed()?;
        self.set_newest(newest);
        Ok(newest)
    }

    /// As [`Self::newest`], by the last entry of the time index.
    fn newest_indexed(&self) -> Result<(i64, i64), Error> {
        let Some(entry) = self.times.last(&self.place)? else {
            return Ok((NO_TIMESTAMP, self.base_offset));
        };
        let offset = self.base_offset + i64::from(entry.relative_offset);
        Ok((entry.timestamp, offset))
    }

    pub(crate) fn set_newest(&self, newest: (i64, i64)) {
        *lock(&self.newest) = Some(newest);
    }

    /// Finds the largest timestamp again, of the batches before position `end`: from the last entry
    /// of the time index on, which may have lost more of its end than the offset index.
    pub(crate) fn reread_newest(&self, end: u64) -> Result<(), Error> {
        let mut newest = self.newest_indexed()?;
        let mut walk = self.walk_to(newest.1, end)?;
        while let Some((_, header)) = walk.next_whole()? {
            if header.max_timestamp > newest.0 {
                newest = (header.max_timestamp, header.last_offset());
            }
        }
        self.set_newest(newest);
        Ok(())
    }

    /// For retention: of the newest record, or of the file where records have no time.
    pub(crate) fn largest_timestamp(&self) -> Result<i64, Error> {
        match self.newest()? {
            (timestamp, _) if timestamp >= 0 => Ok(timestamp),
            _ => self.modified(),
        }
    }

    /// When the log file was last written, in ms since the epoch.
    pub(crate) fn modified(&self) -> Result<i64, Error> {
        let place = &self.place;
        self.log.ask("stat", place, |path| place.disk().modified(path))
    }

    /// The first record at or after `start` whose time is at or after `timestamp`.
    pub(crate) fn find_timestamp(
        &self,
        timestamp: i64,
        start: i64,
        end: u64,
    ) -> Result<Option<TimestampOffset>, Error> {
        // All records up to the entry's offset are older.
        let entry = self.times.last_where(&self.place, |entry| entry.timestamp < timestamp)?;
        let after = entry
            .map_or(self.base_offset, |entry| self.base_offset + i64::from(entry.relative_offset));
        self.first_record(after.max(start), end, start, |header, record| {
            header.max_timestamp >= timestamp && record >= timestamp
        })
    }

    /// The first record that has the segment's largest timestamp.
    pub(crate) fn find_newest(&self, end: u64) -> Result<Option<TimestampOffset>, Error> {
        let (timestamp, last_offset) = self.newest()?;
        if timestamp < 0 {
            return Ok(None);
        }
        self.first_record(last_offset, end, self.base_offset, |header, record| {
            header.max_timestamp == timestamp && record == timestamp
        })
    }

    /// The first record at or after `start` that is wanted, walking from where `from` is. `wanted`
    /// sees the batch and the record's time; batches are only opened when their largest time is
    /// wanted too.
    fn first_record(
        &self,
        from: i64,
        end: u64,
        start: i64,
        wanted: impl Fn(&Header, i64) -> bool,
    ) -> Result<Option<TimestampOffset>, Error> {
        let mut walk = self.walk_to(from, end)?;
        while let Some((at, header)) = walk.next_whole()? {
            if header.last_offset() < start || !wanted(&header, header.max_timestamp) {
                continue;
            }
            let bytes = bytes::Bytes::copy_from_slice(walk.batch(at, header.size)?);
            let corrupt = |_| self.corrupt(at, "the batch's records cannot be read");
            let Ok(batch) = Batch::parse(bytes) else {
                walk.pass_damage()?;
                continue;
            };
            let found = batch
                .find_record(|offset, time| start <= offset && wanted(&header, time))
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

    /// An offset at or after the end of the `size` bytes at `position`, by the index: the bound up
    /// to which aborted transactions matter to their reader. `None`: the end of the segment.
    pub(crate) fn bound_after(&self, position: u64, size: usize) -> Result<Option<i64>, Error> {
        let end = position + size as u64;
        let entry = self.offsets.first_where_not(&self.place, |entry| {
            u64::try_from(entry.position).unwrap_or(0) < end
        })?;
        let Some(entry) = entry else { return Ok(None) };
        // A damaged entry could hide aborted transactions.
        let at = u64::try_from(entry.position).unwrap_or(0);
        let bound = self.base_offset + i64::from(entry.relative_offset);
        let header = Walk::new(self, at, self.size(), 0)?.header_at(at)?;
        Ok(header.filter(|it| end <= at && it.last_offset() <= bound).map(|_| bound))
    }

    /// Makes the log file durable, and what cannot be found again in it: the aborted transactions.
    /// With `indexes` those too, as a sealed segment's must be before recovery trusts them.
    pub(crate) fn sync(&self, indexes: bool) -> Result<(), Error> {
        self.sync_file(&self.log)?;
        self.sync_aborted()?;
        if indexes {
            self.sync_file(&self.offsets.handle)?;
            self.sync_file(&self.times.handle)?;
        }
        Ok(())
    }

    /// Starts writing the log file to the disk, without waiting for it.
    pub(crate) fn start_writeback(&self) {
        if let Ok(file) = self.log.get(&self.place) {
            // A hint: what fails here fails again, and is seen, in the sync that follows.
            let _ = file.start_writeback();
        }
    }

    /// Where a transaction began that is aborted below the recovery point, no scan looks for any
    /// more, and producer snapshots know only those that are open.
    pub(crate) fn sync_aborted(&self) -> Result<(), Error> {
        if self.txns_changed.swap(false, Ordering::AcqRel) {
            self.sync_file(&self.txns)?;
        }
        Ok(())
    }

    fn sync_file(&self, handle: &Handle) -> Result<(), Error> {
        let done = handle.get(&self.place)?.sync();
        let path = handle.path(&self.place);
        self.place.volume.done("fsync", &path, done)
    }

    fn handles(&self) -> [&Handle; 5] {
        [&self.log, &self.offsets.handle, &self.times.handle, &self.txns, &self.txn_checksums]
    }

    /// Renames the files to `.deleted`; who reads them still can.
    pub(crate) fn mark_deleted(&self) -> Result<(), Error> {
        self.rename_to(Stage::Deleted)
    }

    pub(crate) fn rename_to(&self, stage: Stage) -> Result<(), Error> {
        self.handles().iter().try_for_each(|handle| handle.rename_to(stage, &self.place))
    }

    /// Removes the files, which nobody looks for any more.
    pub(crate) fn remove(&self) -> Result<(), Error> {
        self.handles().iter().try_for_each(|handle| handle.remove(&self.place))
    }

    /// Gives the file descriptors back.
    pub(crate) fn close(&self) {
        for handle in self.handles() {
            handle.close(&self.place);
        }
    }
}

impl Drop for Segment {
    /// Nobody could use its files any more: open, they would keep the space of a segment whose files
    /// are removed.
    fn drop(&mut self) {
        self.close();
    }
}

//! The two sparse indexes of a segment, from offset to position and from timestamp to offset.
//!
//! Entries ascend, so both indexes use a binary search. The newest entries of the active segment are in memory, and reach the file in
//! batches. Older entries are read from the file on demand. The files are never memory-mapped, because ten thousand partitions have more
//! index files than a process may have mappings. Recovery rewrites the entries that a crash has lost.

use std::{io::IoSlice, sync::Arc};

use parking_lot::Mutex;

use crate::{
    disk::write_all,
    error::Error,
    files::{FileHandle, FileKind, LogFolder, OpenFile, read_small},
};

/// One entry of an index file.
pub trait IndexEntry: Copy + std::fmt::Debug {
    const SIZE: usize;
    fn encode(self, into: &mut Vec<u8>);
    /// Decodes an entry from exactly [`IndexEntry::SIZE`] bytes.
    fn decode(bytes: &[u8]) -> Option<Self>;
    /// Whether `next` may follow this entry.
    fn ascends(self, next: Self) -> bool;
    /// Whether the entry is all zeros, like the unwritten part of a file.
    fn is_zero(self) -> bool;
}

/// An entry of an `.index` file: the batch at `position` ends with this offset, relative to the segment's base offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetEntry {
    pub relative_offset: i32,
    pub position: i32,
}

impl IndexEntry for OffsetEntry {
    const SIZE: usize = 8;

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.relative_offset.to_be_bytes());
        into.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<OffsetEntry> {
        let (relative_offset, rest) = bytes.split_first_chunk()?;
        Some(OffsetEntry {
            relative_offset: i32::from_be_bytes(*relative_offset),
            position: i32::from_be_bytes(*rest.first_chunk()?),
        })
    }

    fn ascends(self, next: OffsetEntry) -> bool {
        self.relative_offset < next.relative_offset && self.position < next.position
    }

    fn is_zero(self) -> bool {
        (self.relative_offset, self.position) == (0, 0)
    }
}

/// An entry of a `.timeindex` file: no record up to this offset is newer than `timestamp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    pub timestamp: i64,
    pub relative_offset: i32,
}

impl IndexEntry for TimeEntry {
    const SIZE: usize = 12;

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.timestamp.to_be_bytes());
        into.extend_from_slice(&self.relative_offset.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<TimeEntry> {
        let (timestamp, rest) = bytes.split_first_chunk()?;
        Some(TimeEntry {
            timestamp: i64::from_be_bytes(*timestamp),
            relative_offset: i32::from_be_bytes(*rest.first_chunk()?),
        })
    }

    fn ascends(self, next: TimeEntry) -> bool {
        self.timestamp < next.timestamp && self.relative_offset < next.relative_offset
    }

    fn is_zero(self) -> bool {
        (self.timestamp, self.relative_offset) == (0, 0)
    }
}

/// Decodes the entries of a whole index file, as far as they ascend. Kafka's active files end in zeros up to their preallocated size, and a
/// crash can leave zeros too.
pub fn decode_ascending<E: IndexEntry>(bytes: &[u8]) -> Vec<E> {
    let mut entries: Vec<E> = Vec::new();
    for entry in bytes.chunks_exact(E::SIZE).filter_map(E::decode) {
        match entries.last() {
            Some(last) if !last.ascends(entry) => break,
            None if entry.is_zero() => break,
            _ => entries.push(entry),
        }
    }
    entries
}

/// When this many entries are buffered in memory, they are written to the file.
const BUFFERED_ENTRIES_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct SparseIndex<E> {
    pub(crate) handle: FileHandle,
    state: Mutex<IndexState<E>>,
}

#[derive(Debug)]
struct IndexState<E> {
    /// The number of entries in the file, or `None` until it is first needed.
    written_count: Option<usize>,
    /// The entries that follow those in the file, oldest first.
    buffered: Vec<E>,
    /// The newest entry. It is cached so that an append need not read the file.
    last: Option<E>,
}

impl<E: IndexEntry> SparseIndex<E> {
    /// Creates an index whose file will be created with its first entries.
    pub(crate) fn empty(base_offset: i64, kind: FileKind) -> SparseIndex<E> {
        SparseIndex::new(base_offset, kind, Some(0))
    }

    /// Creates an index for a file that exists.
    pub(crate) fn existing(base_offset: i64, kind: FileKind) -> SparseIndex<E> {
        SparseIndex::new(base_offset, kind, None)
    }

    fn new(base_offset: i64, kind: FileKind, written_count: Option<usize>) -> SparseIndex<E> {
        SparseIndex {
            handle: FileHandle::new(base_offset, kind),
            state: Mutex::new(IndexState { written_count, buffered: Vec::new(), last: None }),
        }
    }

    /// Notes that the file is missing. It will be created with its first entries, like that of a new segment.
    pub(crate) fn note_missing(&self) {
        self.state.lock().written_count = Some(0);
    }

    fn written_count(&self, folder: &LogFolder) -> Result<usize, Error> {
        if let Some(written_count) = self.state.lock().written_count {
            return Ok(written_count);
        }
        let size = self.handle.with_path("stat", folder, |path| folder.disk().size(path))?;
        let written_count = usize::try_from(size).unwrap_or(usize::MAX) / E::SIZE;
        self.state.lock().written_count = Some(written_count);
        Ok(written_count)
    }

    pub(crate) fn count(&self, folder: &LogFolder) -> Result<usize, Error> {
        let (written_count, buffered) = {
            let state = self.state.lock();
            (state.written_count, state.buffered.len())
        };
        Ok(written_count.map_or_else(|| self.written_count(folder), Ok)? + buffered)
    }

    pub(crate) fn last(&self, folder: &LogFolder) -> Result<Option<E>, Error> {
        if let Some(last) = self.state.lock().last {
            return Ok(Some(last));
        }
        let written_count = self.written_count(folder)?;
        if written_count == 0 {
            return Ok(None);
        }
        let file = self.handle.open(folder)?;
        let last = self.read(folder, &file, written_count - 1, 1)?.pop();
        self.state.lock().last = last;
        Ok(last)
    }

    /// Buffers an entry, and writes the buffer to the file when it is full.
    ///
    /// Only the log's writer may call this method, [`Self::write_buffered`], [`Self::truncate_to_entries`] and [`Self::truncate`].
    pub(crate) fn push(&self, folder: &LogFolder, entry: E) -> Result<(), Error> {
        let buffered_count = {
            let mut state = self.state.lock();
            state.buffered.push(entry);
            state.last = Some(entry);
            state.buffered.len()
        };
        if buffered_count < BUFFERED_ENTRIES_MAX {
            return Ok(());
        }
        self.write_buffered(folder)
    }

    /// Writes the buffered entries to the file. Readers are not blocked: they find the entries in memory until the file has them.
    pub(crate) fn write_buffered(&self, folder: &LogFolder) -> Result<(), Error> {
        let written_count = self.written_count(folder)?;
        let mut bytes = Vec::new();
        let count = {
            let state = self.state.lock();
            for entry in &state.buffered {
                entry.encode(&mut bytes);
            }
            state.buffered.len()
        };
        if count == 0 {
            return Ok(());
        }
        let file = self.handle.create(folder)?;
        let position = (written_count * E::SIZE) as u64;
        let done = write_all(&**file, &mut [IoSlice::new(&bytes)], position);
        self.handle.check_io(folder, "write", done)?;
        let mut state = self.state.lock();
        state.written_count = Some(written_count + count);
        state.buffered.drain(..count);
        state.buffered.shrink_to(0);
        Ok(())
    }

    /// Truncates the file to `kept`, which must be its first entries, and drops all others.
    pub(crate) fn truncate_to_entries(&self, folder: &LogFolder, kept: &[E]) -> Result<(), Error> {
        let file = self.handle.create(folder)?;
        let size = (kept.len() * E::SIZE) as u64;
        // The truncation is synced before new entries are written. Old entries that a power cut brought back would look like new ones.
        let done = file.size().and_then(|found| {
            if found == size { Ok(()) } else { file.set_size(size).and_then(|()| file.sync()) }
        });
        self.handle.check_io(folder, "truncate", done)?;
        let mut state = self.state.lock();
        state.written_count = Some(kept.len());
        state.buffered = Vec::new();
        state.last = kept.last().copied();
        Ok(())
    }

    /// Removes the zeros up to the preallocated size from the end of a file that Kafka has written last. They would count as entries, and a
    /// full index rolls its segment.
    pub(crate) fn trim_zeros(&self, folder: &LogFolder) -> Result<(), Error> {
        // A single entry of zeros can be valid: it names the first record, with the timestamp 0.
        let ends_in_zeros =
            self.last(folder)?.is_some_and(IndexEntry::is_zero) && self.written_count(folder)? > 1;
        if !ends_in_zeros {
            return Ok(());
        }
        let path = self.handle.path(folder);
        let bytes = folder.volume.check_io("read", &path, read_small(folder.disk(), &path))?;
        self.truncate_to_entries(folder, &decode_ascending(&bytes.unwrap_or_default()))
    }

    /// Drops the first entry for which `predicate` is false, and all later ones.
    pub(crate) fn truncate(
        &self,
        folder: &LogFolder,
        predicate: impl Fn(&E) -> bool,
    ) -> Result<(), Error> {
        self.write_buffered(folder)?;
        let mut entries = self.entries(folder)?;
        entries.truncate(entries.partition_point(predicate));
        self.truncate_to_entries(folder, &entries)
    }

    /// Returns all entries, from the file and from memory.
    fn entries(&self, folder: &LogFolder) -> Result<Vec<E>, Error> {
        let written_count = self.written_count(folder)?;
        let mut entries = Vec::new();
        if written_count > 0 {
            let file = self.handle.open(folder)?;
            entries = self.read(folder, &file, 0, written_count)?;
        }
        entries.extend_from_slice(&self.state.lock().buffered);
        Ok(entries)
    }

    /// Returns the last entry for which `predicate` is true. It must be true for a prefix of the entries.
    pub(crate) fn last_where(
        &self,
        folder: &LogFolder,
        predicate: impl Fn(&E) -> bool,
    ) -> Result<Option<E>, Error> {
        {
            let state = self.state.lock();
            let count = state.buffered.partition_point(&predicate);
            if let Some(at) = count.checked_sub(1) {
                return Ok(Some(state.buffered[at]));
            }
        }
        let block = self.block_where(folder, &predicate)?;
        let count = block.partition_point(&predicate);
        Ok(count.checked_sub(1).map(|at| block[at]))
    }

    /// Returns the first entry for which `predicate` is false. It must be true for a prefix of the entries.
    pub(crate) fn first_where_not(
        &self,
        folder: &LogFolder,
        predicate: impl Fn(&E) -> bool,
    ) -> Result<Option<E>, Error> {
        let first_buffered = {
            let state = self.state.lock();
            let count = state.buffered.partition_point(&predicate);
            if count > 0 {
                return Ok(state.buffered.get(count).copied());
            }
            state.buffered.first().copied()
        };
        let block = self.block_where(folder, &predicate)?;
        let count = block.partition_point(&predicate);
        Ok(block.get(count).copied().or(first_buffered))
    }

    /// Reads the block of the file in which `predicate` turns false, which a binary search finds.
    fn block_where(
        &self,
        folder: &LogFolder,
        predicate: impl Fn(&E) -> bool,
    ) -> Result<Vec<E>, Error> {
        const BLOCK_ENTRIES: usize = 256;
        let written_count = self.written_count(folder)?;
        if written_count == 0 {
            return Ok(Vec::new());
        }
        let file = self.handle.open(folder)?;
        // Invariant: `predicate` is true before `low` and false from `high` on.
        let mut low = 0;
        let mut high = written_count;
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            match self.read(folder, &file, middle, 1)?.first() {
                Some(entry) if predicate(entry) => low = middle,
                // An entry that was truncated meanwhile counts as lying beyond the target.
                _ => high = middle,
            }
        }
        // One more entry is read, because `first_where_not` also needs the entry after the block.
        let count = (high - low + 1).min(written_count - low);
        self.read(folder, &file, low, count)
    }

    fn read(
        &self,
        folder: &LogFolder,
        file: &Arc<OpenFile>,
        at: usize,
        count: usize,
    ) -> Result<Vec<E>, Error> {
        let mut bytes = vec![0; count * E::SIZE];
        let done = file.read_at(&mut bytes, (at * E::SIZE) as u64);
        let read = self.handle.check_io(folder, "read", done)?;
        Ok(bytes[..read].chunks_exact(E::SIZE).filter_map(E::decode).collect())
    }
}

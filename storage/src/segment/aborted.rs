//! A segment's index of aborted transactions, which lists those whose markers lie in the segment.

use std::{
    io::IoSlice,
    sync::{Arc, atomic::Ordering},
};

use super::Segment;
use crate::{
    aborted::{self, AbortedTxn, CHECKSUM_SIZE, ENTRY_SIZE},
    disk::write_all,
    error::{Error, WRONG_ABORTED},
    files::{FileHandle, OpenFile},
};

/// The content of a segment's index.
pub(crate) struct AbortedIndex {
    /// The entries up to the first one that is damaged or torn.
    pub(crate) entries: Vec<AbortedTxn>,
    pub(crate) fails_checksum: bool,
    /// Each of `entries` has a checksum.
    pub(crate) has_checksums: bool,
    size: usize,
}

impl AbortedIndex {
    pub(crate) fn is_whole(&self) -> bool {
        !self.fails_checksum && self.size == self.entries.len() * ENTRY_SIZE
    }

    /// Returns the number of entries after which the next one is written, and the offset of the last intact entry's marker. An entry that
    /// fails its checksum is counted, so that it is not overwritten and readers notice it.
    fn end(&self) -> (usize, i64) {
        let count = if self.fails_checksum {
            (self.size / ENTRY_SIZE).max(self.entries.len() + 1)
        } else {
            self.entries.len()
        };
        (count, self.entries.last().map_or(-1, |entry| entry.last_offset))
    }
}

impl Segment {
    pub(crate) fn has_aborted(&self) -> bool {
        self.has_txn_index.load(Ordering::Acquire)
    }

    /// Returns the aborted transactions whose markers lie in this segment.
    pub(crate) fn aborted(&self) -> Result<Vec<AbortedTxn>, Error> {
        let index = self.read_aborted()?;
        if index.fails_checksum { Err(self.corrupt_txn_index_error()) } else { Ok(index.entries) }
    }

    pub(crate) fn read_aborted(&self) -> Result<AbortedIndex, Error> {
        let read = |handle: &FileHandle, file: Option<Arc<OpenFile>>| {
            let Some(file) = file else {
                return Ok(Vec::new());
            };
            let done = file.size().and_then(|size| {
                let mut bytes = vec![0; usize::try_from(size).unwrap_or(usize::MAX)];
                let count = file.read_at(&mut bytes, 0)?;
                bytes.truncate(count);
                Ok(bytes)
            });
            handle.check_io(&self.folder, "read", done)
        };
        let checksums = read(&self.txn_checksums, self.open_checksums()?)?;
        let bytes = read(&self.txn_index, self.open_aborted()?)?;
        let mut entries = aborted::decode_all(&bytes);
        let damaged = aborted::first_damaged(&bytes, &checksums);
        entries.truncate(damaged.unwrap_or(usize::MAX));
        let known =
            checksums.as_chunks().0.iter().take_while(|checksum| **checksum != [0; CHECKSUM_SIZE]);
        Ok(AbortedIndex {
            has_checksums: entries.len() <= known.count(),
            fails_checksum: damaged.is_some(),
            size: bytes.len(),
            entries,
        })
    }

    /// Adds to `found` the aborted transactions that have records in `from..to` and their markers in this segment. Returns `true` if no
    /// later marker ends a transaction that begins before `to`.
    pub(crate) fn aborted_within(
        &self,
        from: i64,
        to: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, Error> {
        let Some(file) = self.open_aborted()? else {
            // There is no index. The call fails if there are checksums, because they show that the index was removed.
            return self.aborted().map(|_| false);
        };
        let checksums = self.open_checksums()?;
        let done = aborted::collect_within(
            &**file,
            checksums.as_deref().map(|open| &**open),
            from,
            to,
            found,
        );
        self.txn_index
            .check_io(&self.folder, "read", done)?
            .ok_or_else(|| self.corrupt_txn_index_error())
    }

    /// Adds an aborted transaction, unless the index has it already, as it may during recovery. Returns whether the file was created, in
    /// which case its name is durable only after the folder is synced.
    pub(crate) fn add_aborted(&self, entry: &AbortedTxn) -> Result<bool, Error> {
        let mut end = self.txn_index_end.lock();
        let (count, last_offset) = match *end {
            Some(end) => end,
            None => self.read_aborted()?.end(),
        };
        if last_offset >= entry.last_offset {
            *end = Some((count, last_offset));
            return Ok(false);
        }
        *end = None;
        let is_new = !self.has_aborted();
        self.write_aborted(count, &[*entry])?;
        *end = Some((count + 1, entry.last_offset));
        Ok(is_new)
    }

    /// Writes the aborted transactions of a rewritten segment, all at once.
    pub(crate) fn set_aborted(&self, entries: &[AbortedTxn]) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        self.write_aborted(0, entries)?;
        // The checksums are synced here, because recovery does not rebuild those of a compacted segment. A torn one would count as damage.
        self.sync_file(&self.txn_checksums)
    }

    /// Drops the aborted transactions whose markers are at or after `end`.
    pub(crate) fn truncate_aborted(&self, end: i64) -> Result<(), Error> {
        let index = self.read_aborted()?;
        let kept = index.entries.partition_point(|entry| entry.last_offset < end);
        if index.fails_checksum && kept == index.entries.len() {
            *self.txn_index_end.lock() = Some(index.end());
            self.folder.mark_suspect(self.base_offset);
            return Ok(());
        }
        self.truncate_txn_index_to(&index.entries[..kept])
    }

    /// Truncates the index after these entries. A torn checksum goes too, because the next one would pad it with zeros to a wrong one.
    pub(crate) fn truncate_txn_index_to(&self, entries: &[AbortedTxn]) -> Result<(), Error> {
        *self.txn_index_end.lock() =
            Some((entries.len(), entries.last().map_or(-1, |entry| entry.last_offset)));
        for (handle, file, entry_size) in [
            (&self.txn_checksums, self.open_checksums()?, CHECKSUM_SIZE),
            (&self.txn_index, self.open_aborted()?, ENTRY_SIZE),
        ] {
            let Some(file) = file else { continue };
            let file_size = handle.check_io(&self.folder, "stat", file.size())?;
            let size =
                (entries.len() as u64).min(file_size / entry_size as u64) * entry_size as u64;
            if size < file_size {
                // The truncation is synced, so that a power cut cannot pair an old checksum with a new entry.
                handle.check_io(&self.folder, "truncate", file.set_size(size))?;
                handle.check_io(&self.folder, "fsync", file.sync())?;
            }
        }
        Ok(())
    }

    /// Writes the checksums of `entries`, the first of which is entry number `at`. They need no sync, because a missing one is harmless.
    pub(crate) fn write_checksums(&self, at: usize, entries: &[AbortedTxn]) -> Result<(), Error> {
        let bytes =
            Vec::from_iter(entries.iter().flat_map(|entry| aborted::checksum(&entry.encode())));
        self.write_to(&self.txn_checksums, at * CHECKSUM_SIZE, &bytes)?;
        self.has_txn_checksums.store(true, Ordering::Release);
        Ok(())
    }

    fn write_aborted(&self, at: usize, entries: &[AbortedTxn]) -> Result<(), Error> {
        self.write_to(
            &self.txn_index,
            at * ENTRY_SIZE,
            &Vec::from_iter(entries.iter().flat_map(AbortedTxn::encode)),
        )?;
        self.is_txn_index_unsynced.store(true, Ordering::Release);
        self.has_txn_index.store(true, Ordering::Release);
        self.write_checksums(at, entries)
    }

    fn write_to(&self, handle: &FileHandle, position: usize, bytes: &[u8]) -> Result<(), Error> {
        let file = handle.create(&self.folder)?;
        handle.check_io(
            &self.folder,
            "write",
            write_all(&**file, &mut [IoSlice::new(bytes)], position as u64),
        )
    }

    fn open_aborted(&self) -> Result<Option<Arc<OpenFile>>, Error> {
        self.has_aborted().then(|| self.txn_index.open(&self.folder)).transpose()
    }

    fn open_checksums(&self) -> Result<Option<Arc<OpenFile>>, Error> {
        self.has_txn_checksums
            .load(Ordering::Acquire)
            .then(|| self.txn_checksums.open(&self.folder))
            .transpose()
    }

    fn corrupt_txn_index_error(&self) -> Error {
        self.mark_suspect(Error::Corrupt {
            path: self.txn_index.path(&self.folder),
            position: 0,
            reason: WRONG_ABORTED,
        })
    }
}

//! The producer snapshots of a log: one at the base offset of each segment, and the newest.
//!
//! A snapshot is written without a sync: it has a CRC, and a load falls back on the batches. The snapshot at the first segment is the
//! exception, because the batches before it are gone. It reaches the disk before they are deleted.

use std::{
    collections::BTreeSet,
    io::{self, IoSlice},
    mem,
    path::PathBuf,
};

use super::Log;
use crate::{
    checkpoint,
    disk::{OpenMode, write_all},
    error::Error,
    files::{DELETED, LogFolder, file_name, read_small},
    producers::ProducerTable,
    recovery::{self, SNAPSHOT_SUFFIX},
};

/// A snapshot is written after this many appended bytes, if they make up at least [`INTERVAL_BATCHES`] batches. Without a snapshot, loading
/// costs one small read for each batch.
const INTERVAL_BYTES: u64 = 4 << 20;
const INTERVAL_BATCHES: usize = 32;

/// The writer's list of the snapshot files.
#[derive(Debug, Default)]
pub(super) struct ProducerSnapshots {
    offsets: BTreeSet<i64>,
    /// The names of the files that newer snapshots have replaced. Removing a file can wait for the disk, so an append only renames it.
    stale_files: Vec<String>,
    /// The appends since the last snapshot, which a load after a crash would have to read.
    bytes_since_last: u64,
    batches_since_last: usize,
    last_size_bytes: u64,
}

impl ProducerSnapshots {
    pub(super) fn new(offsets: BTreeSet<i64>) -> Self {
        Self { offsets, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        self.offsets.contains(&offset)
    }

    /// Returns a list of the snapshots below `offset`, from which a thread can load without the writer's lock.
    pub(super) fn before(&self, offset: i64) -> Self {
        Self::new(self.offsets.range(..offset).copied().collect())
    }

    /// Reads the producer state at `offset` from the newest snapshot and the batches after it. Damaged snapshots are removed.
    pub(super) fn load(
        &mut self,
        log: &Log,
        offset: i64,
        now: i64,
    ) -> Result<ProducerTable, Error> {
        let segments = log.view().segments().clone();
        let settings = log.settings();
        recovery::load_producers(&log.folder, &segments, &mut self.offsets, offset, &settings, now)
    }

    pub(super) fn note_append(&mut self, bytes: u64, batch_count: usize) {
        self.bytes_since_last += bytes;
        self.batches_since_last += batch_count;
    }

    /// Whether the next snapshot is due. Snapshots of very many producers are rarer, so that they stay a small share of all writes.
    pub(super) fn is_due(&self) -> bool {
        INTERVAL_BYTES.max(64 * self.last_size_bytes) < self.bytes_since_last
            && INTERVAL_BATCHES <= self.batches_since_last
    }

    /// Writes the newest snapshot, if the `producers` are loaded. The others inside the active segment are then stale.
    pub(super) fn write_newest(
        &mut self,
        folder: &LogFolder,
        producers: Option<&ProducerTable>,
        offset: i64,
        active_base_offset: i64,
    ) -> Result<(), Error> {
        self.bytes_since_last = 0;
        self.batches_since_last = 0;
        self.last_size_bytes = 0;
        let Some(producers) = producers else {
            return Ok(());
        };
        // The file has this state already, and a crash while it is rewritten could lose the only copy.
        if self.contains(offset) {
            return Ok(());
        }
        let bytes = producers.encode();
        self.last_size_bytes = bytes.len() as u64;
        self.write(folder, offset, &bytes)?;
        let inside = active_base_offset + 1;
        for stale in Vec::from_iter(self.offsets.range(inside..offset.max(inside)).copied()) {
            let name = file_name(stale, SNAPSHOT_SUFFIX);
            let deleted = format!("{name}{DELETED}");
            folder.rename_file(&name, &deleted)?;
            self.stale_files.push(deleted);
            self.offsets.remove(&stale);
        }
        Ok(())
    }

    /// Writes the snapshot at `offset` without a sync.
    pub(super) fn write(
        &mut self,
        folder: &LogFolder,
        offset: i64,
        bytes: &[u8],
    ) -> Result<(), Error> {
        folder.with_path("write", &file_name(offset, SNAPSHOT_SUFFIX), |path| {
            let file = folder.volume.open(path, OpenMode::Replace)?;
            write_all(&*file, &mut [IoSlice::new(bytes)], 0)
        })?;
        self.offsets.insert(offset);
        Ok(())
    }

    /// Replaces the snapshot at `offset` atomically and durably.
    pub(super) fn replace(
        &mut self,
        folder: &LogFolder,
        offset: i64,
        bytes: &[u8],
    ) -> Result<(), Error> {
        let replace = |path: &_| checkpoint::replace(folder.disk(), path, bytes);
        folder.with_path("write", &file_name(offset, SNAPSHOT_SUFFIX), replace)?;
        self.offsets.insert(offset);
        Ok(())
    }

    pub(super) fn remove_after(&mut self, folder: &LogFolder, offset: i64) -> Result<(), Error> {
        let later = self.offsets.split_off(&(offset + 1));
        later.into_iter().try_for_each(|offset| SnapshotFile::new(folder, offset).remove())
    }

    /// Takes a snapshot off the list, and returns whether it was there. The caller removes its file.
    pub(super) fn forget(&mut self, offset: i64) -> bool {
        self.offsets.remove(&offset)
    }

    /// Empties the list, and returns its offsets. The caller removes their files.
    pub(super) fn forget_all(&mut self) -> BTreeSet<i64> {
        mem::take(&mut self.offsets)
    }

    pub(super) fn stale_file_count(&self) -> usize {
        self.stale_files.len()
    }

    pub(super) fn take_stale_files(&mut self) -> Vec<String> {
        mem::take(&mut self.stale_files)
    }
}

/// The file of one snapshot. Its methods do not need the writer's lock.
pub(super) struct SnapshotFile<'a> {
    folder: &'a LogFolder,
    name: String,
}

impl<'a> SnapshotFile<'a> {
    pub(super) fn new(folder: &'a LogFolder, offset: i64) -> Self {
        Self { folder, name: file_name(offset, SNAPSHOT_SUFFIX) }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.folder.path(&self.name)
    }

    /// Returns `None` if the file is missing.
    pub(super) fn read(&self) -> Result<Option<Vec<u8>>, Error> {
        self.folder.with_path("read", &self.name, |path| read_small(self.folder.disk(), path))
    }

    /// Returns `None` if the file is missing or damaged.
    pub(super) fn read_valid(&self) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.read()?.filter(|bytes| ProducerTable::decode(bytes).is_ok()))
    }

    /// Makes the snapshot durable. That must precede the deletion of the batches from which it could be rebuilt.
    pub(super) fn sync(&self) -> Result<(), Error> {
        let sync = |path: &_| match self.folder.volume.open(path, OpenMode::Open) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(()),
            file => file?.sync(),
        };
        self.folder.with_path("fsync", &self.name, sync)?;
        self.folder.sync_dir()
    }

    pub(super) fn remove(&self) -> Result<(), Error> {
        self.folder.remove(&self.name)
    }
}

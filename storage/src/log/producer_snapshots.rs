//! The producer snapshots of a log: one at the base offset of each segment, and the newest.
//!
//! A snapshot is written without a sync: it has a CRC, and a load falls back on the batches. The snapshot at the first segment is the
//! exception, because the batches before it are gone. It reaches the disk before they are deleted.

use std::{
    io::{self, IoSlice},
    sync::MutexGuard,
};

use super::{Log, Writer};
use crate::{
    disk::{Mode, write_all},
    error::Error,
    files::{DELETED, file_name, read_small},
    producers::Producers,
    recovery::SNAPSHOT,
};

/// A snapshot is written after this many bytes, if they are at least this many batches. Without a snapshot, loading costs one small read
/// for each batch.
const SNAPSHOT_BYTES: u64 = 4 << 20;
const SNAPSHOT_BATCHES: usize = 32;

/// The appends since the last snapshot, which a load after a crash would have to read.
#[derive(Debug, Default)]
pub(super) struct SinceSnapshot {
    bytes: u64,
    batches: usize,
    snapshot_size: u64,
}

impl SinceSnapshot {
    pub(super) fn add(&mut self, bytes: u64, batches: usize) {
        self.bytes += bytes;
        self.batches += batches;
    }

    /// Snapshots of very many producers are rarer: they stay a small share of all that is written.
    pub(super) fn is_due(&self) -> bool {
        SNAPSHOT_BYTES.max(64 * self.snapshot_size) < self.bytes && SNAPSHOT_BATCHES <= self.batches
    }
}

impl Log {
    /// Writes the producer state and the buffered index entries to their files, where they survive a crash of the process.
    pub(super) fn write_snapshot(&self, writer: &mut Writer) -> Result<(), Error> {
        writer.active.spill()?;
        self.write_snapshot_at(writer, writer.next_offset)
    }

    pub(super) fn write_snapshot_at(&self, writer: &mut Writer, offset: i64) -> Result<(), Error> {
        writer.since_snapshot = SinceSnapshot::default();
        let Some(producers) = &writer.producers else {
            return Ok(());
        };
        // The file has this state already, and a crash while it is rewritten could lose the only copy.
        if writer.snapshots.contains(&offset) {
            return Ok(());
        }
        let bytes = producers.encode();
        writer.since_snapshot.snapshot_size = bytes.len() as u64;
        self.store_snapshot(writer, offset, &bytes)?;
        // Of the snapshots inside the active segment, only the newest is needed.
        let active_base = writer.active.segment.base_offset;
        let stale: Vec<i64> =
            writer.snapshots.range(active_base + 1..offset.max(active_base + 1)).copied().collect();
        for offset in stale {
            let name = file_name(offset, SNAPSHOT);
            let deleted = format!("{name}{DELETED}");
            self.place.rename_file(&name, &deleted)?;
            writer.stale_snapshots.push(deleted);
            self.list_as_pending(writer);
            writer.snapshots.remove(&offset);
        }
        Ok(())
    }

    /// Releases the writer first, because all appends to the partition wait for it.
    pub(super) fn remove_stale_snapshots(
        &self,
        mut writer: MutexGuard<'_, Writer>,
    ) -> Result<(), Error> {
        let stale = std::mem::take(&mut writer.stale_snapshots);
        drop(writer);
        stale.iter().try_for_each(|name| self.place.remove(name))
    }

    /// Writes the snapshot at a segment's base offset again if it is missing or damaged. The caller holds `removing`.
    pub(super) fn ensure_snapshot(&self, offset: i64, now: i64) -> Result<(), Error> {
        if self.read_snapshot(offset)?.is_none() {
            let bytes = self.rebuild_snapshot(offset, now)?;
            self.store_snapshot(&mut *self.writer()?, offset, &bytes)?;
        }
        Ok(())
    }

    /// Makes the snapshot at a segment's base offset durable, before the batches go from which it could be made again.
    pub(super) fn sync_snapshot(&self, offset: i64) -> Result<(), Error> {
        let sync = |path: &_| match self.place.volume.open(path, Mode::Open) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(()),
            file => file?.sync(),
        };
        self.place.at("fsync", &file_name(offset, SNAPSHOT), sync)?;
        self.place.sync_dir()
    }

    /// `None` if the snapshot is missing or damaged.
    pub(super) fn read_snapshot(&self, offset: i64) -> Result<Option<Vec<u8>>, Error> {
        let read = |path: &_| read_small(self.place.disk(), path);
        let bytes = self.place.at("read", &file_name(offset, SNAPSHOT), read)?;
        Ok(bytes.filter(|bytes| Producers::decode(bytes).is_ok()))
    }

    /// Makes a snapshot from the batches before `offset`. Appends go on. The caller holds `removing`, so that the segments stay.
    pub(super) fn rebuild_snapshot(&self, offset: i64, now: i64) -> Result<Vec<u8>, Error> {
        let mut earlier = self.writer()?.snapshots.range(..offset).copied().collect();
        Ok(self.producers_at(offset, &mut earlier, now)?.encode())
    }

    fn store_snapshot(&self, writer: &mut Writer, offset: i64, bytes: &[u8]) -> Result<(), Error> {
        self.place.at("write", &file_name(offset, SNAPSHOT), |path| {
            let file = self.place.volume.open(path, Mode::Replace)?;
            write_all(&*file, &mut [IoSlice::new(bytes)], 0)
        })?;
        writer.snapshots.insert(offset);
        Ok(())
    }
}

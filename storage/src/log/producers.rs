//! A log's producer state, with its transactions and snapshots.

use std::{
    io::IoSlice,
    sync::{Arc, MutexGuard, atomic::Ordering},
};

use protocol::batch::Header;

use super::{Log, Transactions, Writer};
use crate::{
    aborted::Aborted,
    disk::{Mode, write_all},
    error::Error,
    files::{DELETED, file_name},
    producers::{Ongoing, Producer, Producers, VerificationGuard},
    recovery::{self, SNAPSHOT},
    segment::Segment,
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
    /// The state of each producer, with its id.
    pub fn producers(&self, now: i64) -> Result<Vec<(i64, Producer)>, Error> {
        let mut writer = self.writer()?;
        let producers = self.producers_of(&mut writer, now)?;
        Ok(producers
            .iter()
            .map(|(id, known)| (id, known.clone()))
            .collect())
    }

    /// The number of producer ids in memory. It is 0 until the producer state is loaded. Takes no lock.
    #[doc(hidden)]
    pub fn producer_count(&self) -> usize {
        self.producer_count.load(Ordering::Relaxed)
    }

    pub(super) fn count_producers(&self, producers: &Producers) {
        (self.producer_count).store(producers.len(), Ordering::Relaxed);
    }

    /// The guard for a transactional append. With `bumps`, fails if the log has a later epoch of the producer, because the transaction is
    /// then over.
    pub fn verification_guard(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let mut writer = self.writer()?;
        let producers = self.producers_of(&mut writer, now)?;
        match producers.get(producer_id) {
            Some(known) if bumps && epoch < known.epoch => Err(Error::InvalidProducerEpoch {
                producer_id,
                found: epoch,
                current: known.epoch,
            }),
            _ => Ok(producers.verification_guard(producer_id, epoch)),
        }
    }

    /// As [`Self::verification_guard`], for the producer of a batch that is about to be verified. No later batch of an unknown producer is
    /// appended before this one.
    pub fn announce(
        &self,
        header: &Header,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let guard =
            self.verification_guard(header.producer_id, header.producer_epoch, bumps, now)?;
        if !bumps && guard != VerificationGuard::Open {
            let mut writer = self.writer()?;
            self.producers_of(&mut writer, now)?.announce(header, now);
        }
        Ok(guard)
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not below the high watermark. It is at most the high
    /// watermark. It is not below the log start offset, because consumers may seek to it.
    pub fn last_stable_offset(&self, high_watermark: i64, now: i64) -> Result<i64, Error> {
        let mut transactions = self.transactions();
        if !transactions.known {
            drop(transactions);
            self.load_producers(now)?;
            transactions = self.transactions();
        }
        transactions.forget_ended(high_watermark);
        let ended = transactions.ended.iter().map(|(first, _)| *first);
        let oldest = transactions.oldest.map(|oldest| oldest.first_offset);
        let first = ended.chain(oldest).min();
        Ok(first.map_or(high_watermark, |first| {
            first.max(self.start_offset()).min(high_watermark)
        }))
    }

    /// Forgets the transactions whose markers are below the high watermark. [`Self::last_stable_offset`] does so too, but it may never be
    /// called on a follower.
    pub fn forget_ended_transactions(&self, high_watermark: i64) {
        self.transactions().forget_ended(high_watermark);
    }

    /// The oldest open transaction. This reads nothing from disk, so it is also `None` while the producer state is not loaded.
    pub fn oldest_transaction(&self) -> Option<Ongoing> {
        self.transactions().oldest
    }

    /// Aborted transactions with records in `from..to`.
    pub fn aborted(&self, from: i64, to: i64, now: i64) -> Result<Vec<Aborted>, Error> {
        // Loading also restores the entries of the transaction index that a crash has lost.
        self.load_producers(now)?;
        self.retry_if_gone(|| self.aborted_once(from, to))
    }

    fn aborted_once(&self, from: i64, to: i64) -> Result<Vec<Aborted>, Error> {
        let segments: Vec<_> = {
            let view = self.view();
            let floor = view.segments.range(..=from).next_back();
            let floor = floor.map_or(from, |(base_offset, _)| *base_offset);
            view.segments
                .range(floor..)
                .map(|(_, s)| s.clone())
                .collect()
        };
        aborted_in(&segments, from, to)
    }

    /// Whether the producer state is in memory. If not, its next use waits for [`Self::load_producers`].
    pub fn knows_producers(&self) -> bool {
        self.transactions().known
    }

    /// Loads the producer state unless it is in memory. That reads the batch headers since the last snapshot, usually of a few MiB of log,
    /// and may block.
    pub fn load_producers(&self, now: i64) -> Result<(), Error> {
        if !self.knows_producers() {
            let mut writer = self.writer()?;
            self.producers_of(&mut writer, now)?;
        }
        Ok(())
    }

    /// The producer state, which the first call loads from the last snapshot and the log after it.
    pub(super) fn producers_of<'a>(
        &self,
        writer: &'a mut Writer,
        now: i64,
    ) -> Result<&'a mut Producers, Error> {
        if writer.producers.is_none() {
            let (start_offset, end_offset, segments) = {
                let view = self.view();
                (view.start_offset, view.end_offset, view.segments.clone())
            };
            let loaded = recovery::load_producers(
                &self.place,
                &segments,
                &mut writer.snapshots,
                (start_offset, end_offset),
                &self.config(),
                now,
            )?;
            let mut transactions = self.transactions();
            transactions.known = true;
            transactions.oldest = loaded.oldest_ongoing();
            self.count_producers(&loaded);
            writer.producers = Some(loaded);
        }
        // The state is loaded by now, so no default is inserted.
        Ok(writer.producers.get_or_insert_default())
    }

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
        let bytes = producers.encode();
        writer.since_snapshot.snapshot_size = bytes.len() as u64;
        // The file is not synced. It has a CRC, and a load falls back on the batches.
        self.place
            .at("write", &file_name(offset, SNAPSHOT), |path| {
                let file = self.place.volume.open(path, Mode::Replace)?;
                write_all(&*file, &mut [IoSlice::new(&bytes)], 0)
            })?;
        // Of the snapshots inside the active segment, only the newest is needed.
        let active_base = writer.active.segment.base_offset;
        let stale: Vec<i64> = writer
            .snapshots
            .range(active_base + 1..offset.max(active_base + 1))
            .copied()
            .collect();
        for offset in stale {
            let name = file_name(offset, SNAPSHOT);
            let deleted = format!("{name}{DELETED}");
            self.place.rename_file(&name, &deleted)?;
            writer.stale_snapshots.push(deleted);
            self.list_as_pending(writer);
            writer.snapshots.remove(&offset);
        }
        writer.snapshots.insert(offset);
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

    /// Drops the producer state after a truncation to `end`. Its next use loads it again.
    pub(super) fn forget_producers(&self, writer: &mut Writer, end: i64) -> Result<(), Error> {
        writer.producers = None;
        self.producer_count.store(0, Ordering::Relaxed);
        *self.transactions() = Transactions::default();
        for offset in writer.snapshots.split_off(&(end + 1)) {
            self.place.remove(&file_name(offset, SNAPSHOT))?;
        }
        Ok(())
    }
}

/// Aborted transactions with records in `from..to`, by the indexes of the segment with `from` and of those after it.
pub(super) fn aborted_in(
    segments: &[Arc<Segment>],
    from: i64,
    to: i64,
) -> Result<Vec<Aborted>, Error> {
    let mut found = Vec::new();
    for segment in segments {
        if segment.aborted_within(from, to, &mut found)? {
            break;
        }
    }
    Ok(found)
}

//! What is known of producers and their transactions, and its snapshots.

use std::{
    io::IoSlice,
    sync::{Arc, MutexGuard},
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

/// A snapshot is written after so many bytes, if they are so many batches too. Without it each batch costs one small read.
const SNAPSHOT_BYTES: u64 = 4 << 20;
const SNAPSHOT_BATCHES: usize = 32;

/// What was appended since the last snapshot, and would be looked at after a crash.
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
    /// What is known of each producer, by id.
    pub fn producers(&self, now: i64) -> Result<Vec<(i64, Producer)>, Error> {
        let mut writer = self.writer()?;
        let producers = self.producers_of(&mut writer, now)?;
        Ok(producers
            .iter()
            .map(|(id, known)| (id, known.clone()))
            .collect())
    }

    /// Has the producer's transaction begun here? Fails if the producer has had a later epoch here and `bumps`: then its
    /// transaction is over, whatever its coordinator says.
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

    /// The released name of [`Self::verification_guard`].
    pub fn standing(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.verification_guard(producer_id, epoch, bumps, now)
    }

    /// As [`Self::verification_guard`], of the producer of a batch that is to be appended if its transaction's coordinator allows it.
    /// No later batch of an unknown producer is appended before this one.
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

    /// Where the oldest transaction begins that is open, or whose end is not below the high
    /// watermark; the high watermark if there is none before it. Not below the start offset, to which records may have
    /// been deleted since: a consumer is sent there.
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

    /// Forgets transactions that do not hold back consumers any more, because they have ended below the high watermark.
    /// [`Self::last_stable_offset`] does so too, but nobody asks a follower for that.
    pub fn forget_ended_transactions(&self, high_watermark: i64) {
        self.transactions().forget_ended(high_watermark);
    }

    /// The open transaction that began first, as far as it is known: nothing is read for this, and `None` stands for
    /// "nobody has asked about producers or transactions since the log was opened" too.
    pub fn oldest_transaction(&self) -> Option<Ongoing> {
        self.transactions().oldest
    }

    /// Aborted transactions with records in `from..to`.
    pub fn aborted(&self, from: i64, to: i64, now: i64) -> Result<Vec<Aborted>, Error> {
        // Loading completes what a crash may have lost of the index.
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

    /// Whether questions about producers and transactions are answered from memory. If not, the next one waits for
    /// [`Self::load_producers`].
    pub fn knows_producers(&self) -> bool {
        self.transactions().known
    }

    /// Reads, from a disk that may be slow, what is known of producers since the last snapshot: as a rule a few MiB of batch
    /// headers. Nothing if it is known.
    pub fn load_producers(&self, now: i64) -> Result<(), Error> {
        if !self.knows_producers() {
            let mut writer = self.writer()?;
            self.producers_of(&mut writer, now)?;
        }
        Ok(())
    }

    /// The producers, loaded from the last snapshot and the log after it if they are not.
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
            writer.producers = Some(loaded);
        }
        // Just filled.
        Ok(writer.producers.get_or_insert_default())
    }

    /// Writes producer state and index entries where a crash of the process finds them.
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
        // Not synced: it has a CRC, and without it the batches are read.
        self.place
            .at("write", &file_name(offset, SNAPSHOT), |path| {
                let file = self.place.volume.open(path, Mode::Replace)?;
                write_all(&*file, &mut [IoSlice::new(&bytes)], 0)
            })?;
        // Between segment starts only the newest is of use.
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

    /// Lets go of the writer first: the whole partition waits for it.
    pub(super) fn remove_stale_snapshots(
        &self,
        mut writer: MutexGuard<'_, Writer>,
    ) -> Result<(), Error> {
        let stale = std::mem::take(&mut writer.stale_snapshots);
        drop(writer);
        stale.iter().try_for_each(|name| self.place.remove(name))
    }

    /// What is known of producers goes back to before the truncation when next asked for.
    pub(super) fn forget_producers(&self, writer: &mut Writer, end: i64) -> Result<(), Error> {
        writer.producers = None;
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

//! A log's producer state, with its transactions.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use protocol::batch::Header;

use super::{Log, Transactions, Writer};
use crate::{
    aborted::Aborted,
    directory::space::Purpose,
    error::Error,
    files::file_name,
    producers::{Ongoing, Producer, Producers, VerificationGuard},
    recovery::{self, SNAPSHOT},
    segment::Segment,
};

impl Log {
    /// The state of each producer, with its id.
    pub fn producers(&self, now: i64) -> Result<Vec<(i64, Producer)>, Error> {
        let mut writer = self.writer()?;
        let producers = self.producers_of(&mut writer, now)?;
        Ok(producers.iter().map(|(id, known)| (id, known.clone())).collect())
    }

    /// The latest epoch in which the producer has written here.
    #[doc(hidden)]
    pub fn producer_epoch(&self, producer_id: i64, now: i64) -> Result<Option<i16>, Error> {
        let mut writer = self.writer()?;
        let producer = self.producers_of(&mut writer, now)?.get(producer_id);
        Ok(producer.map(|it| it.epoch))
    }

    /// A copy of the producer state, for a log that copies this one.
    #[doc(hidden)]
    pub fn producer_state(&self, now: i64) -> Result<Producers, Error> {
        self.producers_of(&mut *self.writer()?, now).cloned()
    }

    /// Takes over the verification guards, announced batches and purges of `original`, which this complete copy is about to replace.
    #[doc(hidden)]
    pub fn succeed(&self, original: &Log, now: i64) -> Result<(), Error> {
        let in_flight = original.producer_state(now)?.in_flight;
        self.producers_of(&mut *self.writer()?, now)?.in_flight = in_flight;
        let marks = original.marks()?;
        self.update_marks(|it| *it = marks)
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
            Some(known) if bumps && epoch < known.epoch => {
                Err(Error::InvalidProducerEpoch { producer_id, found: epoch, current: known.epoch })
            }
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
        Ok(first.map_or(high_watermark, |first| first.max(self.start_offset()).min(high_watermark)))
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
            view.segments.range(floor..).map(|(_, s)| s.clone()).collect()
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
            let mut loaded = self.producers_at(self.end_offset(), &mut writer.snapshots, now)?;
            if let Some(in_flight) = writer.in_flight.take() {
                loaded.in_flight = *in_flight;
            }
            let mut transactions = self.transactions();
            transactions.known = true;
            transactions.oldest = loaded.oldest_ongoing();
            self.count_producers(&loaded);
            writer.producers = Some(loaded);
        }
        // The state is loaded by now, so no default is inserted.
        Ok(writer.producers.get_or_insert_default())
    }

    /// Reads the producer state at `offset` from the files. Damaged snapshots are removed, also from `snapshots`.
    pub(super) fn producers_at(
        &self,
        offset: i64,
        snapshots: &mut BTreeSet<i64>,
        now: i64,
    ) -> Result<Producers, Error> {
        let segments = self.view().segments.clone();
        recovery::load_producers(&self.place, &segments, snapshots, offset, &self.config(), now)
    }

    /// Removes the state of producers that were idle for `producer_id_expiration_ms` and have no open transaction. `now` is in ms since
    /// the epoch. Fails if the log was deleted or its directory is offline.
    pub fn expire_producers(&self, now: i64) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let file_system = self.place.volume.file_system.as_ref();
        let has_room = file_system.is_none_or(|it| it.fits(Purpose::Produce, 0));
        if self.remove_expired(&mut writer, now) && has_room {
            // After a crash, the producers of all batches since the last snapshot count as active.
            self.write_snapshot(&mut writer)?;
        }
        Ok(())
    }

    /// Returns whether a producer has expired.
    pub(super) fn remove_expired(&self, writer: &mut Writer, now: i64) -> bool {
        let Some(producers) = &mut writer.producers else {
            return false;
        };
        let count = producers.len();
        producers.expire(self.config().producer_id_expiration_ms, now);
        self.count_producers(producers);
        producers.len() < count
    }

    /// Drops the producer state and its snapshots above `end`, after a truncation or a repair. Its next use loads it again.
    pub(super) fn forget_producers(&self, writer: &mut Writer, end: i64) -> Result<(), Error> {
        if let Some(dropped) = writer.producers.take() {
            writer.in_flight = Some(Box::new(dropped.in_flight));
        }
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

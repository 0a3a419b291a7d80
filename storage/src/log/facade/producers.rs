//! The methods for idempotent producers and their transactions.

use protocol::batch::{Batch, BatchHeader};

use crate::{
    aborted::AbortedTxn,
    directory::space::WritePurpose,
    error::Error,
    log::{Log, backlog::Backlog, read::LogReader},
    producers::{OngoingTxn, ProducerStateEntry, ProducerTable, VerificationGuard},
};

/// The producer state.
impl Log {
    /// Whether the producer state is in memory. If not, its next use waits for [`Self::load_producers`].
    pub fn is_producer_state_loaded(&self) -> bool {
        self.producer_summary.is_loaded()
    }

    /// Loads the producer state unless it is in memory. That reads the batch headers since the last snapshot, usually of a few MiB of log,
    /// and may block.
    pub fn load_producers(&self, now: i64) -> Result<(), Error> {
        if !self.is_producer_state_loaded() {
            self.writer()?.producers(now)?;
        }
        Ok(())
    }

    /// The state of each producer, with its id.
    pub fn producers(&self, now: i64) -> Result<Vec<(i64, ProducerStateEntry)>, Error> {
        let mut writer = self.writer()?;
        Ok(writer.producers(now)?.iter().map(|(id, producer)| (id, producer.clone())).collect())
    }

    /// The latest epoch in which the producer has written here.
    pub fn producer_epoch(&self, producer_id: i64, now: i64) -> Result<Option<i16>, Error> {
        Ok(self.writer()?.producers(now)?.get(producer_id).map(|producer| producer.epoch))
    }

    /// A copy of the producer state, for a log that copies this one.
    pub fn clone_producer_table(&self, now: i64) -> Result<ProducerTable, Error> {
        self.writer()?.producers(now).cloned()
    }

    /// The number of producer ids in memory. It is 0 until the producer state is loaded. Takes no lock.
    pub fn producer_count(&self) -> usize {
        self.producer_summary.producer_count()
    }

    /// Removes the state of producers that were idle for `producer_id_expiration_ms` and have no open transaction. `now` is in ms since
    /// the epoch. Fails if the log was deleted or its directory is offline.
    pub fn expire_producers(&self, now: i64) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let file_system = self.folder.volume.file_system.as_ref();
        let has_room =
            file_system.is_none_or(|file_system| file_system.fits(WritePurpose::Produce, 0));
        if writer.expire_producers(now) && has_room {
            // A new snapshot keeps the expired producers from coming back: after a crash, the producers of all batches since the last
            // snapshot count as active.
            writer.write_snapshot()?;
        }
        Ok(())
    }

    /// Takes over the verification guards, pending batches and purges of `original`, which this complete copy is about to replace.
    pub fn take_over_from(&self, original: &Log, now: i64) -> Result<(), Error> {
        let in_flight = original.clone_producer_table(now)?.in_flight;
        self.writer()?.producers(now)?.in_flight = in_flight;
        let original_marks = original.marks.get()?;
        self.marks.update(&self.settings(), |marks| *marks = original_marks)
    }
}

impl Log {
    /// Returns the producers whose transactions a stopped mirror has copied without their end. It loads the producer state.
    pub fn copied_open_transactions(
        &self,
        now: i64,
    ) -> Result<Vec<(i64, ProducerStateEntry)>, Error> {
        let Some(stop_epoch) = self.settings().mirror_stop_epoch else {
            return Ok(Vec::new());
        };
        let mut writer = self.writer()?;
        let producers = writer.producers(now)?;
        if producers.has_own_producers(stop_epoch) {
            return Ok(Vec::new());
        }
        Ok(producers.iter().map(|(id, producer)| (id, producer.clone())).collect())
    }

    /// Whether [`Self::begin_backlog`] should precede these batches, because a batch below `end_offset` may bring back a producer that has
    /// expired on the leader.
    pub fn needs_backlog(&self, batches: &[Batch], end_offset: i64, now: i64) -> bool {
        Backlog::is_needed(self, batches, end_offset, now)
    }

    /// Lets the producers of the batches below `end_offset` expire as they do in the `original` state, which must include those batches.
    /// Without that state they all count as active.
    pub fn begin_backlog(
        &self,
        original: Option<&ProducerTable>,
        end_offset: i64,
    ) -> Result<(), Error> {
        let backlog = Backlog::new(original, end_offset);
        self.writer()?.producer_state_mut().begin_backlog(backlog);
        Ok(())
    }
}

/// Transactions.
impl Log {
    /// Returns the guard for a transactional append. `bumps_epoch` says that the producer's epoch is bumped with each transaction
    /// (transaction version 2). The call then fails if the log has a later epoch of the producer, because the transaction is over.
    pub fn verification_guard(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps_epoch: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let mut writer = self.writer()?;
        let producers = writer.producers(now)?;
        match producers.get(producer_id) {
            Some(known) if bumps_epoch && epoch < known.epoch => {
                Err(Error::InvalidProducerEpoch { producer_id, found: epoch, current: known.epoch })
            }
            _ => Ok(producers.verification_guard(producer_id, epoch)),
        }
    }

    /// Returns the [guard](Self::verification_guard) for the producer of a batch that is about to be verified. No later batch of an unknown
    /// producer is appended before this one.
    pub fn start_verification(
        &self,
        header: &BatchHeader,
        bumps_epoch: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let guard =
            self.verification_guard(header.producer_id, header.producer_epoch, bumps_epoch, now)?;
        if !bumps_epoch && guard != VerificationGuard::Open {
            self.writer()?.producers(now)?.note_pending_batch(header, now);
        }
        Ok(guard)
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not below the high watermark. It is at most the high
    /// watermark. It is not below the log start offset, because consumers may seek to it.
    pub fn last_stable_offset(&self, high_watermark: i64, now: i64) -> Result<i64, Error> {
        self.producer_summary.last_stable_offset(self, high_watermark, now)
    }

    /// Forgets the transactions whose markers are below the high watermark. [`Self::last_stable_offset`] does so too, but it may never be
    /// called on a follower.
    pub fn forget_ended_transactions(&self, high_watermark: i64) {
        self.producer_summary.forget_ended_transactions(high_watermark);
    }

    /// The oldest open transaction. This reads nothing from disk, so it is also `None` while the producer state is not loaded.
    pub fn oldest_transaction(&self) -> Option<OngoingTxn> {
        self.producer_summary.oldest_transaction()
    }

    /// Returns the aborted transactions with records in `from..to`.
    pub fn aborted(&self, from: i64, to: i64, now: i64) -> Result<Vec<AbortedTxn>, Error> {
        LogReader::new(self).aborted(from, to, now)
    }
}

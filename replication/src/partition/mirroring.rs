//! The appends to a partition that copies a partition of another cluster, before and at its mirror's stop.
//!
//! - Until the stop, only the mirror may append to the log. Clients' records and deletions are refused. The markers of this cluster's
//!   coordinators are acknowledged and not appended, because a coordinator would retry them for ever.
//! - The copied batches get this cluster's leader epoch, because elections, repairs and tiered storage know records by epoch and offset.
//! - After the stop, each leader aborts the copied transactions that are still open. It writes this [seal](super::seal) when it begins to
//!   lead, and in any case before another append. A power cut or an unclean election can take the seal that an earlier leader has written.

use network::run_queue::may_block;
use protocol::batch::Batch;
use storage::error::Error as StorageError;
use tracing::{error, info};

use super::{
    AppendedBatch, Error, MirrorPhase, Partition,
    readers::Event,
    role::RoleGuard,
    seal::{AbortMarkers, GAP_OFFSETS_MAX},
};

/// The place at which a mirror's leader appends next. An append names the position for which its batches were fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorPosition {
    pub leader_epoch: i32,
    pub end_offset: i64,
}

/// The copying of the source's batches.
impl Partition {
    pub fn is_mirroring(&self) -> bool {
        self.mirror.is_mirroring()
    }

    /// Whether a mirror copies this partition, or has copied it before its stop.
    pub fn is_or_was_mirrored(&self) -> bool {
        self.mirror.phase() != MirrorPhase::Unmirrored
    }

    /// Returns the position for the next fetch from the source. Takes no lock.
    ///
    /// # Errors
    /// The error that a producer with `acks=all` would get, or [`Error::FencedLeaderEpoch`] unless the partition mirrors.
    pub fn mirror_position(&self) -> Result<MirrorPosition, Error> {
        let leadership = self.check_leader()?;
        if !self.is_mirroring() {
            return Err(Error::FencedLeaderEpoch);
        }
        leadership.check_min_isr()?;
        let end_offset = self.location().log.end_offset();
        Ok(MirrorPosition { leader_epoch: leadership.leader_epoch, end_offset })
    }

    /// Appends the source's batches at their own offsets. They may leave the gaps of a compaction.
    ///
    /// # Errors
    /// [`Error::FencedLeaderEpoch`] if the position has changed. [`StorageError::UnexpectedOffset`] or [`StorageError::InvalidRecord`] if
    /// the batches are at fault.
    pub fn append_mirrored(
        &self,
        at: MirrorPosition,
        batches: &[Batch],
        now: i64,
    ) -> Result<AppendedBatch, Error> {
        self.append_at_own_offsets(&mut self.lock_at(at)?, batches, now)
    }

    /// Fills the offsets up to `source_start`, which the source has deleted. The older records stay, and their open transactions are
    /// aborted. Waits for the disk.
    ///
    /// A gap with fewer offsets than open transactions gets no markers, which would make the older records look committed. The call then
    /// returns `None` while this log has any, and fails with [`Error::ReplicationTimedOut`] until the whole ISR has deleted them.
    pub fn fill_mirror_gap(
        &self,
        at: MirrorPosition,
        source_start: i64,
        now: i64,
    ) -> Result<Option<AppendedBatch>, Error> {
        let mut role = self.lock_at(at)?;
        let out_of_reach = || StorageError::InvalidRecord {
            reason: "the source's start offset is not within reach of the copy's end",
        };
        if !(1..=GAP_OFFSETS_MAX).contains(&source_start.saturating_sub(at.end_offset)) {
            return Err(out_of_reach().into());
        }
        let gap = at.end_offset..source_start;
        let log = self.log();
        let mut aborts = AbortMarkers::new(log.producers(now)?);
        if !aborts.fit_into(&gap) {
            if log.start_offset() < at.end_offset {
                return Ok(None);
            }
            self.check_isr_starts_at(&role, at.end_offset)?;
            aborts = AbortMarkers::default();
        }
        let batches = aborts.fill(gap).ok_or_else(out_of_reach)?;
        self.append_at_own_offsets(&mut role, &batches, now).map(Some)
    }

    /// Returns the log's last batch, for the comparison with the source. Returns `None` if the batch is not on this disk, or if it only
    /// fills a gap. Waits for the disk.
    pub fn last_mirrored_batch(&self) -> Result<Option<Batch>, Error> {
        self.check_leader()?;
        let log = self.log();
        let end_offset = log.end_offset();
        let slice = match log.read(end_offset - 1, 1, true, end_offset) {
            Err(StorageError::OffsetOutOfRange { .. } | StorageError::NotLocal { .. }) => {
                return Ok(None);
            }
            slice => slice?,
        };
        let damaged = |_| {
            let reason = "the last batch cannot be read";
            StorageError::Corrupt { path: log.dir(), position: 0, reason }
        };
        let last = Batch::split(slice.read()?).map_err(damaged)?.pop();
        Ok(last.filter(|batch| !batch.header().fills_gap()))
    }

    /// Deletes a copy's records before `offset`, but none above the high watermark. Returns the log start offset.
    pub fn raise_mirrored_start(&self, offset: i64) -> Result<i64, Error> {
        let _role = self.lock()?;
        self.check_leader()?;
        if !self.is_mirroring() {
            return Err(Error::FencedLeaderEpoch);
        }
        let start_offset = self.log().delete_records(offset.clamp(0, self.high_watermark()))?;
        self.watermarks.notify_readers(Event::Other);
        Ok(start_offset)
    }

    fn lock_at(&self, at: MirrorPosition) -> Result<RoleGuard<'_>, Error> {
        let role = self.lock()?;
        if self.mirror_position()? != at {
            return Err(Error::FencedLeaderEpoch);
        }
        Ok(role)
    }

    /// Fails until every member of the ISR has this log's start offset on its disk.
    fn check_isr_starts_at(&self, role: &RoleGuard<'_>, offset: i64) -> Result<(), Error> {
        self.location().directory.checkpoint_start_offsets()?;
        match role.follower_tracker() {
            Some(tracker) if tracker.low_watermark(offset, |_| false) < offset => {
                Err(Error::ReplicationTimedOut)
            }
            _ => Ok(()),
        }
    }

    fn append_at_own_offsets(
        &self,
        role: &mut RoleGuard<'_>,
        batches: &[Batch],
        now: i64,
    ) -> Result<AppendedBatch, Error> {
        let leader_epoch = self.leadership().leader_epoch;
        let log = self.log();
        self.watermarks.check_high_within(&log)?;
        let appended = may_block(|| log.append_mirrored(batches, leader_epoch, now));
        // An append that has failed may have written some of its batches.
        self.publish_append(role, now);
        let appended = appended?;
        Ok(AppendedBatch {
            base_offset: appended.base_offset,
            end_offset: appended.last_offset + 1,
            leader_epoch,
            log_append_time: None,
            log_start_offset: appended.log_start_offset,
            flush: log.flush_due(now),
        })
    }
}

/// The changes of the phase, and their effects on other appends.
impl Partition {
    /// Returns whether the mirror has stopped, and no copied transaction is open any more. Only the leader knows that.
    pub fn is_sealed(&self) -> bool {
        self.mirror.is_sealed()
    }

    /// Gives a partition that has just been opened its phase. The call must precede the first request.
    pub(crate) fn open_in_mirror_phase(&self, phase: MirrorPhase, now: i64) {
        self.apply_mirror_phase(&self.role.lock(), phase);
        self.seal_unless_sealed(now);
    }

    pub(super) fn apply_mirror_phase(&self, _role: &RoleGuard<'_>, phase: MirrorPhase) {
        self.mirror.begin_epoch(phase);
        let log = self.log();
        let settings = log.settings();
        if settings.is_mirrored != self.is_mirroring()
            || settings.mirror_stop_epoch != phase.stop_epoch()
        {
            log.set_settings(phase.applied_to(&settings));
        }
    }

    /// Prepares this leader's log for a producer of this cluster. Fails while the partition mirrors.
    pub(super) fn prepare_for_producer(
        &self,
        role: &mut RoleGuard<'_>,
        now: i64,
    ) -> Result<(), Error> {
        if self.is_mirroring() {
            return Err(Error::Mirrored);
        }
        self.write_due_seal(role, now)
    }

    /// Returns the result for a marker that is not appended, because the partition mirrors. It counts as committed at once.
    pub(super) fn skipped_marker(&self) -> Result<AppendedBatch, Error> {
        let offset = self.high_watermark();
        Ok(AppendedBatch {
            base_offset: offset,
            end_offset: offset,
            leader_epoch: self.check_leader()?.leader_epoch,
            log_append_time: None,
            log_start_offset: self.log().start_offset(),
            flush: false,
        })
    }

    /// Writes the seal if it is due and this broker serves as the leader. The caller does not hold the partition's lock.
    pub(super) fn seal_unless_sealed(&self, now: i64) {
        if self.mirror.is_seal_due()
            && let Ok(mut role) = self.lock()
        {
            self.seal_as_leader(&mut role, now);
            drop(role);
            may_block(|| self.flush_if_required());
        }
    }

    /// Works like [`Self::seal_unless_sealed`] under the lock. An unconfirmed log waits, because remote storage may have its next
    /// offsets.
    pub(super) fn seal_as_leader(&self, role: &mut RoleGuard<'_>, now: i64) {
        if !role.is_follower()
            && !self.tiered_end.is_unconfirmed()
            && let Err(err) = self.write_due_seal(role, now)
        {
            error!(partition = %self.name, %err, "cannot seal the copy of a stopped mirror; writes and retention try again");
        }
    }

    fn write_due_seal(&self, role: &mut RoleGuard<'_>, now: i64) -> Result<(), Error> {
        if !self.mirror.is_seal_due() {
            return Ok(());
        }
        let log = self.log();
        let offset = log.end_offset();
        let open = may_block(|| log.copied_open_transactions(now))?;
        let markers = AbortMarkers::new(open).batches(offset);
        if !markers.is_empty() {
            self.append_at_own_offsets(role, &markers, now)?;
            info!(partition = %self.name, offset, count = markers.len(), "the mirror has stopped: aborted the copy's open transactions");
        }
        self.mirror.note_sealed();
        Ok(())
    }
}

#[cfg(test)]
mod tests;

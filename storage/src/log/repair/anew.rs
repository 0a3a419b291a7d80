//! Replaces all records of a compacted log by those that another replica has at the same offsets.

use super::{Replica, Unrepaired, copy::Copy};
use crate::{
    aborted::Aborts, compaction::Pace, epochs::Epochs, error::Error, log::Log, producers::Producers,
};

#[doc(hidden)]
impl Log {
    /// Afterwards the log has no record that was deleted by a tombstone which the replica has [purged](crate::log::Purges), and no
    /// transaction is open that a purged marker had ended. The replica must purge nothing meanwhile. Returns the end of the copy.
    pub fn copy_anew(
        &self,
        replica: &dyn Replica,
        now: i64,
        pace: Pace<'_>,
    ) -> Result<i64, Unrepaired> {
        let _no_compaction = self.keep_from_compaction();
        let truncations = self.truncations();
        self.close_segment(i64::MAX, now)?;
        let mut sources = Vec::from_iter(self.view().segments.values().cloned());
        let end = sources.pop().ok_or(Unrepaired::Stale)?.base_offset;
        if sources.is_empty() {
            return Ok(end);
        }
        let start = self.local_start_offset();
        let epochs = self.view().epochs.clone();
        let mut copy = Copy::begin(
            self,
            &sources,
            start..end,
            Aborts::after(Producers::default()),
            now,
            pace,
        )?;
        let (mut offset, mut copied_epochs, mut is_checkpoint_wrong) =
            (start, Epochs::default(), false);
        while offset < end {
            // If it is damaged too, it may be repaired soon.
            let batches = replica.fetch(offset).or(Err(Unrepaired::Unavailable))?;
            let next = batches.last().map(|it| it.header().next_offset());
            offset = next
                .filter(|it| offset < *it)
                .ok_or(Unrepaired::Unavailable)?;
            for batch in batches.iter().filter(|it| it.header().base_offset < end) {
                let header = batch.header();
                if !epochs.allow(header) {
                    return Err(Unrepaired::NoCopy);
                }
                copied_epochs.assign(header.leader_epoch, header.base_offset);
                is_checkpoint_wrong |= epochs.contradict(header);
                copy.push(header, batch)?;
            }
        }
        // The replica may have outdated records that this log had removed.
        self.place.volume.set_cleaned(self, start)?;
        copy.finish(truncations, Some(end))?;
        if is_checkpoint_wrong {
            self.correct_epochs(start..end, copied_epochs.entries(), truncations)?;
        }
        self.end_transactions_at(end, &copy.aborts.producers, truncations, now)?;
        Ok(end)
    }

    /// A replica outside the ISR may itself have missed tombstones.
    pub(super) fn copy_from_any(
        &self,
        replicas: &[&dyn Replica],
        now: i64,
        pace: Pace<'_>,
    ) -> Result<(), Unrepaired> {
        let mut outcome = Err(Unrepaired::Unavailable);
        for replica in replicas.iter().filter(|it| it.is_in_sync()) {
            outcome = outcome.or_else(|_| self.copy_anew(*replica, now, pace).map(drop));
        }
        outcome
    }

    /// Corrects the snapshot at `offset`, so that no transaction is open there unless it is in `copied`.
    fn end_transactions_at(
        &self,
        offset: i64,
        copied: &Producers,
        truncations: u64,
        now: i64,
    ) -> Result<(), Error> {
        let _no_change = self.removing();
        let mut writer = self.writer()?;
        if writer.truncations != truncations
            || !self
                .producers_of(&mut writer, now)?
                .has_ended_in(copied, offset)
        {
            return Ok(());
        }
        let mut producers = self.producers_at(offset, &mut writer.snapshots, now)?;
        producers.keep_transactions_of(copied);
        self.forget_producers(&mut writer, offset)?;
        self.replace_snapshot(&mut writer, offset, &producers)?;
        self.producers_of(&mut writer, now).map(drop)
    }
}

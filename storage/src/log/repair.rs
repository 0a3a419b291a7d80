//! The repair of a damaged segment. A copy replaces it, which has new indexes and takes the damaged batches from another replica.
//!
//! `docs/internals/recovery.md` explains why that is safe, and why a compacted log may have to be [downloaded](download) as a whole.
//!
//! No replica serves batches below the log start offset. If one of them is damaged, the copy omits them all, and the segment's snapshot
//! gets the producer state of another ISR member in their place.

mod download;
mod segment_copy;

use std::{ops::Range, slice, sync::atomic::Ordering};

use protocol::batch::{Batch, BatchHeader};

pub(super) use self::download::LogDownload;
use self::segment_copy::SegmentCopy;
use super::{
    Log, PurgeState, SegmentFindings, first_gap, removal_guard::RemovalGuard, swap::SourceSegments,
};
use crate::{
    aborted::AbortedTxnCollector,
    batch_walk::{BatchWalk, DamagedRange, SegmentPart},
    compaction::PaceCallback,
    error::Error,
    producers::ProducerTable,
};

/// Damage of up to this many bytes is fetched once to choose a replica, and again for the copy. For larger damage, only the first batch is
/// fetched to choose the replica.
const TRIAL_BYTES_MAX: u64 = 1 << 20;

/// Another replica of a log, from which a repair fetches records.
pub trait RepairSource {
    /// Returns committed batches with valid CRCs, from the one with this offset on.
    ///
    /// # Errors
    /// [`RepairError::NoCopy`] if the replica lacks them too, or [`RepairError::Unavailable`].
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, RepairError>;

    /// Fetches like [`Self::fetch`]. After the first batch, it may leave out those beyond `offsets`.
    fn fetch_range(&self, offsets: Range<i64>) -> Result<Vec<Batch>, RepairError> {
        self.fetch(offsets.start)
    }

    /// Returns `None` if the replica does not report its purges. Apache Kafka does not.
    ///
    /// # Errors
    /// [`RepairError::Unavailable`].
    fn purges(&self) -> Result<Option<PurgeState>, RepairError> {
        Ok(None)
    }

    /// Returns `None` if the replica does not send its producer state. Apache Kafka does not.
    ///
    /// # Errors
    /// [`RepairError::Unavailable`].
    fn producer_state(&self) -> Result<Option<ProducerTable>, RepairError>;

    fn is_in_sync(&self) -> bool;
}

/// The reason why a repair has changed nothing.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("no other replica has these records intact")]
    NoCopy,
    #[error("another replica may have these records, but cannot serve them now")]
    Unavailable,
    #[error("the other replicas have compacted these records differently")]
    Compacted,
    /// A repair that its caller has stopped ends with this error too.
    #[error("the segment has changed since it was checked")]
    Stale,
    #[error(transparent)]
    Storage(#[from] Error),
}

/// The replacement for a [`DamagedRange`].
enum Patch<'a> {
    /// The damaged records are below the log start offset, and need no replacement.
    Omit,
    Fetch(&'a dyn RepairSource),
    /// The batch is kept, and gets the base offset and the leader epoch of this header. The CRC covers neither.
    Restamp(BatchHeader),
}

/// The repair of the segment in which a scrub has found damage.
pub(super) struct SegmentRepair<'a> {
    log: &'a Log,
    findings: &'a SegmentFindings,
    replicas: &'a [&'a dyn RepairSource],
    now: i64,
}

impl<'a> SegmentRepair<'a> {
    pub(super) fn new(
        log: &'a Log,
        findings: &'a SegmentFindings,
        replicas: &'a [&'a dyn RepairSource],
        now: i64,
    ) -> Self {
        Self { log, findings, replicas, now }
    }

    pub(super) fn run(&self, pace: PaceCallback<'_>) -> Result<(), RepairError> {
        let result = match self.rewrite_segment(pace) {
            Err(RepairError::Compacted) => self.download_log(pace),
            result => result,
        };
        result.map_err(|err| if self.findings.is_file_changed() { RepairError::Stale } else { err })
    }

    fn rewrite_segment(&self, pace: PaceCallback<'_>) -> Result<(), RepairError> {
        let Self { log, findings, now, .. } = *self;
        let segment = &findings.segment;
        if !self.sources().are_current() {
            return Err(RepairError::Stale);
        }
        let mut patches = Vec::with_capacity(findings.damages.len());
        for damage in &findings.damages {
            patches.push((damage.positions.clone(), self.find_patch(damage)?));
        }
        let base_offset = self.base_offset_of_copy(patches.first().map(|(_, patch)| patch))?;
        let mut patches = patches.into_iter();
        let _no_compaction = log.compaction.lock();
        roll_past(log, segment.base_offset, now)?;
        let (_, size, constraints) =
            log.view().segment_at(segment.base_offset).ok_or(RepairError::Stale)?;
        let start = log.start_offset().min(constraints.end_offset);
        // The producer state at the start offset stands in for the deleted batches, if one of those is damaged.
        let start_state = if findings.damages.iter().any(|damage| damage.offsets.start < start) {
            self.producer_state_from_isr()?.map(|producers| producers.state_before(start))
        } else {
            None
        };
        let (first_offset, aborts) = match &start_state {
            Some(producers) => (start, AbortedTxnCollector::new(producers.clone())),
            None => (base_offset, RemovalGuard::lock(log).aborted_txn_collector_at(segment, now)?),
        };
        let offsets = first_offset..constraints.end_offset;
        let mut copy = SegmentCopy::begin(self.sources(), offsets, aborts, now, pace)?;
        let mut walk = BatchWalk::bypassing_page_cache(segment, size);
        while let Some(part) = walk.next_part(&constraints)? {
            let (position, header) = match part {
                SegmentPart::Intact(position, header) => (position, header),
                SegmentPart::Damaged(damage) => {
                    let patch = patches.find(|(positions, _)| *positions == damage.positions);
                    match patch.ok_or(RepairError::Stale)?.1 {
                        Patch::Restamp(header) => (damage.positions.start, header),
                        Patch::Fetch(replica) => {
                            self.fetch_patch(&damage, replica, |batch| {
                                copy.push(batch.header(), batch)
                            })?;
                            continue;
                        }
                        Patch::Omit => continue,
                    }
                }
            };
            let batch = Batch::parse(walk.batch(position, header.size)?.to_vec().into());
            copy.push(&header, &batch.or(Err(RepairError::Stale))?)?;
        }
        // A hole at the segment's end has no bytes, so the walk has not met it.
        if let Some((_, Patch::Fetch(replica))) =
            patches.find(|(positions, _)| positions.is_empty())
            && let Some(hole) = findings.damages.last()
        {
            let start = if size == 0 { base_offset } else { hole.offsets.start };
            let hole = DamagedRange { offsets: start..hole.offsets.end, ..hole.clone() };
            self.fetch_patch(&hole, replica, |batch| copy.push(batch.header(), batch))?;
        }
        if let Some(producers) = &start_state {
            self.replace_snapshot(producers)?;
        }
        let copied_producers = copy.finish()?;

        let own_producers = log.clone_producer_table(now)?;
        let is_producer_state_wrong = own_producers
            .has_open_transaction_ended_in(&copied_producers, constraints.end_offset)
            || start_state.is_some_and(|state| {
                own_producers.state_before(start).last_batches() != state.last_batches()
            });
        if (is_producer_state_wrong || segment.was_replayed_for_producers.load(Ordering::Relaxed))
            && findings.damages.iter().any(|damage| damage.header.is_none())
        {
            // The producer state may lack the effects of the damaged batches.
            self.reload_producers()?;
        }
        Ok(())
    }

    /// Returns the base offset of the segment, unless the copy must begin earlier.
    ///
    /// The empty segment that stands in for lost oldest ones begins at the log start offset, which DeleteRecords may have put inside a
    /// batch. The copy then begins with that batch, and the checkpoint must have the start offset, since no segment implies it any more.
    fn base_offset_of_copy(&self, first_patch: Option<&Patch<'_>>) -> Result<i64, RepairError> {
        let Self { log, findings, .. } = *self;
        let start = findings.base_offset();
        let is_stand_in = findings.segment.size() == 0 && start == log.start_offset();
        let Some(Patch::Fetch(replica)) = first_patch.filter(|_| is_stand_in) else {
            return Ok(start);
        };
        let batches = replica.fetch_range(start..start + 1)?;
        let first = batches.first().map_or(start, |batch| batch.header().base_offset.min(start));
        let _writer = log.writer()?;
        if first < start && start == log.view().first_base_offset() {
            log.folder.volume.set_start_offset(
                &log.name(),
                log.start_offset(),
                first,
                log.flushed_offset(),
            );
            return Ok(first);
        }
        Ok(start)
    }

    /// Replaces the whole log by that of an ISR member. A replica outside the ISR may itself have missed tombstones.
    fn download_log(&self, pace: PaceCallback<'_>) -> Result<(), RepairError> {
        let mut result = Err(RepairError::Unavailable);
        for replica in self.isr() {
            result = result
                .or_else(|_| self.log.download_in_one_swap(replica, self.now, pace).map(drop));
        }
        result
    }

    fn sources(&self) -> SourceSegments<'a> {
        SourceSegments {
            log: self.log,
            segments: slice::from_ref(&self.findings.segment),
            truncation_count: self.findings.truncation_count,
        }
    }

    fn isr(&self) -> impl Iterator<Item = &'a dyn RepairSource> {
        self.replicas.iter().copied().filter(|replica| replica.is_in_sync())
    }

    fn may_have_gaps(&self) -> Result<bool, Error> {
        self.log.marks.may_have_gaps(self.findings.base_offset())
    }

    /// Fetches the producer state from a member of the ISR, because only such a replica is known to have had all deleted batches.
    fn producer_state_from_isr(&self) -> Result<Option<ProducerTable>, RepairError> {
        let mut result = Ok(None);
        for replica in self.isr() {
            match replica.producer_state() {
                Ok(Some(producers)) => return Ok(Some(producers)),
                other => result = result.and(other),
            }
        }
        result
    }

    /// Makes `producers` the snapshot of the segment, before its copy takes its place.
    fn replace_snapshot(&self, producers: &ProducerTable) -> Result<(), RepairError> {
        let log = self.log;
        // The producer state is loaded first. The new snapshot fits only the copy, so a load before the swap would wrongly combine it with
        // the batches of the old segment.
        log.load_producers(self.now)?;
        let _no_removal = RemovalGuard::lock(log);
        if !self.sources().are_current() {
            return Err(RepairError::Stale);
        }
        let offset = self.findings.base_offset();
        Ok(log.writer()?.snapshots_mut().replace(&log.folder, offset, &producers.encode())?)
    }

    /// Rebuilds the producer state from the batches, beginning with the repaired segment. The later snapshots are removed.
    fn reload_producers(&self) -> Result<(), Error> {
        let log = self.log;
        let no_removal = RemovalGuard::lock(log);
        // If retention has removed the repaired segment, the load begins at the log's first segment. The snapshot of the first segment must
        // stay, because the batches from which it could be rebuilt are gone.
        let from = self.findings.base_offset().max(log.view().first_base_offset());
        log.writer()?.unload_producers(from)?;
        drop(no_removal);
        // A power cut must not bring back the snapshots with the wrong state.
        log.folder.sync_dir()?;
        log.load_producers(self.now)
    }

    fn find_patch(&self, damage: &DamagedRange) -> Result<Patch<'a>, RepairError> {
        if damage.offsets.end <= self.log.start_offset() {
            return Ok(Patch::Omit);
        }
        if let Some(header) = damage.header {
            let leader_epoch = self.resolve_epoch(&header)?;
            return Ok(Patch::Restamp(BatchHeader { leader_epoch, ..header }));
        }
        let mut reason = RepairError::NoCopy;
        for &replica in self.replicas {
            match self.try_patch(damage, replica) {
                Ok(()) => return Ok(Patch::Fetch(replica)),
                Err(RepairError::NoCopy) => (),
                Err(_) if matches!(reason, RepairError::Compacted) => (),
                Err(other) => reason = other,
            }
        }
        if matches!(reason, RepairError::NoCopy)
            && damage.positions.is_empty()
            && !self.may_have_gaps()?
            && self.isr().any(|replica| skips_offsets(replica, &damage.offsets))
        {
            // An ISR member has the same gap, so it is no damage: another program has compacted the log before its cleanup policy was
            // changed. The gap is recorded as one of compaction.
            self.log.marks.note_compacted(damage.offsets.end, 0, &self.log.settings())?;
            return Err(RepairError::Stale);
        }
        Err(reason)
    }

    /// Fails unless the replica has the batches. For a hole or large damage only the first is tried, so that they are not fetched twice.
    fn try_patch(
        &self,
        damage: &DamagedRange,
        replica: &dyn RepairSource,
    ) -> Result<(), RepairError> {
        let size = damage.positions.end - damage.positions.start;
        if (1..=TRIAL_BYTES_MAX).contains(&size) {
            return self.fetch_patch(damage, replica, |_| Ok(()));
        }
        let compact = self.log.settings().compact;
        let has_gaps = compact && self.may_have_gaps()?;
        if has_gaps && size == 0 {
            // A hole has no bytes to compare, so it is unknown which of the replica's batches this log had.
            return Err(RepairError::Compacted);
        }
        let offset = damage.offsets.start.max(self.log.start_offset());
        match replica.fetch_range(offset..offset + 1)?.first() {
            None => Err(RepairError::Unavailable),
            Some(first) if has_gaps || first.header().base_offset <= offset => Ok(()),
            Some(_) if compact => Err(RepairError::Compacted),
            Some(_) => Err(RepairError::NoCopy),
        }
    }

    /// Returns the leader epoch for a batch that contradicts the leader epoch checkpoint. The checkpoint is right unless an ISR member
    /// agrees with the batch.
    fn resolve_epoch(&self, local_header: &BatchHeader) -> Result<i32, RepairError> {
        let epoch = local_header.leader_epoch;
        let offset = local_header.base_offset;
        for replica in self.isr() {
            let batches = match replica.fetch(offset.max(self.log.start_offset())) {
                Err(RepairError::NoCopy) => continue,
                batches => batches?,
            };
            let other = batches.first().map(Batch::header);
            if other.is_some_and(|other| other.leader_epoch == epoch && other.base_offset == offset)
            {
                self.log.writer()?.correct_epochs(
                    offset..local_header.next_offset(),
                    &[(epoch, offset)],
                    self.findings.truncation_count,
                )?;
            }
            break;
        }
        Ok(self.log.epoch_at(local_header.last_offset()).unwrap_or(epoch))
    }

    /// Passes the replica's batches at the damaged offsets to `take`. Fails unless they are those that this log had.
    fn fetch_patch(
        &self,
        damage: &DamagedRange,
        replica: &dyn RepairSource,
        mut take: impl FnMut(&Batch) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let end = damage.offsets.end;
        let mut taken_end = damage.offsets.start;
        let mut fetch_offset = taken_end.max(self.log.start_offset());
        let mut size = 0;
        let mut is_compacted = self.log.settings().compact && self.may_have_gaps()?;
        while fetch_offset < end {
            let mut batches = replica.fetch_range(fetch_offset..end)?;
            let next_fetch_offset = offset_after(batches.last(), fetch_offset)?;
            batches.retain(|batch| batch.header().base_offset < end);
            is_compacted |= first_gap(fetch_offset, &batches).is_some();
            for batch in &batches {
                let header = batch.header();
                let epoch = self.findings.constraints.epochs.at(header.last_offset());
                if header.base_offset < taken_end
                    || !epoch.map_or(replica.is_in_sync(), |epoch| epoch == header.leader_epoch)
                {
                    return Err(RepairError::NoCopy);
                }
                take(batch)?;
                taken_end = header.next_offset();
                size += header.size as u64;
            }
            fetch_offset = next_fetch_offset;
        }
        let has_same_size =
            0 < size && taken_end <= end && damage.positions.start + size == damage.positions.end;
        if has_same_size || (!is_compacted && taken_end == end) {
            Ok(())
        } else if self.log.settings().compact {
            Err(RepairError::Compacted)
        } else {
            Err(RepairError::NoCopy)
        }
    }
}

/// Rolls the log unless its active segment begins after `offset`.
fn roll_past(log: &Log, offset: i64, now: i64) -> Result<(), Error> {
    let mut writer = log.writer()?;
    if writer.active().segment.base_offset <= offset {
        writer.roll(writer.next_offset(), &log.settings(), now)?;
    }
    Ok(())
}

/// Returns the offset after the `last` batch of a fetch. Fails if the fetch has made no progress.
fn offset_after(last: Option<&Batch>, fetch_offset: i64) -> Result<i64, RepairError> {
    last.map(|batch| batch.header().next_offset())
        .filter(|next_offset| fetch_offset < *next_offset)
        .ok_or(RepairError::Unavailable)
}

/// Whether the replica has a gap at all of these offsets: a fetch of the first one returns a batch beyond them.
fn skips_offsets(replica: &dyn RepairSource, offsets: &Range<i64>) -> bool {
    let is_beyond = |batch: &Batch| offsets.end <= batch.header().base_offset;
    replica.fetch(offsets.start).is_ok_and(|batches| batches.first().is_some_and(is_beyond))
}

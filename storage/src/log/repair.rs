//! Rewrites a damaged segment with new indexes, and with the damaged batches from another replica.
//!
//! - Nothing changes until every batch of the copy has passed its checks, and the copy is on the disk.
//! - Two logs with the same leader epoch at an offset have the same history up to there. Other batches are refused.
//! - Replicas compact at their own times. A part of one log within another could bring back a deleted key, so a compacted log that
//!   differs in the damaged range is [copied anew](Log::copy_anew) as a whole.
//! - No replica serves batches below the log start offset. If one of them is damaged, the copy omits them all, and the segment's snapshot
//!   gets the producer state of another ISR member in their place.

mod download;
mod segment_copy;

use std::{ops::Range, slice, sync::atomic::Ordering};

use protocol::batch::{Batch, Header};

use self::segment_copy::Copy;
use super::{Findings, Log, Purges, Writer, first_gap};
use crate::{
    aborted::Aborts,
    checkpoint,
    compaction::Pace,
    error::Error,
    files::file_name,
    producers::Producers,
    read::{Damage, Part, Walk},
    recovery::SNAPSHOT,
};

/// A repair fetches so much damage a first time to choose a replica, before it copies the segment.
const TRIAL_BYTES_MAX: u64 = 1 << 20;

/// Another copy of a log's records.
#[doc(hidden)]
pub trait Replica {
    /// Committed batches with valid CRCs, from the one with this offset on.
    ///
    /// # Errors
    /// [`Unrepaired::NoCopy`] if it lacks them too, or [`Unrepaired::Unavailable`].
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, Unrepaired>;

    /// As [`Self::fetch`]. After the first batch, it may leave out those beyond `offsets`.
    fn fetch_range(&self, offsets: Range<i64>) -> Result<Vec<Batch>, Unrepaired> {
        self.fetch(offsets.start)
    }

    /// `None` if it does not tell them, as Apache Kafka.
    ///
    /// # Errors
    /// [`Unrepaired::Unavailable`].
    fn purges(&self) -> Result<Option<Purges>, Unrepaired> {
        Ok(None)
    }

    /// `None` if it does not send the state, as Apache Kafka.
    ///
    /// # Errors
    /// [`Unrepaired::Unavailable`].
    fn producer_state(&self) -> Result<Option<Producers>, Unrepaired>;

    fn is_in_sync(&self) -> bool;
}

/// Why a repair has changed nothing.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
pub enum Unrepaired {
    #[error("no other replica has these records intact")]
    NoCopy,
    #[error("another replica may have these records, but cannot serve them now")]
    Unavailable,
    #[error("the other replicas have compacted these records differently")]
    Compacted,
    /// Or the caller has stopped the repair.
    #[error("the segment has changed since it was checked")]
    Stale,
    #[error(transparent)]
    Storage(#[from] Error),
}

/// What takes the place of a [`Damage`].
enum Patch<'a> {
    /// Its records are deleted.
    Nothing,
    From(&'a dyn Replica),
    /// The same batch, with this header.
    Header(Header),
}

#[doc(hidden)]
impl Log {
    /// Waits for the disk, for the replicas and for a compaction in progress.
    pub fn repair(
        &self,
        findings: &Findings,
        replicas: &[&dyn Replica],
        now: i64,
        pace: Pace<'_>,
    ) -> Result<(), Unrepaired> {
        let outcome = match self.patch_segment(findings, replicas, now, pace) {
            Err(Unrepaired::Compacted) => self.copy_from_any(replicas, now, pace),
            outcome => outcome,
        };
        outcome
            .map_err(|reason| if findings.is_file_changed() { Unrepaired::Stale } else { reason })
    }

    fn patch_segment(
        &self,
        findings: &Findings,
        replicas: &[&dyn Replica],
        now: i64,
        pace: Pace<'_>,
    ) -> Result<(), Unrepaired> {
        let segment = &findings.segment;
        let sources = slice::from_ref(&findings.segment);
        if !self.still_has(sources, findings.truncations) {
            return Err(Unrepaired::Stale);
        }
        let patches = findings
            .damages
            .iter()
            .map(|it| Ok((it.positions.clone(), self.find_patch(findings, it, replicas)?)));
        let mut patches = patches.collect::<Result<Vec<_>, Unrepaired>>()?.into_iter();
        let _no_compaction = self.keep_from_compaction();
        self.close_segment(segment.base_offset, now)?;
        let (_, size, expected) = self.segment_at(segment.base_offset).ok_or(Unrepaired::Stale)?;
        let start = self.start_offset().min(expected.end_offset);
        let deleted_state = if findings.damages.iter().any(|it| it.offsets.start < start) {
            producer_state_of_any(replicas)?.map(|it| it.before(start))
        } else {
            None
        };
        let (first_offset, aborts) = match &deleted_state {
            Some(producers) => (start, Aborts::after(producers.clone())),
            None => (segment.base_offset, self.aborts_from(segment, now)?),
        };
        let mut copy =
            Copy::begin(self, sources, first_offset..expected.end_offset, aborts, now, pace)?;
        let mut walk = Walk::past_cache(segment, size);
        while let Some(part) = walk.next_part(&expected)? {
            let (at, header) = match part {
                Part::Intact(at, header) => (at, header),
                Part::Damaged(damage) => match patches
                    .find(|(it, _)| *it == damage.positions)
                    .ok_or(Unrepaired::Stale)?
                    .1
                {
                    Patch::Header(header) => (damage.positions.start, header),
                    Patch::From(replica) => {
                        self.fetch_patch(findings, &damage, replica, |it| {
                            copy.push(it.header(), it)
                        })?;
                        continue;
                    }
                    Patch::Nothing => continue,
                },
            };
            let batch = Batch::parse(walk.batch(at, header.size)?.to_vec().into());
            copy.push(&header, &batch.or(Err(Unrepaired::Stale))?)?;
        }
        if let (Some((_, Patch::From(replica))), Some(lost_end)) =
            (patches.find(|(it, _)| it.is_empty()), findings.damages.last())
        {
            self.fetch_patch(findings, lost_end, replica, |it| copy.push(it.header(), it))?;
        }
        if let Some(producers) = &deleted_state {
            self.store_deleted_state(findings, producers, now)?;
        }
        copy.finish(findings.truncations)?;
        let own = self.producer_state(now)?;
        let copied = &copy.aborts.producers;
        let is_wrong = own.has_ended_in(copied, expected.end_offset)
            || deleted_state
                .is_some_and(|it| own.before(start).last_batches() != it.last_batches());
        if (is_wrong || segment.was_replayed.load(Ordering::Relaxed))
            && findings.damages.iter().any(|it| it.header.is_none())
        {
            // The producer state may lack what the damaged batches say.
            self.reload_producers(segment.base_offset, now)?;
        }
        Ok(())
    }

    /// How often segments were repaired since the log was opened.
    pub fn repair_count(&self) -> u64 {
        self.repair_count.load(Ordering::Relaxed)
    }

    /// Makes `producers` the snapshot of the segment, before its copy takes its place.
    fn store_deleted_state(
        &self,
        findings: &Findings,
        producers: &Producers,
        now: i64,
    ) -> Result<(), Unrepaired> {
        // The new snapshot fits only the copy, so the state must not be loaded from it and the old segment.
        self.load_producers(now)?;
        let _no_change = self.removing();
        if !self.still_has(slice::from_ref(&findings.segment), findings.truncations) {
            return Err(Unrepaired::Stale);
        }
        Ok(self.replace_snapshot(&mut *self.writer()?, findings.segment.base_offset, producers)?)
    }

    /// Replays the log from the segment at `base_offset` on.
    fn reload_producers(&self, base_offset: i64, now: i64) -> Result<(), Error> {
        let no_change = self.removing();
        // Retention may have removed that segment, and nothing can replace the snapshot of the first one.
        let from = base_offset.max(self.view().first_base_offset());
        self.forget_producers(&mut *self.writer()?, from)?;
        drop(no_change);
        // A power cut must not bring back the snapshots with the wrong state.
        self.place.sync_dir()?;
        self.load_producers(now)
    }

    /// Writes the snapshot at `offset` durably.
    fn replace_snapshot(
        &self,
        writer: &mut Writer,
        offset: i64,
        producers: &Producers,
    ) -> Result<(), Error> {
        let replace = |path: &_| checkpoint::replace(self.place.disk(), path, &producers.encode());
        self.place.at("write", &file_name(offset, SNAPSHOT), replace)?;
        writer.snapshots.insert(offset);
        Ok(())
    }

    /// Rolls the log unless its active segment begins after `offset`.
    fn close_segment(&self, offset: i64, now: i64) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let end = writer.next_offset;
        if writer.active.segment.base_offset <= offset {
            self.roll(&mut writer, end, &self.config(), now)
        } else {
            Ok(())
        }
    }

    fn find_patch<'a>(
        &self,
        findings: &Findings,
        damage: &Damage,
        replicas: &[&'a dyn Replica],
    ) -> Result<Patch<'a>, Unrepaired> {
        if damage.offsets.end <= self.start_offset() {
            return Ok(Patch::Nothing);
        }
        if let Some(header) = damage.header {
            let leader_epoch = self.true_epoch(findings, &header, replicas)?;
            return Ok(Patch::Header(Header { leader_epoch, ..header }));
        }
        let mut reason = Unrepaired::NoCopy;
        for replica in replicas {
            match self.try_patch(findings, damage, *replica) {
                Ok(()) => return Ok(Patch::From(*replica)),
                Err(Unrepaired::NoCopy) => (),
                Err(_) if matches!(reason, Unrepaired::Compacted) => (),
                Err(other) => reason = other,
            }
        }
        if matches!(reason, Unrepaired::NoCopy)
            && damage.positions.is_empty()
            && !self.may_have_gaps(findings.base_offset())?
            && replicas.iter().any(|it| skips(*it, &damage.offsets))
        {
            // Another program has compacted the log, before its cleanup policy was changed.
            self.note_compacted(damage.offsets.end, 0)?;
            return Err(Unrepaired::Stale);
        }
        Err(reason)
    }

    /// Whether the replica has the batches. Of a hole or of large damage only the first is tried, so that they are not fetched twice.
    fn try_patch(
        &self,
        findings: &Findings,
        damage: &Damage,
        replica: &dyn Replica,
    ) -> Result<(), Unrepaired> {
        let size = damage.positions.end - damage.positions.start;
        if (1..=TRIAL_BYTES_MAX).contains(&size) {
            return self.fetch_patch(findings, damage, replica, |_| Ok(()));
        }
        let compact = self.config().compact;
        let has_gaps = compact && self.may_have_gaps(findings.base_offset())?;
        if has_gaps && size == 0 {
            // Nothing tells which of the replica's batches this log had.
            return Err(Unrepaired::Compacted);
        }
        let offset = damage.offsets.start.max(self.start_offset());
        match replica.fetch_range(offset..offset + 1)?.first() {
            None => Err(Unrepaired::Unavailable),
            Some(first) if has_gaps || first.header().base_offset <= offset => Ok(()),
            Some(_) if compact => Err(Unrepaired::Compacted),
            Some(_) => Err(Unrepaired::NoCopy),
        }
    }

    /// The batch and the checkpoint name different epochs. The checkpoint is right unless a replica in sync agrees with the batch.
    fn true_epoch(
        &self,
        findings: &Findings,
        own: &Header,
        replicas: &[&dyn Replica],
    ) -> Result<i32, Unrepaired> {
        let epoch = own.leader_epoch;
        let offset = own.base_offset;
        for replica in replicas.iter().filter(|it| it.is_in_sync()) {
            let batches = match replica.fetch(offset.max(self.start_offset())) {
                Err(Unrepaired::NoCopy) => continue,
                batches => batches?,
            };
            if batches
                .first()
                .map(Batch::header)
                .is_some_and(|it| (it.leader_epoch, it.base_offset) == (epoch, offset))
            {
                self.correct_epochs(
                    offset..own.next_offset(),
                    &[(epoch, offset)],
                    findings.truncations,
                )?;
            }
            break;
        }
        Ok(self.epoch_at(own.last_offset()).unwrap_or(epoch))
    }

    /// Passes the replica's batches at the damaged offsets to `take`. Fails unless they are those that this log had.
    fn fetch_patch(
        &self,
        findings: &Findings,
        damage: &Damage,
        replica: &dyn Replica,
        mut take: impl FnMut(&Batch) -> Result<(), Unrepaired>,
    ) -> Result<(), Unrepaired> {
        let mut floor = damage.offsets.start;
        let end = damage.offsets.end;
        let mut offset = floor.max(self.start_offset());
        let mut size = 0;
        let mut is_compacted =
            self.config().compact && self.may_have_gaps(findings.base_offset())?;
        while offset < end {
            let mut batches = replica.fetch_range(offset..end)?;
            let next = batches.last().map(|it| it.header().next_offset());
            let next = next.filter(|it| offset < *it).ok_or(Unrepaired::Unavailable)?;
            batches.retain(|it| it.header().base_offset < end);
            is_compacted |= first_gap(offset, &batches).is_some();
            for batch in &batches {
                let header = batch.header();
                let epoch = findings.expected.epochs.at(header.last_offset());
                if header.base_offset < floor
                    || !epoch.map_or(replica.is_in_sync(), |it| it == header.leader_epoch)
                {
                    return Err(Unrepaired::NoCopy);
                }
                take(batch)?;
                floor = header.next_offset();
                size += header.size as u64;
            }
            offset = next;
        }
        let has_same_size =
            0 < size && floor <= end && damage.positions.start + size == damage.positions.end;
        match has_same_size || !is_compacted && floor == end {
            true => Ok(()),
            false if self.config().compact => Err(Unrepaired::Compacted),
            false => Err(Unrepaired::NoCopy),
        }
    }
}

/// Only a member of the ISR is known to have had all deleted batches.
fn producer_state_of_any(replicas: &[&dyn Replica]) -> Result<Option<Producers>, Unrepaired> {
    let mut outcome = Ok(None);
    for replica in replicas.iter().filter(|it| it.is_in_sync()) {
        match replica.producer_state() {
            Ok(Some(producers)) => return Ok(Some(producers)),
            other => outcome = outcome.and(other),
        }
    }
    outcome
}

/// Whether the replica is in sync, and leads its readers past all of these offsets.
fn skips(replica: &dyn Replica, offsets: &Range<i64>) -> bool {
    let is_beyond = |it: &Batch| offsets.end <= it.header().base_offset;
    replica.is_in_sync()
        && replica.fetch(offsets.start).is_ok_and(|batches| batches.first().is_some_and(is_beyond))
}

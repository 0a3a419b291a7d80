//! Removing the oldest records: by request and by retention.

use std::sync::{Arc, atomic::Ordering};

use super::{Log, Writer};
use crate::{
    checkpoint, config::Config, error::Error, files::file_name, mutex::lock, recovery::SNAPSHOT,
    retention, segment::Segment,
};

const LOG: &str = "storage::log::trim";

/// A segment that stays longer than `retention.ms`, because a record in it has a timestamp in the future.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Postponed {
    pub base_offset: i64,
    /// In ms since the epoch. Its retention begins then.
    pub largest_timestamp: i64,
}

impl Log {
    /// Moves the start offset up to `before`. Segments that lie below go with the next
    /// [`Self::retain`].
    pub fn delete_records(&self, before: i64) -> Result<i64, Error> {
        let mut writer = self.writer()?;
        let start = before.min(writer.next_offset);
        let moved = self.move_start(&mut writer, start);
        // The epochs may reach back before the start offset, and would bring the records back: see `restore_start_offset`.
        let epochs_changed = self.view_mut().epochs.truncate_from_start(start);
        if epochs_changed || moved.as_ref().is_some_and(|moved| moved.epochs_changed) {
            self.write_epochs(&mut writer)?;
        }
        drop(writer);
        if let Some(moved) = moved {
            moved.say(self, "records were deleted by request");
        }
        Ok(self.start_offset())
    }

    fn move_start(&self, writer: &mut Writer, start: i64) -> Option<Moved> {
        let mut view = self.view_mut();
        if start <= view.start_offset {
            return None;
        }
        let from = view.start_offset;
        view.start_offset = start;
        view.assert_invariants();
        let epochs_changed = view.epochs.truncate_from_start(start);
        drop(view);
        self.note_start_offset();
        writer.epochs_changed |= epochs_changed;
        writer.changed = true;
        Some(Moved { from, to: start, epochs_changed })
    }

    /// Gives the directory the start offset for its checkpoint. The caller holds the writer's lock.
    pub(super) fn note_start_offset(&self) {
        let told_by_files = match self.config().tiering {
            Some(_) => 0,
            None => self.view().first_base_offset(),
        };
        let volume = &self.place.volume;
        volume.set_start_offset(
            &self.name(),
            self.start_offset(),
            told_by_files,
            self.flushed_offset(),
        );
    }

    /// Makes the state of the producers durable up to the start offset, which may then go into its checkpoint.
    pub(crate) fn sync_start(&self) -> Result<(), Error> {
        let start = self.start_offset();
        if self.flushed_offset() < start {
            // A leader's retention ends at a segment. Its followers then need not flush what they are about to delete.
            let begins_segment = self.view().segments.contains_key(&start);
            if begins_segment && self.read_snapshot(start)?.is_some() {
                self.sync_snapshot(start)?;
            } else {
                self.flush()?;
            }
        }
        self.place.volume.advance_start(self, start);
        Ok(())
    }

    /// Removes stale snapshots, and the files of segments that retention or compaction has deleted, when
    /// `file.delete.delay.ms` is over. To be called once in a while: it costs nothing if there are none.
    pub fn remove_deleted(&self, now: i64) -> Result<(), Error> {
        let writer = self.writer()?;
        let first = writer.deleted.front().map(|(at, _)| *at);
        self.remove_stale_snapshots(writer)?;
        if first.is_none_or(|at| now < at) {
            return Ok(());
        }
        let _one = self.removing();
        self.remove_due(now)
    }

    /// The caller holds `removing`: a compaction that has just looked at a segment must find its files.
    pub(super) fn remove_due(&self, now: i64) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let due = take_due(&mut writer, now);
        self.remove_stale_snapshots(writer)?;
        due.iter().try_for_each(|segment| segment.remove())
    }

    /// Deletes what retention allows, and removes the files of what was deleted before. Returns how
    /// many segments were deleted.
    ///
    /// The disk is waited for without the writer's lock, for which a whole partition waits: sealed segments do
    /// not change, and only the holder of `removing` takes them away. A flush is not waited for, because it can take many seconds.
    pub fn retain(&self, high_watermark: i64, now: i64) -> Result<usize, Error> {
        self.retain_copied(high_watermark, 0, now)
    }

    /// As [`Self::retain`], for a log whose records below `copied_end` are in remote storage. A tiered log deletes only such
    /// records, by its local retention, and its start offset stays.
    pub fn retain_copied(
        &self,
        high_watermark: i64,
        copied_end: i64,
        now: i64,
    ) -> Result<usize, Error> {
        self.place.volume.check()?;
        // Nobody may read this log, and so ask for its last stable offset.
        self.forget_ended_transactions(high_watermark);
        let config = self.config();
        self.remove_copies(&config, now)?;
        // Read from their indexes once after a start, and known from then on. A flush need not wait for that.
        for (segment, _) in self.snapshot_of_segments().1 {
            match segment.newest() {
                Ok(_) | Err(Error::Gone { .. }) => (),
                Err(err) => return Err(err),
            }
        }
        let _one = self.removing();
        self.remove_due(now)?;
        self.expire_producers(now)?;
        let next_offset = self.writer()?.next_offset;
        let (start_offset, segments) = self.snapshot_of_segments();
        // An empty active segment stays, whatever its age. To ask for that would cost each idle log a system call.
        if let [(_, 0)] = segments[..] {
            return Ok(0);
        }
        let local = config.local_retention();
        let mut candidates = Vec::with_capacity(segments.len());
        for (at, (segment, size)) in segments.iter().enumerate() {
            let next = segments.get(at + 1);
            candidates.push(retention::Candidate {
                size: *size,
                largest_timestamp: match segment.largest_timestamp()? {
                    // The record stays in remote storage until its time comes, and need not fill the disk.
                    future if local.is_some() && now < future => segment.modified()?,
                    timestamp => timestamp,
                },
                end_offset: next.map_or(next_offset, |(next, _)| next.base_offset),
            });
        }
        let rules = local.as_ref().unwrap_or(&config);
        let mut reasons =
            retention::deletable(&candidates, start_offset, high_watermark, rules, now);
        let allowed = match local {
            Some(_) => {
                candidates.partition_point(|it| it.end_offset <= copied_end.max(start_offset))
            }
            None => candidates.len(),
        };
        // An active segment that is next is rolled, so that it can be copied.
        reasons.truncate(allowed + 1);
        // Nothing tells the size or the age of what an emptied segment had, so it goes only together with the next one.
        while let Some(last) = reasons.len().checked_sub(1)
            && let (segment, 0) = &segments[last]
            && self.hole(segment, candidates[last].end_offset)?.is_some()
        {
            reasons.pop();
        }
        if reasons.is_empty() {
            return Ok(0);
        }
        let sealed_count = reasons.len().min(allowed).min(segments.len() - 1);
        for (segment, size) in &segments[..sealed_count] {
            // A damaged time index must not shorten the retention. The next round has the true timestamp.
            let indexed = segment.newest()?;
            segment.reread_newest(*size)?;
            if indexed.0 < segment.newest()?.0 {
                self.place.suspect(segment.base_offset);
                return Ok(0);
            }
        }
        if 0 < sealed_count {
            self.ensure_snapshot(segments[sealed_count].0.base_offset, now)?;
        }
        let mut writer = self.writer()?;
        if reasons.len() == segments.len() {
            if writer.next_offset == next_offset {
                self.roll(&mut writer, next_offset, &config, now)?;
            } else {
                // There is more in it by now, or it is not the last any more.
                reasons.pop();
            }
        }
        reasons.truncate(allowed);
        let Some(last) = reasons.len().checked_sub(1) else {
            return Ok(0);
        };
        let deleted_end = candidates[last].end_offset;
        debug_assert!(
            deleted_end <= high_watermark.max(start_offset),
            "retention deletes up to {deleted_end}, beyond the high watermark {high_watermark}"
        );
        debug_assert!(
            local.is_none() || deleted_end <= copied_end.max(start_offset),
            "local retention deletes up to {deleted_end}, but remote storage ends at {copied_end}"
        );
        let deleted = segments.into_iter().take(reasons.len());
        let deleted: Vec<_> = deleted.map(|(segment, _)| segment).collect();
        // A log that is no longer tiered by now must not start below its first segment.
        let moved = if local.is_some() && self.config().tiering.is_some() {
            None
        } else {
            self.move_start(&mut writer, deleted_end)
        };
        let mut snapshots = self.take_out(&mut writer, &deleted, now);
        drop(writer);
        let by = local.as_ref().map_or("", |_| " from the disk only, by the local retention");
        for ((segment, candidate), reason) in deleted.iter().zip(&candidates).zip(&reasons) {
            tracing::info!(
                target: LOG,
                log = self.name(),
                base_offset = segment.base_offset,
                end_offset = candidate.end_offset,
                bytes = candidate.size,
                largest_timestamp = candidate.largest_timestamp,
                "deleting a segment{by}: {reason}"
            );
        }
        if let Some(moved) = moved {
            moved.say(self, "segments were deleted");
            if moved.epochs_changed {
                self.replace_epochs(checkpoint::replace_unsynced)?;
            }
        }
        self.sync_snapshot(deleted_end)?;
        self.place.volume.advance_start(self, deleted_end);
        if local.is_some() {
            // From here on the files do not tell the start offset.
            self.place.volume.write_start_offsets()?;
        }
        // A power cut could bring segments back. In a tiered log they go one by one, because a gap would hide remote records.
        for some in deleted.chunks(if local.is_some() { 1 } else { deleted.len() }) {
            self.set_aside(some, &std::mem::take(&mut snapshots))?;
            // Before the checkpoint forgets the start offset, because the first segment tells it.
            self.place.sync_dir()?;
        }
        let _writer = self.writer()?;
        self.note_start_offset();
        Ok(reasons.len())
    }

    /// Removes copies of what was cut off once their records would have been deleted for their age.
    fn remove_copies(&self, config: &Config, now: i64) -> Result<(), Error> {
        let mut copies = lock(&self.copies);
        let is_due = |(made, _): &(i64, String)| {
            config.delete
                && config.retention_ms >= 0
                && now.saturating_sub(*made) > config.retention_ms
        };
        for (_, name) in copies.extract_if(.., |copy| is_due(copy)) {
            self.place.remove(&name)?;
        }
        Ok(())
    }

    /// The oldest segment, if it is postponed. No newer one can be deleted for its age before it. Each is told
    /// of once.
    pub fn postponed(&self, now: i64) -> Result<Option<Postponed>, Error> {
        let oldest = self.view().segments.values().next().cloned();
        let Some(segment) = oldest else {
            return Ok(None);
        };
        let candidate = retention::Candidate {
            size: segment.size(),
            largest_timestamp: segment.newest()?.0,
            end_offset: segment.base_offset,
        };
        let config = self.config();
        if config.local_retention().is_some() || !retention::is_postponed(&candidate, &config, now)
        {
            return Ok(None);
        }
        let base_offset = segment.base_offset;
        let told = self.told_postponed.swap(base_offset, Ordering::Relaxed);
        Ok((told != base_offset)
            .then_some(Postponed { base_offset, largest_timestamp: candidate.largest_timestamp }))
    }

    /// When a file that is deleted now may be removed.
    pub(super) fn removal_time(&self, now: i64) -> i64 {
        now.saturating_add(self.config().file_delete_delay_ms)
    }

    /// Takes segments out of the readers' sight and renames their files to `.deleted`.
    pub(super) fn drop_segments(
        &self,
        writer: &mut Writer,
        segments: &[Arc<Segment>],
        now: i64,
    ) -> Result<(), Error> {
        let snapshots = self.take_out(writer, segments, now);
        self.set_aside(segments, &snapshots)
    }

    /// Takes segments out of the readers' and the writer's sight. Returns at which of their offsets there are
    /// snapshots. [`Self::set_aside`] is to follow.
    fn take_out(&self, writer: &mut Writer, segments: &[Arc<Segment>], now: i64) -> Vec<i64> {
        let at = self.removal_time(now);
        {
            let mut view = self.view_mut();
            for segment in segments {
                view.segments.remove(&segment.base_offset);
            }
            view.assert_invariants();
        }
        let mut snapshots = Vec::new();
        for segment in segments {
            if writer.snapshots.remove(&segment.base_offset) {
                snapshots.push(segment.base_offset);
            }
            writer.unsynced.retain(|other| !Arc::ptr_eq(other, segment));
            writer.deleted.push_back((at, Arc::clone(segment)));
        }
        self.list_as_pending(writer);
        self.forget_unflushed(writer);
        writer.dir_changed = true;
        writer.changed = true;
        snapshots
    }

    /// Renames the segments' files to `.deleted`, and removes the snapshots at these offsets.
    fn set_aside(&self, segments: &[Arc<Segment>], snapshots: &[i64]) -> Result<(), Error> {
        segments.iter().try_for_each(|one| one.mark_deleted())?;
        snapshots.iter().try_for_each(|offset| self.place.remove(&file_name(*offset, SNAPSHOT)))
    }

    /// What is deleted need not be flushed: no more counts than is left that a flush would write.
    pub(super) fn forget_unflushed(&self, writer: &Writer) {
        let sealed = writer.unsynced.iter().map(|segment| segment.size());
        let left = sealed.sum::<u64>() + writer.active.size;
        // Under the writer's lock, like all that adds to it or takes it.
        let excess = self.unflushed_bytes().saturating_sub(left);
        self.unflushed.fetch_sub(excess, Ordering::Relaxed);
        self.place.volume.flushed(excess);
    }
}

/// The start offset has moved.
struct Moved {
    from: i64,
    to: i64,
    /// They are then to be written.
    epochs_changed: bool,
}

impl Moved {
    fn say(&self, log: &Log, reason: &str) {
        let Moved { from, to, .. } = self;
        tracing::info!(target: LOG, log = log.name(), from, to, "start offset moved: {reason}");
    }
}

/// The deleted segments whose files may be removed by now.
fn take_due(writer: &mut Writer, now: i64) -> Vec<Arc<Segment>> {
    let mut due = Vec::new();
    while let Some((at, _)) = writer.deleted.front()
        && *at <= now
        && let Some((_, segment)) = writer.deleted.pop_front()
    {
        due.push(segment);
    }
    due
}

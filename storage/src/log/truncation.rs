//! Removing the newest records, which another leader does not have.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use super::{Log, Tail, Writer};
use crate::{
    checkpoint,
    error::Error,
    files::file_name,
    mutex::lock,
    producers::Producers,
    recovery::{
        SNAPSHOT,
        copies::{self, Part},
        remove_epochs,
    },
    segment::{Active, Segment},
};

/// Is shown each segment before it leaves the log.
pub(super) type Keep<'a> = &'a mut dyn FnMut(&Segment);

impl Log {
    /// Cuts the log back so that it ends at `to`; if that is inside a batch, before the batch; if that is damaged, before the
    /// damage; if it is below the local part of a tiered log, at the start offset.
    /// Returns the end.
    pub fn truncate(&self, to: i64, now: i64) -> Result<i64, Error> {
        self.cut(to, &mut |_| (), now)
    }

    /// Copies what a cut at `to` takes from the segment in which the log will go on. Returns the copy, which lies beside the log
    /// until retention removes it. This can take seconds, and holds up nothing else.
    pub fn copy_before_cut(&self, to: i64, now: i64) -> Result<Option<PathBuf>, Error> {
        self.retry_if_gone(|| {
            let floor = self.view().segments.range(..=to).next_back().map(|(_, it)| Arc::clone(it));
            let Some(floor) = floor else { return Ok(None) };
            let (size, end) = self.cut_point(&floor, to)?;
            let goes_on = self.start_offset() < end;
            Ok(goes_on.then(|| self.keep(&floor, Part::From(size), now)).flatten())
        })
    }

    /// As [`Self::truncate`], but whole segments become such copies, by a rename. Returns them too.
    pub fn truncate_and_keep(&self, to: i64, now: i64) -> Result<(i64, Vec<PathBuf>), Error> {
        let mut paths = Vec::new();
        let mut keep = |segment: &Segment| paths.extend(self.keep(segment, Part::Whole, now));
        let end = self.cut(to, &mut keep, now)?;
        paths.sort();
        Ok((end, paths))
    }

    fn keep(&self, segment: &Segment, part: Part, now: i64) -> Option<PathBuf> {
        let name = copies::try_keep(segment, part, now)?;
        let path = self.place.path(&name);
        let mut copies = lock(&self.copies);
        copies.push((now, name));
        Some(path)
    }

    fn cut(&self, to: i64, keep: Keep<'_>, now: i64) -> Result<i64, Error> {
        let cuts = to < self.end_offset();
        let _alone = if cuts { self.hold_segments_to_rewrite()? } else { self.hold_segments() };
        let mut writer = self.writer()?;
        if !cuts || to >= writer.next_offset {
            // An epoch in which this broker led and wrote nothing is not the new leader's. With it here, the two logs
            // would never be found to agree (KAFKA-10706).
            let end = writer.next_offset;
            if self.view_mut().epochs.truncate_from_end(end) {
                self.write_epochs(&mut writer)?;
            }
            return Ok(end);
        }
        let (start_offset, floor) = {
            let view = self.view();
            let floor = view.segments.range(..=to).next_back();
            (view.start_offset, floor.map(|(_, s)| Arc::clone(s)))
        };
        debug_assert!(
            !self.is_in_journal(),
            "a replay of the journal would undo the truncation to {to}"
        );
        writer.truncations += 1;
        writer.backlog = None;
        let Some(floor) = floor else {
            // A tiered log has no producer state below its local part. It is fetched again from its start, which must not rise.
            let to = to.min(start_offset);
            self.start_over(&mut writer, to, &Producers::default(), keep, now)?;
            return Ok(to);
        };
        let (size, end) = self.cut_point(&floor, to)?;
        if end <= start_offset {
            // Nothing is left that anybody may read; of a batch that the start offset is inside of,
            // the part above it is gone too.
            let new_start = if end < start_offset { to } else { end };
            let producers = self.producers_at(new_start, &mut writer.snapshots, now)?;
            self.start_over(&mut writer, new_start, &producers, keep, now)?;
            return Ok(new_start);
        }
        // Before anything else is written there: what comes to lie above must be checked after a
        // power cut.
        self.place.volume.lower_positions(&self.name(), end)?;
        let above: Vec<_> = {
            let view = self.view();
            let above = view.segments.range(floor.base_offset + 1..);
            // The newest goes first, so that dying in between leaves no hole.
            above.rev().map(|(_, s)| Arc::clone(s)).collect()
        };
        {
            let mut view = self.view_mut();
            view.end_offset = end;
            view.flushed_offset = view.flushed_offset.min(end);
            view.recovery_point = view.recovery_point.min(end);
            view.tail = Tail::default();
            view.epochs.truncate_from_end(end);
            floor.set_size(size);
            view.assert_invariants();
        }
        above.iter().for_each(|segment| keep(segment));
        self.drop_segments(&mut writer, &above, now)?;
        let done = floor.log.get(&self.place)?.set_size(size);
        let path = floor.log.path(&self.place);
        self.place.volume.done("truncate", &path, done)?;
        // Or a power cut could bring back the end that was cut off, behind what is written now.
        floor.sync(false)?;
        self.place.sync_dir()?;
        let keeps = |relative: i32| floor.base_offset + i64::from(relative) < end;
        floor.offsets.truncate(&self.place, |entry| keeps(entry.relative_offset))?;
        floor.times.truncate(&self.place, |entry| keeps(entry.relative_offset))?;
        floor.truncate_aborted(end)?;
        floor.reread_newest(size)?;
        let ends_in_gap = floor.damage_start(end)?.1 < end;
        writer.unsynced.retain(|other| !Arc::ptr_eq(other, &floor));
        writer.active = Active::resume(floor, &self.config(), now);
        writer.next_offset = end;
        self.forget_unflushed(&writer);
        self.forget_producers(&mut writer, end)?;
        self.write_epochs(&mut writer)?;
        self.note_truncated(end)?;
        if ends_in_gap {
            self.note_compacted(end, 0)?;
        }
        Ok(end)
    }

    /// How often records were cut off since the log was opened. Who copies the log compares it.
    pub fn truncations(&self) -> u64 {
        let writer = lock(&self.writer);
        writer.truncations
    }

    /// Deletes everything; the next batch gets `new_start`. What a follower does when the leader's
    /// log begins after its own end.
    pub fn truncate_fully(&self, new_start: i64, now: i64) -> Result<(), Error> {
        self.begin_copy(new_start, Producers::default(), now)
    }

    /// As [`Self::truncate_fully`], for a log that will copy another one from `new_start` on. It learns of the producers' earlier batches
    /// from the `original` state, which is that at `new_start` or later.
    #[doc(hidden)]
    pub fn begin_copy(&self, new_start: i64, original: Producers, now: i64) -> Result<(), Error> {
        let _alone = self.hold_segments_to_rewrite()?;
        let mut writer = self.writer()?;
        self.start_over(&mut writer, new_start, &original.before(new_start), &mut |_| (), now)
    }

    /// Replaces all segments by an empty one at `new_start`, where the log has these `producers`.
    pub(super) fn start_over(
        &self,
        writer: &mut Writer,
        new_start: i64,
        producers: &Producers,
        keep: Keep<'_>,
        now: i64,
    ) -> Result<(), Error> {
        debug_assert!(
            !self.is_in_journal(),
            "a replay of the journal would undo the new start at {new_start}"
        );
        self.place.volume.lower_positions(&self.name(), new_start)?;
        writer.truncations += 1;
        let mut stale = std::mem::take(&mut writer.snapshots);
        if !producers.is_empty() {
            // First, so that no crash leaves the new log without it. Recovery removes a snapshot beyond the end of the old log.
            let replace =
                |path: &_| checkpoint::replace(self.place.disk(), path, &producers.encode());
            self.place.at("write", &file_name(new_start, SNAPSHOT), replace)?;
            stale.remove(&new_start);
            writer.snapshots.insert(new_start);
        }
        if new_start > 0 {
            // If we die before there is a segment that tells it.
            let volume = &self.place.volume;
            volume.set_start_offset(&self.name(), new_start, 0, new_start);
            volume.write_start_offsets()?;
        }
        if self.latest_epoch().is_some() {
            remove_epochs(&self.place)?;
        }
        let segments: Vec<_> = self.view().segments.values().cloned().collect();
        for segment in &segments {
            keep(segment);
            segment.mark_deleted()?;
        }
        // Before the directory is synced: one at `new_start` knows producers that this log does not, and a power cut
        // must not bring it back.
        for offset in stale {
            self.place.remove(&file_name(offset, SNAPSHOT))?;
        }
        let config = self.config();
        let active = Active::create(&self.place, new_start, &config, now)?;
        self.place.sync_dir()?;
        {
            let mut view = self.view_mut();
            view.segments = BTreeMap::from([(new_start, Arc::clone(&active.segment))]);
            view.start_offset = new_start;
            view.end_offset = new_start;
            view.flushed_offset = new_start;
            view.recovery_point = new_start;
            view.tail = Tail::default();
            view.epochs.clear();
            view.assert_invariants();
        }
        // Removed without delay: the same names may come again.
        for segment in segments {
            segment.remove()?;
        }
        writer.active = active;
        writer.next_offset = new_start;
        writer.unsynced.clear();
        self.forget_unflushed(writer);
        writer.dir_changed = true;
        self.forget_producers(writer, new_start)?;
        // The log may skip an announced batch, and would then refuse its successors.
        writer.in_flight = None;
        self.write_epochs(writer)?;
        self.note_truncated(new_start)?;
        // Written at once: a start offset above the end would cost what is appended now.
        self.note_start_offset();
        self.place.volume.write_positions()
    }

    /// The size and the end offset that a segment has when it is cut at `to`.
    fn cut_point(&self, floor: &Segment, to: i64) -> Result<(u64, i64), Error> {
        Ok(match floor.locate(to, floor.size()) {
            Ok(Some(located)) => {
                let header = floor.walk(located.position, floor.size(), 0, |walk| walk.next())?;
                let end = header.map_or(to, |(_, header)| header.base_offset.min(to));
                (located.position, end)
            }
            // What is damaged or missing goes too: the leader has it.
            Ok(None) => {
                let next = self.view().segments.range(to + 1..).next().map(|(it, _)| *it);
                let hole = self.hole(floor, next.unwrap_or(to))?;
                (floor.size(), hole.map_or(to, |it| it.start))
            }
            Err(Error::Corrupt { .. }) => floor.damage_start(to)?,
            Err(err) => return Err(err),
        })
    }
}

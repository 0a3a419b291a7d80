//! Puts rewritten segments in the place of others, for compaction and for repair.
//!
//! A copy is called `.cleaned` while it is written, and `.swap` once it is on the disk. Recovery takes the copies when none is called
//! `.cleaned` any more, so a crash leaves either all old segments or all new ones.

use std::sync::{Arc, atomic::Ordering};

use super::Log;
use crate::{
    error::Error,
    files::{Stage, file_name},
    recovery::SNAPSHOT,
    segment::Segment,
};

pub(super) struct Swap<'a> {
    pub(super) sources: &'a [Arc<Segment>],
    /// Sealed, synced and in ascending order.
    pub(super) copies: &'a [Arc<Segment>],
    /// [`Log::truncations`] before the sources were read.
    pub(super) truncations: u64,
}

impl Log {
    /// Makes the records below `end` durable, and lets recovery know that. It would take their gaps for those of a power cut.
    pub(super) fn prepare_swap(&self, end: i64) -> Result<(), Error> {
        self.leave_journal_now()?;
        // Also beyond `end`: the markers there decide which records a copy lacks.
        self.flush()?;
        self.place.volume.write_recovery_point(&self.name(), end)?;
        // A copy need not have the records below the start offset, so a crash must not lower that.
        self.place.volume.write_start_offsets()
    }

    /// Whether the segments are in the log, which has had so many truncations.
    pub(super) fn still_has(&self, segments: &[Arc<Segment>], truncations: u64) -> bool {
        let has = |it: &Arc<Segment>| {
            self.view().segments.get(&it.base_offset).is_some_and(|own| Arc::ptr_eq(own, it))
        };
        self.truncations() == truncations && !self.place.is_abandoned() && segments.iter().all(has)
    }

    /// Removes the copies and returns `false` if the sources have changed. After an error the copies must stay, for the next start.
    pub(super) fn swap(&self, swap: &Swap<'_>, now: i64) -> Result<bool, Error> {
        let Swap { sources, copies, .. } = *swap;
        let has_base = |segments: &[Arc<Segment>], offset| {
            segments.binary_search_by_key(&offset, |it| it.base_offset).is_ok()
        };
        // Keeps retention and truncation out. Appends go on while the files are renamed.
        let _alone = self.hold_segments();
        self.place.volume.check()?;
        if !self.still_has(sources, swap.truncations)
            || self.is_compaction_ended.load(Ordering::Relaxed)
        {
            return copies.iter().try_for_each(|it| it.remove()).map(|()| false);
        }
        copies.iter().rev().try_for_each(|it| it.rename_to(Stage::Swap))?;
        self.place.sync_dir()?;

        // The sources need the names of those that an earlier swap has deleted.
        let (mut writer, namesakes);
        writer = self.writer()?;
        (namesakes, writer.deleted) =
            writer.deleted.drain(..).partition(|(_, it)| has_base(sources, it.base_offset));
        drop(writer);
        namesakes.iter().try_for_each(|(_, it)| it.remove())?;
        sources.iter().try_for_each(|it| it.mark_deleted())?;
        copies.iter().try_for_each(|it| it.rename_to(Stage::Live))?;

        let mut writer = self.writer()?;
        let mut view = self.view_mut();
        for source in sources {
            debug_assert!(
                source.base_offset < writer.active.segment.base_offset
                    && source.base_offset <= view.recovery_point,
                "segment {} is replaced, and is active or not synced",
                source.base_offset
            );
            view.segments.remove(&source.base_offset);
        }
        view.segments.extend(copies.iter().map(|it| (it.base_offset, Arc::clone(it))));
        view.assert_invariants();
        drop(view);
        let at = self.removal_time(now);
        writer.unsynced.retain(|it| !has_base(sources, it.base_offset));
        writer.deleted.extend(sources.iter().map(|it| (at, Arc::clone(it))));
        let offsets = sources.iter().map(|it| it.base_offset);
        let snapshots = Vec::from_iter(
            offsets.filter(|it| !has_base(copies, *it) && writer.snapshots.remove(it)),
        );
        self.list_as_pending(&mut writer);
        writer.dir_changed = true;
        writer.changed = true;
        drop(writer);
        for offset in snapshots {
            self.place.remove(&file_name(offset, SNAPSHOT))?;
        }
        Ok(true)
    }
}

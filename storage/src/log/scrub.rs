//! Checks a segment and the files that are derived from it, as the disk has them.
//!
//! A reader that meets damage only marks its segment as a suspect. The check here finds out what is damaged, and `repair` replaces it.

mod indexes;

use std::{
    num::NonZero,
    ops::Range,
    path::PathBuf,
    slice,
    sync::{Arc, atomic::Ordering},
};

use self::indexes::{IndexCheck, has_all_aborted};
use super::{Log, holes::End};
use crate::{
    aborted::Aborts,
    compaction::{Flow, Pace},
    error::Error,
    files::{file_name, read_small},
    mutex::lock,
    producers::Producers,
    read::{Damage, Expected, Part, Walk},
    recovery::{EPOCHS, SNAPSHOT},
    segment::Segment,
};

/// The bytes between two calls of [`Pace`].
pub(super) const STEP_BYTES: usize = 256 << 10;

/// The result of [`Log::check`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Findings {
    pub(super) segment: Arc<Segment>,
    pub(super) truncations: u64,
    pub(super) expected: Expected,
    pub(super) damages: Vec<Damage>,
    /// The segment's size, and when its file was last changed before the check.
    size: u64,
    modified: Option<i64>,
    /// The segment or one of its indexes, if it needs [`Log::repair`].
    pub damaged_file: Option<PathBuf>,
    /// Damaged files that the check has made again.
    pub rebuilt_files: Vec<PathBuf>,
}

impl Findings {
    pub fn base_offset(&self) -> i64 {
        self.segment.base_offset
    }

    /// A reader has met damage that the disk does not have. It may be in the page cache.
    pub fn release_cache_if_intact(&self) {
        if self.damaged_file.is_none()
            && let Ok(file) = self.segment.log.get(&self.segment.place)
        {
            // A hint.
            let _ = NonZero::new(self.segment.size()).map(|size| file.release(size));
        }
    }

    /// Whether another program has written the file since the check, as an operator does who restores it.
    pub(super) fn is_file_changed(&self) -> bool {
        self.size == self.segment.size() && self.modified != modified(&self.segment)
    }

    /// The offsets whose records cannot be read.
    pub fn damaged_offsets(&self) -> impl Iterator<Item = Range<i64>> {
        self.damages.iter().map(|it| it.offsets.clone())
    }
}

#[doc(hidden)]
impl Log {
    /// The first of these offsets at which a segment begins. The active one counts only if it was last written before
    /// `written_before` (ms since the epoch).
    pub fn next_segment(&self, offsets: Range<i64>, written_before: i64) -> Option<i64> {
        let view = self.view();
        let mut rest = view.segments.range(offsets.start..).map(|(_, it)| it);
        let segment = Arc::clone(rest.next().filter(|it| it.base_offset < offsets.end)?);
        let is_closed = rest.next().is_some();
        drop(view);
        (is_closed || segment.modified().ok()? < written_before).then_some(segment.base_offset)
    }

    /// Has the segment with this base offset checked soon.
    pub fn suspect(&self, base_offset: i64) {
        self.place.suspect(base_offset);
    }

    /// The base offsets of the segments in which a reader has met damage since the last call.
    pub fn take_suspects(&self) -> Vec<i64> {
        Vec::from_iter(std::mem::take(&mut *lock(&self.place.suspects)))
    }

    /// True once if the log has ended below its recovery point when it was opened.
    pub fn take_lost_end(&self) -> bool {
        self.has_lost_end.swap(false, Ordering::Relaxed)
    }

    /// Checks the segment with this base offset. It reads past the page cache, and an unreadable sector counts as damage. `None` if
    /// `pace` has stopped it, or if the segment has left the log or was truncated.
    pub fn check(
        &self,
        base_offset: i64,
        now: i64,
        pace: Pace<'_>,
    ) -> Result<Option<Findings>, Error> {
        let truncations = self.writer()?.truncations;
        self.reopen_if_damaged(base_offset);
        let Some((segment, size, expected)) = self.segment_at(base_offset) else {
            return Ok(None);
        };
        let is_closed =
            self.view().segments.range(base_offset..).nth(1).is_some() && size == segment.size();
        let modified = modified(&segment);
        let is_current = || self.still_has(slice::from_ref(&segment), truncations);
        let mut rebuilt_files = Vec::from_iter(self.check_snapshot(base_offset, now)?);
        let mut aborts = self.aborts_from(&segment, now)?;
        let mut indexes = IndexCheck::of(&segment, is_closed)?;
        let mut damages = Vec::new();
        let mut epochs = Vec::new();
        let mut has_wrong_epochs = false;
        let mut paced = 0;
        let mut walk = Walk::past_cache(&segment, size);
        while let Some(part) = walk.next_part(&expected)? {
            match part {
                Part::Damaged(damage) => damages.push(damage),
                Part::Intact(at, header) => {
                    indexes.add(at, &header);
                    aborts.add(&header, || walk.batch(at, header.size))?;
                    has_wrong_epochs |= expected.epochs.contradict(&header);
                    if epochs.last().is_none_or(|(it, _)| *it != header.leader_epoch) {
                        epochs.push((header.leader_epoch, header.base_offset));
                    }
                }
            }
            let step = usize::try_from(walk.position() - paced).unwrap_or(usize::MAX);
            if STEP_BYTES <= step || walk.position() == size {
                paced = walk.position();
                if pace(step) == Flow::Stop || !is_current() {
                    return Ok(None);
                }
            }
        }
        let aborted = aborts.take();
        if !aborted.is_empty() {
            // Loading restores the entries that a crash has lost.
            self.load_producers(now)?;
        }
        if has_wrong_epochs
            && self.correct_epochs(base_offset..expected.end_offset, &epochs, truncations)?
        {
            rebuilt_files.push(self.place.path(EPOCHS));
        }
        let is_compacted = self.config().compact || indexes.has_gaps;
        let _no_change = self.removing();
        if !is_current() {
            return Ok(None);
        }
        let first_base = self.view().first_base_offset();
        if indexes.has_gaps && damages.is_empty() {
            // Another program has compacted this log, or the one that it has copied.
            self.note_compacted(expected.end_offset, 0)?;
        }
        let end = End { offset: indexes.next_offset, max_timestamp: indexes.max_timestamp };
        if is_closed
            && damages.last().is_none_or(|it| it.positions.end < size)
            && let Some(offsets) = self.hole_after(&segment, end, expected.end_offset)?
        {
            damages.push(Damage { positions: size..size, offsets, header: None });
        }
        let damaged = match indexes.damaged(&segment) {
            _ if !damages.is_empty() => Some(&segment.log),
            Some(index) => Some(index),
            None if has_all_aborted(&segment, &aborted, first_base, is_compacted)? => None,
            None => Some(&segment.txns),
        };
        let damaged_file = damaged.map(|it| it.path(&self.place));
        if damaged_file.is_some() {
            segment.unchecked.reset(size);
        }
        let was_damaged = (segment.is_damaged).swap(damaged_file.is_some(), Ordering::Relaxed);
        if was_damaged && damaged_file.is_none() {
            self.repair_count.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Some(Findings {
            segment,
            truncations,
            expected,
            damages,
            size,
            modified,
            damaged_file,
            rebuilt_files,
        }))
    }

    /// An operator may have put a good file in the place of a damaged one, which is another inode and may be longer.
    fn reopen_if_damaged(&self, base_offset: i64) {
        let _no_change = self.removing();
        let segments = Vec::from_iter(
            self.view().segments.range(base_offset..).take(2).map(|(_, it)| Arc::clone(it)),
        );
        let is_meant = |it: &&Arc<Segment>| {
            it.base_offset == base_offset && it.is_damaged.load(Ordering::Relaxed)
        };
        let Some(segment) = segments.first().filter(is_meant) else {
            return;
        };
        segment.close();
        *lock(&segment.huge_damaged) = (0, 0);
        let size = self.place.disk().size(&segment.log.path(&self.place));
        if let Ok(size) = size
            && 1 < segments.len()
            && segment.size() < size
        {
            segment.unchecked.reset(size);
            segment.set_size(size);
        }
    }

    /// The segment with this base offset, its size, and what is expected of so many of its bytes.
    pub(super) fn segment_at(&self, base_offset: i64) -> Option<(Arc<Segment>, u64, Expected)> {
        let view = self.view();
        let segment = view.segments.get(&base_offset)?;
        let next = view.segments.range(base_offset..).nth(1);
        let expected = Expected {
            end_offset: next.map_or(view.end_offset, |(it, _)| *it),
            epochs: view.epochs.clone(),
        };
        Some((Arc::clone(segment), segment.size(), expected))
    }

    /// Makes the producer snapshot at this offset again if it is not whole. Returns its path if the disk is to blame. Snapshots are not
    /// synced, so a power cut may tear one.
    fn check_snapshot(&self, offset: i64, now: i64) -> Result<Option<PathBuf>, Error> {
        let _no_change = self.removing();
        if !self.writer()?.snapshots.contains(&offset) {
            return Ok(None);
        }
        let name = file_name(offset, SNAPSHOT);
        let read = |path: &_| read_small(self.place.disk(), path);
        let bytes = self.place.at("read", &name, read)?.unwrap_or_default();
        if Producers::decode(&bytes).is_ok() {
            return Ok(None);
        }
        self.ensure_snapshot(offset, now)?;
        Ok((!Producers::is_torn(&bytes)).then(|| self.place.path(&name)))
    }

    /// Begins with the transactions that are open where the segment begins.
    pub(super) fn aborts_from(&self, segment: &Segment, now: i64) -> Result<Aborts, Error> {
        let _no_change = self.removing();
        let is_later = self.view().first_base_offset() < segment.base_offset
            && self.segment_at(segment.base_offset).is_some();
        if is_later && segment.has_aborted() {
            self.ensure_snapshot(segment.base_offset, now)?;
        }
        let snapshot = self.read_snapshot(segment.base_offset)?;
        Ok(Aborts::after(snapshot.and_then(|it| Producers::decode(&it).ok()).unwrap_or_default()))
    }

    /// Gives these offsets the leader epochs that their batches have. Returns whether the checkpoint has changed.
    pub(super) fn correct_epochs(
        &self,
        offsets: Range<i64>,
        found: &[(i32, i64)],
        truncations: u64,
    ) -> Result<bool, Error> {
        let mut writer = self.writer()?;
        let mut view = self.view_mut();
        let mut epochs = view.epochs.corrected(&offsets, found, view.end_offset);
        epochs.truncate_from_start(view.start_offset);
        if writer.truncations != truncations || epochs == view.epochs {
            return Ok(false);
        }
        view.epochs = epochs;
        drop(view);
        // A wrong entry may reach into the next segment.
        self.place.suspect(offsets.end);
        self.write_epochs(&mut writer).map(|()| true)
    }
}

/// `None` if the file is missing. That is damage here, and no failure of the directory.
fn modified(segment: &Segment) -> Option<i64> {
    let place = &segment.place;
    place.disk().modified(&segment.log.path(place)).ok()
}

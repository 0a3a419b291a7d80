//! The scrub of one segment: it reads the segment from the disk, bypassing the page cache, and checks its batches and the files that are
//! derived from them.
//!
//! A reader that meets damage only marks its segment as a suspect. The scrub finds out what is damaged, and `repair` replaces it.

mod indexes;

use std::{
    num::NonZero,
    ops::Range,
    path::PathBuf,
    slice,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use self::indexes::{IndexCheck, check_txn_index};
use super::{
    Log, holes::HoleDetector, producer_snapshots::SnapshotFile, removal_guard::RemovalGuard,
    swap::SourceSegments,
};
use crate::{
    batch_walk::{BatchConstraints, BatchWalk, DamagedRange, SegmentPart},
    compaction::{PaceCallback, PaceDecision},
    error::Error,
    producers::ProducerTable,
    recovery::EPOCHS_FILE,
    segment::Segment,
};

/// A scrub or a repair calls its [`PaceCallback`] after this many bytes.
pub(super) const STEP_BYTES: usize = 256 << 10;

/// The result of the scrub of one segment.
#[derive(Debug)]
pub struct SegmentFindings {
    pub(super) segment: Arc<Segment>,
    /// [`Log::truncation_count`] before the scrub.
    pub(super) truncation_count: u64,
    pub(super) constraints: BatchConstraints,
    pub(super) damages: Vec<DamagedRange>,
    /// The segment's size before the scrub.
    size: u64,
    /// The time of the file's last change before the scrub, in ms since the epoch.
    modified_ms: Option<i64>,
    /// The segment or one of its indexes, if it needs [`Log::repair`].
    pub damaged_file: Option<PathBuf>,
    /// The damaged files that the scrub has rebuilt.
    pub rebuilt_files: Vec<PathBuf>,
}

impl SegmentFindings {
    pub fn base_offset(&self) -> i64 {
        self.segment.base_offset
    }

    /// Drops the segment from the page cache if it is intact on the disk. The damage that a reader has found may be in the cached copy.
    pub fn release_cache_if_intact(&self) {
        if self.damaged_file.is_none()
            && let Ok(file) = self.segment.log.open(&self.segment.folder)
            && let Some(size) = NonZero::new(self.segment.size())
        {
            // This is only a hint to the kernel.
            let _ = file.release(size);
        }
    }

    /// The offsets whose records cannot be read.
    pub fn damaged_offsets(&self) -> impl Iterator<Item = Range<i64>> {
        self.damages.iter().map(|damage| damage.offsets.clone())
    }

    /// Whether another program has written the file since the scrub, for example because an operator has restored it.
    pub(super) fn is_file_changed(&self) -> bool {
        self.size == self.segment.size() && self.modified_ms != modified_ms(&self.segment)
    }
}

/// The losses and repairs of a log since it was opened.
#[derive(Debug, Default)]
pub(super) struct DamageCounters {
    /// The log's end offset was below its recovery point when it was opened.
    has_lost_end: AtomicBool,
    /// The scrub has counted that loss.
    is_lost_end_counted: AtomicBool,
    repair_count: AtomicU64,
}

impl DamageCounters {
    pub(super) fn note_lost_end(&self) {
        self.has_lost_end.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_lost_end(&self) -> bool {
        self.has_lost_end.load(Ordering::Relaxed)
    }

    pub(super) fn take_lost_end(&self) -> bool {
        self.has_lost_end() && !self.is_lost_end_counted.swap(true, Ordering::Relaxed)
    }

    pub(super) fn note_repair(&self) {
        self.repair_count.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn repair_count(&self) -> u64 {
        self.repair_count.load(Ordering::Relaxed)
    }
}

/// The scrub of the segment with one base offset.
pub(super) struct SegmentScrub<'a> {
    log: &'a Log,
    base_offset: i64,
    now: i64,
}

impl<'a> SegmentScrub<'a> {
    pub(super) fn new(log: &'a Log, base_offset: i64, now: i64) -> Self {
        Self { log, base_offset, now }
    }

    pub(super) fn run(&self, pace: PaceCallback<'_>) -> Result<Option<SegmentFindings>, Error> {
        let Self { log, base_offset, now } = *self;
        let truncation_count = log.writer()?.truncation_count();
        self.reopen_if_damaged();
        let Some((segment, size, constraints)) = log.view().segment_at(base_offset) else {
            return Ok(None);
        };
        let is_sealed =
            log.view().next_base_offset(base_offset).is_some() && size == segment.size();
        let modified_ms = modified_ms(&segment);
        let sources = SourceSegments { log, segments: slice::from_ref(&segment), truncation_count };
        let mut rebuilt_files = Vec::from_iter(self.rebuild_damaged_snapshot()?);
        let mut aborts = RemovalGuard::lock(log).aborted_txn_collector_at(&segment, now)?;
        let mut indexes = IndexCheck::new(&segment, is_sealed)?;
        let mut damages = Vec::new();
        let mut epochs = Vec::new();
        let mut has_wrong_epochs = false;
        let mut paced_position = 0;
        let mut walk = BatchWalk::bypassing_page_cache(&segment, size);
        while let Some(part) = walk.next_part(&constraints)? {
            match part {
                SegmentPart::Damaged(damage) => damages.push(damage),
                SegmentPart::Intact(position, header) => {
                    indexes.add(position, &header);
                    aborts.add(&header, || walk.batch(position, header.size))?;
                    has_wrong_epochs |= constraints.epochs.contradicts(&header);
                    if epochs.last().is_none_or(|(epoch, _)| *epoch != header.leader_epoch) {
                        epochs.push((header.leader_epoch, header.base_offset));
                    }
                }
            }
            let step = usize::try_from(walk.position() - paced_position).unwrap_or(usize::MAX);
            if STEP_BYTES <= step || walk.position() == size {
                paced_position = walk.position();
                if pace(step) == PaceDecision::Stop || !sources.are_current() {
                    return Ok(None);
                }
            }
        }
        let aborted = aborts.take();
        if !aborted.is_empty() {
            // Loading restores the entries of the transaction index that a crash has lost.
            log.load_producers(now)?;
        }
        let offsets = base_offset..constraints.end_offset;
        if has_wrong_epochs && log.writer()?.correct_epochs(offsets, &epochs, truncation_count)? {
            rebuilt_files.push(log.folder.path(EPOCHS_FILE));
        }
        let is_compacted = log.settings().compact || indexes.last_gap_end().is_some();

        let _no_removal = RemovalGuard::lock(log);
        if !sources.are_current() {
            return Ok(None);
        }
        let first_base_offset = log.view().first_base_offset();
        // Gaps below the start offset are ignored. They may come from a repair, which leaves out a damaged batch whose records are deleted.
        let has_gaps = indexes.last_gap_end().is_some_and(|end| log.start_offset() < end);
        if has_gaps && damages.is_empty() {
            // Gaps in the offsets without damage mean that another program has compacted this log, or the replica that it was copied from.
            log.marks.note_compacted(constraints.end_offset, 0, &log.settings())?;
        }
        if is_sealed
            && damages.last().is_none_or(|damage| damage.positions.end < size)
            && let Some(offsets) = HoleDetector::new(log).find_after(
                &segment,
                indexes.end(),
                constraints.end_offset,
            )?
        {
            damages.push(DamagedRange { positions: size..size, offsets, header: None });
        }
        let damaged = match indexes.damaged_index(&segment) {
            _ if !damages.is_empty() => Some(&segment.log),
            Some(index) => Some(index),
            None if check_txn_index(&segment, &aborted, first_base_offset, is_compacted)? => None,
            None => Some(&segment.txn_index),
        };
        let damaged_file = damaged.map(|file| file.path(&log.folder));
        if damaged_file.is_some() {
            segment.unchecked.reset(size);
        }
        let was_damaged = segment.is_damaged.swap(damaged_file.is_some(), Ordering::Relaxed);
        if was_damaged && damaged_file.is_none() {
            log.damage.note_repair();
        }
        Ok(Some(SegmentFindings {
            segment,
            truncation_count,
            constraints,
            damages,
            size,
            modified_ms,
            damaged_file,
            rebuilt_files,
        }))
    }

    /// Reopens the files of a damaged segment, because an operator may have replaced them. A replacement is another inode, and may be
    /// longer.
    fn reopen_if_damaged(&self) {
        let folder = &self.log.folder;
        let _no_removal = RemovalGuard::lock(self.log);
        let view = self.log.view();
        let segment = view.segments().get(&self.base_offset).cloned();
        let is_sealed = view.next_base_offset(self.base_offset).is_some();
        drop(view);
        let Some(segment) = segment.filter(|segment| segment.is_damaged.load(Ordering::Relaxed))
        else {
            return;
        };
        segment.close();
        *segment.last_corrupt_huge_batch.lock() = (0, 0);
        if let Ok(size) = folder.disk().size(&segment.log.path(folder))
            && is_sealed
            && segment.size() < size
        {
            segment.unchecked.reset(size);
            segment.set_size(size);
        }
    }

    /// Rebuilds the segment's producer snapshot if it cannot be decoded. Returns its path if the disk is to blame. A snapshot that looks
    /// torn is rebuilt but not reported: snapshots are not synced, so a power cut may tear one.
    fn rebuild_damaged_snapshot(&self) -> Result<Option<PathBuf>, Error> {
        let removal = RemovalGuard::lock(self.log);
        if !self.log.writer()?.snapshots().contains(self.base_offset) {
            return Ok(None);
        }
        let file = SnapshotFile::new(&self.log.folder, self.base_offset);
        let bytes = file.read()?.unwrap_or_default();
        if ProducerTable::decode(&bytes).is_ok() {
            return Ok(None);
        }
        removal.ensure_snapshot(self.base_offset, self.now)?;
        Ok((!ProducerTable::is_torn(&bytes)).then(|| file.path()))
    }
}

/// Returns the modification time of the segment's log file, or `None` if the file is missing. A missing file counts as damage, and does not
/// take the directory offline.
fn modified_ms(segment: &Segment) -> Option<i64> {
    let folder = &segment.folder;
    folder.disk().modified(&segment.log.path(folder)).ok()
}

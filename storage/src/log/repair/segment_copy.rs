//! The new segments of a repair, while they are written.

use std::{io::IoSlice, mem, ops::Range, sync::Arc};

use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};

use super::RepairError;
use crate::{
    aborted::AbortedTxnCollector,
    compaction::{PaceCallback, PaceDecision},
    directory::space::WritePurpose,
    error::Error,
    log::{
        Log,
        scrub::STEP_BYTES,
        swap::{self, SourceSegments},
    },
    producers::ProducerTable,
    segment::{ActiveSegment, Segment},
};

/// A copy is rolled before it exceeds this size, because positions in an index have 31 bits.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// The copy of one or more segments of the log, which are its *sources*. The copy begins a segment at each source's base offset, so that
/// the producer snapshots stay valid. Its files are removed if it is dropped before it is finished.
pub(super) struct SegmentCopy<'a, 'b> {
    sources: SourceSegments<'a>,
    /// The sources whose copies have not begun.
    remaining_sources: &'a [Arc<Segment>],
    /// The new segments. The last is that of `active`.
    segments: Vec<Arc<Segment>>,
    active: ActiveSegment,
    next_offset: i64,
    offsets: Range<i64>,
    /// The batches for the next write.
    headers: Vec<BatchHeader>,
    bytes: Vec<u8>,
    aborts: AbortedTxnCollector,
    now: i64,
    pace: PaceCallback<'b>,
}

impl<'a, 'b> SegmentCopy<'a, 'b> {
    /// Begins a copy that will replace `sources`, which must be sealed segments that end at `offsets.end`. The caller holds the compaction
    /// lock, because a compaction's copies have the same names.
    pub(super) fn begin(
        sources: SourceSegments<'a>,
        offsets: Range<i64>,
        aborts: AbortedTxnCollector,
        now: i64,
        pace: PaceCallback<'b>,
    ) -> Result<Self, RepairError> {
        let log = sources.log;
        let (first, remaining_sources) =
            sources.segments.split_first().ok_or(RepairError::Stale)?;
        check_room(log, sources.segments.iter().map(|source| source.size()).sum())?;
        swap::prepare(log, offsets.end)?;
        let base_offset = first.base_offset.min(offsets.start);
        let active = ActiveSegment::create_cleaned(&log.folder, base_offset, &log.settings(), now)?;
        Ok(Self {
            sources,
            remaining_sources,
            segments: vec![Arc::clone(&active.segment)],
            active,
            next_offset: base_offset,
            offsets,
            headers: Vec::new(),
            bytes: Vec::new(),
            aborts,
            now,
            pace,
        })
    }

    /// Appends the batch with the base offset and the leader epoch of `header`, unless it lies before the offsets of the copy.
    pub(super) fn push(&mut self, header: &BatchHeader, batch: &Batch) -> Result<(), RepairError> {
        if header.last_offset() < self.offsets.start {
            return Ok(());
        }
        self.advance_to(header.last_offset())?;
        if header.base_offset < self.next_offset || self.offsets.end < header.next_offset() {
            return Err(RepairError::NoCopy);
        }
        if SEGMENT_BYTES_MAX < self.active.size + (self.bytes.len() + header.size) as u64 {
            self.roll(header.base_offset)?;
        }
        self.aborts.add(header, || Ok(batch.bytes()))?;
        self.next_offset = header.next_offset();
        self.headers.push(*header);
        self.bytes.extend(batch.stamped(header.base_offset, header.leader_epoch));
        self.bytes.extend_from_slice(&batch.bytes()[HEADER_SIZE..]);
        if STEP_BYTES <= self.bytes.len() { self.write() } else { Ok(()) }
    }

    /// Replaces the sources, unless they have changed. Returns the producer state at the end of the copy.
    pub(super) fn finish(mut self) -> Result<ProducerTable, RepairError> {
        self.advance_to(i64::MAX)?;
        self.seal()?;
        let copies = mem::take(&mut self.segments);
        if !self.sources.swap(&copies, self.now)? {
            return Err(RepairError::Stale);
        }
        self.sources.log.damage.note_repair();
        Ok(mem::take(&mut self.aborts.producers))
    }

    /// Begins a new segment for each source that begins at or before `offset`.
    fn advance_to(&mut self, offset: i64) -> Result<(), RepairError> {
        while let [next, remaining_sources @ ..] = self.remaining_sources
            && next.base_offset <= offset
        {
            self.remaining_sources = remaining_sources;
            self.roll(next.base_offset)?;
        }
        Ok(())
    }

    fn roll(&mut self, base_offset: i64) -> Result<(), RepairError> {
        self.seal()?;
        self.active = ActiveSegment::create_cleaned(
            &self.sources.log.folder,
            base_offset,
            &self.sources.log.settings(),
            self.now,
        )?;
        self.segments.push(Arc::clone(&self.active.segment));
        self.next_offset = base_offset;
        Ok(())
    }

    fn seal(&mut self) -> Result<(), RepairError> {
        self.write()?;
        self.active.segment.set_aborted(&self.aborts.take())?;
        self.active.segment.set_size(self.active.size);
        self.active.seal()?;
        Ok(self.active.segment.sync(true)?)
    }

    fn write(&mut self) -> Result<(), RepairError> {
        check_room(self.sources.log, self.bytes.len() as u64)?;
        if (self.pace)(self.bytes.len()) == PaceDecision::Stop
            || self.sources.log.folder.is_abandoned()
        {
            return Err(RepairError::Stale);
        }
        self.active.append(
            &mut [IoSlice::new(&self.bytes)],
            self.headers.drain(..),
            &self.sources.log.settings(),
        )?;
        self.bytes.clear();
        // Without early write-back, the final sync would be large, and would delay the syncs of other logs.
        self.active.segment.start_writeback();
        Ok(())
    }
}

impl Drop for SegmentCopy<'_, '_> {
    fn drop(&mut self) {
        // An error is ignored, because the next start removes the files that are left.
        let _ = self.segments.iter().try_for_each(|segment| segment.remove());
    }
}

/// Fails unless the file system has room for a copy of `size` bytes.
pub(super) fn check_room(log: &Log, size: u64) -> Result<(), Error> {
    let volume = &log.folder.volume;
    if volume
        .file_system
        .as_ref()
        .is_none_or(|file_system| file_system.fits(WritePurpose::Move, size))
    {
        Ok(())
    } else {
        Err(Error::NoRoom { dir: volume.root.to_path_buf() })
    }
}

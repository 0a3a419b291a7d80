//! Checks every field of a batch that has come from the disk.
//!
//! The CRC covers all but the base offset, the length and the leader epoch. A wrong length fails the CRC too. A wrong base offset makes the
//! batch overlap a neighbour, unless it stays within a gap that compaction has left. A wrong epoch contradicts the log's checkpoint.

use std::ops::Range;

use protocol::batch::BatchHeader;

use super::BatchWalk;
use crate::{
    epochs::LeaderEpochCache,
    error::{Error, WRONG_EPOCH},
};

/// The facts that a log knows about a segment's batches without reading them, and against which they are checked.
#[derive(Debug, Clone)]
pub(crate) struct BatchConstraints {
    /// No batch extends beyond this offset.
    pub(crate) end_offset: i64,
    pub(crate) epochs: LeaderEpochCache,
}

/// The damaged bytes between two intact batches.
#[derive(Debug, Clone)]
pub(crate) struct DamagedRange {
    pub(crate) positions: Range<u64>,
    pub(crate) offsets: Range<i64>,
    /// The header, if the bytes are a single batch of which only the leader epoch is in doubt.
    pub(crate) header: Option<BatchHeader>,
}

/// A part of a segment's file: an intact batch with its position, or a damaged range.
pub(crate) enum SegmentPart {
    Intact(u64, BatchHeader),
    Damaged(DamagedRange),
}

impl BatchWalk<'_> {
    /// Checks the batch that [`Self::next`] has just returned.
    ///
    /// # Errors
    /// [`Error::Corrupt`]
    pub(crate) fn check(
        &mut self,
        at: u64,
        header: &BatchHeader,
        constraints: &BatchConstraints,
    ) -> Result<(), Error> {
        let reason = if !self.has_valid_crc(at, header.size)? {
            "the batch's CRC is wrong"
        } else if constraints.end_offset < header.next_offset()
            || self.has_corrupt_base_offset(header)?
        {
            "the batch has the offsets of another one"
        } else if self.has_corrupt_epoch(at, header, &constraints.epochs)? {
            WRONG_EPOCH
        } else {
            return Ok(());
        };
        Err(self.segment.corrupt(at, reason))
    }

    /// Returns the next batch if it passes every check, or else all bytes up to a batch that does.
    pub(crate) fn next_part(
        &mut self,
        constraints: &BatchConstraints,
    ) -> Result<Option<SegmentPart>, Error> {
        let start = self.position;
        let first_offset = self.next_offset();
        let before = self.last;
        let mut end_offset = constraints.end_offset;
        while self.position < self.end {
            let at = self.position;
            let checked = self.next().and_then(|batch| {
                batch.map_or(Ok(()), |(_, header)| self.check(at, &header, constraints))
            });
            let header = self.last.map(|(_, header)| header);
            match (checked, header) {
                (Ok(()), Some(header)) if at == start => {
                    return Ok(Some(SegmentPart::Intact(at, header)));
                }
                (Err(Error::Corrupt { reason: WRONG_EPOCH, .. }), Some(batch)) if at == start => {
                    let positions = at..self.position;
                    let offsets = batch.base_offset..batch.next_offset();
                    return Ok(Some(SegmentPart::Damaged(DamagedRange {
                        positions,
                        offsets,
                        header,
                    })));
                }
                (Ok(()) | Err(Error::Corrupt { reason: WRONG_EPOCH, .. }), Some(header)) => {
                    self.position = at;
                    self.last = before;
                    end_offset = header.base_offset;
                    break;
                }
                (Ok(()) | Err(Error::Corrupt { .. }), _) => self.last = before,
                (Err(err), _) => return Err(err),
            }
            // If the damaged batch's length leads to another batch header, the walk continues there. Only otherwise does it search the
            // bytes for an intact batch, because such a search could mistake a record's value for a batch.
            if self.position == at || self.header_at(self.position)?.is_none() {
                self.skip_to_intact_batch(at + 1)?;
            }
        }
        let positions = start..self.position;
        let offsets = first_offset..end_offset;
        Ok((!positions.is_empty()).then_some(SegmentPart::Damaged(DamagedRange {
            positions,
            offsets,
            header: None,
        })))
    }

    /// Whether damage has raised the base offset of `last`, the batch that the walk has just returned. It then overlaps the next batch,
    /// although it would fit between its two neighbours.
    pub(crate) fn has_corrupt_base_offset(&mut self, last: &BatchHeader) -> Result<bool, Error> {
        if last.base_offset <= self.min_base_offset {
            return Ok(false);
        }
        let overlap =
            self.min_base_offset + i64::from(last.last_offset_delta) + 1..last.next_offset();
        match self.header_at(self.position)? {
            Some(next) if overlap.contains(&next.base_offset) => {
                self.has_valid_crc(self.position, next.size)
            }
            _ => Ok(false),
        }
    }

    /// Whether `last`, the batch that the walk has just returned, contradicts `epochs` while neither neighbour does. If a neighbour
    /// contradicts them too, the damage is in the checkpoint of the epochs and not in the batch.
    pub(crate) fn has_corrupt_epoch(
        &mut self,
        at: u64,
        last: &BatchHeader,
        epochs: &LeaderEpochCache,
    ) -> Result<bool, Error> {
        if !epochs.contradicts(last)
            || self.header_at(self.position)?.is_some_and(|next| epochs.contradicts(&next))
        {
            return Ok(false);
        }
        let mut before = None;
        let mut walk = self.segment.walk_to(self.min_base_offset - 1, at)?;
        while let Some((_, header)) = walk.next_skipping_damage()? {
            before = Some(header);
        }
        Ok(before.is_none_or(|previous| !epochs.contradicts(&previous)))
    }
}

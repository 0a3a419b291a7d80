//! Reads that leave out the batches without records.
//!
//! Compaction keeps the headers from which a replica rebuilds the producer state. A consumer has no use for them, and kafka-go panics on
//! two in a row. A consumer gets one only if nothing else follows, so that its position still reaches the end of the log.

use std::ops::Range;

use protocol::batch::HEADER_SIZE;

use super::{LogSlice, size_of_range};
use crate::error::Error;

/// A slice leaves out at most this many runs of empty batches (gaps), and ends before the next one. Each gap costs the response some memory
/// and a system call.
const GAPS_MAX: usize = 256;

/// One call passes over this many empty batches at most, which are a quarter of a megabyte.
const SKIPPED_MAX: usize = 4096;

/// A walk over the headers reads this many bytes at a time.
const CHUNK: usize = 16 << 10;

impl LogSlice {
    /// The offset after the empty batches with which the slice begins, if there are any. They may go on beyond the slice's end.
    pub fn offset_after_empty_batches(&self) -> Result<Option<i64>, Error> {
        if !self.begins_with_empty_batch {
            return Ok(None);
        }
        let mut walk = self.walk(CHUNK)?;
        let mut next_offset = None;
        for _ in 0..SKIPPED_MAX {
            let checked = walk.next().and_then(|batch| match batch {
                Some((position, header)) if header.record_count == 0 => {
                    walk.check(position, &header, &self.constraints)?;
                    Ok(Some(header.next_offset()))
                }
                _ => Ok(None),
            });
            match checked {
                Ok(Some(offset)) => next_offset = Some(offset),
                // The read that begins at the damage reports it.
                Ok(None) | Err(Error::Corrupt { .. }) => break,
                Err(err) => return Err(err),
            }
        }
        Ok(next_offset)
    }

    /// Whether the slice's segment is known to have an empty batch. The result is reliable once
    /// the slice has been read, or is a [valid prefix](Self::valid_prefix).
    pub fn may_have_empty_batches(&self) -> bool {
        self.segment.has_empty_batch()
    }

    /// Returns the slice's [valid prefix](Self::valid_prefix) without its empty batches, for [`Self::send`] and [`Self::copy`]. If it has
    /// no others, the last one stays.
    pub fn without_empty_batches(self) -> Result<LogSlice, Error> {
        let mut slice = self.valid_prefix()?;
        let range = slice.range();
        let mut gaps: Vec<Range<u64>> = Vec::new();
        let mut end = range.start;
        let mut walk = slice.walk(CHUNK)?;
        while end < range.end {
            let (position, header) = match walk.next() {
                Ok(Some(batch)) if walk.position() <= range.end => batch,
                Ok(_) => break,
                // The read that begins at the damage reports it.
                Err(Error::Corrupt { .. }) if range.start < end => break,
                Err(err) => return Err(err),
            };
            if header.record_count == 0 {
                if let Some(gap) = gaps.last_mut().filter(|gap| gap.end == position) {
                    gap.end = walk.position();
                } else if gaps.len() < GAPS_MAX {
                    gaps.push(position..walk.position());
                } else {
                    break;
                }
            }
            end = walk.position();
        }
        if let [gap] = &mut gaps[..]
            && *gap == (range.start..end)
        {
            gap.end -= HEADER_SIZE as u64;
        }
        slice.size = size_of_range(&(range.start..end));
        slice.gaps = gaps;
        Ok(slice)
    }
}

//! Reads the batches of a segment in chunks, for a compaction.

use std::ops::Range;

use bytes::Bytes;
use protocol::batch::{Batch, BatchError, BatchHeader, HEADER_SIZE};

use crate::{error::Error, segment::Segment};

pub(crate) const TOO_LARGE: Error = Error::InvalidRecord {
    reason: "one batch needs more memory than this process has for a compaction",
};

pub(crate) struct BatchReader<'a> {
    segment: &'a Segment,
    chunk_size: usize,
    /// The offsets that the remaining batches can have.
    offsets: Range<i64>,
    /// Batches that begin at these offsets have just passed their CRC check, which is not repeated.
    checked: Range<i64>,
    /// The read buffer. It is reused once the caller has dropped all batches in it, because new memory would have to be mapped and cleared
    /// for every chunk.
    memory: Bytes,
    filled: usize,
    /// The part of `memory` that was read but not yet returned. It begins at `position` in the file.
    buffer: Bytes,
    position: u64,
    end: u64,
    /// The number of bytes read since the last call of [`Self::take_bytes_read`].
    bytes_read: usize,
}

impl<'a> BatchReader<'a> {
    /// Reads from the position `from`, at which a batch must begin.
    pub(crate) fn new(
        segment: &'a Segment,
        from: u64,
        offsets: Range<i64>,
        chunk_size: usize,
    ) -> BatchReader<'a> {
        BatchReader {
            segment,
            chunk_size: chunk_size.max(HEADER_SIZE),
            offsets,
            checked: 0..0,
            memory: Bytes::new(),
            filled: 0,
            buffer: Bytes::new(),
            position: from,
            end: segment.size(),
            bytes_read: 0,
        }
    }

    /// Skips the CRC check of batches that begin at these offsets.
    pub(crate) fn skipping_crc_of(self, checked: Range<i64>) -> BatchReader<'a> {
        BatchReader { checked, ..self }
    }

    /// Returns the next batch, after checking its CRC.
    pub(crate) fn next(&mut self) -> Result<Option<Batch>, Error> {
        if self.position >= self.end {
            return Ok(None);
        }
        if self.buffer.len() < HEADER_SIZE {
            self.fill(self.chunk_size)?;
        }
        let header =
            BatchHeader::parse(&self.buffer).map_err(|_| self.corrupt("not a batch header"))?;
        if header.base_offset < self.offsets.start || self.offsets.end < header.next_offset() {
            return Err(self.corrupt("the batch has the offsets of another one"));
        }
        self.offsets.start = header.next_offset();
        if self.buffer.len() < header.size {
            // The next header is read too, so that a batch larger than a chunk is still read only once.
            self.fill(self.chunk_size.max(header.size + HEADER_SIZE))?;
        }
        if self.buffer.len() < header.size {
            return Err(self.corrupt("the batch is cut off"));
        }
        let bytes = self.buffer.split_to(header.size);
        let parsed = if self.checked.contains(&header.base_offset) {
            Batch::parse_checked(bytes)
        } else {
            Batch::parse(bytes)
        };
        let batch = parsed.map_err(|_| self.corrupt("the batch's CRC is wrong"))?;
        self.position += header.size as u64;
        Ok(Some(batch))
    }

    pub(crate) fn take_bytes_read(&mut self) -> usize {
        std::mem::take(&mut self.bytes_read)
    }

    /// Returns the error for a batch whose records cannot be read.
    pub(crate) fn unreadable_records_error(&self, err: BatchError) -> Error {
        match err {
            BatchError::DecompressedTooLarge { .. } => TOO_LARGE,
            _ => self.corrupt("the batch's records cannot be read"),
        }
    }

    /// Returns the error for damage at the current position, and marks the segment for the scrub.
    pub(crate) fn corrupt(&self, reason: &'static str) -> Error {
        self.segment.mark_suspect(self.segment.corrupt(self.position, reason))
    }

    fn fill(&mut self, wanted_size: usize) -> Result<(), Error> {
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let wanted_size = wanted_size.min(left);
        let buffered_size = self.buffer.len();
        let rest = self.filled - buffered_size..self.filled;
        self.buffer = Bytes::new();
        // This copies the memory if the caller still holds a batch in it.
        let mut memory = Vec::from(std::mem::take(&mut self.memory));
        memory.copy_within(rest, 0);
        if memory.len() < wanted_size {
            memory.resize(wanted_size, 0);
        }
        let folder = &self.segment.folder;
        // The file is held only during this call: on some file systems, an open file keeps the log from being renamed.
        let file = self.segment.log.open(folder)?;
        let done = file
            .read_at(&mut memory[buffered_size..wanted_size], self.position + buffered_size as u64);
        let count = self.segment.log.check_io(folder, "read", done)?;
        self.bytes_read += count;
        self.filled = buffered_size + count;
        self.memory = memory.into();
        self.buffer = self.memory.slice(..self.filled);
        Ok(())
    }
}

//! Walks through the batches of a segment's file by their headers, and finds the next intact batch after damage.

mod checks;

use std::sync::Arc;

use protocol::batch::{BatchHeader, HEADER_SIZE};

pub(crate) use self::checks::{BatchConstraints, DamagedRange, SegmentPart};
use crate::{error::Error, files::OpenFile, segment::Segment};

/// The number of bytes that are read at a time to check a batch's CRC, or to search for the next intact batch.
const CHUNK_SIZE: usize = 1 << 20;

/// The position in a batch from which on the CRC covers it. The CRC itself is just before.
const CRC_START: usize = 21;

/// The position of the magic byte in a batch, and its value.
const MAGIC_POSITION: usize = 16;
const MAGIC: u8 = 2;

/// An iterator over the batch headers of a segment, which skips the records.
///
/// It reads ahead by `chunk_size` bytes, so that small batches cost less than one system call each.
pub(crate) struct BatchWalk<'a> {
    segment: &'a Segment,
    /// The segment's file, or `None` if the walk bypasses the page cache.
    file: Option<Arc<OpenFile>>,
    chunk_size: usize,
    /// The walk does not read ahead beyond this position.
    read_ahead_end: u64,
    position: u64,
    /// The position at which the log ends in the file.
    end: u64,
    buffer: Vec<u8>,
    buffer_position: u64,
    /// Bytes that the caller has already read, from the position `preread_position` on.
    preread: &'a [u8],
    preread_position: u64,
    /// The position and the header of the *last batch*: the one that the walk has returned most recently, just before `position`.
    last: Option<(u64, BatchHeader)>,
    /// The lowest base offset that `last` could have.
    min_base_offset: i64,
}

impl<'a> BatchWalk<'a> {
    pub(crate) fn new(
        segment: &'a Segment,
        from: u64,
        end: u64,
        chunk_size: usize,
    ) -> Result<BatchWalk<'a>, Error> {
        Ok(BatchWalk {
            file: Some(segment.log.open(&segment.folder)?),
            chunk_size,
            position: from,
            preread_position: from,
            ..BatchWalk::bypassing_page_cache(segment, end)
        })
    }

    /// Creates a walk from the segment's start that bypasses the page cache. Bytes that cannot be read count as zeros.
    pub(crate) fn bypassing_page_cache(segment: &'a Segment, end: u64) -> BatchWalk<'a> {
        BatchWalk {
            segment,
            file: None,
            chunk_size: CHUNK_SIZE,
            read_ahead_end: end,
            position: 0,
            end,
            buffer: Vec::new(),
            buffer_position: 0,
            preread: &[],
            preread_position: 0,
            last: None,
            min_base_offset: segment.base_offset,
        }
    }

    /// Lets the walk use bytes that the caller has already read from the walk's first position on, and limits the read-ahead to
    /// `read_ahead_end`.
    pub(crate) fn with_preread(self, preread: &'a [u8], read_ahead_end: u64) -> BatchWalk<'a> {
        BatchWalk { preread, read_ahead_end, ..self }
    }

    /// Sets the lowest base offset that the walk's first batch may have, which is the end offset of the batch before it.
    pub(crate) fn with_min_base_offset(self, min_base_offset: i64) -> BatchWalk<'a> {
        BatchWalk { min_base_offset, ..self }
    }

    /// Returns the lowest base offset that the last batch could have.
    pub(crate) fn min_base_offset(&self) -> i64 {
        self.min_base_offset
    }

    /// Returns the position and the header of the next batch, or `None` at the end.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if there is no batch, or one that does not follow the last. The walk then stays there: see [`Self::skip_damage`].
    pub(crate) fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, Error> {
        if self.position >= self.end {
            return Ok(None);
        }
        let at = self.position;
        let parsed = BatchHeader::parse(self.bytes(at, HEADER_SIZE)?);
        let header = parsed.map_err(|_| self.segment.corrupt(at, "not a batch header"))?;
        let next = at + header.size as u64;
        if next > self.end {
            return Err(self.segment.corrupt(at, "the batch is cut off"));
        }
        if header.base_offset < self.next_offset() {
            return Err(self
                .segment
                .corrupt(at, "the batch's offsets do not follow those before it"));
        }
        self.position = next;
        self.min_base_offset = self.next_offset();
        self.last = Some((at, header));
        Ok(Some((at, header)))
    }

    /// Returns the next batch like [`Self::next`], but skips damage.
    pub(crate) fn next_skipping_damage(&mut self) -> Result<Option<(u64, BatchHeader)>, Error> {
        match self.next() {
            Err(Error::Corrupt { .. }) => {
                self.skip_damage()?;
                self.next()
            }
            next => next,
        }
    }

    /// Steps back to the last batch, which is at the position `at`, because it is damaged.
    pub(crate) fn step_back_to(&mut self, at: u64) {
        self.position = at;
        self.last = None;
    }

    /// Returns the position of the next batch, or of the start of the damage.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the lowest base offset that the next batch may have.
    pub(crate) fn next_offset(&self) -> i64 {
        self.last.map_or(self.min_base_offset, |(_, header)| header.next_offset())
    }

    /// Skips damage, after [`Self::next`] has failed or has returned a batch that turned out to be damaged. The walk continues at the next
    /// batch with a valid CRC, or at the end if there is none. Returns the position at which the damage begins.
    pub(crate) fn skip_damage(&mut self) -> Result<u64, Error> {
        let (begin, next) = self.find_damage()?;
        self.skip_to_intact_batch(next)?;
        Ok(begin)
    }

    /// Continues at the first intact batch from the position `from` on, or at the end if there is none.
    pub(crate) fn skip_to_intact_batch(&mut self, from: u64) -> Result<(), Error> {
        self.position = self.find_intact(from)?.unwrap_or(self.end);
        Ok(())
    }

    /// Returns the start position of the damage that has stopped the walk, and the first position at which the next batch may be.
    ///
    /// The damage may begin with the previous batch: if a length or a base offset is wrong, only the bytes after that batch look wrong.
    pub(crate) fn find_damage(&mut self) -> Result<(u64, u64), Error> {
        let here = self.position;
        let Some((at, last)) = self.last else {
            return Ok((here, here + 1));
        };
        if !self.has_valid_crc(at, last.size)? {
            self.last = None;
            return Ok((at, at + 1));
        }
        if self.has_corrupt_base_offset(&last)? {
            self.last = None;
            return Ok((at, here));
        }
        Ok((here, here + 1))
    }

    /// Whether the last batch has a wrong base offset. A gap before the batch does not show that, because compaction leaves gaps, but lower
    /// offsets after it do. The walk may advance by one batch.
    pub(crate) fn is_last_batch_misplaced(&mut self) -> Result<bool, Error> {
        let last = self.last.map(|(at, _)| at);
        match self.next() {
            Err(Error::Corrupt { .. }) => Ok(Some(self.find_damage()?.0) == last),
            next => next.map(|_| false),
        }
    }

    /// Whether there are only zeros from `position` on.
    pub(crate) fn has_only_zeros_from(&self, position: u64) -> Result<bool, Error> {
        let mut buffer = vec![0; CHUNK_SIZE];
        let mut at = position;
        while let Some(next) = self.next_data(at)? {
            let count = self.read(&mut buffer, next)?;
            if buffer[..count].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            if count == 0 {
                break;
            }
            at = next + count as u64;
        }
        Ok(true)
    }

    pub(crate) fn header_at(&mut self, at: u64) -> Result<Option<BatchHeader>, Error> {
        match self.bytes(at, HEADER_SIZE) {
            Ok(bytes) => Ok(BatchHeader::parse(bytes).ok()),
            Err(Error::Corrupt { .. }) => Ok(None),
            Err(err) => Err(err),
        }
    }

    /// Whether there is an intact batch at or after the position `from`.
    pub(crate) fn has_intact_batch_from(&mut self, from: u64) -> Result<bool, Error> {
        Ok(self.find_intact(from)?.is_some())
    }

    /// Returns the position of the first intact batch that begins at or after `from`.
    fn find_intact(&mut self, from: u64) -> Result<Option<u64>, Error> {
        let min_offset = self.next_offset();
        // Relative offsets in a segment have 32 bits. Bytes that look like a batch with other offsets are part of a record's value.
        let max_offset = min_offset.saturating_add(i64::from(i32::MAX));
        let mut window = vec![0; CHUNK_SIZE];
        let mut at = from;
        while let Some(next) = self.next_data(at)? {
            // The end of a file may be preallocated and unwritten. That hole can be a gigabyte, so it is skipped.
            at = next;
            if self.end < at + HEADER_SIZE as u64 {
                break;
            }
            let left = usize::try_from(self.end - at).unwrap_or(usize::MAX);
            let size = window.len().min(left);
            let count = self.read(&mut window[..size], at)?;
            if count < HEADER_SIZE {
                break;
            }
            for (start, bytes) in window[..count].windows(HEADER_SIZE).enumerate() {
                // Nearly every position fails this cheap check of the magic byte.
                if bytes[MAGIC_POSITION] != MAGIC {
                    continue;
                }
                let Ok(header) = BatchHeader::parse(bytes) else {
                    continue;
                };
                let start = at + start as u64;
                if (min_offset..=max_offset).contains(&header.base_offset)
                    && start + header.size as u64 <= self.end
                    && self.has_valid_crc(start, header.size)?
                {
                    return Ok(Some(start));
                }
            }
            at += (count - HEADER_SIZE + 1) as u64;
        }
        Ok(None)
    }

    /// Returns the bytes of the batch at `at`, which has `size` bytes according to its header.
    pub(crate) fn batch(&mut self, at: u64, size: usize) -> Result<&[u8], Error> {
        self.bytes(at, size)
    }

    /// Whether the batch of `size` bytes at `at` has a valid CRC. At most one chunk of it is in memory at a time.
    pub(crate) fn has_valid_crc(&mut self, at: u64, size: usize) -> Result<bool, Error> {
        let is_huge = 16 * CHUNK_SIZE < size && self.file.is_some();
        if is_huge && *self.segment.last_corrupt_huge_batch.lock() == (at, size) {
            return Ok(false);
        }
        let end = at + size as u64;
        let mut position = at;
        let mut stored_crc = 0;
        let mut crc = 0;
        while position < end {
            // The buffered bytes come first, so that none is read twice.
            let buffered =
                (self.buffer_position + self.buffer.len() as u64).saturating_sub(position);
            let read_size_max = match usize::try_from(buffered) {
                Ok(buffered @ HEADER_SIZE..=CHUNK_SIZE) => buffered,
                _ => self.chunk_size.max(CHUNK_SIZE / 8),
            };
            let read_size = usize::try_from(end - position)
                .map_or(read_size_max, |left| left.min(read_size_max));
            let mut bytes = match self.bytes(position, read_size) {
                Ok(bytes) => bytes,
                Err(Error::Corrupt { .. }) => return Ok(false),
                Err(err) => return Err(err),
            };
            if position == at {
                let Some((head, rest)) = bytes.split_at_checked(CRC_START) else {
                    return Ok(false);
                };
                stored_crc = u32::from_be_bytes([head[17], head[18], head[19], head[20]]);
                bytes = rest;
            }
            crc = crc32c::crc32c_append(crc, bytes);
            position += read_size as u64;
        }
        if is_huge && stored_crc != crc {
            *self.segment.last_corrupt_huge_batch.lock() = (at, size);
        }
        Ok(stored_crc == crc)
    }

    fn bytes(&mut self, at: u64, size: usize) -> Result<&[u8], Error> {
        let start = usize::try_from(at.wrapping_sub(self.preread_position)).unwrap_or(usize::MAX);
        if let Some(bytes) = self.preread.get(start..start.saturating_add(size)) {
            return Ok(bytes);
        }
        let buffered = self.buffer_position..self.buffer_position + self.buffer.len() as u64;
        if at < buffered.start || at + size as u64 > buffered.end {
            let up_to = |end: u64| usize::try_from(end.saturating_sub(at)).unwrap_or(usize::MAX);
            let read_size =
                self.chunk_size.min(up_to(self.read_ahead_end)).max(size).min(up_to(self.end));
            let mut buffer = std::mem::take(&mut self.buffer);
            buffer.resize(read_size, 0);
            let count = self.read(&mut buffer, at)?;
            buffer.truncate(count);
            self.buffer = buffer;
            self.buffer_position = at;
        }
        let start = usize::try_from(at - self.buffer_position).unwrap_or(usize::MAX);
        match self.buffer.get(start..start.saturating_add(size)) {
            Some(bytes) => Ok(bytes),
            None => Err(self.segment.corrupt(at, "the batch is cut off")),
        }
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> Result<usize, Error> {
        let log = &self.segment.log;
        match &self.file {
            _ if buffer.is_empty() => Ok(0),
            Some(file) => self.segment.read_at(file, buffer, at),
            None => {
                Ok(log.read_past_cache(&self.segment.folder, buffer, at)?.unwrap_or_else(|| {
                    buffer.fill(0);
                    buffer.len()
                }))
            }
        }
    }

    fn next_data(&self, at: u64) -> Result<Option<u64>, Error> {
        match &self.file {
            Some(file) => {
                self.segment.log.check_io(&self.segment.folder, "read", file.next_data(at))
            }
            None => Ok((at < self.end).then_some(at)),
        }
    }
}

//! The result of a read: a range of a segment's file, which is checked and sent later.

mod empty_batches;

use std::{ops::Range, os::fd::BorrowedFd, sync::Arc};

use bytes::{Bytes, BytesMut};
use protocol::batch::HEADER_SIZE;

use crate::{
    batch_walk::{BatchConstraints, BatchWalk},
    error::Error,
    segment::{BatchLocation, Segment},
    tail_cache::CachedWrite,
};

/// The limits of a [read](super::Log::read).
#[derive(Clone, Copy)]
pub(super) struct ReadLimits {
    pub(super) max_bytes: usize,
    /// The first batch is returned even if it exceeds `max_bytes`.
    pub(super) min_one: bool,
    pub(super) end_offset: i64,
}

/// The state of the log that a read needs. It is copied from the readers' view of the log, so that no lock is held during the read.
pub(super) struct ReadPlan {
    pub(super) segment: Arc<Segment>,
    pub(super) segment_size: u64,
    pub(super) next_base_offset: Option<i64>,
    pub(super) constraints: BatchConstraints,
    /// There is nothing to read below the requested end offset.
    pub(super) is_empty: bool,
    /// The first batch to read, if it is among the log's [last few batches](super::tail).
    pub(super) first_batch: Option<BatchLocation>,
    pub(super) cached: Option<CachedWrite>,
    /// The position of the first batch not to be read, if it is known without reading the file.
    pub(super) end_position: Option<u64>,
}

impl ReadPlan {
    /// Looks up the positions that the plan lacks, and applies the limits.
    pub(super) fn into_slice(self, offset: i64, limits: ReadLimits) -> Result<LogSlice, Error> {
        let ReadLimits { max_bytes, min_one, end_offset } = limits;
        let mut slice = LogSlice {
            segment: self.segment,
            cached: self.cached,
            position: 0,
            size: 0,
            min_base_offset: 0,
            constraints: self.constraints,
            is_after_last_batch: false,
            has_more: false,
            is_valid_prefix: false,
            begins_with_empty_batch: false,
            gaps: Vec::new(),
        };
        if self.is_empty {
            return Ok(slice);
        }
        let first = match self.first_batch {
            Some(first) => Some(first),
            None => slice.segment.locate(offset, self.segment_size)?,
        };
        let Some(first) = first else {
            slice.is_after_last_batch = true;
            return Ok(slice);
        };
        let end = match self.end_position {
            Some(end) => end,
            None => match slice.segment.locate(end_offset, self.segment_size) {
                Ok(batch) => batch.map_or(self.segment_size, |batch| batch.position),
                // The batches before the corruption are readable.
                Err(Error::Corrupt { position, .. }) => position,
                Err(err) => return Err(err),
            },
        };
        slice.position = first.position;
        slice.min_base_offset = first.min_base_offset;
        slice.begins_with_empty_batch = first.size == HEADER_SIZE;
        let readable = size_of_range(&(first.position..end));
        let has_next_segment = self.next_base_offset.is_some_and(|next| next < end_offset);
        slice.size = if readable <= max_bytes {
            readable
        } else if first.size <= max_bytes {
            // A client discards a partial batch and fetches it again. With batches of nearly a megabyte and fetches of one megabyte, that
            // wastes an eighth of all bytes. The slice therefore ends at a batch boundary if the index knows one.
            let boundary =
                slice.segment.indexed_position_before(first.position + max_bytes as u64)?;
            boundary
                .and_then(|boundary| boundary.checked_sub(first.position))
                .and_then(|size| usize::try_from(size).ok())
                .filter(|size| first.size <= *size)
                .unwrap_or(max_bytes)
        } else if min_one {
            first.size
        } else {
            0
        };
        slice.has_more = has_next_segment || slice.size < readable;
        Ok(slice)
    }
}

/// A range of consecutive batches in a segment's file. It holds no file descriptor.
#[derive(Debug, Clone)]
pub struct LogSlice {
    segment: Arc<Segment>,
    /// The tail cache's entry for the segment's last write, at the time when the slice was made.
    cached: Option<CachedWrite>,
    position: u64,
    size: usize,
    /// The least base offset that the first batch can have.
    min_base_offset: i64,
    constraints: BatchConstraints,
    /// The segment has no batch at or after the requested offset.
    is_after_last_batch: bool,
    has_more: bool,
    /// The slice has been cut before its first corrupt batch.
    is_valid_prefix: bool,
    /// The first batch has no records.
    begins_with_empty_batch: bool,
    /// The positions of the [empty batches](empty_batches) that are not sent, in ascending order.
    gaps: Vec<Range<u64>>,
}

impl LogSlice {
    /// The number of bytes to send.
    pub fn size(&self) -> usize {
        self.size - self.gaps.iter().map(size_of_range).sum::<usize>()
    }

    /// Whether more records were readable when the slice was made. The slice then ends at the reader's limit, or at the end of its segment.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    pub fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Ends the slice before the batch that contains `offset`. The slice's first batch is always kept.
    pub fn ending_before(self, offset: i64) -> Result<LogSlice, Error> {
        let size = match self.segment.locate(offset, self.segment.size()) {
            Ok(Some(batch)) if batch.position <= self.position => batch.size,
            Ok(Some(batch)) => size_of_range(&(self.position..batch.position)),
            // The reader may not need the damaged batch.
            Ok(None) | Err(Error::Corrupt { .. }) => self.size,
            Err(err) => return Err(err),
        };
        Ok(LogSlice { size: size.min(self.size), ..self })
    }

    /// Returns the slice up to its first corrupt batch, for a caller that sends the bytes without reading them.
    ///
    /// Unless the slice [is checked](Self::is_checked), this reads all of it. Otherwise it reads the headers of large batches only: reading
    /// a header takes more than 1 µs, and sending a megabyte takes only 100 µs.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the first batch is damaged.
    pub fn valid_prefix(self) -> Result<LogSlice, Error> {
        let size = if self.is_valid_prefix { self.size } else { self.valid_size(&[])? };
        Ok(LogSlice { size, is_valid_prefix: true, ..self })
    }

    /// Reads the bytes up to the first corrupt batch. Blocks if they are not in the page cache.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the first batch is damaged.
    pub fn read(&self) -> Result<Bytes, Error> {
        if self.size == 0 {
            return Ok(Bytes::new());
        }
        let file = self.segment.log.open(&self.segment.folder)?;
        let mut buffer = BytesMut::zeroed(self.size);
        let count = self.segment.read_at(&file, &mut buffer, self.position)?;
        buffer.truncate(count);
        // A short read means that the log has been truncated since. The bytes that remain are returned unchecked.
        if count == self.size {
            buffer.truncate(self.valid_size(&buffer)?);
        }
        Ok(buffer.freeze())
    }

    /// Reads like [`Self::read`] if the bytes are in memory. That takes no system call if they were just written, and one otherwise.
    /// Returns `None` if that call would wait for the disk, or finds the file truncated.
    pub fn read_now(&self) -> Result<Option<Bytes>, Error> {
        let cache = &self.segment.folder.volume.tail_cache;
        let cached = |newest| cache.read(newest, self.position, self.size);
        if let Some(bytes) = self.cached.and_then(cached) {
            return Ok(Some(bytes));
        }
        let file = self.segment.log.open(&self.segment.folder)?;
        let mut buffer = BytesMut::zeroed(self.size);
        if !self.check_read(file.read_now_at(&mut buffer, self.position))? {
            self.segment.unchecked.reset(self.segment.size());
            return Ok(None);
        }
        buffer.truncate(self.valid_size(&buffer)?);
        Ok(Some(buffer.freeze()))
    }

    /// Returns the size of the slice up to its first corrupt batch. `read_bytes` has the slice's bytes if they have been read, or is empty.
    fn valid_size(&self, read_bytes: &[u8]) -> Result<usize, Error> {
        /// The size of one read, in bytes. It is small enough that the bytes are still in the CPU's cache when their CRC is computed.
        const CHUNK: usize = 128 << 10;
        if read_bytes.is_empty() && self.is_checked() && self.has_valid_headers()? {
            return Ok(self.size);
        }
        let segment = &*self.segment;
        let range = self.range();
        let mut walk = self.walk(CHUNK)?.with_preread(read_bytes, range.end);
        let mut end = range.start;
        let mut outcome = Ok(());
        while outcome.is_ok() && end < range.end {
            outcome = match walk.next() {
                // Clients discard a batch that is cut off.
                Ok(Some((position, _)))
                    if !read_bytes.is_empty()
                        && range.start < position
                        && range.end < walk.position() =>
                {
                    break;
                }
                Ok(Some((position, header))) => {
                    segment.note_batch(&header);
                    walk.check(position, &header, &self.constraints).map(|()| end = walk.position())
                }
                Ok(None) => break,
                Err(err) => Err(err),
            };
        }
        if read_bytes.is_empty() {
            segment.unchecked.remove(range.start..end);
        }
        match outcome {
            Err(damage @ Error::Corrupt { .. }) => {
                let size = usize::try_from(end - range.start).ok().filter(|size| 0 < *size);
                size.ok_or(segment.mark_suspect(damage))
            }
            outcome => outcome.map(|()| self.size),
        }
    }

    /// Checks the headers of large batches. Another program may have written zeros into the page cache, and librdkafka takes those for a
    /// message of an old format, and crashes.
    fn has_valid_headers(&self) -> Result<bool, Error> {
        /// The check ends when the headers so far are fewer bytes apart than this, on average.
        const LARGE_BATCH_BYTES: u64 = 128 << 10;
        let mut walk = self.walk(0)?;
        let mut count = 0;
        while walk.position() < self.range().end
            && count * LARGE_BATCH_BYTES <= walk.position() - self.position
        {
            count += 1;
            match walk.next() {
                Ok(Some((_, header))) if header.next_offset() <= self.constraints.end_offset => (),
                Ok(_) | Err(Error::Corrupt { .. }) => return Ok(false),
                Err(err) => return Err(err),
            }
        }
        Ok(true)
    }

    fn walk(&self, chunk: usize) -> Result<BatchWalk<'_>, Error> {
        Ok(BatchWalk::new(&self.segment, self.position, self.segment.size(), chunk)?
            .with_min_base_offset(self.min_base_offset))
    }

    fn range(&self) -> Range<u64> {
        self.position..self.position + self.size as u64
    }

    fn check_read<T>(&self, read: std::io::Result<T>) -> Result<T, Error> {
        self.segment.log.check_io(&self.segment.folder, "read", read)
    }

    /// Whether the range is in the page cache.
    pub fn resident(&self) -> bool {
        let segment = &self.segment;
        let is_resident = self.size == 0
            || segment
                .log
                .open(&segment.folder)
                .is_ok_and(|file| file.resident(self.position, self.size));
        if !is_resident {
            segment.unchecked.reset(segment.size());
        }
        is_resident
    }

    /// Whether this process has written or checked the batches, and has not seen the page cache lose a part of their segment since.
    pub fn is_checked(&self) -> bool {
        !self.segment.unchecked.overlaps(&self.range())
    }

    /// Sends the range from its byte `from` on with `sendfile`, as far as the socket takes it now. Fails with `WouldBlock` if the socket
    /// takes nothing.
    pub fn send(&self, socket: BorrowedFd<'_>, from: usize) -> std::io::Result<usize> {
        let file = self.segment.log.open(&self.segment.folder).map_err(std::io::Error::other)?;
        let part = self.part_from(from);
        file.send(socket, part.start, size_of_range(&part))
    }

    /// Copies the range from its byte `from` on, for connections that cannot use `sendfile`. Returns the size copied, which is 0 at the end
    /// of the range or of the file.
    pub fn copy(&self, from: usize, buffer: &mut [u8]) -> std::io::Result<usize> {
        let file = self.segment.log.open(&self.segment.folder).map_err(std::io::Error::other)?;
        let part = self.part_from(from);
        let size = buffer.len().min(size_of_range(&part));
        file.read_at(&mut buffer[..size], part.start)
    }

    /// The positions from the slice's byte `from` to the next gap, or to its end.
    fn part_from(&self, from: usize) -> Range<u64> {
        let mut start = self.position + from as u64;
        for gap in &self.gaps {
            if start < gap.start {
                return start..gap.start;
            }
            start += gap.end - gap.start;
        }
        start..self.range().end
    }

    pub(super) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(super) fn is_after_last_batch(&self) -> bool {
        self.is_after_last_batch
    }

    /// Returns an offset from the index that is at or after the end of the slice. Aborted transactions beyond it do not concern the reader.
    /// `None` stands for the end of the segment.
    pub(super) fn end_offset_bound(&self) -> Result<Option<i64>, Error> {
        self.segment.offset_bound_after(self.position, self.size)
    }
}

fn size_of_range(positions: &Range<u64>) -> usize {
    usize::try_from(positions.end.saturating_sub(positions.start)).unwrap_or(usize::MAX)
}

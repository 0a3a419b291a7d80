//! A single pass over a batch's records that keeps none of them, on the hot path of Produce (pure).
//!
//! An uncompressed batch is read in place. A compressed one streams through a fixed buffer, so a batch that decompresses to gigabytes costs
//! time up to the limit, but no memory. Only a pass that inspects records holds a whole record in memory.

use std::io::Read;

use crate::{
    batch::{BatchError, BatchHeader, TimestampType},
    compression::{Compression, DecompressError, Decompressor},
    record::{RecordBase, RecordView},
    varint,
};

/// The fields of a record that validation needs.
pub(crate) struct RecordSummary {
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    pub(crate) has_key: bool,
}

/// Reads past one record. `size_max` is the largest allowed size of a record in bytes, without its size prefix.
#[inline]
pub(crate) fn record(
    source: &mut impl ByteSource,
    size_max: usize,
) -> Result<RecordSummary, BatchError> {
    // Nearly every record is in the buffer in full. Reading it as a slice keeps the position in a register.
    let mut buffered = SliceSource::new(source.buffered());
    match (read_fields(&mut buffered, size_max), buffered.at) {
        (Ok(summary), size) => source.skip(size).map(|()| summary),
        (Err(_), _) => split_or_invalid_record(source, size_max),
    }
}

#[cold]
fn split_or_invalid_record(
    source: &mut impl ByteSource,
    size_max: usize,
) -> Result<RecordSummary, BatchError> {
    read_fields(source, size_max)
}

#[inline(always)]
fn read_fields(source: &mut impl ByteSource, size_max: usize) -> Result<RecordSummary, BatchError> {
    let head = head(source, size_max)?;
    let has_key = skip_field(source)?;
    tail(source, &head)?;
    Ok(RecordSummary {
        timestamp_delta: head.timestamp_delta,
        offset_delta: head.offset_delta,
        has_key,
    })
}

/// The fields of a record before its key.
pub(crate) struct RecordHead {
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    /// The source's position after the record, according to the record's size prefix.
    pub(crate) end: usize,
}

#[inline(always)]
pub(crate) fn head(
    source: &mut impl ByteSource,
    size_max: usize,
) -> Result<RecordHead, BatchError> {
    let size = size(source, size_max)?;
    let end = source.position().saturating_add(size);
    source.byte()?;
    Ok(RecordHead {
        timestamp_delta: varint::signed_long(varint::unsigned_long(|| source.byte())?),
        offset_delta: varint::signed(source.unsigned()?),
        end,
    })
}

/// Skips the value and the headers, which follow a record's key. Returns whether the record has a value.
#[inline(always)]
pub(crate) fn tail(source: &mut impl ByteSource, head: &RecordHead) -> Result<bool, BatchError> {
    let has_value = skip_field(source)?;
    let headers = varint::signed(source.unsigned()?);
    if headers < 0 {
        return Err(BatchError::Record("a record has a negative number of headers"));
    }
    for _ in 0..headers {
        if !skip_field(source)? {
            return Err(BatchError::Record("a record header has no key"));
        }
        skip_field(source)?;
    }
    if source.position() != head.end {
        return Err(WRONG_SIZE);
    }
    Ok(has_value)
}

/// Like [`record`], and also passes the record to `inspect`.
#[inline]
pub(crate) fn inspected_record(
    source: &mut impl ByteSource,
    size_max: usize,
    base: &RecordBase,
    inspect: &mut dyn FnMut(&RecordView<'_>),
) -> Result<RecordSummary, BatchError> {
    let size = size(source, size_max)?;
    let view = base.view(source.take(size)?)?;
    inspect(&view);
    Ok(RecordSummary {
        timestamp_delta: view.timestamp_delta,
        offset_delta: view.offset_delta,
        has_key: view.key.is_some(),
    })
}

/// See [`crate::batch::Batch::find_record`].
pub(crate) fn find(
    header: &BatchHeader,
    mut source: impl ByteSource,
    wanted: impl Fn(i64, i64) -> bool,
) -> Result<Option<(i64, i64)>, BatchError> {
    for _ in 0..header.record_count {
        let record = record(&mut source, usize::MAX)?;
        let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
        let timestamp = match header.timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp.wrapping_add(record.timestamp_delta),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        if wanted(offset, timestamp) {
            return Ok(Some((offset, timestamp)));
        }
    }
    Ok(None)
}

/// Reads the size in front of a record.
#[inline(always)]
fn size(source: &mut impl ByteSource, size_max: usize) -> Result<usize, BatchError> {
    let size = varint::signed(source.unsigned()?);
    let Ok(size) = usize::try_from(size) else {
        return Err(BatchError::Record("a record has a negative size"));
    };
    if size_max < size {
        return Err(BatchError::RecordTooLarge { size, limit: size_max });
    }
    Ok(size)
}

/// Skips a size-prefixed byte string. Returns `false` if it is null.
#[inline(always)]
fn skip_field(source: &mut impl ByteSource) -> Result<bool, BatchError> {
    let size = varint::signed(source.unsigned()?);
    match usize::try_from(size) {
        Ok(size) => source.skip(size).map(|()| true),
        Err(_) => Ok(false),
    }
}

pub(crate) const WRONG_SIZE: BatchError =
    BatchError::Record("a record's size is not that of its fields");
const ENDS_EARLY: BatchError = BatchError::Record("the batch ends inside a record");

/// A sequence of bytes, from a slice or from a decompressor.
pub(crate) trait ByteSource {
    fn byte(&mut self) -> Result<u8, BatchError>;
    fn skip(&mut self, count: usize) -> Result<(), BatchError>;
    /// Consumes the next `count` bytes, and returns them as one slice.
    fn take(&mut self, count: usize) -> Result<&[u8], BatchError>;
    /// Returns the next bytes that are already in memory, without consuming them.
    fn buffered(&self) -> &[u8];
    /// Returns the number of bytes consumed so far.
    fn position(&self) -> usize;
    fn at_end(&mut self) -> Result<bool, BatchError>;

    #[inline(always)]
    fn unsigned(&mut self) -> Result<u32, BatchError> {
        varint::unsigned(|| self.byte())
    }
}

pub(crate) struct SliceSource<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> SliceSource<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> SliceSource<'a> {
        SliceSource { bytes, at: 0 }
    }
}

impl ByteSource for SliceSource<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, BatchError> {
        let byte = *self.bytes.get(self.at).ok_or(ENDS_EARLY)?;
        self.at += 1;
        Ok(byte)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Result<(), BatchError> {
        if count > self.bytes.len() - self.at {
            return Err(ENDS_EARLY);
        }
        self.at += count;
        Ok(())
    }

    #[inline]
    fn take(&mut self, count: usize) -> Result<&[u8], BatchError> {
        self.skip(count)?;
        Ok(&self.bytes[self.at - count..self.at])
    }

    #[inline]
    fn buffered(&self) -> &[u8] {
        &self.bytes[self.at..]
    }

    fn position(&self) -> usize {
        self.at
    }

    fn at_end(&mut self) -> Result<bool, BatchError> {
        Ok(self.at == self.bytes.len())
    }
}

pub(crate) struct DecompressingSource<'a> {
    codec: Compression,
    reader: Decompressor<'a>,
    limit: usize,
    /// The bytes that are decompressed but not yet consumed are `window[at..filled]`.
    window: Box<[u8]>,
    at: usize,
    filled: usize,
    /// The number of bytes that went through the window before its current contents.
    passed: usize,
    /// The result of the last `take` that crossed the end of the window.
    joined: Vec<u8>,
}

impl<'a> DecompressingSource<'a> {
    const WINDOW_MIN: usize = 4 << 10;
    /// With a window of this size, lz4 decompresses a block without a copy, and gzip copies less into its own window.
    const WINDOW_MAX: usize = 64 << 10;

    pub(crate) fn new(
        codec: Compression,
        bytes: &'a [u8],
        limit: usize,
    ) -> Result<DecompressingSource<'a>, BatchError> {
        let reader = Decompressor::new(codec, bytes).map_err(|_| BatchError::Decompress(codec))?;
        let size = bytes.len().saturating_mul(8).clamp(Self::WINDOW_MIN, Self::WINDOW_MAX);
        let window = vec![0; size].into();
        Ok(DecompressingSource {
            codec,
            reader,
            limit,
            window,
            at: 0,
            filled: 0,
            passed: 0,
            joined: Vec::new(),
        })
    }

    /// Decompresses the next piece into the window, which must be used up. The window stays empty at the end of the data.
    #[inline(never)]
    fn refill(&mut self) -> Result<(), BatchError> {
        self.passed += self.filled;
        self.at = 0;
        self.filled = 0;
        self.filled = self
            .reader
            .read(&mut self.window[..])
            .map_err(|err| BatchError::decompress(self.codec, DecompressError::of(&err)))?;
        if self.passed + self.filled > self.limit {
            return Err(BatchError::DecompressedTooLarge { limit: self.limit });
        }
        Ok(())
    }
}

impl ByteSource for DecompressingSource<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, BatchError> {
        if self.at_end()? {
            return Err(ENDS_EARLY);
        }
        let byte = self.window[self.at];
        self.at += 1;
        Ok(byte)
    }

    #[inline]
    fn skip(&mut self, mut count: usize) -> Result<(), BatchError> {
        while count > self.filled - self.at {
            count -= self.filled - self.at;
            self.refill()?;
            if self.filled == 0 {
                return Err(ENDS_EARLY);
            }
        }
        self.at += count;
        Ok(())
    }

    fn take(&mut self, count: usize) -> Result<&[u8], BatchError> {
        if count <= self.filled - self.at {
            self.at += count;
            return Ok(&self.window[self.at - count..self.at]);
        }
        // `count` is only the client's claim, so the buffer grows as the bytes arrive.
        self.joined.clear();
        while self.joined.len() < count {
            if self.at_end()? {
                return Err(ENDS_EARLY);
            }
            let end = self.filled.min(self.at + (count - self.joined.len()));
            self.joined.extend_from_slice(&self.window[self.at..end]);
            self.at = end;
        }
        Ok(&self.joined)
    }

    #[inline]
    fn buffered(&self) -> &[u8] {
        &self.window[self.at..self.filled]
    }

    fn position(&self) -> usize {
        self.passed + self.at
    }

    fn at_end(&mut self) -> Result<bool, BatchError> {
        if self.at == self.filled {
            self.refill()?;
        }
        Ok(self.at == self.filled)
    }
}

//! The records inside a batch, which are read one after the other.
//!
//! ```text
//! size          varint   of what follows
//! attributes    i8       unused
//! timestamp     varlong  delta to the batch's base timestamp, ms
//! offset        varint   delta to the batch's base offset
//! key           varint size (-1: null), bytes
//! value         varint size (-1: null), bytes
//! headers       varint count, each: key (size, bytes), value (size or -1, bytes)
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::{
    batch::{BatchError, BatchHeader, TimestampType},
    varint,
};

/// One record. Its key, value and headers share the memory of the (decompressed) batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The record's offset in the partition.
    pub offset: i64,
    pub offset_delta: i32,
    /// The timestamp in ms. With LogAppendTime it is the batch's append time.
    pub timestamp: i64,
    pub(crate) timestamp_delta: i64,
    pub key: Option<Bytes>,
    /// `None` is a tombstone on a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Headers,
}

/// A record's headers, still encoded. They were validated when the record was read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Headers {
    count: usize,
    encoded: Bytes,
}

impl Headers {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the name and the value of each header, in the order in which they were written. Names may repeat.
    pub fn iter(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        let share = |bytes| self.encoded.slice_ref(bytes);
        headers(self.count, &self.encoded).map(move |(name, value)| (share(name), value.map(share)))
    }
}

/// A borrowed [`Record`], for callers that look at many records and keep few.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordView<'a> {
    pub offset: i64,
    pub offset_delta: i32,
    pub timestamp: i64,
    pub(crate) timestamp_delta: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    header_count: usize,
    /// The encoded headers. They were validated when the record was read.
    headers: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Returns the name and the value of each header, in the order in which they were written. Names may repeat.
    #[inline]
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        headers(self.header_count, self.headers)
    }

    /// Converts the view to a record that shares `bytes`, the buffer that the view borrows from.
    fn share_from(&self, bytes: &Bytes) -> Record {
        let share = |part| bytes.slice_ref(part);
        Record {
            offset: self.offset,
            offset_delta: self.offset_delta,
            timestamp: self.timestamp,
            timestamp_delta: self.timestamp_delta,
            key: self.key.map(share),
            value: self.value.map(share),
            headers: Headers { count: self.header_count, encoded: share(self.headers) },
        }
    }
}

/// The values of a batch's header from which its records' offsets and timestamps count.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordBase {
    offset: i64,
    timestamp: i64,
    /// The timestamp of all records, if the batch has LogAppendTime.
    append_time: Option<i64>,
}

impl RecordBase {
    pub(crate) fn of(header: &BatchHeader) -> RecordBase {
        RecordBase {
            offset: header.base_offset,
            timestamp: header.base_timestamp,
            append_time: (header.timestamp_type() == TimestampType::LogAppendTime)
                .then_some(header.max_timestamp),
        }
    }

    /// Reads one record. `body` is what follows its size.
    #[inline]
    pub(crate) fn view<'a>(&self, mut body: &'a [u8]) -> Result<RecordView<'a>, BatchError> {
        read_byte(&mut body)?;
        let timestamp_delta = varint::signed_long(varint::unsigned_long(|| read_byte(&mut body))?);
        let offset_delta = varint::signed(unsigned(&mut body)?);
        let key = read_nullable(&mut body)?;
        let value = read_nullable(&mut body)?;
        let header_count = usize::try_from(varint::signed(unsigned(&mut body)?))
            .map_err(|_| BatchError::Record("a record has a negative number of headers"))?;
        check_headers(header_count, body)?;
        let RecordBase { offset, timestamp, append_time } = *self;
        Ok(RecordView {
            offset: offset.saturating_add(i64::from(offset_delta)),
            offset_delta,
            // The sum wraps as in Java, so that one client's invalid delta does not stop a consumer from reading the other records.
            timestamp: append_time.unwrap_or_else(|| timestamp.wrapping_add(timestamp_delta)),
            timestamp_delta,
            key,
            value,
            header_count,
            headers: body,
        })
    }
}

/// An iterator over the records of one batch. It ends after the first error.
#[derive(Debug, Clone)]
pub struct Records {
    base: RecordBase,
    remaining: i32,
    rest: Bytes,
}

impl Records {
    pub(crate) fn new(header: &BatchHeader, records: Bytes) -> Records {
        Records { base: RecordBase::of(header), remaining: header.record_count, rest: records }
    }

    /// Counts the records' offsets from `base_offset`, for a batch that is read before its offset was assigned.
    pub fn at(mut self, base_offset: i64) -> Records {
        self.base.offset = base_offset;
        self
    }

    /// Returns an iterator that borrows the remaining records.
    pub fn views(&self) -> RecordViews<'_> {
        RecordViews { base: self.base, remaining: self.remaining, rest: &self.rest }
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Result<Record, BatchError>> {
        let mut views = self.views();
        let view = views.next()?;
        let record = view.map(|view| view.share_from(&self.rest));
        let remaining = views.remaining;
        let taken = self.rest.len() - views.rest.len();
        self.remaining = remaining;
        self.rest.advance(taken);
        Some(record)
    }
}

/// An iterator like [`Records`] that borrows the records.
#[derive(Debug, Clone)]
pub struct RecordViews<'a> {
    base: RecordBase,
    remaining: i32,
    rest: &'a [u8],
}

impl<'a> RecordViews<'a> {
    fn take(&mut self) -> Result<RecordView<'a>, BatchError> {
        let size = varint::signed(unsigned(&mut self.rest)?);
        let size = usize::try_from(size)
            .map_err(|_| BatchError::Record("a record has a negative size"))?;
        let too_long = BatchError::Record("a record is longer than its batch");
        let (body, rest) = self.rest.split_at_checked(size).ok_or(too_long)?;
        self.rest = rest;
        self.base.view(body)
    }
}

impl<'a> Iterator for RecordViews<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    fn next(&mut self) -> Option<Result<RecordView<'a>, BatchError>> {
        if self.remaining == 0 {
            if self.rest.is_empty() {
                return None;
            }
            self.rest = &[];
            return Some(Err(BatchError::Record("the batch has more records than it counts")));
        }
        let view = self.take();
        if view.is_ok() {
            self.remaining -= 1;
        } else {
            self.remaining = 0;
            self.rest = &[];
        }
        Some(view)
    }
}

#[inline]
fn read_byte(bytes: &mut &[u8]) -> Result<u8, BatchError> {
    let (first, rest) = bytes.split_first().ok_or(BatchError::Record("a record ends early"))?;
    *bytes = rest;
    Ok(*first)
}

#[inline]
fn unsigned(bytes: &mut &[u8]) -> Result<u32, BatchError> {
    varint::unsigned(|| read_byte(bytes))
}

/// Reads a size-prefixed byte string. Any negative size means null, as in Apache Kafka.
#[inline]
fn read_nullable<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    let size = varint::signed(unsigned(bytes)?);
    let Ok(size) = usize::try_from(size) else {
        return Ok(None);
    };
    let too_long = BatchError::Record("a field is longer than its record");
    let (field, rest) = bytes.split_at_checked(size).ok_or(too_long)?;
    *bytes = rest;
    Ok(Some(field))
}

#[inline]
fn check_headers(count: usize, mut encoded: &[u8]) -> Result<(), BatchError> {
    for _ in 0..count {
        read_nullable(&mut encoded)?.ok_or(BatchError::Record("a record header has no key"))?;
        read_nullable(&mut encoded)?;
    }
    if !encoded.is_empty() {
        return Err(BatchError::Record("a record is longer than its fields"));
    }
    Ok(())
}

/// Iterates over headers that [`check_headers`] has accepted.
#[inline]
fn headers(count: usize, mut encoded: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    (0..count).map_while(move |_| {
        let name = read_nullable(&mut encoded).ok()??;
        let value = read_nullable(&mut encoded).ok()?;
        Some((name, value))
    })
}

/// Appends one encoded record.
pub(crate) fn put(
    out: &mut impl BufMut,
    offset_delta: i32,
    timestamp_delta: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&[u8], Option<&[u8]>)],
) {
    let size = body_size(offset_delta, timestamp_delta, key, value, headers);
    put_size(out, size);
    out.put_u8(0);
    varint::put_signed_long(out, timestamp_delta);
    varint::put_signed(out, offset_delta);
    put_nullable(out, key);
    put_nullable(out, value);
    put_size(out, headers.len());
    for (name, value) in headers {
        put_nullable(out, Some(name));
        put_nullable(out, *value);
    }
}

/// Returns the size of an encoded record, without its size prefix.
#[inline]
pub(crate) fn body_size(
    offset_delta: i32,
    timestamp_delta: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&[u8], Option<&[u8]>)],
) -> usize {
    let mut size =
        1 + varint::signed_size(timestamp_delta) + varint::signed_size(offset_delta.into());
    size += nullable_size(key) + nullable_size(value) + varint::signed_size(headers.len() as i64);
    for (name, value) in headers {
        size += nullable_size(Some(name)) + nullable_size(*value);
    }
    size
}

fn nullable_size(bytes: Option<&[u8]>) -> usize {
    match bytes {
        None => 1,
        Some(bytes) => varint::signed_size(bytes.len() as i64) + bytes.len(),
    }
}

fn put_nullable(out: &mut impl BufMut, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::put_signed(out, -1),
        Some(bytes) => {
            put_size(out, bytes.len());
            out.put_slice(bytes);
        }
    }
}

// The size is written as a 64-bit number, so that no cast can truncate it. A batch that is too large for the format is refused when it is
// built.
fn put_size(out: &mut impl BufMut, size: usize) {
    varint::put_signed_long(out, size as i64);
}

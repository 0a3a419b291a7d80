//! Reads and rewrites a batch's records for compaction. No record is held in memory in full, however large the decompressed batch is.

use std::{
    hash::Hasher,
    io::{self, Read},
};

use bytes::Bytes;

use super::{Batch, BatchBuilder, BatchError, BatchHeader, BoundedWriter, TimestampType};
use crate::{
    compression::{self, Compression, DecompressError},
    varint,
    walk::{self, ByteSource, DecompressingSource, SliceSource},
};

/// Keys and values are read in pieces of this many bytes, so a hasher receives equal keys in equal pieces.
const PIECE_SIZE: usize = 16 << 10;

/// The records of one batch, which can be read several times.
pub struct BatchScanner {
    header: BatchHeader,
    /// The compression of `records`, which is `None` if they have been decompressed already.
    codec: Compression,
    records: Bytes,
}

/// The facts that [`BatchScanner::scan`] reports about a record.
pub struct ScannedRecord<H> {
    pub offset: i64,
    pub has_key: bool,
    /// False for a tombstone.
    pub has_value: bool,
    /// The hasher that has consumed the key, or `None` if there was no key or no hasher.
    pub key: Option<H>,
}

impl BatchScanner {
    /// Decompresses the records now, once, if they take at most `in_memory_max` bytes. Larger ones are decompressed again on each pass.
    pub fn new(batch: &Batch, in_memory_max: usize) -> Result<BatchScanner, BatchError> {
        let header = batch.header;
        let stored = batch.records_bytes();
        let (codec, records) = match header.compression() {
            Compression::None => (Compression::None, stored),
            codec => match compression::decompress(codec, &stored, in_memory_max) {
                Ok(plain) => (Compression::None, plain),
                Err(DecompressError::TooLarge { .. }) => (codec, stored),
                Err(err) => return Err(BatchError::decompress(codec, err)),
            },
        };
        Ok(BatchScanner { header, codec, records })
    }

    /// Calls `each` for every record, in order. `hasher` is called with a record's offset, and returns the hasher for its key.
    pub fn scan<H: Hasher>(
        &self,
        hasher: impl Fn(i64) -> Option<H>,
        each: impl FnMut(ScannedRecord<H>),
    ) -> Result<(), BatchError> {
        match self.codec {
            Compression::None => scan(&self.header, SliceSource::new(&self.records), hasher, each),
            _ => scan(&self.header, self.streamed()?, hasher, each),
        }
    }

    /// Rewrites the batch with only the records for whose index `is_kept` holds, which must be at least one. `builder` must be empty and
    /// [like](BatchBuilder::like) the batch. Returns `None` if the result would take more than `size_max` bytes.
    pub fn retain(
        &self,
        builder: BatchBuilder,
        is_kept: &dyn Fn(usize) -> bool,
        size_max: usize,
    ) -> Result<Option<Batch>, BatchError> {
        match self.codec {
            Compression::None => {
                self.retain_from(SliceSource::new(&self.records), builder, is_kept, size_max)
            }
            _ => self.retain_from(self.streamed()?, builder, is_kept, size_max),
        }
    }

    fn streamed(&self) -> Result<DecompressingSource<'_>, BatchError> {
        DecompressingSource::new(self.codec, &self.records, usize::MAX)
    }

    fn retain_from(
        &self,
        source: impl ByteSource,
        builder: BatchBuilder,
        is_kept: &dyn Fn(usize) -> bool,
        size_max: usize,
    ) -> Result<Option<Batch>, BatchError> {
        let mut retained = RetainedRecords {
            header: &self.header,
            source,
            is_kept,
            builder,
            next_index: 0,
            head: Vec::new(),
            left: 0,
        };
        let codec = self.header.compression();
        let mut writer = BoundedWriter::new(size_max);
        compression::encode(codec, None, &mut retained, &mut writer)
            .map_err(|err| err.downcast().unwrap_or(BatchError::Decompress(codec)))?;
        Ok(writer.into_batch(retained.builder.header).ok())
    }
}

fn scan<H: Hasher>(
    header: &BatchHeader,
    mut source: impl ByteSource,
    hasher: impl Fn(i64) -> Option<H>,
    mut each: impl FnMut(ScannedRecord<H>),
) -> Result<(), BatchError> {
    for _ in 0..header.record_count {
        let head = walk::head(&mut source, usize::MAX)?;
        let offset = header.base_offset.saturating_add(head.offset_delta.into());
        let key_size = usize::try_from(varint::signed(source.unsigned()?)).ok();
        let mut key = key_size.and_then(|_| hasher(offset));
        let mut left = key_size.unwrap_or(0);
        while let Some(key) = key.as_mut().filter(|_| 0 < left) {
            key.write(source.take(left.min(PIECE_SIZE))?);
            left = left.saturating_sub(PIECE_SIZE);
        }
        source.skip(left)?;
        let has_value = walk::tail(&mut source, &head)?;
        each(ScannedRecord { offset, has_key: key_size.is_some(), has_value, key });
    }
    if source.at_end()? {
        Ok(())
    } else {
        Err(BatchError::Record("the batch has more records than it counts"))
    }
}

/// A reader of the encoded records that are kept. Only their timestamp deltas change.
struct RetainedRecords<'a, S> {
    header: &'a BatchHeader,
    source: S,
    is_kept: &'a dyn Fn(usize) -> bool,
    /// The builder accumulates the new header, and holds no records.
    builder: BatchBuilder,
    next_index: usize,
    /// The unread part of the current record's rewritten fields, up to its key.
    head: Vec<u8>,
    /// The number of unread bytes of the current record that are still in `source`.
    left: usize,
}

impl<S: ByteSource> RetainedRecords<'_, S> {
    fn fill(&mut self, out: &mut [u8]) -> Result<usize, BatchError> {
        let mut filled = 0;
        while filled < out.len() && (!self.head.is_empty() || 0 < self.left || self.advance()?) {
            let room = &mut out[filled..];
            let count;
            if self.head.is_empty() {
                count = room.len().min(self.left).min(PIECE_SIZE);
                room[..count].copy_from_slice(self.source.take(count)?);
                self.left -= count;
            } else {
                count = room.len().min(self.head.len());
                room[..count].copy_from_slice(self.head.drain(..count).as_slice());
            }
            filled += count;
        }
        Ok(filled)
    }

    /// Moves to the next record that is kept. Returns `false` if there is none.
    fn advance(&mut self) -> Result<bool, BatchError> {
        while !self.source.at_end()? {
            let head = walk::head(&mut self.source, usize::MAX)?;
            let rest = head.end.checked_sub(self.source.position()).ok_or(walk::WRONG_SIZE)?;
            self.next_index += 1;
            if !(self.is_kept)(self.next_index - 1) {
                self.source.skip(rest)?;
                continue;
            }
            let timestamp = match self.header.timestamp_type() {
                TimestampType::CreateTime => {
                    self.header.base_timestamp.wrapping_add(head.timestamp_delta)
                }
                TimestampType::LogAppendTime => self.header.max_timestamp,
            };
            let timestamp_delta = self.builder.count_record(head.offset_delta, timestamp);
            let size = 1
                + varint::signed_size(timestamp_delta)
                + varint::signed_size(head.offset_delta.into())
                + rest;
            varint::put_signed_long(&mut self.head, size as i64);
            self.head.push(0);
            varint::put_signed_long(&mut self.head, timestamp_delta);
            varint::put_signed(&mut self.head, head.offset_delta);
            self.left = rest;
            return Ok(true);
        }
        Ok(false)
    }
}

impl<S: ByteSource> Read for RetainedRecords<'_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.fill(out).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::DefaultHasher;

    use super::*;

    #[test]
    fn streamed_records_are_scanned_and_retained_as_those_in_memory() {
        let long = Vec::from_iter((0..3 * PIECE_SIZE + 1).map(|it| it.to_le_bytes()[0] / 3));
        let fields = [Some(&long[..]), Some(&b""[..]), None, Some(&long[..]), Some(&long[1..])];
        let push = |mut builder: BatchBuilder, indexes: &[u8]| {
            for &at in indexes {
                let key = fields[usize::from(at)];
                let value = fields[usize::from(4 - at)];
                builder.push_at(
                    at.into(),
                    9000 - 700 * i64::from(at),
                    key,
                    value,
                    &[(b"name", key)],
                );
            }
            builder.build().unwrap()
        };
        for (codec, in_memory_max) in
            Compression::ALL.into_iter().flat_map(|it| [(it, 0), (it, 1 << 20)])
        {
            let batch = push(
                BatchBuilder::new().base_offset(10).compression(codec, None),
                &[0, 1, 2, 3, 4],
            );
            let scanner = BatchScanner::new(&batch, in_memory_max).unwrap();
            let mut seen = Vec::new();
            let each = |it: ScannedRecord<DefaultHasher>| {
                seen.push((it.offset, it.has_value, it.key.map(|it| it.finish())))
            };
            scanner.scan(|_| Some(DefaultHasher::new()), each).unwrap();
            assert_eq!(seen[2], (12, false, None));
            assert!(seen[0].2 == seen[3].2 && seen[0].2 != seen[4].2 && seen[1].2.is_some());

            for builder in [
                BatchBuilder::like(batch.header()),
                BatchBuilder::like(batch.header()).delete_horizon(1 << 40),
            ] {
                let retain = |size_max| {
                    scanner.retain(builder.clone(), &|at| at % 2 == 1, size_max).unwrap()
                };
                let retained = retain(1 << 20).unwrap();
                let built = push(builder.clone(), &[1, 3]);
                let records = |it: &Batch| Vec::from_iter(it.records(1 << 20).unwrap());
                assert_eq!(
                    records(&Batch::parse(retained.bytes().clone()).unwrap()),
                    records(&built)
                );
                assert_eq!(retained.header().max_timestamp, 8300);
                assert_eq!(retain(retained.header().size - 1), None);
            }
        }
    }
}

//! Builds a record batch from records.

use super::{
    Batch,
    header::{
        BatchHeader, CODEC_MASK, CONTROL, DELETE_HORIZON, HEADER_SIZE, LOG_APPEND_TIME, MAGIC,
        NONE, TRANSACTIONAL, TimestampType,
    },
    write_crc,
};
use crate::{
    compression::{self, Compression},
    record, varint,
};

/// Builds a record batch.
///
/// Records get the offset deltas 0, 1, 2 and so on, unless [`Self::push_at`] places them. The broker uses the builder for the batches that
/// it writes itself: those of its internal logs, transaction markers, and recompressed and compacted batches.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    pub(super) header: BatchHeader,
    level: Option<i32>,
    /// The last offset delta was fixed by [`Self::spanning`] or [`Self::like`], and does not follow the last record.
    has_fixed_span: bool,
    /// Space for the header, followed by the records.
    bytes: Vec<u8>,
}

impl Default for BatchBuilder {
    fn default() -> BatchBuilder {
        BatchBuilder::new()
    }
}

impl BatchBuilder {
    /// Starts an uncompressed batch at offset 0, with no producer and leader epoch -1.
    pub fn new() -> BatchBuilder {
        BatchBuilder {
            header: BatchHeader {
                base_offset: 0,
                size: HEADER_SIZE,
                leader_epoch: -1,
                magic: MAGIC,
                crc: 0,
                attributes: 0,
                last_offset_delta: -1,
                base_timestamp: i64::from(NONE),
                max_timestamp: i64::from(NONE),
                producer_id: i64::from(NONE),
                producer_epoch: i16::from(NONE),
                base_sequence: i32::from(NONE),
                record_count: 0,
            },
            level: None,
            has_fixed_span: false,
            bytes: vec![0; HEADER_SIZE],
        }
    }

    /// Starts an empty batch with the offsets, the producer, the flags and the codec of `header`.
    ///
    /// Recompression uses it, and so does compaction, which keeps some of the records and the whole header so that producers' sequence
    /// numbers survive.
    pub fn like(header: &BatchHeader) -> BatchBuilder {
        let max_timestamp = match header.timestamp_type() {
            TimestampType::CreateTime => i64::from(NONE),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let header = BatchHeader { size: HEADER_SIZE, record_count: 0, max_timestamp, ..*header };
        BatchBuilder { header, level: None, has_fixed_span: true, bytes: vec![0; HEADER_SIZE] }
    }

    pub fn base_offset(mut self, offset: i64) -> BatchBuilder {
        self.header.base_offset = offset;
        self
    }

    pub fn leader_epoch(mut self, epoch: i32) -> BatchBuilder {
        self.header.leader_epoch = epoch;
        self
    }

    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> BatchBuilder {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Compresses the records at `level`, or at Kafka's default for the codec if that is `None`.
    pub fn compression(mut self, codec: Compression, level: Option<i32>) -> BatchBuilder {
        self.header.attributes = self.header.attributes & !CODEC_MASK | codec.id();
        self.level = level;
        self
    }

    pub fn transactional(mut self) -> BatchBuilder {
        self.header.attributes |= TRANSACTIONAL;
        self
    }

    pub fn control(mut self) -> BatchBuilder {
        self.header.attributes |= CONTROL;
        self
    }

    /// Gives every record the timestamp `now`, in ms, whatever its own timestamp is.
    pub fn log_append_time(mut self, now: i64) -> BatchBuilder {
        self.header.attributes |= LOG_APPEND_TIME;
        self.header.max_timestamp = now;
        self
    }

    /// Lets compaction remove this batch's tombstones and markers from the time `at` on, in ms.
    ///
    /// # Panics
    /// If a record has been added. The horizon is stored as the base timestamp, from which the records' timestamp deltas count.
    pub fn delete_horizon(mut self, at: i64) -> BatchBuilder {
        assert!(self.is_empty(), "the delete horizon is set before the first record");
        self.header.attributes |= DELETE_HORIZON;
        self.header.base_timestamp = at;
        self
    }

    /// Ends the batch `last_offset_delta` after its base offset, whatever the last record is.
    pub fn spanning(mut self, last_offset_delta: i32) -> BatchBuilder {
        self.header.last_offset_delta = last_offset_delta;
        self.has_fixed_span = true;
        self
    }

    /// Sets the max timestamp, in ms, of a batch that has no record left to derive it from.
    pub fn max_timestamp(mut self, timestamp: i64) -> BatchBuilder {
        self.header.max_timestamp = timestamp;
        self
    }

    /// Adds a record after the last one. `timestamp` is in ms.
    pub fn push(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) {
        // The record count is the next offset delta only if `push_at` has left no gap.
        self.push_at(self.header.record_count, timestamp, key, value, headers);
    }

    /// Adds a record at `offset_delta`, which must be larger than the last one's.
    pub fn push_at(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) {
        let timestamp_delta = self.count_record(offset_delta, timestamp);
        record::put(&mut self.bytes, offset_delta, timestamp_delta, key, value, headers);
    }

    /// Updates the header for one more record. Returns the record's timestamp delta.
    #[inline]
    pub(super) fn count_record(&mut self, offset_delta: i32, timestamp: i64) -> i64 {
        if self.is_empty() && !self.header.has_delete_horizon() {
            self.header.base_timestamp = timestamp;
        }
        if self.header.timestamp_type() == TimestampType::CreateTime {
            self.header.max_timestamp = self.header.max_timestamp.max(timestamp);
        }
        self.header.record_count += 1;
        if !self.has_fixed_span {
            self.header.last_offset_delta = offset_delta;
        }
        timestamp.wrapping_sub(self.header.base_timestamp)
    }

    /// Returns the number of bytes that [`Self::push`] would add for this record, before compression.
    pub fn size_of_next(
        &self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> usize {
        let delta = if self.is_empty() && !self.header.has_delete_horizon() {
            0
        } else {
            timestamp.wrapping_sub(self.header.base_timestamp)
        };
        let size = record::body_size(self.header.record_count, delta, key, value, headers);
        varint::signed_size(size as i64) + size
    }

    /// Reserves `size` more bytes for records, so that the batch is not copied as it grows.
    pub fn reserve(&mut self, size: usize) {
        self.bytes.reserve_exact(size);
    }

    pub fn is_empty(&self) -> bool {
        self.header.record_count == 0
    }

    pub fn record_count(&self) -> i32 {
        self.header.record_count
    }

    /// Returns the size of the batch so far in bytes, before compression.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the finished batch, or `None` if it has neither records nor a span of offsets, or exceeds 2 GiB.
    pub fn build(self) -> Option<Batch> {
        let BatchBuilder { mut header, level, mut bytes, .. } = self;
        if header.check().is_err() {
            return None;
        }
        let records = &bytes[HEADER_SIZE..];
        // A batch that lost all its records stays uncompressed: there is nothing to decompress.
        match header.compression() {
            _ if records.is_empty() => header.attributes &= !CODEC_MASK,
            Compression::None => (),
            codec => {
                let compressed = compression::compress(codec, level, records);
                bytes.truncate(HEADER_SIZE);
                bytes.extend_from_slice(&compressed);
            }
        }
        header.size = bytes.len();
        i32::try_from(header.size).ok()?;
        bytes[..HEADER_SIZE].copy_from_slice(&header.encode());
        write_crc(&mut header, &mut bytes);
        Some(Batch { header, bytes: bytes.into() })
    }
}

//! Removes the records that are no longer needed from a batch. Pure.

use bytes::Bytes;
use protocol::{
    batch::{Batch, BatchBuilder, BatchError, BatchHeader, BatchScanner, ScannedRecord},
    memory,
};

use super::offsets::KeyHasher;

/// The facts about a batch that are known before its records are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchStatus {
    /// The batch's transaction was aborted, or the batch is the marker of a transaction that has no records left.
    pub(crate) is_obsolete: bool,
    /// The header stays even if no record does, because it holds its producer's last sequence or the end of the compacted range.
    pub(crate) keeps_header: bool,
}

/// Whether a record is the newest of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyRecency {
    /// A newer record has the same key.
    Outdated,
    /// The first pass has found no newer record with this key.
    Newest,
    /// The record lies beyond the range that the first pass has read.
    Undecided,
}

/// The result of the first pass, which knows the newest record of each key.
pub(crate) trait KeyLookup {
    /// Returns the hasher for the key of the record at `offset`, or `None` if its [`Self::recency`] does not depend on the key.
    fn hasher(&self, offset: i64) -> Option<KeyHasher>;
    fn recency(&self, record: &ScannedRecord<KeyHasher>) -> KeyRecency;
}

/// The time of a compaction and the settings that decide whether tombstones and markers have expired.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TombstoneExpiry {
    pub(crate) now: i64,
    pub(crate) delete_retention_ms: i64,
    pub(crate) keeps_tombstones: bool,
}

impl TombstoneExpiry {
    /// Whether the batch's tombstones or its marker may be removed.
    pub(crate) fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        !self.keeps_tombstones && header.delete_horizon().is_some_and(|horizon| horizon <= self.now)
    }
}

/// The part of a batch that compaction keeps.
#[derive(Debug)]
pub(crate) enum FilteredBatch {
    Nothing,
    /// The batch stays unchanged.
    All,
    /// The batch was rewritten with fewer records, or with a delete horizon.
    Part(Bytes),
    /// The rewritten batch would not fit into memory when it is compressed again.
    TooLarge,
}

/// The numbers of records that a compaction has read, kept and dropped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RecordCounts {
    pub(crate) read: u64,
    pub(crate) kept: u64,
    /// The number of records that were dropped because they have no key.
    pub(crate) keyless: u64,
}

/// Removes the records that are no longer needed from `batch`.
pub(crate) fn filter(
    batch: &Batch,
    status: BatchStatus,
    expiry: TombstoneExpiry,
    in_memory_max: usize,
    keys: &impl KeyLookup,
    counts: &mut RecordCounts,
) -> Result<FilteredBatch, BatchError> {
    let header = batch.header();
    // A replay needs a mirror's gap filler, which ends the transactions that had no room for a marker.
    if header.fills_gap() {
        return Ok(FilteredBatch::All);
    }
    let past_horizon = expiry.is_past_horizon(header);
    // A marker outlives the last record of its transaction until its delete horizon.
    let drops_all = status.is_obsolete && (!header.is_control() || past_horizon);
    if drops_all {
        counts.read += u64::from(header.record_count.unsigned_abs());
        return Ok(without_records(header, status));
    }
    // This bitmap has a bit for each record, which is set if the record stays.
    let mut kept: Vec<u64> = Vec::new();
    let mut read_count = 0_usize;
    let mut kept_count = 0;
    let mut has_tombstones = false;
    let scanner = BatchScanner::new(batch, in_memory_max)?;
    let hasher = |offset| keys.hasher(offset);
    scanner.scan(hasher, |record| {
        let is_dropped = !header.is_control()
            && match keys.recency(&record) {
                KeyRecency::Undecided => false,
                _ if !record.has_key => {
                    counts.keyless += 1;
                    true
                }
                KeyRecency::Outdated => true,
                KeyRecency::Newest => !record.has_value && past_horizon,
            };
        if !is_dropped {
            kept.resize(read_count / 64 + 1, 0);
            kept[read_count / 64] |= 1 << (read_count % 64);
            kept_count += 1;
            has_tombstones |= !record.has_value;
        }
        read_count += 1;
    })?;
    counts.read += read_count as u64;
    counts.kept += kept_count as u64;
    if kept_count == 0 {
        return Ok(without_records(header, status));
    }
    let expires = has_tombstones || (header.is_control() && status.is_obsolete);
    let new_horizon = expires && !header.has_delete_horizon();
    if kept_count == read_count && !new_horizon {
        return Ok(FilteredBatch::All);
    }
    let mut builder = BatchBuilder::like(header);
    if new_horizon {
        builder = builder.delete_horizon(expiry.now.saturating_add(expiry.delete_retention_ms));
    }
    let is_kept = |at: usize| kept.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1);
    // The new batch may be larger than the old one: the producer may have compressed better, and a delete horizon lengthens each record's
    // timestamp delta.
    let size_max = memory::decompression_max() + 2 * header.size;
    Ok(match scanner.retain(builder, &is_kept, size_max)? {
        Some(part) => FilteredBatch::Part(part.bytes().clone()),
        None => FilteredBatch::TooLarge,
    })
}

/// Removes all records from a batch. A header that stays is written as in Kafka, without codec, delete horizon or base timestamp.
fn without_records(header: &BatchHeader, status: BatchStatus) -> FilteredBatch {
    if !status.keeps_header {
        return FilteredBatch::Nothing;
    }
    if header.record_count == 0 {
        return FilteredBatch::All;
    }
    let bare = BatchHeader {
        base_timestamp: -1,
        attributes: header.attributes & !DELETE_HORIZON,
        ..*header
    };
    let builder = BatchBuilder::like(&bare).max_timestamp(header.max_timestamp);
    builder.build().map_or(FilteredBatch::All, |batch| FilteredBatch::Part(batch.bytes().clone()))
}

const DELETE_HORIZON: i16 = 0x40;

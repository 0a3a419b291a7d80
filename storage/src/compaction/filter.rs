//! What is left of a batch. Pure.

use bytes::Bytes;
use protocol::{
    batch::{Batch, BatchError, Builder, Header, Scanned, Scanner},
    memory,
};

use super::offsets::KeyHasher;

/// What is known of a batch before its records are looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Its transaction was aborted, or it is a marker of one without records.
    pub(crate) obsolete: bool,
    /// Its header stays when its records are gone: it says which sequence its producer was at, or
    /// where the log ended.
    pub(crate) header_stays: bool,
}

/// Whether a record is the newest of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recency {
    /// There is a newer one.
    Outdated,
    /// No newer one is known, of all that were looked at.
    Newest,
    /// It comes after all that were looked at.
    Undecided,
}

/// What the first pass has found out about keys.
pub(crate) trait Keys {
    /// `None` if the [`Self::recency`] of the record at this offset does not depend on its key.
    fn hasher(&self, offset: i64) -> Option<KeyHasher>;
    fn recency(&self, record: &Scanned<KeyHasher>) -> Recency;
}

/// When compaction takes place.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Time {
    pub(crate) now: i64,
    pub(crate) delete_retention_ms: i64,
    pub(crate) keeps_tombstones: bool,
}

impl Time {
    /// Whether the batch's tombstones or its marker may go.
    pub(crate) fn is_past_horizon(&self, header: &Header) -> bool {
        !self.keeps_tombstones && header.delete_horizon().is_some_and(|it| it <= self.now)
    }
}

/// What becomes of a batch.
#[derive(Debug)]
pub(crate) enum Left {
    Nothing,
    /// As it was.
    All,
    /// With fewer records, or with a delete horizon.
    Part(Bytes),
    /// Compressed anew, the part would not fit into memory.
    TooLarge,
}

/// Counts records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) read: u64,
    pub(crate) kept: u64,
    /// Without a key, on a compacted topic: dropped.
    pub(crate) keyless: u64,
}

/// Takes from the batch what is not needed any more.
pub(crate) fn filter(
    batch: &Batch,
    verdict: Verdict,
    time: Time,
    in_memory_max: usize,
    keys: &impl Keys,
    counts: &mut Counts,
) -> Result<Left, BatchError> {
    let header = batch.header();
    let past_horizon = time.is_past_horizon(header);
    // A marker goes some time after the last record of its transaction.
    let all_go = verdict.obsolete && (!header.is_control() || past_horizon);
    if all_go {
        counts.read += u64::from(header.record_count.unsigned_abs());
        return Ok(emptied(header, verdict));
    }
    // A bit for each record.
    let mut kept: Vec<u64> = Vec::new();
    let mut read_count = 0_usize;
    let mut kept_count = 0;
    let mut tombstones = false;
    let scanner = Scanner::new(batch, in_memory_max)?;
    let hasher = |offset| keys.hasher(offset);
    scanner.scan(hasher, |record| {
        let goes = !header.is_control()
            && match keys.recency(&record) {
                Recency::Undecided => false,
                _ if !record.has_key => {
                    counts.keyless += 1;
                    true
                }
                Recency::Outdated => true,
                Recency::Newest => !record.has_value && past_horizon,
            };
        if !goes {
            kept.resize(read_count / 64 + 1, 0);
            kept[read_count / 64] |= 1 << (read_count % 64);
            kept_count += 1;
            tombstones |= !record.has_value;
        }
        read_count += 1;
    })?;
    counts.read += read_count as u64;
    counts.kept += kept_count as u64;
    if kept_count == 0 {
        return Ok(emptied(header, verdict));
    }
    let expires = tombstones || (header.is_control() && verdict.obsolete);
    let new_horizon = expires && !header.has_delete_horizon();
    if kept_count == read_count && !new_horizon {
        return Ok(Left::All);
    }
    let mut builder = Builder::like(header);
    if new_horizon {
        builder = builder.delete_horizon(time.now.saturating_add(time.delete_retention_ms));
    }
    let is_kept = |at: usize| kept.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1);
    // The producer may have compressed better, and a horizon lengthens each record's timestamp.
    let size_max = memory::decompression_max() + 2 * header.size;
    Ok(match scanner.retain(builder, &is_kept, size_max)? {
        Some(part) => Left::Part(part.bytes().clone()),
        None => Left::TooLarge,
    })
}

/// A batch without its records. If its header stays, it is as Kafka writes it: no codec, no horizon, no base timestamp.
fn emptied(header: &Header, verdict: Verdict) -> Left {
    if !verdict.header_stays {
        return Left::Nothing;
    }
    if header.record_count == 0 {
        return Left::All;
    }
    let bare =
        Header { base_timestamp: -1, attributes: header.attributes & !DELETE_HORIZON, ..*header };
    let builder = Builder::like(&bare).max_timestamp(header.max_timestamp);
    builder.build().map_or(Left::All, |batch| Left::Part(batch.bytes().clone()))
}

const DELETE_HORIZON: i16 = 0x40;

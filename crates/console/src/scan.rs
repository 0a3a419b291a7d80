//! The search of one read of a log (pure). A partition's leader runs it, and only the hits travel to the console.
//!
//! A scan can stop after any record. Its span then holds exactly the offsets that it has not searched.

use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use contents::{
    filter::{CandidateRecord, RecordFilter},
    hit::{HitDetail, SearchHit},
    schemas::ScanSchemas,
};
use protocol::{
    batch::{Batch, BatchError, BatchHeader},
    compression::Compression,
    record::{RecordView, RecordViews},
};

use crate::reports::records::{
    HITS_SIZE_MAX, OffsetSpan, ScanCounts, ScanOrder, ScanQuery, SurplusHits,
};

/// The bytes that are read from the log at a time, unless the first batch is larger.
pub const READ_SIZE: usize = 1 << 20;

/// A batch that decompresses to more bytes than this is passed over.
const DECOMPRESSED_MAX: usize = 32 << 20;

/// Records can only be walked forward, so this many are walked at a time, and then searched in either order.
const BLOCK: usize = 256;

/// The most headers of a hit in a preview. Other hits have at most [`HEADERS_MAX`].
const PREVIEW_HEADERS_MAX: usize = 100;
const HEADERS_MAX: usize = 10_000;

pub struct RecordScanner<'a> {
    pub query: &'a ScanQuery,
    pub filter: &'a RecordFilter,
    pub schemas: &'a ScanSchemas<'a>,
    /// Returns true once the scan should end early. The scan makes some progress in any case.
    pub is_late: &'a dyn Fn() -> bool,
}

#[derive(Debug)]
pub struct ScanResult {
    /// The part of the span that is still to be scanned.
    pub span: OffsetSpan,
    /// The matching records. Those of transactions are all marked as committed, which the caller corrects from the log.
    pub hits: Vec<SearchHit>,
    pub counts: ScanCounts,
    /// The place of the last unreadable batch, and the reason.
    pub damage: Option<String>,
    hits_size: usize,
}

/// Returns the offset at which the next read for a span that is not empty begins.
pub fn next_read(span: &OffsetSpan, order: ScanOrder) -> i64 {
    match order {
        ScanOrder::NewestFirst => span.end.saturating_sub(span.window.max(1)).max(span.start),
        ScanOrder::OldestFirst => span.start,
    }
}

impl RecordScanner<'_> {
    /// Searches `bytes`, which the log has returned for [`next_read`]. Without a batch in them, the log has no record from there to
    /// `high_watermark`.
    pub fn scan(&self, span: OffsetSpan, bytes: Bytes, high_watermark: i64) -> ScanResult {
        let order = self.query.order;
        let from = next_read(&span, self.query.order);
        let mut batches = split(bytes);
        let read_end = (batches.last()).map_or(high_watermark, |(it, _)| it.next_offset());
        batches.retain(|(header, _)| header.base_offset < span.end);
        let mut found = ScanResult::new(span);
        if order == ScanOrder::NewestFirst {
            if read_end < span.end && !batches.is_empty() {
                // The window needs more than one read, or spans two segments, so it is made smaller.
                found.span.window = ((span.end - from) / 2).min(span.end - read_end);
                return found;
            }
            let size: usize = batches.iter().map(|(header, _)| header.size).sum();
            let percent = (READ_SIZE * 80 / size.max(1)).min(800) as i64;
            found.span.window = (span.end - from).saturating_mul(percent) / 100;
            batches.reverse();
        }
        for (header, bytes) in batches {
            if self.scan_batch(&header, bytes, &mut found).is_break() {
                return found;
            }
            found.pass(order, header.base_offset, header.last_offset());
            found.span.reached_ms = Some(header.max_timestamp);
            if (self.is_late)() {
                return found;
            }
        }
        found.pass(order, from, read_end - 1);
        found
    }

    fn scan_batch(
        &self,
        header: &BatchHeader,
        bytes: Bytes,
        found: &mut ScanResult,
    ) -> ControlFlow<()> {
        if header.is_control() {
            return Continue(());
        }
        found.counts.size += header.size as u64;
        let may_match =
            header.compression() != Compression::None || self.filter.may_match_within(&bytes);
        let searched = Batch::parse(bytes).and_then(|batch| {
            let records = batch.records(protocol::memory::scaled(DECOMPRESSED_MAX))?;
            let blocks = blocks(records.views(), |it| may_match || self.schemas.may_decode(it))?;
            Ok(self.scan_blocks(header, blocks, may_match, found))
        });
        searched.unwrap_or_else(|err| {
            found.pass_damage(header.base_offset, &err);
            Continue(())
        })
    }

    fn scan_blocks(
        &self,
        header: &BatchHeader,
        mut blocks: Vec<RecordViews<'_>>,
        may_match: bool,
        found: &mut ScanResult,
    ) -> ControlFlow<()> {
        let is_backward = self.query.order == ScanOrder::NewestFirst;
        if is_backward {
            blocks.reverse();
        }
        for block in blocks {
            let offsets = found.span.start..found.span.end;
            let records = block.take(BLOCK).flatten();
            let mut records: Vec<_> = records
                .filter(|it| {
                    offsets.contains(&it.offset) && (may_match || self.schemas.may_decode(it))
                })
                .collect();
            if is_backward {
                records.reverse();
            }
            for record in records {
                self.scan_record(header, record, found);
                found.pass(self.query.order, record.offset, record.offset);
                found.span.reached_ms = Some(record.timestamp);
                let is_done = self.query.surplus == SurplusHits::Keep && self.is_full(found);
                if is_done || (self.is_late)() {
                    return Break(());
                }
            }
        }
        Continue(())
    }

    fn scan_record(&self, header: &BatchHeader, record: RecordView<'_>, found: &mut ScanResult) {
        // Timestamps need not ascend with offsets, so older records can follow the first one of the time.
        if self.query.since_ms.is_some_and(|since_ms| record.timestamp < since_ms) {
            return;
        }
        let candidate = CandidateRecord::new(record, self.schemas);
        if !self.filter.matches(&candidate) {
            found.counts.undecoded += u64::from(candidate.is_undecided());
        } else if self.query.surplus == SurplusHits::Skip && self.is_full(found) {
            found.counts.skipped += 1;
        } else {
            let headers_max = match self.query.detail {
                HitDetail::Preview => PREVIEW_HEADERS_MAX,
                HitDetail::Export | HitDetail::Raw => HEADERS_MAX,
            };
            let hit = candidate.hit(found.span.partition, header, self.query.detail, headers_max);
            found.hits_size += hit.size();
            found.hits.push(hit);
        }
    }

    fn is_full(&self, found: &ScanResult) -> bool {
        self.query.hits_max <= found.hits.len() || HITS_SIZE_MAX <= found.hits_size
    }
}

impl ScanResult {
    fn new(span: OffsetSpan) -> Self {
        Self { span, hits: Vec::new(), counts: ScanCounts::default(), damage: None, hits_size: 0 }
    }

    /// Removes these offsets from the span, and all that come before them in the order.
    fn pass(&mut self, order: ScanOrder, first: i64, last: i64) {
        match order {
            ScanOrder::NewestFirst => self.span.end = self.span.end.min(first),
            ScanOrder::OldestFirst => self.span.start = self.span.start.max(last + 1),
        }
    }

    fn pass_damage(&mut self, offset: i64, why: &BatchError) {
        let partition = self.span.partition;
        self.counts.unreadable += 1;
        self.damage = Some(format!("offset {offset} of partition {partition}: {why}"));
    }
}

/// Returns the whole batches with which `bytes` begin.
fn split(mut bytes: Bytes) -> Vec<(BatchHeader, Bytes)> {
    let mut batches = Vec::new();
    while let Ok(header) = BatchHeader::parse(&bytes)
        && header.size <= bytes.len()
    {
        batches.push((header, bytes.split_to(header.size)));
    }
    batches
}

/// Returns the beginning of each block in which a record may match. Fails if any record of the batch is malformed.
fn blocks<'a>(
    mut records: RecordViews<'a>,
    may_match: impl Fn(&RecordView<'a>) -> bool,
) -> Result<Vec<RecordViews<'a>>, BatchError> {
    let mut blocks = Vec::new();
    loop {
        let start = records.clone();
        let mut count = 0;
        let mut is_needed = false;
        for record in records.by_ref().take(BLOCK) {
            let record = record?;
            is_needed = is_needed || may_match(&record);
            count += 1;
        }
        blocks.extend(is_needed.then_some(start));
        if count < BLOCK {
            return Ok(blocks);
        }
    }
}

#[cfg(test)]
mod tests;

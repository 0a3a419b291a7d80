//! One compaction of a log: it finds the dirty part, and puts smaller copies in the place of its segments. See [`crate::compaction`].
//!
//! - Neither reads nor appends wait for compaction, because the active segment is never compacted.
//! - `cleaner-offset-checkpoint` says how far each log is compacted. If the file is lost, the work is repeated. An offset that is too
//!   high would let old records outlive their tombstones, so the offset is lowered before a log is truncated.

use std::{io::IoSlice, sync::Arc};

use protocol::batch::{Batch, BatchError, BatchHeader, BatchScanner, ScannedRecord};

use super::{
    Log,
    flush::FlushGuard,
    holes::HoleDetector,
    producer_snapshots::SnapshotFile,
    removal_guard::RemovalGuard,
    swap::{self, SourceSegments},
};
use crate::{
    compaction::{
        CompactionSettings, CompactionStats, DirtyRange, PaceCallback, PaceDecision,
        batch_reader::{BatchReader, TOO_LARGE},
        filter::{
            self, BatchStatus, FilteredBatch, KeyLookup, KeyRecency, RecordCounts, TombstoneExpiry,
        },
        offsets::{KeyHash, KeyHasher, MapFull, NewestOffsets, OffsetMap},
        plan::{self, CompactionBounds, SegmentLimits, SegmentSizes, SegmentSummary},
        transactions::{CleanedTransactions, ControlBatch},
    },
    config::LogSettings,
    error::Error,
    producers::TransactionMarker,
    segment::{ActiveSegment, Segment},
};

/// Write-back of the copies starts each time they have grown by this many bytes, so that the sync at the end waits for little.
const WRITEBACK_INTERVAL_BYTES: u64 = 32 << 20;

/// One compaction. It reads the log twice: first for the newest offset of each key, and then to copy the records that stay.
pub(super) struct CompactionPass<'a> {
    log: &'a Log,
    log_settings: Arc<LogSettings>,
    dirty: &'a DirtyRange,
    settings: &'a CompactionSettings,
    expiry: TombstoneExpiry,
    pace: PaceCallback<'a>,
    /// [`Log::truncation_count`] when the compaction began.
    truncation_count: u64,
    offset_map: OffsetMap,
    /// A bitmap of the dirty offsets that are the newest of their key. With it, the copy need not hash the keys of dirty records.
    newest_offsets: Option<NewestOffsets>,
    /// The offset below which `offset_map` has the keys of the dirty records.
    mapped_end: i64,
    /// The end offset of the last batch from which this pass has removed an expired tombstone or transaction marker.
    purged_end: i64,
    stats: CompactionStats,
}

/// The reason why a compaction ends early.
enum Interruption {
    /// The caller has stopped it, or the log has changed so that its copies are of no use.
    Stopped,
    Failed(Error),
}

impl From<Error> for Interruption {
    fn from(err: Error) -> Self {
        Self::Failed(err)
    }
}

impl<'a> CompactionPass<'a> {
    pub(super) fn find_dirty(
        log: &Log,
        cleaned: Option<i64>,
        high_watermark: i64,
        now: i64,
    ) -> Result<DirtyRange, Error> {
        log.folder.volume.check_online()?;
        let log_settings = log.settings();
        let stable_offset = log.last_stable_offset(high_watermark, now)?;
        let (start_offset, segments) = log.view().start_offset_and_segments();
        let mut summaries = Vec::with_capacity(segments.len());
        for (index, (segment, size)) in segments.iter().enumerate() {
            let mut summary = SegmentSummary {
                base_offset: segment.base_offset,
                size: *size,
                ..SegmentSummary::default()
            };
            // The active segment has no successor, so it is never dirty.
            let next = segments.get(index + 1).map(|(next, _)| next.base_offset);
            let is_dirty = next.is_some_and(|next| cleaned.is_none_or(|cleaned| cleaned < next));
            if is_dirty && log_settings.min_compaction_lag_ms > 0 {
                summary.largest_timestamp = segment.largest_timestamp()?;
            }
            if is_dirty && log_settings.max_compaction_lag_ms < i64::MAX {
                let first = segment.walk(0, *size, 0, |walk| walk.next())?;
                summary.first_timestamp = first.map(|(_, header)| header.max_timestamp);
            }
            summaries.push(summary);
        }
        let bounds = CompactionBounds {
            start_offset,
            end_offset: log.end_offset(),
            stable_offset,
            min_lag_ms: log_settings.min_compaction_lag_ms,
            max_lag_ms: log_settings.max_compaction_lag_ms,
            now,
        };
        Ok(plan::dirty_range(cleaned, &summaries, bounds))
    }

    pub(super) fn run(
        log: &'a Log,
        dirty: &'a DirtyRange,
        settings: &'a CompactionSettings,
        now: i64,
        pace: PaceCallback<'a>,
    ) -> Result<CompactionStats, Error> {
        let Some(_lock) = log.compaction.try_lock() else {
            return Ok(CompactionStats::default());
        };
        let Some(truncation_count) = truncation_count_if_valid(log, dirty, now)? else {
            return Ok(CompactionStats::default());
        };
        swap::prepare(log, dirty.end)?;
        sync_producers_at(log, dirty.end, now)?;
        let log_settings = log.settings();
        let record_count = u64::try_from(dirty.end - dirty.first_dirty).unwrap_or(0);
        let mut pass = CompactionPass {
            log,
            dirty,
            settings,
            expiry: TombstoneExpiry {
                now,
                delete_retention_ms: log_settings.delete_retention_ms,
                keeps_tombstones: log.compaction.keeps_tombstones(),
            },
            log_settings,
            pace,
            truncation_count,
            offset_map: OffsetMap::new(
                settings.map_bytes,
                settings.map_load_factor,
                dirty.first_dirty,
                record_count,
            ),
            newest_offsets: None,
            mapped_end: dirty.first_dirty,
            purged_end: 0,
            stats: CompactionStats::default(),
        };
        match pass.compact() {
            Ok(()) => pass.checkpoint_progress()?,
            // A missing segment is no failure, because retention may have deleted it during the pass.
            Err(Interruption::Stopped | Interruption::Failed(Error::Gone { .. })) => (),
            Err(Interruption::Failed(err)) => return Err(err),
        }
        pass.stats.map_utilization = pass.offset_map.utilization();
        Ok(pass.stats)
    }

    fn compact(&mut self) -> Result<(), Interruption> {
        let mut segments: Vec<_> = {
            let view = self.log.view();
            view.segments()
                .range(..self.dirty.end)
                .map(|(_, segment)| Arc::clone(segment))
                .collect()
        };
        for (segment, end_offset) in with_end_offsets(&segments, self.dirty.end) {
            HoleDetector::new(self.log).check(segment, end_offset)?;
        }
        self.build_offset_map(&segments)?;
        self.newest_offsets = self.offset_map.newest_offsets(self.mapped_end);
        segments.retain(|segment| segment.base_offset < self.mapped_end);
        let mut sizes = Vec::with_capacity(segments.len());
        for segment in &segments {
            let folder = &segment.folder;
            sizes.push(SegmentSizes {
                base_offset: segment.base_offset,
                size: segment.size(),
                index_bytes: 8 * segment.offset_index.count(folder)? as u64,
                time_index_bytes: 12 * segment.time_index.count(folder)? as u64,
            });
        }
        let limits = SegmentLimits {
            size: u64::from(self.log_settings.segment_bytes),
            index_bytes: u64::from(self.log_settings.segment_index_bytes),
        };
        let mut transactions = CleanedTransactions::default();
        let mut rest = &segments[..];
        for count in plan::merge_group_sizes(&sizes, limits, self.dirty.end) {
            let (group, after) = rest.split_at(count);
            rest = after;
            let end_offset = rest.first().map_or(self.dirty.end, |next| next.base_offset);
            self.compact_group(group, end_offset, &mut transactions)?;
        }
        Ok(())
    }

    /// Writes `cleaner-offset-checkpoint`, unless the log was truncated meanwhile.
    fn checkpoint_progress(&mut self) -> Result<(), Error> {
        let _no_truncation = FlushGuard::lock(self.log);
        if self.log.writer()?.truncation_count() == self.truncation_count {
            self.log.folder.volume.note_compacted_below(self.log, self.mapped_end)?;
            self.stats.cleaned = Some(self.mapped_end);
        }
        Ok(())
    }

    /// Reports bytes that were read or written to the caller, which may wait or stop the compaction.
    fn throttle(&mut self, bytes: usize) -> Result<(), Interruption> {
        if self.log.folder.is_abandoned() || (self.pace)(bytes) == PaceDecision::Stop {
            return Err(Interruption::Stopped);
        }
        Ok(())
    }

    /// Finds the newest offset of each key in the dirty records, or in as many of them as the map has room for.
    fn build_offset_map(&mut self, segments: &[Arc<Segment>]) -> Result<(), Interruption> {
        let first_dirty = self.dirty.first_dirty;
        let mut transactions = CleanedTransactions::default();
        let mut hashes = Vec::new();
        for (segment, end) in with_end_offsets(segments, self.dirty.end) {
            if end <= first_dirty {
                continue;
            }
            let from = first_dirty.max(segment.base_offset);
            transactions.add_aborted(self.log.aborted(from, end, self.expiry.now)?);
            let Some(first) = segment.locate(from, segment.size())? else {
                self.mapped_end = end;
                continue;
            };
            let mut source = BatchReader::new(
                segment,
                first.position,
                first.min_base_offset..end,
                self.settings.buffer_bytes,
            );
            while let Some(batch) = source.next()? {
                let bytes_read = source.take_bytes_read();
                if bytes_read > 0 {
                    self.stats.map_bytes_read += bytes_read as u64;
                    self.throttle(bytes_read)?;
                }
                let header = batch.header();
                if header.is_control() {
                    transactions.on_control_batch(header, control_batch(&batch)?);
                } else if !transactions.on_data_batch(header) {
                    let added = self.add_keys(&batch, &mut hashes);
                    let is_map_full =
                        added.map_err(|err| source.unreadable_records_error(err))?.is_err();
                    if is_map_full {
                        return Ok(self.check_progress()?);
                    }
                }
                self.mapped_end = header.next_offset().max(self.mapped_end);
            }
            self.mapped_end = end;
        }
        Ok(())
    }

    /// Puts the keys of a batch into the map. `hashes` is an empty scratch buffer for the hashes of the keys.
    fn add_keys(
        &mut self,
        batch: &Batch,
        hashes: &mut Vec<(KeyHash, i64)>,
    ) -> Result<Result<(), MapFull>, BatchError> {
        // This many keys are hashed before any is put into the map. The CPU looks up several at a time when it need not hash in between.
        const HASHES_MAX: usize = 1024;
        let hasher = self.offset_map.hasher();
        let first_dirty = self.dirty.first_dirty;
        let mut added = Ok(());
        let mut put = |hashes: &mut Vec<(KeyHash, i64)>| {
            let mut hashes = hashes.drain(..);
            added = added.and_then(|()| {
                hashes.try_for_each(|(hash, offset)| self.offset_map.put(hash, offset))
            });
        };
        let hasher = |offset| (first_dirty <= offset).then(|| hasher.clone());
        BatchScanner::new(batch, self.settings.decompressed_max)?.scan(hasher, |record| {
            hashes.extend(record.key.map(|hasher| (hasher.key_hash(), record.offset)));
            if hashes.len() == HASHES_MAX {
                put(hashes);
            }
        })?;
        put(hashes);
        Ok(added)
    }

    /// Fails if the offset map has filled up before the keys of one whole batch were in it.
    fn check_progress(&self) -> Result<(), Error> {
        if self.mapped_end <= self.dirty.first_dirty {
            return Err(Error::InvalidRecord {
                reason: "one batch has more keys than there is memory for in a compaction",
            });
        }
        Ok(())
    }

    /// Replaces consecutive segments by one compacted copy.
    fn compact_group(
        &mut self,
        segments: &[Arc<Segment>],
        end_offset: i64,
        transactions: &mut CleanedTransactions,
    ) -> Result<(), Interruption> {
        let log = self.log;
        let Some(first) = segments.first() else {
            return Ok(());
        };
        let now = self.expiry.now;
        let mut copy =
            ActiveSegment::create_cleaned(&log.folder, first.base_offset, &self.log_settings, now)?;
        let segment = Arc::clone(&copy.segment);
        if let Err(interruption) = self.copy_group(segments, end_offset, &mut copy, transactions) {
            let removed = segment.remove();
            // After a failure, the original error is returned, and an error of the removal is ignored.
            if let Interruption::Stopped = interruption {
                removed?;
            }
            return Err(interruption);
        }
        segment.set_size(copy.size);
        copy.seal()?;
        segment.sync(true)?;
        log.marks.note_compacted(self.dirty.end, self.purged_end, &log.settings())?;
        let sources = SourceSegments { log, segments, truncation_count: self.truncation_count };
        if sources.swap(&[segment], now)? { Ok(()) } else { Err(Interruption::Stopped) }
    }

    /// Writes the records of `segments` that stay into `copy`.
    fn copy_group(
        &mut self,
        segments: &[Arc<Segment>],
        end_offset: i64,
        copy: &mut ActiveSegment,
        transactions: &mut CleanedTransactions,
    ) -> Result<(), Interruption> {
        let producers = self.log.clone_producer_table(self.expiry.now)?;
        let mut aborted = Vec::new();
        let mut buffer = WriteBuffer::default();
        for (segment, end) in with_end_offsets(segments, end_offset) {
            let from = segment.base_offset;
            transactions.add_aborted(self.log.aborted(from, end, self.expiry.now)?);
            // The CRCs of the batches at these offsets were already checked by `build_offset_map`.
            let checked = self.dirty.first_dirty..self.mapped_end;
            let mut source = BatchReader::new(segment, 0, from..end, self.settings.buffer_bytes)
                .skipping_crc_of(checked);
            while let Some(batch) = source.next()? {
                let bytes_read = source.take_bytes_read();
                if bytes_read > 0 {
                    self.stats.bytes_read += bytes_read as u64;
                    self.throttle(bytes_read)?;
                }
                let header = batch.header();
                let is_obsolete = if header.is_control() {
                    transactions.on_control_batch(header, control_batch(&batch)?)
                } else {
                    transactions.on_data_batch(header)
                };
                let status = BatchStatus {
                    is_obsolete,
                    keeps_header: producers.needs_header(header)
                        || header.next_offset() == self.dirty.end,
                };
                let mut counts = RecordCounts::default();
                let filtered = filter::filter(
                    &batch,
                    status,
                    self.expiry,
                    self.settings.decompressed_max,
                    self,
                    &mut counts,
                )
                .map_err(|err| source.unreadable_records_error(err))?;
                if counts.kept < counts.read && self.expiry.is_past_horizon(header) {
                    self.purged_end = header.next_offset();
                }
                self.stats.records_read += counts.read;
                self.stats.records_written += counts.kept;
                self.stats.records_without_key += counts.keyless;
                match filtered {
                    FilteredBatch::Nothing => (),
                    // The pass fails rather than keep the batch whole: with outdated records left in, a deleted key would come back when
                    // its tombstone is removed.
                    FilteredBatch::TooLarge => return Err(TOO_LARGE.into()),
                    FilteredBatch::All => buffer.push(*header, batch.bytes()),
                    FilteredBatch::Part(bytes) => {
                        let header = BatchHeader::parse(&bytes)
                            .map_err(|_| source.corrupt("a filtered batch is not one"))?;
                        buffer.push(header, &bytes);
                    }
                }
                if buffer.bytes.len() >= self.settings.buffer_bytes {
                    self.write(&mut buffer, copy)?;
                }
            }
            aborted.append(&mut transactions.take_aborted_to_index());
        }
        self.write(&mut buffer, copy)?;
        Ok(copy.segment.set_aborted(&aborted)?)
    }

    fn write(
        &mut self,
        buffer: &mut WriteBuffer,
        copy: &mut ActiveSegment,
    ) -> Result<(), Interruption> {
        let size = buffer.bytes.len();
        copy.append(
            &mut [IoSlice::new(&buffer.bytes)],
            buffer.headers.drain(..),
            &self.log_settings,
        )?;
        buffer.bytes.clear();
        let intervals_before = self.stats.bytes_written / WRITEBACK_INTERVAL_BYTES;
        self.stats.bytes_written += size as u64;
        if intervals_before < self.stats.bytes_written / WRITEBACK_INTERVAL_BYTES {
            copy.segment.start_writeback();
        }
        self.throttle(size)
    }
}

impl KeyLookup for CompactionPass<'_> {
    fn hasher(&self, offset: i64) -> Option<KeyHasher> {
        let is_in_bitmap = self.newest_offsets.is_some() && self.dirty.first_dirty <= offset;
        (offset < self.mapped_end && !is_in_bitmap).then(|| self.offset_map.hasher())
    }

    fn recency(&self, record: &ScannedRecord<KeyHasher>) -> KeyRecency {
        if record.offset >= self.mapped_end {
            return KeyRecency::Undecided;
        }
        let is_outdated = match (&record.key, &self.newest_offsets) {
            (Some(hasher), _) => {
                self.offset_map.get(hasher.key_hash()).is_some_and(|newest| record.offset < newest)
            }
            (None, Some(newest)) => record.has_key && !newest.contains(record.offset),
            (None, None) => false,
        };
        if is_outdated { KeyRecency::Outdated } else { KeyRecency::Newest }
    }
}

/// The batches for the next write into a copy.
#[derive(Default)]
struct WriteBuffer {
    headers: Vec<BatchHeader>,
    /// The bytes are copied, because a batch would keep the whole chunk in memory with which it was read.
    bytes: Vec<u8>,
}

impl WriteBuffer {
    fn push(&mut self, header: BatchHeader, bytes: &[u8]) {
        self.headers.push(header);
        self.bytes.extend_from_slice(bytes);
    }
}

/// Returns [`Log::truncation_count`], or `None` if the log has changed so that `dirty` no longer describes it.
fn truncation_count_if_valid(
    log: &Log,
    dirty: &DirtyRange,
    now: i64,
) -> Result<Option<u64>, Error> {
    let writer = log.writer()?;
    let is_truncated = writer.active().segment.base_offset < dirty.end;
    let truncation_count = writer.truncation_count();
    drop(writer);
    // The last stable offset is checked too: a truncation beyond `dirty` may have removed the marker of a transaction that began before its
    // end, and that transaction is then open again.
    if is_truncated || log.last_stable_offset(dirty.end, now)? < dirty.end {
        return Ok(None);
    }
    // A repair may have brought back outdated records below `dirty.first_dirty`. It has then lowered the log's entry in
    // `cleaner-offset-checkpoint`, and the dirty part must be found anew.
    let cleaned = log.folder.volume.cleaned_offset(&log.name());
    let is_repaired = 0 < log.repair_count()
        && cleaned.is_some_and(|cleaned| cleaned.max(log.start_offset()) < dirty.first_dirty);
    Ok((!is_repaired).then_some(truncation_count))
}

/// Makes the snapshot at `base_offset` durable. Compacted segments lack batches and markers, so recovery must not have to replay them.
fn sync_producers_at(log: &Log, base_offset: i64, now: i64) -> Result<(), Error> {
    let removal = RemovalGuard::lock(log);
    if log.view().segments().contains_key(&base_offset) {
        removal.ensure_snapshot(base_offset, now)?;
        SnapshotFile::new(&log.folder, base_offset).sync()?;
    }
    Ok(())
}

/// Pairs each segment with the base offset of the next one, and the last with `end_offset`.
fn with_end_offsets(
    segments: &[Arc<Segment>],
    end_offset: i64,
) -> impl Iterator<Item = (&Arc<Segment>, i64)> {
    segments.iter().zip(segments.iter().skip(1).map(|next| next.base_offset).chain([end_offset]))
}

/// Returns the content of a control batch, or `None` if it does not belong to a transaction.
fn control_batch(batch: &Batch) -> Result<Option<ControlBatch>, Error> {
    if batch.header().record_count == 0 {
        return Ok(Some(ControlBatch::Empty));
    }
    Ok(TransactionMarker::of(batch)?.map(ControlBatch::Marker))
}

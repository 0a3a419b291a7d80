//! Compacting: what of the log is dirty, and a smaller copy in its place. See [`crate::compaction`].
//!
//! - Neither reads nor appends wait for compaction, because the active segment is never compacted.
//! - `cleaner-offset-checkpoint` says how far each log is compacted. If the file is lost, the work is repeated. An offset that is too
//!   high would let old records outlive their tombstones, so the offset is lowered before a log is truncated.

use std::{
    io::IoSlice,
    sync::{Arc, MutexGuard, TryLockError, atomic::Ordering},
};

use protocol::batch::{Batch, BatchError, Header, Scanned, Scanner};

use super::{Log, swap::Swap};
use crate::{
    compaction::{
        Compacted, Dirty, Flow, Pace, Settings,
        filter::{self, Counts, Keys, Left, Recency, Time, Verdict},
        offsets::{Full, KeyHasher, Newest, OffsetMap, Tag},
        plan::{self, Bounds, Facts, Portion, Room},
        source::{Source, TOO_LARGE},
        transactions::{ControlBatch, Transactions},
    },
    config::Config,
    error::Error,
    mutex::lock,
    producers::Marker,
    segment::{Active, Segment},
};

/// The disk begins to write a copy whenever it has grown by as much, so that the sync at its end waits for little.
const WRITEBACK_INTERVAL: u64 = 32 << 20;

/// Stopped, or of no use any more.
struct Stopped;

/// One compaction, from the log's side.
struct Run<'a> {
    log: &'a Log,
    config: Arc<Config>,
    dirty: &'a Dirty,
    settings: &'a Settings,
    time: Time,
    pace: Pace<'a>,
    /// [`super::Writer::truncations`] at the start.
    truncations: u64,
    keys: OffsetMap,
    newest: Option<Newest>,
    /// Up to where `keys` knows the log.
    keys_end: i64,
    /// The end of the last tombstone or marker that a copy lacks.
    purged_end: i64,
    done: Compacted,
}

impl Log {
    /// What there is to compact. `cleaned` is how far the last compaction came.
    pub fn dirty(
        &self,
        cleaned: Option<i64>,
        high_watermark: i64,
        now: i64,
    ) -> Result<Dirty, Error> {
        self.place.volume.check()?;
        let config = self.config();
        let stable_offset = self.last_stable_offset(high_watermark, now)?;
        let (start_offset, segments) = self.snapshot_of_segments();
        let active = segments.len().saturating_sub(1);
        let mut facts = Vec::with_capacity(segments.len());
        for (at, (segment, size)) in segments.iter().enumerate() {
            let mut fact =
                Facts { base_offset: segment.base_offset, size: *size, ..Facts::default() };
            let next = segments.get(at + 1).map(|(next, _)| next.base_offset);
            let is_dirty = next.is_some_and(|next| cleaned.is_none_or(|cleaned| cleaned < next));
            if at < active && is_dirty && config.min_compaction_lag_ms > 0 {
                fact.largest_timestamp = segment.largest_timestamp()?;
            }
            if at < active && is_dirty && config.max_compaction_lag_ms < i64::MAX {
                let first = segment.walk(0, *size, 0, |walk| walk.next())?;
                fact.first_timestamp = first.map(|(_, header)| header.max_timestamp);
            }
            facts.push(fact);
        }
        let bounds = Bounds {
            start_offset,
            end_offset: self.end_offset(),
            stable_offset,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            now,
        };
        Ok(plan::dirty(cleaned, &facts, bounds))
    }

    /// Closes the active segment if its first record is older than `max.compaction.lag.ms`. Otherwise only the next write would.
    #[doc(hidden)]
    pub fn roll_if_overdue(&self, now: i64) -> Result<(), Error> {
        let config = self.config();
        if config.max_compaction_lag_ms == i64::MAX {
            return Ok(());
        }
        let mut writer = self.writer()?;
        let end = writer.next_offset;
        if writer.active.is_overdue(config.max_compaction_lag_ms, now)? {
            self.roll(&mut writer, end, &config, now)
        } else {
            Ok(())
        }
    }

    /// Compacts what [`Self::dirty`] has found, and notes how far it came. Takes its time: not for a
    /// thread that serves others.
    ///
    /// Does nothing while another compacts the log or [`Self::keep_from_compaction`] holds.
    ///
    /// An error other than [`Error::Io`] and [`Error::Offline`] says that this log cannot be
    /// compacted as it is. It is unchanged from where the error lies on.
    pub fn compact(
        &self,
        dirty: &Dirty,
        settings: &Settings,
        now: i64,
        pace: Pace<'_>,
    ) -> Result<Compacted, Error> {
        let _one = match self.compacting.try_lock() {
            Ok(one) => one,
            Err(TryLockError::Poisoned(one)) => one.into_inner(),
            Err(TryLockError::WouldBlock) => return Ok(Compacted::default()),
        };
        let truncations = {
            let writer = self.writer()?;
            // Truncated since somebody looked.
            if writer.active.segment.base_offset < dirty.end {
                return Ok(Compacted::default());
            }
            writer.truncations
        };
        // A truncation may also have taken the marker of an older transaction.
        if self.last_stable_offset(dirty.end, now)? < dirty.end {
            return Ok(Compacted::default());
        }
        // A repair since then may have brought back outdated records.
        let cleaned = self.place.volume.cleaned_offset(&self.name());
        if 0 < self.repair_count()
            && cleaned.is_some_and(|it| it.max(self.start_offset()) < dirty.first_dirty)
        {
            return Ok(Compacted::default());
        }
        self.prepare_swap(dirty.end)?;
        self.sync_producers_at(dirty.end, now)?;
        let config = self.config();
        let records = u64::try_from(dirty.end - dirty.first_dirty).unwrap_or(0);
        let mut run = Run {
            log: self,
            dirty,
            settings,
            time: Time {
                now,
                delete_retention_ms: config.delete_retention_ms,
                keeps_tombstones: self.keeps_tombstones.load(Ordering::Relaxed),
            },
            config,
            pace,
            truncations,
            keys: OffsetMap::new(
                settings.map_bytes,
                settings.map_load_factor,
                dirty.first_dirty,
                records,
            ),
            newest: None,
            keys_end: dirty.first_dirty,
            purged_end: 0,
            done: Compacted::default(),
        };
        match run.go() {
            Ok(Ok(())) => {
                if self.note_cleaned(run.keys_end, truncations)? {
                    run.done.cleaned = Some(run.keys_end);
                }
            }
            // Retention has come first.
            Ok(Err(Stopped)) | Err(Error::Gone { .. }) => (),
            Err(err) => return Err(err),
        }
        run.done.map_utilization = run.keys.utilization();
        Ok(run.done)
    }

    /// Waits for the compaction that is under way, and keeps off others. For who copies the log: a
    /// copy must not have an old record from before a compaction and lack the tombstone that was
    /// dropped by it.
    pub fn keep_from_compaction(&self) -> MutexGuard<'_, ()> {
        lock(&self.compacting)
    }

    /// Discards the result of a compaction that is under way, and of all later ones, so that the log keeps its size.
    #[doc(hidden)]
    pub fn end_compaction(&self) {
        let _no_swap = self.removing();
        self.is_compaction_ended.store(true, Ordering::Relaxed);
    }

    /// Compacted segments lack batches and markers, so recovery must not have to replay them for the producer state.
    fn sync_producers_at(&self, base_offset: i64, now: i64) -> Result<(), Error> {
        let _segments_stay = self.removing();
        if self.view().segments.contains_key(&base_offset) {
            self.ensure_snapshot(base_offset, now)?;
            self.sync_snapshot(base_offset)?;
        }
        Ok(())
    }

    /// False if the log was truncated since.
    fn note_cleaned(&self, cleaned: i64, truncations: u64) -> Result<bool, Error> {
        // Keeps truncation out.
        let _no_flush = lock(&self.flushing);
        if self.writer()?.truncations != truncations {
            return Ok(false);
        }
        self.place.volume.set_cleaned(self, cleaned)?;
        Ok(true)
    }
}

impl Run<'_> {
    fn go(&mut self) -> Result<Result<(), Stopped>, Error> {
        let segments: Vec<_> = {
            let view = self.log.view();
            let below = view.segments.range(..self.dirty.end);
            below.map(|(_, segment)| Arc::clone(segment)).collect()
        };
        let next_bases = segments.iter().skip(1).map(|it| it.base_offset);
        for (segment, next_base) in segments.iter().zip(next_bases.chain([self.dirty.end])) {
            self.log.check_end(segment, next_base)?;
        }
        if let Err(stopped) = self.note_keys(&segments)? {
            return Ok(Err(stopped));
        }
        self.newest = self.keys.newest(self.keys_end);
        let segments: Vec<_> =
            segments.into_iter().filter(|segment| segment.base_offset < self.keys_end).collect();
        let mut portions = Vec::with_capacity(segments.len());
        for segment in &segments {
            let place = &segment.place;
            portions.push(Portion {
                base_offset: segment.base_offset,
                size: segment.size(),
                index_bytes: 8 * segment.offsets.count(place)? as u64,
                time_index_bytes: 12 * segment.times.count(place)? as u64,
            });
        }
        let room = Room {
            size: u64::from(self.config.segment_bytes),
            index_bytes: u64::from(self.config.segment_index_bytes),
        };
        let mut transactions = Transactions::default();
        let mut rest = &segments[..];
        for count in plan::groups(&portions, room, self.dirty.end) {
            let (group, after) = rest.split_at(count);
            rest = after;
            let end = rest.first().map_or(self.dirty.end, |next| next.base_offset);
            if let Err(stopped) = self.group(group, end, &mut transactions)? {
                return Ok(Err(stopped));
            }
        }
        Ok(Ok(()))
    }

    fn paced(&mut self, bytes: usize) -> Result<(), Stopped> {
        if self.log.place.is_abandoned() || (self.pace)(bytes) == Flow::Stop {
            return Err(Stopped);
        }
        Ok(())
    }

    /// The first pass: the newest offset of each key in what is dirty, or in as much of it as there
    /// is memory for.
    fn note_keys(&mut self, segments: &[Arc<Segment>]) -> Result<Result<(), Stopped>, Error> {
        let first_dirty = self.dirty.first_dirty;
        let mut transactions = Transactions::default();
        let mut tags = Vec::new();
        for (at, segment) in segments.iter().enumerate() {
            let end = segments.get(at + 1).map_or(self.dirty.end, |next| next.base_offset);
            if end <= first_dirty {
                continue;
            }
            let from = first_dirty.max(segment.base_offset);
            transactions.announce(self.log.aborted(from, end, self.time.now)?);
            let Some(first) = segment.locate(from, segment.size())? else {
                self.keys_end = end;
                continue;
            };
            let mut source =
                Source::new(segment, first.position, first.floor..end, self.settings.buffer_bytes);
            while let Some(batch) = source.next()? {
                let read = source.take_read();
                if read > 0 {
                    self.done.map_bytes_read += read as u64;
                    if let Err(stopped) = self.paced(read) {
                        return Ok(Err(stopped));
                    }
                }
                let header = batch.header();
                if header.is_control() {
                    transactions.control(header, control(&batch)?);
                } else if !transactions.records(header) {
                    let noted = self.note_batch(&batch, &mut tags);
                    if noted.map_err(|err| source.unreadable(err))?.is_err() {
                        return self.no_more_keys();
                    }
                }
                self.keys_end = header.next_offset().max(self.keys_end);
            }
            self.keys_end = end;
        }
        Ok(Ok(()))
    }

    /// `tags` is empty, and only lends its memory.
    fn note_batch(
        &mut self,
        batch: &Batch,
        tags: &mut Vec<(Tag, i64)>,
    ) -> Result<Result<(), Full>, BatchError> {
        // The CPU looks up several keys at a time when it need not hash in between.
        const TAGS_MAX: usize = 1024;
        let hasher = self.keys.hasher();
        let first_dirty = self.dirty.first_dirty;
        let mut noted = Ok(());
        let mut put = |tags: &mut Vec<(Tag, i64)>| {
            let mut tags = tags.drain(..);
            noted =
                noted.and_then(|()| tags.try_for_each(|(tag, offset)| self.keys.put(tag, offset)));
        };
        let hasher = |offset| (first_dirty <= offset).then(|| hasher.clone());
        Scanner::new(batch, self.settings.decompressed_max)?.scan(hasher, |record| {
            tags.extend(record.key.map(|key| (key.tag(), record.offset)));
            if tags.len() == TAGS_MAX {
                put(tags);
            }
        })?;
        put(tags);
        Ok(noted)
    }

    fn no_more_keys(&self) -> Result<Result<(), Stopped>, Error> {
        if self.keys_end <= self.dirty.first_dirty {
            return Err(Error::InvalidRecord {
                reason: "one batch has more keys than there is memory for in a compaction",
            });
        }
        Ok(Ok(()))
    }

    /// The second pass, for segments that become one.
    fn group(
        &mut self,
        sources: &[Arc<Segment>],
        end: i64,
        transactions: &mut Transactions,
    ) -> Result<Result<(), Stopped>, Error> {
        let Some(first) = sources.first() else {
            return Ok(Ok(()));
        };
        let now = self.time.now;
        let mut copy =
            Active::create_cleaned(&self.log.place, first.base_offset, &self.config, now)?;
        let segment = Arc::clone(&copy.segment);
        let copied = self.copy(sources, end, &mut copy, transactions);
        if !matches!(copied, Ok(Ok(()))) {
            // The error tells more than what fails after it.
            let removed = segment.remove();
            return copied.and_then(|stopped| removed.map(|()| stopped));
        }
        segment.set_size(copy.size);
        copy.seal()?;
        segment.sync(true)?;
        self.log.note_compacted(self.dirty.end, self.purged_end)?;
        let swap = Swap { sources, copies: &[segment], truncations: self.truncations };
        Ok(self.log.swap(&swap, now)?.then_some(()).ok_or(Stopped))
    }

    fn copy(
        &mut self,
        sources: &[Arc<Segment>],
        end: i64,
        copy: &mut Active,
        transactions: &mut Transactions,
    ) -> Result<Result<(), Stopped>, Error> {
        let producers = self.log.producer_state(self.time.now)?;
        let mut aborted = Vec::new();
        let mut out = Out::default();
        for (at, segment) in sources.iter().enumerate() {
            let segment_end = sources.get(at + 1).map_or(end, |next| next.base_offset);
            let from = segment.base_offset;
            transactions.announce(self.log.aborted(from, segment_end, self.time.now)?);
            // The first pass has been there.
            let checked = self.dirty.first_dirty..self.keys_end;
            let mut source = Source::new(segment, 0, from..segment_end, self.settings.buffer_bytes)
                .trusting(checked);
            while let Some(batch) = source.next()? {
                let read = source.take_read();
                if read > 0 {
                    self.done.bytes_read += read as u64;
                    if let Err(stopped) = self.paced(read) {
                        return Ok(Err(stopped));
                    }
                }
                let header = batch.header();
                let obsolete = if header.is_control() {
                    transactions.control(header, control(&batch)?)
                } else {
                    transactions.records(header)
                };
                let verdict = Verdict {
                    obsolete,
                    header_stays: producers.depends_on(header)
                        || header.next_offset() == self.dirty.end,
                };
                let mut counts = Counts::default();
                let left = filter::filter(
                    &batch,
                    verdict,
                    self.time,
                    self.settings.decompressed_max,
                    self,
                    &mut counts,
                );
                let left = left.map_err(|err| source.unreadable(err))?;
                if counts.kept < counts.read && self.time.is_past_horizon(header) {
                    self.purged_end = header.next_offset();
                }
                self.done.records_read += counts.read;
                self.done.records_written += counts.kept;
                self.done.records_without_key += counts.keyless;
                match left {
                    Left::Nothing => (),
                    // With outdated records left in, a deleted key would come back when its tombstone goes.
                    Left::TooLarge => return Err(TOO_LARGE),
                    Left::All => out.push(*header, batch.bytes()),
                    Left::Part(bytes) => {
                        let header = Header::parse(&bytes)
                            .map_err(|_| source.corrupt("a filtered batch is not one"))?;
                        out.push(header, &bytes);
                    }
                }
                if out.bytes.len() >= self.settings.buffer_bytes
                    && let Err(stopped) = self.write(&mut out, copy)?
                {
                    return Ok(Err(stopped));
                }
            }
            aborted.append(&mut transactions.take_kept());
        }
        if let Err(stopped) = self.write(&mut out, copy)? {
            return Ok(Err(stopped));
        }
        copy.segment.set_aborted(&aborted)?;
        Ok(Ok(()))
    }

    fn write(&mut self, out: &mut Out, copy: &mut Active) -> Result<Result<(), Stopped>, Error> {
        let size = out.bytes.len();
        let parts = &mut [IoSlice::new(&out.bytes)];
        copy.append(parts, out.headers.drain(..), &self.config)?;
        out.bytes.clear();
        let written_before = self.done.bytes_written;
        self.done.bytes_written += size as u64;
        if written_before / WRITEBACK_INTERVAL < self.done.bytes_written / WRITEBACK_INTERVAL {
            copy.segment.start_writeback();
        }
        Ok(self.paced(size))
    }
}

impl Keys for Run<'_> {
    fn hasher(&self, offset: i64) -> Option<KeyHasher> {
        let has_bit = self.newest.is_some() && self.dirty.first_dirty <= offset;
        (offset < self.keys_end && !has_bit).then(|| self.keys.hasher())
    }

    fn recency(&self, record: &Scanned<KeyHasher>) -> Recency {
        if record.offset >= self.keys_end {
            return Recency::Undecided;
        }
        let is_outdated = match (&record.key, &self.newest) {
            (Some(key), _) => self.keys.get(key.tag()).is_some_and(|newest| record.offset < newest),
            (None, Some(newest)) => record.has_key && !newest.contains(record.offset),
            (None, None) => false,
        };
        if is_outdated { Recency::Outdated } else { Recency::Newest }
    }
}

/// Batches on their way into the copy.
#[derive(Default)]
struct Out {
    headers: Vec<Header>,
    /// Copied: a batch that is left of many would hold all that was read with it in memory.
    bytes: Vec<u8>,
}

impl Out {
    fn push(&mut self, header: Header, bytes: &[u8]) {
        self.headers.push(header);
        self.bytes.extend_from_slice(bytes);
    }
}

/// What a control batch holds; `None` if it is not of a transaction.
fn control(batch: &Batch) -> Result<Option<ControlBatch>, Error> {
    if batch.header().record_count == 0 {
        return Ok(Some(ControlBatch::Empty));
    }
    Ok(Marker::of(batch)?.map(ControlBatch::Marker))
}

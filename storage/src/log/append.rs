//! Appends: a producer's batch on the leader, and the leader's batches on a follower.

use std::{
    fmt,
    io::{self, IoSlice},
    sync::{Arc, atomic::Ordering},
};

use protocol::batch::{Batch, HEADER_SIZE, Header};

use super::{Log, Recent, Tail, Writer, invariants};
use crate::{
    aborted::Aborted,
    config::Config,
    directory::space::Purpose,
    error::{Error, Kind},
    producers::{Checks, Marker, Origin, Verdict},
    segment::Active,
    tail_cache::Cached,
};

/// The offsets of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    pub last_offset: i64,
    pub log_start_offset: i64,
    /// Set for a duplicate, to the original batch's max timestamp in ms. The offsets are then the original's too.
    pub duplicate: Option<i64>,
}

impl Log {
    /// Appends a producer's batch as the leader. The batch gets the next offset and this leader epoch.
    pub fn append(&self, batch: &Batch, leader_epoch: i32, now: i64) -> Result<Appended, Error> {
        self.append_from(batch, leader_epoch, Origin::Client, now)
    }

    /// As [`Self::append`], with the checks that `origin` requires.
    pub fn append_from(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        origin: impl Into<Checks>,
        now: i64,
    ) -> Result<Appended, Error> {
        let append = || self.append_as_leader(batch, leader_epoch, origin.into(), now);
        self.place.volume.timed(append)
    }

    fn append_as_leader(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        checks: Checks,
        now: i64,
    ) -> Result<Appended, Error> {
        let config = self.config();
        let marker = marker(batch)?;
        let mut writer = self.writer()?;
        let base_offset = writer.next_offset;
        let led_epoch = writer.led_epoch;
        if leader_epoch < led_epoch {
            return Err(self.fail_invariant(format_args!(
                "an append in leader epoch {leader_epoch} follows the start of epoch {led_epoch}"
            )));
        }
        let header = Header { base_offset, leader_epoch, ..*batch.header() };
        let admit = || self.admit([&header].into_iter(), Purpose::Produce);
        if header.has_producer() {
            let producers = self.producers_of(&mut writer, now)?;
            match producers.check(&header, marker.as_ref(), checks) {
                Ok(Verdict::Append) => (),
                Ok(Verdict::Duplicate(first)) => {
                    return Ok(Appended {
                        base_offset: first.first_offset(),
                        last_offset: first.last_offset,
                        log_start_offset: self.start_offset(),
                        duplicate: Some(first.timestamp),
                    });
                }
                // A batch in flight behind one that was refused for lack of space gets the same reason.
                Err(err @ Error::OutOfOrderSequence { .. }) => return admit().and(Err(err)),
                Err(err) => return Err(err),
            }
        }
        if header.size > config.segment_bytes as usize {
            return Err(Error::BatchTooLarge { size: header.size, max: config.segment_bytes });
        }
        let stamped = batch.stamped(base_offset, leader_epoch);
        let mut parts = [IoSlice::new(&stamped), IoSlice::new(&batch.bytes()[HEADER_SIZE..])];
        let written = admit().and_then(|()| {
            self.make_room(&mut writer, &header, &config, now)?;
            let write = || self.write(&mut writer, &mut parts, &[(header, marker)], &config, now);
            self.place.volume.watched(write)
        });
        if written.as_ref().is_err_and(|err| err.kind() == Kind::NoRoom) {
            // An unknown producer may begin with any sequence, so its next batch could overtake this one when space returns.
            if header.has_producer() && marker.is_none() {
                self.producers_of(&mut writer, now)?.announce(&header, now);
            }
        }
        written?;
        Ok(Appended {
            base_offset,
            last_offset: header.last_offset(),
            log_start_offset: self.start_offset(),
            duplicate: None,
        })
    }

    /// Appends batches that already have offsets and leader epochs, as a follower does. A batch larger than `segment.bytes` gets a segment
    /// of its own, because the leader has accepted it under a larger limit.
    pub fn append_assigned(&self, batches: &[Batch], now: i64) -> Result<Appended, Error> {
        let append = || self.append_as_follower(batches, now);
        self.place.volume.timed(append)
    }

    fn append_as_follower(&self, batches: &[Batch], now: i64) -> Result<Appended, Error> {
        let config = self.config();
        let mut writer = self.writer()?;
        let mut expected = writer.next_offset;
        let mut marked = Vec::with_capacity(batches.len());
        for batch in batches {
            let header = *batch.header();
            if header.base_offset < expected {
                return Err(Error::UnexpectedOffset { expected, found: header.base_offset });
            }
            expected = header.next_offset();
            if expected <= header.base_offset {
                let reason = "the offsets of a batch do not ascend";
                return Err(Error::InvalidRecord { reason });
            }
            marked.push((header, marker(batch)?));
        }
        let base_offset = batches.first().map_or(expected, |batch| batch.header().base_offset);
        self.admit(batches.iter().map(Batch::header), Purpose::Follow)?;
        let mut rest = &marked[..];
        let mut bytes = batches;
        while let Some((first, _)) = rest.first() {
            self.make_room(&mut writer, first, &config, now)?;
            // One write takes all the batches that fit into the active segment.
            let mut size = first.size;
            let mut count = 1;
            while let Some((header, _)) = rest.get(count) {
                let active = &mut writer.active;
                size += header.size;
                let last = header.last_offset();
                let newest = header.max_timestamp;
                if active.is_full(size, last, newest, &config, now)? {
                    break;
                }
                count += 1;
            }
            let mut parts: Vec<_> =
                bytes[..count].iter().map(|batch| IoSlice::new(batch.bytes())).collect();
            let write = || self.write(&mut writer, &mut parts, &rest[..count], &config, now);
            self.place.volume.watched(write)?;
            rest = &rest[count..];
            bytes = &bytes[count..];
        }
        self.expire_in_backlog(&mut writer, now)?;
        Ok(Appended {
            base_offset,
            last_offset: expected - 1,
            log_start_offset: self.start_offset(),
            duplicate: None,
        })
    }

    /// Starts a leader epoch at the log end offset, which ends the previous epoch there. Call it before the first append of the epoch.
    ///
    /// It writes nothing, so a broker that starts with thousands of idle logs writes no file for each. See [`crate::epochs`].
    pub fn assign_epoch(&self, leader_epoch: i32) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let start = writer.next_offset;
        writer.led_epoch = leader_epoch;
        writer.backlog = None;
        writer.epoch_begins |= self.view_mut().epochs.assign(leader_epoch, start);
        Ok(())
    }

    /// Takes the log's directory offline, because a write would corrupt the log. Only a bug may lead here: invalid input from a peer is
    /// rejected earlier. Other replicas take over, and the next start checks the directory as after a power cut.
    #[doc(hidden)]
    #[cold]
    pub fn fail_invariant(&self, what: fmt::Arguments<'_>) -> Error {
        let why = format!("an invariant is broken, which is a bug in sordini: {what}");
        let volume = &self.place.volume;
        let path = self.place.path("");
        volume.fail("write", &path, io::Error::other(why))
    }

    /// Rolls the log if the batch does not fit into the active segment.
    fn make_room(
        &self,
        writer: &mut Writer,
        header: &Header,
        config: &Config,
        now: i64,
    ) -> Result<(), Error> {
        let last = header.last_offset();
        let newest = header.max_timestamp;
        if writer.active.is_full(header.size, last, newest, config, now)? {
            let roll = || self.roll(writer, header.base_offset, config, now);
            self.place.volume.watched(roll)?;
        }
        Ok(())
    }

    /// Writes batches into the active segment, applies them and publishes them to readers.
    fn write(
        &self,
        writer: &mut Writer,
        parts: &mut [IoSlice<'_>],
        batches: &[(Header, Option<Marker>)],
        config: &Config,
        now: i64,
    ) -> Result<(), Error> {
        let Some((last, _)) = batches.last() else {
            return Ok(());
        };
        let mut end = writer.next_offset;
        for (header, _) in batches {
            let first = header.base_offset;
            let next = header.next_offset();
            if first < end || next <= first {
                let what = format_args!("the offsets {first}..{next} do not ascend from {end}");
                return Err(self.fail_invariant(what));
            }
            end = next;
        }
        let mut position = writer.active.size;
        // The cache comes first, because the write consumes `parts`.
        let cached = self.cache(position, parts, config);
        let headers = batches.iter().map(|(header, _)| *header);
        writer.active.append(parts, headers, config)?;
        let appended = writer.active.size - position;
        writer.next_offset = last.next_offset();
        writer.changed = true;
        writer.unflushed_since.get_or_insert(now);
        if config.flushes() {
            self.list_as_pending(writer);
        }

        // The producer state is updated before readers can see the records, because a new transaction holds back the last stable offset.
        for (header, marker) in batches.iter().filter(|(header, _)| header.has_producer()) {
            let backlog = writer.backlog.as_ref();
            let seen = backlog.and_then(|it| it.last_seen(header)).unwrap_or(now);
            let producers = self.producers_of(writer, now)?;
            let completed = producers.apply(header, header.base_offset, marker.as_ref(), seen);
            invariants::assert_applied(producers, header, marker.is_some());
            let oldest = producers.oldest_ongoing();
            self.count_producers(producers);
            if let Some(completed) = completed
                && !completed.commit
            {
                let segment = &writer.active.segment;
                writer.dir_changed |= segment.add_aborted(&Aborted::from(completed))?;
            }
            if header.is_transactional() {
                let mut transactions = self.transactions();
                transactions.oldest = oldest;
                if let Some(completed) = completed {
                    let ended = (completed.first_offset, completed.last_offset);
                    transactions.ended.push(ended);
                }
            }
        }

        let mut new_epoch = std::mem::take(&mut writer.epoch_begins);
        {
            let mut view = self.view_mut();
            for (header, _) in batches {
                new_epoch |= view.epochs.assign(header.leader_epoch, header.base_offset);
                view.tail.push(Recent {
                    base_offset: header.base_offset,
                    next_offset: header.next_offset(),
                    position,
                });
                position += header.size as u64;
            }
            view.tail.cached = cached;
            writer.active.segment.set_size(writer.active.size);
            view.end_offset = writer.next_offset;
            view.assert_matches(writer);
            debug_assert_eq!(
                position, writer.active.size,
                "the batches end where the segment does"
            );
            debug_assert!(
                last.leader_epoch < 0
                    || view.epochs.at(last.base_offset) == Some(last.leader_epoch),
                "{last:?} contradicts {:?}",
                view.epochs
            );
        }
        if new_epoch {
            self.write_epochs(writer)?;
        }
        let end = writer.active.size;
        writer.active.segment.has_written(end - appended..end, config);
        self.unflushed.fetch_add(appended, Ordering::Relaxed);
        self.place.volume.add_unflushed(appended);
        writer.since_snapshot.add(appended, batches.len());
        if writer.since_snapshot.is_due() {
            // A log without producers needs a snapshot too, or a load would scan the log to learn that.
            self.producers_of(writer, now)?;
            self.write_snapshot(writer)?;
        }
        Ok(())
    }

    /// Keeps a write at `position` of the active segment in memory, if the journal will copy it or the log has had a reader at its end lately.
    fn cache(&self, position: u64, parts: &[IoSlice<'_>], config: &Config) -> Option<Cached> {
        if !config.flushes() {
            let left = self.writes_to_cache.load(Ordering::Relaxed).checked_sub(1)?;
            self.writes_to_cache.store(left, Ordering::Relaxed);
        }
        let previous = self.view().tail.cached;
        self.place.volume.tail_cache.insert(previous, position, parts)
    }

    /// Begins a new segment.
    pub(super) fn roll(
        &self,
        writer: &mut Writer,
        base_offset: i64,
        config: &Config,
        now: i64,
    ) -> Result<(), Error> {
        if writer.active.segment.base_offset == base_offset {
            // The active segment is still empty.
            return Ok(());
        }
        self.journaling.bar(writer);
        writer.active.seal()?;
        if config.compact {
            // If a power cut took its end, recovery could not tell the gap from one of compaction. Write-back has left little to do.
            writer.active.segment.sync(false)?;
        }
        // A follower's next batch may come after a gap, which must not pass for a hole.
        let is_after_gap = writer.next_offset < base_offset;
        if config.compact || is_after_gap {
            self.note_compacted(if is_after_gap { base_offset } else { 0 }, 0)?;
        }
        // Each segment has a snapshot at its base offset, from which truncation and recovery rebuild the producer state.
        self.producers_of(writer, now)?;
        self.write_snapshot_at(writer, base_offset)?;
        let active = Active::create(&self.place, base_offset, config, now)?;
        let mut view = self.view_mut();
        view.segments.insert(base_offset, Arc::clone(&active.segment));
        view.tail = Tail::default();
        view.assert_invariants();
        drop(view);
        let sealed = std::mem::replace(&mut writer.active, active);
        writer.unsynced.push(sealed.segment);
        writer.dir_changed = true;
        writer.changed = true;
        Ok(())
    }
}

/// The transaction marker in a batch, if it is one.
fn marker(batch: &Batch) -> Result<Option<Marker>, Error> {
    let header = batch.header();
    if header.is_control() && header.has_producer() { Marker::of(batch) } else { Ok(None) }
}

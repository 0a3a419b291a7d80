//! The newest segment of a log, for its one writer.

use std::{io::IoSlice, sync::Arc};

use protocol::batch::Header;

use super::Segment;
use crate::{
    config::Config,
    directory::space::is_out_of_space,
    disk::write_all,
    error::Error,
    files::{Kind, Place, file_name},
    index::{OffsetEntry, TimeEntry},
};

/// Index entries are written out at least this often: after a kill, batches after the last that is
/// in the file are checked, and a thousand logs are to be open again in half a second.
const SPILL_INTERVAL: u64 = 512 << 10;

/// The newest segment, from the writer's side.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) segment: Arc<Segment>,
    pub(crate) size: u64,
    bytes_since_index: u64,
    bytes_since_spill: u64,
    /// The entry for the last batch of a compacted log, unless the index has it. Sealing adds it, so that a cut of the file shows.
    last_entry: Option<OffsetEntry>,
    /// The largest time of the first batch: rolling by age counts from it. Read when first needed.
    first_timestamp: Option<i64>,
    created: i64,
    /// It had records at that time.
    is_resumed: bool,
    jitter_ms: i64,
    /// The file is longer than what was written: see `preallocate`.
    preallocated: bool,
}

impl Active {
    /// Creates the files of a new segment.
    pub(crate) fn create(
        place: &Arc<Place>,
        base_offset: i64,
        config: &Config,
        now: i64,
    ) -> Result<Active, Error> {
        let segment = Segment::new(place, base_offset);
        let file = segment.log.create(place)?;
        // A leftover of the same name is emptied; a new file is not, because ext4 takes a truncated
        // file for one being replaced and writes it out when it is closed.
        let done = file.size().and_then(|size| match size {
            0 => Ok(()),
            _ => file.set_size(0),
        });
        segment.log.done(place, "create", done)?;
        // The indexes come with their first entries: most partitions are idle.
        for kind in Kind::ALL.into_iter().filter(|it| *it != Kind::Log) {
            place.remove(&file_name(base_offset, kind.suffix()))?;
        }
        if config.preallocate {
            // As Apache Kafka does: the file has its full length, and blocks only where it was written. Where that
            // cannot be had, it grows as it is written.
            if let Err(err) = file.set_size(u64::from(config.segment_bytes)) {
                place.volume.cannot_preallocate(&err);
            }
        }
        let mut active = Active::resume(Arc::new(segment), config, now);
        active.preallocated = config.preallocate;
        Ok(active)
    }

    /// Creates the files of a compacted copy, called `.cleaned`.
    pub(crate) fn create_cleaned(
        place: &Arc<Place>,
        base_offset: i64,
        config: &Config,
        now: i64,
    ) -> Result<Active, Error> {
        let segment = Segment::cleaned(place, base_offset);
        // What an attempt before has left.
        segment.remove()?;
        segment.log.create(place)?;
        Ok(Active::resume(Arc::new(segment), config, now))
    }

    /// Goes on writing at the end of a segment.
    pub(crate) fn resume(segment: Arc<Segment>, config: &Config, now: i64) -> Active {
        Active {
            size: segment.size(),
            bytes_since_index: 0,
            bytes_since_spill: 0,
            last_entry: None,
            first_timestamp: None,
            created: now,
            is_resumed: 0 < segment.size(),
            jitter_ms: jitter(&segment, config),
            preallocated: false,
            segment,
        }
    }

    /// Whether batches of `size` bytes up to `last_offset` belong into a new segment.
    pub(crate) fn is_full(
        &mut self,
        size: usize,
        last_offset: i64,
        max_timestamp: i64,
        config: &Config,
        now: i64,
    ) -> Result<bool, Error> {
        let segment = &self.segment;
        let relative = last_offset - segment.base_offset;
        if self.size + size as u64 > u64::from(config.segment_bytes)
            || i32::try_from(relative).is_err()
        {
            return Ok(true);
        }
        let index_bytes = config.segment_index_bytes as usize;
        if segment.offsets.count(&segment.place)? >= index_bytes / 8
            // One is kept for the entry that sealing adds.
            || segment.times.count(&segment.place)? >= (index_bytes / 12).saturating_sub(1)
        {
            return Ok(true);
        }
        Ok(self.size > 0
            && self.waited(max_timestamp, now)? > config.roll_ms().saturating_sub(self.jitter_ms))
    }

    /// Whether its first record is older than `lag_ms`. Records that are written with old timestamps do not make every segment overdue.
    pub(crate) fn is_overdue(&mut self, lag_ms: i64, now: i64) -> Result<bool, Error> {
        let may_be_old = self.is_resumed || lag_ms < now.saturating_sub(self.created);
        Ok(0 < self.size && may_be_old && lag_ms < self.waited(now, now)?)
    }

    /// How long the segment has been written to, by its records' time if they have one.
    pub(crate) fn waited(&mut self, timestamp: i64, now: i64) -> Result<i64, Error> {
        if self.first_timestamp.is_none() && self.size > 0 {
            // The first that is whole: damage must not keep anybody from writing.
            let first = self.segment.walk(0, self.size, 0, |walk| walk.next_whole())?;
            self.first_timestamp = first.map(|(_, header)| header.max_timestamp);
        }
        Ok(match self.first_timestamp {
            Some(first) if first >= 0 => timestamp.saturating_sub(first),
            _ => now.saturating_sub(self.created),
        })
    }

    /// Writes batches at the end, in one call, and indexes them. `headers` are those of the batches
    /// in `parts`, with the offsets they get.
    ///
    /// Readers do not see them yet: [`Segment::set_size`] publishes.
    pub(crate) fn append(
        &mut self,
        parts: &mut [IoSlice<'_>],
        headers: impl Iterator<Item = Header>,
        config: &Config,
    ) -> Result<(), Error> {
        let place = &self.segment.place;
        let file = self.segment.log.get(place)?;
        let done = write_all(&**file, parts, self.size);
        if let Err(err) = &done {
            // Cut back what was written of them (the disk is full, say), so that the file ends
            // with a whole batch whoever reads it next. If that fails too, recovery will do it.
            let is_cut = file.set_size(self.size).is_ok();
            // The kernel has refused the bytes before it took them, so nothing that was written earlier is in doubt.
            if is_cut && is_out_of_space(err) && place.volume.file_system.is_some() {
                return Err(Error::no_room(&place.volume.root));
            }
        }
        self.segment.log.done(place, "write", done)?;
        drop(file);
        for header in headers {
            self.index(&header, config)?;
        }
        if self.bytes_since_spill > SPILL_INTERVAL {
            self.spill()?;
        }
        Ok(())
    }

    /// Accounts for a batch at the end of the file.
    pub(crate) fn index(&mut self, header: &Header, config: &Config) -> Result<(), Error> {
        let segment = &self.segment;
        let place = &segment.place;
        let last_offset = header.last_offset();
        segment.note_batch(header);
        if self.size == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let mut newest = segment.newest()?;
        if header.max_timestamp > newest.0 {
            newest = (header.max_timestamp, last_offset);
            segment.set_newest(newest);
        }
        self.last_entry = None;
        if let Ok(relative_offset) = i32::try_from(last_offset - segment.base_offset)
            && let Ok(position) = i32::try_from(self.size)
        {
            let entry = OffsetEntry { relative_offset, position };
            if self.bytes_since_index > u64::from(config.index_interval_bytes) {
                segment.offsets.push(place, entry)?;
                self.index_newest(newest)?;
                self.bytes_since_index = 0;
            } else if config.compact && 0 < position {
                self.last_entry = Some(entry);
            }
        }
        self.bytes_since_index += header.size as u64;
        self.bytes_since_spill += header.size as u64;
        self.size += header.size as u64;
        Ok(())
    }

    /// Passes over what is damaged, up to `position`. The batch there is indexed, so that who looks for it or for one after
    /// it does not come by the damage.
    pub(crate) fn pass(&mut self, position: u64) {
        self.size = position;
        self.bytes_since_index = u64::from(u32::MAX) + 1;
    }

    /// Adds the largest timestamp to the time index, if it is larger than the last there.
    fn index_newest(&self, (timestamp, offset): (i64, i64)) -> Result<(), Error> {
        let segment = &self.segment;
        let last = segment.times.last(&segment.place)?;
        if last.is_none_or(|last| last.timestamp < timestamp)
            && timestamp >= 0
            && let Ok(relative_offset) = i32::try_from(offset - segment.base_offset)
        {
            let entry = TimeEntry { timestamp, relative_offset };
            segment.times.push(&segment.place, entry)?;
        }
        Ok(())
    }

    /// Writes out what the indexes hold in memory, so that a crash of the process finds it there.
    pub(crate) fn spill(&mut self) -> Result<(), Error> {
        self.bytes_since_spill = 0;
        self.segment.offsets.spill(&self.segment.place)?;
        self.segment.times.spill(&self.segment.place)
    }

    /// Completes the files: from now on nothing is added to the segment.
    pub(crate) fn seal(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.preallocated) {
            let log = &self.segment.log;
            let place = &self.segment.place;
            let done = log.get(place)?.set_size(self.size);
            log.done(place, "truncate", done)?;
        }
        if let Some(entry) = self.last_entry.take()
            && self.segment.offsets.last(&self.segment.place)? != Some(entry)
        {
            self.segment.offsets.push(&self.segment.place, entry)?;
        }
        // The last entry of a time index is the segment's largest timestamp.
        self.index_newest(self.segment.newest()?)?;
        self.spill()?;
        // Empty or not, a segment that is done has both: Kafka takes a missing one for damage.
        self.segment.offsets.handle.create(&self.segment.place)?;
        self.segment.times.handle.create(&self.segment.place)?;
        Ok(())
    }
}

/// A fixed part of `segment.jitter.ms` for each segment, so that partitions created together do
/// not all roll together.
fn jitter(segment: &Segment, config: &Config) -> i64 {
    let most = config.segment_jitter_ms.min(config.segment_ms);
    if most <= 0 {
        return 0;
    }
    (segment.spread >> 1).cast_signed() % most
}

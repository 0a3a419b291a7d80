//! The writer's side of the newest segment of a log.

use std::{io::IoSlice, sync::Arc};

use protocol::batch::BatchHeader;

use super::Segment;
use crate::{
    config::LogSettings,
    directory::space::is_out_of_space,
    disk::write_all,
    error::Error,
    files::{FileKind, LogFolder, file_name},
    index::{IndexEntry, OffsetEntry, TimeEntry},
};

/// Index entries are written to their files at least once in this many bytes of the log. That bounds the check after a kill, which begins
/// at the last written entry. The aim is to open a thousand logs within half a second.
const INDEX_WRITE_INTERVAL_BYTES: u64 = 512 << 10;

/// The newest segment of a log, with the state that only its single writer needs.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) size: u64,
    bytes_since_index_entry: u64,
    /// The bytes that were appended since the buffered index entries were last written to their files.
    bytes_since_index_write: u64,
    /// The offset index entry for the last batch of a compacted log, unless the index has it already. Sealing adds it, so that a truncated
    /// file can be detected.
    last_entry: Option<OffsetEntry>,
    /// The largest timestamp of the first batch, from which the segment's age counts. It is read when it is first needed.
    first_timestamp: Option<i64>,
    created_ms: i64,
    /// The segment already had records at `created_ms`.
    is_resumed: bool,
    jitter_ms: i64,
    /// The file is longer than its content, because of the setting `preallocate`.
    preallocated: bool,
}

impl ActiveSegment {
    /// Creates the files of a new segment.
    pub(crate) fn create(
        folder: &Arc<LogFolder>,
        base_offset: i64,
        settings: &LogSettings,
        now: i64,
    ) -> Result<ActiveSegment, Error> {
        let segment = Segment::new(folder, base_offset);
        let file = segment.log.create(folder)?;
        // A leftover file of the same name is emptied. A new file is not, because ext4 treats a truncated file as one that is being
        // replaced, and writes it to the disk when it is closed.
        let done = file.size().and_then(|size| match size {
            0 => Ok(()),
            _ => file.set_size(0),
        });
        segment.log.check_io(folder, "create", done)?;
        // The index files are created with their first entries, because most partitions are idle.
        for kind in FileKind::ALL.into_iter().filter(|kind| *kind != FileKind::Log) {
            folder.remove(&file_name(base_offset, kind.suffix()))?;
        }
        if settings.preallocate {
            // The file has its full length, but blocks only where it was written, as in Apache Kafka. If the file system cannot do that,
            // the file grows as it is written.
            if let Err(err) = file.set_size(u64::from(settings.segment_bytes)) {
                folder.volume.warn_cannot_preallocate(&err);
            }
        }
        let mut active = ActiveSegment::resume(Arc::new(segment), settings, now);
        active.preallocated = settings.preallocate;
        Ok(active)
    }

    /// Creates the files, with the suffix `.cleaned`, into which a compaction or a repair rewrites a segment.
    pub(crate) fn create_cleaned(
        folder: &Arc<LogFolder>,
        base_offset: i64,
        settings: &LogSettings,
        now: i64,
    ) -> Result<ActiveSegment, Error> {
        let segment = Segment::cleaned(folder, base_offset);
        // An earlier attempt may have left files.
        segment.remove()?;
        segment.log.create(folder)?;
        Ok(ActiveSegment::resume(Arc::new(segment), settings, now))
    }

    /// Continues writing at the end of a segment.
    pub(crate) fn resume(segment: Arc<Segment>, settings: &LogSettings, now: i64) -> ActiveSegment {
        ActiveSegment {
            size: segment.size(),
            bytes_since_index_entry: 0,
            bytes_since_index_write: 0,
            last_entry: None,
            first_timestamp: None,
            created_ms: now,
            is_resumed: 0 < segment.size(),
            jitter_ms: jitter(&segment, settings),
            preallocated: false,
            segment,
        }
    }

    /// Whether the log must roll before it appends batches of `size` bytes that end at `last_offset`.
    pub(crate) fn should_roll(
        &mut self,
        size: usize,
        last_offset: i64,
        max_timestamp: i64,
        settings: &LogSettings,
        now: i64,
    ) -> Result<bool, Error> {
        let segment = &self.segment;
        let relative = last_offset - segment.base_offset;
        if self.size + size as u64 > u64::from(settings.segment_bytes)
            || i32::try_from(relative).is_err()
        {
            return Ok(true);
        }
        let index_bytes = settings.segment_index_bytes as usize;
        if segment.offset_index.count(&segment.folder)? >= index_bytes / OffsetEntry::SIZE
            // One entry is reserved for the one that sealing adds.
            || segment.time_index.count(&segment.folder)? >= (index_bytes / TimeEntry::SIZE).saturating_sub(1)
        {
            return Ok(true);
        }
        Ok(self.size > 0
            && self.age_ms(max_timestamp, now)? > settings.roll_ms().saturating_sub(self.jitter_ms))
    }

    /// Whether the first record is older than `lag_ms`. A segment that was empty at `created_ms` must itself be that old too, or records
    /// with old timestamps would make every new segment overdue.
    pub(crate) fn is_overdue(&mut self, lag_ms: i64, now: i64) -> Result<bool, Error> {
        let may_be_old = self.is_resumed || lag_ms < now.saturating_sub(self.created_ms);
        Ok(0 < self.size && may_be_old && lag_ms < self.age_ms(now, now)?)
    }

    /// Returns the time from the first batch's largest timestamp to `timestamp`. If that batch has none, returns the time since
    /// `created_ms`.
    pub(crate) fn age_ms(&mut self, timestamp: i64, now: i64) -> Result<i64, Error> {
        if self.first_timestamp.is_none() && self.size > 0 {
            // Damaged batches are skipped, because damage must not block appends.
            let first = self.segment.walk(0, self.size, 0, |walk| walk.next_skipping_damage())?;
            self.first_timestamp = first.map(|(_, header)| header.max_timestamp);
        }
        Ok(match self.first_timestamp {
            Some(first) if first >= 0 => timestamp.saturating_sub(first),
            _ => now.saturating_sub(self.created_ms),
        })
    }

    /// Writes batches at the end of the file in one call, and indexes them. `headers` are those of the batches in `parts`, with their
    /// assigned offsets.
    ///
    /// Readers do not see the batches until [`Segment::set_size`] publishes them.
    pub(crate) fn append(
        &mut self,
        parts: &mut [IoSlice<'_>],
        headers: impl Iterator<Item = BatchHeader>,
        settings: &LogSettings,
    ) -> Result<(), Error> {
        let folder = &self.segment.folder;
        let file = self.segment.log.open(folder)?;
        let done = write_all(&**file, parts, self.size);
        if let Err(err) = &done {
            // The write may be partial, for example on a full disk. It is undone, so that the file ends with a complete batch for the next
            // reader. If that fails too, recovery truncates the file.
            let is_cut = file.set_size(self.size).is_ok();
            // A write that fails for lack of space does not endanger earlier writes, so the directory stays online.
            if is_cut && is_out_of_space(err) && folder.volume.file_system.is_some() {
                return Err(Error::NoRoom { dir: folder.volume.root.to_path_buf() });
            }
        }
        self.segment.log.check_io(folder, "write", done)?;
        drop(file);
        for header in headers {
            self.index(&header, settings)?;
        }
        if self.bytes_since_index_write > INDEX_WRITE_INTERVAL_BYTES {
            self.write_index_entries()?;
        }
        Ok(())
    }

    /// Updates the size, the timestamps and the indexes for a batch at the end of the file.
    pub(crate) fn index(
        &mut self,
        header: &BatchHeader,
        settings: &LogSettings,
    ) -> Result<(), Error> {
        let segment = &self.segment;
        let folder = &segment.folder;
        let last_offset = header.last_offset();
        segment.note_batch(header);
        if self.size == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let mut max_so_far = segment.max_timestamp_and_offset()?;
        if header.max_timestamp > max_so_far.0 {
            max_so_far = (header.max_timestamp, last_offset);
            segment.set_max_timestamp_and_offset(max_so_far);
        }
        self.last_entry = None;
        if let Ok(relative_offset) = i32::try_from(last_offset - segment.base_offset)
            && let Ok(position) = i32::try_from(self.size)
        {
            let entry = OffsetEntry { relative_offset, position };
            if self.bytes_since_index_entry > u64::from(settings.index_interval_bytes) {
                segment.offset_index.push(folder, entry)?;
                self.index_max_timestamp(max_so_far)?;
                self.bytes_since_index_entry = 0;
            } else if settings.compact && 0 < position {
                self.last_entry = Some(entry);
            }
        }
        self.bytes_since_index_entry += header.size as u64;
        self.bytes_since_index_write += header.size as u64;
        self.size += header.size as u64;
        Ok(())
    }

    /// Skips damaged bytes up to `position`. The batch there gets an index entry, so that lookups from there on avoid the damage.
    pub(crate) fn skip_damage(&mut self, position: u64) {
        self.size = position;
        self.bytes_since_index_entry = u64::from(u32::MAX) + 1;
    }

    /// Gives an empty segment the index of one that has lost its records. That tells it from a segment that compaction has emptied.
    pub(crate) fn index_lost_records(&self, now: i64) -> Result<(), Error> {
        self.index_max_timestamp((now.max(1), self.segment.base_offset))
    }

    /// Adds the largest timestamp to the time index, if it is larger than that of the last entry.
    fn index_max_timestamp(&self, (timestamp, offset): (i64, i64)) -> Result<(), Error> {
        let segment = &self.segment;
        let last = segment.time_index.last(&segment.folder)?;
        if last.is_none_or(|last| last.timestamp < timestamp)
            && timestamp >= 0
            && let Ok(relative_offset) = i32::try_from(offset - segment.base_offset)
        {
            let entry = TimeEntry { timestamp, relative_offset };
            segment.time_index.push(&segment.folder, entry)?;
        }
        Ok(())
    }

    /// Writes the buffered index entries, so that they survive a crash of the process.
    pub(crate) fn write_index_entries(&mut self) -> Result<(), Error> {
        self.bytes_since_index_write = 0;
        self.segment.offset_index.write_buffered(&self.segment.folder)?;
        self.segment.time_index.write_buffered(&self.segment.folder)
    }

    /// Completes the files. Nothing is appended to the segment afterwards.
    pub(crate) fn seal(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.preallocated) {
            let log = &self.segment.log;
            let folder = &self.segment.folder;
            let done = log.open(folder)?.set_size(self.size);
            log.check_io(folder, "truncate", done)?;
        }
        if let Some(entry) = self.last_entry.take()
            && self.segment.offset_index.last(&self.segment.folder)? != Some(entry)
        {
            self.segment.offset_index.push(&self.segment.folder, entry)?;
        }
        // The last entry of a time index is the segment's largest timestamp.
        self.index_max_timestamp(self.segment.max_timestamp_and_offset()?)?;
        self.write_index_entries()?;
        // A sealed segment has both index files, even empty ones, because Kafka treats a missing one as damage.
        self.segment.offset_index.handle.create(&self.segment.folder)?;
        self.segment.time_index.handle.create(&self.segment.folder)?;
        Ok(())
    }
}

/// Returns the segment's fixed share of `segment.jitter.ms`, so that partitions that were created together do not all roll together.
fn jitter(segment: &Segment, settings: &LogSettings) -> i64 {
    let max_jitter_ms = settings.segment_jitter_ms.min(settings.segment_ms);
    if max_jitter_ms <= 0 {
        return 0;
    }
    (segment.path_hash >> 1).cast_signed() % max_jitter_ms
}

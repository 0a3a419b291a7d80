//! Checked batches of a remote segment.
//!
//! A batch's CRC covers neither its base offset nor its leader epoch, and a batch that is only passed over has its CRC unchecked.
//! Damage there would renumber or hide records, so these rules hold too:
//!
//! - Offsets ascend, within the segment's range.
//! - A gap between two batches is believed only if the first has a valid CRC, and the second ends before its successor begins.
//!   In a segment without gaps, this finds every altered base offset.
//! - A leader epoch is the one in the segment's metadata, or that of a neighbour: a log may be older than its file of epochs.

use std::{fmt, ops::Range, sync::Arc};

use bytes::Bytes;
use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};
use storage::log::TimestampOffset;

use super::{
    BucketInner, Error, Result,
    blocks::{BLOCK_SIZE, LogObject},
    cursors::{BatchStart, ReadCursor},
    indexes, to_usize,
};
use crate::segment::RemoteSegment;

const HEADER: u64 = HEADER_SIZE as u64;

/// Where the bytes under a batch's CRC begin.
const CRC_START: u64 = 21;

/// A batch above this size is verified before memory is allocated for it, because its length may be damaged.
const TRUSTED_SIZE: usize = 4 << 20;

/// The initial streak of a reader at a segment's start, which has probably read the previous segment.
const FIRST_STREAK: u64 = 1 << 20;

/// A copy of a range of the log. It grows at its end.
struct LogWindow<'a> {
    log: &'a Arc<LogObject>,
    segment: &'a RemoteSegment,
    start: u64,
    bytes: Vec<u8>,
    /// The size to which the window is filled, even if fewer bytes are requested.
    goal: u64,
    /// The position up to which blocks are read ahead.
    horizon: u64,
    /// The number of the last block that was copied from.
    block: Option<u64>,
}

pub(super) async fn read(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    offsets: Range<i64>,
    max_bytes: usize,
) -> Result<Bytes> {
    let offset = offsets.start.max(segment.start_offset);
    if offset > segment.end_offset || offset >= offsets.end {
        return Ok(Bytes::new());
    }
    let mut cursor = cursor(shared, segment, offset).await?;
    let cursors = &shared.cursors;
    cursors.replace(segment.id, offset, Some(cursor.clone()));
    let log = Arc::new(LogObject {
        shared: Arc::clone(shared),
        segment_id: segment.id,
        name: shared.layout.names(segment)?.log,
        size: segment.size_bytes,
        manifest: indexes::manifest(shared, segment).await?,
    });
    let place = cursor.place(offset);
    let max_bytes = segment.size_bytes.min(max_bytes as u64);
    let ahead = shared.settings.read_ahead_bytes();
    let mut window = LogWindow::new(&log, segment, place.position);
    window.goal = max_bytes + HEADER;
    window.horizon = place.position + window.goal + ahead.min(4 * cursor.streak_bytes);
    log.read_ahead(place.position, window.horizon);

    let (from, first) = window.seek(place, offset).await?;
    let mut to = from;
    if let Some(first) = first {
        // The batch is checked even if it is not returned, because damage may have moved its offsets beyond the end.
        window.check(&from, &first).await?;
        if first.last_offset() < offsets.end {
            to = from.after(&first);
            let limit = from.position + max_bytes;
            if let Err(Error::Damaged(_)) = window.extend(&mut to, offsets.end, limit).await {
                shared.forget(segment.id);
                return Ok(window.finish(to.position));
            }
        }
    }
    cursor.offsets = offset..=offset.max(to.next_offset);
    cursor.streak_bytes = ahead.min(cursor.streak_bytes + (to.position - from.position));
    cursor.from = from;
    cursor.to = to;
    let goes_on = to.position < segment.size_bytes;
    cursors.replace(segment.id, offset, goes_on.then_some(cursor));
    Ok(window.finish(to.position))
}

pub(super) async fn find_timestamp(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    timestamp: i64,
    offsets: Range<i64>,
) -> Result<Option<TimestampOffset>> {
    if segment.max_timestamp_ms < timestamp {
        return Ok(None);
    }
    let names = shared.layout.names(segment)?;
    let older = indexes::offset_older_than(shared, segment, timestamp).await?;
    let mut offset = offsets.start.max(older.unwrap_or(0));
    while offset < offsets.end {
        let mut bytes = read(shared, segment, offset..i64::MAX, 64 << 10).await?;
        if bytes.is_empty() {
            break;
        }
        while let Ok(header) = BatchHeader::parse(&bytes) {
            let batch = bytes.split_to(header.size);
            offset = header.next_offset();
            if header.max_timestamp < timestamp {
                continue;
            }
            if older.is_some_and(|older| header.last_offset() <= older) {
                let why = "the time index disagrees with the records";
                return Err(Error::damaged(&names.indexes, why));
            }
            let offsets = offsets.clone();
            let is_wanted = move |offset, time| offsets.contains(&offset) && time >= timestamp;
            // The search runs on a blocking thread, because decompression may take long.
            let find = move || Batch::parse_checked(batch)?.find_record(is_wanted);
            let found = tokio::task::spawn_blocking(find).await;
            let found = found.map_err(|err| Error::Unavailable(err.to_string()))?;
            let found = found.map_err(|err| Error::damaged(&names.log, err))?;
            if let Some((offset, timestamp)) = found {
                return Ok(Some(TimestampOffset {
                    offset,
                    timestamp,
                    leader_epoch: (header.leader_epoch >= 0).then_some(header.leader_epoch),
                }));
            }
        }
    }
    Ok(None)
}

/// Returns the cursor of the read that this one continues, or a new one.
async fn cursor(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    offset: i64,
) -> Result<ReadCursor> {
    if let Some(cursor) = shared.cursors.find(segment.id, offset) {
        return Ok(cursor);
    }
    let (entry, streak_bytes) = if offset == segment.start_offset {
        (None, FIRST_STREAK)
    } else {
        (indexes::entry_below(shared, segment, offset).await?, 0)
    };
    let place = BatchStart {
        position: entry.map_or(0, |(_, position)| position),
        next_offset: segment.start_offset,
        previous_epoch: None,
        indexed_offset: entry.map(|(offset, _)| offset),
    };
    Ok(ReadCursor {
        segment_id: segment.id,
        offsets: offset..=offset,
        from: place,
        to: place,
        streak_bytes,
    })
}

impl<'a> LogWindow<'a> {
    fn new(log: &'a Arc<LogObject>, segment: &'a RemoteSegment, start: u64) -> LogWindow<'a> {
        LogWindow { log, segment, start, bytes: Vec::new(), goal: 0, horizon: 0, block: None }
    }

    /// Moves the window's start to the first batch that ends at or after `offset`, or to the log's end.
    async fn seek(
        &mut self,
        mut place: BatchStart,
        offset: i64,
    ) -> Result<(BatchStart, Option<BatchHeader>)> {
        let mut passed = None;
        let found = loop {
            if self.end() < place.position + HEADER {
                self.advance(place.position);
            }
            match self.header(&place).await? {
                Some(header) if header.last_offset() < offset => {
                    passed = Some((place, header));
                    place = place.after(&header);
                }
                found => break found,
            }
        };
        if let Some((passed, header)) = passed
            && found.is_none_or(|found| found.base_offset > place.next_offset)
        {
            self.verify_streaming(&passed, &header).await?;
        }
        self.advance(place.position);
        Ok((place, found))
    }

    /// Moves `to` over the valid batches that end below the offset `end` and within the position `limit`.
    async fn extend(&mut self, to: &mut BatchStart, end: i64, limit: u64) -> Result<()> {
        while to.next_offset < end
            && to.position + HEADER <= limit
            && let Some(header) = self.header(to).await?
            && header.last_offset() < end
            && to.position + header.size as u64 <= limit
        {
            self.check(to, &header).await?;
            *to = to.after(&header);
        }
        Ok(())
    }

    /// Returns the header at `place`, or `None` at the log's end. Fails if the batch's size or offsets do not fit there.
    async fn header(&mut self, place: &BatchStart) -> Result<Option<BatchHeader>> {
        let position = place.position;
        let size = self.log.size;
        if position == size {
            return Ok(None);
        }
        let bytes = self.get(position..size.min(position + HEADER)).await?;
        let header = BatchHeader::parse(bytes).map_err(|err| self.damaged(place, err))?;
        if header.size as u64 > size - position {
            return Err(self.damaged(place, "it is longer than the rest of the segment"));
        }
        let first = header.base_offset;
        let last = header.last_offset();
        let last_max = place.indexed_offset.unwrap_or(self.segment.end_offset);
        if first < place.next_offset || last > last_max {
            let lowest = place.next_offset;
            let why = format!("its offsets {first} to {last} are outside {lowest} to {last_max}");
            return Err(self.damaged(place, why));
        }
        Ok(Some(header))
    }

    /// Copies the batch into the window, and checks what [`Self::header`] has not.
    async fn check(&mut self, place: &BatchStart, header: &BatchHeader) -> Result<()> {
        let behind = place.after(header);
        if header.size > TRUSTED_SIZE {
            self.verify_streaming(place, header).await?;
        }
        let covered = place.position + CRC_START..behind.position;
        if crc32c::crc32c(self.get(covered).await?) != header.crc {
            return Err(self.damaged(place, "its CRC is wrong"));
        }
        if header.base_offset > place.next_offset {
            self.header(&behind).await?;
        }
        let epoch = header.leader_epoch;
        let epochs = &self.segment.epochs;
        let begun = epochs.partition_point(|(_, start)| *start <= header.base_offset);
        if let Some(&(expected, _)) = epochs[..begun].last()
            && ![expected, -1].contains(&epoch)
            && place.previous_epoch != Some(epoch)
            && self.header(&behind).await?.map(|next| next.leader_epoch) != Some(epoch)
        {
            let why = format!("its leader epoch is {epoch} instead of {expected}");
            return Err(self.damaged(place, why));
        }
        Ok(())
    }

    /// Checks a batch's CRC with one block in memory at a time.
    async fn verify_streaming(&self, place: &BatchStart, header: &BatchHeader) -> Result<()> {
        let behind = place.after(header);
        // The next header is checked first. A damaged length hardly ever leads to a valid one, so this saves the download.
        let mut window = LogWindow::new(self.log, self.segment, behind.position);
        window.header(&behind).await?;
        let mut window = LogWindow::new(self.log, self.segment, place.position + CRC_START);
        window.horizon = behind.position;
        let mut crc = 0;
        while window.start < behind.position {
            let end = behind.position.min(window.start + BLOCK_SIZE);
            crc = crc32c::crc32c_append(crc, window.get(window.start..end).await?);
            window.advance(end);
        }
        if crc == header.crc { Ok(()) } else { Err(self.damaged(place, "its CRC is wrong")) }
    }

    /// Returns the bytes of `range`, which must lie between the window's start and the log's end.
    async fn get(&mut self, range: Range<u64>) -> Result<&[u8]> {
        while self.end() < range.end {
            let number = self.end() / BLOCK_SIZE;
            if let Some(consumed) = self.block.replace(number).filter(|it| *it != number) {
                self.log.release(consumed);
            }
            let block = self.log.block(number, self.horizon.max(range.end)).await?;
            let goal = self.start + self.goal.min(TRUSTED_SIZE as u64);
            let wanted = to_usize(goal.min(self.log.size).max(range.end) - self.end());
            let rest = &block[to_usize(self.end() % BLOCK_SIZE)..];
            self.bytes.reserve(wanted);
            self.bytes.extend_from_slice(&rest[..wanted.min(rest.len())]);
        }
        Ok(&self.bytes[to_usize(range.start - self.start)..to_usize(range.end - self.start)])
    }

    fn advance(&mut self, start: u64) {
        let passed = to_usize(start - self.start);
        self.bytes.drain(..passed.min(self.bytes.len()));
        self.start = start;
    }

    /// Returns the window's bytes up to the position `end`.
    fn finish(mut self, end: u64) -> Bytes {
        let is_consumed = |number: &u64| end >= self.log.size.min((number + 1) * BLOCK_SIZE);
        if let Some(number) = self.block.filter(is_consumed) {
            self.log.release(number);
        }
        self.bytes.truncate(to_usize(end - self.start));
        if self.bytes.len() < self.bytes.capacity() / 2 {
            self.bytes.shrink_to_fit();
        }
        self.bytes.into()
    }

    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    fn damaged(&self, place: &BatchStart, why: impl fmt::Display) -> Error {
        let source = match place.indexed_offset {
            Some(_) => ", to which the segment's .indexes object leads,",
            None => "",
        };
        let why = format!("the batch at byte {}{source} is invalid: {why}", place.position);
        Error::damaged(&self.log.name, why)
    }
}

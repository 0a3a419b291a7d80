//! Reads: from an offset to the file range that holds its batches.

mod empty_batches;

use std::{
    ops::Range,
    os::fd::BorrowedFd,
    sync::{Arc, atomic::Ordering},
};

use bytes::{Bytes, BytesMut};
use protocol::batch::HEADER_SIZE;

use super::{Log, View, producer_state::aborted_in};
use crate::{
    aborted::Aborted,
    error::Error,
    read::{Expected, Walk},
    segment::{Located, Segment},
    tail_cache::Cached,
};

/// After a read at the end of a log, this many of its writes go into the tail cache. A log without readers pays for no copy.
const WRITES_TO_CACHE: u8 = 64;

impl Log {
    /// The file range with the batches from the one that contains `offset` up to `end`. For consumers `end` is the high watermark or the
    /// last stable offset, and for followers the log end offset.
    ///
    /// The range has at most `max_bytes`, so its last batch may be cut off, which clients expect. If the first batch is larger, it is
    /// returned whole with `min_one`, and the range is empty without. Fails with [`Error::NotLocal`] if the offset is only in remote
    /// storage.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        end: i64,
    ) -> Result<Slice, Error> {
        self.place.volume.check()?;
        self.retry_if_gone(|| self.read_once(offset, max_bytes, min_one, end))
    }

    /// Fails as a read at `offset` would, if the offset is out of range or the directory is offline. It touches no segment.
    pub fn check_readable(&self, offset: i64) -> Result<(), Error> {
        self.place.volume.check()?;
        let view = self.view();
        if (view.start_offset..=view.end_offset).contains(&offset) {
            Ok(())
        } else {
            Err(view.out_of_range(offset))
        }
    }

    /// As [`Self::read`] up to the last stable offset `end`, with the aborted transactions whose records the consumer must skip. The list
    /// may include transactions just after the range, because the offset index is sparse.
    pub fn read_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        end: i64,
        now: i64,
    ) -> Result<(Slice, Vec<Aborted>), Error> {
        self.place.volume.check()?;
        // Loading also restores the entries of the transaction index that a crash has lost.
        self.load_producers(now)?;
        self.retry_if_gone(|| {
            let slice = self.read_once(offset, max_bytes, min_one, end)?;
            if slice.is_empty() {
                return Ok((slice, Vec::new()));
            }
            let segments = self.segments_from(&slice.segment)?;
            if !segments.iter().any(|it| it.has_aborted()) {
                return Ok((slice, Vec::new()));
            }
            // The list ends with the slice, because a million aborted transactions may lie before the last stable offset.
            let next_base = segments.get(1).map(|next| next.base_offset);
            let to = slice.bound()?.or(next_base).map_or(end, |to| to.min(end));
            let aborted = aborted_in(&segments, offset, to)?;
            Ok((slice, aborted))
        })
    }

    /// The base offset of the next batch after `offset`, or the log end offset. A reader that has hit corruption at `offset` can continue
    /// there.
    pub fn next_batch(&self, offset: i64) -> Result<i64, Error> {
        self.retry_if_gone(|| {
            let plan = self.plan(offset, offset, i64::MAX)?;
            let next = plan.segment.next_batch(offset, plan.size, &plan.expected)?;
            Ok(next.or(plan.next_base).unwrap_or_else(|| self.end_offset()))
        })
    }

    fn read_once(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        end: i64,
    ) -> Result<Slice, Error> {
        let mut from = offset;
        loop {
            let plan = self.plan(from, offset, end)?;
            let Some(next) = plan.next_base else {
                return plan.slice(from, end, max_bytes, min_one);
            };
            let slice = plan.slice(from, end, max_bytes, min_one)?;
            if slice.found {
                return Ok(slice);
            }
            // There is no batch between here and the next segment.
            self.check_end(&slice.segment, next)?;
            from = next;
        }
    }

    /// The segment and all later ones. Fails if compaction has replaced the segment, because the replacement may have dropped aborted
    /// transactions that the slice still contains.
    fn segments_from(&self, segment: &Arc<Segment>) -> Result<Vec<Arc<Segment>>, Error> {
        let view = self.view();
        let segments = view.segments.range(segment.base_offset..);
        let segments: Vec<_> = segments.map(|(_, segment)| Arc::clone(segment)).collect();
        match segments.first() {
            Some(first) if Arc::ptr_eq(first, segment) => Ok(segments),
            _ => Err(Error::Gone { path: segment.log.path(&segment.place) }),
        }
    }

    /// Repeats `attempt` if a segment was removed between its lookup and its read, by compaction or by retention.
    pub(super) fn retry_if_gone<T>(
        &self,
        attempt: impl Fn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        // Each retry means that compaction or retention has won the race again.
        const TRIES: usize = 16;
        for _ in 1..TRIES {
            match attempt() {
                Err(Error::Gone { .. }) if !self.place.is_abandoned() => (),
                done => return done,
            }
        }
        attempt()
    }

    fn plan(&self, from: i64, requested: i64, end: i64) -> Result<Plan, Error> {
        let view = self.view();
        let start_offset = view.start_offset;
        let end_offset = view.end_offset;
        if requested < start_offset || requested > end_offset {
            return Err(view.out_of_range(requested));
        }
        let Some((_, segment)) = view.segments.range(..=from).next_back() else {
            let offset = requested;
            let local_start = view.first_base_offset();
            return Err(Error::NotLocal { offset, local_start });
        };
        let next_base = view.segments.range(from + 1..).next().map(|(base_offset, _)| *base_offset);
        let size = segment.size();
        let end = end.min(end_offset);
        // The tail has positions in the active segment only.
        let tail = next_base.is_none().then_some(&view.tail);
        let first = tail.and_then(|tail| tail.locate(from, size));
        if first.is_some() {
            self.writes_to_cache.store(WRITES_TO_CACHE, Ordering::Relaxed);
        }
        Ok(Plan {
            segment: Arc::clone(segment),
            size,
            next_base,
            expected: Expected {
                end_offset: next_base.unwrap_or(end_offset),
                epochs: view.epochs.clone(),
            },
            empty: from >= end,
            first,
            cached: tail.and_then(|tail| tail.cached),
            end: if next_base.is_some_and(|next| next <= end) || end == end_offset {
                Some(size)
            } else {
                let batch = tail.and_then(|tail| tail.locate(end, size));
                batch.map(|batch| batch.position)
            },
        })
    }
}

impl View {
    fn out_of_range(&self, offset: i64) -> Error {
        Error::OffsetOutOfRange { offset, start: self.start_offset, end: self.end_offset }
    }
}

/// The parts of the view that a read needs, copied so that it can release the view's lock.
struct Plan {
    segment: Arc<Segment>,
    size: u64,
    next_base: Option<i64>,
    expected: Expected,
    /// There is nothing to read below the requested end offset.
    empty: bool,
    first: Option<Located>,
    cached: Option<Cached>,
    /// The position of the first batch not to be read, if it is known without reading the file.
    end: Option<u64>,
}

impl Plan {
    fn slice(
        self,
        from: i64,
        end_offset: i64,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<Slice, Error> {
        let mut slice = Slice {
            segment: self.segment,
            cached: self.cached,
            position: 0,
            size: 0,
            floor: 0,
            expected: self.expected,
            found: true,
            has_more: false,
            is_sound: false,
            begins_empty: false,
            gaps: Vec::new(),
        };
        if self.empty {
            return Ok(slice);
        }
        let first = match self.first {
            Some(first) => Some(first),
            None => slice.segment.locate(from, self.size)?,
        };
        let Some(first) = first else {
            slice.found = false;
            return Ok(slice);
        };
        let end = match self.end {
            Some(end) => end,
            None => match slice.segment.locate(end_offset, self.size) {
                Ok(batch) => batch.map_or(self.size, |batch| batch.position),
                // The batches before the corruption are readable.
                Err(Error::Corrupt { position, .. }) => position,
                Err(err) => return Err(err),
            },
        };
        slice.position = first.position;
        slice.floor = first.floor;
        slice.begins_empty = first.size == HEADER_SIZE;
        let readable = usize::try_from(end.saturating_sub(first.position)).unwrap_or(usize::MAX);
        let has_next_segment = self.next_base.is_some_and(|next| next < end_offset);
        slice.size = if readable == 0 {
            0
        } else if readable <= max_bytes {
            readable
        } else if first.size <= max_bytes {
            // A client discards a partial batch and fetches it again. With batches of nearly a megabyte and fetches of one megabyte, that
            // wastes an eighth of all bytes. The slice therefore ends at a batch boundary if the index knows one.
            let start = slice.segment.known_start(first.position + max_bytes as u64)?;
            let whole = start.and_then(|start| start.checked_sub(first.position));
            let whole = whole.and_then(|size| usize::try_from(size).ok());
            whole.filter(|size| first.size <= *size).unwrap_or(max_bytes)
        } else if min_one {
            first.size
        } else {
            0
        };
        slice.has_more = has_next_segment || slice.size < readable;
        Ok(slice)
    }
}

/// A range of consecutive batches in a segment's file. It holds no file descriptor.
#[derive(Debug, Clone)]
pub struct Slice {
    segment: Arc<Segment>,
    /// The segment's last write when the slice was found.
    cached: Option<Cached>,
    position: u64,
    size: usize,
    /// The least base offset that the first batch can have.
    floor: i64,
    expected: Expected,
    found: bool,
    has_more: bool,
    is_sound: bool,
    /// The first batch has no records.
    begins_empty: bool,
    /// The positions of the [empty batches](empty_batches) that are not sent, ascending.
    gaps: Vec<Range<u64>>,
}

impl Slice {
    pub fn size(&self) -> usize {
        self.size - self.gaps.iter().map(size_of_range).sum::<usize>()
    }

    /// Whether more records were readable when the slice was made. The slice then ends at the reader's limit, or at the end of its segment.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    pub fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// The slice without the batches from the one with `offset` on. The first batch stays.
    #[doc(hidden)]
    pub fn before(self, offset: i64) -> Result<Slice, Error> {
        let size = match self.segment.locate(offset, self.segment.size()) {
            Ok(Some(batch)) if batch.position <= self.position => batch.size,
            Ok(Some(batch)) => size_of_range(&(self.position..batch.position)),
            // The reader may not need the damaged batch.
            Ok(None) | Err(Error::Corrupt { .. }) => self.size,
            Err(err) => return Err(err),
        };
        Ok(Slice { size: size.min(self.size), ..self })
    }

    /// The slice up to its first corrupt batch, for a caller that sends the bytes without reading them.
    ///
    /// Unless the slice [is checked](Self::is_checked), this reads all of it. Otherwise it reads the headers of large batches only: one
    /// costs more than a microsecond, and sending a megabyte costs a hundred.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the first batch is damaged.
    pub fn sound(self) -> Result<Slice, Error> {
        let size = if self.is_sound { self.size } else { self.valid_size(&[])? };
        Ok(Slice { size, is_sound: true, ..self })
    }

    /// Reads the bytes up to the first corrupt batch. Blocks if they are not in the page cache.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the first batch is damaged.
    pub fn read(&self) -> Result<Bytes, Error> {
        if self.size == 0 {
            return Ok(Bytes::new());
        }
        let file = self.segment.log.get(&self.segment.place)?;
        let mut buffer = BytesMut::zeroed(self.size);
        let count = self.segment.read_at(&file, &mut buffer, self.position)?;
        buffer.truncate(count);
        // A short read means that the log has been truncated since. The bytes that remain are returned unchecked.
        if count == self.size {
            buffer.truncate(self.valid_size(&buffer)?);
        }
        Ok(buffer.freeze())
    }

    /// As [`Self::read`] if the bytes are in memory. That takes no system call if they were just written, and one otherwise. `None`
    /// if that call would wait for the disk, or finds the file truncated.
    pub fn read_now(&self) -> Result<Option<Bytes>, Error> {
        let cache = &self.segment.place.volume.tail_cache;
        let cached = |newest| cache.read(newest, self.position, self.size);
        if let Some(bytes) = self.cached.and_then(cached) {
            return Ok(Some(bytes));
        }
        let file = self.segment.log.get(&self.segment.place)?;
        let mut buffer = BytesMut::zeroed(self.size);
        if !self.done(file.read_now_at(&mut buffer, self.position))? {
            self.segment.unchecked.reset(self.segment.size());
            return Ok(None);
        }
        buffer.truncate(self.valid_size(&buffer)?);
        Ok(Some(buffer.freeze()))
    }

    /// The size of the slice up to its first corrupt batch. `held` has the slice's bytes if they have been read, and is empty otherwise.
    fn valid_size(&self, held: &[u8]) -> Result<usize, Error> {
        /// The processor's cache still has a read of this size when its CRC is computed.
        const CHUNK: usize = 128 << 10;
        if held.is_empty() && self.is_checked() && self.has_valid_headers()? {
            return Ok(self.size);
        }
        let segment = &*self.segment;
        let range = self.range();
        let mut walk = self.walk(CHUNK)?.holding(held, range.end);
        let mut end = range.start;
        let mut outcome = Ok(());
        while outcome.is_ok() && end < range.end {
            outcome = match walk.next() {
                // Clients discard a batch that is cut off.
                Ok(Some((at, _)))
                    if !held.is_empty() && range.start < at && range.end < walk.position() =>
                {
                    break;
                }
                Ok(Some((at, header))) => {
                    segment.note_batch(&header);
                    walk.check(at, &header, &self.expected).map(|()| end = walk.position())
                }
                Ok(None) => break,
                Err(err) => Err(err),
            };
        }
        if held.is_empty() {
            segment.unchecked.remove(range.start..end);
        }
        match outcome {
            Err(damage @ Error::Corrupt { .. }) => {
                let size = usize::try_from(end - range.start).ok().filter(|it| 0 < *it);
                size.ok_or(segment.suspect(damage))
            }
            outcome => outcome.map(|()| self.size),
        }
    }

    /// librdkafka takes zeros for a message of an old format, and crashes. Another program may have written some into the page cache.
    fn has_valid_headers(&self) -> Result<bool, Error> {
        /// The least mean distance of the headers that are read.
        const LARGE: u64 = 128 << 10;
        let mut walk = self.walk(0)?;
        let mut count = 0;
        while walk.position() < self.range().end && count * LARGE <= walk.position() - self.position
        {
            count += 1;
            match walk.next() {
                Ok(Some((_, header))) if header.next_offset() <= self.expected.end_offset => (),
                Ok(_) | Err(Error::Corrupt { .. }) => return Ok(false),
                Err(err) => return Err(err),
            }
        }
        Ok(true)
    }

    fn walk(&self, chunk: usize) -> Result<Walk<'_>, Error> {
        Ok(Walk::new(&self.segment, self.position, self.segment.size(), chunk)?.after(self.floor))
    }

    fn range(&self) -> Range<u64> {
        self.position..self.position + self.size as u64
    }

    fn done<T>(&self, read: std::io::Result<T>) -> Result<T, Error> {
        self.segment.log.done(&self.segment.place, "read", read)
    }

    /// Whether the range is in the page cache.
    pub fn resident(&self) -> bool {
        let segment = &self.segment;
        let is_resident = self.size == 0
            || segment
                .log
                .get(&segment.place)
                .is_ok_and(|it| it.resident(self.position, self.size));
        if !is_resident {
            segment.unchecked.reset(segment.size());
        }
        is_resident
    }

    /// Whether this process has written or checked the batches, and has not seen the page cache lose a part of their segment since.
    #[doc(hidden)]
    pub fn is_checked(&self) -> bool {
        !self.segment.unchecked.touches(&self.range())
    }

    /// Brings the range into the page cache, and checks it. It blocks, so it must not run on a thread that serves connections.
    pub fn warm(&self) -> Result<(), Error> {
        if self.is_checked() && self.resident() {
            return Ok(());
        }
        match self.valid_size(&[]) {
            Ok(_) | Err(Error::Corrupt { .. }) => Ok(()),
            Err(err) => Err(err),
        }
    }

    /// Sends the range from its byte `from` on with `sendfile`, as far as the socket takes it now. Fails with `WouldBlock` if the socket
    /// takes nothing.
    pub fn send(&self, socket: BorrowedFd<'_>, from: usize) -> std::io::Result<usize> {
        let file = self.segment.log.get(&self.segment.place).map_err(std::io::Error::other)?;
        let part = self.part_from(from);
        file.send(socket, part.start, size_of_range(&part))
    }

    /// Copies the range from its byte `from` on, for connections that cannot use `sendfile`. Returns the size copied, which is 0 at the end
    /// of the range or of the file.
    pub fn copy(&self, from: usize, room: &mut [u8]) -> std::io::Result<usize> {
        let file = self.segment.log.get(&self.segment.place);
        let file = file.map_err(std::io::Error::other)?;
        let part = self.part_from(from);
        let size = room.len().min(size_of_range(&part));
        file.read_at(&mut room[..size], part.start)
    }

    /// The positions from the slice's byte `from` to the next gap, or to its end.
    fn part_from(&self, from: usize) -> Range<u64> {
        let mut start = self.position + from as u64;
        for gap in &self.gaps {
            if start < gap.start {
                return start..gap.start;
            }
            start += gap.end - gap.start;
        }
        start..self.range().end
    }

    /// An offset at or after the end of the slice, taken from the index. Aborted transactions beyond it do not concern the reader. `None`
    /// stands for the end of the segment.
    fn bound(&self) -> Result<Option<i64>, Error> {
        self.segment.bound_after(self.position, self.size)
    }
}

fn size_of_range(positions: &Range<u64>) -> usize {
    usize::try_from(positions.end.saturating_sub(positions.start)).unwrap_or(usize::MAX)
}

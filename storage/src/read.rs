//! Walking the batches of a file by their headers.

mod checks;

use std::sync::Arc;

use protocol::batch::{HEADER_SIZE, Header};

pub(crate) use self::checks::{Damage, Expected, Part};
use crate::{error::Error, files::Open, mutex::lock, segment::Segment};

/// What is read at a time where a whole batch is only checked, or where the next whole one is looked for.
const CHUNK: usize = 1 << 20;

/// Where in a batch that begins which its CRC covers. The CRC itself is right before.
const CRC_START: usize = 21;

/// Headers one after the other, without the records between them.
///
/// Reads ahead by `chunk` bytes, so that small batches cost less than a call each.
pub(crate) struct Walk<'a> {
    segment: &'a Segment,
    /// `None` if the walk reads past the page cache.
    file: Option<Arc<Open>>,
    chunk: usize,
    /// It does not read ahead beyond this position.
    ahead_end: u64,
    position: u64,
    /// Nothing at or after this belongs to the log.
    end: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
    /// What somebody has read already, from where the walk began.
    held: &'a [u8],
    held_at: u64,
    /// The batch before `position`.
    last: Option<(u64, Header)>,
    /// The least offset that `last` could have.
    floor: i64,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(
        segment: &'a Segment,
        from: u64,
        end: u64,
        chunk: usize,
    ) -> Result<Walk<'a>, Error> {
        Ok(Walk {
            file: Some(segment.log.get(&segment.place)?),
            chunk,
            position: from,
            held_at: from,
            ..Walk::past_cache(segment, end)
        })
    }

    /// From the segment's start, as the disk has it. Bytes that cannot be read count as zeros.
    pub(crate) fn past_cache(segment: &'a Segment, end: u64) -> Walk<'a> {
        Walk {
            segment,
            file: None,
            chunk: CHUNK,
            ahead_end: end,
            position: 0,
            end,
            buffer: Vec::new(),
            buffer_at: 0,
            held: &[],
            held_at: 0,
            last: None,
            floor: segment.base_offset,
        }
    }

    /// For a caller that needs the bytes up to `ahead_end`, and may hold them already.
    pub(crate) fn holding(self, held: &'a [u8], ahead_end: u64) -> Walk<'a> {
        Walk { held, ahead_end, ..self }
    }

    /// The batch before the walk's first one ends at this offset.
    pub(crate) fn after(self, floor: i64) -> Walk<'a> {
        Walk { floor, ..self }
    }

    /// The least offset that the last batch could have.
    pub(crate) fn floor(&self) -> i64 {
        self.floor
    }

    /// The next header and where its batch starts; `None` at the end.
    ///
    /// # Errors
    /// [`Error::Corrupt`] where no batch is, or one that does not follow the last. The walk does not go on by itself:
    /// see [`Self::pass_damage`].
    pub(crate) fn next(&mut self) -> Result<Option<(u64, Header)>, Error> {
        if self.position >= self.end {
            return Ok(None);
        }
        let at = self.position;
        let parsed = Header::parse(self.bytes(at, HEADER_SIZE)?);
        let header = parsed.map_err(|_| self.segment.corrupt(at, "not a batch header"))?;
        let next = at + header.size as u64;
        if next > self.end {
            return Err(self.segment.corrupt(at, "the batch is cut off"));
        }
        if header.base_offset < self.next_offset() {
            return Err(self
                .segment
                .corrupt(at, "the batch's offsets do not follow those before it"));
        }
        self.position = next;
        self.floor = self.next_offset();
        self.last = Some((at, header));
        Ok(Some((at, header)))
    }

    /// As [`Self::next`], but passes over damage.
    pub(crate) fn next_whole(&mut self) -> Result<Option<(u64, Header)>, Error> {
        match self.next() {
            Err(Error::Corrupt { .. }) => {
                self.pass_damage()?;
                self.next()
            }
            next => next,
        }
    }

    /// Takes back the last batch, which is at this position, because it is damaged.
    pub(crate) fn reject(&mut self, at: u64) {
        self.position = at;
        self.last = None;
    }

    /// Where the next batch is, or where damage begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The least offset that the next batch may have.
    pub(crate) fn next_offset(&self) -> i64 {
        self.last.map_or(self.floor, |(_, header)| header.next_offset())
    }

    /// Passes over damage, after [`Self::next`] has failed or has given a batch that turned out to be damaged: goes on at the
    /// next batch that is whole, by its CRC, or at the end if there is none. Returns where the damage begins.
    pub(crate) fn pass_damage(&mut self) -> Result<u64, Error> {
        let (begin, next) = self.find_damage()?;
        self.resume(next)?;
        Ok(begin)
    }

    /// Goes on at the first whole batch from the position `from` on, or at the end if there is none.
    pub(crate) fn resume(&mut self, from: u64) -> Result<(), Error> {
        self.position = self.find_whole(from)?.unwrap_or(self.end);
        Ok(())
    }

    /// Where the damage begins at which the walk has stopped, and from where on the next batch may be.
    ///
    /// It may begin with the batch before: if a length or a base offset is wrong, only what follows looks odd.
    pub(crate) fn find_damage(&mut self) -> Result<(u64, u64), Error> {
        let here = self.position;
        let Some((at, last)) = self.last else {
            return Ok((here, here + 1));
        };
        if !self.is_whole(at, last.size)? {
            self.last = None;
            return Ok((at, at + 1));
        }
        if self.has_raised_offsets(&last)? {
            self.last = None;
            return Ok((at, here));
        }
        Ok((here, here + 1))
    }

    /// Whether the batch that was given last has a wrong base offset, because older offsets follow. Compaction leaves holes,
    /// but never this. The walk may go on by a batch.
    pub(crate) fn is_misplaced(&mut self) -> Result<bool, Error> {
        let last = self.last.map(|(at, _)| at);
        match self.next() {
            Err(Error::Corrupt { .. }) => Ok(Some(self.find_damage()?.0) == last),
            next => next.map(|_| false),
        }
    }

    /// Whether there are only zeros from `position` on.
    pub(crate) fn is_blank(&self, position: u64) -> Result<bool, Error> {
        let mut buffer = vec![0; CHUNK];
        let mut at = position;
        while let Some(next) = self.next_data(at)? {
            let count = self.read(&mut buffer, next)?;
            if buffer[..count].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            if count == 0 {
                break;
            }
            at = next + count as u64;
        }
        Ok(true)
    }

    pub(crate) fn header_at(&mut self, at: u64) -> Result<Option<Header>, Error> {
        match self.bytes(at, HEADER_SIZE) {
            Ok(bytes) => Ok(Header::parse(bytes).ok()),
            Err(Error::Corrupt { .. }) => Ok(None),
            Err(err) => Err(err),
        }
    }

    /// Whether there is a whole batch at or after the position `from`.
    pub(crate) fn is_followed(&mut self, from: u64) -> Result<bool, Error> {
        Ok(self.find_whole(from)?.is_some())
    }

    /// The place of the first whole batch that begins at or after `from`.
    fn find_whole(&mut self, from: u64) -> Result<Option<u64>, Error> {
        let least = self.next_offset();
        // Offsets in a segment are 32 bits wide. What looks like a batch and has others is a record's value.
        let most = least.saturating_add(i64::from(i32::MAX));
        let mut window = vec![0; CHUNK];
        let mut at = from;
        while let Some(next) = self.next_data(at)? {
            // The end of a file may be reserved and not written. It can be a gigabyte.
            at = next;
            if self.end < at + HEADER_SIZE as u64 {
                break;
            }
            let left = usize::try_from(self.end - at).unwrap_or(usize::MAX);
            let size = window.len().min(left);
            let count = self.read(&mut window[..size], at)?;
            if count < HEADER_SIZE {
                break;
            }
            for (start, bytes) in window[..count].windows(HEADER_SIZE).enumerate() {
                // Nearly everything fails here.
                if bytes[16] != 2 {
                    continue;
                }
                let Ok(header) = Header::parse(bytes) else {
                    continue;
                };
                let start = at + start as u64;
                if (least..=most).contains(&header.base_offset)
                    && start + header.size as u64 <= self.end
                    && self.is_whole(start, header.size)?
                {
                    return Ok(Some(start));
                }
            }
            at += (count - HEADER_SIZE + 1) as u64;
        }
        Ok(None)
    }

    /// The whole batch at `at`, which the header says is `size` long. For who needs its records.
    pub(crate) fn batch(&mut self, at: u64, size: usize) -> Result<&[u8], Error> {
        self.bytes(at, size)
    }

    /// Whether the CRC of the batch at `at`, `size` bytes long, is right. Holds no more than a chunk of it.
    pub(crate) fn is_whole(&mut self, at: u64, size: usize) -> Result<bool, Error> {
        let is_huge = 16 * CHUNK < size && self.file.is_some();
        if is_huge && *lock(&self.segment.huge_damaged) == (at, size) {
            return Ok(false);
        }
        let end = at + size as u64;
        let mut position = at;
        let mut stored = 0;
        let mut crc = 0;
        while position < end {
            // The buffered bytes come first, so that none is read twice.
            let buffered = (self.buffer_at + self.buffer.len() as u64).saturating_sub(position);
            let most = match usize::try_from(buffered) {
                Ok(buffered @ HEADER_SIZE..=CHUNK) => buffered,
                _ => self.chunk.max(CHUNK / 8),
            };
            let want = usize::try_from(end - position).map_or(most, |left| left.min(most));
            let mut bytes = match self.bytes(position, want) {
                Ok(bytes) => bytes,
                Err(Error::Corrupt { .. }) => return Ok(false),
                Err(err) => return Err(err),
            };
            if position == at {
                let Some((head, rest)) = bytes.split_at_checked(CRC_START) else {
                    return Ok(false);
                };
                stored = u32::from_be_bytes([head[17], head[18], head[19], head[20]]);
                bytes = rest;
            }
            crc = crc32c::crc32c_append(crc, bytes);
            position += want as u64;
        }
        if is_huge && stored != crc {
            *lock(&self.segment.huge_damaged) = (at, size);
        }
        Ok(stored == crc)
    }

    fn bytes(&mut self, at: u64, size: usize) -> Result<&[u8], Error> {
        let start = usize::try_from(at.wrapping_sub(self.held_at)).unwrap_or(usize::MAX);
        if let Some(bytes) = self.held.get(start..start.saturating_add(size)) {
            return Ok(bytes);
        }
        let have = self.buffer_at..self.buffer_at + self.buffer.len() as u64;
        if at < have.start || at + size as u64 > have.end {
            let up_to = |end: u64| usize::try_from(end.saturating_sub(at)).unwrap_or(usize::MAX);
            let want = self.chunk.min(up_to(self.ahead_end)).max(size).min(up_to(self.end));
            let mut buffer = std::mem::take(&mut self.buffer);
            buffer.resize(want, 0);
            let count = self.read(&mut buffer, at)?;
            buffer.truncate(count);
            self.buffer = buffer;
            self.buffer_at = at;
        }
        let start = usize::try_from(at - self.buffer_at).unwrap_or(usize::MAX);
        match self.buffer.get(start..start.saturating_add(size)) {
            Some(bytes) => Ok(bytes),
            None => Err(self.segment.corrupt(at, "the batch is cut off")),
        }
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> Result<usize, Error> {
        let Segment { log, place, .. } = self.segment;
        match &self.file {
            _ if buffer.is_empty() => Ok(0),
            Some(file) => self.segment.read_at(file, buffer, at),
            None => Ok(log.read_past_cache(place, buffer, at)?.unwrap_or_else(|| {
                buffer.fill(0);
                buffer.len()
            })),
        }
    }

    fn next_data(&self, at: u64) -> Result<Option<u64>, Error> {
        match &self.file {
            Some(file) => self.segment.log.done(&self.segment.place, "read", file.next_data(at)),
            None => Ok((at < self.end).then_some(at)),
        }
    }
}

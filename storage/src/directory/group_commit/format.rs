//! The format of the journal's files (pure). Numbers are big-endian.
//!
//! ```text
//! frame   crc u32 | size u32 | generation u64 | salt u64 | entries | zeros up to a whole block
//! entry   name size u16 | name | base offset i64 | position u64 | size u32 | bytes
//! ```
//!
//! A frame holds one commit. It begins at a block boundary, so that a torn write damages no earlier frame. Its size and its CRC-32C cover
//! the bytes after the size, without the zeros. Only frames with the salt of the file's first frame are valid.
//!
//! One flipped bit anywhere in a frame is corrected when the frame is read. A torn frame can look like that by chance, so a correction
//! counts only if the frame then consists of whole entries with valid batches.
//!
//! An entry holds bytes of the segment with that base offset, in the log of that name. They begin up to [`OVERLAP`] bytes before
//! `position`, with bytes that were durable already. An entry without bytes revokes the earlier entries of its log.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use protocol::batch::{Batch, BatchHeader};

pub(in crate::directory) const FILES: [&str; 2] = [".sordini_journal_0", ".sordini_journal_1"];

pub(super) const BLOCK: usize = 4096;

/// The number of already durable bytes that an entry repeats, so that a replay can check that it continues the segment.
const OVERLAP: u64 = 64;

/// The position in a frame from which on its CRC and its size cover it.
const CHECKED_FROM: usize = 8;
const FRAME_HEADER: usize = 24;
const SALT: Range<usize> = 16..FRAME_HEADER;
const ENTRY_HEADER: usize = 22;

/// The polynomial of CRC-32C, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// A frame that is being filled.
#[derive(Default)]
pub(crate) struct CommitFrame(Vec<u8>);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct CommitEntry<'a> {
    pub(super) log: &'a str,
    pub(super) base_offset: i64,
    pub(super) position: u64,
    /// The bytes of the segment just before `position`.
    pub(super) overlap: &'a [u8],
    pub(super) bytes: &'a [u8],
}

impl CommitFrame {
    pub(super) fn clear(&mut self) {
        self.0.clear();
        self.0.resize(FRAME_HEADER, 0);
    }

    /// Adds the bytes of a segment from `position` to `end`, if the frame then still fits into `room` bytes. `read` fills a buffer from a
    /// position in the segment, or returns `None`.
    pub(crate) fn add(
        &mut self,
        (log, base_offset): (&str, i64),
        (position, end): (u64, u64),
        room: u64,
        read: impl FnOnce(&mut [u8], u64) -> Option<()>,
    ) -> Option<()> {
        let before = self.0.len();
        let from = position.saturating_sub(OVERLAP);
        let size = u32::try_from(end - from).ok()?;
        let after = before + ENTRY_HEADER + log.len() + size as usize;
        if room < after.next_multiple_of(BLOCK) as u64 {
            return None;
        }
        self.put_header(log, base_offset, position, size);
        let start = self.0.len();
        self.0.resize(after, 0);
        read(&mut self.0[start..], from).or_else(|| {
            self.0.truncate(before);
            None
        })
    }

    pub(super) fn revoke_entries(&mut self, log: &str) {
        self.put_header(log, 0, 0, 0);
    }

    /// Completes the frame, and returns the whole blocks to write. [`Self::clear`] must follow.
    pub(super) fn seal(&mut self, generation: u64, salt: u64) -> &[u8] {
        // The size fits into 32 bits, because a frame is smaller than a journal file.
        let size = u32::try_from(self.0.len() - CHECKED_FROM).unwrap_or(u32::MAX);
        let mut header = &mut self.0[size_of::<u32>()..];
        header.put_u32(size);
        header.put_u64(generation);
        header.put_u64(salt);
        let crc = crc32c::crc32c(&self.0[CHECKED_FROM..]);
        (&mut self.0[..]).put_u32(crc);
        self.0.resize(self.0.len().next_multiple_of(BLOCK), 0);
        &self.0
    }

    fn put_header(&mut self, log: &str, base_offset: i64, position: u64, size: u32) {
        // The length fits into 16 bits, because a folder's name has at most 255 bytes.
        self.0.put_u16(u16::try_from(log.len()).unwrap_or(u16::MAX));
        self.0.put_slice(log.as_bytes());
        self.0.put_i64(base_offset);
        self.0.put_u64(position);
        self.0.put_u32(size);
    }
}

impl CommitEntry<'_> {
    pub(super) fn is_revocation(&self) -> bool {
        self.bytes.is_empty()
    }
}

/// Returns the generation of a file's first frame, which is unchecked if that frame is invalid. It is 0 for a retired file.
pub(super) fn generation<E>(
    file_size: u64,
    read: impl Fn(&mut [u8], u64) -> Result<(), E>,
) -> Result<u64, E> {
    let Some(header) = first_header(file_size, &read)? else {
        return Ok(0);
    };
    let mut frame = Vec::new();
    let is_valid = read_frame(&mut frame, &header, file_size, &read)?;
    let mut generation = if is_valid { &frame[CHECKED_FROM..] } else { &header[CHECKED_FROM..] };
    Ok(generation.get_u64())
}

/// Passes the entries of a file's valid frames to `visit`, with one frame in memory at a time. `read` fills a buffer from a position.
///
/// Returns whether an invalid frame precedes a valid one. Such a frame had been synced, so it is damaged and not just torn by a crash.
pub(super) fn scan<E>(
    file_size: u64,
    read: impl Fn(&mut [u8], u64) -> Result<(), E>,
    mut visit: impl FnMut(&CommitEntry<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    // The salt is taken from the first frame even if that frame is invalid. Later frames with this salt then show that it is damaged.
    let Some(mut header) = first_header(file_size, &read)? else {
        return Ok(false);
    };
    let file_salt = salt(&header);
    let mut frame = Vec::new();
    let mut at = 0;
    let mut has_skipped = false;
    let mut is_damaged = false;
    while at + FRAME_HEADER as u64 <= file_size {
        read(&mut header, at)?;
        let read_in_frame = |buffer: &mut [u8], position| read(buffer, at + position);
        if 1 < (salt(&header) ^ file_salt).count_ones()
            || !read_frame(&mut frame, &header, file_size - at, &read_in_frame)?
        {
            at += BLOCK as u64;
            has_skipped = true;
            continue;
        }
        is_damaged |= has_skipped;
        let mut entries = &frame[FRAME_HEADER..];
        std::iter::from_fn(|| entry(&mut entries)).try_for_each(|entry| visit(&entry))?;
        at += frame.len().next_multiple_of(BLOCK) as u64;
    }
    Ok(is_damaged)
}

/// Returns `None` if the file is empty or retired. The salt of a retired file is zero, unless a bit has flipped.
fn first_header<E>(
    file_size: u64,
    read: &impl Fn(&mut [u8], u64) -> Result<(), E>,
) -> Result<Option<[u8; FRAME_HEADER]>, E> {
    let mut header = [0; FRAME_HEADER];
    if FRAME_HEADER as u64 <= file_size {
        read(&mut header, 0)?;
    }
    Ok((1 < salt(&header).count_ones()).then_some(header))
}

fn salt(header: &[u8; FRAME_HEADER]) -> u64 {
    (&header[SALT]).get_u64()
}

/// Fills `frame` with the frame that begins with `header`, and returns whether it is valid after the correction of at most one bit. `read`
/// counts positions from the start of the frame, and the file ends `room` bytes after that.
fn read_frame<E>(
    frame: &mut Vec<u8>,
    header: &[u8; FRAME_HEADER],
    room: u64,
    read: &impl Fn(&mut [u8], u64) -> Result<(), E>,
) -> Result<bool, E> {
    let mut fields = &header[..];
    let crc = fields.get_u32();
    let stated_size = fields.get_u32() as usize;
    let load = |frame: &mut Vec<u8>, end: usize| {
        frame.resize(end, 0);
        read(frame, 0).map(|()| crc ^ crc32c::crc32c(&frame[CHECKED_FROM..]))
    };
    let stated_end = CHECKED_FROM + stated_size;
    if FRAME_HEADER <= stated_end && stated_end as u64 <= room {
        let syndrome = load(frame, stated_end)?;
        if syndrome == 0
            || correct_bit(&mut frame[CHECKED_FROM..], syndrome)
                && has_valid_entries(&frame[FRAME_HEADER..])
        {
            return Ok(true);
        }
    }
    // The CRC does not cover the size. The true size ends with an entry, so only those ends are tried, which keeps a torn frame cheap.
    let mut end = FRAME_HEADER;
    while let Some(next) = end_of_entry(end, room, read)? {
        end = next;
        if ((end - CHECKED_FROM) ^ stated_size).is_power_of_two() && load(frame, end)? == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the end of the entry that begins at `start` in a frame, or `None` if no entry can begin there.
fn end_of_entry<E>(
    start: usize,
    room: u64,
    read: &impl Fn(&mut [u8], u64) -> Result<(), E>,
) -> Result<Option<usize>, E> {
    if room < (start + ENTRY_HEADER) as u64 {
        return Ok(None);
    }
    let mut name_size = [0; size_of::<u16>()];
    read(&mut name_size, start as u64)?;
    let name_size = usize::from(u16::from_be_bytes(name_size));
    let header_end = start + ENTRY_HEADER + name_size;
    if name_size == 0 || room < header_end as u64 {
        return Ok(None);
    }
    let mut size = [0; size_of::<u32>()];
    read(&mut size, (header_end - size_of::<u32>()) as u64)?;
    let end = header_end + u32::from_be_bytes(size) as usize;
    Ok((end as u64 <= room).then_some(end))
}

/// Corrects the one bit that explains `syndrome`, which is the stored CRC XOR the CRC of `bytes`. Returns `false` if no bit does.
fn correct_bit(bytes: &mut [u8], syndrome: u32) -> bool {
    // The flipped bit is in the stored CRC itself.
    if syndrome.is_power_of_two() {
        return true;
    }
    // A CRC is linear, so the effect of a bit depends only on its distance from the end.
    let mut effect = 1_u32;
    for bit in (0..8 * bytes.len()).rev() {
        effect = (effect >> 1) ^ ((effect & 1) * POLYNOMIAL);
        if effect == syndrome {
            bytes[bit / 8] ^= 1 << (bit % 8);
            return true;
        }
    }
    false
}

/// Whether `entries` consists of whole entries, and each of those of whole batches that pass their own CRC checks.
fn has_valid_entries(mut entries: &[u8]) -> bool {
    while !entries.is_empty() {
        let Some(CommitEntry { mut bytes, .. }) =
            entry(&mut entries).filter(|it| !it.log.is_empty())
        else {
            return false;
        };
        while !bytes.is_empty() {
            let batch = BatchHeader::parse(bytes).ok().and_then(|it| bytes.split_off(..it.size));
            if batch.is_none_or(|it| Batch::parse(Bytes::copy_from_slice(it)).is_err()) {
                return false;
            }
        }
    }
    true
}

fn entry<'a>(rest: &mut &'a [u8]) -> Option<CommitEntry<'a>> {
    let name_size = rest.try_get_u16().ok()?;
    let log = str::from_utf8(rest.split_off(..usize::from(name_size))?).ok()?;
    let base_offset = rest.try_get_i64().ok()?;
    let position = rest.try_get_u64().ok()?;
    let size = rest.try_get_u32().ok()?;
    let (overlap, bytes) = rest
        .split_off(..size as usize)?
        .split_at_checked(usize::try_from(position.min(OVERLAP)).ok()?)?;
    Some(CommitEntry { log, base_offset, position, overlap, bytes })
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    const NEW: u64 = 0x0f0f;
    const OLD: u64 = 0xf0f0;

    /// A frame with one entry, whose bytes are their own positions.
    fn frame(salt: u64, positions: (u64, u64)) -> Vec<u8> {
        let mut frame = CommitFrame::default();
        frame.clear();
        let read = |buffer: &mut [u8], from: u64| {
            buffer.iter_mut().zip(from..).for_each(|(byte, at)| *byte = at.to_le_bytes()[0]);
            Some(())
        };
        frame.add(("t-0", 7), positions, u64::MAX, read).unwrap();
        frame.seal(1, salt).to_vec()
    }

    fn reader(file: &[u8]) -> impl Fn(&mut [u8], u64) -> std::io::Result<()> {
        move |buffer: &mut [u8], at: u64| {
            std::io::Read::read_exact(&mut &file[usize::try_from(at).unwrap()..], buffer)
        }
    }

    fn generation_of(file: &[u8]) -> u64 {
        generation(file.len() as u64, reader(file)).unwrap()
    }

    /// Returns whether the file is damaged.
    fn each(file: &[u8], mut visit: impl FnMut(&CommitEntry<'_>)) -> bool {
        let visit = |entry: &CommitEntry<'_>| {
            visit(entry);
            Ok(())
        };
        scan(file.len() as u64, reader(file), visit).unwrap()
    }

    fn positions(file: &[u8]) -> (Vec<u64>, bool) {
        let mut positions = Vec::new();
        let is_damaged = each(file, |it| positions.push(it.position));
        (positions, is_damaged)
    }

    #[test]
    fn an_entry_has_its_bytes_and_those_before() {
        let file = frame(NEW, (2, 4));
        let entry = CommitEntry {
            log: "t-0",
            base_offset: 7,
            position: 2,
            overlap: &[0, 1],
            bytes: &[2, 3],
        };
        each(&file, |found| assert_eq!(*found, entry));
        assert_eq!((positions(&file).0, generation_of(&file)), (vec![2], 1));
    }

    #[test]
    fn frames_of_an_earlier_use_and_a_torn_last_one_are_ignored_but_damage_is_found() {
        let mut file = [
            frame(NEW, (0, 9)),
            frame(NEW, (9, 5000)),
            frame(NEW, (5000, 5001)),
            frame(OLD, (1, 2)),
        ]
        .concat();
        assert_eq!(positions(&file), (vec![0, 9, 5000], false));
        assert_eq!(positions(&file[..BLOCK + 100]), (vec![0], false));
        // These entries hold no batches, so their frames are not corrected.
        file[BLOCK + 100] ^= 1;
        assert_eq!(positions(&file), (vec![0, 5000], true));
        file[0] ^= 1;
        assert_eq!(positions(&file), (vec![5000], true));
        file[..BLOCK].fill(0);
        assert_eq!(positions(&file), (vec![], false));
        file[SALT.start] ^= 1;
        assert_eq!((positions(&file), generation_of(&file)), ((vec![], false), 0));
    }

    #[test]
    fn any_one_bit_of_a_frame_is_corrected() {
        let mut builder = BatchBuilder::new();
        builder.push(0, None, Some(b"value"), &[]);
        let batch = builder.build().unwrap();
        let batch: &[u8] = batch.bytes();
        let mut first = CommitFrame::default();
        first.clear();
        first.revoke_entries("u-0");
        let read = |buffer: &mut [u8], _| {
            buffer.copy_from_slice(batch);
            Some(())
        };
        first.add(("t-0", 7), (0, batch.len() as u64), u64::MAX, read).unwrap();
        let size = first.0.len();
        let whole = [first.seal(6, NEW), &frame(NEW, (9, 20))].concat();
        let entries = |file: &[u8]| {
            let mut entries = Vec::new();
            let is_damaged = each(file, |it| entries.push(format!("{it:?}")));
            (entries, is_damaged, generation_of(file))
        };
        assert_eq!(entries(&whole).0.len(), 3);
        for bit in 0..8 * size {
            let mut file = whole.clone();
            file[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(entries(&file), entries(&whole), "bit {bit}");
        }
    }
}

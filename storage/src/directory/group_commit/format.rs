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
//! An entry holds bytes of the segment with that base offset, in the log of that name. They begin up to [`OVERLAP`] bytes before
//! `position`, with bytes that were durable already. An entry without bytes revokes the earlier entries of its log.

use std::ops::Range;

use bytes::{Buf, BufMut};

pub(in crate::directory) const FILES: [&str; 2] = [".sordini_journal_0", ".sordini_journal_1"];

pub(super) const BLOCK: usize = 4096;

/// The number of already durable bytes that an entry repeats, so that a replay can check that it continues the segment.
const OVERLAP: u64 = 64;

/// The position in a frame from which on its CRC and its size cover it.
const CHECKED_FROM: usize = 8;
const FRAME_HEADER: usize = 24;
const SALT: Range<usize> = 16..FRAME_HEADER;
const ENTRY_HEADER: usize = 22;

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

/// Returns the generation in a file's first bytes, without checking them. It is 0 for a retired file.
pub(super) fn generation(file: &[u8]) -> u64 {
    file.get(CHECKED_FROM..).and_then(|mut it| it.try_get_u64().ok()).unwrap_or(0)
}

/// Passes the entries of a file's valid frames to `visit`, with one frame in memory at a time. `read` fills a buffer from a position.
///
/// Returns whether an invalid frame precedes a valid one. Such a frame had been synced, so it is damaged and not just torn by a crash.
pub(super) fn scan<E>(
    file_size: u64,
    read: impl Fn(&mut [u8], u64) -> Result<(), E>,
    mut visit: impl FnMut(&CommitEntry<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    let mut header = [0; FRAME_HEADER];
    let mut frame = Vec::new();
    let mut at = 0;
    let mut salt = [0; 8];
    let mut has_skipped = false;
    let mut is_damaged = false;
    while at + FRAME_HEADER as u64 <= file_size {
        read(&mut header, at)?;
        // The salt is taken from the first frame even if that frame is invalid. Later frames with this salt then show that it is damaged.
        if at == 0 {
            salt.copy_from_slice(&header[SALT]);
        }
        if salt == [0; 8] {
            break;
        }
        let size = CHECKED_FROM + (&header[size_of::<u32>()..]).get_u32() as usize;
        frame.clear();
        if header[SALT] == salt && at + size as u64 <= file_size {
            frame.resize(size, 0);
            read(&mut frame, at)?;
        }
        let Some(frame) = valid_frame(&frame) else {
            at += BLOCK as u64;
            has_skipped = true;
            continue;
        };
        is_damaged |= has_skipped;
        let mut entries = &frame[FRAME_HEADER..];
        std::iter::from_fn(|| entry(&mut entries)).try_for_each(|entry| visit(&entry))?;
        at += frame.len().next_multiple_of(BLOCK) as u64;
    }
    Ok(is_damaged)
}

/// Returns the frame at the start of `bytes`, if it is complete and passes its CRC check.
fn valid_frame(bytes: &[u8]) -> Option<&[u8]> {
    let mut header = bytes;
    let crc = header.try_get_u32().ok()?;
    let size = header.try_get_u32().ok()?;
    let frame =
        bytes.get(..CHECKED_FROM + size as usize).filter(|frame| FRAME_HEADER <= frame.len())?;
    (crc32c::crc32c(&frame[CHECKED_FROM..]) == crc).then_some(frame)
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
    use super::*;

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

    /// Returns whether the file is damaged.
    fn each(file: &[u8], mut visit: impl FnMut(&CommitEntry<'_>)) -> bool {
        let read = |buffer: &mut [u8], at: u64| {
            std::io::Read::read_exact(&mut &file[usize::try_from(at).unwrap()..], buffer)
        };
        let visit = |entry: &CommitEntry<'_>| {
            visit(entry);
            Ok(())
        };
        scan(file.len() as u64, read, visit).unwrap()
    }

    fn positions(file: &[u8]) -> (Vec<u64>, bool) {
        let mut positions = Vec::new();
        let is_damaged = each(file, |it| positions.push(it.position));
        (positions, is_damaged)
    }

    #[test]
    fn an_entry_has_its_bytes_and_those_before() {
        let file = frame(5, (2, 4));
        let entry = CommitEntry {
            log: "t-0",
            base_offset: 7,
            position: 2,
            overlap: &[0, 1],
            bytes: &[2, 3],
        };
        each(&file, |found| assert_eq!(*found, entry));
        assert_eq!((positions(&file).0, generation(&file)), (vec![2], 1));
    }

    #[test]
    fn frames_of_an_earlier_use_and_a_torn_last_one_are_ignored_but_damage_is_found() {
        let mut file =
            [frame(5, (0, 9)), frame(5, (9, 5000)), frame(5, (5000, 5001)), frame(4, (1, 2))]
                .concat();
        assert_eq!(positions(&file), (vec![0, 9, 5000], false));
        assert_eq!(positions(&file[..BLOCK + 100]), (vec![0], false));
        file[BLOCK + 100] ^= 1;
        assert_eq!(positions(&file), (vec![0, 5000], true));
        file[0] ^= 1;
        assert_eq!(positions(&file), (vec![5000], true));
        file[..BLOCK].fill(0);
        assert_eq!(positions(&file), (vec![], false));
    }
}

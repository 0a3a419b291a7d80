//! Reads a RocksDB write-ahead log: batches of changes, split into blocks of 32 KiB.
//!
//! ```text
//! crc u32, size u16, kind u8, fragment of a batch     little-endian; the checksum is masked
//! ```

use bytes::Buf;

use super::database::{RANGE_DELETION, RocksDbContent, slice};

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;

const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// Reads up to the first fragment with a bad checksum, as RocksDB does: a write that a crash has torn was never acknowledged. Returns
/// `None` if a batch has a kind of change that format version 1 did not write.
pub(super) fn read(bytes: &[u8], database: &mut RocksDbContent) -> Option<()> {
    let mut batch = Vec::new();
    for block in bytes.chunks(BLOCK) {
        let mut rest = block;
        // The end of a block is padded with zeros if no header fits.
        while HEADER <= rest.len() {
            let crc = rest.get_u32_le();
            let size = usize::from(rest.get_u16_le());
            let checked = rest.get(..1 + size).filter(|part| mask(crc32c::crc32c(part)) == crc);
            let Some((kind, part)) = checked.and_then(<[u8]>::split_first) else {
                return Some(());
            };
            rest.advance(1 + size);
            if matches!(*kind, FULL | FIRST) {
                batch.clear();
            }
            batch.extend(part);
            match *kind {
                FULL | LAST => changes(&batch, database)?,
                FIRST | MIDDLE => (),
                _ => return None,
            }
        }
    }
    Some(())
}

/// Masks a checksum as RocksDB stores it, because the CRC of data that embeds its own CRC is degenerate.
fn mask(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Reads a batch: the sequence number of its first change, the count, and the changes.
fn changes(mut batch: &[u8], database: &mut RocksDbContent) -> Option<()> {
    let first = batch.try_get_u64_le().ok()?;
    let count = batch.try_get_u32_le().ok()?;
    for sequence in (first..).take(usize::try_from(count).ok()?) {
        let kind = batch.try_get_u8().ok()?;
        let key = slice(&mut batch)?;
        // A put is followed by its value, and a range deletion by the end of its range.
        let value = match kind {
            0x1 | RANGE_DELETION => slice(&mut batch)?,
            _ => &[],
        };
        database.change(sequence, kind, key, value)?;
    }
    Some(())
}

//! Reads a RocksDB table (SST) file, in the only form that format version 1 wrote: `format_version` 7, no
//! compression, XXH3 as checksum.
//!
//! ```text
//! data blocks  key-value pairs
//! index        a handle (position, size) for each of these blocks
//! metaindex    handles by name: the index, the deleted ranges
//! footer       53 bytes
//! ```

use bytes::Buf;
use twox_hash::XxHash3_64;

use super::database::{RocksDbContent, slice, take, varint};

const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const FOOTER: usize = 53;
/// The size of the trailer after each block, which has the block's compression and a checksum.
const TRAILER: usize = 5;
const XXH3: u8 = 4;

/// Adds the changes in a table to `database`. Returns `None` if the file is damaged, or has another format.
pub(super) fn read(bytes: &[u8], database: &mut RocksDbContent) -> Option<()> {
    let table = SstFile::open(bytes)?;
    let metaindex = pairs(table.block(table.metaindex)?)?;
    let named = |name: &str| {
        let found = metaindex.iter().find(|(key, _)| key == name.as_bytes());
        found.map(|(_, value)| handle(&mut &**value))
    };
    for block in index(table.block(named("rocksdb.index")??)?)? {
        for (key, value) in pairs(table.block(block)?)? {
            change(&key, value, database)?;
        }
    }
    if let Some(block) = named("rocksdb.range_del") {
        for (key, value) in pairs(table.block(block?)?)? {
            change(&key, value, database)?;
        }
    }
    Some(())
}

/// The position and the size of a block.
type BlockHandle = (usize, usize);

struct SstFile<'a> {
    bytes: &'a [u8],
    metaindex: BlockHandle,
    /// A number that is mixed into each checksum, so that a block of another file fails the check.
    context: u32,
}

impl<'a> SstFile<'a> {
    fn open(bytes: &'a [u8]) -> Option<SstFile<'a>> {
        let footer_at = bytes.len().checked_sub(FOOTER)?;
        let mut footer = &bytes[footer_at..];
        let checksum_kind = footer.get_u8();
        let _extended_magic = footer.get_u32_le();
        let _checksum = footer.get_u32_le();
        let context = footer.get_u32_le();
        let size = usize::try_from(footer.get_u32_le()).ok()?;
        footer.advance(24);
        let format_version = footer.get_u32_le();
        let is_known = checksum_kind == XXH3 && (6..=7).contains(&format_version);
        (is_known && footer.get_u64_le() == MAGIC).then_some(())?;
        Some(SstFile { bytes, metaindex: (footer_at.checked_sub(TRAILER + size)?, size), context })
    }

    fn block(&self, (position, size): BlockHandle) -> Option<&'a [u8]> {
        let end = position.checked_add(size)?;
        let block = self.bytes.get(position..end)?;
        let mut trailer = self.bytes.get(end..end.checked_add(TRAILER)?)?;
        let compression = trailer.get_u8();
        let is_whole = trailer.get_u32_le() == self.checksum(block, compression, position as u64);
        (compression == 0 && is_whole).then_some(block)
    }

    /// RocksDB's checksum of a block, its last byte and its position (`ComputeBuiltinChecksum`,
    /// `ChecksumModifierForContext`).
    #[allow(clippy::cast_possible_truncation)] // The checksum uses 32-bit halves.
    fn checksum(&self, block: &[u8], last: u8, position: u64) -> u32 {
        let hash = XxHash3_64::oneshot(block) as u32;
        let hash = hash ^ u32::from(last).wrapping_mul(0x6b90_83d9);
        let place = (position as u32).wrapping_add((position >> 32) as u32);
        let context = match self.context {
            0 => 0,
            context => context ^ place,
        };
        hash.wrapping_add(context)
    }
}

/// The pairs of a block. Each key shares a prefix with the previous one.
fn pairs(block: &[u8]) -> Option<Vec<(Vec<u8>, &[u8])>> {
    let mut rest = entries(block)?;
    let mut pairs: Vec<(Vec<u8>, &[u8])> = Vec::new();
    while !rest.is_empty() {
        let shared = usize::try_from(varint(&mut rest)?).ok()?;
        let unshared = varint(&mut rest)?;
        let size = varint(&mut rest)?;
        let before = pairs.last().map_or(&[][..], |(key, _)| key);
        let key = [before.get(..shared)?, take(&mut rest, unshared)?].concat();
        pairs.push((key, take(&mut rest, size)?));
    }
    Some(pairs)
}

/// The handles of an index. Its keys share no prefix, and its values have no size field.
fn index(block: &[u8]) -> Option<Vec<BlockHandle>> {
    let mut rest = entries(block)?;
    let mut handles = Vec::new();
    while !rest.is_empty() {
        (varint(&mut rest)? == 0).then_some(())?;
        slice(&mut rest)?;
        handles.push(handle(&mut rest)?);
    }
    Some(handles)
}

/// A block without its restart points, which only a search needs.
fn entries(block: &[u8]) -> Option<&[u8]> {
    let (rest, count) = block.split_last_chunk()?;
    let count = usize::try_from(u32::from_le_bytes(*count)).ok()?;
    rest.get(..rest.len().checked_sub(count.checked_mul(4)?)?)
}

fn handle(bytes: &mut &[u8]) -> Option<BlockHandle> {
    let position = usize::try_from(varint(bytes)?).ok()?;
    Some((position, usize::try_from(varint(bytes)?).ok()?))
}

/// Adds one pair to `database`. A key of a table ends with the kind of its change and the sequence number.
fn change(key: &[u8], value: &[u8], database: &mut RocksDbContent) -> Option<()> {
    let (key, tail) = key.split_last_chunk()?;
    let tail = u64::from_le_bytes(*tail);
    let kind = u8::try_from(tail & 0xff).ok()?;
    database.change(tail >> 8, kind, key, value)
}

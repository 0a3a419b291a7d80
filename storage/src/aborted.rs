//! The `.txnindex` format, which lists the aborted transactions that a `read_committed` consumer must skip.
//!
//! ```text
//! version i16 0 | producer id i64 | first offset i64 | last offset i64 | last stable offset i64
//! ```
//!
//! Entries ascend by last offset, which is the order of their markers. A segment without aborted transactions has no such file.
//!
//! Kafka's format has no checksum, so a `.txncrc` file holds a big-endian CRC-32C for each entry. A zero or a missing value means that the
//! checksum is unknown.

use std::io;

use protocol::batch::{Batch, BatchHeader};

use crate::{
    disk::File,
    error::Error,
    producers::{CompletedTxn, ProducerControl, ProducerTable},
};

/// One aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the abort marker.
    pub last_offset: i64,
    /// The last stable offset after the marker. No later entry begins before it.
    pub last_stable_offset: i64,
}

impl From<CompletedTxn> for AbortedTxn {
    fn from(completed: CompletedTxn) -> AbortedTxn {
        AbortedTxn {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: completed.last_stable_offset,
        }
    }
}

/// Derives the index entries from the batches of a log.
pub(crate) struct AbortedTxnCollector {
    pub(crate) producers: ProducerTable,
    found: Vec<AbortedTxn>,
}

impl AbortedTxnCollector {
    pub(crate) fn new(producers: ProducerTable) -> Self {
        Self { producers, found: Vec::new() }
    }

    /// Applies the next batch. Calls `bytes` for the whole batch only if it is a control batch.
    pub(crate) fn add<'a>(
        &mut self,
        header: &BatchHeader,
        bytes: impl FnOnce() -> Result<&'a [u8], Error>,
    ) -> Result<(), Error> {
        let is_relevant = if header.has_producer() {
            header.is_transactional()
        } else {
            header.is_control() || header.fills_gap()
        };
        if !is_relevant {
            return Ok(());
        }
        let control = if header.is_control() {
            Batch::parse(bytes()?.to_vec().into())
                .map_or(Ok(None), |batch| ProducerControl::of(&batch))?
        } else {
            None
        };
        // A mirror's stop changes nothing here, because it ends its open transactions with markers.
        let completed = self.producers.apply_batch(header, control, None, 0);
        self.found.extend(completed.filter(|txn| !txn.commit).map(AbortedTxn::from));
        Ok(())
    }

    pub(crate) fn take(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.found)
    }
}

pub const ENTRY_SIZE: usize = 34;
pub(crate) const CHECKSUM_SIZE: usize = 4;
const VERSION: i16 = 0;
/// The number of entries that one read takes from the file. They fill a page.
const CHUNK_ENTRIES: usize = 120;

impl AbortedTxn {
    pub fn encode(&self) -> [u8; ENTRY_SIZE] {
        let mut bytes = [0; ENTRY_SIZE];
        bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
        bytes[2..10].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[10..18].copy_from_slice(&self.first_offset.to_be_bytes());
        bytes[18..26].copy_from_slice(&self.last_offset.to_be_bytes());
        bytes[26..].copy_from_slice(&self.last_stable_offset.to_be_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8; ENTRY_SIZE]) -> Option<AbortedTxn> {
        let number = |at: usize| {
            let mut number = [0; 8];
            number.copy_from_slice(&bytes[at..at + 8]);
            i64::from_be_bytes(number)
        };
        let version = i16::from_be_bytes([bytes[0], bytes[1]]);
        (version == VERSION).then(|| AbortedTxn {
            producer_id: number(2),
            first_offset: number(10),
            last_offset: number(18),
            last_stable_offset: number(26),
        })
    }
}

/// Decodes the entries of a whole file. An end that a crash has cut off or left unwritten is ignored.
pub fn decode_all(bytes: &[u8]) -> Vec<AbortedTxn> {
    let (chunks, _) = bytes.as_chunks();
    let mut entries: Vec<AbortedTxn> = Vec::new();
    for entry in chunks.iter().map_while(AbortedTxn::decode) {
        // A marker follows the first record of its transaction. An entry of zeros fails this check.
        let ascends = entries.last().is_none_or(|last| last.last_offset < entry.last_offset);
        if entry.first_offset >= entry.last_offset || !ascends {
            break;
        }
        entries.push(entry);
    }
    entries
}

pub(crate) fn checksum(entry: &[u8]) -> [u8; CHECKSUM_SIZE] {
    crc32c::crc32c(entry).max(1).to_be_bytes()
}

/// Returns the index of the first entry that fails its checksum, or that is missing although it has a checksum.
pub(crate) fn first_damaged(entries: &[u8], checksums: &[u8]) -> Option<usize> {
    let mut entries = entries.as_chunks::<ENTRY_SIZE>().0.iter();
    let (checksums, _) = checksums.as_chunks();
    checksums.iter().position(|stored| {
        entries.next().map(|entry| checksum(entry)) != Some(*stored)
            && *stored != [0; CHECKSUM_SIZE]
    })
}

/// Adds the transactions with records in `from..to` to `found`, and reads only that part of the file.
///
/// Returns `true` if no later entry begins before `to`, and `None` if an entry is damaged.
pub(crate) fn collect_within(
    file: &dyn File,
    checksums: Option<&dyn File>,
    from: i64,
    to: i64,
    found: &mut Vec<AbortedTxn>,
) -> io::Result<Option<bool>> {
    // The binary search checks no checksums. Its result is right if the entries on both sides of it are intact, so the reading begins one
    // entry earlier.
    let mut at = first_entry_ending_from(file, from)?.saturating_sub(1);
    let mut bytes = [0; CHUNK_ENTRIES * ENTRY_SIZE];
    let mut checksum_bytes = [0; CHUNK_ENTRIES * CHECKSUM_SIZE];
    loop {
        // The checksums are read first, because they are written last.
        let checksums_size = checksums
            .map_or(Ok(0), |file| file.read_at(&mut checksum_bytes, at * CHECKSUM_SIZE as u64))?;
        let read = file.read_at(&mut bytes, at * ENTRY_SIZE as u64)?;
        if first_damaged(&bytes[..read], &checksum_bytes[..checksums_size]).is_some() {
            return Ok(None);
        }
        let entries = decode_all(&bytes[..read]);
        at += entries.len() as u64;
        let is_last = entries.len() < CHUNK_ENTRIES;
        for entry in entries.into_iter().filter(|entry| from <= entry.last_offset) {
            if entry.first_offset < to {
                found.push(entry);
            }
            if entry.last_stable_offset >= to {
                return Ok(Some(true));
            }
        }
        if is_last {
            return Ok(Some(false));
        }
    }
}

/// Returns the index of the first entry whose marker is at or after `offset`, or the number of entries if there is none.
fn first_entry_ending_from(file: &dyn File, offset: i64) -> io::Result<u64> {
    let mut bytes = [0; ENTRY_SIZE];
    let mut low = 0;
    let mut high = file.size()? / ENTRY_SIZE as u64;
    while low < high {
        let middle = low.midpoint(high);
        let read = file.read_at(&mut bytes, middle * ENTRY_SIZE as u64)?;
        match decode_all(&bytes[..read]).first() {
            Some(entry) if entry.last_offset < offset => low = middle + 1,
            // The entry ends at or after the offset, or a crash has left it unwritten. In that case the entries before it are complete.
            _ => high = middle,
        }
    }
    Ok(low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_34_bytes_and_comes_back() {
        let entry =
            AbortedTxn { producer_id: 1, first_offset: 2, last_offset: 3, last_stable_offset: 4 };
        let mut bytes = entry.encode().to_vec();
        assert_eq!(bytes.len(), 34);
        assert_eq!(bytes[9], 1);
        bytes.extend_from_slice(&entry.encode()[..20]);
        assert_eq!(decode_all(&bytes), [entry]);
        bytes.truncate(ENTRY_SIZE);
        bytes.resize(10 * ENTRY_SIZE, 0);
        assert_eq!(decode_all(&bytes), [entry]);
        assert_eq!(decode_all(&bytes[ENTRY_SIZE..]), []);
    }
}

//! The content of a RocksDB database: the latest value of each key.

use std::collections::BTreeMap;

/// The kinds of changes, as RocksDB numbers them (`ValueType`).
const DELETION: u8 = 0x0;
const VALUE: u8 = 0x1;
const SINGLE_DELETION: u8 = 0x7;
pub(super) const RANGE_DELETION: u8 = 0xf;

#[derive(Default)]
pub(super) struct RocksDbContent {
    /// The newest change of each key: its sequence number, and the value, or `None` for a deletion.
    changes: BTreeMap<Vec<u8>, (u64, Option<Vec<u8>>)>,
    deleted: Vec<DeletedRange>,
}

struct DeletedRange {
    first: Vec<u8>,
    end: Vec<u8>,
    sequence: u64,
}

impl RocksDbContent {
    /// Adds a change. Changes may come in any order. Returns `None` if format version 1 did not write this kind.
    pub(super) fn change(
        &mut self,
        sequence: u64,
        kind: u8,
        key: &[u8],
        value: &[u8],
    ) -> Option<()> {
        let value = match kind {
            VALUE => Some(value.to_vec()),
            DELETION | SINGLE_DELETION => None,
            RANGE_DELETION => {
                self.deleted.push(DeletedRange {
                    first: key.to_vec(),
                    end: value.to_vec(),
                    sequence,
                });
                return Some(());
            }
            _ => return None,
        };
        let newest = self.changes.entry(key.to_vec()).or_default();
        if newest.0 <= sequence {
            *newest = (sequence, value);
        }
        Some(())
    }

    /// Returns the keys with their values, in the order of the keys.
    pub(super) fn pairs(&self) -> Vec<(&[u8], &[u8])> {
        let is_deleted = |key: &[u8], sequence| {
            self.deleted.iter().any(|range| {
                (&*range.first..&*range.end).contains(&key) && sequence < range.sequence
            })
        };
        self.changes
            .iter()
            .filter(|(key, (sequence, _))| !is_deleted(key, *sequence))
            .filter_map(|(key, (_, value))| Some((&**key, &**value.as_ref()?)))
            .collect()
    }
}

/// Reads a number in LEB128, as RocksDB writes sizes.
pub(super) fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Reads bytes that are prefixed with their size as a varint.
pub(super) fn slice<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size = varint(bytes)?;
    take(bytes, size)
}

pub(super) fn take<'a>(bytes: &mut &'a [u8], size: u64) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(usize::try_from(size).ok()?)?;
    *bytes = rest;
    Some(taken)
}

//! The newest offset of each key, in a hash table that grows up to a fixed size.
//!
//! The table stores a hash of each key, not its bytes. An entry has 88 bits from two SipHashes with random secrets, and 40 bits for the
//! offset, relative to the table's base offset. That makes 16 bytes for each key, where Kafka needs 24. With eight million keys, one table
//! in 10^13 has a collision, and a client cannot choose colliding keys without knowing the secrets.
//!
//! The table starts small, because the number of keys is known only after all records have been read. A table with a slot for each record
//! would not fit into the CPU's caches.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};

const ENTRY_SIZE: u64 = 16;
const OFFSET_BITS: u32 = 40;
/// The largest relative offset. An entry holds the offset plus one, so that no entry is zero.
const OFFSET_MAX: u128 = (1 << OFFSET_BITS) - 2;

pub(crate) struct OffsetMap {
    /// A free slot is zero. The upper bits of an entry are the key's hash, which chooses the slot. The lower bits are the relative offset
    /// plus one.
    slots: Vec<u128>,
    key_count: usize,
    /// The number of keys that the current slots may hold. One more key doubles the table, or is refused if the table has `slots_max`
    /// slots.
    key_count_max: usize,
    slots_max: usize,
    load_factor: f64,
    base_offset: i64,
    hasher: KeyHasher,
}

/// The 88 bits of hash that stand for a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyHash(u128);

/// Computes the [`KeyHash`] of a key that arrives in pieces.
#[derive(Clone)]
pub(crate) struct KeyHasher([DefaultHasher; 2]);

impl KeyHasher {
    pub(crate) fn key_hash(&self) -> KeyHash {
        let high = u128::from(self.finish());
        let low = u128::from(self.0[1].finish());
        KeyHash((high << 64 | low) & !((1 << OFFSET_BITS) - 1))
    }
}

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.iter_mut().for_each(|hasher| hasher.write(bytes));
    }

    fn finish(&self) -> u64 {
        self.0[0].finish()
    }
}

/// The table has no room for another key, or the offset is too far from its base offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MapFull;

impl OffsetMap {
    /// Creates a table for the keys of at most `records` records from `base_offset` on. It takes at most `bytes` of memory, and half as
    /// much again during its last growth and for [`Self::newest_offsets`].
    pub(crate) fn new(bytes: u64, load_factor: f64, base_offset: i64, records: u64) -> OffsetMap {
        const SLOTS_MIN: u64 = 16;
        const INITIAL_SLOTS: usize = 1 << 14;
        let load_factor = if load_factor > 0.0 && load_factor < 1.0 { load_factor } else { 0.9 };
        let slots_limit = (bytes / ENTRY_SIZE).max(SLOTS_MIN);
        // The table has at most twice as many slots as records, which keeps the probe sequences short.
        let slots = records.saturating_mul(2).clamp(SLOTS_MIN, slots_limit);
        let slots_max = usize::try_from(slots).unwrap_or(usize::MAX);
        let mut map = OffsetMap {
            slots: Vec::new(),
            key_count: 0,
            key_count_max: 0,
            slots_max,
            load_factor,
            base_offset,
            hasher: KeyHasher([(); 2].map(|()| RandomState::new().build_hasher())),
        };
        map.resize(slots_max.min(INITIAL_SLOTS));
        map
    }

    fn resize(&mut self, slots: usize) {
        let entries = std::mem::replace(&mut self.slots, vec![0; slots]);
        // The result is a fraction of a `usize`, so it fits.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let key_count_max = (slots as f64 * self.load_factor) as usize;
        self.key_count_max = key_count_max.max(1);
        for entry in entries.into_iter().filter(|entry| *entry != 0) {
            let slot = self.slot_of(entry);
            self.slots[slot] = entry;
        }
    }

    /// Notes that the record at `offset` has this key. Offsets must ascend from call to call.
    pub(crate) fn put(&mut self, KeyHash(hash): KeyHash, offset: i64) -> Result<(), MapFull> {
        let relative = u128::try_from(offset - self.base_offset).map_err(|_| MapFull)?;
        if relative > OFFSET_MAX {
            return Err(MapFull);
        }
        let mut slot = self.slot_of(hash);
        if self.slots[slot] == 0 {
            if self.key_count == self.key_count_max {
                if self.slots.len() == self.slots_max {
                    return Err(MapFull);
                }
                self.resize(self.slots.len().saturating_mul(2).min(self.slots_max));
                slot = self.slot_of(hash);
            }
            self.key_count += 1;
        }
        self.slots[slot] = hash | (relative + 1);
        Ok(())
    }

    /// Returns the newest offset of the key, if the table has the key.
    pub(crate) fn get(&self, KeyHash(hash): KeyHash) -> Option<i64> {
        let entry = self.slots[self.slot_of(hash)];
        let relative = relative_offset_of(entry);
        (entry != 0).then(|| self.base_offset + relative)
    }

    pub(crate) fn hasher(&self) -> KeyHasher {
        self.hasher.clone()
    }

    /// Returns a bitmap of the offsets below `end` that are the newest of their keys. Reading it in offset order is much faster than
    /// looking up each key again. `None` if the offsets are so far apart that the bitmap would have more words than the table has slots.
    pub(crate) fn newest_offsets(&self, end: i64) -> Option<NewestOffsets> {
        let span = usize::try_from(end - self.base_offset).ok()?;
        let words = span.div_ceil(64);
        if self.slots.len() < words {
            return None;
        }
        let mut bits = vec![0; words];
        for entry in self.slots.iter().filter(|entry| **entry != 0) {
            let at = usize::try_from(relative_offset_of(*entry)).ok()?;
            // The table may hold some keys of the batch that did not fit. Their newest offsets lie beyond `end`.
            if let Some(word) = bits.get_mut(at / 64) {
                *word |= 1 << (at % 64);
            }
        }
        Some(NewestOffsets { base_offset: self.base_offset, bits })
    }

    /// Returns the slot of the entry with this hash, or the free slot that it would get.
    fn slot_of(&self, hash: u128) -> usize {
        // Invariant: a slot is free, because the load factor is below one.
        let scaled = ((hash >> 64) * self.slots.len() as u128) >> 64;
        let mut slot = usize::try_from(scaled).unwrap_or(0);
        loop {
            let entry = self.slots[slot];
            if entry == 0 || entry >> OFFSET_BITS == hash >> OFFSET_BITS {
                return slot;
            }
            slot = if slot + 1 == self.slots.len() { 0 } else { slot + 1 };
        }
    }

    /// Returns the number of keys as a share of the table's largest number of slots.
    pub(crate) fn utilization(&self) -> f64 {
        self.key_count as f64 / self.slots_max as f64
    }
}

/// Returns the entry's offset relative to the base offset, or -1 for a free slot.
fn relative_offset_of(entry: u128) -> i64 {
    // The offset has only 40 bits.
    #[allow(clippy::cast_possible_truncation)]
    let relative = (entry as u64 & ((1 << OFFSET_BITS) - 1)).cast_signed();
    relative - 1
}

/// A bitmap of the offsets that are the newest of their keys.
pub(crate) struct NewestOffsets {
    base_offset: i64,
    bits: Vec<u64>,
}

impl NewestOffsets {
    pub(crate) fn contains(&self, offset: i64) -> bool {
        let at = usize::try_from(offset - self.base_offset).ok();
        let word = at.and_then(|at| Some((at, self.bits.get(at / 64)?)));
        word.is_some_and(|(at, word)| word >> (at % 64) & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl OffsetMap {
        fn key_hash(&self, key: &[u8]) -> KeyHash {
            let mut hasher = self.hasher();
            hasher.write(key);
            hasher.key_hash()
        }

        fn put_key(&mut self, key: &[u8], offset: i64) -> Result<(), MapFull> {
            self.put(self.key_hash(key), offset)
        }

        fn get_key(&self, key: &[u8]) -> Option<i64> {
            self.get(self.key_hash(key))
        }
    }

    #[test]
    fn the_newest_offset_of_a_key_is_found() {
        let mut map = OffsetMap::new(1 << 20, 0.9, 1000, 10_000);
        for offset in 1000..11_000_i64 {
            map.put_key(&(offset % 3000).to_be_bytes(), offset).unwrap();
        }
        for key in 0..3000_i64 {
            let newest = (1000..11_000).rfind(|offset| offset % 3000 == key);
            assert_eq!(map.get_key(&key.to_be_bytes()), newest);
        }
        assert_eq!(map.get_key(b"another"), None);
        assert_eq!(map.get_key(b""), None);
        let newest = map.newest_offsets(11_000).unwrap();
        for offset in 0..12_000_i64 {
            assert_eq!(newest.contains(offset), (8000..11_000).contains(&offset));
        }
    }

    #[test]
    fn a_key_that_is_newest_behind_the_end_is_outdated_before_it() {
        let mut map = OffsetMap::new(1 << 10, 0.9, 0, 100);
        for (key, offset) in [(b"a", 5), (b"b", 10), (b"a", 70)] {
            map.put_key(key, offset).unwrap();
        }
        let newest = map.newest_offsets(64).unwrap();
        assert!(newest.contains(10) && !newest.contains(5));
    }

    #[test]
    fn offsets_far_apart_have_no_bits() {
        let mut map = OffsetMap::new(1 << 10, 0.9, 0, 10);
        map.put_key(b"a", 1 << 30).unwrap();
        assert!(map.newest_offsets((1 << 30) + 1).is_none());
    }

    #[test]
    fn it_grows_to_its_size_and_loses_no_key() {
        const KEYS: i64 = 100_000;
        let mut map = OffsetMap::new(4 << 20, 0.9, 0, 10_000_000);
        let small = map.slots.len();
        for offset in 0..3 * KEYS {
            map.put_key(&(offset % KEYS).to_be_bytes(), offset).unwrap();
        }
        assert!(small < map.slots.len() && map.slots.len() < map.slots_max);
        for key in 0..KEYS {
            assert_eq!(map.get_key(&key.to_be_bytes()), Some(2 * KEYS + key));
        }
        let more = (KEYS..).find(|key| map.put_key(&key.to_be_bytes(), *key).is_err());
        assert_eq!(map.slots.len(), map.slots_max);
        assert_eq!(more, i64::try_from(map.key_count_max).ok());
    }

    #[test]
    fn it_is_full_at_the_load_factor_but_known_keys_go_on() {
        let mut map = OffsetMap::new(100 * 16, 0.5, 0, u64::MAX);
        for key in 0..50_i64 {
            map.put_key(&key.to_be_bytes(), key).unwrap();
        }
        assert_eq!(map.put_key(b"one more", 50), Err(MapFull));
        map.put_key(&7_i64.to_be_bytes(), 51).unwrap();
        assert_eq!(map.get_key(&7_i64.to_be_bytes()), Some(51));
        assert!((map.utilization() - 0.5).abs() < 1e-9);
    }

    #[test]
    fn an_offset_too_far_away_fills_it() {
        let mut map = OffsetMap::new(1 << 10, 0.9, 0, 10);
        let far = (1 << 40) - 2;
        map.put_key(b"a", far).unwrap();
        assert_eq!(map.get_key(b"a"), Some(far));
        assert_eq!(map.put_key(b"b", far + 1), Err(MapFull));
    }
}

//! The newest small writes to the logs of a directory, kept in memory for readers at the end of a log and for the journal.
//!
//! Reading a batch of a kilobyte back from the page cache costs a system call, which is several times as much as keeping a copy. The
//! cache holds 4 MiB for each log directory, and the oldest write makes room for the newest. A write is in its file before it is
//! served, so a miss is only slower.
//!
//! Entries never change. Each names the previous write to its log, so a reader follows them backwards from the newest one it knows.

use std::{
    collections::VecDeque,
    io::IoSlice,
    ops::Range,
    sync::atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

/// Logs are spread over rings, so that appends to different logs seldom wait for each other.
const RING_COUNT: usize = 8;

/// The size of a ring in bytes. All rings together hold 80 ms of writes at 50 MB/s.
const RING_SIZE: usize = 512 << 10;

/// Larger writes are not kept: copying them costs more than the system call that it would save.
const WRITE_BYTES_MAX: usize = 16 << 10;

/// A reader that is further behind than this many writes reads the file.
const LAG_WRITES_MAX: usize = 64;

/// The cache of one log directory. It takes no memory until the first write.
#[derive(Default)]
pub(crate) struct TailCache {
    rings: [Mutex<Ring>; RING_COUNT],
    next_ring: AtomicUsize,
}

/// A reference to a write in the cache, which may have been evicted since.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CachedWrite {
    ring: usize,
    number: u64,
}

#[derive(Default)]
struct Ring {
    entries: VecDeque<RingEntry>,
    /// The number of the oldest entry. A ring numbers its entries consecutively, and never reuses a number.
    first_number: u64,
    /// The bytes of all entries, in their order.
    bytes: VecDeque<u8>,
    /// The number of bytes that were evicted before `bytes`.
    evicted_bytes: u64,
}

struct RingEntry {
    /// The positions of the bytes in the segment's file.
    positions: Range<u64>,
    /// The position of the first byte among all bytes that the ring has ever held.
    start: u64,
    /// The number of the log's previous write.
    previous: Option<u64>,
}

impl TailCache {
    /// Caches a write at `position` of a segment. `previous` is the result for the segment's last write since its last truncation. Returns
    /// `None` if the write is too large.
    pub(crate) fn insert(
        &self,
        previous: Option<CachedWrite>,
        position: u64,
        parts: &[IoSlice<'_>],
    ) -> Option<CachedWrite> {
        let size: usize = parts.iter().map(|part| part.len()).sum();
        if WRITE_BYTES_MAX < size {
            return None;
        }
        let next_ring = || self.next_ring.fetch_add(1, Ordering::Relaxed) % RING_COUNT;
        let index = previous.map_or_else(next_ring, |previous| previous.ring);
        let mut ring = self.ring(index);
        ring.make_room(size);
        let cached =
            CachedWrite { ring: index, number: ring.first_number + ring.entries.len() as u64 };
        let entry = RingEntry {
            positions: position..position + size as u64,
            start: ring.evicted_bytes + ring.bytes.len() as u64,
            previous: previous.map(|previous| previous.number),
        };
        ring.entries.push_back(entry);
        for part in parts {
            ring.bytes.extend(&**part);
        }
        Some(cached)
    }

    /// Returns the `size` bytes at `position` of a segment, if `newest` and the writes before it still have all of them.
    pub(crate) fn read(&self, newest: CachedWrite, position: u64, size: usize) -> Option<Bytes> {
        let mut bytes = vec![0; size];
        self.fill(newest, position, &mut bytes)?;
        Some(bytes.into())
    }

    /// Reads like [`Self::read`], but into the caller's buffer.
    pub(crate) fn fill(&self, newest: CachedWrite, position: u64, bytes: &mut [u8]) -> Option<()> {
        // Invariant: the bytes from this position on are filled.
        let mut end = position + bytes.len() as u64;
        let ring = self.ring(newest.ring);
        let earlier = |entry: &&RingEntry| ring.entry(entry.previous?);
        for entry in std::iter::successors(ring.entry(newest.number), earlier).take(LAG_WRITES_MAX)
        {
            if entry.positions.end < end {
                return None;
            }
            let from = entry.positions.start.max(position);
            if from < end {
                let target = &mut bytes[distance(position, from)..distance(position, end)];
                ring.copy(entry.start + (from - entry.positions.start), target);
                end = from;
            }
            if end == position {
                return Some(());
            }
        }
        None
    }

    fn ring(&self, index: usize) -> MutexGuard<'_, Ring> {
        self.rings[index].lock()
    }
}

impl Ring {
    fn make_room(&mut self, size: usize) {
        // The whole ring is reserved at once, because growth by doubling could exceed its size.
        self.bytes.reserve_exact(RING_SIZE - self.bytes.len());
        while RING_SIZE < self.bytes.len() + size
            && let Some(oldest) = self.entries.pop_front()
        {
            let Range { start, end } = oldest.positions;
            self.bytes.drain(..distance(start, end));
            self.evicted_bytes += end - start;
            self.first_number += 1;
        }
    }

    fn entry(&self, number: u64) -> Option<&RingEntry> {
        let index = number.checked_sub(self.first_number)?;
        self.entries.get(usize::try_from(index).ok()?)
    }

    /// Fills `target` with bytes of one entry. `start` counts like [`RingEntry::start`].
    fn copy(&self, start: u64, target: &mut [u8]) {
        let start = distance(self.evicted_bytes, start);
        let (front, back) = self.bytes.as_slices();
        let in_front = front.get(start..).unwrap_or_default();
        let (first, second) = target.split_at_mut(in_front.len().min(target.len()));
        first.copy_from_slice(&in_front[..first.len()]);
        second.copy_from_slice(&back[start.saturating_sub(front.len())..][..second.len()]);
    }
}

/// Returns the size of a range that is in memory.
fn distance(from: u64, to: u64) -> usize {
    usize::try_from(to - from).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// A segment's file, and the newest of its writes in the cache.
    #[derive(Default)]
    struct TestSegment {
        file: Vec<u8>,
        newest: Option<CachedWrite>,
    }

    impl TestSegment {
        fn write(&mut self, cache: &TailCache, size: usize, seed: usize) {
            let position = self.file.len();
            // Whole slices are copied, because a loop over the bytes would take most of the test's time.
            let period = Vec::from_iter(0..251_u8);
            let skipped = (position + seed) % period.len();
            self.file.extend_from_slice(&period.repeat(size / period.len() + 2)[skipped..][..size]);
            let (header, records) = self.file[position..].split_at(size / 3);
            let parts = [IoSlice::new(header), IoSlice::new(records)];
            self.newest = cache.insert(self.newest, position as u64, &parts);
        }

        fn read(&self, cache: &TailCache, position: usize, size: usize) -> Option<Bytes> {
            cache.read(self.newest?, position as u64, size)
        }
    }

    #[test]
    fn the_oldest_writes_are_evicted_and_the_size_stays_bounded() {
        let cache = TailCache::default();
        let mut log = TestSegment::default();
        let kept = RING_SIZE / WRITE_BYTES_MAX;
        for _ in 0..=kept {
            log.write(&cache, WRITE_BYTES_MAX, 0);
        }
        assert_eq!(log.read(&cache, WRITE_BYTES_MAX - 1, 2), None);
        let rest = log.read(&cache, WRITE_BYTES_MAX, RING_SIZE).unwrap();
        assert!(rest == log.file[WRITE_BYTES_MAX..]);
        assert_eq!(cache.ring(0).bytes.capacity(), RING_SIZE);
    }

    #[test]
    fn a_range_with_a_gap_is_not_served() {
        let cache = TailCache::default();
        let first = cache.insert(None, 0, &[IoSlice::new(b"abc")]);
        let second = cache.insert(first, 4, &[IoSlice::new(b"efg")]).unwrap();
        assert_eq!(cache.read(second, 2, 3), None);
        assert_eq!(cache.read(second, 5, 3), None);
        assert_eq!(cache.read(second, 1, 2).unwrap(), "bc");
    }

    proptest! {
        #[test]
        fn a_hit_has_the_bytes_of_the_file(
            steps in vec((0..10_usize, 1..WRITE_BYTES_MAX + 500, 0..3 * WRITE_BYTES_MAX, 1..WRITE_BYTES_MAX), 1..300),
        ) {
            let cache = TailCache::default();
            let mut logs: [TestSegment; 4] = Default::default();
            for (index, size, back, wanted) in steps {
                // Most writes go to one log, so that its ring wraps around.
                let index = index.saturating_sub(6);
                let log = &mut logs[index];
                log.write(&cache, size, index);
                let position = log.file.len().saturating_sub(back + 1);
                let expected = &log.file[position..log.file.len().min(position + wanted)];
                match log.read(&cache, position, expected.len()) {
                    Some(read) => prop_assert!(read == expected),
                    None => prop_assert!(WRITE_BYTES_MAX < size || size <= back),
                }
            }
        }
    }
}

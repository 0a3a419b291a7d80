//! Readers of a log during appends, rolls, retention and compaction. Each reader sees all records, intact and in order.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicI64, Ordering},
};

use protocol::batch::{Batch, BatchBuilder};
use storage::{
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::Directory,
    disk,
    error::Error,
    log::Log,
};

use crate::common::{NOW, identity, whole_batches};

const NAME: &str = "orders-0";
const KEYS: i64 = 7;

const COMPACTION: CompactionSettings = CompactionSettings {
    map_bytes: 1 << 16,
    map_load_factor: 0.9,
    buffer_bytes: 1 << 12,
    decompressed_max: 1 << 20,
};

fn settings() -> LogSettings {
    LogSettings {
        segment_bytes: 3000,
        index_interval_bytes: 300,
        min_cleanable_dirty_ratio: 0.0,
        retention_ms: -1,
        // Deleted files are never removed here, because a slow reader may still use them.
        file_delete_delay_ms: i64::MAX / 2,
        ..LogSettings::default()
    }
}

/// A log that is being changed, and the facts that its writer shares with the readers.
struct SharedLog<'a> {
    log: &'a Log,
    /// Compaction has left gaps below this offset, or is about to.
    holes_below: AtomicI64,
    ended: AtomicBool,
}

impl SharedLog<'_> {
    /// Reads from the start to the end, over and over, until the changes have ended and all is read.
    fn read_repeatedly(&self, max_bytes: usize) -> u64 {
        let mut batches = 0;
        loop {
            let ended = self.ended.load(Ordering::Acquire);
            let mut next = self.log.start_offset();
            while let Some(batch) = self.next_batches(&mut next, max_bytes) {
                batches += batch;
            }
            if ended {
                return batches;
            }
        }
    }

    /// Follows the end.
    fn follow(&self, max_bytes: usize) -> u64 {
        let (mut batches, mut next) = (0, 0);
        loop {
            let ended = self.ended.load(Ordering::Acquire);
            while let Some(batch) = self.next_batches(&mut next, max_bytes) {
                batches += batch;
            }
            if ended {
                return batches;
            }
        }
    }

    /// Reads at `next`, and advances it. Returns the number of batches, or `None` at the end of the log.
    fn next_batches(&self, next: &mut i64, max_bytes: usize) -> Option<u64> {
        let end = self.log.end_offset();
        if *next >= end {
            return None;
        }
        let slice = match self.log.read(*next, max_bytes, true, end) {
            Ok(slice) => slice,
            Err(Error::OffsetOutOfRange { start, .. }) => {
                assert!(*next < start, "{next} is not below {start}");
                *next = start;
                return Some(0);
            }
            Err(err) => panic!("{err}"),
        };
        let bytes = match slice.read() {
            Ok(bytes) => bytes,
            // Two compactions have run since the lookup, so the read is repeated.
            Err(Error::Gone { .. }) if self.holes_below.load(Ordering::Acquire) > *next => {
                return Some(0);
            }
            Err(err) => panic!("{err}"),
        };
        // This checks each CRC.
        let batches = whole_batches(bytes);
        let holes_below = self.holes_below.load(Ordering::Acquire);
        for batch in &batches {
            let header = batch.header();
            assert!(header.last_offset() >= *next, "{next} again: {header:?}");
            let hole = *next..header.base_offset;
            assert!(
                hole.is_empty() || hole.end <= holes_below,
                "a hole {hole:?}, and none is to be from {holes_below} on"
            );
            check(batch);
            *next = header.next_offset();
        }
        if batches.is_empty() {
            // Compaction has removed all records below the outdated end offset.
            assert!(end <= holes_below, "nothing at {next} below {end}");
            *next = end;
        }
        Some(batches.len() as u64)
    }
}

/// Returns a batch whose records have their own offsets as their values.
fn batch(first: i64, count: i64) -> Batch {
    let mut builder = BatchBuilder::new();
    for offset in first..first + count {
        let key = (offset % KEYS).to_be_bytes();
        builder.push(NOW + offset, Some(&key), Some(&offset.to_be_bytes()), &[]);
    }
    builder.build().unwrap()
}

fn check(batch: &Batch) {
    for record in batch.records(1 << 20).unwrap() {
        let record = record.unwrap();
        assert_eq!(record.value.as_deref(), Some(&record.offset.to_be_bytes()[..]));
        assert_eq!(record.timestamp, NOW + record.offset);
    }
}

/// Appends this many batches and calls `change` after each, while other threads read.
fn with_readers(
    settings: LogSettings,
    batches: i64,
    change: impl Fn(&Directory, &SharedLog<'_>, i64),
) {
    let root = tempfile::tempdir().unwrap();
    // Few files stay open, so they are reopened often, under their current names.
    let directory = open(root.path(), 4);
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    let shared =
        SharedLog { log: &log, holes_below: AtomicI64::new(0), ended: AtomicBool::new(false) };
    std::thread::scope(|scope| {
        let readers = [
            scope.spawn(|| shared.follow(500)),
            scope.spawn(|| shared.read_repeatedly(700)),
            scope.spawn(|| shared.read_repeatedly(100_000)),
        ];
        let end_guard = EndGuard(&shared.ended);
        for at in 0..batches {
            let batch = batch(log.end_offset(), 1 + at % 4);
            log.append(&batch, 0, NOW).unwrap();
            change(&directory, &shared, at);
        }
        drop(end_guard);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
    assert!(!directory.is_offline());
}

fn open(root: &Path, files_max: usize) -> Directory {
    Directory::open(disk::real(), root, &identity(), files_max, NOW).unwrap()
}

/// Tells the readers that the changes have ended, even after a panic.
struct EndGuard<'a>(&'a AtomicBool);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

#[test]
fn readers_see_all_of_a_log_that_grows() {
    with_readers(settings(), 1500, |_, shared, at| {
        if at % 100 == 0 {
            shared.log.flush().unwrap();
        }
    });
}

#[test]
fn readers_see_all_of_a_log_under_retention() {
    let small = LogSettings { retention_bytes: 12_000, ..settings() };
    with_readers(small, 1000, |_, shared, at| {
        let log = shared.log;
        if at % 20 == 0 {
            log.retain(log.end_offset(), NOW).unwrap();
        }
        if at % 97 == 0 {
            let middle = i64::midpoint(log.start_offset(), log.end_offset());
            assert_eq!(log.delete_records(middle).unwrap(), middle);
        }
    });
}

#[test]
fn readers_see_all_of_a_log_under_compaction() {
    let compacted = LogSettings { delete: false, compact: true, ..settings() };
    with_readers(compacted, 800, compact);
}

#[test]
fn readers_see_all_of_a_log_under_compaction_and_retention() {
    let both = LogSettings { retention_bytes: 9000, compact: true, ..settings() };
    with_readers(both, 800, |directory, shared, at| {
        compact(directory, shared, at);
        if at % 30 == 0 {
            let log = shared.log;
            log.retain(log.end_offset(), NOW).unwrap();
        }
    });
}

fn compact(directory: &Directory, shared: &SharedLog<'_>, at: i64) {
    if at % 50 != 49 {
        return;
    }
    let log = shared.log;
    let cleaned = directory.cleaned_offset(NAME);
    let dirty = log.dirty_range(cleaned, log.end_offset(), NOW).unwrap();
    shared.holes_below.fetch_max(dirty.end, Ordering::AcqRel);
    log.compact(&dirty, &COMPACTION, NOW, &mut |_| PaceDecision::Continue).unwrap();
}

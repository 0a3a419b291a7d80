//! A log's position in the journal of its directory's [group commit](crate::directory).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use super::{Log, writer::LogWriter};
use crate::directory::{CommitFrame, JOURNAL_ENTRY_BYTES_MAX};

/// The position of a log that must not use the journal. A replay only adds bytes to files that exist, so any change other than an append to
/// the active segment keeps the log out of the journal until its next flush.
const EXCLUDED: i64 = -1;

/// The part of a log that the journal has. The position changes under the writer's lock. The journal's thread reads it without that lock,
/// so that it does not wait for a truncation.
#[derive(Debug)]
pub(super) struct JournalCursor {
    /// The size up to which the active segment is durable or in a commit, or [`EXCLUDED`].
    position: AtomicI64,
    /// The generation (one use of a journal file) that has the log's newest entry, or 0 if the log has no valid entry.
    generation: AtomicU64,
}

/// The records that a log has added to a commit.
pub(crate) struct JournaledRecords {
    pub(crate) end_offset: i64,
    /// The log had no entry in this generation before.
    pub(crate) is_first: bool,
}

impl JournalCursor {
    pub(super) fn new(durable_size: Option<u64>) -> Self {
        Self {
            position: AtomicI64::new(durable_size.map_or(EXCLUDED, u64::cast_signed)),
            generation: AtomicU64::new(0),
        }
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Keeps the log out of the journal until its next flush.
    pub(super) fn exclude_until_flush(&self, _: &LogWriter<'_>) {
        self.position.store(EXCLUDED, Relaxed);
    }

    /// Records that the log's files are durable, the active segment up to `size`.
    pub(super) fn advance(&self, _: &LogWriter<'_>, size: u64) {
        self.position.fetch_max(size.cast_signed(), Relaxed);
    }

    /// Records that the journal has voided all entries of the log.
    pub(super) fn note_revoked(&self) {
        self.generation.store(0, Relaxed);
    }

    pub(super) fn copy_to_frame(
        &self,
        log: &Log,
        frame: &mut CommitFrame,
        frame_bytes_max: u64,
        generation: u64,
    ) -> Option<JournaledRecords> {
        // An excluded log may be in a long truncation, so this check precedes the wait for the lock.
        self.position()?;
        let mut writer = log.writer().ok()?;
        let start = self.position()?;
        let end = writer.active().size;
        if !(1..=JOURNAL_ENTRY_BYTES_MAX).contains(&(end - start)) {
            return None;
        }
        let segment = &writer.active().segment;
        let cache = &log.folder.volume.tail_cache;
        let cached = log.view().tail().cached();
        let read = |buffer: &mut [u8], position| {
            cached.and_then(|newest| cache.fill(newest, position, buffer)).or_else(|| {
                let file = segment.log.open(&log.folder).ok()?;
                (file.read_at(buffer, position).ok()? == buffer.len()).then_some(())
            })
        };
        frame.add((&log.name(), segment.base_offset), (start, end), frame_bytes_max, read)?;
        self.advance(&writer, end);
        writer.unsynced_mut().note_journaled();
        Some(JournaledRecords {
            end_offset: writer.next_offset(),
            is_first: self.generation.swap(generation, Relaxed) != generation,
        })
    }

    fn position(&self) -> Option<u64> {
        u64::try_from(self.position.load(Relaxed)).ok()
    }
}

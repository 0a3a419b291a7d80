//! A log's part in [group commit](crate::directory).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use super::{Log, Writer};
use crate::{
    directory::{ENTRY_MAX, Frame},
    error::Error,
    mutex::lock,
};

const BARRED: i64 = -1;

/// The fields change under the writer's lock. The journal's thread reads them without it, so that it does not wait for a truncation.
#[derive(Debug)]
pub(super) struct Journaling {
    /// The size up to which the active segment is durable, or is in a commit. [`BARRED`] from any other change than an append to that segment
    /// until the next flush, because a replay only adds bytes to files that exist.
    position: AtomicI64,
    /// The journal's generation with the newest entry. 0 if no entry counts.
    generation: AtomicU64,
}

pub(crate) struct Copied {
    pub(crate) end_offset: i64,
    /// The log had no entry in this generation.
    pub(crate) is_first: bool,
}

impl Journaling {
    pub(super) fn new(durable_size: Option<u64>) -> Self {
        Self {
            position: AtomicI64::new(durable_size.map_or(BARRED, u64::cast_signed)),
            generation: AtomicU64::new(0),
        }
    }

    pub(super) fn bar(&self, _: &Writer) {
        self.position.store(BARRED, Relaxed);
    }

    /// The files are on the disk, the active segment up to this size.
    pub(super) fn allow(&self, _: &Writer, durable_size: u64) {
        self.position.fetch_max(durable_size.cast_signed(), Relaxed);
    }
}

impl Log {
    /// Adds the bytes that are not durable yet to a frame of at most `room` bytes. `None` if the log's own files must be flushed instead.
    pub(crate) fn copy_to_journal(
        &self,
        frame: &mut Frame,
        room: u64,
        generation: u64,
    ) -> Option<Copied> {
        let position = || u64::try_from(self.journaling.position.load(Relaxed)).ok();
        position()?;
        let mut writer = self.writer().ok()?;
        let position = position()?;
        let end = writer.active.size;
        if !(1..=ENTRY_MAX).contains(&(end - position)) {
            return None;
        }
        let segment = &writer.active.segment;
        let cache = &self.place.volume.tail_cache;
        let cached = self.view().tail.cached;
        let read = |buffer: &mut [u8], from| {
            cached.and_then(|it| cache.fill(it, from, buffer)).or_else(|| {
                let file = segment.log.get(&self.place).ok()?;
                (file.read_at(buffer, from).ok()? == buffer.len()).then_some(())
            })
        };
        frame.add((&self.name(), segment.base_offset), (position, end), room, read)?;
        self.journaling.allow(&writer, end);
        writer.unflushed_since = None;
        Some(Copied {
            end_offset: writer.next_offset,
            is_first: self.journaling.generation.swap(generation, Relaxed) != generation,
        })
    }

    /// The commit with the records below `end_offset` is on the disk.
    pub(crate) fn note_journaled(&self, end_offset: i64) {
        let mut view = self.view_mut();
        view.flushed_offset = view.flushed_offset.max(end_offset);
        view.assert_invariants();
    }

    pub(crate) fn is_in_journal(&self) -> bool {
        self.place.volume.is_replayed(self.journaling.generation.load(Relaxed))
    }

    /// [`Self::leave_journal`], for a change that needs no other protection from flushes.
    pub(crate) fn leave_journal_now(&self) -> Result<(), Error> {
        let _no_flush = lock(&self.flushing);
        self.leave_journal()
    }

    /// Makes the log independent of the journal, until its next flush. The caller holds `flushing`, and no other lock of the log.
    pub(super) fn leave_journal(&self) -> Result<(), Error> {
        self.journaling.bar(&*self.writer()?);
        if self.is_in_journal() {
            self.flush_files()?;
            // This also waits for a commit in progress, which would raise the flushed offset after a truncation.
            self.place.volume.revoke(self)?;
            self.journaling.generation.store(0, Relaxed);
        }
        Ok(())
    }
}

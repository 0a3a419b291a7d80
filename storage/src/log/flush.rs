//! Durability: what was appended survives a power cut, and a clean stop leaves nothing to recover.

use std::{
    path::Path,
    sync::{Arc, TryLockError, atomic::Ordering},
};

use super::{Log, Writer};
use crate::{
    checkpoint, disk::Disk, error::Error, mutex::lock, recovery::EPOCHS, segment::Segment,
};

impl Log {
    /// Makes everything appended so far survive a power cut. Returns the offset below which it does.
    pub fn flush(&self) -> Result<i64, Error> {
        let _one = lock(&self.flushing);
        let (flushed, active, size) = self.flush_files()?;
        // A log that was deleted meanwhile has been flushed all the same.
        if let Ok(writer) = self.writer()
            && Arc::ptr_eq(&writer.active.segment, &active)
        {
            self.journaling.allow(&writer, size);
        }
        Ok(flushed)
    }

    /// Returns the flushed offset, and the segment that was active with its flushed size. The caller holds `flushing`.
    pub(super) fn flush_files(&self) -> Result<(i64, Arc<Segment>, u64), Error> {
        // A segment that retention has just taken out is not synced. It must not come back after a power cut.
        let no_retention = self.removing();
        let mut writer = self.writer()?;
        let target = writer.next_offset;
        let active = Arc::clone(&writer.active.segment);
        let size = writer.active.size;
        if self.view().recovery_point == target && !writer.dir_changed && !writer.epochs_changed {
            return Ok((target, active, size));
        }
        let sealed = std::mem::take(&mut writer.unsynced);
        let dir_changed = std::mem::take(&mut writer.dir_changed);
        let epochs_changed = std::mem::take(&mut writer.epochs_changed);
        let created = std::mem::take(&mut writer.created);
        let bytes = self.unflushed.swap(0, Ordering::Relaxed);
        writer.unflushed_since = None;
        drop((writer, no_retention));

        // A failure takes the directory offline, so there is nothing to put back.
        for segment in sealed {
            self.unless_deleted(&segment, |it| it.sync(true))?;
        }
        self.unless_deleted(&active, |it| it.sync(false))?;
        // Recovery does not look at batches below the flushed offset, so their epochs are written
        // before it moves.
        if epochs_changed {
            self.replace_epochs(checkpoint::replace)?;
        } else if dir_changed {
            self.place.sync_dir()?;
        }
        if created {
            let root = &self.place.volume.root;
            let synced = self.place.disk().sync_dir(root);
            self.place.volume.done("fsync", root, synced)?;
        }
        self.place.volume.flushed(bytes);
        // A truncation meanwhile has taken back what was flushed above it.
        let mut view = self.view_mut();
        view.recovery_point = view.recovery_point.max(target.min(view.end_offset));
        view.flushed_offset = view.flushed_offset.max(view.recovery_point);
        view.assert_invariants();
        let recovery_point = view.recovery_point;
        let flushed = view.flushed_offset;
        drop(view);
        self.place.volume.set_recovery_point(self, recovery_point);
        Ok((flushed, active, size))
    }

    /// Whether a flush would have to wait for another thread. What that one syncs does not count as unflushed any more.
    pub(crate) fn is_flushing(&self) -> bool {
        matches!(self.flushing.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Syncs a segment, unless retention deletes it before or meanwhile.
    fn unless_deleted(
        &self,
        segment: &Segment,
        sync: impl FnOnce(&Segment) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let is_deleted = || {
            let _no_retention = self.removing();
            !self.view().segments.contains_key(&segment.base_offset)
        };
        if is_deleted() {
            // Retention may have failed before its work was on the disk.
            return self.place.volume.check();
        }
        match sync(segment) {
            Err(Error::Gone { .. }) if is_deleted() => Ok(()),
            synced => synced,
        }
    }

    /// Whether `flush.messages` or `flush.ms` ask for a flush.
    pub fn flush_due(&self, now: i64) -> bool {
        let config = self.config();
        if !config.flushes() {
            return false;
        }
        let (flushed, end) = {
            let view = self.view();
            (view.flushed_offset, view.end_offset)
        };
        if flushed == end {
            return false;
        }
        if end - flushed >= config.flush_messages {
            return true;
        }
        let writer = lock(&self.writer);
        writer.unflushed_since.is_some_and(|since| now.saturating_sub(since) >= config.flush_ms)
    }

    /// Completes the files and makes them durable, so that the next opening has nothing to read
    /// again. The log must not be appended to afterwards.
    pub fn close(&self) -> Result<(), Error> {
        if self.complete()? {
            self.sync_files()?;
        }
        self.closed();
        Ok(())
    }

    /// Makes a log durable that is complete, file by file.
    pub(crate) fn sync_files(&self) -> Result<(), Error> {
        self.sync_snapshot(self.flush()?)?;
        let active = Arc::clone(&self.writer()?.active.segment);
        active.sync(true)
    }

    /// Completes the files. False if they have not changed since the log was opened.
    pub(crate) fn complete(&self) -> Result<bool, Error> {
        let mut writer = self.writer()?;
        if !writer.changed {
            return Ok(false);
        }
        writer.active.seal()?;
        let is_blank = writer.active.size == 0 && writer.snapshots.is_empty();
        if writer.producers.is_some() && !is_blank {
            let end = writer.next_offset;
            self.write_snapshot_at(&mut writer, end)?;
        }
        self.remove_stale_snapshots(writer)?;
        Ok(true)
    }

    /// All of the log is on the disk, by whoever has synced it.
    pub(crate) fn closed(&self) {
        let flushed = {
            let mut view = self.view_mut();
            (view.flushed_offset, view.recovery_point) = (view.end_offset, view.end_offset);
            view.segments.values().for_each(|segment| segment.close());
            view.end_offset
        };
        self.forget_all_unflushed();
        self.place.volume.set_recovery_point(self, flushed);
    }

    /// Written at once, so that it is found if the process is killed; synced by the next flush.
    pub(super) fn write_epochs(&self, writer: &mut Writer) -> Result<(), Error> {
        writer.epochs_changed = true;
        writer.changed = true;
        self.replace_epochs(checkpoint::replace_unsynced)
    }

    pub(super) fn replace_epochs(
        &self,
        replace: fn(&dyn Disk, &Path, &[u8]) -> std::io::Result<()>,
    ) -> Result<(), Error> {
        // Two at a time would take the temporary file from each other, and the later content could be the older.
        let _one = lock(&self.epochs_file);
        let content = checkpoint::render_epochs(&self.epochs());
        self.place.at("write", EPOCHS, |path| replace(self.place.disk(), path, &content))
    }
}

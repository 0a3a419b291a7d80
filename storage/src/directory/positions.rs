//! The recovery point, start offset, cleaned offset and high watermark of each log, and the checkpoints that keep them over a restart.
//!
//! A checkpoint may lag, which only costs work, but it must never claim too much. It is therefore lowered before a log is truncated, and a
//! deleted log is removed from it before another log of the same name is created.
//!
//! A high watermark that was not lowered before a truncation would, after a crash, count the replacing records as committed.

use std::{io, sync::Arc};

use super::{
    Volume,
    names::{FolderEntry, FolderState, parse_folder_name},
};
use crate::{
    checkpoint::{self, OffsetsByLog},
    error::Error,
    log::{Log, RecoveryInput, ShutdownKind},
};

/// Below this many logs, a new log is added to the checkpoint of high watermarks at once, because Apache Kafka reads only that file, and
/// rewriting so few lines costs less than the fsync. With more logs, a new log is added to `.sordini_new_logs`.
const REWRITTEN_LOGS_MAX: usize = 1000;

/// The checkpointed offsets of all logs in a directory.
#[derive(Debug)]
pub(super) struct CheckpointedOffsets {
    recovery_points: OffsetCheckpoint,
    start_offsets: OffsetCheckpoint,
    /// The start offsets that are not checkpointed until their log is flushed that far. Otherwise a power cut could leave a log that ends
    /// before its start offset. That log would have lost the state of its producers, and would append their retries again.
    unflushed_starts: OffsetsByLog,
    /// The offsets below which the logs are compacted.
    cleaned: OffsetCheckpoint,
    /// The high watermarks, as the broker has last reported them.
    high_watermarks: OffsetCheckpoint,
    /// The logs that were created since the last report of the high watermarks, each with offset 0. This checkpoint is used if
    /// `high_watermarks` is too large to be rewritten for each new log.
    new_logs: OffsetCheckpoint,
    /// The log is not in a [`super::Directory`], so no checkpoint is written. Its owner stores the offsets that are needed to reopen it.
    standalone: bool,
}

/// Selects one of the checkpoints.
type CheckpointSelector = fn(&mut CheckpointedOffsets) -> &mut OffsetCheckpoint;

const RECOVERY_POINTS: CheckpointSelector = |positions| &mut positions.recovery_points;
const START_OFFSETS: CheckpointSelector = |positions| &mut positions.start_offsets;
const CLEANED: CheckpointSelector = |positions| &mut positions.cleaned;
const HIGH_WATERMARKS: CheckpointSelector = |positions| &mut positions.high_watermarks;
const NEW_LOGS: CheckpointSelector = |positions| &mut positions.new_logs;
const ALL_CHECKPOINTS: [CheckpointSelector; 5] =
    [RECOVERY_POINTS, START_OFFSETS, CLEANED, HIGH_WATERMARKS, NEW_LOGS];

impl Default for CheckpointedOffsets {
    fn default() -> CheckpointedOffsets {
        CheckpointedOffsets {
            recovery_points: OffsetCheckpoint::new("recovery-point-offset-checkpoint"),
            start_offsets: OffsetCheckpoint::new("log-start-offset-checkpoint"),
            unflushed_starts: OffsetsByLog::new(),
            cleaned: OffsetCheckpoint::new("cleaner-offset-checkpoint"),
            high_watermarks: OffsetCheckpoint::new("replication-offset-checkpoint"),
            new_logs: OffsetCheckpoint::new(".sordini_new_logs"),
            standalone: false,
        }
    }
}

impl CheckpointedOffsets {
    /// Creates the positions for a log that is not in a [`super::Directory`].
    pub(super) fn standalone() -> CheckpointedOffsets {
        CheckpointedOffsets { standalone: true, ..CheckpointedOffsets::default() }
    }

    /// Removes a log from all checkpoints in memory.
    fn forget(&mut self, name: &str) {
        for select in ALL_CHECKPOINTS {
            select(self).current.remove(name);
        }
        self.unflushed_starts.remove(name);
    }

    /// Moves a waiting start offset into its checkpoint, as far as the log is flushed.
    fn advance_start(&mut self, name: &str, flushed: i64) {
        let Some(&start) = self.unflushed_starts.get(name) else {
            return;
        };
        let durable = flushed.max(self.start_offsets.get(name).unwrap_or(0));
        self.start_offsets.set(name, start.min(durable));
        if start <= durable {
            self.unflushed_starts.remove(name);
        }
    }
}

/// One checkpoint: the current offsets of the logs, and those that its file has.
#[derive(Debug)]
struct OffsetCheckpoint {
    file: &'static str,
    current: OffsetsByLog,
    written: OffsetsByLog,
}

impl OffsetCheckpoint {
    fn new(file: &'static str) -> OffsetCheckpoint {
        OffsetCheckpoint { file, current: OffsetsByLog::new(), written: OffsetsByLog::new() }
    }

    fn get(&self, name: &str) -> Option<i64> {
        self.current.get(name).copied()
    }

    fn set(&mut self, name: &str, offset: i64) {
        match self.current.get_mut(name) {
            Some(known) => *known = offset,
            None => {
                self.current.insert(name.to_owned(), offset);
            }
        }
    }

    fn rename(&mut self, from: &str, to: &str) {
        if let Some(offset) = self.current.remove(from) {
            self.current.insert(to.to_owned(), offset);
        }
    }

    fn lower(&mut self, name: &str, offset: i64) {
        if let Some(known) = self.current.get_mut(name) {
            *known = offset.min(*known);
        }
    }

    fn has_changed(&self) -> bool {
        self.current != self.written
    }
}

impl Volume {
    pub(super) fn read_checkpoints(&self) -> Result<(), Error> {
        let mut positions = self.positions.lock();
        for select in ALL_CHECKPOINTS {
            let checkpoint = select(&mut positions);
            checkpoint.current = self.read_offsets(checkpoint.file)?;
            checkpoint.written = checkpoint.current.clone();
        }
        Ok(())
    }

    pub(crate) fn write_checkpoints(&self) -> Result<(), Error> {
        self.write_start_offsets()?;
        self.write_recovery_points()?;
        self.write_if(CLEANED, OffsetCheckpoint::has_changed)
    }

    pub(crate) fn write_start_offsets(&self) -> Result<(), Error> {
        self.write_if(START_OFFSETS, OffsetCheckpoint::has_changed)
    }

    pub(super) fn write_recovery_points(&self) -> Result<(), Error> {
        self.write_if(RECOVERY_POINTS, OffsetCheckpoint::has_changed)
    }

    /// Returns the checkpointed offsets with which the log called `name` is opened.
    pub(super) fn recovery_input(&self, name: &str, shutdown: ShutdownKind) -> RecoveryInput {
        let positions = self.positions.lock();
        RecoveryInput {
            shutdown,
            recovery_point: positions.recovery_points.get(name).unwrap_or(0),
            log_start_offset: positions.start_offsets.get(name).unwrap_or(0),
        }
    }

    /// Returns the offset below which the log called `name` is compacted.
    pub(crate) fn cleaned_offset(&self, name: &str) -> Option<i64> {
        self.positions.lock().cleaned.get(name)
    }

    /// Records that the log called `name` is compacted below `offset`, and replaces any earlier value.
    pub(super) fn set_cleaned_offset(&self, name: &str, offset: i64) -> Result<(), Error> {
        self.positions.lock().cleaned.set(name, offset);
        self.write_if(CLEANED, OffsetCheckpoint::has_changed)
    }

    /// Notes that the log is flushed below `offset`.
    pub(crate) fn set_recovery_point(&self, log: &Log, offset: i64) {
        let mut positions = self.positions.lock();
        // The name is read under the lock. A concurrent rename of the log takes the lock later, and so leaves no entry with the old name.
        let name = log.name();
        positions.recovery_points.set(&name, offset);
        positions.advance_start(&name, offset);
    }

    /// Records that the log is compacted below `offset`. A log that is not live is ignored, because a new log may have its name.
    pub(crate) fn note_compacted_below(&self, log: &Log, offset: i64) -> Result<(), Error> {
        let mut positions = self.positions.lock();
        match parse_folder_name(log.name()) {
            Some(FolderEntry { name, state: FolderState::Live }) => {
                positions.cleaned.set(&name, offset)
            }
            _ => return Ok(()),
        }
        drop(positions);
        self.write_if(CLEANED, OffsetCheckpoint::has_changed)
    }

    /// Makes sure that the file has a recovery point of at least `offset`, before compaction leaves gaps below it. Recovery treats a gap
    /// above the recovery point as the effect of a power cut.
    pub(crate) fn ensure_recovery_point_written(
        &self,
        name: &str,
        offset: i64,
    ) -> Result<(), Error> {
        self.write_if(RECOVERY_POINTS, |checkpoint| {
            let written = checkpoint.written.get(name);
            written.is_none_or(|written| *written < offset)
        })
    }

    /// Lowers the log's offsets before it is truncated to `offset`. A file that claims more is rewritten before this returns, because the
    /// records that are appended next are not yet flushed, compacted or committed.
    pub(crate) fn lower_checkpoints(&self, name: &str, offset: i64) -> Result<(), Error> {
        for select in [CLEANED, RECOVERY_POINTS, HIGH_WATERMARKS] {
            select(&mut self.positions.lock()).lower(name, offset);
            self.write_if(select, |checkpoint| {
                let written = checkpoint.written.get(name);
                written.is_some_and(|written| *written > offset)
            })?;
        }
        Ok(())
    }

    /// Notes that the log starts at `offset`, and its first segment at `first`. The checkpoint gets the start offset only if the segments
    /// do not show it, and only as far as the log is `flushed`.
    pub(crate) fn set_start_offset(&self, name: &str, offset: i64, first: i64, flushed: i64) {
        let mut positions = self.positions.lock();
        if offset > first {
            positions.unflushed_starts.insert(name.to_owned(), offset);
            // A flush may have completed since the caller read `flushed`.
            let flushed = flushed.max(positions.recovery_points.get(name).unwrap_or(0));
            positions.advance_start(name, flushed);
        } else {
            positions.unflushed_starts.remove(name);
            positions.start_offsets.current.remove(name);
        }
    }

    /// Notes that the log's producer state is durable up to `offset`, so that a waiting start offset can advance that far.
    pub(crate) fn advance_start(&self, log: &Log, offset: i64) {
        self.positions.lock().advance_start(&log.name(), offset);
    }

    /// Returns the logs whose start offset waits for a flush.
    pub(super) fn logs_with_unflushed_starts(&self) -> Vec<Arc<Log>> {
        let names = Vec::from_iter(self.positions.lock().unflushed_starts.keys().cloned());
        let logs = self.logs();
        names.iter().filter_map(|name| logs.get(name)?.log.upgrade()).collect()
    }

    /// Sets the offsets of a log that is about to get this name, and that is flushed from `start` to `end`.
    pub(super) fn set_restored_offsets(&self, name: &str, start: i64, end: i64) {
        self.set_start_offset(name, start, 0, end);
        self.positions.lock().recovery_points.set(name, end);
    }

    /// Removes a log that is gone from the checkpoints in memory. The files may still name it: see [`Self::remove_from_checkpoint_files`].
    pub(super) fn remove_checkpoint_entries(&self, name: &str) {
        self.positions.lock().forget(name);
    }

    /// Removes a log from the checkpoints in memory and from their files, so that a new log of this name inherits no offset, even after a
    /// crash. A file is rewritten only if it names the log. It then also loses the other logs that were removed from memory.
    pub(super) fn remove_from_checkpoint_files(&self, name: &str) -> Result<(), Error> {
        self.remove_checkpoint_entries(name);
        ALL_CHECKPOINTS.into_iter().try_for_each(|select| {
            self.write_if(select, |checkpoint| checkpoint.written.contains_key(name))
        })
    }

    pub(super) fn rename_checkpoint_entries(&self, from: &str, to: &str) {
        let mut positions = self.positions.lock();
        for select in ALL_CHECKPOINTS {
            select(&mut positions).rename(from, to);
        }
        if let Some(start) = positions.unflushed_starts.remove(from) {
            positions.unflushed_starts.insert(to.to_owned(), start);
        }
    }

    /// Returns the checkpointed high watermark of the log called `name`.
    pub(super) fn checkpointed_high_watermark(&self, name: &str) -> Option<i64> {
        let positions = self.positions.lock();
        positions.high_watermarks.get(name).or(positions.new_logs.get(name))
    }

    /// Returns a lower bound of the end offset of the log called `name`, if a checkpoint names the log.
    pub(super) fn checkpointed_end(&self, name: &str) -> Option<i64> {
        let flushed = self.positions.lock().recovery_points.get(name);
        self.checkpointed_high_watermark(name).max(flushed)
    }

    /// Adds new logs to a checkpoint, and returns when it is durable.
    pub(super) fn note_new_logs(&self, names: &[String]) -> Result<(), Error> {
        let mut positions = self.positions.lock();
        let is_small = positions.high_watermarks.current.len() < REWRITTEN_LOGS_MAX;
        let select = if is_small { HIGH_WATERMARKS } else { NEW_LOGS };
        for name in names {
            if !positions.high_watermarks.written.contains_key(name) {
                select(&mut positions).set(name, 0);
            }
        }
        drop(positions);
        self.write_if(select, OffsetCheckpoint::has_changed)
    }

    /// Writes the high watermarks of all logs, if they have changed.
    ///
    /// `current` is called under the lock of the positions, so that its result cannot undo a concurrent [`Self::lower_checkpoints`].
    pub(super) fn checkpoint_high_watermarks(
        &self,
        current: impl FnOnce() -> OffsetsByLog,
    ) -> Result<(), Error> {
        {
            let mut positions = self.positions.lock();
            positions.high_watermarks.current = current();
        }
        self.write_if(HIGH_WATERMARKS, OffsetCheckpoint::has_changed)?;
        // In this order, one of the two files names a new log at whatever moment the process crashes.
        self.positions.lock().new_logs.current.clear();
        self.write_if(NEW_LOGS, OffsetCheckpoint::has_changed)
    }

    /// Rewrites a checkpoint if `needed` returns true for it. On return, the file has the offsets from before the call.
    ///
    /// Logs can update their positions while the file is written. Another writer waits, and may then find that its work is done.
    fn write_if(
        &self,
        select: CheckpointSelector,
        needed: impl FnOnce(&OffsetCheckpoint) -> bool,
    ) -> Result<(), Error> {
        let _writer = self.checkpoint_writer.lock();
        let (file, offsets) = {
            let mut positions = self.positions.lock();
            let standalone = positions.standalone;
            let checkpoint = select(&mut positions);
            if standalone || !needed(checkpoint) {
                return Ok(());
            }
            (checkpoint.file, checkpoint.current.clone())
        };
        self.write_offsets(file, &offsets)?;
        select(&mut self.positions.lock()).written = offsets;
        Ok(())
    }

    fn read_offsets(&self, name: &str) -> Result<OffsetsByLog, Error> {
        let path = self.root.join(name);
        match checkpoint::read_offsets(&*self.disk, &path) {
            // Without the checkpoint, more records are scanned and fetched again, which is safe.
            Err(err) if err.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(path = %path.display(), "damaged checkpoint ignored");
                Ok(OffsetsByLog::new())
            }
            read => self.check_io("read", &path, read),
        }
    }

    fn write_offsets(&self, name: &str, offsets: &OffsetsByLog) -> Result<(), Error> {
        self.check_online()?;
        let path = self.root.join(name);
        let done = checkpoint::write_offsets(&*self.disk, &path, offsets);
        self.check_io("write", &path, done)
    }
}

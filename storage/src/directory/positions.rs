//! How far each log is flushed, compacted and committed and where it starts, and the checkpoints that say so after a restart.
//!
//! A checkpoint may say less than is true, which costs work, and never more: it is corrected before a log is cut, and
//! is rid of a deleted log before another of the same name begins.
//!
//! A high watermark that was not lowered before a truncation would, after a crash, count the replacing records as committed.

use std::{
    io,
    sync::{Arc, MutexGuard},
};

use super::{
    Volume,
    names::{Found, State, found},
};
use crate::{
    checkpoint::{self, Offsets},
    error::Error,
    log::{Log, Shutdown, Start},
    mutex::lock,
};

/// Below this many logs, a new one goes into the checkpoint of high watermarks at once. Its fsync costs more than its lines, and
/// Apache Kafka reads only that file.
const REWRITTEN_MAX: usize = 1000;

/// How far logs are flushed and where they start, by name.
#[derive(Debug)]
pub(super) struct Positions {
    recovery: Checkpoint,
    starts: Checkpoint,
    /// Start offsets that wait for a flush of their log. After a power cut, a log that ends before its start offset would have lost
    /// the state of its producers, and accept their retries again.
    unflushed_starts: Offsets,
    /// How far they are compacted.
    cleaned: Checkpoint,
    /// Their high watermarks, as their owner has last told them.
    committed: Checkpoint,
    /// The logs that have begun since then, at offset 0, if `committed` is too large to be rewritten for each.
    begun: Checkpoint,
    /// A log that is not in a [`super::Directory`]: its owner keeps what it needs to open it again.
    lone: bool,
}

/// One of the checkpoints.
type Which = fn(&mut Positions) -> &mut Checkpoint;

const RECOVERY: Which = |positions| &mut positions.recovery;
const STARTS: Which = |positions| &mut positions.starts;
const CLEANED: Which = |positions| &mut positions.cleaned;
const COMMITTED: Which = |positions| &mut positions.committed;
const BEGUN: Which = |positions| &mut positions.begun;
const ALL: [Which; 5] = [RECOVERY, STARTS, CLEANED, COMMITTED, BEGUN];

impl Default for Positions {
    fn default() -> Positions {
        Positions {
            recovery: Checkpoint::new("recovery-point-offset-checkpoint"),
            starts: Checkpoint::new("log-start-offset-checkpoint"),
            unflushed_starts: Offsets::new(),
            cleaned: Checkpoint::new("cleaner-offset-checkpoint"),
            committed: Checkpoint::new("replication-offset-checkpoint"),
            begun: Checkpoint::new(".sordini_new_logs"),
            lone: false,
        }
    }
}

impl Positions {
    /// Of a log that is not in a [`super::Directory`].
    pub(super) fn lone() -> Positions {
        Positions { lone: true, ..Positions::default() }
    }

    /// Forgets all that is known of a log.
    fn forget(&mut self, name: &str) {
        for which in ALL {
            which(self).now.remove(name);
        }
        self.unflushed_starts.remove(name);
    }

    /// Moves a waiting start offset into its checkpoint, as far as the log is flushed.
    fn advance_start(&mut self, name: &str, flushed: i64) {
        let Some(&start) = self.unflushed_starts.get(name) else {
            return;
        };
        let durable = flushed.max(self.starts.get(name).unwrap_or(0));
        self.starts.set(name, start.min(durable));
        if start <= durable {
            self.unflushed_starts.remove(name);
        }
    }
}

/// Offsets of logs, and what the file has of them.
#[derive(Debug)]
struct Checkpoint {
    file: &'static str,
    now: Offsets,
    written: Offsets,
}

impl Checkpoint {
    fn new(file: &'static str) -> Checkpoint {
        Checkpoint { file, now: Offsets::new(), written: Offsets::new() }
    }

    fn get(&self, name: &str) -> Option<i64> {
        self.now.get(name).copied()
    }

    fn set(&mut self, name: &str, offset: i64) {
        match self.now.get_mut(name) {
            Some(known) => *known = offset,
            None => {
                self.now.insert(name.to_owned(), offset);
            }
        }
    }

    fn rename(&mut self, from: &str, to: &str) {
        if let Some(offset) = self.now.remove(from) {
            self.now.insert(to.to_owned(), offset);
        }
    }

    fn lower(&mut self, name: &str, offset: i64) {
        if let Some(known) = self.now.get_mut(name) {
            *known = offset.min(*known);
        }
    }

    fn has_changed(&self) -> bool {
        self.now != self.written
    }
}

impl Volume {
    pub(super) fn read_positions(&self) -> Result<(), Error> {
        let mut positions = self.positions();
        for which in ALL {
            let checkpoint = which(&mut positions);
            checkpoint.now = self.read_offsets(checkpoint.file)?;
            checkpoint.written = checkpoint.now.clone();
        }
        Ok(())
    }

    pub(crate) fn write_positions(&self) -> Result<(), Error> {
        self.write_start_offsets()?;
        self.write_recovery_points()?;
        self.write_if(CLEANED, Checkpoint::has_changed)
    }

    pub(crate) fn write_start_offsets(&self) -> Result<(), Error> {
        self.write_if(STARTS, Checkpoint::has_changed)
    }

    pub(super) fn write_recovery_points(&self) -> Result<(), Error> {
        self.write_if(RECOVERY, Checkpoint::has_changed)
    }

    /// How the log called `name` is to be opened.
    pub(super) fn start_of(&self, name: &str, shutdown: Shutdown) -> Start {
        let positions = self.positions();
        Start {
            shutdown,
            recovery_point: positions.recovery.get(name).unwrap_or(0),
            log_start_offset: positions.starts.get(name).unwrap_or(0),
        }
    }

    /// How far the log called `name` is compacted.
    pub(crate) fn cleaned_offset(&self, name: &str) -> Option<i64> {
        self.positions().cleaned.get(name)
    }

    /// The log called `name` is compacted below `offset`, whatever is known of it here.
    pub(super) fn set_cleaned_offset(&self, name: &str, offset: i64) -> Result<(), Error> {
        self.positions().cleaned.set(name, offset);
        self.write_if(CLEANED, Checkpoint::has_changed)
    }

    /// The log is on the disk below `offset`.
    pub(crate) fn set_recovery_point(&self, log: &Log, offset: i64) {
        let mut positions = self.positions();
        // Asked for under the lock: who renames a log comes here afterwards to have it forgotten.
        let name = log.name();
        positions.recovery.set(&name, offset);
        positions.advance_start(&name, offset);
    }

    /// The log is compacted below `offset`. Nothing is noted of one on its way out: one of the same
    /// name may have begun.
    pub(crate) fn set_cleaned(&self, log: &Log, offset: i64) -> Result<(), Error> {
        let mut positions = self.positions();
        match found(log.name()) {
            Some(Found { name, state: State::Live }) => positions.cleaned.set(&name, offset),
            _ => return Ok(()),
        }
        drop(positions);
        self.write_if(CLEANED, Checkpoint::has_changed)
    }

    /// Makes sure that the file says so too, before compaction leaves gaps below: recovery takes a
    /// gap above for what a power cut has left.
    pub(crate) fn write_recovery_point(&self, name: &str, offset: i64) -> Result<(), Error> {
        self.write_if(RECOVERY, |checkpoint| {
            let written = checkpoint.written.get(name);
            written.is_none_or(|written| *written < offset)
        })
    }

    /// The log is to be cut at `offset`. If a file says that more of it is on the disk, compacted or committed, the file
    /// is corrected before this returns: what will be appended there is not.
    pub(crate) fn lower_positions(&self, name: &str, offset: i64) -> Result<(), Error> {
        for which in [CLEANED, RECOVERY, COMMITTED] {
            which(&mut self.positions()).lower(name, offset);
            self.write_if(which, |checkpoint| {
                let written = checkpoint.written.get(name);
                written.is_some_and(|written| *written > offset)
            })?;
        }
        Ok(())
    }

    /// The log starts at `offset`; its first segment at `first`. Only what its files do not tell
    /// goes into the checkpoint, and no more than is `flushed`.
    pub(crate) fn set_start_offset(&self, name: &str, offset: i64, first: i64, flushed: i64) {
        let mut positions = self.positions();
        if offset > first {
            positions.unflushed_starts.insert(name.to_owned(), offset);
            // A flush may have ended since the caller has looked.
            let flushed = flushed.max(positions.recovery.get(name).unwrap_or(0));
            positions.advance_start(name, flushed);
        } else {
            positions.unflushed_starts.remove(name);
            positions.starts.now.remove(name);
        }
    }

    /// The state of the log's producers is on the disk up to `offset`.
    pub(crate) fn advance_start(&self, log: &Log, offset: i64) {
        self.positions().advance_start(&log.name(), offset);
    }

    /// The logs whose start offset waits for a flush.
    pub(super) fn logs_with_unflushed_starts(&self) -> Vec<Arc<Log>> {
        let names = Vec::from_iter(self.positions().unflushed_starts.keys().cloned());
        let logs = self.logs();
        names.iter().filter_map(|name| logs.get(name)?.log.upgrade()).collect()
    }

    /// A log that is on the disk from `start` to `end` is about to get this name.
    pub(super) fn set_returning(&self, name: &str, start: i64, end: i64) {
        self.set_start_offset(name, start, 0, end);
        self.positions().recovery.set(name, end);
    }

    /// The log is not there any more. The files may go on naming it: see [`Self::forget_on_disk`].
    pub(super) fn forget(&self, name: &str) {
        self.positions().forget(name);
    }

    /// A log of this name is about to begin, and nothing of an earlier one holds for it: neither now
    /// nor after a crash. A file is written only if it names the log, and is then rid of all that were
    /// forgotten.
    pub(super) fn forget_on_disk(&self, name: &str) -> Result<(), Error> {
        self.forget(name);
        ALL.into_iter()
            .try_for_each(|which| self.write_if(which, |one| one.written.contains_key(name)))
    }

    pub(super) fn move_positions(&self, from: &str, to: &str) {
        let mut positions = self.positions();
        for which in ALL {
            which(&mut positions).rename(from, to);
        }
        if let Some(start) = positions.unflushed_starts.remove(from) {
            positions.unflushed_starts.insert(to.to_owned(), start);
        }
    }

    /// Up to where the log called `name` was committed when that was last written.
    pub(super) fn committed_offset(&self, name: &str) -> Option<i64> {
        let positions = self.positions();
        positions.committed.get(name).or(positions.begun.get(name))
    }

    /// How far the log called `name` has reached at least, if a checkpoint names it.
    pub(super) fn known_end(&self, name: &str) -> Option<i64> {
        let flushed = self.positions().recovery.get(name);
        self.committed_offset(name).max(flushed)
    }

    /// Returns when a file on the disk names these logs.
    pub(super) fn note_begun(&self, names: &[String]) -> Result<(), Error> {
        let mut positions = self.positions();
        let is_small = positions.committed.now.len() < REWRITTEN_MAX;
        let which = if is_small { COMMITTED } else { BEGUN };
        for name in names {
            if !positions.committed.written.contains_key(name) {
                which(&mut positions).set(name, 0);
            }
        }
        drop(positions);
        self.write_if(which, Checkpoint::has_changed)
    }

    /// Writes the high watermarks of all logs, if they have changed.
    ///
    /// `current` is called under the lock: of a log that is cut meanwhile, the lower offset is the one that stays.
    pub(super) fn write_committed(&self, current: impl FnOnce() -> Offsets) -> Result<(), Error> {
        {
            let mut positions = self.positions();
            positions.committed.now = current();
        }
        self.write_if(COMMITTED, Checkpoint::has_changed)?;
        // In this order, one of the two files names a new log whenever the process dies.
        self.positions().begun.now.clear();
        self.write_if(BEGUN, Checkpoint::has_changed)
    }

    /// Replaces a checkpoint if `needed` says so of what is known and what the file has. Returns when the
    /// file has what was known before the call.
    ///
    /// Logs go on noting their positions while the disk is waited for. Another writer waits, and may then
    /// find its work done.
    fn write_if(
        &self,
        which: Which,
        needed: impl FnOnce(&Checkpoint) -> bool,
    ) -> Result<(), Error> {
        let _one = lock(&self.writing);
        let (file, offsets) = {
            let mut positions = self.positions();
            let lone = positions.lone;
            let checkpoint = which(&mut positions);
            if lone || !needed(checkpoint) {
                return Ok(());
            }
            (checkpoint.file, checkpoint.now.clone())
        };
        self.write_offsets(file, &offsets)?;
        which(&mut self.positions()).written = offsets;
        Ok(())
    }

    fn read_offsets(&self, name: &str) -> Result<Offsets, Error> {
        let path = self.root.join(name);
        match checkpoint::read_offsets(&*self.disk, &path) {
            // Without it, more is scanned and fetched again, which is safe.
            Err(err) if err.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(path = %path.display(), "damaged checkpoint ignored");
                Ok(Offsets::new())
            }
            read => self.done("read", &path, read),
        }
    }

    fn write_offsets(&self, name: &str, offsets: &Offsets) -> Result<(), Error> {
        self.check()?;
        let path = self.root.join(name);
        let done = checkpoint::write_offsets(&*self.disk, &path, offsets);
        self.done("write", &path, done)
    }

    fn positions(&self) -> MutexGuard<'_, Positions> {
        lock(&self.positions)
    }
}

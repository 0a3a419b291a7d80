//! Group commit: one write and one sync make the newest records of many logs durable.
//!
//! `docs/internals/log.md` explains the design. The code here keeps these rules:
//!
//! - Every start that finds a journal [replays](replay) it before any log is opened.
//! - A commit does not move recovery points, so recovery rebuilds the indexes and the producer state of the replayed records.
//! - The journal alternates between two files. Each use of a file is a *generation*. A file is used again only after a checkpoint has
//!   flushed its logs and retired it.
//! - A log [leaves](Log::leave_journal) the journal before any change other than an append.

mod format;
pub(super) mod replay;

use std::{
    io::IoSlice,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use self::format::BLOCK;
pub(crate) use self::format::CommitFrame;
pub(super) use self::format::FILES;
use super::{Volume, flusher::in_parallel, space::WritePurpose};
use crate::{
    disk::{File, OpenMode, write_all},
    error::Error,
    log::Log,
};

/// The largest number of new bytes that the journal takes from one log in a commit. With more, the log's own file is synced, which costs
/// little compared with writing them twice.
pub(crate) const JOURNAL_ENTRY_BYTES_MAX: u64 = 256 << 10;

/// A journal file's size limit is the size of the file system divided by this number, clamped to [`FILE_BYTES_MIN`] and [`FILE_BYTES_MAX`].
/// The frame that one commit writes may be as large as a file, and is held in memory.
const FILE_SIZE_DIVISOR: u64 = 256;
const FILE_BYTES_MIN: u64 = 32 << 10;
const FILE_BYTES_MAX: usize = 64 << 20;

/// A file reaches its size limit in this many steps.
const GROWTH_STEPS: u64 = 64;

/// The next commit goes to the other file when the room in this one is less than the size limit divided by this number.
const SWITCH_DIVISOR: u64 = 8;

/// A checkpoint of more logs than this syncs the whole file system instead of each log.
const FLUSHED_LOGS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct CommitJournal {
    /// A commit holds this lock from its first entry until its logs have noted the sync.
    files: Mutex<JournalFiles>,
    /// A thread holds this lock while it waits for `files`. The next commit therefore cannot overtake a log that waits to leave the
    /// journal.
    turnstile: Mutex<()>,
    /// The newest generation that no replay reads any more.
    retired_generation: AtomicU64,
}

#[derive(Default)]
struct JournalFiles {
    /// The number of the current use of a file, counted from 1. It is 0 before the first commit.
    generation: u64,
    /// A random number that tells the frames of this generation from older ones, and from records that look like frames.
    salt: u64,
    /// The two files with their sizes in bytes, indexed by the generation modulo 2.
    open: [Option<(Arc<dyn File>, u64)>; 2],
    /// The position of the next frame.
    end: u64,
    size_max: u64,
    /// The logs with entries in this generation.
    logs: Vec<Arc<Log>>,
    /// The frame of the current commit. Its memory is reused by the next one.
    frame: CommitFrame,
}

/// A full file, whose logs must be flushed before it is used again.
pub(super) struct JournalCheckpoint {
    generation: u64,
    file: Arc<dyn File>,
    logs: Vec<Arc<Log>>,
}

impl Volume {
    /// Makes the records of these logs durable. A log that the journal cannot take keeps its flushed offset.
    pub(super) fn commit<'a>(&self, logs: impl Iterator<Item = &'a Arc<Log>>) -> Result<(), Error> {
        let mut guard = self.journal.files();
        let files = &mut *guard;
        let room = self.switch_file_if_full(files)?;
        files.frame.clear();
        let mut copy = |log: &'a Arc<Log>| {
            let entry = log.copy_to_journal(&mut files.frame, room, files.generation)?;
            files.logs.extend(entry.is_first.then(|| Arc::clone(log)));
            Some((log, entry.end_offset))
        };
        let copied: Vec<(&Arc<Log>, i64)> = logs.filter_map(&mut copy).collect();
        if !copied.is_empty() {
            let step = files.size_max / GROWTH_STEPS;
            self.calls.flushes.count(|| self.write_frame(files, step))?;
        }
        for (log, end_offset) in copied {
            log.note_journaled(end_offset);
        }
        Ok(())
    }

    /// Whether this generation is not retired yet, so that a replay could read its entries.
    pub(crate) fn is_generation_live(&self, generation: u64) -> bool {
        self.journal.retired_generation.load(Ordering::Acquire) < generation
    }

    /// Writes and syncs a frame that makes a replay ignore the log's earlier entries. The log must have been flushed.
    pub(crate) fn revoke_entries(&self, log: &Log) -> Result<(), Error> {
        let mut files = self.journal.files();
        files.logs.retain(|other| !std::ptr::eq(&**other, log));
        files.frame.clear();
        files.frame.revoke_entries(&log.name());
        // The file is not padded with zeros, because this may be a deletion that makes room on a full disk.
        self.write_frame(&mut files, 1)
    }

    /// Flushes the logs of a full journal file, and then retires the file by zeroing its first block.
    pub(super) fn checkpoint(
        &self,
        JournalCheckpoint { generation, file, logs }: JournalCheckpoint,
    ) -> Result<(), Error> {
        match self
            .held_lock()
            .filter(|lock| FLUSHED_LOGS_MAX < logs.len() && lock.reports_failed_writes())
        {
            Some(lock) => self.check_io("sync", &self.root, lock.sync_filesystem())?,
            // The results are ignored: a failure takes the directory offline, which is checked below, and a log that is gone has left the
            // journal.
            None => in_parallel(logs, |log| drop(log.is_in_journal().then(|| log.flush()))),
        }
        self.check_online()?;
        debug_assert!(
            !self.is_generation_live(generation - 1),
            "generation {generation} is retired before the previous one"
        );
        let path = self.root.join(FILES[file_index(generation)]);
        self.check_io("write", &path, write_all(&*file, &mut [IoSlice::new(&[0; BLOCK])], 0))?;
        self.check_io("fsync", &path, file.sync())?;
        self.journal.retired_generation.store(generation, Ordering::Release);
        Ok(())
    }

    /// Drops the logs, which would otherwise keep the volume alive. No commit may follow.
    pub(super) fn close_journal(&self) {
        self.journal.files().logs.clear();
    }

    /// Removes the files at a clean shutdown. All logs must be flushed.
    pub(super) fn remove_journal(&self) -> Result<(), Error> {
        let mut files = self.journal.files();
        let generation = files.generation;
        if files.open.iter().any(Option::is_some) {
            replay::remove(self, [file_index(generation + 1), file_index(generation)])?;
        }
        files.open = [None, None];
        self.journal.retired_generation.store(generation, Ordering::Release);
        Ok(())
    }

    /// Begins the next generation if that is due and possible. Returns the largest size of the next frame, in bytes.
    fn switch_file_if_full(&self, files: &mut JournalFiles) -> Result<u64, Error> {
        self.check_online()?;
        if files.generation == 0 {
            let total = self.check_io("stat", &self.root, self.disk.space(&self.root))?.total;
            let largest = protocol::memory::scaled(FILE_BYTES_MAX) as u64;
            files.size_max = (total / FILE_SIZE_DIVISOR).clamp(FILE_BYTES_MIN, largest);
            files.begin_generation();
        }
        let is_full = 0 < files.end && self.bytes_left(files) < files.size_max / SWITCH_DIVISOR;
        if let Some((file, _)) = files.open[file_index(files.generation)].clone()
            && is_full
            && !self.is_generation_live(files.generation - 1)
        {
            let generation = files.generation;
            let logs = std::mem::take(&mut files.logs);
            self.queue_checkpoint(JournalCheckpoint { generation, file, logs });
            files.begin_generation();
        }
        Ok(self.bytes_left(files))
    }

    /// Returns the number of bytes left in the current file. A file does not grow on a disk that is nearly full.
    fn bytes_left(&self, files: &JournalFiles) -> u64 {
        let size = files.open[file_index(files.generation)].as_ref().map_or(0, |(_, size)| *size);
        let may_grow = self.file_system.as_ref().is_none_or(|file_system| {
            file_system.fits(WritePurpose::Move, files.size_max.saturating_sub(size))
        });
        let limit = if may_grow { files.size_max } else { size.min(files.size_max) };
        limit.saturating_sub(files.end)
    }

    /// Writes and syncs the frame, even beyond the file's limit. A file that grows is filled with zeros up to a multiple of `step`.
    fn write_frame(&self, files: &mut JournalFiles, step: u64) -> Result<(), Error> {
        self.check_online()?;
        debug_assert!(
            !self.is_generation_live(files.generation.saturating_sub(2)),
            "generation {} overwrites a file that a replay needs",
            files.generation
        );
        let at = file_index(files.generation);
        let fail = |op, err| self.go_offline(op, &self.root.join(FILES[at]), err);
        let (file, size) = match &mut files.open[at] {
            Some(open) => open,
            none => {
                let file = self
                    .open(&self.root.join(FILES[at]), OpenMode::Replace)
                    .map_err(|err| fail("create", err))?;
                self.check_io("fsync", &self.root, self.disk.sync_dir(&self.root))?;
                none.insert((file.into(), 0))
            }
        };
        let frame = files.frame.seal(files.generation, files.salt);
        let end = files.end + frame.len() as u64;
        let grown =
            if *size < end && end < files.size_max { end.next_multiple_of(step) } else { end };
        let zeros = vec![0; usize::try_from(grown - end).unwrap_or(0)];
        write_all(&**file, &mut [IoSlice::new(frame), IoSlice::new(&zeros)], files.end)
            .map_err(|err| fail("write", err))?;
        file.sync().map_err(|err| fail("fsync", err))?;
        *size = grown.max(*size);
        files.end = end;
        Ok(())
    }
}

impl CommitJournal {
    fn files(&self) -> MutexGuard<'_, JournalFiles> {
        let _turnstile = self.turnstile.lock();
        self.files.lock()
    }
}

impl JournalFiles {
    fn begin_generation(&mut self) {
        self.generation += 1;
        self.salt = Uuid::new_v4().as_u64_pair().1;
        self.end = 0;
    }
}

fn file_index(generation: u64) -> usize {
    usize::from(generation % 2 == 1)
}

//! Group commit: one write and one sync make the newest records of many logs durable.
//!
//! Segments are written as always. For logs with `flush.messages` or `flush.ms`, a journal gets a copy of the bytes that their active segments
//! have gained. Every start that finds a journal [replays](replay) it before any log is opened. A commit does not move recovery points, so
//! recovery then rebuilds the indexes and the producer state of those records.
//!
//! - The journal has two files, which take turns. When one is full, a checkpoint flushes its logs and retires it. Requests that find no room
//!   have their own files flushed, as large ones do.
//! - A log [leaves](Log::leave_journal) before it changes in any other way than by an append. It is flushed, and an entry revokes its earlier
//!   ones. A replay therefore undoes no truncation, compaction, move or deletion.
//! - The files grow in steps of zeros, and are then overwritten. Such a sync needs no commit of the file system's own journal.
//! - They exist only from the first group commit to the next clean stop or start.

mod format;
pub(super) mod replay;

use std::{
    io::IoSlice,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use uuid::Uuid;

use self::format::BLOCK;
pub(super) use self::format::FILES;
pub(crate) use self::format::Frame;
use super::{Volume, flusher::side_by_side, space::Purpose};
use crate::{
    disk::{File, Mode, write_all},
    error::Error,
    log::Log,
    mutex::lock,
};

/// More new bytes of one log are not written twice: the sync of their own file costs little beside them.
pub(crate) const ENTRY_MAX: u64 = 256 << 10;

/// A file takes at most this part of the file system, within [`FILE_SIZES`]. A frame may be as large, and is in memory whole.
const FILE_SYSTEM_PARTS: u64 = 256;
const FILE_SIZES: (u64, usize) = (32 << 10, 64 << 20);

/// A file grows in so many steps.
const STEPS: u64 = 64;

/// The next commit goes to the other file when less than this part is left.
const LAST_PART: u64 = 8;

/// A checkpoint of more logs syncs the file system instead of each.
const FLUSHED_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Journal {
    /// Held from the first entry of a commit until its logs know of its sync.
    files: Mutex<Files>,
    /// Taken before `files`, so that a log that leaves gets its turn between two commits.
    turn: Mutex<()>,
    /// No replay reads this generation or an earlier one.
    retired: AtomicU64,
}

#[derive(Default)]
struct Files {
    /// Counts the uses of the files, from 1. 0 before the first commit.
    generation: u64,
    /// Tells the frames of this generation from older ones, and from records that look like frames.
    salt: u64,
    /// By the generation's remainder: each file with its size.
    open: [Option<(Arc<dyn File>, u64)>; 2],
    /// Where the next frame goes.
    end: u64,
    size_max: u64,
    /// The logs with entries in this generation.
    logs: Vec<Arc<Log>>,
    /// Keeps its memory between commits.
    frame: Frame,
}

/// A full file, whose logs must be flushed before it is used again.
pub(super) struct Checkpoint {
    generation: u64,
    file: Arc<dyn File>,
    logs: Vec<Arc<Log>>,
}

impl Volume {
    /// Makes the records of these logs durable. A log that the journal cannot take keeps its flushed offset.
    pub(super) fn commit<'a>(&self, logs: impl Iterator<Item = &'a Arc<Log>>) -> Result<(), Error> {
        let mut guard = self.journal.files();
        let files = &mut *guard;
        let room = self.make_room(files)?;
        files.frame.clear();
        let mut copy = |log: &'a Arc<Log>| {
            let entry = log.copy_to_journal(&mut files.frame, room, files.generation)?;
            files.logs.extend(entry.is_first.then(|| Arc::clone(log)));
            Some((log, entry.end_offset))
        };
        let copied: Vec<(&Arc<Log>, i64)> = logs.filter_map(&mut copy).collect();
        if !copied.is_empty() {
            let step = files.size_max / STEPS;
            self.calls.flushes.count(|| self.write_frame(files, step))?;
        }
        for (log, end_offset) in copied {
            log.note_journaled(end_offset);
        }
        Ok(())
    }

    /// Whether a replay could read entries of this generation.
    pub(crate) fn is_replayed(&self, generation: u64) -> bool {
        self.journal.retired.load(Ordering::Acquire) < generation
    }

    /// Durably voids the entries of a log, whose own files have all their bytes.
    pub(crate) fn revoke(&self, log: &Log) -> Result<(), Error> {
        let mut files = self.journal.files();
        files.logs.retain(|it| !std::ptr::eq(&**it, log));
        files.frame.clear();
        files.frame.revoke(&log.name());
        // No zeros follow, because a deletion may be what makes room on a full disk.
        self.write_frame(&mut files, 1)
    }

    pub(super) fn checkpoint(
        &self,
        Checkpoint { generation, file, logs }: Checkpoint,
    ) -> Result<(), Error> {
        match self.held_lock().filter(|it| FLUSHED_MAX < logs.len() && it.reports_failed_writes()) {
            Some(lock) => self.done("sync", &self.root, lock.sync_filesystem())?,
            // A failure takes the directory offline. A log that is gone has left the journal.
            None => side_by_side(logs, |log| drop(log.is_in_journal().then(|| log.flush()))),
        }
        self.check()?;
        debug_assert!(
            !self.is_replayed(generation - 1),
            "generation {generation} is retired before the previous one"
        );
        let path = self.root.join(FILES[index(generation)]);
        self.done("write", &path, write_all(&*file, &mut [IoSlice::new(&[0; BLOCK])], 0))?;
        self.done("fsync", &path, file.sync())?;
        self.journal.retired.store(generation, Ordering::Release);
        Ok(())
    }

    /// Lets go of the logs, which would otherwise keep the volume alive. No commit may follow.
    pub(super) fn close_journal(&self) {
        self.journal.files().logs.clear();
    }

    /// Removes the files, at a clean stop. All logs must be on the disk.
    pub(super) fn remove_journal(&self) -> Result<(), Error> {
        let mut files = self.journal.files();
        let generation = files.generation;
        if files.open.iter().any(Option::is_some) {
            replay::remove(self, [index(generation + 1), index(generation)])?;
        }
        files.open = [None, None];
        self.journal.retired.store(generation, Ordering::Release);
        Ok(())
    }

    /// Begins the next generation if that is due and possible. Returns how large the next frame may be.
    fn make_room(&self, files: &mut Files) -> Result<u64, Error> {
        self.check()?;
        if files.generation == 0 {
            let total = self.done("stat", &self.root, self.disk.space(&self.root))?.total;
            let largest = protocol::memory::scaled(FILE_SIZES.1) as u64;
            files.size_max = (total / FILE_SYSTEM_PARTS).clamp(FILE_SIZES.0, largest);
            files.begin_generation();
        }
        let is_full = 0 < files.end && self.room(files) < files.size_max / LAST_PART;
        if let Some((file, _)) = files.open[index(files.generation)].clone()
            && is_full
            && !self.is_replayed(files.generation - 1)
        {
            let generation = files.generation;
            let logs = std::mem::take(&mut files.logs);
            self.queue_checkpoint(Checkpoint { generation, file, logs });
            files.begin_generation();
        }
        Ok(self.room(files))
    }

    /// A file does not grow on a disk that is nearly full.
    fn room(&self, files: &Files) -> u64 {
        let size = files.open[index(files.generation)].as_ref().map_or(0, |(_, size)| *size);
        let may_grow = self
            .file_system
            .as_ref()
            .is_none_or(|it| it.fits(Purpose::Move, files.size_max.saturating_sub(size)));
        let limit = if may_grow { files.size_max } else { size.min(files.size_max) };
        limit.saturating_sub(files.end)
    }

    /// Writes and syncs the frame, even beyond the file's limit. A file that grows is filled with zeros up to a multiple of `step`.
    fn write_frame(&self, files: &mut Files, step: u64) -> Result<(), Error> {
        self.check()?;
        debug_assert!(
            !self.is_replayed(files.generation.saturating_sub(2)),
            "generation {} overwrites a file that a replay needs",
            files.generation
        );
        let at = index(files.generation);
        let fail = |op, err| self.fail(op, &self.root.join(FILES[at]), err);
        let (file, size) = match &mut files.open[at] {
            Some(open) => open,
            none => {
                let file = self
                    .open(&self.root.join(FILES[at]), Mode::Replace)
                    .map_err(|err| fail("create", err))?;
                self.done("fsync", &self.root, self.disk.sync_dir(&self.root))?;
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

impl Journal {
    fn files(&self) -> MutexGuard<'_, Files> {
        let _turn = lock(&self.turn);
        lock(&self.files)
    }
}

impl Files {
    fn begin_generation(&mut self) {
        self.generation += 1;
        self.salt = Uuid::new_v4().as_u64_pair().1;
        self.end = 0;
    }
}

fn index(generation: u64) -> usize {
    usize::from(generation % 2 == 1)
}

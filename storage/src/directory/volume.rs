//! The state that all logs of a directory share: the disk, the open files, and the offline flag that a failed call sets.

use std::{
    collections::HashMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Once, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use super::{
    META, call_counters::CallCounters, flusher::Flusher, group_commit::CommitJournal,
    names::is_live, positions::CheckpointedOffsets, space::SpaceTracker,
};
use crate::{
    checkpoint,
    disk::{self, DirectoryLock, Disk, OpenMode},
    error::Error,
    files::{FileCache, LogFolder, read_small},
    log::Log,
    properties::{self, NodeIdentity},
    tail_cache::TailCache,
};

/// The content of the lock file that makes the next start recover as after a power cut. The file otherwise has an id of the running
/// kernel's page cache, by which a start learns that unsynced writes have survived.
pub(super) const NO_PAGE_CACHE_ID: &str = "";

/// The part of a log directory that its logs use.
pub(crate) struct Volume {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) root: PathBuf,
    pub(crate) file_system: Option<Arc<SpaceTracker>>,
    pub(crate) files: FileCache,
    pub(crate) tail_cache: TailCache,
    /// The duration of the slowest append since the value was last taken, in microseconds.
    longest_append_us: AtomicU64,
    is_offline: AtomicBool,
    /// Whether a failure may have lost earlier writes.
    has_lost_writes: AtomicBool,
    lock: OnceLock<Weak<dyn DirectoryLock>>,
    on_offline: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// The callback that runs when a segment is suspected of damage, and needs a scrub.
    pub(crate) on_suspect: OnceLock<Box<dyn Fn() + Send + Sync>>,
    preallocate_warning: Once,
    pub(super) positions: Mutex<CheckpointedOffsets>,
    /// A thread holds this lock while it writes a checkpoint file.
    pub(super) checkpoint_writer: Mutex<()>,
    pub(super) flusher: Flusher,
    pub(super) journal: CommitJournal,
    pub(super) calls: CallCounters,
    logs: Mutex<OpenedLogs>,
    /// The logs that may have periodic work to do, such as a flush or the removal of deleted segments. No other lock is taken under this
    /// one.
    pending: Mutex<Vec<Weak<Log>>>,
}

impl fmt::Debug for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Volume({})", self.root.display())
    }
}

/// The logs that were opened and not removed, by the names of their folders.
#[derive(Default)]
pub(super) struct OpenedLogs {
    by_name: HashMap<String, OpenedLog>,
    /// The number of live logs, whose folder names have no suffix such as `-delete` or `-future`.
    live_count: usize,
}

impl OpenedLogs {
    pub(super) fn insert(&mut self, name: &str, opened: OpenedLog) {
        let is_new = self.by_name.insert(name.to_owned(), opened).is_none();
        self.live_count += usize::from(is_new && is_live(name));
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<OpenedLog> {
        let opened = self.by_name.remove(name)?;
        self.live_count -= usize::from(is_live(name));
        Some(opened)
    }

    pub(super) fn get(&self, name: &str) -> Option<&OpenedLog> {
        self.by_name.get(name)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &OpenedLog> {
        self.by_name.values()
    }

    pub(super) fn live_count_except(&self, name: &str) -> usize {
        self.live_count - usize::from(is_live(name) && self.by_name.contains_key(name))
    }
}

/// Weak references to an opened log and to its folder.
pub(super) struct OpenedLog {
    pub(super) log: Weak<Log>,
    /// The folder has a reference of its own, because the log's segments hold it, and may outlive the log.
    pub(super) folder: Weak<LogFolder>,
}

impl Volume {
    pub(super) fn new(disk: Arc<dyn Disk>, root: PathBuf, files_max: usize) -> Volume {
        Volume {
            file_system: disk.file_system(&root),
            disk,
            root,
            files: FileCache::new(files_max),
            tail_cache: TailCache::default(),
            longest_append_us: AtomicU64::new(0),
            is_offline: AtomicBool::new(false),
            has_lost_writes: AtomicBool::new(false),
            lock: OnceLock::new(),
            on_offline: OnceLock::new(),
            on_suspect: OnceLock::new(),
            preallocate_warning: Once::new(),
            positions: Mutex::default(),
            checkpoint_writer: Mutex::default(),
            flusher: Flusher::default(),
            journal: CommitJournal::default(),
            calls: CallCounters::default(),
            logs: Mutex::default(),
            pending: Mutex::default(),
        }
    }

    /// Creates the volume of a single log that is not in a directory.
    pub(crate) fn standalone(disk: Arc<dyn Disk>, root: PathBuf) -> Volume {
        const FILES_MAX: usize = 16;
        Volume {
            positions: Mutex::new(CheckpointedOffsets::standalone()),
            ..Volume::new(disk, root, FILES_MAX)
        }
    }

    /// Sets the directory's lock, so that a failure can erase the note in the lock file: see [`NO_PAGE_CACHE_ID`].
    pub(super) fn set_lock(&self, lock: &Arc<dyn DirectoryLock>) {
        // The volume is new, so no lock is set yet.
        let _ = self.lock.set(Arc::downgrade(lock));
    }

    pub(super) fn held_lock(&self) -> Option<Arc<dyn DirectoryLock>> {
        self.lock.get().and_then(Weak::upgrade)
    }

    /// Takes the log of this name out of the journal, before another log gets its files or its name.
    pub(super) fn leave_journal(&self, name: &str) -> Result<(), Error> {
        let log = self.logs().by_name.get(name).and_then(|opened| opened.log.upgrade());
        log.filter(|log| log.is_in_journal()).map_or(Ok(()), |log| log.leave_journal())
    }

    /// Registers `wake`, which is called when a failure takes the directory offline, or at once if it is offline already.
    pub(super) fn when_offline(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_offline.set(Box::new(wake));
        if let (Err(_), Some(wake)) = (self.check_online(), self.on_offline.get()) {
            wake();
        }
    }

    /// Fails if a failure has taken the directory offline.
    pub(crate) fn check_online(&self) -> Result<(), Error> {
        if self.is_offline.load(Ordering::Acquire) {
            let dir = self.root.clone();
            return Err(Error::Offline { dir });
        }
        Ok(())
    }

    /// Runs the disk calls of an append, and counts them to detect a [hang](super::call_counters). An append that makes no call, such as a
    /// duplicate, must not count.
    pub(crate) fn watch_for_hang<T>(&self, calls: impl FnOnce() -> T) -> T {
        self.calls.appends.count(calls)
    }

    /// Runs an append, and notes how long it takes.
    pub(crate) fn time_append<T>(&self, append: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let appended = append();
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        // Nearly all appends only load the maximum, so their cores do not contend for its cache line.
        if self.longest_append_us.load(Ordering::Relaxed) < micros {
            self.longest_append_us.fetch_max(micros, Ordering::Relaxed);
        }
        appended
    }

    pub(super) fn take_longest_append(&self) -> Duration {
        Duration::from_micros(self.longest_append_us.swap(0, Ordering::Relaxed))
    }

    /// Opens a file. If the process has no descriptor left, this closes cached files and tries again, because the disk is not at fault.
    pub(crate) fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn disk::File>> {
        match self.disk.open(path, mode) {
            Err(err) if is_out_of_descriptors(&err) => {
                self.files.evict_half();
                self.disk.open(path, mode)
            }
            opened => opened,
        }
    }

    /// Checks the result of a system call. A failure takes the directory offline.
    pub(crate) fn check_io<T>(
        &self,
        op: &'static str,
        path: &Path,
        result: io::Result<T>,
    ) -> Result<T, Error> {
        result.map_err(|source| self.go_offline(op, path, source))
    }

    /// Takes the directory offline because the call `op` has failed, and returns the error for the caller. Only the first failure is
    /// logged.
    pub(crate) fn go_offline(&self, op: &'static str, path: &Path, source: io::Error) -> Error {
        let was_offline = self.is_offline.swap(true, Ordering::AcqRel);
        // This is checked even if the directory is offline already. The first failure may have lost no writes (a missing file, for
        // example), and a sync that was still running may fail afterwards.
        if may_have_lost_writes(op, &source) && !self.has_lost_writes.swap(true, Ordering::AcqRel) {
            self.erase_page_cache_id();
        }
        if !was_offline {
            tracing::error!(
                op,
                path = %path.display(),
                error = %source,
                dir = %self.root.display(),
                "log directory goes offline"
            );
            if let Some(wake) = self.on_offline.get() {
                wake();
            }
        }
        Error::Io { op, path: path.to_owned(), source }
    }

    /// Warns once for the directory that `preallocate` has no effect. The setting is only a hint, so this is not a failure.
    pub(crate) fn warn_cannot_preallocate(&self, err: &io::Error) {
        self.preallocate_warning.call_once(|| {
            tracing::warn!(
                dir = %self.root.display(),
                error = %err,
                "preallocate=true has no effect in this log directory: segments grow as they are written"
            );
        });
    }

    /// Erases the note in the lock file. The next start then checks all unsynced data as after a power cut, even if the machine stays up.
    pub(super) fn erase_page_cache_id(&self) {
        let Some(lock) = self.held_lock() else {
            return;
        };
        if let Err(err) = lock.leave_note(NO_PAGE_CACHE_ID) {
            tracing::error!(
                dir = %self.root.display(),
                error = %err,
                "cannot record that the log directory has failed; restart the machine before you use it again"
            );
        }
    }

    pub(super) fn read_or_create_id(
        &self,
        identity: &NodeIdentity,
        now: i64,
    ) -> Result<Uuid, Error> {
        let path = self.root.join(META);
        let create_id = || {
            let id = properties::new_directory_id();
            self.replace(&path, properties::render_meta(identity, id, now).as_bytes()).map(|()| id)
        };
        let found = self.check_io("read", &path, read_small(&*self.disk, &path))?;
        let Some(found) = found else {
            return create_id();
        };
        match properties::check_meta(&path, &found, identity)? {
            Some(id) => Ok(id),
            // The file was written before directories had ids.
            None => create_id(),
        }
    }

    pub(super) fn replace(&self, path: &Path, content: &[u8]) -> Result<(), Error> {
        self.check_online()?;
        let done = checkpoint::replace(&*self.disk, path, content);
        self.check_io("write", path, done)
    }

    pub(crate) fn pending_logs(&self) -> MutexGuard<'_, Vec<Weak<Log>>> {
        self.pending.lock()
    }

    pub(super) fn logs(&self) -> MutexGuard<'_, OpenedLogs> {
        self.logs.lock()
    }
}

/// Whether a failed call means that earlier writes may not reach the disk. A full file system or a missing file says nothing about other
/// writes.
fn may_have_lost_writes(op: &str, err: &io::Error) -> bool {
    let harmless = matches!(
        err.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::NotFound
    );
    op == "fsync" || op == "sync" || !(harmless || is_out_of_descriptors(err))
}

fn is_out_of_descriptors(err: &io::Error) -> bool {
    use nix::libc::{EMFILE, ENFILE};
    matches!(err.raw_os_error(), Some(EMFILE | ENFILE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Directory, ShutdownKind},
        disk,
    };

    #[test]
    fn a_sync_that_fails_after_a_harmless_failure_still_counts_as_a_power_cut() {
        let root = tempfile::tempdir().unwrap();
        let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id: 1 };
        let open = || Directory::open(disk::real(), root.path(), &identity, 16, 0).unwrap();
        let directory = open();
        directory.mark_recovered().unwrap();
        directory.volume.go_offline("write", root.path(), io::ErrorKind::StorageFull.into());
        directory.volume.go_offline("fsync", root.path(), io::ErrorKind::Other.into());
        drop(directory);
        assert_eq!(open().shutdown(), ShutdownKind::PowerLost);
    }
}

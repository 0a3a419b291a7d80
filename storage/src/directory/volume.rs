//! What the logs of a directory share with it: the disk, the open files, and the end of both when a call fails.

use std::{
    collections::HashMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, Once, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use uuid::Uuid;

use super::{
    META, call_counters::Calls, flusher::Flusher, group_commit::Journal, names::is_live,
    positions::Positions, space::FileSystem,
};
use crate::{
    checkpoint,
    disk::{self, Disk, Lock, Mode},
    error::Error,
    files::{Files, Place, read_small},
    log::Log,
    mutex::lock,
    properties::{self, Identity},
    tail_cache::TailCache,
};

/// In the lock file, where the page cache is not to be believed.
pub(super) const NO_NOTE: &str = "";

/// What a log needs of the directory it is in.
pub(crate) struct Volume {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) root: PathBuf,
    pub(crate) file_system: Option<Arc<FileSystem>>,
    pub(crate) files: Files,
    pub(crate) tail_cache: TailCache,
    /// Since the directory was last asked for it (µs).
    longest_append: AtomicU64,
    offline: AtomicBool,
    lock: OnceLock<Weak<dyn Lock>>,
    on_offline: OnceLock<Box<dyn Fn() + Send + Sync>>,
    pub(crate) on_suspect: OnceLock<Box<dyn Fn() + Send + Sync>>,
    cannot_preallocate: Once,
    pub(super) positions: Mutex<Positions>,
    /// Held by whoever writes a checkpoint of them.
    pub(super) writing: Mutex<()>,
    pub(super) flusher: Flusher,
    pub(super) journal: Journal,
    pub(super) calls: Calls,
    logs: Mutex<Logs>,
    /// Logs that may have work for a timer. No other lock is taken under this one.
    pending: Mutex<Vec<Weak<Log>>>,
}

impl fmt::Debug for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Volume({})", self.root.display())
    }
}

/// The logs that were opened and not removed, by the names of their directories.
#[derive(Default)]
pub(super) struct Logs {
    by_name: HashMap<String, Known>,
    /// How many of the names have no suffix.
    live_count: usize,
}

impl Logs {
    pub(super) fn insert(&mut self, name: &str, known: Known) {
        let is_new = self.by_name.insert(name.to_owned(), known).is_none();
        self.live_count += usize::from(is_new && is_live(name));
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Known> {
        let known = self.by_name.remove(name)?;
        self.live_count -= usize::from(is_live(name));
        Some(known)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Known> {
        self.by_name.get(name)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Known> {
        self.by_name.values()
    }

    pub(super) fn live_count_except(&self, name: &str) -> usize {
        self.live_count - usize::from(is_live(name) && self.by_name.contains_key(name))
    }
}

/// A log that was opened.
pub(super) struct Known {
    pub(super) log: Weak<Log>,
    /// Its segments, which know their place, may be in use for longer.
    pub(super) place: Weak<Place>,
}

impl Volume {
    pub(super) fn new(disk: Arc<dyn Disk>, root: PathBuf, files_max: usize) -> Volume {
        Volume {
            file_system: disk.file_system(&root),
            disk,
            root,
            files: Files::new(files_max),
            tail_cache: TailCache::default(),
            longest_append: AtomicU64::new(0),
            offline: AtomicBool::new(false),
            lock: OnceLock::new(),
            on_offline: OnceLock::new(),
            on_suspect: OnceLock::new(),
            cannot_preallocate: Once::new(),
            positions: Mutex::default(),
            writing: Mutex::default(),
            flusher: Flusher::default(),
            journal: Journal::default(),
            calls: Calls::default(),
            logs: Mutex::default(),
            pending: Mutex::default(),
        }
    }

    /// For one log by itself.
    pub(crate) fn lone(disk: Arc<dyn Disk>, root: PathBuf) -> Volume {
        const FILES_MAX: usize = 16;
        Volume { positions: Mutex::new(Positions::lone()), ..Volume::new(disk, root, FILES_MAX) }
    }

    /// In `lock` a note is left when the directory fails.
    pub(super) fn set_lock(&self, lock: &Arc<dyn Lock>) {
        // Just begun: it cannot be set.
        let _ = self.lock.set(Arc::downgrade(lock));
    }

    pub(super) fn held_lock(&self) -> Option<Arc<dyn Lock>> {
        self.lock.get().and_then(Weak::upgrade)
    }

    /// Takes the log of this name out of the journal, before another log gets its files or its name.
    pub(super) fn release(&self, name: &str) -> Result<(), Error> {
        let log = self.logs().by_name.get(name).and_then(|it| it.log.upgrade());
        log.filter(|it| it.is_in_journal()).map_or(Ok(()), |it| it.leave_journal_now())
    }

    /// Has `wake` called when a failure takes the directory offline; at once if one has already.
    pub(super) fn when_offline(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_offline.set(Box::new(wake));
        if let (Err(_), Some(wake)) = (self.check(), self.on_offline.get()) {
            wake();
        }
    }

    /// Fails if a failure has taken the directory offline.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.offline.load(Ordering::Acquire) {
            let dir = self.root.clone();
            return Err(Error::Offline { dir });
        }
        Ok(())
    }

    /// Runs an append's calls to the disk. An append that makes none, such as a duplicate, says nothing about a [hang](super::call_counters).
    pub(crate) fn watched<T>(&self, calls: impl FnOnce() -> T) -> T {
        self.calls.appends.count(calls)
    }

    /// Runs an append, and notes how long it takes.
    pub(crate) fn timed<T>(&self, append: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let appended = append();
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        // Nearly all appends only read, so their cores do not contend for the value.
        if self.longest_append.load(Ordering::Relaxed) < micros {
            self.longest_append.fetch_max(micros, Ordering::Relaxed);
        }
        appended
    }

    pub(super) fn take_longest_append(&self) -> Duration {
        Duration::from_micros(self.longest_append.swap(0, Ordering::Relaxed))
    }

    /// Opens a file, at the cost of others that are open if there is no descriptor for it: that is not
    /// the disk's fault.
    pub(crate) fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn disk::File>> {
        match self.disk.open(path, mode) {
            Err(err) if is_out_of_descriptors(&err) => {
                self.files.relieve();
                self.disk.open(path, mode)
            }
            opened => opened,
        }
    }

    /// The result of a system call. A failure takes the directory offline.
    pub(crate) fn done<T>(
        &self,
        op: &'static str,
        path: &Path,
        result: io::Result<T>,
    ) -> Result<T, Error> {
        result.map_err(|source| self.fail(op, path, source))
    }

    /// Takes the directory offline.
    pub(crate) fn fail(&self, op: &'static str, path: &Path, source: io::Error) -> Error {
        if !self.offline.swap(true, Ordering::AcqRel) {
            if may_have_lost_writes(op, &source) {
                self.disown_page_cache();
            }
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

    /// `preallocate` is a wish: a file system that cannot grant it is no failure. Said once, not for each segment.
    pub(crate) fn cannot_preallocate(&self, err: &io::Error) {
        self.cannot_preallocate.call_once(|| {
            tracing::warn!(
                dir = %self.root.display(),
                error = %err,
                "preallocate=true has no effect in this log directory: segments grow as they are written"
            );
        });
    }

    /// The next start is to take what was not synced for what a power cut has left, though the machine may
    /// stay up.
    pub(super) fn disown_page_cache(&self) {
        let Some(lock) = self.held_lock() else {
            return;
        };
        if let Err(err) = lock.leave_note(NO_NOTE) {
            tracing::error!(
                dir = %self.root.display(),
                error = %err,
                "cannot record that the log directory has failed; restart the machine before you use it again"
            );
        }
    }

    pub(super) fn identify(&self, identity: &Identity, now: i64) -> Result<Uuid, Error> {
        let path = self.root.join(META);
        let found = self.done("read", &path, read_small(&*self.disk, &path))?;
        let Some(found) = found else {
            let id = properties::new_directory_id();
            let content = properties::meta(identity, id, now);
            self.replace(&path, content.as_bytes())?;
            return Ok(id);
        };
        match properties::check_meta(&path, &found, identity)? {
            Some(id) => Ok(id),
            // Written before directories had ids.
            None => {
                let id = properties::new_directory_id();
                let content = properties::meta(identity, id, now);
                self.replace(&path, content.as_bytes())?;
                Ok(id)
            }
        }
    }

    pub(super) fn replace(&self, path: &Path, content: &[u8]) -> Result<(), Error> {
        self.check()?;
        let done = checkpoint::replace(&*self.disk, path, content);
        self.done("write", path, done)
    }

    pub(crate) fn pending(&self) -> MutexGuard<'_, Vec<Weak<Log>>> {
        lock(&self.pending)
    }

    pub(super) fn logs(&self) -> MutexGuard<'_, Logs> {
        lock(&self.logs)
    }
}

/// Whether a failed call says that what was written before may not reach the disk. A file system without
/// space, or a file that is not there, says nothing about others.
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

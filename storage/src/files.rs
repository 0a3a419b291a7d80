//! The files of logs, and a cache that limits how many of them are open.
//!
//! A partition has up to five files for each segment, and a broker has ten thousand partitions, most of them idle. Files are therefore
//! opened on use, and closed when the cache is full. A [`FileHandle`] names a file, and remembers its descriptor as long as the cache keeps
//! it.

use std::{
    collections::{BTreeSet, VecDeque},
    fmt, io,
    ops::Deref,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    thread,
    time::Duration,
};

use parking_lot::{Mutex, RwLock};

use crate::{
    directory::Volume,
    disk::{Disk, File, OpenMode},
    error::Error,
};

/// The rename of a log's folder is retried this many times with this pause in between, which makes ten seconds in all.
const RENAME_RETRIES: u32 = 1000;
const RENAME_PAUSE: Duration = Duration::from_millis(10);

/// The open files of a directory. At most `limit` are open, besides those that a call is using.
#[derive(Debug)]
pub(crate) struct FileCache {
    limit: usize,
    open: Mutex<VecDeque<Arc<OpenFile>>>,
}

/// An open file. It is closed when the cache has evicted it and no call uses it any more.
#[derive(Debug)]
pub(crate) struct OpenFile {
    file: Box<dyn File>,
    /// The file's log is removed, or about to be: see [`LogFolder::abandon`].
    abandoned: Arc<AtomicBool>,
    /// Each use sets this flag and each eviction attempt clears it, so a file gets a second chance before it is closed. An exact LRU order
    /// would need a lock that all appends share.
    was_used: AtomicBool,
}

impl Deref for OpenFile {
    type Target = dyn File;

    fn deref(&self) -> &(dyn File + 'static) {
        &*self.file
    }
}

impl FileCache {
    pub(crate) fn new(limit: usize) -> FileCache {
        FileCache { limit: limit.max(1), open: Mutex::default() }
    }

    fn insert(&self, file: Arc<OpenFile>) {
        let mut open = self.open.lock();
        // The flag is read under the lock, so either this call sees it or `close_abandoned` finds the file.
        if file.abandoned.load(Ordering::Acquire) {
            return;
        }
        open.push_back(file);
        while open.len() > self.limit {
            let Some(oldest) = open.pop_front() else {
                break;
            };
            if oldest.was_used.swap(false, Ordering::Relaxed) {
                open.push_back(oldest);
            }
        }
    }

    /// Evicts half of the files, because the system has no descriptor left.
    pub(crate) fn evict_half(&self) {
        let mut open = self.open.lock();
        let half = open.len().div_ceil(2);
        open.drain(..half);
    }

    fn forget(&self, file: &Arc<OpenFile>) {
        let mut open = self.open.lock();
        open.retain(|other| !Arc::ptr_eq(other, file));
    }

    /// Closes the files of one log, each as soon as no call uses it.
    fn close_all_of(&self, folder: &LogFolder) {
        let mut open = self.open.lock();
        open.retain(|file| !Arc::ptr_eq(&file.abandoned, &folder.abandoned));
    }

    /// Closes the files of removed logs, so that their space is freed. A reader that still holds a segment does not keep its files open,
    /// because it opens them for each call.
    pub(crate) fn close_abandoned(&self) {
        let mut open = self.open.lock();
        open.retain(|file| !file.abandoned.load(Ordering::Acquire));
    }
}

/// The folder of a log on its volume. The folder may be renamed while the log is open.
#[derive(Debug)]
pub(crate) struct LogFolder {
    pub(crate) volume: Arc<Volume>,
    dir: RwLock<PathBuf>,
    /// The log's files are removed, or about to be.
    abandoned: Arc<AtomicBool>,
    /// The base offsets of the segments in which a reader has found damage.
    pub(crate) suspects: Mutex<BTreeSet<i64>>,
}

impl LogFolder {
    pub(crate) fn new(volume: Arc<Volume>, dir: PathBuf) -> LogFolder {
        LogFolder {
            volume,
            dir: RwLock::new(dir),
            abandoned: Arc::default(),
            suspects: Mutex::default(),
        }
    }

    #[cold]
    pub(crate) fn mark_suspect(&self, base_offset: i64) {
        self.suspects.lock().insert(base_offset);
        if let Some(wake) = self.volume.on_suspect.get() {
            wake();
        }
    }

    /// Marks the log as removed. From now on, a missing file is not a failure of the disk.
    pub(crate) fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Acquire)
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.dir.read().clone()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.read().join(name)
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.volume.disk
    }

    /// Renames the folder. Files that are opened afterwards are looked up under the new name.
    ///
    /// SMB and Windows refuse the rename while a file in the folder is open. The files are then closed, and calls that use one get time to
    /// finish.
    pub(crate) fn rename(&self, to: PathBuf) -> Result<(), Error> {
        let mut retries = 0..RENAME_RETRIES;
        loop {
            let mut dir = self.dir.write();
            let mut renamed = self.disk().rename(&dir, &to);
            if renamed.as_ref().is_err_and(is_in_use) {
                self.volume.files.close_all_of(self);
                renamed = self.disk().rename(&dir, &to);
            }
            if !renamed.as_ref().is_err_and(is_in_use) || retries.next().is_none() {
                self.volume.check_io("rename", &dir, renamed)?;
                *dir = to;
                return Ok(());
            }
            // The lock is released for the pause, because a call that has one file open may need the lock to open another before it can
            // finish.
            drop(dir);
            thread::sleep(RENAME_PAUSE);
        }
    }

    pub(crate) fn sync_dir(&self) -> Result<(), Error> {
        self.with_path("fsync", "", |dir| self.disk().sync_dir(dir))
    }

    /// Makes a call on the path of a file in the folder. It holds the lock, so that the folder is not renamed before the call. Otherwise
    /// the call would find nothing, or a file of another log that now has the name.
    pub(crate) fn with_path<T>(
        &self,
        op: &'static str,
        name: &str,
        call: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, Error> {
        let dir = self.dir.read();
        let path = dir.join(name);
        match call(&path) {
            Err(err) if is_missing(&err) && self.is_abandoned() => Err(Error::Gone { path }),
            done => self.volume.check_io(op, &path, done),
        }
    }

    /// Renames a file in the folder, if it exists.
    pub(crate) fn rename_file(&self, from: &str, to: &str) -> Result<(), Error> {
        self.with_path("rename", from, |path| {
            match self.disk().rename(path, &path.with_file_name(to)) {
                Err(err) if is_missing(&err) => Ok(()),
                renamed => renamed,
            }
        })
    }

    /// Removes a file that may already be gone.
    pub(crate) fn remove(&self, name: &str) -> Result<(), Error> {
        self.with_path("remove", name, |path| match self.disk().remove_file(path) {
            Err(err) if is_missing(&err) => Ok(()),
            removed => removed,
        })
    }
}

fn is_in_use(err: &io::Error) -> bool {
    matches!(err.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ResourceBusy)
}

fn is_missing(err: &io::Error) -> bool {
    err.kind() == io::ErrorKind::NotFound
}

/// The kinds of files that a segment has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    TxnChecksums,
}

impl FileKind {
    pub(crate) const ALL: [FileKind; 5] = [
        FileKind::Log,
        FileKind::OffsetIndex,
        FileKind::TimeIndex,
        FileKind::TxnIndex,
        FileKind::TxnChecksums,
    ];

    pub(crate) fn suffix(self) -> &'static str {
        match self {
            FileKind::Log => "log",
            FileKind::OffsetIndex => "index",
            FileKind::TimeIndex => "timeindex",
            FileKind::TxnIndex => "txnindex",
            FileKind::TxnChecksums => "txncrc",
        }
    }
}

pub(crate) fn file_name(base_offset: i64, suffix: &str) -> String {
    format!("{base_offset:020}.{suffix}")
}

/// The stage in the life of a segment's file. Its suffix tells recovery, by Kafka's rules, what to do with the file after a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileStage {
    Live,
    /// A compaction or a repair is still writing the file, so recovery discards it.
    Cleaned,
    /// The file is complete, and about to replace the segments that it was made from.
    Swap,
    /// The file is deleted, but exists until a delay has passed, because a reader that has just found the segment may still read it.
    Deleted,
}

impl FileStage {
    const ALL: [FileStage; 4] =
        [FileStage::Live, FileStage::Cleaned, FileStage::Swap, FileStage::Deleted];

    fn suffix(self) -> &'static str {
        match self {
            FileStage::Live => "",
            FileStage::Cleaned => CLEANED,
            FileStage::Swap => SWAP,
            FileStage::Deleted => DELETED,
        }
    }
}

/// A file of a segment, which may be open or closed.
pub(crate) struct FileHandle {
    base_offset: i64,
    kind: FileKind,
    /// A [`FileStage`], as its index in [`FileStage::ALL`].
    stage: AtomicU8,
    /// The file was removed permanently. Another file may have its name by now, because one compaction replaces the result of the previous
    /// one.
    removed: AtomicBool,
    open: Mutex<Weak<OpenFile>>,
}

impl fmt::Debug for FileHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

impl FileHandle {
    pub(crate) fn new(base_offset: i64, kind: FileKind) -> FileHandle {
        FileHandle {
            base_offset,
            kind,
            stage: AtomicU8::new(FileStage::Live as u8),
            removed: AtomicBool::new(false),
            open: Mutex::new(Weak::new()),
        }
    }

    fn stage(&self) -> FileStage {
        // Only valid stages are stored, so the index is in range.
        FileStage::ALL[usize::from(self.stage.load(Ordering::Acquire))]
    }

    pub(crate) fn name(&self) -> String {
        let mut name = file_name(self.base_offset, self.kind.suffix());
        name.push_str(self.stage().suffix());
        name
    }

    /// Sets the stage of a file that does not exist yet.
    pub(crate) fn set_initial_stage(&self, stage: FileStage) {
        self.stage.store(stage as u8, Ordering::Release);
    }

    pub(crate) fn path(&self, folder: &LogFolder) -> PathBuf {
        folder.path(&self.name())
    }

    /// Checks the result of a call on this file, like [`Volume::check_io`]. The path is built only if the call has failed.
    pub(crate) fn check_io<T>(
        &self,
        folder: &LogFolder,
        op: &'static str,
        result: io::Result<T>,
    ) -> Result<T, Error> {
        result.or_else(|err| folder.volume.check_io(op, &self.path(folder), Err(err)))
    }

    /// Returns the open file, and opens it first if necessary.
    pub(crate) fn open(&self, folder: &LogFolder) -> Result<Arc<OpenFile>, Error> {
        self.open_as(folder, OpenMode::Open)
    }

    pub(crate) fn create(&self, folder: &LogFolder) -> Result<Arc<OpenFile>, Error> {
        self.open_as(folder, OpenMode::Create)
    }

    fn open_as(&self, folder: &LogFolder, mode: OpenMode) -> Result<Arc<OpenFile>, Error> {
        let mut slot = self.open.lock();
        if let Some(open) = slot.upgrade() {
            open.was_used.store(true, Ordering::Relaxed);
            return Ok(open);
        }
        if mode != OpenMode::Open {
            self.removed.store(false, Ordering::Relaxed);
        }
        let file = self.with_path("open", folder, |path| folder.volume.open(path, mode))?;
        let open = Arc::new(OpenFile {
            file,
            abandoned: Arc::clone(&folder.abandoned),
            was_used: AtomicBool::new(true),
        });
        *slot = Arc::downgrade(&open);
        folder.volume.files.insert(Arc::clone(&open));
        Ok(open)
    }

    /// Makes a call on the file's path. Fails with [`Error::Gone`] if the file was removed on purpose: with its log, or by retention or
    /// compaction.
    pub(crate) fn with_path<T>(
        &self,
        op: &'static str,
        folder: &LogFolder,
        call: impl Fn(&Path) -> io::Result<T>,
    ) -> Result<T, Error> {
        loop {
            let name = self.name();
            if self.removed.load(Ordering::Relaxed) || folder.is_abandoned() {
                let path = folder.path(&name);
                return Err(Error::Gone { path });
            }
            let result = folder.with_path(op, &name, |path| match call(path) {
                // The file was renamed or removed after its name was read.
                Err(err) if is_missing(&err) && self.may_be_gone(&name) => Ok(None),
                done => done.map(Some),
            })?;
            match result {
                Some(done) => return Ok(done),
                None if self.name() != name => (),
                None => {
                    let path = folder.path(&name);
                    return Err(Error::Gone { path });
                }
            }
        }
    }

    /// Reads by [`Disk::read_past_cache`]. Returns `None` if the file is missing or the device cannot read these bytes. No error takes the
    /// directory offline: a bad sector that only the scrub reads would otherwise stop the node after each start.
    pub(crate) fn read_past_cache(
        &self,
        folder: &LogFolder,
        buffer: &mut [u8],
        position: u64,
    ) -> Result<Option<usize>, Error> {
        let path = self.path(folder);
        match folder.disk().read_past_cache(&path, buffer, position) {
            Ok(count) => Ok(Some(count)),
            Err(err) if is_missing(&err) || err.raw_os_error() == Some(nix::libc::EIO) => Ok(None),
            Err(source) => Err(Error::Io { op: "read", path, source }),
        }
    }

    fn may_be_gone(&self, name: &str) -> bool {
        self.stage() == FileStage::Deleted || self.name() != name
    }

    /// Removes the file, if it exists.
    pub(crate) fn remove(&self, folder: &LogFolder) -> Result<(), Error> {
        self.close(folder);
        // The slot stays locked, so that no other thread opens the file meanwhile.
        let _slot = self.open.lock();
        self.removed.store(true, Ordering::Relaxed);
        folder.remove(&self.name())
    }

    /// Drops the cached descriptor, so that the space of a removed file is freed.
    pub(crate) fn close(&self, folder: &LogFolder) {
        let mut slot = self.open.lock();
        if let Some(open) = std::mem::take(&mut *slot).upgrade() {
            folder.volume.files.forget(&open);
        }
    }

    /// Renames the file to a name that no segment has. Readers then treat it as deleted. A failure changes nothing.
    pub(crate) fn rename_aside(&self, name: &str, folder: &LogFolder) -> io::Result<()> {
        // The slot stays locked, so that no other thread opens the old name meanwhile.
        let _slot = self.open.lock();
        let from = self.path(folder);
        let before = self.stage.swap(FileStage::Deleted as u8, Ordering::AcqRel);
        let renamed = folder.disk().rename(&from, &from.with_file_name(name));
        renamed.inspect_err(|_| self.stage.store(before, Ordering::Release))
    }

    /// Renames the file for a new stage. A file that was never created, such as a `.txnindex` without aborts, is skipped.
    pub(crate) fn rename_to(&self, stage: FileStage, folder: &LogFolder) -> Result<(), Error> {
        // The slot stays locked, so that no other thread opens the old name meanwhile.
        let _slot = self.open.lock();
        let from = self.name();
        self.stage.store(stage as u8, Ordering::Release);
        folder.rename_file(&from, &self.name())
    }
}

/// Kafka's suffix for a file that will be removed after `file.delete.delay.ms`.
pub(crate) const DELETED: &str = ".deleted";
/// The suffix of a segment's compacted or repaired copy while it is written.
pub(crate) const CLEANED: &str = ".cleaned";
/// The suffix of a segment's compacted or repaired copy that is complete.
pub(crate) const SWAP: &str = ".swap";

/// Reads all of a small file. `None` if it does not exist.
pub(crate) fn read_small(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open_to_read(path) {
        Ok(file) => file,
        Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(err) => return Err(err),
    };
    let size = usize::try_from(file.size()?).unwrap_or(usize::MAX);
    let mut buffer = vec![0; size];
    let count = file.read_at(&mut buffer, 0)?;
    buffer.truncate(count);
    Ok(Some(buffer))
}

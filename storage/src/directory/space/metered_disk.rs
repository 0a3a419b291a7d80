//! The disk of a running node. It counts every write against its file system, and repeats a call that has failed for lack of space after
//! releasing a piece of the [ballast](super::ballast), a file that reserves space. A sync is never repeated.

use std::{
    fmt,
    io::{self, IoSlice},
    num::NonZero,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{LogClass, SpaceTracker, ballast::PIECE_BYTES, is_out_of_space, nearest_existing};
use crate::{
    directory::names::live_name,
    disk::{DirEntry, DirectoryLock, Disk, DiskSpace, File, OpenMode},
    recovery::copies,
};

/// The assumed size of a new file or directory, in bytes.
const BLOCK_BYTES: u64 = 4096;

/// The free bytes that a change of a directory needs at once. XFS reserves about 180 KiB before it creates a file. A smaller piece of
/// ballast would not help, and a program that keeps writing would take each piece before the next is released.
const DIRECTORY_CHANGE_BYTES: u64 = 256 << 10;

/// A log of clients' records gets ballast only for writes up to this many bytes, such as transaction markers.
const SMALL_WRITE_MAX: u64 = 512;

/// Gives the class of a log by its name, such as `orders-0`.
type LogClassifier = dyn Fn(&str) -> LogClass + Send + Sync;

/// A [`Disk`] that counts the writes to each file system of a node's directories.
pub struct MeteredDisk {
    disk: Arc<dyn Disk>,
    file_systems: Vec<Arc<SpaceTracker>>,
    classify: Box<LogClassifier>,
}

#[derive(Debug)]
struct MeteredFile {
    file: Box<dyn File>,
    file_system: Arc<SpaceTracker>,
    /// The class of the file's log. A file without records counts as `Metadata`, and so may use all ballast, because the directory goes
    /// offline if such a file cannot be written.
    class: LogClass,
}

#[derive(Debug)]
struct MeteredLock {
    lock: Box<dyn DirectoryLock>,
    file_system: Arc<SpaceTracker>,
}

impl MeteredDisk {
    /// Measures the file systems of `roots`, which need not exist yet. `reserve_bytes` is `None` for the default. Blocks.
    pub fn new(
        disk: Arc<dyn Disk>,
        roots: impl IntoIterator<Item = PathBuf>,
        reserve_bytes: Option<u64>,
        classify: Box<LogClassifier>,
    ) -> Self {
        let mut groups: Vec<(Option<u64>, Vec<PathBuf>)> = Vec::new();
        for root in roots {
            let device = disk.device(nearest_existing(&*disk, &root));
            match groups.iter_mut().find(|group| device.is_some() && group.0 == device) {
                Some((_, roots)) => roots.push(root),
                None => groups.push((device, vec![root])),
            }
        }
        let new = |(_, roots)| Arc::new(SpaceTracker::new(Arc::clone(&disk), roots, reserve_bytes));
        Self { file_systems: groups.into_iter().map(new).collect(), disk, classify }
    }

    pub fn file_systems(&self) -> &[Arc<SpaceTracker>] {
        &self.file_systems
    }

    /// Returns the file system of `path`. One directory may be mounted inside another, so the longest root counts.
    fn file_system_of(&self, path: &Path) -> Option<&Arc<SpaceTracker>> {
        self.file_systems
            .iter()
            .flat_map(|file_system| file_system.roots.iter().map(move |root| (root, file_system)))
            .filter(|(root, _)| path.starts_with(root))
            .max_by_key(|(root, _)| root.as_os_str().len())
            .map(|(_, file_system)| file_system)
    }

    fn class_of_file(&self, path: &Path) -> LogClass {
        let has_records = |name: &str| name.contains(".log") || copies::is_cut_file(name);
        match (name_of(path), path.parent()) {
            (name, Some(log)) if has_records(name) => self.class_of(name_of(log)),
            _ => LogClass::Metadata,
        }
    }

    fn retry_with_ballast<T>(
        &self,
        path: &Path,
        call: impl Fn() -> io::Result<T>,
    ) -> io::Result<T> {
        match self.file_system_of(path) {
            Some(file_system) => {
                file_system.retry_with_ballast(LogClass::Metadata, DIRECTORY_CHANGE_BYTES, call)
            }
            None => call(),
        }
    }
}

impl SpaceTracker {
    /// Makes a call that needs about `size` bytes, and retries it with released ballast if the disk is full. `call` must have no effect
    /// when it fails.
    pub(in crate::directory) fn retry_with_ballast<T>(
        &self,
        class: LogClass,
        size: u64,
        call: impl Fn() -> io::Result<T>,
    ) -> io::Result<T> {
        // The call is retried right after a piece is released, before another writer takes the space. The ballast is synced only if that
        // fails.
        let mut needs_ballast_sync = false;
        let mut piece = size.max(PIECE_BYTES);
        loop {
            match call() {
                Err(err) if is_out_of_space(&err) && needs_ballast_sync => {
                    self.ballast.sync_files();
                    needs_ballast_sync = false;
                }
                Err(err) if is_out_of_space(&err) => {
                    self.note_out_of_space();
                    let kept = match class {
                        LogClass::Records if SMALL_WRITE_MAX < size => return Err(err),
                        LogClass::Records | LogClass::Internal => self.ballast.kept_for_metadata(),
                        LogClass::Metadata => 0,
                    };
                    if !self.ballast.release(piece, kept) {
                        return Err(err);
                    }
                    // The next piece is twice as large. If this one does not help, another writer has taken the space before the retry, and
                    // would take a piece of the same size again.
                    piece = piece.saturating_mul(2).min(self.ballast.size());
                    needs_ballast_sync = true;
                }
                done => return done,
            }
        }
    }
}

impl fmt::Debug for MeteredDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MeteredDisk({:?})", self.disk)
    }
}

impl Disk for MeteredDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let Some(file_system) = self.file_system_of(path) else {
            return self.disk.open(path, mode);
        };
        let open = || self.disk.open(path, mode);
        let file =
            file_system.retry_with_ballast(LogClass::Metadata, DIRECTORY_CHANGE_BYTES, open)?;
        if mode != OpenMode::Open {
            file_system.note_written(BLOCK_BYTES);
        }
        Ok(Box::new(MeteredFile {
            file,
            file_system: Arc::clone(file_system),
            class: self.class_of_file(path),
        }))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.disk.open_to_read(path)
    }

    fn read_past_cache(&self, path: &Path, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.read_past_cache(path, buffer, position)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        self.disk.size(path)
    }

    fn modified(&self, path: &Path) -> io::Result<i64> {
        self.disk.modified(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.retry_with_ballast(path, || self.disk.create_dir(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.retry_with_ballast(to, || self.disk.rename(from, to))
    }

    // A removal may use ballast too, because a copy-on-write file system needs space even for that.
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.retry_with_ballast(path, || self.disk.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.retry_with_ballast(path, || self.disk.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>> {
        let lock = self.retry_with_ballast(path, || self.disk.lock(path))?;
        Ok(match self.file_system_of(path).cloned() {
            Some(file_system) => Box::new(MeteredLock { lock, file_system }),
            None => lock,
        })
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.disk.space(path)
    }

    fn preallocated_bytes(&self, root: &Path) -> u64 {
        self.disk.preallocated_bytes(root)
    }

    fn boot_id(&self) -> Option<String> {
        self.disk.boot_id()
    }

    fn file_instance_id(&self, path: &Path) -> String {
        self.disk.file_instance_id(path)
    }

    fn device(&self, path: &Path) -> Option<u64> {
        self.disk.device(path)
    }

    fn file_system(&self, path: &Path) -> Option<Arc<SpaceTracker>> {
        self.file_system_of(path).cloned()
    }

    fn class_of(&self, log: &str) -> LogClass {
        (self.classify)(live_name(log))
    }
}

impl File for MeteredFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let size = parts.iter().map(|part| part.len() as u64).sum();
        let write = || self.file.write_at(parts, position);
        let written = self.file_system.retry_with_ballast(self.class, size, write)?;
        self.file_system.note_written(written as u64);
        Ok(written)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        let resize = || self.file.set_size(size);
        self.file_system.retry_with_ballast(LogClass::Metadata, BLOCK_BYTES, resize)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        self.file.next_data(position)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn start_writeback(&self) -> io::Result<()> {
        self.file.start_writeback()
    }

    fn start_writeback_below(&self, size: NonZero<u64>) -> io::Result<()> {
        self.file.start_writeback_below(size)
    }

    fn release(&self, size: NonZero<u64>) -> io::Result<()> {
        self.file.release(size)
    }

    fn resident(&self, position: u64, size: usize) -> bool {
        self.file.resident(position, size)
    }

    fn read_now_at(&self, buffer: &mut [u8], position: u64) -> io::Result<bool> {
        self.file.read_now_at(buffer, position)
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, size: usize) -> io::Result<usize> {
        self.file.send(socket, position, size)
    }
}

impl DirectoryLock for MeteredLock {
    fn leave_note(&self, note: &str) -> io::Result<String> {
        let leave = || self.lock.leave_note(note);
        self.file_system.retry_with_ballast(LogClass::Metadata, BLOCK_BYTES, leave)
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        self.lock.sync_filesystem()
    }

    fn reports_failed_writes(&self) -> bool {
        self.lock.reports_failed_writes()
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

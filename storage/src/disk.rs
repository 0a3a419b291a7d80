//! The IO boundary: the system calls that a log needs. No other file of this crate makes one.
//!
//! [`Disk`] is a trait so that crash tests can substitute a disk that loses unsynced data. The calls behave as the kernel's do: a write may
//! be short, a rename is durable only after its directory is synced, and a failed sync means that the data may be lost even if a later sync
//! succeeds.

use std::{
    collections::BTreeSet,
    fmt, fs,
    io::{self, IoSlice},
    num::NonZero,
    os::{
        fd::BorrowedFd,
        unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use nix::{errno::Errno, libc};
use parking_lot::Mutex;
use platform::{file_system, page_cache, process::kernel_file};

use crate::directory::space::{LogClass, SpaceTracker};

/// The permissions of new directories and files, before the umask. Other users get none. The group keeps its own, because containers share
/// volumes by a group.
pub const DIRECTORY_MODE: u32 = 0o770;
pub const FILE_MODE: u32 = 0o660;

/// The way in which a file is opened. Every mode allows reading and writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist.
    Open,
    /// A missing file is created, and an existing one keeps its content.
    Create,
    /// A missing file is created, and an existing one is emptied.
    Replace,
}

/// A name in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// Space on the file system of a path, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    pub usable: u64,
}

impl DiskSpace {
    fn of_blocks(total: u64, usable: u64, block_size: u64) -> Self {
        // A full XFS sometimes reports a negative number of free blocks, which counts as 0.
        let usable = usable.cast_signed().max(0).unsigned_abs();
        Self {
            // The products saturate, because cloud file systems report sizes near the largest value.
            total: total.saturating_mul(block_size),
            usable: usable.saturating_mul(block_size),
        }
    }
}

/// The lock that a process holds while it may write to a directory. It is released on drop.
pub trait DirectoryLock: Send + Sync + fmt::Debug {
    /// Leaves a note in the lock file for the next holder, and returns the previous note.
    fn leave_note(&self, note: &str) -> io::Result<String>;

    /// Makes everything on the lock's file system durable, so that one call replaces the syncs of a thousand files. The lock file stays
    /// open while the directory is in use, so the kernel reports here any write that has failed since it was opened.
    fn sync_filesystem(&self) -> io::Result<()>;

    /// Whether [`Self::sync_filesystem`] really syncs everything and reports failed writes. If not, it may do nothing, and only a sync of
    /// the file itself shows that a file is durable.
    fn reports_failed_writes(&self) -> bool {
        true
    }
}

pub trait Disk: Send + Sync + fmt::Debug {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>>;
    /// Opens a file that exists, and that may be read-only, as Apache Kafka's metadata snapshots are.
    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open(path, OpenMode::Open)
    }
    /// Reads like [`File::read_at`], but from the device and without filling the page cache, where the file system allows that.
    fn read_past_cache(&self, path: &Path, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.open_to_read(path)?.read_at(buffer, position)
    }
    /// Lists a directory in no particular order. Names that are not UTF-8 are omitted, because no log has one.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    fn size(&self, path: &Path) -> io::Result<u64>;
    /// Returns the time of the last change, in milliseconds since the epoch.
    fn modified(&self, path: &Path) -> io::Result<i64>;
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the creations, renames and removals in this directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Locks a file exclusively, and creates it if it is missing. Fails with `WouldBlock` if the lock is taken.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>>;
    fn space(&self, path: &Path) -> io::Result<DiskSpace>;
    /// Counts the bytes that the file system has given to the segments of a log directory beyond their ends, and that it takes back before
    /// it refuses a write. [`Self::space`] counts them as used. This may cost a system call for each segment, so use it only through
    /// [`preallocation`](crate::directory::space::preallocation).
    fn preallocated_bytes(&self, _root: &Path) -> u64 {
        0
    }
    /// Returns an id that changes with each boot of the machine. Data that was written under the same id is still in the page cache, even
    /// if the process that wrote it was killed.
    fn boot_id(&self) -> Option<String>;
    /// Returns a value that changes when the file is replaced by a copy or its file system is mounted again, as far as the system shows
    /// that.
    fn file_instance_id(&self, _path: &Path) -> String {
        String::new()
    }
    /// Returns a number that is equal for two paths on the same file system, or `None` if it is unknown.
    fn device(&self, _path: &Path) -> Option<u64> {
        None
    }
    /// Returns the object that tracks the free space of the path's file system. Without one, no write is refused before it fails.
    fn file_system(&self, _path: &Path) -> Option<Arc<SpaceTracker>> {
        None
    }
    /// Returns the class of the log with this name, which decides how much of a nearly full [file system](Self::file_system) the log may
    /// use.
    fn class_of(&self, _log: &str) -> LogClass {
        LogClass::Records
    }
}

pub trait File: Send + Sync + fmt::Debug {
    /// Fills the buffer, and returns fewer bytes only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes like `pwritev`, and so may write only a part.
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    /// Truncates the file, or extends it with zeros that take no space.
    fn set_size(&self, size: u64) -> io::Result<()>;
    /// Allocates the blocks of the first `size` bytes without writing them, and extends the file if it is shorter.
    fn allocate(&self, _size: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn size(&self) -> io::Result<u64>;
    /// Returns the first position from this one on that may hold data, or `None` if only holes follow. Holes and blocks that were allocated
    /// but never written read as zeros.
    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        Ok((position < self.size()?).then_some(position))
    }
    /// Makes the data durable, with the size that is needed to read it back.
    fn sync(&self) -> io::Result<()>;
    /// Starts writing dirty pages to the disk, without waiting for them.
    fn start_writeback(&self) -> io::Result<()>;
    /// Starts writing the dirty pages among the first `size` bytes to the disk.
    fn start_writeback_below(&self, _size: NonZero<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Evicts the first `size` bytes from the page cache. Dirty pages stay, and their write-back starts.
    fn release(&self, _size: NonZero<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Whether the range is in the page cache, so that reading it would not wait for the disk.
    fn resident(&self, position: u64, size: usize) -> bool;
    /// Fills the buffer if that needs no wait for the disk. Returns `false` if it would wait, or if the file ends too early.
    fn read_now_at(&self, buffer: &mut [u8], position: u64) -> io::Result<bool> {
        let now = self.resident(position, buffer.len());
        Ok(now && self.read_at(buffer, position)? == buffer.len())
    }
    /// Sends bytes from the page cache to a socket, like `sendfile`.
    fn send(&self, socket: BorrowedFd<'_>, position: u64, size: usize) -> io::Result<usize>;
}

/// Writes all of `parts`, and consumes their buffers in doing so.
pub fn write_all(
    file: &dyn File,
    mut parts: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    // The kernel takes at most this many buffers in one call.
    const PARTS_MAX: usize = 1024;
    IoSlice::advance_slices(&mut parts, 0);
    while !parts.is_empty() {
        let count = parts.len().min(PARTS_MAX);
        let written = match file.write_at(&parts[..count], position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => written,
            Err(err) if err.kind() == io::ErrorKind::Interrupted => continue,
            Err(err) => return Err(err),
        };
        position += written as u64;
        IoSlice::advance_slices(&mut parts, written);
    }
    Ok(())
}

/// Returns the machine's own file systems.
pub fn real() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

#[derive(Debug)]
struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(mode != OpenMode::Open)
            .truncate(mode == OpenMode::Replace)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(RealFile(fs::File::open(path)?)))
    }

    fn read_past_cache(&self, path: &Path, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match read_direct(path, buffer, position) {
            Err(err)
                if matches!(
                    err.kind(),
                    io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
                ) =>
            {
                self.open_to_read(path)?.read_at(buffer, position)
            }
            read => read,
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                // A link to a directory counts as one. Operators move a log to another disk and leave a link, which Apache Kafka follows.
                let is_dir = kind.is_dir() || kind.is_symlink() && entry.path().is_dir();
                entries.push(DirEntry { name, is_dir });
            }
        }
        Ok(entries)
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn modified(&self, path: &Path) -> io::Result<i64> {
        let meta = fs::metadata(path)?;
        Ok(meta.mtime() * 1000 + meta.mtime_nsec() / 1_000_000)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>> {
        RealLock::take(path).map(|lock| Box::new(lock) as Box<dyn DirectoryLock>)
    }

    #[allow(clippy::useless_conversion, reason = "macOS counts blocks in 32 bits")]
    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let stat = nix::sys::statvfs::statvfs(path)?;
        let total = stat.blocks().into();
        let usable = stat.blocks_available().into();
        Ok(DiskSpace::of_blocks(total, usable, stat.fragment_size()))
    }

    fn preallocated_bytes(&self, root: &Path) -> u64 {
        if !file_system::preallocates(root) {
            return 0;
        }
        // A file that cannot be examined adds nothing, which errs towards a full disk.
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let files = entries(root).flat_map(|log| entries(&log.path()));
        let segments = files.filter(|it| it.file_name().to_string_lossy().contains(".log"));
        let beyond_end = |it: fs::Metadata| {
            (it.blocks() * 512).saturating_sub(it.len().next_multiple_of(it.blksize().max(1)))
        };
        segments.flat_map(|it| it.metadata()).map(beyond_end).sum()
    }

    fn device(&self, path: &Path) -> Option<u64> {
        Some(fs::metadata(path).ok()?.dev())
    }

    fn file_instance_id(&self, path: &Path) -> String {
        let Ok(file) = fs::metadata(path) else {
            return String::new();
        };
        let created = file.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let created = created.unwrap_or_default().as_nanos();
        let device = file.dev();
        let superblock = file_system::superblock(device).unwrap_or(0);
        format!("{device} {superblock} {created}")
    }

    fn boot_id(&self) -> Option<String> {
        let id = kernel_file("/proc/sys/kernel/random/boot_id")?;
        Some(id.trim().to_owned())
    }
}

/// Reads with direct I/O, which requires whole blocks and aligned memory.
fn read_direct(path: &Path, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    const BLOCK: usize = 4096;
    let skipped = usize::try_from(position % BLOCK as u64).unwrap_or(0);
    let size = (skipped + buffer.len()).next_multiple_of(BLOCK);
    let mut memory = vec![0; size + BLOCK];
    let address = memory.as_ptr().addr();
    let blocks = &mut memory[address.next_multiple_of(BLOCK) - address..][..size];
    let count = platform::file::open_direct(path)?.read_at(blocks, position - skipped as u64)?;
    let count = count.saturating_sub(skipped).min(buffer.len());
    buffer[..count].copy_from_slice(&blocks[skipped..][..count]);
    Ok(count)
}

#[derive(Debug)]
struct RealFile(fs::File);

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(err) if err.kind() == io::ErrorKind::Interrupted => (),
                Err(err) => return Err(err),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let position = i64::try_from(position).map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok(nix::sys::uio::pwritev(&self.0, parts, position)?)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.0.set_len(size)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        platform::file::allocate(&self.0, size)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn next_data(&self, position: u64) -> io::Result<Option<u64>> {
        platform::file::next_data(&self.0, position)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn start_writeback(&self) -> io::Result<()> {
        page_cache::start_writeback(&self.0, 0)
    }

    fn start_writeback_below(&self, size: NonZero<u64>) -> io::Result<()> {
        page_cache::start_writeback(&self.0, size.get())
    }

    fn release(&self, size: NonZero<u64>) -> io::Result<()> {
        page_cache::release(&self.0, size.get())
    }

    fn resident(&self, position: u64, size: usize) -> bool {
        page_cache::has(&self.0, position, size)
    }

    fn read_now_at(&self, buffer: &mut [u8], position: u64) -> io::Result<bool> {
        let count = match page_cache::read(&self.0, buffer, position) {
            Err(err) if err.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(err) if err.kind() == io::ErrorKind::Unsupported => {
                self.read_at(buffer, position)?
            }
            count => count?,
        };
        Ok(count == buffer.len())
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, size: usize) -> io::Result<usize> {
        platform::file::send(&self.0, socket, position, size)
    }
}

/// The lock that Kafka takes (Java's `FileChannel.tryLock` is `fcntl(F_SETLK)`), so that the two brokers exclude each other. Such a lock
/// belongs to the process, so [`HELD_LOCKS`] refuses a second holder within the process.
#[derive(Debug)]
struct RealLock {
    path: PathBuf,
    file: Option<fs::File>,
    reports_failed_writes: bool,
}

static HELD_LOCKS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

impl RealLock {
    fn take(path: &Path) -> io::Result<RealLock> {
        let mut held = HELD_LOCKS.lock();
        // This check precedes the open, because closing any descriptor of a file drops all of the process's locks on it.
        if let Ok(known) = path.canonicalize()
            && held.contains(&known)
        {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        // The casts lose nothing: `F_WRLCK` and `SEEK_SET` are small constants, whose type differs between C libraries.
        #[allow(clippy::cast_possible_truncation)]
        let whole = libc::flock {
            l_type: libc::F_WRLCK as libc::c_short,
            l_whence: libc::SEEK_SET as libc::c_short,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };
        nix::fcntl::fcntl(&file, nix::fcntl::FcntlArg::F_SETLK(&whole)).map_err(
            |errno| match errno {
                Errno::EACCES | Errno::EAGAIN => io::ErrorKind::WouldBlock.into(),
                errno => io::Error::from(errno),
            },
        )?;
        let path = path.canonicalize()?;
        held.insert(path.clone());
        Ok(RealLock {
            path,
            reports_failed_writes: file_system::has_reliable_sync(&file),
            file: Some(file),
        })
    }
}

impl DirectoryLock for RealLock {
    fn leave_note(&self, note: &str) -> io::Result<String> {
        const NOTE_MAX: usize = 256;
        let Some(file) = &self.file else {
            return Ok(String::new());
        };
        let mut last = vec![0; NOTE_MAX];
        let count = file.read_at(&mut last, 0)?;
        last.truncate(count);
        if last != note.as_bytes() {
            file.set_len(0)?;
            file.write_all_at(note.as_bytes(), 0)?;
        }
        Ok(String::from_utf8(last).unwrap_or_default())
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        match &self.file {
            Some(file) => file_system::sync(file),
            None => Ok(()),
        }
    }

    fn reports_failed_writes(&self) -> bool {
        self.reports_failed_writes
    }
}

impl Drop for RealLock {
    fn drop(&mut self) {
        let mut held = HELD_LOCKS.lock();
        // The file is closed before its name is released. In the other order, closing it could drop the lock of the next holder in this
        // process.
        self.file = None;
        held.remove(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_count_of_blocks_gives_a_size() {
        assert_eq!(DiskSpace::of_blocks(10, 3, 4096).usable, 3 * 4096);
        assert_eq!(DiskSpace::of_blocks(10, (-2_i64).cast_unsigned(), 4096).usable, 0);
        assert_eq!(DiskSpace::of_blocks(1 << 60, 1 << 60, 4096).total, u64::MAX);
    }
}

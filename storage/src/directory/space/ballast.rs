//! The ballast: a file in each log directory that reserves space for the time when another program has filled the disk.
//!
//! Its blocks are allocated and never written, so it costs one sync. It is released in small pieces, each for a write that has just failed,
//! because a program that keeps writing would take all released space at once. Apache Kafka ignores the file.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use crate::disk::{Disk, OpenMode};

const NAME: &str = ".sordini_ballast";

/// The ballast grows and shrinks by multiples of this many bytes.
pub(super) const PIECE_BYTES: u64 = 64 << 10;

/// The ballast of all directories on a file system.
#[derive(Debug)]
pub(super) struct Ballast {
    disk: Arc<dyn Disk>,
    files: Mutex<Vec<BallastFile>>,
    /// The size of all files together, in bytes.
    size: AtomicU64,
    /// The largest `size` since the start, or since the ballast was last shrunk to a lower target.
    full_size: AtomicU64,
}

#[derive(Debug)]
struct BallastFile {
    path: PathBuf,
    size: u64,
    /// This process has allocated the file's blocks. A copy of the directory may have a file of the right size without blocks.
    is_allocated: bool,
    /// The file system cannot allocate blocks without writing them, and so has no ballast.
    is_unsupported: bool,
}

impl Ballast {
    /// Takes over the files of the last run. Changes nothing, because another process may hold the directories.
    pub(super) fn find(disk: &Arc<dyn Disk>, roots: &[PathBuf]) -> Self {
        let files = roots.iter().map(|root| {
            let path = root.join(NAME);
            BallastFile {
                size: disk.size(&path).unwrap_or(0),
                path,
                is_allocated: false,
                is_unsupported: false,
            }
        });
        let files: Vec<BallastFile> = files.collect();
        let size = files.iter().map(|it| it.size).sum();
        Self {
            disk: Arc::clone(disk),
            files: Mutex::new(files),
            size: AtomicU64::new(size),
            full_size: AtomicU64::new(size),
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.size.load(Relaxed)
    }

    /// Returns the number of bytes that only the metadata log may use.
    pub(super) fn kept_for_metadata(&self) -> u64 {
        self.full_size.load(Relaxed) / 2
    }

    /// Grows the ballast towards `size` by at most `spare` bytes, or shrinks it if it is far larger. Returns the number of bytes added.
    pub(super) fn resize(&self, size: u64, spare: u64) -> u64 {
        let mut files = self.files.lock();
        let size_per_file = size / files.len().max(1) as u64 / PIECE_BYTES * PIECE_BYTES;
        let mut grown = 0;
        for file in files.iter_mut().filter(|it| !it.is_unsupported) {
            let next = size_per_file.min(file.size + (spare - grown) / PIECE_BYTES * PIECE_BYTES);
            if 2 * size_per_file < file.size {
                if self.shrink(file, size_per_file).is_ok() {
                    self.full_size.store(self.size(), Relaxed);
                }
            } else if file.size < next || (0 < next && !file.is_allocated) {
                let before = file.size;
                // A failure is not reported: the next `resize` tries again, and a failed directory is reported by its logs.
                let allocated = self.allocate(file, next);
                file.is_unsupported =
                    allocated.is_err_and(|err| err.kind() == io::ErrorKind::Unsupported);
                grown += file.size - before;
            }
        }
        self.full_size.fetch_max(self.size(), Relaxed);
        grown
    }

    /// Frees space for a write of `size` bytes, unless less than `kept` bytes of ballast would be left. Returns whether it has freed any.
    pub(super) fn release(&self, size: u64, kept: u64) -> bool {
        let mut files = self.files.lock();
        let piece = size.max(1).next_multiple_of(PIECE_BYTES);
        if 0 < kept && self.size() < kept + piece {
            return false;
        }
        let mut left = files.iter_mut().filter(|it| 0 < it.size);
        left.any(|file| self.shrink(file, file.size.saturating_sub(piece)).is_ok())
    }

    /// Syncs the files, because some file systems reuse released blocks only after their own journal has committed.
    pub(super) fn sync_files(&self) {
        let files = self.files.lock();
        for ballast_file in files.iter() {
            // The caller's next write shows whether the sync has helped.
            let _ = self.disk.open(&ballast_file.path, OpenMode::Open).and_then(|it| it.sync());
        }
    }

    fn allocate(&self, ballast_file: &mut BallastFile, size: u64) -> io::Result<()> {
        let file = self.disk.open(&ballast_file.path, OpenMode::Create)?;
        file.allocate(size)?;
        self.size.fetch_add(size.saturating_sub(ballast_file.size), Relaxed);
        ballast_file.size = ballast_file.size.max(size);
        if let Some(dir) = ballast_file.path.parent().filter(|_| !ballast_file.is_allocated) {
            // The ballast must survive a power cut, because the replay of the journal may then need its space.
            file.sync()?;
            self.disk.sync_dir(dir)?;
        }
        ballast_file.is_allocated = true;
        Ok(())
    }

    fn shrink(&self, ballast_file: &mut BallastFile, size: u64) -> io::Result<()> {
        let file = self.disk.open(&ballast_file.path, OpenMode::Create)?;
        file.set_size(size)?;
        self.size.fetch_sub(ballast_file.size - size, Relaxed);
        ballast_file.size = size;
        Ok(())
    }
}

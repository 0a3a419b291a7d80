//! The ballast: a file in each log directory that holds space for the time when another program has filled the disk.
//!
//! Its blocks are allocated and never written, so it costs one sync. It is given up in small pieces, each for a write that has just
//! failed: a program that keeps writing would take all of it at once. Apache Kafka ignores the file.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use crate::{
    disk::{Disk, Mode},
    mutex::lock,
};

const NAME: &str = ".sordini_ballast";

/// The least that is given up or added at a time.
pub(super) const PIECE: u64 = 64 << 10;

/// The ballast of all directories on a file system.
#[derive(Debug)]
pub(super) struct Ballast {
    disk: Arc<dyn Disk>,
    files: Mutex<Vec<Share>>,
    /// Of all files.
    size: AtomicU64,
    /// The largest `size` since the start, or since less is wanted.
    full_size: AtomicU64,
}

#[derive(Debug)]
struct Share {
    path: PathBuf,
    size: u64,
    /// By this process. A copy of the directory may have a file of the right size without blocks.
    is_allocated: bool,
    /// The file system cannot allocate blocks without writing them, and so has no ballast.
    is_unsupported: bool,
}

impl Ballast {
    /// Takes over the files of the last run. Changes nothing, because another process may hold the directories.
    pub(super) fn find(disk: &Arc<dyn Disk>, roots: &[PathBuf]) -> Self {
        let files = roots.iter().map(|root| {
            let path = root.join(NAME);
            Share {
                size: disk.size(&path).unwrap_or(0),
                path,
                is_allocated: false,
                is_unsupported: false,
            }
        });
        let files: Vec<Share> = files.collect();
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

    /// The part that no log but the metadata log may use.
    pub(super) fn kept_for_metadata(&self) -> u64 {
        self.full_size.load(Relaxed) / 2
    }

    /// Grows to `size` by at most `spare` bytes, or shrinks if it is far larger. Returns by how much it has grown.
    pub(super) fn keep(&self, size: u64, spare: u64) -> u64 {
        let mut files = lock(&self.files);
        let each = size / files.len().max(1) as u64 / PIECE * PIECE;
        let mut grown = 0;
        for file in files.iter_mut().filter(|it| !it.is_unsupported) {
            let next = each.min(file.size + (spare - grown) / PIECE * PIECE);
            if 2 * each < file.size {
                if self.cut(file, each).is_ok() {
                    self.full_size.store(self.size(), Relaxed);
                }
            } else if file.size < next || (0 < next && !file.is_allocated) {
                let before = file.size;
                // The next call tries again. A failed directory is reported by its logs.
                let allocated = self.allocate(file, next);
                file.is_unsupported =
                    allocated.is_err_and(|err| err.kind() == io::ErrorKind::Unsupported);
                grown += file.size - before;
            }
        }
        self.full_size.fetch_max(self.size(), Relaxed);
        grown
    }

    /// Frees space for a write of `size` bytes, unless less than `kept` bytes would be left. Returns whether it has freed any.
    pub(super) fn give_up(&self, size: u64, kept: u64) -> bool {
        let mut files = lock(&self.files);
        let piece = size.max(1).next_multiple_of(PIECE);
        if 0 < kept && self.size() < kept + piece {
            return false;
        }
        let mut left = files.iter_mut().filter(|it| 0 < it.size);
        left.any(|file| self.cut(file, file.size.saturating_sub(piece)).is_ok())
    }

    /// Some file systems reuse the blocks that were given up only after a commit.
    pub(super) fn commit(&self) {
        let files = lock(&self.files);
        for share in files.iter() {
            // The caller's next write tells whether it has helped.
            let _ = self.disk.open(&share.path, Mode::Open).and_then(|it| it.sync());
        }
    }

    fn allocate(&self, share: &mut Share, size: u64) -> io::Result<()> {
        let file = self.disk.open(&share.path, Mode::Create)?;
        file.allocate(size)?;
        self.size.fetch_add(size.saturating_sub(share.size), Relaxed);
        share.size = share.size.max(size);
        if let Some(dir) = share.path.parent().filter(|_| !share.is_allocated) {
            // The journal's replay after a power cut may need the room.
            file.sync()?;
            self.disk.sync_dir(dir)?;
        }
        share.is_allocated = true;
        Ok(())
    }

    fn cut(&self, share: &mut Share, size: u64) -> io::Result<()> {
        let file = self.disk.open(&share.path, Mode::Create)?;
        file.set_size(size)?;
        self.size.fetch_sub(share.size - size, Relaxed);
        share.size = size;
        Ok(())
    }
}

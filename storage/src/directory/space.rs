//! The free space of a file system, and which writes it still admits. All log directories on a file system share one [`FileSystem`].
//!
//! ```text
//! free space
//!   reserve + headroom   below, the owner removes deleted files early
//!   reserve + margin     producers may write again; a move must leave this much
//!   reserve              below, producers and followers outside the ISR are refused
//!   reserve / 2          below, followers in the ISR are refused; a compaction must leave this much
//!   reserve * 3 / 8      below, new logs are postponed
//!   reserve / 4          below, internal topics and markers have only a small allowance left
//!   reserve / 16         the compaction of an internal topic must leave this much; below, metadata snapshots wait
//!   0                    the metadata log, checkpoints and indexes take the ballast
//! ```
//!
//! Followers go on below the reserve, so that they copy what a leader with an equally full disk has accepted, and stay in the ISR.
//!
//! The owner [measures](FileSystem::measure) the free space periodically, and [`Spaces`] subtracts every write in between. Only
//! `measure` and the methods of the ballast make system calls.

mod ballast;
mod metered_disk;
pub mod preallocation;

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering::Relaxed},
    },
};

pub use self::metered_disk::Spaces;
use self::{ballast::Ballast, preallocation::PreallocatedCount};
use super::Volume;
use crate::{
    disk::{Disk, Space},
    error::Error,
};

/// The default reserve is 5 % of the file system, and at most this.
const DEFAULT_RESERVE_MAX: u64 = 1 << 30;

/// What a new log takes: a block each for its directory, its topic id and its leader epochs.
const NEW_LOG_BYTES: u64 = 12 << 10;

/// The free space of a file system that does not tell its size.
const UNLIMITED: i64 = i64::MAX / 2;

/// After a write has failed for lack of space, producers are refused for so many [ticks](FileSystem::tick). Quotas and inodes can run out while the
/// file system reports free space.
const TICKS_AFTER_FAILURE: u8 = 8;

/// How much the node needs a log's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Records of clients.
    Records,
    /// An internal topic.
    State,
    /// The metadata log, which is never refused.
    Metadata,
}

/// Why space is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A producer's records, or those of a follower outside the ISR.
    Produce,
    /// The records of a follower in the ISR.
    Follow,
    /// The first files of a log, or the metadata of new partitions.
    Create,
    /// The records of an internal topic, or a transaction marker.
    State,
    /// The copy of a log from another directory.
    Move,
    /// The copy that compaction makes of a log of this class.
    Compact(Class),
}

#[derive(Debug)]
pub struct FileSystem {
    /// Does not count writes.
    disk: Arc<dyn Disk>,
    roots: Vec<PathBuf>,
    /// `None` stands for the default.
    configured_reserve: Option<u64>,
    /// 0 if it is not known.
    total: AtomicU64,
    /// The last measurement, less what was written since.
    free: AtomicI64,
    /// [`Marks::low`], for the fast path.
    low_mark: AtomicI64,
    is_low: AtomicBool,
    is_freeing: AtomicBool,
    is_full: AtomicBool,
    /// The free space at which `is_full` ends.
    resume_mark: AtomicI64,
    /// What [`Purpose::State`] may still write below its mark.
    allowance: AtomicI64,
    is_exhausted: AtomicBool,
    has_postponed: AtomicBool,
    /// See [`TICKS_AFTER_FAILURE`].
    ticks_to_wait: AtomicU8,
    /// [`Disk::preallocated_bytes`] of all roots. It is costly, so it is kept until the next [tick](Self::tick).
    preallocated: PreallocatedCount,
    ballast: Ballast,
    on_low: OnceLock<Wake>,
}

struct Wake(Box<dyn Fn() + Send + Sync>);

/// Amounts of free space, in bytes.
#[derive(Debug, Clone, Copy)]
struct Marks {
    reserve: i64,
    margin: i64,
    headroom: i64,
}

impl FileSystem {
    fn new(disk: Arc<dyn Disk>, roots: Vec<PathBuf>, configured_reserve: Option<u64>) -> Self {
        let file_system = Self {
            ballast: Ballast::find(&disk, &roots),
            disk,
            roots,
            configured_reserve,
            total: AtomicU64::new(0),
            free: AtomicI64::new(UNLIMITED),
            low_mark: AtomicI64::new(0),
            is_low: AtomicBool::new(false),
            is_freeing: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            resume_mark: AtomicI64::new(0),
            allowance: AtomicI64::new(0),
            is_exhausted: AtomicBool::new(false),
            has_postponed: AtomicBool::new(false),
            ticks_to_wait: AtomicU8::new(0),
            preallocated: PreallocatedCount::default(),
            on_low: OnceLock::new(),
        };
        // A directory that cannot be measured fails when it is opened.
        let _ = file_system.measure();
        file_system.renew_allowance();
        file_system
    }

    /// The log directories on it, and the directory of the metadata log.
    pub fn roots(&self) -> &[PathBuf] {
        &self.roots
    }

    /// The last measurement, less what was written since. `None` if the file system does not tell its size.
    pub fn space(&self) -> Option<Space> {
        let total = self.total.load(Relaxed);
        let usable = self.free.load(Relaxed).max(0).unsigned_abs();
        (0 < total).then_some(Space { total, usable })
    }

    pub fn reserve_bytes(&self) -> u64 {
        self.marks().reserve.unsigned_abs()
    }

    /// The free space at which a full file system admits producers again.
    pub fn resume_bytes(&self) -> u64 {
        self.resume_mark.load(Relaxed).unsigned_abs()
    }

    /// Is it time to remove deleted files?
    pub fn is_low(&self) -> bool {
        self.free.load(Relaxed) < self.low_mark.load(Relaxed)
    }

    /// Has the space just become low, so that the owner is about to remove deleted files? Producers should wait for that.
    pub fn is_freeing(&self) -> bool {
        self.is_freeing.load(Relaxed)
    }

    /// The owner has removed as many deleted files as it needs to, or all.
    pub fn note_freed(&self) {
        self.is_freeing.store(false, Relaxed);
    }

    /// Are producers refused?
    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Has a write of [`Purpose::State`] been refused, and has the space not come back since?
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Relaxed)
    }

    /// True once when there is room again after a new log was refused.
    pub fn may_begin_postponed(&self) -> bool {
        self.fits(Purpose::Follow, NEW_LOG_BYTES) && self.has_postponed.swap(false, Relaxed)
    }

    /// Has `wake` called when a write finds the space low or gone. It must not block. Only the first caller is served.
    pub fn when_low(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_low.set(Wake(Box::new(wake)));
    }

    /// Reads the free space, and begins or ends the refusal of producers. Blocks. One thread calls it at a time.
    pub fn measure(&self) -> io::Result<()> {
        let before = self.free.load(Relaxed);
        let space = self.read_space(before.max(0).unsigned_abs())?;
        let usable = match space.total {
            0 => UNLIMITED,
            _ => signed(space.usable),
        };
        // Writes during the call stay subtracted.
        let free = self.free.fetch_add(usable - before, Relaxed) + (usable - before);
        self.total.store(space.total, Relaxed);
        let marks = self.marks();
        self.low_mark.store(marks.low(), Relaxed);
        if free < marks.low() {
            self.note_low();
        } else {
            self.is_low.store(false, Relaxed);
        }
        if free < marks.reserve && !self.is_full() {
            self.refuse_producers(0);
        } else if !self.has_failed_lately() && self.resume_mark.load(Relaxed) <= free {
            self.is_full.store(false, Relaxed);
        }
        if marks.reserve / 2 <= free {
            self.renew_allowance();
        }
        Ok(())
    }

    /// Counts a period of the owner, which may measure several times in one.
    pub fn tick(&self) {
        self.preallocated.expire();
        let waits = &self.ticks_to_wait;
        let _ = waits.fetch_update(Relaxed, Relaxed, |it| it.checked_sub(1));
    }

    /// Keeps `size` bytes of ballast, and at most half as much as the reserve. It grows only into free space. Blocks.
    pub fn keep_ballast(&self, size: u64) {
        let reserve = self.marks().reserve;
        let spare = if self.has_failed_lately() {
            0
        } else {
            (self.free.load(Relaxed) - reserve / 2).max(0)
        };
        let size = size.min(reserve.unsigned_abs() / 2);
        let grown = self.ballast.keep(size, spare.unsigned_abs());
        self.spend(grown);
    }

    /// Would [`Self::admit`] let `size` bytes in?
    pub fn fits(&self, purpose: Purpose, size: u64) -> bool {
        let marks = self.marks();
        let left = self.free.load(Relaxed) - signed(size);
        match purpose {
            Purpose::Produce => !self.is_full() && marks.reserve <= left,
            Purpose::Move => !self.is_full() && marks.reserve + marks.margin <= left,
            Purpose::Follow | Purpose::Compact(Class::Records) => marks.reserve / 2 <= left,
            Purpose::Create => marks.reserve / 8 * 3 <= left,
            Purpose::State => marks.reserve / 4 <= left || self.is_within_allowance(size),
            Purpose::Compact(_) => marks.reserve / 16 <= left,
        }
    }

    /// May `size` bytes be written now? While space is ample, this costs three atomic loads.
    #[inline]
    pub fn admit(&self, purpose: Purpose, size: u64) -> bool {
        let left = self.free.load(Relaxed) - signed(size);
        self.low_mark.load(Relaxed) <= left && !self.is_full() || self.admit_if_low(purpose, size)
    }

    /// Adds the bytes of a removed file, for a caller that needs them before the next measurement.
    pub(crate) fn note_removed(&self, size: u64) {
        self.free.fetch_add(signed(size), Relaxed);
    }

    /// Subtracts bytes that were written.
    fn spend(&self, size: u64) {
        let free = self.free.fetch_sub(signed(size), Relaxed) - signed(size);
        if free < self.low_mark.load(Relaxed) && !self.is_low.load(Relaxed) && self.note_low() {
            self.wake();
        }
    }

    #[cold]
    fn admit_if_low(&self, purpose: Purpose, size: u64) -> bool {
        let fits = self.fits(purpose, size);
        let is_below_mark = || self.free.load(Relaxed) - signed(size) < self.marks().reserve / 4;
        let mut has_news = false;
        match purpose {
            // A batch that is larger than the headroom stops no other producer.
            Purpose::Produce if !fits && self.is_low() && !self.is_full() => {
                self.refuse_producers(signed(size));
                has_news = true;
            }
            Purpose::State if !fits => has_news |= !self.is_exhausted.swap(true, Relaxed),
            Purpose::State if is_below_mark() => {
                self.allowance.fetch_sub(signed(size), Relaxed);
            }
            _ => (),
        }
        if has_news {
            self.wake();
        }
        fits
    }

    /// Returns whether the space was ample until now.
    fn note_low(&self) -> bool {
        let is_new = !self.is_low.swap(true, Relaxed);
        self.is_freeing.fetch_or(is_new, Relaxed);
        is_new
    }

    /// The refusal lasts until the batch of `size` bytes fits too, or its retry would begin the next one.
    fn refuse_producers(&self, size: i64) {
        let marks = self.marks();
        let margin = marks.margin.max(size.min(marks.headroom));
        self.resume_mark.store(marks.reserve + margin, Relaxed);
        self.is_full.store(true, Relaxed);
    }

    /// The kernel has refused a write, so another program has taken the space since the last measurement.
    fn note_failure(&self) {
        (self.ticks_to_wait).store(TICKS_AFTER_FAILURE, Relaxed);
        self.free.fetch_min(0, Relaxed);
        if !self.is_full() {
            self.refuse_producers(0);
            self.wake();
        }
    }

    fn has_failed_lately(&self) -> bool {
        0 < self.ticks_to_wait.load(Relaxed)
    }

    /// The allowance lets groups and transactions go on for a while after another program has taken the reserve.
    fn renew_allowance(&self) {
        self.allowance.store(self.marks().reserve / 16, Relaxed);
        self.is_exhausted.store(false, Relaxed);
    }

    fn is_within_allowance(&self, size: u64) -> bool {
        let free = self.free.load(Relaxed).max(0) + signed(self.ballast.size());
        let kept = signed(self.ballast.kept_for_metadata());
        signed(size) <= self.allowance.load(Relaxed).min(free - kept)
    }

    fn wake(&self) {
        if let Some(Wake(wake)) = self.on_low.get() {
            wake();
        }
    }

    fn marks(&self) -> Marks {
        Marks::of(self.total.load(Relaxed), self.configured_reserve)
    }

    /// XFS gives a growing segment up to its size again in advance. That space is free, and is counted once it matters.
    ///
    /// XFS gives and takes it back at any moment, so the count and the reported space only bound the free space. Between these bounds
    /// `expected` holds, which is the last measurement less the writes since.
    fn read_space(&self, expected: u64) -> io::Result<Space> {
        let reported = self.reported_space()?;
        let low = Marks::of(reported.total, self.configured_reserve).low();
        let roots = self.roots.iter().map(PathBuf::as_path);
        let report_again = || self.reported_space();
        let free = self.preallocated.free_bytes(&*self.disk, roots, reported, low, report_again)?;
        Ok(Space { total: reported.total, usable: expected.clamp(*free.start(), *free.end()) })
    }

    fn reported_space(&self) -> io::Result<Space> {
        let mut space = Err(io::ErrorKind::NotFound.into());
        for root in &self.roots {
            space = space.or_else(|_| self.disk.space(existing(&*self.disk, root)));
        }
        space
    }
}

impl Volume {
    /// Fails if there is no room to begin the log `name`. Internal topics always begin: their partitions are few.
    pub(super) fn admit_log(&self, name: &str) -> Result<(), Error> {
        match &self.file_system {
            Some(file_system) if self.disk.class_of(name) == Class::Records => {
                if !file_system.admit(Purpose::Create, NEW_LOG_BYTES) {
                    file_system.has_postponed.store(true, Relaxed);
                    return Err(Error::no_room(&self.root));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl Marks {
    fn of(total: u64, configured_reserve: Option<u64>) -> Self {
        let reserve = match configured_reserve {
            _ if total == 0 => 0,
            Some(reserve) => reserve.min(total),
            None => DEFAULT_RESERVE_MAX.min(total / 20),
        };
        Self {
            reserve: signed(reserve),
            margin: signed((reserve / 4).min(total / 100)),
            headroom: signed(reserve.min(total / 20)),
        }
    }

    fn low(self) -> i64 {
        self.reserve + self.headroom
    }
}

impl fmt::Debug for Wake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Wake")
    }
}

pub(crate) fn is_out_of_space(err: &io::Error) -> bool {
    matches!(err.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The path, or the nearest directory above it if it has not been created yet.
fn existing<'a>(disk: &dyn Disk, path: &'a Path) -> &'a Path {
    let is_missing = |it| (disk.size(it)).is_err_and(|err| err.kind() == io::ErrorKind::NotFound);
    match path.ancestors().find(|it| !is_missing(it)) {
        Some(found) => found,
        None if path.is_relative() => Path::new("."),
        None => path,
    }
}

/// Sums and differences of a few such numbers cannot overflow.
fn signed(bytes: u64) -> i64 {
    bytes.min(1 << 60).cast_signed()
}

//! The free space of a file system, and which writes it still admits. All log directories on a file system share one [`SpaceTracker`].
//!
//! ```text
//! free space
//!   reserve + headroom   below, the broker removes deleted files early
//!   reserve + margin     producers may write again; a move must leave this much
//!   reserve              below, producers and followers outside the ISR are refused
//!   reserve / 2          below, followers in the ISR are refused; a compaction must leave this much
//!   reserve * 3 / 8      below, new logs are postponed
//!   reserve / 4          below, internal topics and markers have only a small allowance left
//!   reserve / 16         the compaction of an internal topic must leave this much; below, metadata snapshots wait
//!   0                    the metadata log, checkpoints and indexes take the ballast
//! ```
//!
//! The *reserve* is the free space that producers may not use. The *margin* and the *headroom* are derived from it, and are no larger. The
//! *ballast* is a file that gives up its space when the disk is full.
//!
//! Followers continue below the reserve, so that they copy what a leader with an equally full disk has accepted, and stay in the ISR.
//!
//! The broker [measures](SpaceTracker::measure) the free space periodically, and [`MeteredDisk`] subtracts every write in between. Only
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

pub use self::metered_disk::MeteredDisk;
use self::{ballast::Ballast, preallocation::PreallocatedCount};
use super::Volume;
use crate::{
    disk::{Disk, DiskSpace},
    error::Error,
};

/// The default reserve is 5 % of the file system, and at most this many bytes.
const DEFAULT_RESERVE_MAX: u64 = 1 << 30;

/// The space that a new log takes: a block each for its folder, its topic id and its leader epochs.
const NEW_LOG_BYTES: u64 = 12 << 10;

/// The free space that is assumed for a file system that does not report its size.
const UNLIMITED: i64 = i64::MAX / 2;

/// After a write has failed for lack of space, producers are refused for this many [ticks](SpaceTracker::tick). Quotas and inodes can run
/// out while the file system still reports free space.
const TICKS_AFTER_FAILURE: u8 = 8;

/// The importance of a log's writes to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogClass {
    /// The log holds the records of clients.
    Records,
    /// The log belongs to an internal topic.
    Internal,
    /// The metadata log, which is never refused.
    Metadata,
}

/// The reason why space is needed, which decides how much must stay free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePurpose {
    /// A producer's records, or those of a follower outside the ISR.
    Produce,
    /// The records of a follower in the ISR.
    Follow,
    /// The first files of a log, or the metadata of new partitions.
    Create,
    /// The records of an internal topic, or a transaction marker.
    Internal,
    /// The copy of a log from another directory.
    Move,
    /// The copy that compaction makes of a log of this class.
    Compact(LogClass),
}

#[derive(Debug)]
pub struct SpaceTracker {
    /// The underlying disk, which does not count writes.
    disk: Arc<dyn Disk>,
    roots: Vec<PathBuf>,
    /// The reserve in bytes, or `None` for the default.
    configured_reserve: Option<u64>,
    /// The size of the file system in bytes, or 0 if it is unknown.
    total: AtomicU64,
    /// The free bytes at the last measurement, less the bytes written since.
    free: AtomicI64,
    /// A copy of [`SpaceThresholds::low`] for the fast path.
    low_threshold: AtomicI64,
    is_low: AtomicBool,
    is_reclaim_pending: AtomicBool,
    is_full: AtomicBool,
    /// The number of free bytes at which `is_full` ends.
    resume_threshold: AtomicI64,
    /// The number of bytes that [`WritePurpose::Internal`] may still write below its threshold.
    internal_allowance_bytes: AtomicI64,
    is_refusing_internal_writes: AtomicBool,
    has_refused_new_log: AtomicBool,
    /// The number of ticks for which producers are still refused: see [`TICKS_AFTER_FAILURE`].
    ticks_to_wait: AtomicU8,
    preallocated: PreallocatedCount,
    ballast: Ballast,
    on_low: OnceLock<WakeCallback>,
}

struct WakeCallback(Box<dyn Fn() + Send + Sync>);

/// The amounts of free space, in bytes, that the table at the top of this file is built from.
#[derive(Debug, Clone, Copy)]
struct SpaceThresholds {
    reserve: i64,
    margin: i64,
    headroom: i64,
}

impl SpaceTracker {
    fn new(disk: Arc<dyn Disk>, roots: Vec<PathBuf>, configured_reserve: Option<u64>) -> Self {
        let file_system = Self {
            ballast: Ballast::find(&disk, &roots),
            disk,
            roots,
            configured_reserve,
            total: AtomicU64::new(0),
            free: AtomicI64::new(UNLIMITED),
            low_threshold: AtomicI64::new(0),
            is_low: AtomicBool::new(false),
            is_reclaim_pending: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            resume_threshold: AtomicI64::new(0),
            internal_allowance_bytes: AtomicI64::new(0),
            is_refusing_internal_writes: AtomicBool::new(false),
            has_refused_new_log: AtomicBool::new(false),
            ticks_to_wait: AtomicU8::new(0),
            preallocated: PreallocatedCount::default(),
            on_low: OnceLock::new(),
        };
        // A directory that cannot be measured fails when it is opened.
        let _ = file_system.measure();
        file_system.renew_allowance();
        file_system
    }

    /// Returns the log directories on this file system, including the directory of the metadata log.
    pub fn roots(&self) -> &[PathBuf] {
        &self.roots
    }

    /// Returns the last measurement, less the bytes written since. `None` if the file system does not report its size.
    pub fn space(&self) -> Option<DiskSpace> {
        let total = self.total.load(Relaxed);
        let usable = self.free.load(Relaxed).max(0).unsigned_abs();
        (0 < total).then_some(DiskSpace { total, usable })
    }

    pub fn reserve_bytes(&self) -> u64 {
        self.thresholds().reserve.unsigned_abs()
    }

    /// Returns the free space at which a full file system admits producers again.
    pub fn resume_bytes(&self) -> u64 {
        self.resume_threshold.load(Relaxed).unsigned_abs()
    }

    /// Whether so little space is free that deleted files should be removed early.
    pub fn is_low(&self) -> bool {
        self.free.load(Relaxed) < self.low_threshold.load(Relaxed)
    }

    /// Whether the space has just become low, so that the broker is about to remove deleted files. Producers should wait for that.
    pub fn is_reclaim_pending(&self) -> bool {
        self.is_reclaim_pending.load(Relaxed)
    }

    /// Notes that the broker has removed enough deleted files, or all of them.
    pub fn note_reclaimed(&self) {
        self.is_reclaim_pending.store(false, Relaxed);
    }

    /// Whether producers are refused.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Whether a write for [`WritePurpose::Internal`] was refused, and the space has not come back since.
    pub fn is_refusing_internal_writes(&self) -> bool {
        self.is_refusing_internal_writes.load(Relaxed)
    }

    /// Returns true once when there is room again after a new log was refused.
    pub fn should_retry_new_logs(&self) -> bool {
        self.fits(WritePurpose::Follow, NEW_LOG_BYTES)
            && self.has_refused_new_log.swap(false, Relaxed)
    }

    /// Registers `wake`, which is called when a write finds the space low or gone. It must not block. Only the first callback is kept.
    pub fn when_low(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_low.set(WakeCallback(Box::new(wake)));
    }

    /// Reads the free space, and begins or ends the refusal of producers. Blocks. One thread calls it at a time.
    pub fn measure(&self) -> io::Result<()> {
        let before = self.free.load(Relaxed);
        let space = self.read_space(before.max(0).unsigned_abs())?;
        let usable = match space.total {
            0 => UNLIMITED,
            _ => signed_size(space.usable),
        };
        // Writes during the call stay subtracted.
        let free = self.free.fetch_add(usable - before, Relaxed) + (usable - before);
        self.total.store(space.total, Relaxed);
        let thresholds = self.thresholds();
        self.low_threshold.store(thresholds.low(), Relaxed);
        if free < thresholds.low() {
            self.note_low();
        } else {
            self.is_low.store(false, Relaxed);
        }
        if free < thresholds.reserve && !self.is_full() {
            self.refuse_producers(0);
        } else if !self.was_out_of_space_lately() && self.resume_threshold.load(Relaxed) <= free {
            self.is_full.store(false, Relaxed);
        }
        if thresholds.reserve / 2 <= free {
            self.renew_allowance();
        }
        Ok(())
    }

    /// Counts one period of the broker's timer. The broker may measure several times in a period.
    pub fn tick(&self) {
        self.preallocated.expire();
        let _ = self.ticks_to_wait.try_update(Relaxed, Relaxed, |ticks| ticks.checked_sub(1));
    }

    /// Keeps `size` bytes of ballast, but at most half of the reserve. The ballast grows only into free space. Blocks.
    pub fn resize_ballast(&self, size: u64) {
        let reserve = self.thresholds().reserve;
        let spare = if self.was_out_of_space_lately() {
            0
        } else {
            (self.free.load(Relaxed) - reserve / 2).max(0)
        };
        let size = size.min(reserve.unsigned_abs() / 2);
        let grown = self.ballast.resize(size, spare.unsigned_abs());
        self.note_written(grown);
    }

    /// Whether [`Self::admit`] would admit `size` bytes.
    pub fn fits(&self, purpose: WritePurpose, size: u64) -> bool {
        let thresholds = self.thresholds();
        let left = self.free.load(Relaxed) - signed_size(size);
        match purpose {
            WritePurpose::Produce => !self.is_full() && thresholds.reserve <= left,
            WritePurpose::Move => !self.is_full() && thresholds.reserve + thresholds.margin <= left,
            WritePurpose::Follow | WritePurpose::Compact(LogClass::Records) => {
                thresholds.reserve / 2 <= left
            }
            WritePurpose::Create => thresholds.reserve / 8 * 3 <= left,
            WritePurpose::Internal => {
                thresholds.reserve / 4 <= left || self.is_within_allowance(size)
            }
            WritePurpose::Compact(_) => thresholds.reserve / 16 <= left,
        }
    }

    /// Decides whether `size` bytes may be written now. While space is ample, this costs three atomic loads.
    #[inline]
    pub fn admit(&self, purpose: WritePurpose, size: u64) -> bool {
        let left = self.free.load(Relaxed) - signed_size(size);
        self.low_threshold.load(Relaxed) <= left && !self.is_full()
            || self.admit_if_low(purpose, size)
    }

    /// Adds the bytes of a removed file, for a caller that needs them before the next measurement.
    pub(crate) fn note_removed(&self, size: u64) {
        self.free.fetch_add(signed_size(size), Relaxed);
    }

    /// Subtracts bytes that were written.
    fn note_written(&self, size: u64) {
        let free = self.free.fetch_sub(signed_size(size), Relaxed) - signed_size(size);
        if free < self.low_threshold.load(Relaxed) && !self.is_low.load(Relaxed) && self.note_low()
        {
            self.wake();
        }
    }

    #[cold]
    fn admit_if_low(&self, purpose: WritePurpose, size: u64) -> bool {
        let fits = self.fits(purpose, size);
        let is_below_threshold =
            || self.free.load(Relaxed) - signed_size(size) < self.thresholds().reserve / 4;
        let mut must_wake = false;
        match purpose {
            // All producers are refused only if the space is low. Otherwise the batch is larger than the headroom, and is refused alone.
            WritePurpose::Produce if !fits && self.is_low() && !self.is_full() => {
                self.refuse_producers(signed_size(size));
                must_wake = true;
            }
            WritePurpose::Internal if !fits => {
                must_wake |= !self.is_refusing_internal_writes.swap(true, Relaxed)
            }
            WritePurpose::Internal if is_below_threshold() => {
                self.internal_allowance_bytes.fetch_sub(signed_size(size), Relaxed);
            }
            _ => (),
        }
        if must_wake {
            self.wake();
        }
        fits
    }

    /// Notes that the space is low. Returns whether it was ample until now.
    fn note_low(&self) -> bool {
        let is_new = !self.is_low.swap(true, Relaxed);
        self.is_reclaim_pending.fetch_or(is_new, Relaxed);
        is_new
    }

    /// Refuses producers until the margin is free above the reserve, or the `size` bytes of the refused batch if that is more, up to the
    /// headroom. Otherwise the retry of that batch would begin the next refusal.
    fn refuse_producers(&self, size: i64) {
        let thresholds = self.thresholds();
        let margin = thresholds.margin.max(size.min(thresholds.headroom));
        self.resume_threshold.store(thresholds.reserve + margin, Relaxed);
        self.is_full.store(true, Relaxed);
    }

    /// Notes that the kernel has refused a write, which means that another program has taken the space since the last measurement.
    fn note_out_of_space(&self) {
        self.ticks_to_wait.store(TICKS_AFTER_FAILURE, Relaxed);
        self.free.fetch_min(0, Relaxed);
        if !self.is_full() {
            self.refuse_producers(0);
            self.wake();
        }
    }

    fn was_out_of_space_lately(&self) -> bool {
        0 < self.ticks_to_wait.load(Relaxed)
    }

    /// Resets the number of bytes that [`WritePurpose::Internal`] may write below its threshold. This allowance lets groups and
    /// transactions continue for a while after another program has taken the reserve.
    fn renew_allowance(&self) {
        self.internal_allowance_bytes.store(self.thresholds().reserve / 16, Relaxed);
        self.is_refusing_internal_writes.store(false, Relaxed);
    }

    fn is_within_allowance(&self, size: u64) -> bool {
        let free = self.free.load(Relaxed).max(0) + signed_size(self.ballast.size());
        let kept = signed_size(self.ballast.kept_for_metadata());
        signed_size(size) <= self.internal_allowance_bytes.load(Relaxed).min(free - kept)
    }

    fn wake(&self) {
        if let Some(WakeCallback(wake)) = self.on_low.get() {
            wake();
        }
    }

    fn thresholds(&self) -> SpaceThresholds {
        SpaceThresholds::of(self.total.load(Relaxed), self.configured_reserve)
    }

    /// Reads the free space, including the [preallocated](preallocation) bytes. With those, the free space is known only as a range. The
    /// result is the value in that range that is closest to `expected`, which is the last measurement less the writes since.
    fn read_space(&self, expected: u64) -> io::Result<DiskSpace> {
        let reported = self.reported_space()?;
        let low = SpaceThresholds::of(reported.total, self.configured_reserve).low();
        let roots = self.roots.iter().map(PathBuf::as_path);
        let report_again = || self.reported_space();
        let free = self.preallocated.free_bytes(&*self.disk, roots, reported, low, report_again)?;
        Ok(DiskSpace { total: reported.total, usable: expected.clamp(*free.start(), *free.end()) })
    }

    fn reported_space(&self) -> io::Result<DiskSpace> {
        let mut space = Err(io::ErrorKind::NotFound.into());
        for root in &self.roots {
            space = space.or_else(|_| self.disk.space(nearest_existing(&*self.disk, root)));
        }
        space
    }
}

impl Volume {
    /// Fails if there is no room to create the log `name`. The logs of internal topics are always admitted, because they are few.
    pub(super) fn admit_log(&self, name: &str) -> Result<(), Error> {
        match &self.file_system {
            Some(file_system) if self.disk.class_of(name) == LogClass::Records => {
                if !file_system.admit(WritePurpose::Create, NEW_LOG_BYTES) {
                    file_system.has_refused_new_log.store(true, Relaxed);
                    return Err(Error::NoRoom { dir: self.root.to_path_buf() });
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl SpaceThresholds {
    fn of(total: u64, configured_reserve: Option<u64>) -> Self {
        let reserve = match configured_reserve {
            _ if total == 0 => 0,
            Some(reserve) => reserve.min(total),
            None => DEFAULT_RESERVE_MAX.min(total / 20),
        };
        Self {
            reserve: signed_size(reserve),
            margin: signed_size((reserve / 4).min(total / 100)),
            headroom: signed_size(reserve.min(total / 20)),
        }
    }

    fn low(self) -> i64 {
        self.reserve + self.headroom
    }
}

impl fmt::Debug for WakeCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WakeCallback")
    }
}

pub(crate) fn is_out_of_space(err: &io::Error) -> bool {
    matches!(err.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns the path, or its nearest existing ancestor if it has not been created yet.
fn nearest_existing<'a>(disk: &dyn Disk, path: &'a Path) -> &'a Path {
    let is_missing = |it| (disk.size(it)).is_err_and(|err| err.kind() == io::ErrorKind::NotFound);
    match path.ancestors().find(|it| !is_missing(it)) {
        Some(found) => found,
        None if path.is_relative() => Path::new("."),
        None => path,
    }
}

/// Converts a size, and caps it so that sums and differences of a few sizes cannot overflow.
fn signed_size(bytes: u64) -> i64 {
    bytes.min(1 << 60).cast_signed()
}

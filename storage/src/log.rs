//! A log: batches in the order of their offsets, in segments, on one disk.
//!
//! ```text
//! start_offset <= flushed_offset (after a while) <= end_offset
//!      |                |                              |
//!      |                | on the disk before, maybe    | the next batch goes here
//!      | deleted before | only in the page cache after |
//! ```
//!
//! One lock is the writer's, held over its calls into the page cache. Readers never take it: what
//! they need to find a batch is under a second lock that is held for arithmetic only.

mod append;
mod backlog;
mod compaction_pass;
mod flush;
mod holes;
mod invariants;
mod journal_cursor;
mod lookup;
mod page_cache;
mod pending;
mod producer_snapshots;
mod producer_state;
mod purges;
mod read;
mod repair;
mod retention;
mod room;
mod scrub;
mod swap;
mod tiered;
mod truncation;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering},
    },
};

pub use self::{
    append::Appended,
    purges::{Purges, first_gap},
    read::Slice,
    repair::{Replica, Unrepaired},
    retention::Postponed,
    scrub::Findings,
    tiered::{LocalSegment, LogState, SegmentFiles},
};
use self::{journal_cursor::Journaling, purges::MarksFile};
use crate::{
    config::Config,
    directory::{Volume, space::Class},
    disk::Disk,
    epochs::Epochs,
    error::Error,
    files::Place,
    mutex::{lock, read_lock, write_lock},
    producers::{InFlight, Ongoing, Producers},
    recovery::{self, Opened},
    segment::{Active, Located, Segment},
    tail_cache::Cached,
};
pub use crate::{
    recovery::{Shutdown, Start},
    segment::TimestampOffset,
};

#[derive(Debug)]
pub struct Log {
    /// Unique in the process. Unlike an address, it sorts logs the same way in each run of a simulation.
    pub(crate) serial: u64,
    place: Arc<Place>,
    /// Dangles unless the log is in a directory.
    own: Weak<Log>,
    class: Class,
    config: RwLock<Arc<Config>>,
    writer: Mutex<Writer>,
    view: RwLock<View>,
    transactions: Mutex<Transactions>,
    /// Held by whoever flushes, so that a second one finds the work done.
    flushing: Mutex<()>,
    journaling: Journaling,
    /// Held by whoever takes segments out of the log, until the directory says so on the disk. It is taken after `flushing`.
    removing: Mutex<()>,
    /// Held by whoever replaces the file of leader epochs: an append that begins an epoch, and a flush.
    epochs_file: Mutex<()>,
    /// Bytes appended since the last flush of the log's own files began.
    unflushed: AtomicU64,
    /// How many more writes go into the tail cache. Each read at the end of the log renews it.
    writes_to_cache: AtomicU8,
    /// The number of producers in the writer's state, for readers that must not wait for its lock.
    producer_count: AtomicUsize,
    /// Held by whoever compacts.
    compacting: Mutex<()>,
    /// No compacted segment replaces another any more.
    is_compaction_ended: AtomicBool,
    keeps_tombstones: AtomicBool,
    marks: MarksFile,
    /// The log has ended below its recovery point when it was opened, and the scrub has not counted that yet.
    has_lost_end: AtomicBool,
    repair_count: AtomicU64,
    /// Copies of what recovery has cut off: when they were made (ms), and their names.
    copies: Mutex<Vec<(i64, String)>>,
    /// The base offset of the last segment of which [`Log::postponed`] has told; -1 if none.
    told_postponed: AtomicI64,
}

static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);

/// What only the writer needs.
#[derive(Debug)]
struct Writer {
    active: Active,
    next_offset: i64,
    /// Loaded when first needed, unless the log began here.
    producers: Option<Producers>,
    /// What the dropped producer state passes on to the one that is loaded next.
    in_flight: Option<Box<InFlight>>,
    backlog: Option<Box<backlog::Backlog>>,
    /// Offsets for which there is a `.snapshot` file.
    snapshots: BTreeSet<i64>,
    since_snapshot: producer_snapshots::SinceSnapshot,
    /// Sealed segments that are not on the disk yet.
    unsynced: Vec<Arc<Segment>>,
    /// Files were created or renamed since the directory was synced.
    dir_changed: bool,
    /// The directory itself may not be on the disk.
    created: bool,
    epochs_changed: bool,
    /// The newest epoch has no batch yet, and may not be in the file.
    epoch_begins: bool,
    /// The last epoch in which this process has begun to lead, -1 before that.
    led_epoch: i32,
    /// Anything at all was written since the log was opened.
    changed: bool,
    /// When the oldest record that is not flushed was appended.
    unflushed_since: Option<i64>,
    /// Names of snapshots that newer ones have replaced. Removing a file can wait for the disk, so appends only rename it.
    stale_snapshots: Vec<String>,
    /// Segments called `.deleted`, and when they may be removed.
    deleted: VecDeque<(i64, Arc<Segment>)>,
    /// How often the end was cut off: a compacted copy from before is of what is gone.
    truncations: u64,
    /// The log is on its directory's list of logs with [pending] work.
    is_listed: bool,
}

/// What readers need, and the writer publishes.
#[derive(Debug)]
struct View {
    start_offset: i64,
    end_offset: i64,
    flushed_offset: i64,
    /// Below it, the log's own files are on the disk. The records up to `flushed_offset` may be only in the journal.
    recovery_point: i64,
    /// By base offset; never empty, the last is the active one.
    segments: BTreeMap<i64, Arc<Segment>>,
    epochs: Epochs,
    tail: Tail,
}

impl View {
    fn first_base_offset(&self) -> i64 {
        let first = self.segments.keys().next();
        first.copied().unwrap_or(self.end_offset)
    }
}

/// Where the last few batches begin. Consumers and followers at the end of the log, and the high
/// watermark, are nearly always found here, without a look at the file.
#[derive(Debug, Default)]
struct Tail {
    /// Of the active segment, ascending.
    batches: VecDeque<Recent>,
    /// The last write, if the directory's tail cache has taken it.
    cached: Option<Cached>,
}

#[derive(Debug, Clone, Copy)]
struct Recent {
    base_offset: i64,
    next_offset: i64,
    position: u64,
}

impl Tail {
    const MAX: usize = 32;

    fn push(&mut self, batch: Recent) {
        if self.batches.len() == Tail::MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    /// The batch that holds `offset`, or the one after it where the leader's compaction has left
    /// none; `None` too if that may lie before what is known here. `size` is the segment's.
    fn locate(&self, offset: i64, size: u64) -> Option<Located> {
        // From the end, where nearly all readers are.
        let mut batches = self.batches.iter();
        let before = batches.rposition(|batch| batch.base_offset <= offset)?;
        let at = before + usize::from(self.batches[before].next_offset <= offset);
        let position = self.batches.get(at)?.position;
        let end = self.batches.get(at + 1).map_or(size, |next| next.position);
        Some(Located {
            position,
            size: usize::try_from(end - position).ok()?,
            floor: self.batches[at].base_offset,
        })
    }
}

/// Transactions that hold back a `read_committed` consumer.
#[derive(Debug, Default)]
struct Transactions {
    /// Whether producer state has been loaded since opening or truncating.
    known: bool,
    oldest: Option<Ongoing>,
    /// Ended, but the marker may not have passed the high watermark yet: first and last offset.
    ended: Vec<(i64, i64)>,
}

impl Transactions {
    fn forget_ended(&mut self, high_watermark: i64) {
        self.ended.retain(|(_, last)| *last >= high_watermark);
    }
}

impl Log {
    /// Opens the log in `dir`, or begins one. For a log that is not in a
    /// [`crate::directory::Directory`], whose [`crate::directory::Directory::open_log`] knows how
    /// each of its logs was left.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: Config,
        start: Start,
        now: i64,
    ) -> Result<Log, Error> {
        let root = dir.parent().unwrap_or(dir).to_owned();
        let volume = Arc::new(Volume::lone(disk, root));
        match volume.disk.create_dir(dir) {
            Err(err) if err.kind() == std::io::ErrorKind::AlreadyExists => (),
            created => volume.done("create", dir, created)?,
        }
        Log::open_in(volume, dir.to_owned(), config, start, now)
    }

    pub(crate) fn open_in(
        volume: Arc<Volume>,
        dir: PathBuf,
        config: Config,
        start: Start,
        now: i64,
    ) -> Result<Log, Error> {
        volume.check()?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let class = volume.disk.class_of(&name);
        let place = Arc::new(Place::new(volume, dir));
        let Opened {
            segments,
            active,
            start_offset,
            end_offset,
            flushed_offset,
            epochs,
            epochs_changed,
            snapshots,
            rewritten,
            copies,
            is_damaged,
            has_marks,
        } = recovery::open(&place, &config, start, now)?;
        let changed = start.shutdown != Shutdown::Clean
            || active.size == 0
            || !rewritten.is_empty()
            || is_damaged;
        // Nobody has produced to a log that begins: there is nothing to load.
        let begins = active.size == 0 && segments.len() == 1 && snapshots.is_empty();
        let journaling = Journaling::new((!changed).then_some(active.size));
        let writer = Writer {
            active,
            next_offset: end_offset,
            producers: begins.then(Producers::default),
            in_flight: None,
            backlog: None,
            snapshots,
            since_snapshot: producer_snapshots::SinceSnapshot::default(),
            unsynced: rewritten,
            dir_changed: changed,
            created: changed,
            epochs_changed: changed,
            epoch_begins: false,
            led_epoch: -1,
            changed,
            unflushed_since: (flushed_offset < end_offset).then_some(now),
            stale_snapshots: Vec::new(),
            deleted: VecDeque::new(),
            truncations: 0,
            is_listed: false,
        };
        let may_be_compacted = config.compact || has_marks;
        let mut log = Log {
            marks: MarksFile::new(has_marks, if may_be_compacted { end_offset } else { 0 }),
            has_lost_end: AtomicBool::new(false),
            place,
            own: Weak::new(),
            class,
            producer_count: AtomicUsize::new(0),
            config: RwLock::new(Arc::new(config)),
            writer: Mutex::new(writer),
            view: RwLock::new(View {
                start_offset,
                end_offset,
                flushed_offset,
                recovery_point: flushed_offset,
                segments,
                epochs,
                tail: Tail::default(),
            }),
            transactions: Mutex::new(Transactions { known: begins, ..Transactions::default() }),
            flushing: Mutex::new(()),
            journaling,
            removing: Mutex::new(()),
            epochs_file: Mutex::new(()),
            unflushed: AtomicU64::new(0),
            writes_to_cache: AtomicU8::new(0),
            is_compaction_ended: AtomicBool::new(false),
            keeps_tombstones: AtomicBool::new(false),
            repair_count: AtomicU64::new(0),
            compacting: Mutex::new(()),
            copies: Mutex::new(copies),
            told_postponed: AtomicI64::new(-1),
            serial: NEXT_SERIAL.fetch_add(1, Ordering::Relaxed),
        };
        if cfg!(debug_assertions)
            && let (Ok(view), Ok(writer)) = (log.view.get_mut(), log.writer.get_mut())
        {
            view.assert_matches(writer);
        }
        log.note_lost_end(start.recovery_point)?;
        if start.shutdown != Shutdown::Clean {
            log.note_unflushed(flushed_offset);
        }
        if log.config().tiering.is_some() {
            log.note_start_offset();
        }
        if epochs_changed {
            // If this process is killed, the next one will not look as far back.
            let mut writer = log.writer()?;
            log.write_epochs(&mut writer)?;
        }
        if is_damaged {
            // Above the recovery point, a power cut would be blamed for the damage: the log would be cut there.
            log.flush()?;
        }
        Ok(log)
    }

    /// What recovery left unflushed counts like what is appended.
    fn note_unflushed(&mut self, flushed_offset: i64) {
        let view = self.view.get_mut().unwrap_or_else(PoisonError::into_inner);
        // One that ends at the flushed offset too: it may have been sealed after the flush.
        let floor = view.segments.range(..flushed_offset).next_back();
        let floor = floor.map_or(flushed_offset, |(base_offset, _)| *base_offset);
        let mut unflushed: Vec<_> = view.segments.range(floor..).map(|(_, s)| s.clone()).collect();
        let bytes = if flushed_offset < view.end_offset {
            unflushed.iter().map(|segment| segment.size()).sum()
        } else {
            0
        };
        // The active one is synced with every flush.
        unflushed.pop();
        let writer = self.writer.get_mut().unwrap_or_else(PoisonError::into_inner);
        for segment in unflushed {
            let known = |other| Arc::ptr_eq(other, &segment);
            if !writer.unsynced.iter().any(known) {
                writer.unsynced.push(segment);
            }
        }
        *self.unflushed.get_mut() = bytes;
        self.place.volume.add_unflushed(bytes);
    }

    /// The directory it is in.
    pub fn dir(&self) -> PathBuf {
        self.place.dir()
    }

    /// The directory's name: topic and partition.
    pub fn name(&self) -> String {
        let dir = self.place.dir();
        let name = dir.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    pub fn config(&self) -> Arc<Config> {
        Arc::clone(&read_lock(&self.config))
    }

    pub fn set_config(&self, config: Config) {
        let is_switched = self.config().tiering.is_some() != config.tiering.is_some();
        if is_switched && config.tiering.is_some() {
            // Before the switch, so that nobody takes the higher start offset for that of a tiered log.
            self.restore_start_offset();
        }
        *write_lock(&self.config) = Arc::new(config);
        if is_switched {
            // Fails only if the log is deleted or its directory is offline.
            let _ = self.switch_tiering();
        }
        self.list_if_flushing();
    }

    /// The first offset of the log. In a tiered log it may be in remote storage: see [`Self::local_start_offset`].
    pub fn start_offset(&self) -> i64 {
        self.view().start_offset
    }

    /// Where the next batch goes.
    pub fn end_offset(&self) -> i64 {
        self.view().end_offset
    }

    /// What is below survives a power cut.
    pub fn flushed_offset(&self) -> i64 {
        self.view().flushed_offset
    }

    /// Bytes in all segments.
    pub fn size(&self) -> u64 {
        self.view().segments.values().map(|segment| segment.size()).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.view().segments.len()
    }

    /// Bytes appended since the last flush of the log's own files began.
    pub fn unflushed_bytes(&self) -> u64 {
        self.unflushed.load(Ordering::Relaxed)
    }

    /// Moves the log's directory.
    pub(crate) fn rename(&self, to: PathBuf) -> Result<(), Error> {
        let _no_flush;
        let mut _writer = self.writer()?;
        // Other logs need not wait for a flush in progress. The writer's lock keeps them out of the journal.
        if self.is_in_journal() {
            drop(_writer);
            _no_flush = lock(&self.flushing);
            self.leave_journal()?;
            _writer = self.writer()?;
        }
        self.place.rename(to)?;
        let root = &self.place.volume.root;
        self.place.volume.done("fsync", root, self.place.disk().sync_dir(root))
    }

    pub(crate) fn place(&self) -> &Arc<Place> {
        &self.place
    }

    /// The log's files are about to be removed: nothing of it is written, flushed or compacted any
    /// more. Waits for those who do to see it.
    pub(crate) fn abandon(&self) {
        self.place.abandon();
        let _no_compaction = self.keep_from_compaction();
        let _alone = self.hold_segments();
        let _no_append = lock(&self.writer);
        self.forget_all_unflushed();
    }

    /// Waits for flushes and for retention, and keeps both off.
    fn hold_segments(&self) -> [MutexGuard<'_, ()>; 2] {
        [&self.flushing, &self.removing].map(lock)
    }

    /// As [`Self::hold_segments`], for a change that a replay of the journal must not undo.
    fn hold_segments_to_rewrite(&self) -> Result<[MutexGuard<'_, ()>; 2], Error> {
        let flushing = lock(&self.flushing);
        self.leave_journal()?;
        Ok([flushing, self.removing()])
    }

    fn removing(&self) -> MutexGuard<'_, ()> {
        lock(&self.removing)
    }

    /// What was appended since the last flush is no reason to flush any more.
    fn forget_all_unflushed(&self) {
        let bytes = self.unflushed.swap(0, Ordering::Relaxed);
        self.place.volume.flushed(bytes);
    }

    fn writer(&self) -> Result<MutexGuard<'_, Writer>, Error> {
        self.place.volume.check()?;
        let writer = lock(&self.writer);
        if self.place.is_abandoned() {
            let path = self.place.dir();
            return Err(Error::Gone { path });
        }
        Ok(writer)
    }

    fn view(&self) -> RwLockReadGuard<'_, View> {
        read_lock(&self.view)
    }

    fn view_mut(&self) -> RwLockWriteGuard<'_, View> {
        write_lock(&self.view)
    }

    fn transactions(&self) -> MutexGuard<'_, Transactions> {
        lock(&self.transactions)
    }
}

impl Drop for Log {
    /// The log of a deleted topic, as a rule. Nobody could flush it any more.
    fn drop(&mut self) {
        self.forget_all_unflushed();
    }
}

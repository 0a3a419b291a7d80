//! A log: the batches of one partition in the order of their offsets, in segments on one disk.
//!
//! ```text
//! start_offset    the records below it are deleted
//! flushed_offset  the records below it are on the disk, and later ones may be only in the page cache
//! end_offset      the next batch goes here
//! ```
//!
//! These offsets ascend, except that a deletion can raise the start offset above the flushed offset for a while.
//!
//! One thread writes at a time, and holds the writer's lock during its calls into the page cache. A read finds its batches in the view,
//! whose lock is held for arithmetic only. All locks have a rank in the [order of locks](crate::lock_order).
//!
//! [`Log`] only delegates, and `facade` has its methods by subject. The state is divided into parts:
//!
//! ```text
//! writer                the active segment, and the parts that change with it
//!   producer_state      the producers, with their `backlog`
//!   producer_snapshots  the snapshot files
//!   unsynced_files      the work of the next flush
//!   deleted_segments    the segments that wait for `file.delete.delay.ms`
//! view, tail            the offsets, segments and leader epochs that readers see
//! producer_summary      the open transactions that readers see
//! journal_cursor        the log's position in group commit
//! epoch_file            `leader-epoch-checkpoint`
//! purges                the marks that say which records compaction has removed
//! kept_copies           the copies of truncated records
//! ```
//!
//! A job borrows the log while it runs: `append`, `read`, `flush`, `retention`, `truncation`, `compaction_pass`, `scrub` and `repair`.

mod append;
mod backlog;
mod compaction_control;
mod compaction_pass;
mod deleted_segments;
mod epoch_file;
mod facade;
mod flush;
mod holes;
mod journal_cursor;
mod kept_copies;
mod page_cache;
mod producer_snapshots;
mod producer_state;
mod producer_summary;
mod purges;
mod read;
mod removal_guard;
mod repair;
mod retention;
mod scrub;
mod slice;
mod swap;
mod tail;
mod tiered;
mod truncation;
mod unsynced_files;
mod view;
mod writer;

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
};

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

pub use self::{
    append::LogAppendInfo,
    purges::{PurgeState, first_gap},
    repair::{RepairError, RepairSource},
    retention::PostponedSegment,
    scrub::SegmentFindings,
    slice::LogSlice,
    tiered::{LocalSegment, LogState, SegmentFiles},
};
use self::{
    compaction_control::CompactionControl,
    epoch_file::EpochFile,
    flush::{FlushGuard, UnflushedBytes},
    holes::HoleDetector,
    journal_cursor::JournalCursor,
    kept_copies::KeptCopies,
    producer_snapshots::ProducerSnapshots,
    producer_state::ProducerState,
    producer_summary::ProducerSummary,
    purges::MarksFile,
    removal_guard::RemovalGuard,
    retention::PostponementNotice,
    scrub::DamageCounters,
    tail::TailDemand,
    tiered::TieredLog,
    unsynced_files::UnsyncedFiles,
    view::LogView,
    writer::{LogWriter, WriterState},
};
use crate::{
    config::LogSettings,
    directory::{Volume, space::LogClass},
    disk::Disk,
    error::Error,
    files::LogFolder,
    lock_order::{RankedGuard, RankedMutex, RankedRwLock, ranks},
    recovery::{self, RecoveredLog},
};
pub use crate::{
    recovery::{RecoveryInput, ShutdownKind},
    segment::TimestampOffset,
};

/// The log of one partition. All threads may use it at the same time.
#[derive(Debug)]
pub struct Log {
    /// A number that is unique in the process. Unlike an address, it sorts logs the same way in each run of a simulation.
    pub(crate) serial: u64,
    folder: Arc<LogFolder>,
    /// The reference that the log puts on its directory's list of *pending* logs, which have a flush or a removal of files ahead. It
    /// dangles unless the log is in a directory.
    weak_self: Weak<Log>,
    class: LogClass,
    settings: RankedRwLock<Arc<LogSettings>, { ranks::SETTINGS }>,

    writer: RankedMutex<WriterState, { ranks::WRITER }>,
    view: RankedRwLock<LogView, { ranks::VIEW }>,
    tail_demand: TailDemand,
    producer_summary: ProducerSummary,
    epoch_file: EpochFile,

    flush_lock: RankedMutex<(), { ranks::FLUSH }>,
    unflushed: UnflushedBytes,
    journal_cursor: JournalCursor,
    demanded_end: AtomicI64,

    removal_lock: RankedMutex<(), { ranks::REMOVAL }>,
    postponement: PostponementNotice,
    /// The start offset of the log that this one mirrors, as far as this replica has learned it.
    source_start_offset: AtomicI64,
    kept_copies: KeptCopies,
    compaction: CompactionControl,
    marks: MarksFile,
    damage: DamageCounters,
}

impl Log {
    /// Opens the log in `dir`, or creates it. This is for a log outside a [`crate::directory::Directory`], so the caller must say in
    /// `input` how the log was left. [`crate::directory::Directory::load_log`] knows that by itself.
    pub fn load(
        disk: Arc<dyn Disk>,
        dir: &Path,
        settings: LogSettings,
        input: RecoveryInput,
        now: i64,
    ) -> Result<Log, Error> {
        let root = dir.parent().unwrap_or(dir).to_owned();
        let volume = Arc::new(Volume::standalone(disk, root));
        match volume.disk.create_dir(dir) {
            Err(err) if err.kind() == std::io::ErrorKind::AlreadyExists => (),
            created => volume.check_io("create", dir, created)?,
        }
        Log::load_in(volume, dir.to_owned(), settings, input, now)
    }

    pub(crate) fn load_in(
        volume: Arc<Volume>,
        dir: PathBuf,
        settings: LogSettings,
        input: RecoveryInput,
        now: i64,
    ) -> Result<Log, Error> {
        volume.check_online()?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let class = volume.disk.class_of(&name);
        let folder = Arc::new(LogFolder::new(volume, dir));
        let RecoveredLog {
            segments,
            active,
            start_offset,
            end_offset,
            flushed_offset,
            epochs,
            epochs_changed,
            snapshots,
            reindexed_segments,
            copies,
            is_damaged,
            has_marks,
        } = recovery::open(&folder, &settings, input, now)?;
        let has_changed = input.shutdown != ShutdownKind::Clean
            || active.size == 0
            || !reindexed_segments.is_empty()
            || is_damaged;
        // A new log has no producers, so its producer state needs no load.
        let is_new = active.size == 0 && segments.len() == 1 && snapshots.is_empty();
        let journal_cursor = JournalCursor::new((!has_changed).then_some(active.size));
        let unflushed_since = (flushed_offset < end_offset).then_some(now);
        let view = LogView::new(segments, start_offset..end_offset, flushed_offset, epochs);
        view.assert_ends_with(&active, end_offset);
        let writer = WriterState::new(
            active,
            end_offset,
            if is_new { ProducerState::empty() } else { ProducerState::unloaded() },
            ProducerSnapshots::new(snapshots),
            UnsyncedFiles::new(reindexed_segments, has_changed, unflushed_since),
        );
        let may_be_compacted = settings.compact || has_marks;
        let gaps_end = if may_be_compacted { end_offset } else { 0 };
        let log = Log {
            marks: MarksFile::new(Arc::clone(&folder), has_marks, gaps_end),
            serial: next_serial(),
            folder,
            weak_self: Weak::new(),
            class,
            settings: RankedRwLock::new(Arc::new(settings)),
            writer: RankedMutex::new(writer),
            view: RankedRwLock::new(view),
            tail_demand: TailDemand::default(),
            producer_summary: ProducerSummary::new(is_new),
            epoch_file: EpochFile::default(),
            flush_lock: RankedMutex::default(),
            unflushed: UnflushedBytes::default(),
            journal_cursor,
            demanded_end: AtomicI64::new(0),
            removal_lock: RankedMutex::default(),
            postponement: PostponementNotice::new(),
            source_start_offset: AtomicI64::new(0),
            kept_copies: KeptCopies::new(copies),
            compaction: CompactionControl::default(),
            damage: DamageCounters::default(),
        };
        HoleDetector::new(&log).report_lost_end(input.recovery_point)?;
        if input.shutdown != ShutdownKind::Clean {
            LogWriter::lock_unchecked(&log).adopt_unflushed_segments();
        }
        if log.settings().tiering.is_some() {
            TieredLog::new(&log).write_marker();
            LogWriter::lock_unchecked(&log).report_start_offset();
        }
        if epochs_changed {
            // The rebuilt epochs are written now, because after a kill the next recovery would not scan far enough back to find them again.
            log.writer()?.write_epochs()?;
        }
        if is_damaged {
            // The flush raises the recovery point past the damage. A later recovery would otherwise blame a power cut for the damage, and
            // truncate the log there.
            log.flush()?;
        }
        Ok(log)
    }

    /// Puts the log into an `Arc`. Only such a log can be on its directory's list of pending logs.
    pub(crate) fn into_shared(mut self) -> Arc<Log> {
        let log = Arc::new_cyclic(|weak_self| {
            self.weak_self = weak_self.clone();
            self
        });
        log.list_as_pending_if_flush_policy();
        log
    }

    /// The folder with the log's files.
    pub fn dir(&self) -> PathBuf {
        self.folder.dir()
    }

    /// The name of the log's folder, which consists of the topic and the partition.
    pub fn name(&self) -> String {
        folder_name(&self.folder)
    }

    pub(crate) fn folder(&self) -> &Arc<LogFolder> {
        &self.folder
    }

    pub fn settings(&self) -> Arc<LogSettings> {
        Arc::clone(&self.settings.read())
    }

    pub fn set_settings(&self, settings: LogSettings) {
        let switches_tiering = self.settings().tiering.is_some() != settings.tiering.is_some();
        if switches_tiering && settings.tiering.is_some() {
            // This precedes the switch, so that no thread sees a tiered log with the start offset of its local part.
            TieredLog::new(self).restore_start_offset();
        }
        *self.settings.write() = Arc::new(settings);
        if switches_tiering {
            // This fails only if the log is deleted or its directory is offline.
            let _ = TieredLog::new(self).apply_tiering_change();
        }
        self.list_as_pending_if_flush_policy();
    }

    /// The first offset of the log. In a tiered log it may be in remote storage: see [`Self::local_start_offset`].
    pub fn start_offset(&self) -> i64 {
        self.view().start_offset()
    }

    /// The first offset that can be read from this disk. It differs from the start offset only in a tiered log.
    pub fn local_start_offset(&self) -> i64 {
        let view = self.view();
        view.start_offset().max(view.first_base_offset())
    }

    /// The offset that the next batch gets.
    pub fn end_offset(&self) -> i64 {
        self.view().end_offset()
    }

    /// The offset below which all records survive a power cut.
    pub fn flushed_offset(&self) -> i64 {
        self.view().flushed_offset()
    }

    /// The size of all segments in bytes.
    pub fn size(&self) -> u64 {
        self.view().segments().values().map(|segment| segment.size()).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.view().segments().len()
    }

    /// Renames the log's folder, durably.
    pub(crate) fn rename(&self, to: PathBuf) -> Result<(), Error> {
        let flush_guard;
        let mut _writer = self.writer()?;
        // A log outside the journal need not wait for a flush in progress, because the writer's lock keeps it from entering.
        if self.is_in_journal() {
            drop(_writer);
            flush_guard = FlushGuard::lock(self);
            flush_guard.leave_journal()?;
            _writer = self.writer()?;
        }
        self.folder.rename(to)?;
        flush::sync_log_directory(&self.folder)
    }

    /// Ends all writes, flushes and compactions, because the log's files are about to be removed. Waits for those in progress.
    pub(crate) fn abandon(&self) {
        self.folder.abandon();
        let _no_compaction = self.compaction.lock();
        let _segments = self.lock_segments();
        let _no_append = LogWriter::lock_unchecked(self);
        self.unflushed.discard(&self.folder.volume);
    }

    /// Lists the log as pending if it has a flush policy, because records that were appended before that policy applied
    /// may be due for a flush.
    fn list_as_pending_if_flush_policy(&self) {
        if self.settings().has_flush_policy() {
            LogWriter::lock_unchecked(self).list_as_pending();
        }
    }

    /// Waits for flushes and for retention, and excludes both.
    fn lock_segments(&self) -> (FlushGuard<'_>, RemovalGuard<'_>) {
        (FlushGuard::lock(self), RemovalGuard::lock(self))
    }

    /// Works like [`Self::lock_segments`], for a change that a replay of the journal must not undo.
    fn lock_segments_outside_journal(&self) -> Result<(FlushGuard<'_>, RemovalGuard<'_>), Error> {
        let flush_guard = FlushGuard::lock(self);
        flush_guard.leave_journal()?;
        Ok((flush_guard, RemovalGuard::lock(self)))
    }

    fn writer(&self) -> Result<LogWriter<'_>, Error> {
        LogWriter::lock(self)
    }

    fn view(&self) -> RankedGuard<RwLockReadGuard<'_, LogView>> {
        self.view.read()
    }

    fn view_mut(&self) -> RankedGuard<RwLockWriteGuard<'_, LogView>> {
        self.view.write()
    }
}

impl Log {
    pub fn class(&self) -> LogClass {
        self.class
    }
}

impl Drop for Log {
    /// No flush can follow, so the directory must stop counting the log's unflushed bytes. Usually the topic was deleted.
    fn drop(&mut self) {
        self.unflushed.discard(&self.folder.volume);
    }
}

fn folder_name(folder: &LogFolder) -> String {
    folder.dir().file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns a number that is unique in the process.
fn next_serial() -> u64 {
    static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);
    NEXT_SERIAL.fetch_add(1, Ordering::Relaxed)
}

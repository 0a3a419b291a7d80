//! A log directory: one entry of `log.dirs`, with the logs in it.
//!
//! ```text
//! .lock                                 locked while the broker runs; names the boot and the mount whose
//!                                       page cache has all writes
//! meta.properties                       the ids of the cluster, the node and the directory
//! .sordini_given_id                     the directory's id was given, not random, and no broker has served from it yet
//! .kafka_cleanshutdown                  exists from a clean shutdown to the next start
//! .sordini_starting                     the same file, from that start until all logs are open
//! .sordini_registration                 the broker epoch, and the topics that lose nothing in a power cut
//! .sordini_journal_0, _1                the newest records of synced logs, from the first group commit to a clean shutdown
//! .sordini_journal_0.kept-TIME          a journal that could not be replayed completely, for the operator
//! .sordini_audit                        the broker's recent entries of the audit log, in one of its directories
//! .sordini_ballast                      reserves space for the time when another program has filled the disk
//! .sordini_zookeeper                    the cluster that the node has found by ZooKeeper
//! recovery-point-offset-checkpoint      the offset below which each log is flushed
//! log-start-offset-checkpoint           the offset below which records were deleted by request
//! replication-offset-checkpoint         the high watermarks, which the broker writes and reads
//! .sordini_new_logs                     new logs that replication-offset-checkpoint lacks, while it is too large to rewrite for each
//! cleaner-offset-checkpoint             the offset below which each log is compacted
//! .sordini_note_KEY                     the data that the broker needs to restore the logs of a deleted topic
//! orders-0/                             the folder of a log
//! orders-0.0123...-delete/              a log that awaits its removal; other suffixes are -future and -stray
//! ```
//!
//! A failed write or sync takes the whole directory offline until the broker restarts, because the content of the disk is then unknown. A
//! sync is never retried, because the kernel reports a page that it could not write only once. For the same reason, the failure erases the
//! note in `.lock`. The next start then does not trust the page cache, as it otherwise does under the same boot and mount. The note is
//! written again when all logs have been recovered.
//!
//! Two errors are not failures: a missing file that was deleted on purpose, and an append that finds no room (see `space`).
//!
//! `volume` has the state that the logs share, and `positions` has the checkpoints. `flusher` has the threads that sync, and `group_commit`
//! has their journal. `call_counters` shows whether the disk hangs.

mod audit;
mod call_counters;
mod deleted;
mod flusher;
mod group_commit;
mod names;
mod positions;
mod registration;
mod removal;
mod scrub;
pub mod space;
mod strays;
mod unopened;
mod volume;

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use uuid::Uuid;

pub use self::deleted::RestorableLog;
pub use self::unopened::{has_blank_meta, has_journal, node_id};
pub use self::{
    call_counters::CallProgress,
    flusher::FlushCallback,
    names::{FolderEntry, FolderState},
    registration::StoredRegistration,
    unopened::{cluster_id, create, format, id, is_in_use},
};
use self::{
    flusher::FlushRequest,
    names::parse_folder_name,
    removal::{is_removal_denied, remove_folder},
    volume::{NO_PAGE_CACHE_ID, OpenedLog},
};
pub(crate) use self::{
    group_commit::{CommitFrame, JOURNAL_ENTRY_BYTES_MAX},
    volume::Volume,
};
use crate::{
    checkpoint::{self, OffsetsByLog},
    config::LogSettings,
    disk::{DirectoryLock, Disk, DiskSpace},
    error::Error,
    files::{SWAP, read_small},
    log::{Log, RecoveryInput, ShutdownKind},
    properties::{self, NodeIdentity},
};

const LOCK: &str = ".lock";
const META: &str = "meta.properties";
const GIVEN_ID: &str = ".sordini_given_id";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const STARTING: &str = ".sordini_starting";
const PARTITION_METADATA: &str = "partition.metadata";

#[derive(Debug)]
pub struct Directory {
    volume: Arc<Volume>,
    id: Uuid,
    may_be_replacement: bool,
    ignores_case: bool,
    shutdown: ShutdownKind,
    /// Every log that an unclean shutdown may have damaged has been recovered since.
    is_recovered: AtomicBool,
    previous_broker_epoch: Option<i64>,
    /// The note for `.lock`, which identifies the page cache. It is empty if the system has no boot id.
    page_cache_id: String,
    /// The folders of stray logs, with their sizes once those are measured.
    strays: Mutex<BTreeMap<String, Option<u64>>>,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
    /// This field is the last, so that the lock is released after all others are dropped.
    lock: Arc<dyn DirectoryLock>,
}

impl Directory {
    /// Locks the directory, which must exist, and reads its checkpoints.
    ///
    /// At most `files_max` of its files are kept open.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        identity: &NodeIdentity,
        files_max: usize,
        now: i64,
    ) -> Result<Directory, Error> {
        let volume = Volume::new(disk, path.to_owned(), files_max);
        let disk = &*volume.disk;
        let lock = match disk.lock(&path.join(LOCK)) {
            Err(err) if err.kind() == io::ErrorKind::WouldBlock => {
                let dir = path.to_owned();
                return Err(Error::InUse { dir });
            }
            locked => volume.check_io("lock", &path.join(LOCK), locked)?,
        };
        let lock: Arc<dyn DirectoryLock> = Arc::from(lock);
        volume.set_lock(&lock);
        let id = volume.read_or_create_id(identity, now)?;

        let given_path = path.join(GIVEN_ID);
        let given_id_marker =
            volume.check_io("read", &given_path, read_small(disk, &given_path))?;

        let clean_path = path.join(CLEAN_SHUTDOWN);
        let clean_shutdown_marker =
            volume.check_io("read", &clean_path, read_small(disk, &clean_path))?;
        let page_cache_id = disk
            .boot_id()
            .map(|boot_id| format!("{boot_id} {}", disk.file_instance_id(&path.join(LOCK))))
            .unwrap_or_default();
        // If this process is killed before it has recovered the logs, the next one must recover them.
        let last_page_cache_id =
            volume.check_io("write", &path.join(LOCK), lock.leave_note(NO_PAGE_CACHE_ID))?;
        let shutdown = if clean_shutdown_marker.is_some() {
            ShutdownKind::Clean
        } else if !page_cache_id.is_empty() && page_cache_id == last_page_cache_id {
            ShutdownKind::Killed
        } else {
            ShutdownKind::PowerLost
        };
        let shutdown = group_commit::replay::recover(&volume, &*lock, shutdown, now)?;
        let starting_path = path.join(STARTING);
        if clean_shutdown_marker.is_some() {
            let renamed = disk.rename(&clean_path, &starting_path);
            volume.check_io("rename", &clean_path, renamed)?;
            // Without this sync, a power cut could bring the marker back although the logs are no longer clean.
            volume.check_io("fsync", path, disk.sync_dir(path))?;
        }
        let starting_marker =
            volume.check_io("read", &starting_path, read_small(disk, &starting_path))?;
        volume.read_checkpoints()?;
        let volume = Arc::new(volume);
        let spawn = |name: &str, work: fn(&Volume)| {
            let thread = {
                let volume = Arc::clone(&volume);
                thread::Builder::new().name(name.to_owned()).spawn(move || work(&volume))
            };
            volume.check_io("start a thread for", path, thread)
        };
        let threads = vec![
            spawn("flusher", Volume::run_flusher)?,
            spawn("journal", Volume::run_journal)?,
            spawn("writeback", Volume::run_writeback)?,
        ];
        let directory = Directory {
            id,
            may_be_replacement: given_id_marker.is_some(),
            ignores_case: volume.disk.size(&path.join(META.to_uppercase())).is_ok(),
            shutdown,
            is_recovered: AtomicBool::new(shutdown == ShutdownKind::Clean),
            page_cache_id,
            previous_broker_epoch: starting_marker.as_deref().and_then(properties::broker_epoch),
            strays: Mutex::default(),
            threads: Mutex::new(threads),
            volume,
            lock,
        };
        let logs = directory.logs()?;
        for stray in logs.iter().filter(|folder| folder.state == FolderState::Stray) {
            directory.add_stray(&stray.name);
        }
        // A directory with a registration may have had logs that a power cut has removed.
        if logs.is_empty() && directory.registration().is_none() {
            directory.is_recovered.store(true, Ordering::Relaxed);
            directory.write_page_cache_id()?;
        } else if shutdown != ShutdownKind::PowerLost {
            directory.write_page_cache_id()?;
        }
        Ok(directory)
    }

    /// Notes that all logs of the directory have been opened, and so recovered from any power cut. The next start need not check them
    /// again, unless the machine restarts.
    pub fn mark_recovered(&self) -> Result<(), Error> {
        self.is_recovered.store(true, Ordering::Relaxed);
        if self.previous_broker_epoch.is_some() {
            // The file does no harm if it stays: see `previous_broker_epoch`.
            let _ = self.volume.disk.remove_file(&self.path().join(STARTING));
        }
        match self.shutdown {
            ShutdownKind::PowerLost => self.write_page_cache_id(),
            ShutdownKind::Clean | ShutdownKind::Killed => Ok(()),
        }
    }

    fn write_page_cache_id(&self) -> Result<(), Error> {
        self.volume.check_online()?;
        let written = self.lock.leave_note(&self.page_cache_id);
        self.volume.check_io("write", &self.path().join(LOCK), written)?;
        if self.is_offline() {
            // The directory has failed since the check above, so the note must be erased again.
            self.volume.erase_page_cache_id();
        }
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.volume.root
    }

    /// Returns the `directory.id` of `meta.properties`.
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// Whether a lost disk may have had this directory's id. That is so if the id was passed to [`format`] instead of being random, and no
    /// broker had served from the directory when it was opened. Logs that the cluster expects here are then lost, although no checkpoint
    /// [names](Self::has_checkpoint_entry) them.
    pub fn may_be_replacement(&self) -> bool {
        self.may_be_replacement
    }

    /// Whether the file system ignores the case of names, as those of macOS and Windows do.
    pub fn ignores_case(&self) -> bool {
        self.ignores_case
    }

    /// Notes that the broker has begun to serve. The cluster knows by now which logs this directory lacks, so the next start no longer
    /// treats it as a [replacement](Self::may_be_replacement).
    pub fn note_serving(&self) -> Result<(), Error> {
        if !self.may_be_replacement {
            return Ok(());
        }
        let path = self.path().join(GIVEN_ID);
        let removed = self.volume.disk.remove_file(&path);
        self.volume.check_io("remove", &path, removed)
    }

    /// Returns how the previous process left the directory.
    pub fn shutdown(&self) -> ShutdownKind {
        self.shutdown
    }

    /// Returns the broker epoch of the last clean shutdown, unless a start has [opened all logs](Self::mark_recovered) since.
    ///
    /// A process that exits while it still waits for the controllers has changed no partition, so the shutdown before it still counts as
    /// clean. A broker that has changed a partition had a newer epoch by then, and the controller no longer accepts this one.
    pub fn previous_broker_epoch(&self) -> Option<i64> {
        self.previous_broker_epoch
    }

    /// Whether a failure has taken the directory offline.
    pub fn is_offline(&self) -> bool {
        self.volume.check_online().is_err()
    }

    /// Registers `wake`, which is called when a failure takes the directory offline, or at once if it is offline already. Only the first
    /// callback is kept.
    pub fn when_offline(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.volume.when_offline(wake);
    }

    /// Returns the duration of the slowest append since the last call, including rolls and the wait for the log's lock.
    pub fn take_longest_append(&self) -> Duration {
        self.volume.take_longest_append()
    }

    pub fn space(&self) -> Result<DiskSpace, Error> {
        let space = self.volume.disk.space(&self.volume.root);
        self.volume.check_io("stat", &self.volume.root, space)
    }

    /// Returns the tracker of the free space, which can be read without a system call. The directories of a running node have one.
    pub fn file_system(&self) -> Option<&Arc<space::SpaceTracker>> {
        self.volume.file_system.as_ref()
    }

    /// Estimates [`Self::space`] from the last measurement and the writes since. Never waits for the disk.
    pub fn estimated_space(&self) -> Option<DiskSpace> {
        self.file_system()?.space()
    }

    /// Whether there is room for `size` more bytes. Never waits for the disk.
    pub fn fits(&self, purpose: space::WritePurpose, size: u64) -> bool {
        self.file_system().is_none_or(|file_system| file_system.fits(purpose, size))
    }

    /// Lists the folders of the logs in the directory.
    pub fn logs(&self) -> Result<Vec<FolderEntry>, Error> {
        let root = &self.volume.root;
        let entries = self.volume.check_io("list", root, self.volume.disk.list(root))?;
        let logs = entries.into_iter().filter(|entry| entry.is_dir);
        Ok(logs.filter_map(|entry| parse_folder_name(entry.name)).collect())
    }

    /// Returns the number of opened [live](FolderState::Live) logs, other than the one called `name`. Takes constant time.
    pub fn open_logs_except(&self, name: &str) -> usize {
        self.volume.logs().live_count_except(name)
    }

    /// Opens the log called `name`, and creates it if it does not exist.
    pub fn load_log(&self, name: &str, settings: LogSettings, now: i64) -> Result<Arc<Log>, Error> {
        self.volume.leave_journal(name)?;
        let dir = self.volume.root.join(name);
        let input = match self.volume.disk.size(&dir) {
            Ok(_) => self.volume.recovery_input(name, self.shutdown),
            // The checkpoints may still name a deleted log of the same name.
            Err(err) if err.kind() == io::ErrorKind::NotFound => {
                self.volume.admit_log(name)?;
                self.volume.remove_from_checkpoint_files(name)?;
                let created = self.volume.disk.create_dir(&dir);
                self.volume.check_io("create", &dir, created)?;
                RecoveryInput::clean()
            }
            Err(err) => self.volume.check_io("stat", &dir, Err(err))?,
        };
        let log = Log::load_in(Arc::clone(&self.volume), dir, settings, input, now)?.into_shared();
        let opened = OpenedLog { log: Arc::downgrade(&log), folder: Arc::downgrade(log.folder()) };
        self.volume.logs().insert(name, opened);
        Ok(log)
    }

    /// Returns the logs for which [`Log::flush_due`] may become true, or [`Log::remove_deleted`] may have work, without a further append.
    /// Other logs add nothing to the cost of this call.
    pub fn pending_logs(&self) -> Vec<Arc<Log>> {
        let listed = std::mem::take(&mut *self.volume.pending_logs());
        let logs = listed.iter().filter_map(|log| log.upgrade());
        logs.filter(|log| log.relist_if_pending()).collect()
    }

    /// Reads the topic id in the log's `partition.metadata`.
    pub fn topic_id(&self, name: &str) -> Result<Option<Uuid>, Error> {
        let path = self.volume.root.join(name).join(PARTITION_METADATA);
        let read = read_small(&*self.volume.disk, &path);
        let Some(bytes) = self.volume.check_io("read", &path, read)? else {
            return Ok(None);
        };
        if properties::is_blank(&bytes) {
            // The power failed before `sync` had made the content durable.
            return Ok(None);
        }
        let id = properties::topic_id(&bytes).ok_or(Error::Corrupt {
            path,
            position: 0,
            reason: "it names no topic id. If the folder belongs to the present topic of this name, remove the file and restart the node",
        })?;
        Ok(Some(id))
    }

    /// Reads the topic id like [`Self::topic_id`], but fails with [`Error::NotOurs`] if the folder has another id than `expected_id`.
    pub fn checked_topic_id(&self, name: &str, expected_id: Uuid) -> Result<Option<Uuid>, Error> {
        match self.topic_id(name)? {
            Some(found) if found != expected_id => Err(Error::NotOurs {
                path: self.path().join(name).join(PARTITION_METADATA),
                key: "topic_id",
                expected: properties::encode_uuid(expected_id),
                found: properties::encode_uuid(found),
            }),
            known => Ok(known),
        }
    }

    pub fn set_topic_id(&self, name: &str, topic_id: Uuid) -> Result<(), Error> {
        let path = self.volume.root.join(name).join(PARTITION_METADATA);
        let content = properties::partition_metadata(topic_id);
        self.volume.replace(&path, content.as_bytes())
    }

    /// Writes the topic id like [`Self::set_topic_id`], but leaves it to [`Self::sync`] to make the ids of many logs durable at once.
    pub fn set_topic_id_unsynced(&self, name: &str, topic_id: Uuid) -> Result<(), Error> {
        // Where a sync of the whole file system is not reliable, each file needs a sync of its own.
        if !self.lock.reports_failed_writes() {
            return self.set_topic_id(name, topic_id);
        }
        self.volume.check_online()?;
        let path = self.volume.root.join(name).join(PARTITION_METADATA);
        let content = properties::partition_metadata(topic_id);
        let disk = &*self.volume.disk;
        let done = checkpoint::replace_unsynced(disk, &path, content.as_bytes());
        self.volume.check_io("write", &path, done)
    }

    /// Makes all writes to the directory's logs durable.
    pub fn sync(&self) -> Result<(), Error> {
        self.sync_logs(self.opened_logs(), |log| log.flush().map(drop))
    }

    /// Syncs the whole file system. If that call is only a hint on this file system, `sync_one` then syncs each log.
    fn sync_logs(
        &self,
        logs: Vec<Arc<Log>>,
        sync_one: fn(&Log) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.volume.check_online()?;
        let synced = self.lock.sync_filesystem();
        self.volume.check_io("sync", &self.volume.root, synced)?;
        if self.lock.reports_failed_writes() {
            return Ok(());
        }
        flusher::sync_each(logs, sync_one)
    }

    fn opened_logs(&self) -> Vec<Arc<Log>> {
        let logs = self.volume.logs();
        logs.values().filter_map(|opened| opened.log.upgrade()).collect()
    }

    /// Renames a log's folder to `name.<uuid>-delete`, `name.<uuid>-future` or `name.<uuid>-stray`, or back to `name`. The log stays
    /// readable.
    pub fn rename(&self, log: &Log, name: &str, state: FolderState) -> Result<String, Error> {
        self.rename_to(log, state.name_of(name), state)
    }

    /// Renames a log's folder like [`Self::rename`], to a name from [`FolderState::name_of`].
    pub fn rename_to(
        &self,
        log: &Log,
        new_name: String,
        state: FolderState,
    ) -> Result<String, Error> {
        let old_name = log.name();
        if state == FolderState::Live {
            self.volume.remove_from_checkpoint_files(&new_name)?;
            // The checkpoints omit a log whose name has a suffix. Recovery needs its entries as soon as the folder has the new name.
            let flushed = log.flush()?;
            self.volume.set_restored_offsets(&new_name, log.start_offset(), flushed);
            self.volume.write_checkpoints()?;
        }
        log.rename(self.volume.root.join(&new_name))?;
        let mut logs = self.volume.logs();
        if let Some(known) = logs.remove(&old_name) {
            logs.insert(&new_name, known);
        }
        drop(logs);
        if state == FolderState::Stray {
            self.add_stray(&new_name);
        }
        if matches!(state, FolderState::Deleted | FolderState::Stray) {
            self.volume.remove_checkpoint_entries(&old_name);
        } else {
            self.volume.rename_checkpoint_entries(&old_name, &new_name);
        }
        Ok(new_name)
    }

    /// Forgets a log that is not open. If its folder exists, renames it to a stray log and returns the new name.
    pub fn set_aside_as_stray(&self, name: &str) -> Result<Option<String>, Error> {
        self.volume.check_online()?;
        self.volume.leave_journal(name)?;
        self.volume.remove_checkpoint_entries(name);
        // On a file system that ignores case, the name may lead to the folder of another topic.
        if self.ignores_case && self.logs()?.iter().all(|folder| folder.name != name) {
            return Ok(None);
        }
        let dir = self.path().join(name);
        let stray = FolderState::Stray.name_of(name);
        match self.volume.disk.rename(&dir, &self.path().join(&stray)) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
            renamed => {
                self.volume.check_io("rename", &dir, renamed)?;
                self.add_stray(&stray);
                Ok(Some(stray))
            }
        }
    }

    /// Makes earlier renames of log folders durable.
    pub fn sync_names(&self) -> Result<(), Error> {
        self.volume.check_online()?;
        let root = &self.volume.root;
        self.volume.check_io("fsync", root, self.volume.disk.sync_dir(root))
    }

    /// Removes a log's folder with all its files, permanently.
    ///
    /// If the folder was renamed, call [`Self::sync_names`] first. A power cut could otherwise bring the old name back, with only some
    /// files. A file that this user may not remove is an error, but does not take the directory offline.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let dir = self.volume.root.join(name);
        self.volume.leave_journal(name)?;
        self.abandon(name);
        match remove_folder(&*self.volume.disk, &dir) {
            Err(source) if is_removal_denied(&source) => {
                Err(Error::Io { op: "remove all files of", path: dir, source })
            }
            removed => self.volume.check_io("remove", &dir, removed),
        }
    }

    /// Removes logs from the checkpoints, durably. [`Self::has_checkpoint_entry`] is then false for them, also after a crash.
    pub fn remove_from_checkpoints(&self, names: &[String]) -> Result<(), Error> {
        // All names are removed from memory first, so that each file is written only once.
        names.iter().for_each(|name| self.volume.remove_checkpoint_entries(name));
        names.iter().try_for_each(|name| self.volume.remove_from_checkpoint_files(name))
    }

    /// Makes [`Self::has_checkpoint_entry`] true for new logs, also after a crash. The next [`Self::checkpoint_high_watermarks`] must name
    /// them, and must not run during this call.
    pub fn add_to_checkpoints(&self, names: &[String]) -> Result<(), Error> {
        self.volume.note_new_logs(names)
    }

    /// Whether a checkpoint says that this directory has had a log called `name`.
    pub fn has_checkpoint_entry(&self, name: &str) -> bool {
        self.volume.checkpointed_end(name).is_some()
    }

    /// Whether the folder of the log called `name` has no segments, although a checkpoint says that the log had records.
    pub fn has_lost_segments(&self, name: &str) -> bool {
        let start = self.volume.recovery_input(name, self.shutdown).log_start_offset;
        if self.volume.checkpointed_end(name).is_none_or(|end| end <= start) {
            return false;
        }
        let is_segment = |file: &str| file.trim_end_matches(SWAP).ends_with(".log");
        // A failure is reported when the log is opened.
        let files = self.volume.disk.list(&self.path().join(name));
        files.is_ok_and(|files| !files.iter().any(|file| is_segment(&file.name)))
    }

    /// Returns the checkpointed high watermark of the log called `name`.
    pub fn checkpointed_high_watermark(&self, name: &str) -> Option<i64> {
        self.volume.checkpointed_high_watermark(name)
    }

    /// Writes the high watermarks of all logs, by name, if they have changed.
    pub fn checkpoint_high_watermarks(
        &self,
        current: impl FnOnce() -> OffsetsByLog,
    ) -> Result<(), Error> {
        self.volume.checkpoint_high_watermarks(current)
    }

    /// Returns the offset below which the log called `name` is compacted.
    pub fn cleaned_offset(&self, name: &str) -> Option<i64> {
        self.volume.cleaned_offset(name)
    }

    /// Records that the log called `name` is compacted below `offset`, because it is a copy of a compacted log. [`Log::compact`] records
    /// its own progress.
    pub fn set_cleaned_offset(&self, name: &str, offset: i64) -> Result<(), Error> {
        self.volume.set_cleaned_offset(name, offset)
    }

    /// Writes the checkpoints of start offsets, recovery points and cleaned offsets, if they have changed.
    pub fn checkpoint(&self) -> Result<(), Error> {
        self.checkpoint_start_offsets()?;
        self.volume.write_checkpoints()
    }

    /// Writes the checkpoint of recovery points, if they have changed. Call it periodically.
    pub fn checkpoint_recovery_points(&self) -> Result<(), Error> {
        self.volume.write_recovery_points()
    }

    /// Writes the checkpoint of log start offsets, if they have changed. Call it periodically, and before a client is told that its records
    /// are deleted. A log that starts beyond its flushed offset is synced first.
    pub fn checkpoint_start_offsets(&self) -> Result<(), Error> {
        flusher::sync_each(self.volume.logs_with_unflushed_starts(), Log::sync_start_offset)?;
        self.volume.write_start_offsets()
    }

    /// Requests a flush of the log up to the offset `upto`. The thread that syncs then calls `done`.
    pub fn flush_then(&self, log: &Arc<Log>, upto: i64, done: FlushCallback) {
        self.flush_all_then([(Arc::clone(log), upto, done)]);
    }

    /// Requests several flushes like [`Self::flush_then`], so that they can share one sync.
    pub fn flush_all_then(
        &self,
        flushes: impl IntoIterator<Item = (Arc<Log>, i64, FlushCallback)>,
    ) {
        let requests =
            flushes.into_iter().map(|(log, upto, done)| FlushRequest { log, upto, done });
        self.volume.request_flushes(requests);
    }

    /// Flushes the log up to the offset `upto`, and waits for the result.
    pub fn flush(&self, log: &Arc<Log>, upto: i64) -> Result<i64, Error> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = Box::new(move |result| {
            // The send cannot fail, because the caller waits on the receiver.
            let _ = sender.send(result);
        });
        self.flush_then(log, upto, done);
        receiver.recv().unwrap_or_else(|_| {
            let dir = self.volume.root.clone();
            Err(Error::Offline { dir })
        })
    }

    /// Closes all logs, and writes the marker of a clean shutdown.
    ///
    /// No marker is written if the directory is offline, or if a log cannot be closed. Nor is it written if the directory was not
    /// [recovered](Self::mark_recovered) after an unclean shutdown, because the next start must then check the logs.
    pub fn close(&self, broker_epoch: i64) -> Result<(), Error> {
        let logs = self.opened_logs();
        self.stop_threads();
        let mut changed = Vec::new();
        for log in &logs {
            match log.complete_files() {
                Ok(false) => (),
                Ok(true) => changed.push(Arc::clone(log)),
                // The log was removed after the list was made.
                Err(Error::Gone { .. }) => (),
                Err(err) => return Err(err),
            }
        }
        if !changed.is_empty() {
            self.sync_logs(changed, Log::sync_files)?;
        }
        self.volume.remove_journal()?;
        logs.iter().for_each(|log| log.mark_closed());
        self.volume.write_checkpoints()?;
        if !self.is_recovered.load(Ordering::Relaxed) {
            return Ok(());
        }
        let path = self.volume.root.join(CLEAN_SHUTDOWN);
        let content = properties::clean_shutdown(broker_epoch);
        self.volume.replace(&path, content.as_bytes())
    }

    fn stop_threads(&self) {
        self.volume.stop_flushing();
        let mut threads = self.threads.lock();
        for thread in threads.drain(..) {
            // The thread returns nothing, and the panic hook has already printed any panic.
            let _ = thread.join();
        }
        self.volume.close_journal();
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

//! A log directory: one entry of `log.dirs`, with the logs in it.
//!
//! ```text
//! .lock                                 held while we run; names the boot of the machine and the mount whose
//!                                       page cache has all that was written
//! meta.properties                       whose it is
//! .sordini_given_id                     the directory's id was given, not drawn, and no broker has served from it yet
//! .kafka_cleanshutdown                  there from a clean stop to the next start
//! .sordini_starting                     the same file, from then until all logs are open
//! .sordini_registration                 the broker's epoch, and what a power cut cannot take from it
//! .sordini_journal_0, _1                the newest records of synced logs, from the first group commit to a clean stop
//! .sordini_journal_0.kept-TIME          a journal that could not be replayed whole, for the operator
//! .sordini_ballast                      holds space for the time when another program has filled the disk
//! .sordini_zookeeper                    the cluster that the node has found by ZooKeeper
//! recovery-point-offset-checkpoint      below, a log is on the disk
//! log-start-offset-checkpoint           below, records were deleted by request
//! replication-offset-checkpoint         high watermarks, for their owner to write and read
//! .sordini_new_logs                     logs that have begun since many high watermarks were written
//! cleaner-offset-checkpoint             below, a log is compacted
//! .sordini_note_KEY                     what the owner of renamed logs needs to bring them back
//! orders-0/                             a log
//! orders-0.0123...-delete/              one on its way out; likewise -future and -stray
//! ```
//!
//! A failed write or sync takes the whole directory offline until a restart: nobody can tell any
//! more what is on the disk. A sync is never tried again, because the kernel reports a page it could
//! not write only once. For the same reason the next start does not believe what it finds in the page
//! cache, as it otherwise does under the same boot and mount: the note in `.lock` is gone. It
//! comes back when all logs have been looked at. A file that was deleted on purpose is not a failure.
//! Neither is an append that finds no room: see `space`.
//!
//! `volume` is what its logs have of it; `positions` keeps the checkpoints; `flusher` has the threads that sync; `group_commit` is
//! their journal; `calls` shows a hang.

mod call_counters;
mod deleted;
mod flusher;
mod group_commit;
mod names;
mod positions;
mod registration;
mod removal;
mod scrub;
#[doc(hidden)]
pub mod space;
mod strays;
mod unopened;
mod volume;

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use uuid::Uuid;

#[doc(hidden)]
pub use self::deleted::Returning;
#[doc(hidden)]
pub use self::unopened::{has_blank_meta, has_journal, node_id};
pub use self::{
    call_counters::Progress,
    flusher::Flushed,
    names::{Found, State},
    registration::Registration,
    unopened::{cluster_id, create, format, id, is_in_use},
};
use self::{
    flusher::Request,
    names::found,
    removal::{is_refusal, remove_folder},
    volume::{Known, NO_NOTE},
};
pub(crate) use self::{
    group_commit::{ENTRY_MAX, Frame},
    volume::Volume,
};
use crate::{
    checkpoint::{self, Offsets},
    config::Config,
    disk::{Disk, Lock, Space},
    error::Error,
    files::{SWAP, read_small},
    log::{Log, Shutdown, Start},
    mutex::lock,
    properties::{self, Identity},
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
    shutdown: Shutdown,
    /// No log is left that an unclean stop may have damaged and nobody has looked at since.
    is_sound: AtomicBool,
    previous_broker_epoch: Option<i64>,
    /// Identifies the page cache. Empty if the system cannot.
    note: String,
    /// The folders of stray logs, with their sizes once those are measured.
    strays: Mutex<BTreeMap<String, Option<u64>>>,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
    /// Last, so that it is released when all else is done.
    lock: Arc<dyn Lock>,
}

impl Directory {
    /// Locks the directory, which must exist, and reads what is known of the logs in it.
    ///
    /// At most `files_max` of its files are kept open.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        identity: &Identity,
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
            locked => volume.done("lock", &path.join(LOCK), locked)?,
        };
        let lock: Arc<dyn Lock> = Arc::from(lock);
        volume.set_lock(&lock);
        let id = volume.identify(identity, now)?;

        let given_path = path.join(GIVEN_ID);
        let given = volume.done("read", &given_path, read_small(disk, &given_path))?;

        let clean_path = path.join(CLEAN_SHUTDOWN);
        let clean = volume.done("read", &clean_path, read_small(disk, &clean_path))?;
        let note = |boot_id| format!("{boot_id} {}", disk.incarnation(&path.join(LOCK)));
        let note = disk.boot_id().map(note).unwrap_or_default();
        // If we are killed before the logs have been looked at, the next one must do it.
        let last_note = volume.done("write", &path.join(LOCK), lock.leave_note(NO_NOTE))?;
        let shutdown = if clean.is_some() {
            Shutdown::Clean
        } else if !note.is_empty() && note == last_note {
            Shutdown::Killed
        } else {
            Shutdown::PowerLost
        };
        let shutdown = group_commit::replay::recover(&volume, &*lock, shutdown, now)?;
        let starting_path = path.join(STARTING);
        if clean.is_some() {
            let renamed = disk.rename(&clean_path, &starting_path);
            volume.done("rename", &clean_path, renamed)?;
            // Or a power cut could bring it back, over logs that are not clean any more.
            volume.done("fsync", path, disk.sync_dir(path))?;
        }
        let last_clean = volume.done("read", &starting_path, read_small(disk, &starting_path))?;
        volume.read_positions()?;
        let volume = Arc::new(volume);
        let start = |name: &str, work: fn(&Volume)| {
            let thread = {
                let volume = Arc::clone(&volume);
                thread::Builder::new().name(name.to_owned()).spawn(move || work(&volume))
            };
            volume.done("start a thread for", path, thread)
        };
        let threads = vec![
            start("flusher", Volume::run_flusher)?,
            start("journal", Volume::run_journal)?,
            start("writeback", Volume::run_writeback)?,
        ];
        let directory = Directory {
            id,
            may_be_replacement: given.is_some(),
            ignores_case: volume.disk.size(&path.join(META.to_uppercase())).is_ok(),
            shutdown,
            is_sound: AtomicBool::new(shutdown == Shutdown::Clean),
            note,
            previous_broker_epoch: last_clean.as_deref().and_then(properties::broker_epoch),
            strays: Mutex::default(),
            threads: Mutex::new(threads),
            volume,
            lock,
        };
        let logs = directory.logs()?;
        for stray in logs.iter().filter(|it| it.state == State::Stray) {
            directory.note_stray(&stray.name);
        }
        // With a registration it may have had logs, and a power cut has taken them.
        if logs.is_empty() && directory.registration().is_none() {
            directory.is_sound.store(true, Ordering::Relaxed);
            directory.leave_note()?;
        } else if shutdown != Shutdown::PowerLost {
            directory.leave_note()?;
        }
        Ok(directory)
    }

    /// All logs that were there at the start have been opened: whatever a power cut has left of them has
    /// been seen. A start after us need not look again, unless the machine is restarted.
    pub fn recovered(&self) -> Result<(), Error> {
        self.is_sound.store(true, Ordering::Relaxed);
        if self.previous_broker_epoch.is_some() {
            // The file does no harm if it stays: see `previous_broker_epoch`.
            let _ = self.volume.disk.remove_file(&self.path().join(STARTING));
        }
        match self.shutdown {
            Shutdown::PowerLost => self.leave_note(),
            Shutdown::Clean | Shutdown::Killed => Ok(()),
        }
    }

    fn leave_note(&self) -> Result<(), Error> {
        self.volume.check()?;
        let left = self.lock.leave_note(&self.note);
        self.volume.done("write", &self.path().join(LOCK), left)?;
        if self.is_offline() {
            // Since we asked.
            self.volume.disown_page_cache();
        }
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.volume.root
    }

    /// `directory.id` of `meta.properties`.
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// Could a lost disk have had this directory's id? True if [`format`] gave the id, and no broker had served from the directory
    /// when it was opened. Logs that the cluster expects here are then lost, although no checkpoint [remembers](Self::remembers) them.
    pub fn may_be_replacement(&self) -> bool {
        self.may_be_replacement
    }

    /// Does the file system take names that differ only in case for the same, as those of macOS and Windows do?
    #[doc(hidden)]
    pub fn ignores_case(&self) -> bool {
        self.ignores_case
    }

    /// The broker serves, so the cluster knows which logs this directory lacks.
    pub fn note_serving(&self) -> Result<(), Error> {
        if !self.may_be_replacement {
            return Ok(());
        }
        let path = self.path().join(GIVEN_ID);
        let removed = self.volume.disk.remove_file(&path);
        self.volume.done("remove", &path, removed)
    }

    /// How the directory was left before this start.
    pub fn shutdown(&self) -> Shutdown {
        self.shutdown
    }

    /// The broker epoch of the last clean stop, unless a start has [opened all logs](Self::recovered) since.
    ///
    /// A start that ends while it waits for the controllers has changed no partition, so the stop before it still counts as clean. A
    /// broker that has changed one had a newer epoch by then, and the controller does not accept this one any more.
    pub fn previous_broker_epoch(&self) -> Option<i64> {
        self.previous_broker_epoch
    }

    /// Whether a failure has taken it offline.
    pub fn is_offline(&self) -> bool {
        self.volume.check().is_err()
    }

    /// Has `wake` called when a failure takes the directory offline; at once if one has already. Only the
    /// first to ask is served.
    pub fn when_offline(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.volume.when_offline(wake);
    }

    /// The longest time that an append to a log has taken since the last call. It includes rolls and waiting for the log's lock.
    pub fn take_longest_append(&self) -> Duration {
        self.volume.take_longest_append()
    }

    pub fn space(&self) -> Result<Space, Error> {
        let space = self.volume.disk.space(&self.volume.root);
        self.volume.done("stat", &self.volume.root, space)
    }

    /// The account of its free space, which answers without a system call. A running node's directories have one.
    #[doc(hidden)]
    pub fn file_system(&self) -> Option<&Arc<space::FileSystem>> {
        self.volume.file_system.as_ref()
    }

    /// As [`Self::space`], from the last measurement and the writes since. Never waits for the disk.
    #[doc(hidden)]
    pub fn known_space(&self) -> Option<Space> {
        self.file_system()?.space()
    }

    /// Is there room for `size` more bytes? Never waits for the disk.
    #[doc(hidden)]
    pub fn fits(&self, purpose: space::Purpose, size: u64) -> bool {
        self.file_system().is_none_or(|it| it.fits(purpose, size))
    }

    /// The logs in it, by their directories.
    pub fn logs(&self) -> Result<Vec<Found>, Error> {
        let root = &self.volume.root;
        let entries = self.volume.done("list", root, self.volume.disk.list(root))?;
        let logs = entries.into_iter().filter(|entry| entry.is_dir);
        Ok(logs.filter_map(|entry| found(entry.name)).collect())
    }

    /// How many [live](State::Live) logs were opened, other than the one called `name`. Takes constant time.
    pub fn open_logs_except(&self, name: &str) -> usize {
        self.volume.logs().live_count_except(name)
    }

    /// Opens the log called `name`, or begins it.
    pub fn open_log(&self, name: &str, config: Config, now: i64) -> Result<Arc<Log>, Error> {
        self.volume.release(name)?;
        let dir = self.volume.root.join(name);
        let start = match self.volume.disk.size(&dir) {
            Ok(_) => self.volume.start_of(name, self.shutdown),
            // A log of the same name was deleted, perhaps.
            Err(err) if err.kind() == io::ErrorKind::NotFound => {
                self.volume.admit_log(name)?;
                self.volume.forget_on_disk(name)?;
                let created = self.volume.disk.create_dir(&dir);
                self.volume.done("create", &dir, created)?;
                Start::clean()
            }
            Err(err) => self.volume.done("stat", &dir, Err(err))?,
        };
        let log = Log::open_in(Arc::clone(&self.volume), dir, config, start, now)?;
        let log = log.shared();
        let known = Known { log: Arc::downgrade(&log), place: Arc::downgrade(log.place()) };
        self.volume.logs().insert(name, known);
        Ok(log)
    }

    /// The logs for which [`Log::flush_due`] may become true, or [`Log::remove_deleted`] may have work, without a further append.
    /// Other logs cost this call nothing.
    pub fn pending_logs(&self) -> Vec<Arc<Log>> {
        let listed = std::mem::take(&mut *self.volume.pending());
        let logs = listed.iter().filter_map(|log| log.upgrade());
        logs.filter(|log| log.stays_pending()).collect()
    }

    /// The topic id in the log's `partition.metadata`.
    pub fn topic_id(&self, name: &str) -> Result<Option<Uuid>, Error> {
        let path = self.volume.root.join(name).join(PARTITION_METADATA);
        let read = read_small(&*self.volume.disk, &path);
        let Some(bytes) = self.volume.done("read", &path, read)? else {
            return Ok(None);
        };
        if properties::is_blank(&bytes) {
            // The power went before `sync` had it on the disk.
            return Ok(None);
        }
        let id = properties::topic_id(&bytes).ok_or(Error::Corrupt {
            path,
            position: 0,
            reason: "it names no topic id. If the folder belongs to the present topic of this name, remove the file and restart the node",
        })?;
        Ok(Some(id))
    }

    /// As [`Self::topic_id`], and fails with [`Error::NotOurs`] if the folder has another id than `own`.
    #[doc(hidden)]
    pub fn own_topic_id(&self, name: &str, own: Uuid) -> Result<Option<Uuid>, Error> {
        match self.topic_id(name)? {
            Some(found) if found != own => Err(Error::NotOurs {
                path: self.path().join(name).join(PARTITION_METADATA),
                key: "topic_id",
                expected: properties::encode_uuid(own),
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

    /// As [`Self::set_topic_id`], but only [`Self::sync`] makes it durable: for many logs at a time.
    pub fn set_topic_id_unsynced(&self, name: &str, topic_id: Uuid) -> Result<(), Error> {
        if !self.lock.reports_failed_writes() {
            return self.set_topic_id(name, topic_id);
        }
        self.volume.check()?;
        let path = self.volume.root.join(name).join(PARTITION_METADATA);
        let content = properties::partition_metadata(topic_id);
        let disk = &*self.volume.disk;
        let done = checkpoint::replace_unsynced(disk, &path, content.as_bytes());
        self.volume.done("write", &path, done)
    }

    /// Makes the directory's logs durable, with all that was written to them.
    pub fn sync(&self) -> Result<(), Error> {
        self.sync_logs(self.opened_logs(), |log| log.flush().map(drop))
    }

    /// One call does it on most file systems. Elsewhere that call is a hint, and `sync_one` does the work.
    fn sync_logs(
        &self,
        logs: Vec<Arc<Log>>,
        sync_one: fn(&Log) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.volume.check()?;
        let synced = self.lock.sync_filesystem();
        self.volume.done("sync", &self.volume.root, synced)?;
        if self.lock.reports_failed_writes() {
            return Ok(());
        }
        flusher::sync_each(logs, sync_one)
    }

    fn opened_logs(&self) -> Vec<Arc<Log>> {
        let logs = self.volume.logs();
        logs.values().filter_map(|it| it.log.upgrade()).collect()
    }

    /// Renames a log's directory: `name.<uuid>-delete`, `name.<uuid>-future`,
    /// `name.<uuid>-stray`, or back to `name`. Reading from it goes on.
    pub fn rename(&self, log: &Log, name: &str, state: State) -> Result<String, Error> {
        self.rename_to(log, state.name_of(name), state)
    }

    /// As [`Self::rename`], with a name from [`State::name_of`].
    #[doc(hidden)]
    pub fn rename_to(&self, log: &Log, new_name: String, state: State) -> Result<String, Error> {
        let old_name = log.name();
        if state == State::Live {
            self.volume.forget_on_disk(&new_name)?;
            // Under its other name the log has no place in the checkpoints. Recovery needs them as soon as it finds this name.
            let flushed = log.flush()?;
            self.volume.set_returning(&new_name, log.start_offset(), flushed);
            self.volume.write_positions()?;
        }
        log.rename(self.volume.root.join(&new_name))?;
        let mut logs = self.volume.logs();
        if let Some(known) = logs.remove(&old_name) {
            logs.insert(&new_name, known);
        }
        drop(logs);
        if state == State::Stray {
            self.note_stray(&new_name);
        }
        if matches!(state, State::Deleted | State::Stray) {
            self.volume.forget(&old_name);
        } else {
            self.volume.move_positions(&old_name, &new_name);
        }
        Ok(new_name)
    }

    /// Forgets a log that is not open. If its directory is there, it is renamed to a stray one, and the new name is returned.
    pub fn give_up(&self, name: &str) -> Result<Option<String>, Error> {
        self.volume.check()?;
        self.volume.release(name)?;
        self.volume.forget(name);
        // The name may lead to the folder of another topic.
        if self.ignores_case && self.logs()?.iter().all(|it| it.name != name) {
            return Ok(None);
        }
        let dir = self.path().join(name);
        let stray = State::Stray.name_of(name);
        match self.volume.disk.rename(&dir, &self.path().join(&stray)) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
            renamed => {
                self.volume.done("rename", &dir, renamed)?;
                self.note_stray(&stray);
                Ok(Some(stray))
            }
        }
    }

    /// Makes earlier renames of logs' directories durable.
    pub fn sync_names(&self) -> Result<(), Error> {
        self.volume.check()?;
        let root = &self.volume.root;
        self.volume.done("fsync", root, self.volume.disk.sync_dir(root))
    }

    /// Removes a log's directory with all its files, for good.
    ///
    /// If it was renamed, call [`Self::sync_names`] first. A power cut could otherwise bring the old name back, with only some files.
    /// Files that this user may not remove are an error, and no failure of the directory.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let dir = self.volume.root.join(name);
        self.volume.release(name)?;
        self.abandon(name);
        match remove_folder(&*self.volume.disk, &dir) {
            Err(source) if is_refusal(&source) => {
                Err(Error::Io { op: "remove all files of", path: dir, source })
            }
            removed => self.volume.done("remove", &dir, removed),
        }
    }

    /// Takes logs out of the checkpoints, on the disk too. [`Self::remembers`] is false for them then, also after a crash.
    pub fn forget(&self, names: &[String]) -> Result<(), Error> {
        // All of them first, so that each file is written once.
        names.iter().for_each(|name| self.volume.forget(name));
        names.iter().try_for_each(|name| self.volume.forget_on_disk(name))
    }

    /// Makes [`Self::remembers`] true for new logs, also after a crash. The next [`Self::write_committed`] must name them, and
    /// must not run during this call.
    pub fn remember(&self, names: &[String]) -> Result<(), Error> {
        self.volume.note_begun(names)
    }

    /// Does a checkpoint say that a log called `name` was here?
    pub fn remembers(&self, name: &str) -> bool {
        self.volume.known_end(name).is_some()
    }

    /// Is the directory of the log called `name` without segments, though a checkpoint says that the log had records?
    pub fn has_lost_segments(&self, name: &str) -> bool {
        let start = self.volume.start_of(name, self.shutdown).log_start_offset;
        if self.volume.known_end(name).is_none_or(|end| end <= start) {
            return false;
        }
        let is_segment = |file: &str| file.trim_end_matches(SWAP).ends_with(".log");
        // A failure is reported when the log is opened.
        let files = self.volume.disk.list(&self.path().join(name));
        files.is_ok_and(|files| !files.iter().any(|file| is_segment(&file.name)))
    }

    /// The high watermark of the log called `name` when the high watermarks were last written.
    pub fn committed_offset(&self, name: &str) -> Option<i64> {
        self.volume.committed_offset(name)
    }

    /// Writes the high watermarks of all logs, by name, if they have changed.
    pub fn write_committed(&self, current: impl FnOnce() -> Offsets) -> Result<(), Error> {
        self.volume.write_committed(current)
    }

    /// How far the log called `name` is compacted.
    pub fn cleaned_offset(&self, name: &str) -> Option<i64> {
        self.volume.cleaned_offset(name)
    }

    /// The log called `name` is compacted below `offset`: it is a copy of one that was.
    /// [`Log::compact`] sees to it by itself.
    pub fn set_cleaned_offset(&self, name: &str, offset: i64) -> Result<(), Error> {
        self.volume.set_cleaned_offset(name, offset)
    }

    /// Writes how far logs are flushed and compacted and where they start, if that has changed.
    pub fn checkpoint(&self) -> Result<(), Error> {
        self.checkpoint_start_offsets()?;
        self.volume.write_positions()
    }

    /// Writes how far logs are flushed, if that has changed. To be called once in a while.
    pub fn checkpoint_recovery_points(&self) -> Result<(), Error> {
        self.volume.write_recovery_points()
    }

    /// Writes where logs start, if that has changed. To be called before a client is told that its
    /// records are deleted, and once in a while. A log that starts beyond its flushed records is synced first.
    pub fn checkpoint_start_offsets(&self) -> Result<(), Error> {
        flusher::sync_each(self.volume.logs_with_unflushed_starts(), Log::sync_start)?;
        self.volume.write_start_offsets()
    }

    /// Has the log flushed up to `upto` and then calls `done`, from the thread that has synced.
    pub fn flush_then(&self, log: &Arc<Log>, upto: i64, done: Flushed) {
        self.flush_all_then([(Arc::clone(log), upto, done)]);
    }

    /// As [`Self::flush_then`], for logs that can share one sync.
    #[doc(hidden)]
    pub fn flush_all_then(&self, flushes: impl IntoIterator<Item = (Arc<Log>, i64, Flushed)>) {
        let requests = flushes.into_iter().map(|(log, upto, done)| Request { log, upto, done });
        self.volume.ask(requests);
    }

    /// Has the log flushed up to `upto` and waits for it.
    pub fn flush(&self, log: &Arc<Log>, upto: i64) -> Result<i64, Error> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = Box::new(move |result| {
            // Nobody else has the receiver, and it waits.
            let _ = sender.send(result);
        });
        self.flush_then(log, upto, done);
        receiver.recv().unwrap_or_else(|_| {
            let dir = self.volume.root.clone();
            Err(Error::Offline { dir })
        })
    }

    /// Closes all logs and leaves the marker of a clean stop. A directory that is offline, or a log
    /// that cannot be closed, leaves none. Neither does a directory that was not [recovered](Self::recovered)
    /// after an unclean stop: the next start must look at its logs.
    pub fn close(&self, broker_epoch: i64) -> Result<(), Error> {
        let logs = self.opened_logs();
        self.stop_threads();
        let mut changed = Vec::new();
        for log in &logs {
            match log.complete() {
                Ok(false) => (),
                Ok(true) => changed.push(Arc::clone(log)),
                // Removed since we asked which there are.
                Err(Error::Gone { .. }) => (),
                Err(err) => return Err(err),
            }
        }
        if !changed.is_empty() {
            self.sync_logs(changed, Log::sync_files)?;
        }
        self.volume.remove_journal()?;
        logs.iter().for_each(|log| log.closed());
        self.volume.write_positions()?;
        if !self.is_sound.load(Ordering::Relaxed) {
            return Ok(());
        }
        let path = self.volume.root.join(CLEAN_SHUTDOWN);
        let content = properties::clean_shutdown(broker_epoch);
        self.volume.replace(&path, content.as_bytes())
    }

    fn stop_threads(&self) {
        self.volume.stop_flushing();
        let mut threads = lock(&self.threads);
        for thread in threads.drain(..) {
            // It has no result, and a panic of it has been printed.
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

//! Moving a replica to another log directory of this broker.
//!
//! The log is copied under another name (`-future`) while the original goes on serving. When little is
//! left, appends wait for a moment: the rest is copied and synced, the copy takes the original's place,
//! and the original's files go as those of a deleted topic do.
//!
//! - A stop before that moment leaves a copy that the next start throws away. A stop between the two
//!   renames leaves two whole logs, and nothing was appended to either since: the next start uses the one
//!   that the controller knows of and deletes the other. There is never none.
//! - A move can be called off, or sent elsewhere, until the copy has taken the original's place.
//! - Only what is copied before that moment counts for the limit on how fast replicas are moved.
//! - A move is given up as soon as the rest of the log would take the target below its reserve.
//! - A batch that was verified for its transaction in the original may be appended to the copy.
//! - If the original is cut back meanwhile, because another leader does not have its end, it is copied again.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use network::{mutex::lock, task};
use protocol::batch::{Batch, BatchError, Header};
use storage::{
    directory::{Directory, State, space::Purpose},
    error::{Error, Kind},
    log::Log,
};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{Checkpointed, Partitions, PendingRemoval, relocation_throttle::Pace};
use crate::partition::{Home, Partition};

/// Read and written at a time.
const CHUNK: usize = 1 << 20;

/// What has been copied is made durable when less than this is left.
const REST_MAX: u64 = 4 << 20;

/// Appends, and all who want the partition meanwhile, are made to wait when less than this is left: it is
/// copied and made durable before they may go on.
const LAST_MAX: u64 = 64 << 10;

/// Chunks, after which they wait whatever is left: somebody writes as fast as this copies.
const CHUNKS_MAX: usize = 64;

/// Replicas on their way, by topic id and partition index.
#[derive(Debug, Default)]
pub(super) struct Relocations {
    underway: Mutex<HashMap<(Uuid, i32), Arc<Relocation>>>,
    pace: Pace,
}

/// A replica on its way to another directory.
#[derive(Debug)]
pub struct Relocation {
    partition: Arc<Partition>,
    to: Arc<Directory>,
    /// Not there before the copy has begun.
    copy: OnceLock<Arc<Log>>,
    called_off: AtomicBool,
    /// The last step is under way, which holds the partition's lock.
    is_switching: AtomicBool,
}

/// Why a replica stays where it is.
enum Stay {
    CalledOff,
    /// The original was cut back: the copy may have what is no longer in it.
    Parted,
    Failed(Error),
}

impl From<Error> for Stay {
    fn from(err: Error) -> Self {
        Self::Failed(err)
    }
}

impl Partitions {
    /// Begins to move a replica, and returns at once. A move to somewhere else is called off; where the
    /// replica is already, it stays.
    pub fn relocate(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        to: Arc<Directory>,
        clock: fn() -> i64,
    ) {
        let key = key(partition);
        let mut underway = self.relocations.lock();
        if let Some(earlier) = underway.get(&key) {
            if Arc::ptr_eq(&earlier.to, &to) {
                return;
            }
            earlier.called_off.store(true, Ordering::Release);
            underway.remove(&key);
        }
        if Arc::ptr_eq(&partition.home().directory, &to) {
            return;
        }
        let relocation = Arc::new(Relocation {
            partition: Arc::clone(partition),
            to,
            copy: OnceLock::new(),
            called_off: AtomicBool::new(false),
            is_switching: AtomicBool::new(false),
        });
        underway.insert(key, Arc::clone(&relocation));
        drop(underway);
        let partitions = Arc::clone(self);
        // Nobody waits for it: what there is to say is logged, and the directories can be looked at.
        drop(task::spawn_blocking(move || {
            partitions.run(&relocation, clock);
        }));
    }

    /// Has `to` room for the replica, beside the rest of the other moves to its file system? True if no copy would begin.
    #[doc(hidden)]
    pub fn has_room_to_relocate(&self, partition: &Partition, to: &Arc<Directory>) -> bool {
        if Arc::ptr_eq(&partition.home().directory, to) {
            return true;
        }
        let mut size = partition.log().size();
        let file_system = |it: &Directory| it.file_system().map(Arc::as_ptr);
        for other in self.relocations() {
            if key(&other.partition) == key(partition) {
                if Arc::ptr_eq(&other.to, to) {
                    return true;
                }
            } else if file_system(&other.to) == file_system(to) {
                size += other.rest();
            }
        }
        to.fits(Purpose::Move, size)
    }

    /// Limits how many bytes a second are copied for all moves together. `None`: as many as the disks can.
    pub fn limit_relocations(&self, bytes_per_second: Option<u64>) {
        self.relocations.pace.limit(bytes_per_second);
    }

    /// The moves that are under way.
    pub fn relocations(&self) -> Vec<Arc<Relocation>> {
        self.relocations.lock().values().cloned().collect()
    }

    fn run(&self, relocation: &Arc<Relocation>, clock: fn() -> i64) {
        let Relocation { partition, to, .. } = &**relocation;
        let name = partition.name().to_string();
        let moved = loop {
            let original = partition.log();
            let cuts = original.truncations();
            match self.relocate_now(relocation, &name, cuts, clock) {
                // What is cut off while it is read looks damaged.
                Err(Stay::Parted | Stay::Failed(_)) if original.truncations() != cuts => (),
                moved => break moved,
            }
        };
        let mut underway = self.relocations.lock();
        let key = key(partition);
        // Another move of the same replica may have begun.
        if underway.get(&key).is_some_and(|newest| Arc::ptr_eq(newest, relocation)) {
            underway.remove(&key);
        }
        drop(underway);
        let dir = to.path().display();
        match moved {
            Ok(()) => return info!(partition = name, %dir, "moved to another log directory"),
            Err(Stay::CalledOff | Stay::Parted) => {
                info!(partition = name, %dir, "the move was cancelled")
            }
            Err(Stay::Failed(err)) if err.kind() == Kind::NoRoom => {
                warn!(partition = name, %dir, "the move is given up, because the log directory has no room for the replica any more");
            }
            Err(Stay::Failed(err)) => {
                error!(partition = name, %dir, %err, "cannot move to the log directory");
            }
        }
        if let Some(copy) = relocation.copy.get()
            && let Err(err) = to.remove(&copy.name())
        {
            error!(partition = name, %dir, %err, "cannot remove the copy of a move that failed");
        }
    }

    fn relocate_now(
        &self,
        relocation: &Relocation,
        name: &str,
        cuts: u64,
        clock: fn() -> i64,
    ) -> Result<(), Stay> {
        let Relocation { partition, to, copy, called_off, is_switching } = relocation;
        let original = partition.log();
        let config = (*original.config()).clone();
        let log = match copy.get() {
            Some(log) => log,
            None => {
                let log = to.open_log(&State::Future.name_of(name), config, clock())?;
                copy.get_or_init(|| log)
            }
        };
        let _as_it_is = original.keep_from_compaction();
        to.set_topic_id(&log.name(), partition.name().topic_id)?;
        begin(&original, log, clock())?;
        let check = || match called_off.load(Ordering::Acquire) {
            true => Err(Stay::CalledOff),
            false if !to.fits(Purpose::Move, relocation.rest()) => {
                Err(Error::no_room(to.path()).into())
            }
            false => Ok(()),
        };
        let copy_next = || -> Result<bool, Stay> {
            let before = log.size();
            let is_more = copy_some(&original, log, clock())?;
            let copied = log.size().saturating_sub(before);
            self.relocations.pace.keep(copied, clock, check)?;
            Ok(is_more)
        };
        check()?;
        while log.size() + REST_MAX < original.size() && copy_next()? {}
        to.flush(log, log.end_offset())?;
        for _ in 0..CHUNKS_MAX {
            if log.size() + LAST_MAX >= original.size() || !copy_next()? {
                break;
            }
        }
        to.flush(log, log.end_offset())?;

        let mut renamed = Ok(String::new());
        is_switching.store(true, Ordering::SeqCst);
        let left = partition.rehome(|home, led_epoch| {
            check()?;
            if to.is_hung() {
                return Err(Stay::CalledOff);
            }
            if home.log.truncations() != cuts {
                return Err(Stay::Parted);
            }
            while copy_some(&home.log, log, clock())? {}
            log.succeed(&home.log, clock())?;
            log.set_config((*home.log.config()).clone());
            log.delete_records(home.log.start_offset())?;
            if let Some(leader_epoch) = led_epoch {
                log.assign_epoch(leader_epoch)?;
            }
            to.flush(log, log.end_offset())?;
            to.own_topic_id(name, partition.name().topic_id)?;
            to.rename(log, name, State::Live)?;
            // The copy has replaced the original: from here on nothing makes the move fail.
            let cleaned = home.directory.cleaned_offset(name);
            if let Some(Err(err)) = cleaned.map(|offset| to.set_cleaned_offset(name, offset)) {
                warn!(partition = name, %err, "cannot record how far the log is compacted; it will be compacted from its start");
            }
            renamed = home.directory.rename(&home.log, name, State::Deleted);
            Ok::<_, Stay>(Home {
                log: Arc::clone(log),
                directory: Arc::clone(to),
            })
        });
        is_switching.store(false, Ordering::SeqCst);
        let Some(left) = left? else {
            return Err(Stay::CalledOff);
        };
        // A repair or a copy that has waited for the move is now the work of the other directory.
        to.wake_repairs();
        // The high watermark belongs in another directory's checkpoint now.
        let directories = self.directories.iter().zip(&self.checkpointed);
        for (_, checkpointed) in directories.filter(|(it, _)| !it.is_hung()) {
            *lock(checkpointed) = Checkpointed::default();
        }
        let state = self.lock();
        match renamed {
            Ok(doomed) => self.doom([PendingRemoval::of(&left, doomed, clock())]),
            Err(err) => {
                let dir = left.directory.path().display();
                error!(partition = name, %dir, %err, "cannot delete the log that has been moved away");
            }
        }
        lock(&self.unplaced).insert(partition.name().topic_id);
        drop(state);
        self.attention.notify_one();
        Ok(())
    }
}

impl Relocations {
    /// Whether the last step of a move holds the partition's lock, and writes to a directory that hangs.
    pub(super) fn switches_to_hung(&self, partition: &Partition) -> bool {
        let name = partition.name();
        let underway = self.lock().get(&(name.topic_id, name.index)).cloned();
        underway.is_some_and(|it| it.is_switching.load(Ordering::SeqCst) && it.to.is_hung())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(Uuid, i32), Arc<Relocation>>> {
        // Each change of the map is one call: a panic has not left half of one.
        lock(&self.underway)
    }
}

impl Relocation {
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn directory(&self) -> &Arc<Directory> {
        &self.to
    }

    /// The bytes that are still to be copied.
    fn rest(&self) -> u64 {
        let copied = self.copy.get().map_or(0, |copy| copy.size());
        self.partition.log().size().saturating_sub(copied)
    }

    /// How large the copy is, and how many offsets it is behind.
    pub fn progress(&self) -> (u64, i64) {
        let end = self.partition.log().end_offset();
        match self.copy.get() {
            Some(copy) => (copy.size(), end.saturating_sub(copy.end_offset()).max(0)),
            None => (0, end),
        }
    }
}

fn key(partition: &Partition) -> (Uuid, i32) {
    (partition.name().topic_id, partition.name().index)
}

/// Makes the copy start where the original does, or where its first batch does: that may begin below
/// the start offset, and in a compacted log above.
fn begin(original: &Log, copy: &Log, now: i64) -> Result<(), Error> {
    let start = original.start_offset();
    let local_start = original.local_start_offset();
    copy.set_config((*original.config()).clone());
    if start < local_start {
        return copy.begin_at(start, &original.state_at(local_start, now)?, now);
    }
    let batches = batches(original, start)?;
    let first = batches.first().map(|first| first.header().base_offset);
    let start = first.map_or(start, |first| first.min(start));
    copy.begin_copy(start, original.producer_state(now)?, now)
}

/// Copies a chunk. `false` when there is nothing left.
fn copy_some(original: &Log, copy: &Log, now: i64) -> Result<bool, Error> {
    let next = copy.end_offset();
    let end = original.end_offset();
    if end <= next {
        return Ok(false);
    }
    let read = match batches(original, next) {
        // Retention has overtaken the copy, or the start offset lies within the first batch.
        Err(Error::OffsetOutOfRange { .. } | Error::NotLocal { .. }) => {
            let start = original.local_start_offset();
            begin(original, copy, now)?;
            batches(original, start)
        }
        read => read,
    };
    match read {
        Err(Error::OffsetOutOfRange { .. } | Error::NotLocal { .. }) => Ok(true),
        Err(err) => Err(err),
        Ok(batches) if batches.is_empty() => Ok(false),
        Ok(batches) => {
            if copy.is_new_backlog(&batches, end, now) {
                copy.begin_backlog(Some(&original.producer_state(now)?), end)?;
            }
            copy.append_assigned(&batches, now).map(|_| true)
        }
    }
}

/// Whole batches from the one with `offset` on.
fn batches(log: &Log, offset: i64) -> Result<Vec<Batch>, Error> {
    let slice = log.read(offset, CHUNK, true, log.end_offset())?;
    let mut bytes = slice.read()?;
    let mut batches = Vec::new();
    while let Some(batch) = next_batch(&mut bytes) {
        batches.push(batch.map_err(|_| Error::Corrupt {
            path: log.dir(),
            position: 0,
            reason: "the batch is damaged, so the log cannot be moved to another directory",
        })?);
    }
    Ok(batches)
}

/// `None` at the end, or where the last batch is cut off.
fn next_batch(bytes: &mut Bytes) -> Option<Result<Batch, BatchError>> {
    let size = Header::parse(bytes).ok()?.size;
    (size <= bytes.len()).then(|| Batch::parse(bytes.split_to(size)))
}

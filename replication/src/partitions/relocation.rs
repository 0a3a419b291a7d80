//! The move of a replica to another log directory of this broker.
//!
//! The log is copied under another name (`-future`) while the original goes on serving. When little is left, the move switches logs:
//! appends wait while the rest is copied and synced. Two renames then give the copy the partition's name, and mark the original as deleted.
//! The original's files are removed like those of a reassigned replica.
//!
//! - A stop before the switch leaves a copy that the next start removes. A stop between the two renames leaves two complete logs, and
//!   nothing was appended to either since. The next start uses the one that the controller knows, and deletes the other. At no moment is
//!   there no log.
//! - A move can be cancelled, or given another target, until the copy has taken the original's place.
//! - Only the bytes that are copied before the switch count towards the rate limit.
//! - A move is given up as soon as the rest of the log would take the target below its [reserve of free space](storage::directory::space).
//! - The copy takes over the verifications of transactions, so a batch that was verified before the switch may be appended after it.
//! - If the original is truncated meanwhile, because a new leader lacks its end, it is copied again.

use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use cluster::PartitionKey;
use protocol::batch::{Batch, BatchError, BatchHeader};
use storage::{
    directory::{Directory, FolderState, space::WritePurpose},
    error::Error,
    lock_order::{RankedMutex, ranks},
    log::Log,
};
use tracing::{error, info, warn};

use super::relocation_throttle::RelocationThrottle;
use crate::partition::{LogLocation, Partition};

/// A move reads and writes this many bytes at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The copy is flushed for the first time when it lacks at most this many bytes.
const FIRST_FLUSH_LAG_BYTES: u64 = 4 << 20;

/// The switch begins when the copy lacks at most this many bytes. Appends, and all other users of the partition's lock, wait until those
/// bytes are copied and flushed.
const SWITCH_LAG_BYTES: u64 = 64 << 10;

/// After the first flush and this many further chunks, the switch begins whatever the copy lacks. Producers are then writing as fast as
/// the move copies.
const CATCH_UP_CHUNKS_MAX: usize = 64;

/// The moves between log directories that are under way.
#[derive(Debug, Default)]
pub(super) struct Relocations {
    underway: RankedMutex<HashMap<PartitionKey, Arc<Relocation>>, { ranks::RELOCATIONS }>,
    throttle: RelocationThrottle,
}

/// The move of one replica to another log directory.
#[derive(Debug)]
pub struct Relocation {
    partition: Arc<Partition>,
    to: Arc<Directory>,
    /// The future log, which is set when copying begins.
    copy: OnceLock<Arc<Log>>,
    is_cancelled: AtomicBool,
    /// The switch is under way, which holds the partition's lock.
    is_switching: AtomicBool,
}

/// The reason why a replica stays in its directory.
#[derive(derive_more::From)]
enum RelocationError {
    Cancelled,
    /// The original was truncated, so the copy may have records that the original no longer has.
    Diverged,
    #[from]
    Failed(Error),
}

impl Relocations {
    /// Registers a move for the caller to [run](Self::run), and cancels an earlier move to a different directory. Returns `None` if the
    /// replica is in `to` already, or on its way there.
    pub(super) fn register(
        &self,
        partition: &Arc<Partition>,
        to: Arc<Directory>,
    ) -> Option<Arc<Relocation>> {
        let key = key(partition);
        let mut underway = self.underway.lock();
        if let Some(earlier) = underway.get(&key) {
            if Arc::ptr_eq(&earlier.to, &to) {
                return None;
            }
            earlier.is_cancelled.store(true, Ordering::Release);
            underway.remove(&key);
        }
        if Arc::ptr_eq(&partition.location().directory, &to) {
            return None;
        }
        let relocation = Arc::new(Relocation {
            partition: Arc::clone(partition),
            to,
            copy: OnceLock::new(),
            is_cancelled: AtomicBool::new(false),
            is_switching: AtomicBool::new(false),
        });
        underway.insert(key, Arc::clone(&relocation));
        Some(relocation)
    }

    /// Whether `to` has room for the replica, in addition to the bytes that other moves still have to copy to its file system. True if no
    /// copy would begin.
    pub(super) fn has_room(&self, partition: &Partition, to: &Arc<Directory>) -> bool {
        if Arc::ptr_eq(&partition.location().directory, to) {
            return true;
        }
        let mut size = partition.log().size();
        let file_system = |it: &Directory| it.file_system().map(Arc::as_ptr);
        for other in self.underway() {
            if key(&other.partition) == key(partition) {
                if Arc::ptr_eq(&other.to, to) {
                    return true;
                }
            } else if file_system(&other.to) == file_system(to) {
                size += other.remaining_bytes();
            }
        }
        to.fits(WritePurpose::Move, size)
    }

    pub(super) fn set_rate_limit(&self, bytes_per_second: Option<u64>) {
        self.throttle.set_limit(bytes_per_second);
    }

    pub(super) fn underway(&self) -> Vec<Arc<Relocation>> {
        self.underway.lock().values().cloned().collect()
    }

    /// Whether a move holds the partition's lock for its switch, and writes to a directory that hangs.
    pub(super) fn is_switching_to_hung(&self, partition: &Partition) -> bool {
        let relocation = self.underway.lock().get(&key(partition)).cloned();
        relocation.is_some_and(|it| it.is_switching.load(Ordering::SeqCst) && it.to.is_hung())
    }

    /// Carries out a move, and logs its outcome. Blocks.
    ///
    /// `on_moved` is called after the switch, while the move still counts as under way. It gets the old log and the new name of that log's
    /// folder, or `None` if the rename has failed.
    pub(super) fn run(
        &self,
        relocation: &Arc<Relocation>,
        clock: fn() -> i64,
        on_moved: impl Fn(&LogLocation, Option<String>),
    ) {
        let Relocation { partition, to, .. } = &**relocation;
        let name = partition.name().to_string();
        let moved = loop {
            let original = partition.log();
            let truncation_count = original.truncation_count();
            let moved = self.copy_and_switch(relocation, &name, truncation_count, clock, &on_moved);
            // After a truncation the move starts again, even if the attempt has failed: records that are truncated during a read look
            // damaged.
            let may_be_truncated =
                matches!(moved, Err(RelocationError::Diverged | RelocationError::Failed(_)));
            if !may_be_truncated || original.truncation_count() == truncation_count {
                break moved;
            }
        };
        let mut underway = self.underway.lock();
        let key = key(partition);
        // Another move of the same replica may have begun.
        if underway.get(&key).is_some_and(|newest| Arc::ptr_eq(newest, relocation)) {
            underway.remove(&key);
        }
        drop(underway);
        let dir = to.path().display();
        match moved {
            Ok(()) => return info!(partition = name, %dir, "moved to another log directory"),
            Err(RelocationError::Cancelled | RelocationError::Diverged) => {
                info!(partition = name, %dir, "the move was cancelled")
            }
            Err(RelocationError::Failed(Error::NoRoom { .. })) => {
                warn!(partition = name, %dir, "the move is given up, because the log directory has no room for the replica any more");
            }
            Err(RelocationError::Failed(err)) => {
                error!(partition = name, %dir, %err, "cannot move to the log directory");
            }
        }
        if let Some(copy) = relocation.copy.get()
            && let Err(err) = to.remove(&copy.name())
        {
            error!(partition = name, %dir, %err, "cannot remove the copy of a move that failed");
        }
    }

    /// Makes one attempt at a move. `truncation_count` is the original's count of truncations before the attempt.
    fn copy_and_switch(
        &self,
        relocation: &Relocation,
        name: &str,
        truncation_count: u64,
        clock: fn() -> i64,
        on_moved: impl Fn(&LogLocation, Option<String>),
    ) -> Result<(), RelocationError> {
        let Relocation { partition, to, copy, is_cancelled, is_switching } = relocation;
        let original = partition.log();
        let config = (*original.settings()).clone();
        let log = match copy.get() {
            Some(log) => log,
            None => {
                let log = to.load_log(&FolderState::Future.name_of(name), config, clock())?;
                copy.get_or_init(|| log)
            }
        };
        let _no_compaction = original.keep_from_compaction();
        to.set_topic_id(&log.name(), partition.name().topic_id)?;
        start_copy(&original, log, clock())?;
        let check_may_continue = || {
            if is_cancelled.load(Ordering::Acquire) {
                Err(RelocationError::Cancelled)
            } else if to.fits(WritePurpose::Move, relocation.remaining_bytes()) {
                Ok(())
            } else {
                Err(Error::NoRoom { dir: to.path().to_owned() }.into())
            }
        };
        let copy_next = || -> Result<bool, RelocationError> {
            let before = log.size();
            let has_more = copy_chunk(&original, log, clock())?;
            let copied = log.size().saturating_sub(before);
            self.throttle.record_and_wait(copied, clock, check_may_continue)?;
            Ok(has_more)
        };
        check_may_continue()?;
        while log.size() + FIRST_FLUSH_LAG_BYTES < original.size() && copy_next()? {}
        to.flush(log, log.end_offset())?;
        for _ in 0..CATCH_UP_CHUNKS_MAX {
            if log.size() + SWITCH_LAG_BYTES >= original.size() || !copy_next()? {
                break;
            }
        }
        to.flush(log, log.end_offset())?;

        let mut renamed = Ok(String::new());
        is_switching.store(true, Ordering::SeqCst);
        let switched = partition.replace_log(|location, epoch_if_leader| {
            check_may_continue()?;
            if to.is_hung() {
                return Err(RelocationError::Cancelled);
            }
            if location.log.truncation_count() != truncation_count {
                return Err(RelocationError::Diverged);
            }
            while copy_chunk(&location.log, log, clock())? {}
            log.take_over_from(&location.log, clock())?;
            log.set_settings((*location.log.settings()).clone());
            log.delete_records(location.log.start_offset())?;
            if let Some(leader_epoch) = epoch_if_leader {
                log.assign_epoch(leader_epoch)?;
            }
            to.flush(log, log.end_offset())?;
            to.checked_topic_id(name, partition.name().topic_id)?;
            to.rename(log, name, FolderState::Live)?;
            // The copy has replaced the original: from here on nothing makes the move fail.
            let cleaned = location.directory.cleaned_offset(name);
            if let Some(Err(err)) = cleaned.map(|offset| to.set_cleaned_offset(name, offset)) {
                warn!(partition = name, %err, "cannot record how far the log is compacted; it will be compacted from its start");
            }
            renamed = location.directory.rename(&location.log, name, FolderState::Deleted);
            Ok::<_, RelocationError>(LogLocation {
                log: Arc::clone(log),
                directory: Arc::clone(to),
            })
        });
        is_switching.store(false, Ordering::SeqCst);
        let Some(old_location) = switched? else {
            return Err(RelocationError::Cancelled);
        };
        // A repair of the log, or a new copy of it from the leader, may have waited for the move. The target directory now starts that
        // work.
        to.wake_repairs();
        if let Err(err) = &renamed {
            let dir = old_location.directory.path().display();
            error!(partition = name, %dir, %err, "cannot delete the log that has been moved away");
        }
        on_moved(&old_location, renamed.ok());
        Ok(())
    }
}

impl Relocation {
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn directory(&self) -> &Arc<Directory> {
        &self.to
    }

    /// Returns the number of bytes that are still to be copied.
    fn remaining_bytes(&self) -> u64 {
        let copied = self.copy.get().map_or(0, |copy| copy.size());
        self.partition.log().size().saturating_sub(copied)
    }

    /// Returns the size of the copy in bytes, and its lag in offsets.
    pub fn progress(&self) -> (u64, i64) {
        let end = self.partition.log().end_offset();
        match self.copy.get() {
            Some(copy) => (copy.size(), end.saturating_sub(copy.end_offset()).max(0)),
            None => (0, end),
        }
    }
}

fn key(partition: &Partition) -> PartitionKey {
    (partition.name().topic_id, partition.name().index)
}

/// Makes the copy start at the original's start offset, or at its first batch if that begins below the start offset. If the first batch
/// begins above the start offset, as it may in a compacted log, the copy still starts at the start offset.
fn start_copy(original: &Log, copy: &Log, now: i64) -> Result<(), Error> {
    let start = original.start_offset();
    let local_start = original.local_start_offset();
    copy.set_settings((*original.settings()).clone());
    if start < local_start {
        return copy.begin_at(start, &original.state_at(local_start, now)?, now);
    }
    let batches = read_batches(original, start)?;
    let first = batches.first().map(|first| first.header().base_offset);
    let start = first.map_or(start, |first| first.min(start));
    copy.truncate_fully_with_producers(start, original.clone_producer_table(now)?, now)
}

/// Copies the next chunk. Returns `false` if nothing is left to copy.
fn copy_chunk(original: &Log, copy: &Log, now: i64) -> Result<bool, Error> {
    let next = copy.end_offset();
    let end = original.end_offset();
    if end <= next {
        return Ok(false);
    }
    let read = match read_batches(original, next) {
        // The copy starts again, because retention has overtaken it, or because the start offset lies within the first batch.
        Err(Error::OffsetOutOfRange { .. } | Error::NotLocal { .. }) => {
            let start = original.local_start_offset();
            start_copy(original, copy, now)?;
            read_batches(original, start)
        }
        read => read,
    };
    match read {
        Err(Error::OffsetOutOfRange { .. } | Error::NotLocal { .. }) => Ok(true),
        Err(err) => Err(err),
        Ok(batches) if batches.is_empty() => Ok(false),
        Ok(batches) => {
            // A mirror may have stopped before these batches were written. The copy must then treat their producers as the original does.
            let mirror_of =
                |log: &Log| (log.settings().is_mirrored, log.settings().mirror_stop_epoch);
            if mirror_of(copy) != mirror_of(original) {
                copy.set_settings((*original.settings()).clone());
            }
            if copy.needs_backlog(&batches, end, now) {
                copy.begin_backlog(Some(&original.clone_producer_table(now)?), end)?;
            }
            copy.append_assigned(&batches, now).map(|_| true)
        }
    }
}

/// Reads a chunk of whole batches, beginning with the batch that has `offset`.
fn read_batches(log: &Log, offset: i64) -> Result<Vec<Batch>, Error> {
    let slice = log.read(offset, CHUNK_BYTES, true, log.end_offset())?;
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

/// Takes the next batch off `bytes`. Returns `None` at their end, or if the last batch is incomplete.
fn next_batch(bytes: &mut Bytes) -> Option<Result<Batch, BatchError>> {
    let size = BatchHeader::parse(bytes).ok()?.size;
    (size <= bytes.len()).then(|| Batch::parse(bytes.split_to(size)))
}

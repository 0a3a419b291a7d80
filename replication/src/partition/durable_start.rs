//! The log start offset that survives a crash.
//!
//! A deletion raises the log start offset in memory, and the log directory's checkpoint makes it durable later. A follower reports only
//! the durable offset to its leader.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use super::{Error, LogLocation, Partition};

/// Makes the log start offsets of these partitions durable, with one write for each log directory. Returns an outcome for each
/// partition, in their order. Waits for the disk.
pub fn checkpoint_start_offsets(partitions: &[Arc<Partition>]) -> Vec<Result<(), Error>> {
    let starts =
        Vec::from_iter(partitions.iter().map(|partition| partition.pending_start_offset()));
    let mut written = Vec::new();
    let outcomes = partitions.iter().zip(starts).map(|(partition, start)| {
        let start = start?;
        let directory = &start.location.directory;
        if !written.contains(&directory.id()) {
            directory.checkpoint_start_offsets()?;
            written.push(directory.id());
        }
        partition.confirm_checkpointed_start(&start)
    });
    outcomes.collect()
}

/// The lowest log start offset that a crash can bring back.
#[derive(Debug)]
pub(super) struct DurableStart {
    offset: AtomicI64,
}

impl DurableStart {
    pub(super) fn new(offset: i64) -> Self {
        Self { offset: AtomicI64::new(offset) }
    }

    /// Lowers the offset to `log_start_offset`, which a truncation can move back. Returns the durable offset.
    pub(super) fn lower_to(&self, log_start_offset: i64) -> i64 {
        self.offset.fetch_min(log_start_offset, Relaxed).min(log_start_offset)
    }

    /// Makes `start` the durable offset, after its checkpoint has been written. `location` is where the log is now.
    pub(super) fn confirm(&self, start: &PendingStart, location: &Arc<LogLocation>) {
        // Nothing changes if the log has been truncated or moved meanwhile. A truncation may have checkpointed a lower start offset, also
        // in the directory that the log has moved to.
        if Arc::ptr_eq(&start.location, location)
            && start.location.log.truncation_count() == start.truncation_count
        {
            self.offset.store(start.offset, Relaxed);
        }
    }
}

/// A log start offset that is about to be written to the checkpoint.
pub(super) struct PendingStart {
    location: Arc<LogLocation>,
    offset: i64,
    truncation_count: u64,
}

impl PendingStart {
    pub(super) fn new(location: Arc<LogLocation>) -> Self {
        Self {
            offset: location.log.start_offset(),
            truncation_count: location.log.truncation_count(),
            location,
        }
    }
}

//! The checkpoint of high watermarks in each log directory, `replication-offset-checkpoint`.
//!
//! A checkpoint also records which logs its directory had. The next start considers a log lost if a checkpoint names it and it is missing.

use std::sync::{Arc, Weak};

use storage::{
    checkpoint::OffsetsByLog,
    directory::Directory,
    error::Error,
    lock_order::{RankedMutex, ranks},
};
use tracing::error;

use super::replica_table::{ReplicaMap, ReplicaState, ReplicaTable};
use crate::partition::Partition;

/// The high watermark checkpoint of one log directory.
pub(super) struct HighWatermarkCheckpoint {
    directory: Arc<Directory>,
    written: RankedMutex<CheckpointSource, { ranks::HIGH_WATERMARK_CHECKPOINT }>,
}

/// The state from which a checkpoint was built. Comparing this is much cheaper than building the checkpoint, which is sorted by name.
#[derive(Default)]
struct CheckpointSource {
    replicas: Weak<ReplicaMap>,
    /// The high watermarks of all online partitions, in the order of `replicas`.
    high_watermarks: Vec<i64>,
}

impl HighWatermarkCheckpoint {
    pub(super) fn new(directory: &Arc<Directory>) -> Self {
        Self { directory: Arc::clone(directory), written: RankedMutex::default() }
    }

    /// Writes the checkpoint if it would change, unless the directory hangs.
    pub(super) fn write(&self, table: &ReplicaTable) {
        if self.directory.is_hung() {
            return;
        }
        let mut written = self.written.lock();
        let replicas = table.load_full();
        let partitions = replicas.states().filter_map(ReplicaState::partition);
        let source = CheckpointSource {
            replicas: Arc::downgrade(&replicas),
            high_watermarks: partitions.map(|partition| partition.high_watermark()).collect(),
        };
        if source.replicas.ptr_eq(&written.replicas)
            && source.high_watermarks == written.high_watermarks
        {
            return;
        }
        *written = source;
        // Offline replicas keep their entries, by which the next start knows that they had logs.
        let mut offsets: OffsetsByLog = replicas
            .topics()
            .flat_map(|topic| topic.offline())
            .filter_map(|(_, name)| {
                self.directory.checkpointed_high_watermark(&name).map(|offset| (name, offset))
            })
            .collect();
        let current_offsets = || {
            // The partitions are listed under the directory's lock, so that a slow writer does not bring back the entry of a deleted log.
            let partitions = table.partitions().into_iter().filter(|it| self.covers(it));
            offsets.extend(partitions.map(|it| (it.name().to_string(), it.high_watermark())));
            offsets
        };
        if let Err(err) = self.directory.checkpoint_high_watermarks(current_offsets) {
            error!(%err, "cannot write the high watermarks");
        }
    }

    /// Records on disk that those of `partitions` that are in this directory have logs. They must be in the published table.
    pub(super) fn record_new_logs(&self, partitions: &[Arc<Partition>]) -> Result<(), Error> {
        let names: Vec<String> = partitions
            .iter()
            .filter(|it| self.covers(it))
            .map(|it| it.name().to_string())
            .collect();
        if names.is_empty() || self.directory.is_offline() {
            return Ok(());
        }
        let mut written = self.written.lock();
        *written = CheckpointSource::default();
        self.directory.add_to_checkpoints(&names)
    }

    /// Makes the next write build the checkpoint again, unless the directory hangs.
    pub(super) fn invalidate(&self) {
        if !self.directory.is_hung() {
            *self.written.lock() = CheckpointSource::default();
        }
    }

    fn covers(&self, partition: &Partition) -> bool {
        Arc::ptr_eq(&partition.location().directory, &self.directory)
    }
}

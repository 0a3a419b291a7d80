//! Checkpoints the log start offsets that a fetcher has taken over from its leader.
//!
//! A follower reports a log start offset only when it is on disk, because the leader acknowledges DeleteRecords once the followers have
//! reported it. The checkpoint is written in the background: retention moves start offsets too, and replication must not wait for an fsync.

use std::{collections::HashMap, sync::Arc};

use cluster::PartitionKey;
use tokio::task::JoinSet;

use crate::partition::{Partition, checkpoint_start_offsets};

#[derive(Default)]
pub(super) struct StartOffsetWriter {
    /// The partitions that the next checkpoint will include.
    waiting: HashMap<PartitionKey, Arc<Partition>>,
    /// The checkpoint that is being written, if any. Its task returns the partitions that it includes.
    writing: JoinSet<Vec<PartitionKey>>,
}

impl StartOffsetWriter {
    pub(super) fn add(&mut self, key: PartitionKey, partition: &Arc<Partition>) {
        self.waiting.insert(key, Arc::clone(partition));
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writing.is_empty()
    }

    /// Returns the partitions of a checkpoint that has finished, and starts the next checkpoint.
    pub(super) fn poll(&mut self) -> Vec<PartitionKey> {
        // The task fails only when the broker shuts down.
        let written = self.writing.try_join_next().and_then(Result::ok);
        if !self.waiting.is_empty() && !self.is_writing() {
            let (keys, partitions): (Vec<_>, Vec<_>) = self.waiting.drain().unzip();
            self.writing.spawn_blocking(move || {
                // A failure is logged where it happens, and takes the directory's partitions offline.
                let _ = checkpoint_start_offsets(&partitions);
                keys
            });
        }
        written.unwrap_or_default()
    }
}

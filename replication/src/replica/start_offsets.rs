//! Checkpoints the log start offsets that a fetcher has taken over from its leader.
//!
//! A follower reports only a start offset that is on its disk, because the leader acknowledges DeleteRecords by these reports.
//! The checkpoint is written in the background: retention moves start offsets too, and replication must not wait for an fsync.

use std::{collections::HashMap, sync::Arc};

use tokio::task::JoinSet;

use super::follower::Key;
use crate::partition::{Partition, checkpoint_start_offsets};

#[derive(Default)]
pub(super) struct StartOffsets {
    /// Partitions for the next write.
    waiting: HashMap<Key, Arc<Partition>>,
    /// At most one write, which returns its partitions.
    writing: JoinSet<Vec<Key>>,
}

impl StartOffsets {
    pub(super) fn add(&mut self, key: Key, partition: &Arc<Partition>) {
        self.waiting.insert(key, Arc::clone(partition));
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writing.is_empty()
    }

    /// Returns the partitions of a write that has ended, and begins the next one.
    pub(super) fn poll(&mut self) -> Vec<Key> {
        // Joining fails only if the broker stops.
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

//! The logs of replicas that were moved to other brokers while this one did not follow the metadata.
//!
//! The metadata alone does not prove that such a log is needless: it may come from a backup, or an unclean election may have given up
//! records that are only here. So the log becomes a stray one first. It is deleted when the partition's replicas are in sync, and its
//! leader has confirmed that it has the log's last record. If the broker stops before that, the log stays.
//!
//! The leader must confirm the log's end and not just its high watermark, because records above the checkpointed high watermark may have
//! been acknowledged.

use std::{path::PathBuf, sync::Arc};

use cluster::{ClusterImage, PartitionInfo};
use storage::{
    directory::{Directory, FolderState},
    lock_order::{RankedMutex, ranks},
};
use tracing::{error, info};

use super::{config_resolver::ConfigResolver, deleted_logs::PendingRemoval};
use crate::partition::{LogLocation, PartitionName};

pub(super) struct MovedLogs {
    node_id: i32,
    unconfirmed: RankedMutex<Vec<MovedLog>, { ranks::MOVED_LOGS }>,
}

/// A stray log of a partition that the metadata has on other brokers.
pub struct MovedLog {
    pub name: PartitionName,
    /// The leader epoch of the last record, and the offset after it. It is `None` for a log without records.
    pub end: Option<(i32, i64)>,
    directory: Arc<Directory>,
    folder: String,
    size_bytes: u64,
}

impl MovedLogs {
    pub(super) fn new(node_id: i32) -> Self {
        Self { node_id, unconfirmed: RankedMutex::default() }
    }

    /// Returns the logs that were set aside since the last call.
    pub(super) fn take(&self) -> Vec<MovedLog> {
        std::mem::take(&mut *self.unconfirmed.lock())
    }

    /// Opens a log that was found at startup, and [sets it aside](Self::set_aside) if its replica has moved.
    pub(super) fn set_aside_unopened(
        &self,
        image: &ClusterImage,
        directory: &Arc<Directory>,
        folder: &str,
        now: i64,
    ) -> Option<()> {
        let (topic, index) = folder.rsplit_once('-')?;
        let topic = image.topic(topic)?;
        let name = PartitionName {
            topic: Arc::clone(&topic.name),
            topic_id: directory.topic_id(folder).ok()??,
            index: index.parse().ok()?,
        };
        self.remote_partition(image, &name).filter(|_| name.topic_id == topic.id)?;
        let location = LogLocation {
            log: directory.load_log(folder, Default::default(), now).ok()?,
            directory: Arc::clone(directory),
        };
        self.set_aside(image, &name, &location)
    }

    /// Renames a log to a stray one, and keeps it for [`Self::take`]. Returns `None` if the log still has its name, because `image` does
    /// not show that its replica has moved, or because the rename has failed.
    pub(super) fn set_aside(
        &self,
        image: &ClusterImage,
        name: &PartitionName,
        location: &LogLocation,
    ) -> Option<()> {
        let LogLocation { log, directory } = location;
        // The removal of a replica raises the leader epoch. Metadata without a later epoch is older than this log, and proves no move.
        self.remote_partition(image, name)
            .filter(|info| log.latest_epoch() < Some(info.leader_epoch))?;
        let size_bytes = log.size();
        let end_offset = log.end_offset();
        let end = if size_bytes == 0 {
            None
        } else {
            let (epoch, _) = log.epochs().into_iter().rfind(|(_, start)| *start < end_offset)?;
            Some((epoch, end_offset))
        };
        // After an error, the caller tries to rename the log again, and reports the error.
        let folder = directory.rename(log, &name.to_string(), FolderState::Stray).ok()?;
        info!(partition = %name, folder, "the replica was moved away: its log stays until the leader confirms its records");
        self.unconfirmed.lock().push(MovedLog {
            name: name.clone(),
            end,
            directory: Arc::clone(directory),
            folder,
            size_bytes,
        });
        Some(())
    }

    /// Returns the partition's metadata, if only other brokers have its replicas.
    fn remote_partition<'a>(
        &self,
        image: &'a ClusterImage,
        name: &PartitionName,
    ) -> Option<&'a PartitionInfo> {
        let info = image.topic_by_id(name.topic_id)?.partitions.get(&name.index)?;
        (!info.replicas.contains(&self.node_id)).then_some(&**info)
    }
}

impl MovedLog {
    pub fn path(&self) -> PathBuf {
        self.directory.path().join(&self.folder)
    }

    /// Renames the stray log to a deleted one, and returns the removal of its files.
    pub(super) fn delete(&self, configs: &ConfigResolver, now: i64) -> Option<PendingRemoval> {
        let Self { name, directory, size_bytes, .. } = self;
        match directory.delete_stray(&self.folder) {
            Ok(Some(folder)) => {
                info!(partition = %name, size_bytes, "the leader has the records of a replica that was moved away: it is deleted here");
                let delay_ms = configs.default_delete_delay_ms();
                Some(PendingRemoval::new(directory, folder, now, delay_ms).with_size(*size_bytes))
            }
            Ok(None) => None,
            Err(err) => {
                error!(partition = %name, %err, "cannot delete the log of a replica that was moved away");
                None
            }
        }
    }
}

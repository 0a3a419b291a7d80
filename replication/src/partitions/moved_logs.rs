//! The logs of replicas that were moved to other brokers while this one did not follow the metadata.
//!
//! The metadata alone does not prove that such a log is needless: it may come from a backup, or an unclean election may have given up
//! records that are only here. So the log becomes a stray one first. It is deleted when the partition's replicas are in sync, and its leader
//! has confirmed that it has the log's last record. If the broker stops before that, the log stays.
//!
//! The high watermark would not do in place of the log's end: records above its last checkpoint may have been acknowledged.

use std::{path::PathBuf, sync::Arc};

use cluster::{ClusterImage, PartitionInfo};
use network::mutex::lock;
use storage::directory::{Directory, State};
use tracing::{error, info};

use super::{Partitions, deleted_logs::PendingRemoval, log_opening::set_aside};
use crate::partition::{Home, Name};

const LOG: &str = "sordini_replication::partitions::keeping";

/// A stray log of a partition that the metadata has on other brokers.
#[doc(hidden)]
pub struct Moved {
    pub name: Name,
    /// The leader epoch of the last record, and the offset after it. `None` for a log without records.
    pub end: Option<(i32, i64)>,
    directory: Arc<Directory>,
    folder: String,
    size_bytes: u64,
}

impl Moved {
    pub fn path(&self) -> PathBuf {
        self.directory.path().join(&self.folder)
    }
}

#[doc(hidden)]
impl Partitions {
    /// The logs that were found to have moved since the last call.
    pub fn take_moved(&self) -> Vec<Moved> {
        std::mem::take(&mut *lock(&self.moved))
    }

    /// Deletes a log whose records the leader has. Its files stay for `file.delete.delay.ms`. Blocks.
    pub fn delete_moved(&self, moved: &Moved, now: i64) {
        let Moved { name, directory, size_bytes, .. } = moved;
        match directory.delete_stray(&moved.folder) {
            Ok(Some(folder)) => {
                info!(target: LOG, partition = %name, size_bytes, "the leader has the records of a replica that was moved away: it is deleted here");
                let delay_ms = (self.config_of)(&Default::default()).log.file_delete_delay_ms;
                let mut removal = PendingRemoval::new(directory, folder, now, delay_ms);
                removal.size_bytes = *size_bytes;
                self.doom([removal]);
            }
            Ok(None) => (),
            Err(err) => {
                error!(target: LOG, partition = %name, %err, "cannot delete the log of a replica that was moved away")
            }
        }
    }

    /// Renames a log that was there at the start, and that `image` does not give to this broker.
    pub(super) fn set_unclaimed_aside(
        &self,
        image: &ClusterImage,
        directory: &Arc<Directory>,
        folder: &str,
        now: i64,
    ) {
        let as_moved = || {
            let (topic, index) = folder.rsplit_once('-')?;
            let topic = image.topic(topic)?;
            let name = Name {
                topic: Arc::clone(&topic.name),
                topic_id: directory.topic_id(folder).ok()??,
                index: index.parse().ok()?,
            };
            self.on_other_brokers(image, &name).filter(|_| name.topic_id == topic.id)?;
            let home = Home {
                log: directory.open_log(folder, Default::default(), now).ok()?,
                directory: Arc::clone(directory),
            };
            self.set_moved_aside(image, &name, &home)
        };
        if as_moved().is_none() {
            set_aside(directory, folder, now);
        }
    }

    /// Renames the log and keeps it for [`Self::take_moved`]. `None` if `image` does not show that it has moved, and nothing was done.
    pub(super) fn set_moved_aside(
        &self,
        image: &ClusterImage,
        name: &Name,
        home: &Home,
    ) -> Option<()> {
        let Home { log, directory } = home;
        // The removal of a replica raises the leader epoch. Metadata without a later one is older than this log.
        self.on_other_brokers(image, name)
            .filter(|it| log.latest_epoch() < Some(it.leader_epoch))?;
        let size_bytes = log.size();
        let end_offset = log.end_offset();
        let end = match size_bytes {
            0 => None,
            _ => Some((
                log.epochs().into_iter().rfind(|(_, start)| *start < end_offset)?.0,
                end_offset,
            )),
        };
        // The caller tries again, and reports the error.
        let folder = directory.rename(log, &name.to_string(), State::Stray).ok()?;
        info!(target: LOG, partition = %name, folder, "the replica was moved away: its log stays until the leader confirms its records");
        lock(&self.moved).push(Moved {
            name: name.clone(),
            end,
            directory: Arc::clone(directory),
            folder,
            size_bytes,
        });
        Some(())
    }

    fn on_other_brokers<'a>(
        &self,
        image: &'a ClusterImage,
        name: &Name,
    ) -> Option<&'a PartitionInfo> {
        let info = image.topic_by_id(name.topic_id)?.partitions.get(&name.index)?;
        (!info.replicas.contains(&self.node_id)).then_some(&**info)
    }
}

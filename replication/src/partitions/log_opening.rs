//! The opening of one replica's log, which is created if it does not exist.

use std::sync::Arc;

use cluster::EndedTransaction;
use storage::{
    directory::{Directory, FolderState},
    error::Error,
    log::Log,
};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{deleted_logs::PendingRemoval, replica_table::ReplicaState};
use crate::partition::{
    Leadership, LogLocation, MirrorPhase, Partition, PartitionName, PartitionSettings,
};

/// A log that is to be opened or created.
pub(super) struct LogOpening {
    pub(super) name: PartitionName,
    /// The directories that have a log of this name, the most likely one first. Such a log may belong to an earlier topic of that name.
    pub(super) found_in: Vec<Arc<Directory>>,
    /// The directory for a new log. It is `None` if no directory works, or if the log may be in one that has failed.
    pub(super) new_directory: Option<Arc<Directory>>,
    pub(super) settings: PartitionSettings,
    pub(super) leadership: Leadership,
    pub(super) mirror_phase: MirrorPhase,
    /// This broker has seen the partition's creation, so the partition has no earlier records.
    pub(super) is_new: bool,
    /// The partition was new at an earlier attempt, which found no room.
    pub(super) was_postponed: bool,
    pub(super) ended_transactions: Vec<EndedTransaction>,
}

/// The outcome of a [`LogOpening`].
pub(super) struct OpenedReplica {
    pub(super) name: PartitionName,
    pub(super) state: ReplicaState,
    /// The partition's logs in other directories, which have been renamed for deletion.
    pub(super) duplicates: Vec<PendingRemoval>,
}

impl LogOpening {
    pub(super) fn creates_replicated_log(&self) -> bool {
        self.found_in.is_empty() && 1 < self.leadership.replicas.len()
    }

    /// Opens or creates the log. If it has no topic id yet, `set_topic_id` is called with its directory, its name and the id.
    pub(super) fn run(
        self,
        node_id: i32,
        set_topic_id: impl Fn(&Directory, &str, Uuid) -> Result<(), Error>,
        now: i64,
    ) -> OpenedReplica {
        let mut duplicates = Vec::new();
        let opened = self.open(set_topic_id, &mut duplicates, now);
        let Self { name, settings, leadership, is_new, ended_transactions, .. } = self;
        let is_newer_than_metadata =
            |location: &LogLocation| Some(leadership.leader_epoch) < location.log.latest_epoch();
        let state = match opened {
            // The log has a later leader epoch than the metadata. If it served, leader epochs would be used twice, and replicas could no
            // longer tell where their logs differ.
            Ok(Some(location))
                if 1 < leadership.replicas.len() && is_newer_than_metadata(&location) =>
            {
                error!(partition = %name,
                    leader_epoch = leadership.leader_epoch,
                    "the partition is offline: its log has a later leader epoch than the metadata, which must be an old copy. See \
                     `sordini metadata recover`"
                );
                ReplicaState::Offline
            }
            Ok(Some(location)) => {
                let partition = Partition::new(
                    name.clone(),
                    node_id,
                    location,
                    settings.rules.clone(),
                    leadership,
                    now,
                );
                partition.open_with_flush_policy(&settings);
                if !is_new {
                    partition.hold_if_tiered();
                }
                partition.open_in_mirror_phase(self.mirror_phase, now);
                partition.end_transactions_after_undelete(ended_transactions, now);
                ReplicaState::Online(Arc::new(partition))
            }
            Ok(None) => {
                error!(partition = %name, "the partition is offline: its log directory has failed, or no directory works");
                ReplicaState::Offline
            }
            Err(Error::NoRoom { .. }) => {
                warn!(partition = %name, "the new replica is offline until its disk has room for a log");
                if is_new || self.was_postponed {
                    ReplicaState::Postponed
                } else {
                    ReplicaState::Lost
                }
            }
            Err(err @ Error::NotOurs { .. }) => {
                error!(partition = %name,
                    %err,
                    "the partition is offline: its folder belongs to another topic. If the file system ignores case, topics whose names \
                     differ only in case cannot share it"
                );
                ReplicaState::Offline
            }
            Err(err) => {
                error!(partition = %name, %err, "cannot open the partition's log; the partition is offline");
                ReplicaState::Offline
            }
        };
        OpenedReplica { name, state, duplicates }
    }

    /// Returns `None` if there is neither a log nor a directory for a new one.
    fn open(
        &self,
        set_topic_id: impl Fn(&Directory, &str, Uuid) -> Result<(), Error>,
        duplicates: &mut Vec<PendingRemoval>,
        now: i64,
    ) -> Result<Option<LogLocation>, Error> {
        let name = self.name.to_string();
        let mut same_topic_logs: Vec<(&Arc<Directory>, Option<Uuid>)> = Vec::new();
        for directory in &self.found_in {
            match directory.topic_id(&name)? {
                Some(id) if id != self.name.topic_id => set_aside_as_stray(directory, &name, now),
                stored_id => same_topic_logs.push((directory, stored_id)),
            }
        }
        let mut same_topic_logs = same_topic_logs.into_iter();
        let (directory, stored_id) = match (same_topic_logs.next(), &self.new_directory) {
            (Some(found), _) => found,
            (None, Some(directory)) => {
                (directory, directory.checked_topic_id(&name, self.name.topic_id)?)
            }
            (None, None) => return Ok(None),
        };
        let log = directory.load_log(&name, self.settings.log.clone(), now)?;
        if stored_id.is_none() {
            set_topic_id(directory, &name, self.name.topic_id)?;
        }
        match self.leadership.replicas.len() {
            1 => log.report_lost_start(),
            _ => log.restore_lost_start(now)?,
        }
        for (other, _) in same_topic_logs {
            duplicates.extend(self.delete_duplicate(other, &log, now));
        }
        let directory = Arc::clone(directory);
        Ok(Some(LogLocation { log, directory }))
    }

    /// Deletes a second log of the partition, which a stop between the two renames of a move has left. If it stayed, a later start could
    /// mistake it for the first. A second log that is longer is kept as a stray one, because no move leaves that behind.
    fn delete_duplicate(
        &self,
        other: &Arc<Directory>,
        log: &Log,
        now: i64,
    ) -> Option<PendingRemoval> {
        let name = self.name.to_string();
        let dir = other.path().display();
        let renamed = other.load_log(&name, self.settings.log.clone(), now).and_then(|second| {
            let state = if second.end_offset() <= log.end_offset() {
                FolderState::Deleted
            } else {
                FolderState::Stray
            };
            Ok((state, other.rename(&second, &name, state)?))
        });
        match renamed {
            Ok((FolderState::Deleted, renamed)) => {
                info!(name, %dir, "deleted a log that an unfinished move between directories has left");
                Some(PendingRemoval::new(
                    other,
                    renamed,
                    now,
                    self.settings.log.file_delete_delay_ms,
                ))
            }
            Ok((_, renamed)) => {
                warn!(name, %dir, renamed, "another log directory has this partition too; this log is renamed and kept");
                None
            }
            Err(err) => {
                error!(name, %dir, %err, "another log directory has this partition too, and this log cannot be renamed");
                None
            }
        }
    }
}

/// Renames a log that the cluster does not know, and keeps it for the operator.
pub(super) fn set_aside_as_stray(directory: &Directory, name: &str, now: i64) {
    let dir = directory.path().display();
    let renamed = directory
        .load_log(name, storage::config::LogSettings::default(), now)
        .and_then(|log| directory.rename(&log, name, FolderState::Stray));
    match renamed {
        Ok(renamed) => {
            warn!(name, %dir, renamed, "the cluster does not know this partition; its log was renamed and kept");
        }
        Err(err) => {
            error!(name, %dir, %err, "the cluster does not know this partition, and its log cannot be renamed")
        }
    }
}

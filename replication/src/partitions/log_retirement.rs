//! The renaming of logs whose replicas this broker no longer has.
//!
//! - The logs of a deleted topic get a note, so that they can be [undeleted](controller::decisions::undelete::plan). The note is written
//!   before the logs are renamed.
//! - Only a deletion that the running broker has replayed removes files. A log whose topic has vanished with a metadata snapshot, or while
//!   the broker was down, is kept as a stray one, because the controllers may have lost the topic's metadata. The log of a replica that has
//!   [moved](super::moved_logs) meanwhile is a stray one until the partition's leader is known to have its records.

use std::{collections::HashMap, sync::Arc};

use cluster::{ClusterImage, TopicRemoval};
use controller::decisions::undelete::plan::{LogCopy, TopicDeletion};
use storage::{directory::FolderState, log::ShutdownKind};
use tracing::{error, warn};
use uuid::Uuid;

use super::{
    config_resolver::ConfigResolver,
    deleted_logs::{DeletedLogs, PendingRemoval},
    deleted_topic::{DeletedTopic, DeletionNote, end_compaction_and_describe},
    log_directories::LogDirectories,
    moved_logs::MovedLogs,
    replica_table::log_name,
    unclaimed_logs::UnclaimedLogs,
};
use crate::partition::{LogLocation, Partition};

/// The step of applying an image that turns the logs of removed replicas into deleted, moved or stray logs.
pub(super) struct LogRetirement<'a> {
    pub(super) directories: &'a LogDirectories,
    pub(super) configs: &'a ConfigResolver,
    pub(super) deleted: &'a DeletedLogs,
    pub(super) moved: &'a MovedLogs,
    pub(super) unclaimed: &'a mut UnclaimedLogs,
    pub(super) now: i64,
}

/// A log of a deleted topic that has not been renamed yet.
struct RetiringLog {
    index: i32,
    location: LogLocation,
    copy: LogCopy,
}

impl LogRetirement<'_> {
    /// Renames the logs of the `closed` partitions. With the first image, it renames the logs of the topics that were deleted while this
    /// broker was down.
    pub(super) fn run(
        mut self,
        previous: &ClusterImage,
        image: &ClusterImage,
        closed: &[Arc<Partition>],
    ) {
        let is_first = previous.offset < 0;
        let new_state = if is_first || image.has_jumped_since(previous) {
            FolderState::Stray
        } else {
            FolderState::Deleted
        };
        let mut by_topic: HashMap<Uuid, Vec<RetiringLog>> = HashMap::new();
        for partition in closed {
            let name = partition.name();
            let location = LogLocation::clone(&partition.location());
            if image.removal(name.topic_id).is_some() {
                let copy = end_compaction_and_describe(&location.log, partition.high_watermark());
                let log = RetiringLog { index: name.index, location, copy };
                by_topic.entry(name.topic_id).or_default().push(log);
            } else if new_state == FolderState::Stray
                && self.moved.set_aside(image, name, &location).is_some()
            {
                continue;
            } else if let Some(folder) =
                rename(&location, new_state.name_of(&name.to_string()), new_state)
                && new_state == FolderState::Deleted
            {
                self.deleted.schedule([PendingRemoval::of_open_log(&location, folder, self.now)]);
            }
        }
        for removal in image.removals_since(previous) {
            let mut logs = by_topic.remove(&removal.topic.id).unwrap_or_default();
            if is_first {
                logs.extend(self.open_unclaimed(removal));
            }
            let deleted_at = if is_first { removal.timestamp.min(self.now) } else { self.now };
            self.keep_for_undelete(removal, logs, new_state, deleted_at);
        }
    }

    /// Opens the logs of a deleted topic that were found at startup.
    fn open_unclaimed(&mut self, removal: &TopicRemoval) -> Vec<RetiringLog> {
        let mut logs = Vec::new();
        for (&index, info) in &removal.topic.partitions {
            let name = log_name(&removal.topic, index);
            // A log that cannot be opened stays unclaimed, and is reported as a stray one later.
            self.unclaimed.retain(&name, |directory| {
                if directory.topic_id(&name).ok() != Some(Some(removal.topic.id)) {
                    return true;
                }
                let may_lack_records = directory.has_lost_segments(&name)
                    || directory.shutdown() == ShutdownKind::PowerLost && 1 < info.replicas.len();
                let config = self.configs.log_settings(&removal.configs);
                let Ok(log) = directory.load_log(&name, config, self.now) else {
                    return true;
                };
                let high_watermark =
                    directory.checkpointed_high_watermark(&name).unwrap_or(0).min(log.end_offset());
                let copy = LogCopy {
                    flaw: may_lack_records
                        .then(|| "may have lost records before the broker's start".to_owned()),
                    ..end_compaction_and_describe(&log, high_watermark)
                };
                let location = LogLocation { log, directory: Arc::clone(directory) };
                logs.push(RetiringLog { index, location, copy });
                false
            });
        }
        logs
    }

    /// Writes a note of the deletion in each directory that has some of the `logs`, and renames them.
    fn keep_for_undelete(
        &self,
        removal: &TopicRemoval,
        mut logs: Vec<RetiringLog>,
        new_state: FolderState,
        deleted_at: i64,
    ) {
        let status = self.deleted.note_status(removal);
        // Any broker may be the one that deletes the remote segments, so a broker without logs needs a note too.
        let mut needs_note = status.keeps_remote && !status.exists && logs.is_empty();
        for directory in self.directories.all() {
            let local_logs: Vec<RetiringLog> = logs
                .extract_if(.., |log| Arc::ptr_eq(&log.location.directory, directory))
                .collect();
            if local_logs.is_empty() && (directory.is_offline() || !std::mem::take(&mut needs_note))
            {
                continue;
            }
            // A note exists already if the broker crashed between the renames.
            let mut topic =
                self.deleted.take_topic(removal, directory).unwrap_or_else(|| DeletedTopic {
                    directory: Arc::clone(directory),
                    note: DeletionNote {
                        deletion: TopicDeletion::of(removal),
                        deleted_at,
                        delay_ms: match local_logs.first() {
                            Some(first) => first.location.log.settings().file_delete_delay_ms,
                            None => {
                                self.configs.log_settings(&removal.configs).file_delete_delay_ms
                            }
                        },
                        held_until: None,
                        keeps_remote: status.keeps_remote,
                        copies: Default::default(),
                    },
                    shutdown: ShutdownKind::Killed,
                    expired_at: None,
                });
            write_note_and_rename(&mut topic, local_logs, new_state);
            self.deleted.insert_topic(topic);
        }
    }
}

fn write_note_and_rename(
    topic: &mut DeletedTopic,
    mut logs: Vec<RetiringLog>,
    new_state: FolderState,
) {
    for log in &mut logs {
        log.copy.folder = Some(new_state.name_of(&log.location.log.name()));
        topic.note.copies.insert(log.index, log.copy.clone());
    }
    topic.write_note();
    for RetiringLog { index, location, copy } in logs {
        if copy.folder.and_then(|folder| rename(&location, folder, new_state)).is_none() {
            topic.note.copies.remove(&index);
        }
    }
}

/// Renames a log to `folder`, and returns that name unless the rename fails.
fn rename(location: &LogLocation, folder: String, new_state: FolderState) -> Option<String> {
    let name = location.log.name();
    let dir = location.directory.path().display();
    match location.directory.rename_to(&location.log, folder, new_state) {
        Ok(renamed) => {
            if new_state == FolderState::Stray {
                warn!(name, %dir, renamed, "the cluster does not know this partition; its log was renamed and kept");
            }
            Some(renamed)
        }
        Err(err) => {
            error!(name, %dir, %err, "cannot rename the log of a deleted partition");
            None
        }
    }
}

//! A broker's part in an [undelete](controller::decisions::undelete::plan): it checks and holds its copies of the topic's logs, and
//! restores them when an image has the topic again.
//!
//! A replica that the undelete has chosen as complete is offline if it cannot restore its log. An empty log in its place would make the
//! other replicas truncate theirs. Only a partial undelete, in which the operator gives up records, takes the readable part of a
//! [flawed copy](super::deleted_topic), or creates an empty log.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use cluster::{ClusterImage, PartitionInfo, Topic};
use controller::decisions::undelete::{
    is_outdated,
    plan::{HOLD_MS, LogCopy, OpenTransaction},
};
use storage::{
    directory::RestorableLog,
    error::Error,
    lock_order::{RankedMutex, ranks},
    log::{Log, RecoveryInput, ShutdownKind},
};
use tracing::{error, info};
use uuid::Uuid;

use super::{
    config_resolver::ConfigResolver,
    deleted_logs::{DeletedLogs, PendingRemoval},
    deleted_topic::{CANNOT_BE_OPENED, DeletedTopic, LACKS_TIERING, end_compaction_and_describe},
    log_directories::LogDirectories,
    log_opening::set_aside_as_stray,
    replica_table::{ReplicaMap, ReplicaState, log_name},
    unclaimed_logs::UnclaimedLogs,
};

/// The high watermarks of restored logs, by the logs' names.
pub(super) type RestoredWatermarks = HashMap<String, i64>;

pub(super) struct LogRestorer {
    node_id: i32,
    directories: LogDirectories,
    configs: ConfigResolver,
    /// Only one thread at a time opens or renames the logs of deleted topics.
    exclusive: RankedMutex<(), { ranks::LOG_RESTORER }>,
}

impl LogRestorer {
    pub(super) fn new(node_id: i32, directories: LogDirectories, configs: ConfigResolver) -> Self {
        Self { node_id, directories, configs, exclusive: RankedMutex::default() }
    }

    /// Checks and syncs the copies of a deleted topic, and keeps them for [`HOLD_MS`], also across a restart.
    pub(super) fn hold(
        &self,
        deleted: &DeletedLogs,
        topic_id: Uuid,
        now: i64,
    ) -> std::io::Result<()> {
        let _exclusive = self.exclusive.lock();
        let held = deleted.hold(topic_id, now.saturating_add(HOLD_MS));
        if deleted.keeps_remote_segments(topic_id) == Some(false) {
            return Err(std::io::Error::other(
                "the time for which it keeps the remote segments is over",
            ));
        }
        for mut deleted_topic in held {
            self.check_copies(&mut deleted_topic, now);
            deleted.insert_topic(deleted_topic.clone());
            if !deleted_topic.directory.is_offline() {
                deleted_topic
                    .directory
                    .write_note_durably(&deleted_topic.note.key(), &deleted_topic.note.encode())?;
            }
        }
        Ok(())
    }

    /// Gives the logs of undeleted topics their names back, and adds them to `unclaimed`. Removes the notes of the deletions that have been
    /// undone in `image`.
    pub(super) fn restore_undeleted(
        &self,
        deleted: &DeletedLogs,
        unclaimed: &mut UnclaimedLogs,
        image: &ClusterImage,
        now: i64,
    ) -> RestoredWatermarks {
        let mut restored = RestoredWatermarks::new();
        let is_undone =
            |deleted_topic: &DeletedTopic| is_outdated(image, &deleted_topic.note.deletion);
        if !deleted.has_topic(is_undone) {
            return restored;
        }
        let _exclusive = self.exclusive.lock();
        let (mut undone, retention_ms) = deleted.take_topics(is_undone);
        // Only the logs of the deletion that was undone last are restored, and only if the topic has not been deleted again.
        let undeleted_topic = |deleted_topic: &DeletedTopic| {
            let deletion = &deleted_topic.note.deletion;
            let is_latest = image.undeleted(deletion.topic_id)?.offset == deletion.offset;
            image.topic_by_id(deletion.topic_id).filter(|_| is_latest)
        };
        for deleted_topic in &mut undone {
            if let Some(topic) = undeleted_topic(deleted_topic) {
                self.restore(unclaimed, image, topic, deleted_topic, &mut restored, now);
            }
        }
        for mut deleted_topic in undone {
            let lacks_chosen_log = |topic: &Arc<Topic>| {
                topic.partitions.iter().any(|(index, info)| {
                    deleted_topic.note.copies.contains_key(index)
                        && self.counts_as_complete(info)
                        && !unclaimed.contains(&log_name(topic, *index))
                })
            };
            // If a replica that counts as complete has not got its log back, the note and the files stay. The next start tries again, and
            // the operator can use the files.
            if undeleted_topic(&deleted_topic).is_some_and(lacks_chosen_log) {
                continue;
            }
            let delay_ms = deleted_topic.note.retained_until(retention_ms).saturating_sub(now);
            let folders = deleted_topic.note.take_folders("is outdated").into_iter();
            deleted.schedule(
                folders.map(|it| PendingRemoval::new(&deleted_topic.directory, it, now, delay_ms)),
            );
            deleted_topic.directory.remove_note(&deleted_topic.note.key());
        }
        restored
    }

    /// Takes a replica of an undeleted topic offline if it has no log, although it [counts as complete](Self::counts_as_complete).
    pub(super) fn mark_unrestored(
        &self,
        replicas: &mut ReplicaMap,
        unclaimed: &UnclaimedLogs,
        image: &ClusterImage,
        topic: &Arc<Topic>,
    ) {
        let Some(undeleted) = image.undeleted(topic.id) else {
            return;
        };
        let mut states = Vec::new();
        for (&index, info) in topic.partitions.range(..undeleted.partition_count) {
            let name = log_name(topic, index);
            let is_found = replicas.state(topic.id, index).is_some() || unclaimed.contains(&name);
            // A log that was restored and has been lost since is a lost log like any other.
            let is_lost = self.directories.is_assigned_offline(info)
                || self
                    .directories
                    .all()
                    .iter()
                    .any(|directory| directory.has_checkpoint_entry(&name));
            if is_found
                || is_lost
                || !self.counts_as_complete(info)
                || image.is_partly_undeleted(topic.id, index)
            {
                continue;
            }
            error!(
                partition = name,
                "the partition is offline: its topic was undeleted, and this broker cannot restore its log"
            );
            let state =
                if 1 < info.replicas.len() { ReplicaState::Lost } else { ReplicaState::Offline };
            states.push((index, state));
        }
        if !states.is_empty() {
            replicas.update(topic, states);
        }
    }

    /// Whether the controller assumes that this broker's replica has all committed records.
    fn counts_as_complete(&self, info: &PartitionInfo) -> bool {
        info.isr.contains(&self.node_id) || info.eligible_leader_replicas.contains(&self.node_id)
    }

    /// Restores a topic's logs in one directory, and takes them out of the note.
    fn restore(
        &self,
        unclaimed: &mut UnclaimedLogs,
        image: &ClusterImage,
        topic: &Topic,
        deleted_topic: &mut DeletedTopic,
        restored: &mut RestoredWatermarks,
        now: i64,
    ) {
        self.check_copies(deleted_topic, now);
        let directory = &deleted_topic.directory;
        let mut names = Vec::new();
        let mut logs = Vec::new();
        for (&index, copy) in &deleted_topic.note.copies {
            // A replica outside the ISR takes its copy too. It then fetches only the records that it lacks.
            let belongs_here = |info: &&Arc<PartitionInfo>| {
                info.replicas.contains(&self.node_id)
                    && self.directories.assigned(info).is_none_or(|it| Arc::ptr_eq(&it, directory))
            };
            let Some(info) = topic.partitions.get(&index).filter(belongs_here) else {
                continue;
            };
            let name = log_name(topic, index);
            set_aside_other_topics(unclaimed, &name, topic.id, now);
            // The log has its name back already.
            if unclaimed.contains(&name) {
                continue;
            }
            names.push(name.clone());
            let takes_remains =
                || image.is_partly_undeleted(topic.id, index) && self.counts_as_complete(info);
            let readable = copy.readable().filter(|_| copy.flaw.is_none() || takes_remains());
            if let Some((folder, copy)) = copy.folder.clone().zip(readable) {
                restored.insert(name.clone(), copy.high_watermark);
                logs.push(RestorableLog {
                    folder,
                    name,
                    start_offset: copy.start_offset,
                    end_offset: copy.end_offset,
                });
            }
        }
        let topic = &*topic.name;
        let dir = directory.path().display();
        let logs = match directory
            .remove_from_checkpoints(&names)
            .and_then(|()| directory.restore_logs(logs))
        {
            Ok(logs) => logs,
            Err(err) => {
                error!(topic, %dir, %err, "cannot restore the logs of an undeleted topic");
                Vec::new()
            }
        };
        if !logs.is_empty() {
            info!(topic, %dir, logs = logs.len(), "restored the logs of an undeleted topic");
        }
        let renamed: HashSet<&String> = logs.iter().map(|log| &log.folder).collect();
        deleted_topic
            .note
            .copies
            .retain(|_, copy| copy.folder.as_ref().is_none_or(|it| !renamed.contains(it)));
        for log in logs {
            unclaimed.insert(log.name, vec![Arc::clone(directory)]);
        }
        for name in names.iter().filter(|name| !unclaimed.contains(name)) {
            restored.remove(name);
        }
    }

    /// Recovers and syncs each copy, and marks it as flawed unless it has all the records that the note describes.
    fn check_copies(&self, deleted_topic: &mut DeletedTopic, now: i64) {
        let shutdown = std::mem::replace(&mut deleted_topic.shutdown, ShutdownKind::Clean);
        if shutdown == ShutdownKind::Clean {
            return;
        }
        let directory = &deleted_topic.directory;
        let deletion = &deleted_topic.note.deletion;
        let config = self.configs.log_settings(&deletion.configs);
        for copy in deleted_topic.note.copies.values_mut().filter(|copy| copy.remains.is_none()) {
            let Some(folder) = copy.folder.clone() else {
                continue;
            };
            let start = RecoveryInput {
                shutdown,
                recovery_point: copy.flushed_offset,
                log_start_offset: copy.start_offset,
            };
            let checked = match directory.topic_id(&folder) {
                _ if deletion.is_tiered() && config.tiering.is_none() => Ok(Some(LACKS_TIERING)),
                Ok(Some(id)) if id == deletion.topic_id => {
                    directory.inspect_deleted_log(&folder, config.clone(), start, now, |log| {
                        check_copy(log, copy, now)
                    })
                }
                other => other.map(|_| Some("is gone")),
            };
            let flaw = checked.unwrap_or_else(|err| {
                let dir = directory.path().display();
                error!(folder, %dir, %err, "cannot open the log of a deleted topic");
                Some(CANNOT_BE_OPENED)
            });
            copy.flaw = copy.flaw.take().or(flaw.map(str::to_owned));
        }
    }
}

/// Compares a recovered log with its description in `copy`, and completes that description. Returns the log's flaw, if it has a new one.
fn check_copy(log: &Log, copy: &mut LogCopy, now: i64) -> Result<Option<&'static str>, Error> {
    let has_lost_records = log.end_offset() != copy.end_offset
        || copy.local_start_offset < log.local_start_offset()
        || log.size() < copy.size_bytes;
    let copy = if has_lost_records || copy.flaw.is_some() {
        // The readable part of a flawed copy is described separately, in `remains`. Only a partial undelete takes it.
        log.accept_lost_segments()?;
        copy.remains.insert(
            end_compaction_and_describe(log, copy.high_watermark.min(log.end_offset())).into(),
        )
    } else {
        copy
    };
    let open = log.producers(now)?.into_iter().filter_map(|(producer_id, producer)| {
        Some(OpenTransaction {
            producer_id,
            producer_epoch: producer.epoch,
            first_offset: producer.current_txn_first_offset?,
        })
    });
    copy.open_transactions = open.collect();
    copy.flushed_offset = copy.end_offset;
    Ok(has_lost_records.then_some("has lost records since the deletion"))
}

/// Renames the unclaimed logs of this name that do not have the id of the undeleted topic.
fn set_aside_other_topics(unclaimed: &mut UnclaimedLogs, name: &str, topic_id: Uuid, now: i64) {
    unclaimed.retain(name, |directory| {
        let is_other_topic = directory.topic_id(name).is_ok_and(|id| id != Some(topic_id));
        if is_other_topic {
            set_aside_as_stray(directory, name, now);
        }
        !is_other_topic
    });
}

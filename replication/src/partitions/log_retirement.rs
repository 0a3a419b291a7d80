//! Setting aside the logs of replicas that this broker no longer has.
//!
//! - The logs of a deleted topic get a note, so that they can [come back](controller::decisions::undelete::plan). The note precedes the renames.
//! - Only a deletion that the running broker has replayed removes files. A log whose topic has vanished with a snapshot, or while the
//!   broker was down, becomes a stray one and stays: the controllers may have lost its records. A replica that has
//!   [moved](super::moved_logs) meanwhile is a stray one until its leader has confirmed its records.

use std::{collections::HashMap, sync::Arc};

use cluster::{ClusterImage, Removal};
use controller::decisions::undelete::plan::{Deletion, LogCopy};
use network::mutex::lock;
use storage::{
    directory::{Directory, State},
    log::{Log, Shutdown},
};
use tracing::{error, warn};
use uuid::Uuid;

use super::{
    Applied, Partitions,
    deleted_logs::{Kept, Note, PendingRemoval, keys},
};
use crate::partition::{Home, Partition};

const LOG: &str = "sordini_replication::partitions::keeping";

/// A log that still has its name.
struct Leaving {
    index: i32,
    home: Home,
    copy: LogCopy,
}

impl Partitions {
    /// Renames the logs of `closed` partitions. With the first image, these are the logs of the topics that were deleted while this
    /// broker was down.
    pub(super) fn set_aside_removed(
        &self,
        state: &mut Applied,
        previous: &ClusterImage,
        image: &ClusterImage,
        closed: &[Arc<Partition>],
        now: i64,
    ) {
        let is_first = previous.offset < 0;
        let fate = if is_first || image.has_jumped_since(previous) {
            State::Stray
        } else {
            State::Deleted
        };
        let mut by_topic: HashMap<Uuid, Vec<Leaving>> = HashMap::new();
        for partition in closed {
            let name = partition.name();
            let home = Home::clone(&partition.home());
            if image.removal(name.topic_id).is_some() {
                let copy = describe(&home.log, partition.high_watermark());
                let index = name.index;
                by_topic.entry(name.topic_id).or_default().push(Leaving { index, home, copy });
            } else if fate == State::Stray && self.set_moved_aside(image, name, &home).is_some() {
                continue;
            } else if let Some(folder) = rename(&home, fate.name_of(&name.to_string()), fate)
                && fate == State::Deleted
            {
                self.doom([PendingRemoval::of(&home, folder, now)]);
            }
        }
        for removal in image.removals_since(previous) {
            let mut logs = by_topic.remove(&removal.topic.id).unwrap_or_default();
            if is_first {
                logs.extend(self.left_behind(state, removal, now));
            }
            let deleted_at = if is_first { removal.timestamp.min(now) } else { now };
            self.keep(removal, logs, fate, deleted_at);
        }
    }

    /// Opens the logs of a deleted topic that were there at the start.
    fn left_behind(&self, state: &mut Applied, removal: &Removal, now: i64) -> Vec<Leaving> {
        let mut logs = Vec::new();
        for (&index, info) in &removal.topic.partitions {
            let name = format!("{}-{index}", removal.topic.name);
            let Some(found) = state.unclaimed.get_mut(&name) else {
                continue;
            };
            // A log that cannot be opened stays unclaimed, and is reported as that.
            found.retain(|directory| {
                if directory.topic_id(&name).ok() != Some(Some(removal.topic.id)) {
                    return true;
                }
                let is_doubtful = directory.has_lost_segments(&name)
                    || directory.shutdown() == Shutdown::PowerLost && 1 < info.replicas.len();
                let Ok(log) =
                    directory.open_log(&name, (self.config_of)(&removal.configs).log, now)
                else {
                    return true;
                };
                let copy = LogCopy {
                    flaw: is_doubtful
                        .then(|| "may have lost records before the broker's start".to_owned()),
                    ..describe(
                        &log,
                        directory.committed_offset(&name).unwrap_or(0).min(log.end_offset()),
                    )
                };
                let home = Home { log, directory: Arc::clone(directory) };
                logs.push(Leaving { index, home, copy });
                false
            });
            if found.is_empty() {
                state.unclaimed.remove(&name);
            }
        }
        logs
    }

    fn keep(&self, removal: &Removal, mut logs: Vec<Leaving>, fate: State, deleted_at: i64) {
        let id = removal.topic.id;
        let deleted = lock(&self.deleted);
        let keeps_remote =
            deleted.retention_ms.is_some() && cluster::enables_tiering(&removal.configs);
        let is_noted = deleted.topics.range(keys(id)).any(|(key, _)| key.1 == removal.offset);
        drop(deleted);
        // Any broker may be the one that deletes the remote segments, so one without logs needs a note too.
        let mut needs_note = keeps_remote && !is_noted && logs.is_empty();
        for directory in &self.directories {
            let here: Vec<Leaving> =
                logs.extract_if(.., |it| Arc::ptr_eq(&it.home.directory, directory)).collect();
            if here.is_empty() && (directory.is_offline() || !std::mem::take(&mut needs_note)) {
                continue;
            }
            // There is one if the process has died between the renames.
            let known = lock(&self.deleted).topics.remove(&(id, removal.offset, directory.id()));
            let kept = known.unwrap_or_else(|| Kept {
                directory: Arc::clone(directory),
                note: Note {
                    deletion: Deletion::of(removal),
                    deleted_at,
                    delay_ms: match here.first() {
                        Some(it) => it.home.log.config().file_delete_delay_ms,
                        None => (self.config_of)(&removal.configs).log.file_delete_delay_ms,
                    },
                    held_until: None,
                    keeps_remote,
                    copies: Default::default(),
                },
                shutdown: Shutdown::Killed,
                expired_at: None,
            });
            let kept = note_and_rename(kept, here, fate);
            lock(&self.deleted).insert(kept);
        }
    }
}

fn note_and_rename(mut kept: Kept, mut logs: Vec<Leaving>, fate: State) -> Kept {
    for log in &mut logs {
        log.copy.folder = Some(fate.name_of(&log.home.log.name()));
        kept.note.copies.insert(log.index, log.copy.clone());
    }
    kept.write();
    for Leaving { index, home, copy } in logs {
        if copy.folder.and_then(|folder| rename(&home, folder, fate)).is_none() {
            kept.note.copies.remove(&index);
        }
    }
    kept
}

/// Returns `folder` if the log is there now.
fn rename(home: &Home, folder: String, fate: State) -> Option<String> {
    let (name, directory): (String, &Directory) = (home.log.name(), &home.directory);
    let dir = directory.path().display();
    match directory.rename_to(&home.log, folder, fate) {
        Ok(renamed) => {
            if fate == State::Stray {
                warn!(target: LOG, name, %dir, renamed, "the cluster does not know this partition; its log was renamed and kept");
            }
            Some(renamed)
        }
        Err(err) => {
            error!(target: LOG, name, %dir, %err, "cannot rename the log of a deleted partition");
            None
        }
    }
}

pub(super) fn describe(log: &Log, high_watermark: i64) -> LogCopy {
    // Only its size shows that a compacted log has lost a segment.
    if log.config().compact {
        log.end_compaction();
    }
    let end_offset = log.end_offset();
    let last = log.epochs().into_iter().rfind(|(_, start)| *start < end_offset);
    LogCopy {
        start_offset: log.start_offset(),
        local_start_offset: log.local_start_offset(),
        flushed_offset: log.flushed_offset(),
        high_watermark,
        end_offset,
        last_epoch: last.map(|(epoch, _)| epoch),
        size_bytes: log.size(),
        ..LogCopy::default()
    }
}

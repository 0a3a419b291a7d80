//! The renamed logs of deleted replicas, which wait for the removal of their files.
//!
//! - The logs of a deleted topic have a [`Note`] in their directory, by which they keep their time over a restart. Other renamed logs
//!   wait `file.delete.delay.ms` from the start, as in Apache Kafka.
//! - Nothing expires before the first image is applied, because the topic may have been undeleted meanwhile.
//! - The lists have a lock of their own, which is never held across a file system call. A removal therefore waits neither for an image
//!   that is being applied, nor for another directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
};

use cluster::Configs;
use controller::decisions::undelete::plan::{Deletion, LogCopy};
use network::{clock, mutex::lock};
use serde::{Deserialize, Serialize};
use storage::{
    directory::{Directory, State},
    error::Error,
    log::Shutdown,
    properties::encode_uuid,
};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::Partitions;
use crate::partition::Home;

const LOG: &str = "sordini_replication::partitions::deleted";

/// [`PendingRemoval::at`] until the first image has brought the dynamic configuration.
const UNDATED: i64 = i64::MAX;

/// How long the note of a tiered topic outlives its logs. It is the reason for the deletion of the remote segments.
const SWEEP_MS: i64 = 24 * 60 * 60 * 1000;

/// The flaws of a copy that an operator can repair. They end with a restart, and the next hold checks again.
pub(super) const LACKS_TIERING: &str = "needs tiered storage, which that broker lacks";
pub(super) const CANNOT_BE_OPENED: &str = "cannot be opened";

#[derive(Default)]
pub(super) struct Deleted {
    pub(super) logs: Vec<PendingRemoval>,
    pub(super) topics: BTreeMap<Key, Kept>,
    /// `sordini.deleted.topic.retention.ms`
    pub(super) retention_ms: Option<i64>,
    is_caught_up: bool,
}

/// A topic's id, the offset of its deletion, and a directory's id.
pub(super) type Key = (Uuid, i64, Uuid);

/// A renamed log that cannot come back.
pub(super) struct PendingRemoval {
    /// When it was deleted (ms).
    since: i64,
    /// When its files may go (ms).
    at: i64,
    directory: Arc<Directory>,
    name: String,
    /// 0 if the log was not open.
    pub(super) size_bytes: u64,
}

/// The logs of a deleted topic in one directory.
#[derive(Clone)]
pub(super) struct Kept {
    pub(super) directory: Arc<Directory>,
    pub(super) note: Note,
    /// What may have happened to the logs since the note. `Clean` once this process has checked them.
    pub(super) shutdown: Shutdown,
    /// When this process has removed the logs for their age. That is final, whatever the retention is afterwards.
    pub(super) expired_at: Option<i64>,
}

/// Stored as JSON. A new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) deletion: Deletion,
    /// By this broker's clock (ms).
    pub(super) deleted_at: i64,
    /// The topic's `file.delete.delay.ms`.
    pub(super) delay_ms: i64,
    /// An undelete relies on the logs until this time.
    pub(super) held_until: Option<i64>,
    /// The topic's remote segments stay as long as the logs.
    pub(super) keeps_remote: bool,
    pub(super) copies: BTreeMap<i32, LogCopy>,
}

#[doc(hidden)]
impl Partitions {
    /// Sets how long deleted topics are kept, also those that were deleted earlier. With `None`, each has its `file.delete.delay.ms`.
    pub fn keep_deleted_for(&self, retention_ms: Option<i64>) {
        lock(&self.deleted).retention_ms = retention_ms;
    }

    /// Removes the files of the deleted logs in `directory` whose time has come. Blocks.
    pub fn remove_expired_in(&self, directory: &Arc<Directory>, now: i64) {
        let mut deleted = lock(&self.deleted);
        if !deleted.is_caught_up {
            return;
        }
        let is_due =
            |it: &mut PendingRemoval| Arc::ptr_eq(&it.directory, directory) && it.at <= now;
        let mut folders: Vec<String> =
            deleted.logs.extract_if(.., is_due).map(|it| it.name).collect();
        let retention_ms = deleted.retention_ms;
        let mut notes = Vec::new();
        let mut expired = Vec::new();
        deleted.topics.retain(|_, kept| {
            if !Arc::ptr_eq(&kept.directory, directory) {
                return true;
            }
            if kept.expired_at.is_none() && kept.note.until(retention_ms) <= now {
                kept.expired_at = Some(now);
                folders.extend(kept.note.take_folders("has expired"));
                expired.push(kept.note.deletion.topic.clone());
            }
            let lingers_ms = if kept.note.keeps_remote { SWEEP_MS } else { 0 };
            let is_over = kept.expired_at.is_some_and(|at| at.saturating_add(lingers_ms) <= now);
            notes.extend(is_over.then(|| kept.note.key()));
            !is_over
        });
        drop(deleted);
        for topic in expired {
            info!(target: LOG, topic, dir = %directory.path().display(), "the time of a deleted topic is over: its files are removed");
        }
        remove(directory, &folders);
        notes.iter().for_each(|key| directory.remove_note(key));
    }

    /// Frees space: removes the files of the oldest deleted topic or moved replica in `directory` that no undelete holds, before its
    /// time. Returns `false` if there is none. Blocks.
    pub fn remove_oldest_deleted(&self, directory: &Arc<Directory>) -> bool {
        let dir = directory.path().display();
        let mut guard = lock(&self.deleted);
        let deleted = &mut *guard;
        let is_here = |it: &PendingRemoval| Arc::ptr_eq(&it.directory, directory);
        let since = deleted.logs.iter().filter(|it| is_here(it)).map(|it| it.since).min();
        let now = deleted.is_caught_up.then(clock::now);
        let topics = deleted.topics.values_mut().filter(|kept| {
            Arc::ptr_eq(&kept.directory, directory)
                && kept.note.held_until.is_none_or(|until| Some(until) <= now)
                && kept.note.copies.values().any(is_removable)
        });
        let oldest = topics.min_by_key(|kept| (kept.note.deleted_at, kept.note.deletion.offset));
        match (oldest.filter(|kept| since.is_none_or(|it| kept.note.deleted_at < it)), since) {
            (Some(kept), _) => {
                let folders =
                    kept.note.take_folders("was removed early, because the disk was nearly full");
                let kept = kept.clone();
                drop(guard);
                let Deletion { topic, topic_id, .. } = &kept.note.deletion;
                warn!(target: LOG, topic, topic_id = encode_uuid(*topic_id), %dir, "the disk is nearly full, so a deleted topic is removed early");
                remove(directory, &folders);
                kept.write();
            }
            (None, Some(since)) => {
                let oldest = deleted.logs.extract_if(.., |it| is_here(it) && it.since == since);
                let folders: Vec<String> = oldest.map(|it| it.name).collect();
                drop(guard);
                warn!(target: LOG, %dir, logs = folders.len(), "the disk is nearly full, so the oldest deleted logs are removed early");
                remove(directory, &folders);
            }
            (None, None) => return false,
        }
        true
    }

    /// Whether the remote segments of a deleted topic must still stay. `None` if they were not kept for an undelete.
    pub fn keeps_remote_segments(&self, topic_id: Uuid) -> Option<bool> {
        let deleted = lock(&self.deleted);
        let notes = deleted.topics.range(keys(topic_id)).map(|(_, kept)| kept);
        let notes = notes.filter(|kept| kept.note.keeps_remote);
        notes.map(|kept| kept.expired_at.is_none()).max()
    }

    /// The size of the deleted logs in `directory` that wait for their removal.
    pub fn deleted_bytes(&self, directory: &Arc<Directory>) -> u64 {
        let deleted = lock(&self.deleted);
        let logs = deleted.logs.iter().filter(|it| Arc::ptr_eq(&it.directory, directory));
        let topics = deleted.topics.values().filter(|it| Arc::ptr_eq(&it.directory, directory));
        let copies = topics.flat_map(|it| it.note.copies.values()).filter(|it| is_removable(it));
        let sizes = logs.map(|it| it.size_bytes).chain(copies.map(|it| it.size_bytes));
        sizes.fold(0, u64::saturating_add)
    }

    pub(super) fn doom(&self, logs: impl IntoIterator<Item = PendingRemoval>) {
        lock(&self.deleted).logs.extend(logs);
    }

    /// The first image is applied, so whatever is still deleted may expire.
    pub(super) fn begin_removals(&self, now: i64) {
        let delay_ms = (self.config_of)(&Configs::new()).log.file_delete_delay_ms;
        let mut deleted = lock(&self.deleted);
        deleted.is_caught_up = true;
        for log in deleted.logs.iter_mut().filter(|it| it.at == UNDATED) {
            log.at = now.saturating_add(delay_ms);
        }
    }
}

impl Deleted {
    /// Takes over the renamed logs that a directory has at the start.
    pub(super) fn load(&mut self, directory: &Arc<Directory>, now: i64) -> Result<(), Error> {
        let logs = directory.logs()?;
        let folders: BTreeSet<&String> = logs.iter().map(|it| &it.name).collect();
        let mut noted = BTreeSet::new();
        for (key, content) in directory.notes()? {
            // A crash has left a part of it, or its temporary file.
            let Some(mut note) =
                serde_json::from_slice::<Note>(&content).ok().filter(|it| it.key() == key)
            else {
                directory.remove_note(&key);
                continue;
            };
            for copy in note.copies.values_mut() {
                copy.flaw.take_if(|it| [LACKS_TIERING, CANNOT_BE_OPENED].contains(&it.as_str()));
                if copy.folder.take_if(|it| !folders.contains(it)).is_some() {
                    copy.flaw = Some("is gone".to_owned());
                }
                noted.extend(copy.folder.clone());
            }
            self.insert(Kept {
                directory: Arc::clone(directory),
                note,
                shutdown: Shutdown::PowerLost,
                expired_at: None,
            });
        }
        for log in logs.iter().filter(|it| !noted.contains(&it.name)) {
            let delay_ms = match log.state {
                State::Deleted => UNDATED,
                // A stop came before the copy of a move was whole.
                State::Future => 0,
                State::Live | State::Stray => continue,
            };
            self.logs.push(PendingRemoval::new(directory, log.name.clone(), now, delay_ms));
        }
        Ok(())
    }

    pub(super) fn insert(&mut self, kept: Kept) {
        let Deletion { topic_id, offset, .. } = kept.note.deletion;
        self.topics.insert((topic_id, offset, kept.directory.id()), kept);
    }
}

impl PendingRemoval {
    pub(super) fn new(directory: &Arc<Directory>, name: String, now: i64, delay_ms: i64) -> Self {
        Self {
            since: now,
            at: now.saturating_add(delay_ms),
            directory: Arc::clone(directory),
            name,
            size_bytes: 0,
        }
    }

    /// The log of `home`, which was renamed to `name`.
    pub(super) fn of(home: &Home, name: String, now: i64) -> Self {
        let delay_ms = home.log.config().file_delete_delay_ms;
        Self { size_bytes: home.log.size(), ..Self::new(&home.directory, name, now, delay_ms) }
    }
}

impl Kept {
    /// Writes the note, without an fsync. A failure, as on a full disk, costs only the undelete after a restart.
    pub(super) fn write(&self) {
        let key = self.note.key();
        let directory = &self.directory;
        if !directory.is_offline()
            && let Err(err) = directory.write_note(&key, &self.note.encode())
        {
            let topic = &self.note.deletion.topic;
            let dir = directory.path().display();
            warn!(target: LOG, topic, %dir, %err, "cannot write the note of a deleted topic: after a restart, these logs cannot be undeleted");
        }
    }
}

impl Note {
    pub(super) fn key(&self) -> String {
        format!("{}_{}", encode_uuid(self.deletion.topic_id), self.deletion.offset)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // All keys are strings or numbers, so this does not fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// When the retention ends. A hold may keep the logs for longer.
    pub(super) fn retained_until(&self, retention_ms: Option<i64>) -> i64 {
        self.deleted_at.saturating_add(retention_ms.unwrap_or(self.delay_ms))
    }

    fn until(&self, retention_ms: Option<i64>) -> i64 {
        self.retained_until(retention_ms).max(self.held_until.unwrap_or(i64::MIN))
    }

    /// Returns the folders that may be removed, and gives their copies this flaw.
    pub(super) fn take_folders(&mut self, flaw: &str) -> Vec<String> {
        let copies = self.copies.values_mut().filter(|copy| is_removable(copy));
        let take = |copy: &mut LogCopy| {
            copy.flaw = Some(flaw.to_owned());
            copy.folder.take()
        };
        copies.filter_map(take).collect()
    }
}

/// All keys of a topic.
pub(super) fn keys(topic_id: Uuid) -> RangeInclusive<Key> {
    (topic_id, i64::MIN, Uuid::nil())..=(topic_id, i64::MAX, Uuid::max())
}

/// A stray log can come back too, but only an operator removes it.
fn is_removable(copy: &LogCopy) -> bool {
    copy.folder.as_ref().is_some_and(|it| it.ends_with("-delete"))
}

fn remove(directory: &Directory, folders: &[String]) {
    if folders.is_empty() {
        return;
    }
    if let Err(err) = directory.sync_names() {
        return error!(target: LOG, %err, "cannot remove deleted logs");
    }
    for name in folders {
        if let Err(err) = directory.remove(name) {
            error!(target: LOG, name, %err, "cannot remove a deleted log");
        }
    }
}

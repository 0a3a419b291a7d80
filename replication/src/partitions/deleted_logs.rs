//! The renamed logs of deleted replicas, which wait for the removal of their files.
//!
//! - The logs of a deleted topic have a [`DeletionNote`] in their directory, so their retention continues across a restart. Other renamed
//!   logs wait `file.delete.delay.ms` from startup, as in Apache Kafka.
//! - Nothing expires before the first image is applied, because the topic may have been undeleted meanwhile.
//! - A removal waits neither for an image that is being applied, nor for another directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
};

use cluster::TopicRemoval;
use controller::decisions::undelete::plan::{CopyHolder, DeletedCopiesReport, TopicDeletion};
use network::clock;
use storage::{
    directory::{Directory, FolderState},
    error::Error,
    lock_order::{RankedMutex, ranks},
    log::ShutdownKind,
    properties::encode_uuid,
};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::deleted_topic::{CANNOT_BE_OPENED, DeletedTopic, DeletionNote, LACKS_TIERING};
use crate::partition::LogLocation;

/// The value of [`PendingRemoval::due_at`] until the first image has brought the dynamic configuration.
const DUE_TIME_UNKNOWN: i64 = i64::MAX;

/// The note of a tiered topic outlives its logs by this long, because the expired note tells tiered storage to delete the remote segments.
const TIERED_NOTE_LINGER_MS: i64 = 24 * 60 * 60 * 1000;

#[derive(Default)]
pub(super) struct DeletedLogs {
    state: RankedMutex<DeletedState, { ranks::DELETED_LOGS }>,
}

#[derive(Default)]
struct DeletedState {
    logs: Vec<PendingRemoval>,
    topics: BTreeMap<DeletionKey, DeletedTopic>,
    /// The value of `sordini.deleted.topic.retention.ms`.
    retention_ms: Option<i64>,
    /// The first image has been applied.
    has_applied_first_image: bool,
}

/// A topic's id, the metadata offset of its deletion, and a directory's id.
type DeletionKey = (Uuid, i64, Uuid);

/// A renamed log that cannot be undeleted.
pub(super) struct PendingRemoval {
    /// The time of the deletion (ms).
    deleted_at: i64,
    /// The time from which the files may be removed (ms).
    due_at: i64,
    directory: Arc<Directory>,
    folder: String,
    /// The log's size, or 0 if the log was not open.
    size_bytes: u64,
}

impl DeletedLogs {
    /// Takes over the renamed logs and the notes that a directory has at startup.
    pub(super) fn load(&mut self, directory: &Arc<Directory>, now: i64) -> Result<(), Error> {
        let state = self.state.get_mut();
        let logs = directory.logs()?;
        let folders: BTreeSet<&String> = logs.iter().map(|log| &log.name).collect();
        let mut noted_folders = BTreeSet::new();
        for (key, content) in directory.notes()? {
            let note = serde_json::from_slice::<DeletionNote>(&content).ok();
            let Some(mut note) = note.filter(|note| note.key() == key) else {
                // A crash has left a part of a note, or its temporary file.
                directory.remove_note(&key);
                continue;
            };
            for copy in note.copies.values_mut() {
                copy.flaw
                    .take_if(|flaw| [LACKS_TIERING, CANNOT_BE_OPENED].contains(&flaw.as_str()));
                if copy.folder.take_if(|folder| !folders.contains(folder)).is_some() {
                    copy.flaw = Some("is gone".to_owned());
                }
                noted_folders.extend(copy.folder.clone());
            }
            state.insert(DeletedTopic {
                directory: Arc::clone(directory),
                note,
                shutdown: ShutdownKind::PowerLost,
                expired_at: None,
            });
        }
        for log in logs.iter().filter(|log| !noted_folders.contains(&log.name)) {
            let delay_ms = match log.state {
                FolderState::Deleted => DUE_TIME_UNKNOWN,
                // The broker stopped before a move between directories had completed this copy.
                FolderState::Future => 0,
                FolderState::Live | FolderState::Stray => continue,
            };
            state.logs.push(PendingRemoval::new(directory, log.name.clone(), now, delay_ms));
        }
        Ok(())
    }

    pub(super) fn set_retention(&self, retention_ms: Option<i64>) {
        self.state.lock().retention_ms = retention_ms;
    }

    /// Lets logs expire, once the first image is applied. The logs that were found at startup without a note wait for `delay_ms`.
    pub(super) fn start_expiry(&self, now: i64, delay_ms: i64) {
        let mut state = self.state.lock();
        state.has_applied_first_image = true;
        for log in state.logs.iter_mut().filter(|log| log.due_at == DUE_TIME_UNKNOWN) {
            log.due_at = now.saturating_add(delay_ms);
        }
    }

    pub(super) fn schedule(&self, logs: impl IntoIterator<Item = PendingRemoval>) {
        self.state.lock().logs.extend(logs);
    }

    pub(super) fn insert_topic(&self, topic: DeletedTopic) {
        self.state.lock().insert(topic);
    }

    pub(super) fn take_topic(
        &self,
        removal: &TopicRemoval,
        directory: &Directory,
    ) -> Option<DeletedTopic> {
        self.state.lock().topics.remove(&(removal.topic.id, removal.offset, directory.id()))
    }

    pub(super) fn has_topic(&self, matches: impl Fn(&DeletedTopic) -> bool) -> bool {
        self.state.lock().topics.values().any(matches)
    }

    /// Removes the matching topics, and returns them together with the current retention.
    pub(super) fn take_topics(
        &self,
        matches: impl Fn(&DeletedTopic) -> bool,
    ) -> (Vec<DeletedTopic>, Option<i64>) {
        let mut state = self.state.lock();
        let (taken, rest): (BTreeMap<_, _>, _) =
            std::mem::take(&mut state.topics).into_iter().partition(|(_, topic)| matches(topic));
        state.topics = rest;
        (taken.into_values().collect(), state.retention_ms)
    }

    /// Returns whether the remote segments of a deleted topic are to be kept, and whether a directory has a note of this deletion.
    pub(super) fn note_status(&self, removal: &TopicRemoval) -> NoteStatus {
        let state = self.state.lock();
        let mut topics = state.topics.range(keys_of(removal.topic.id));
        NoteStatus {
            keeps_remote: state.retention_ms.is_some()
                && cluster::enables_tiering(&removal.configs),
            exists: topics.any(|((_, offset, _), _)| *offset == removal.offset),
        }
    }

    /// Protects the logs of a topic from removal until this time. The hold is not written to disk here. Returns the held logs of each
    /// directory.
    pub(super) fn hold(&self, topic_id: Uuid, until: i64) -> Vec<DeletedTopic> {
        let mut held = Vec::new();
        for (_, topic) in self.state.lock().topics.range_mut(keys_of(topic_id)) {
            if topic.expired_at.is_none() {
                topic.note.held_until = Some(until);
                held.push(topic.clone());
            }
        }
        held
    }

    /// Describes the deleted topics that have not expired: all of them, or those with this name.
    pub(super) fn reports(
        &self,
        name: Option<&str>,
        broker_id: i32,
        broker_epoch: i64,
    ) -> Vec<DeletedCopiesReport> {
        let state = self.state.lock();
        let is_requested = |topic: &&DeletedTopic| {
            topic.expired_at.is_none() && name.is_none_or(|name| name == topic.note.deletion.topic)
        };
        let report = |DeletedTopic { directory, note, .. }: &DeletedTopic| {
            let mut copies = note.copies.clone();
            for copy in copies.values_mut().filter(|_| directory.is_offline()) {
                copy.flaw = Some("is in a log directory that has failed".to_owned());
                copy.remains = None;
            }
            DeletedCopiesReport {
                holder: CopyHolder { broker_id, broker_epoch, directory: directory.id() },
                deletion: note.deletion.clone(),
                kept_until: note.retained_until(state.retention_ms),
                keeps_remote: note.keeps_remote,
                copies,
            }
        };
        state.topics.values().filter(is_requested).map(report).collect()
    }

    /// Whether the remote segments of a deleted topic must still stay. Returns `None` if they were not kept for an undelete.
    pub(super) fn keeps_remote_segments(&self, topic_id: Uuid) -> Option<bool> {
        let state = self.state.lock();
        state
            .topics
            .range(keys_of(topic_id))
            .filter(|(_, topic)| topic.note.keeps_remote)
            .map(|(_, topic)| topic.expired_at.is_none())
            .max()
    }

    /// Returns the size of the logs in `directory` that wait for their removal.
    pub(super) fn size_bytes(&self, directory: &Arc<Directory>) -> u64 {
        let state = self.state.lock();
        let logs = state.logs.iter().filter(|log| log.is_in(directory));
        let topics = state.topics.values().filter(|topic| Arc::ptr_eq(&topic.directory, directory));
        let copies = topics.flat_map(|topic| topic.note.removable_copies());
        let sizes = logs.map(|log| log.size_bytes).chain(copies.map(|copy| copy.size_bytes));
        sizes.fold(0, u64::saturating_add)
    }

    /// Removes the files of the expired logs in `directory`, and the notes that are no longer needed.
    pub(super) fn remove_expired(&self, directory: &Arc<Directory>, now: i64) {
        let mut state = self.state.lock();
        if !state.has_applied_first_image {
            return;
        }
        let is_due = |log: &mut PendingRemoval| log.is_in(directory) && log.due_at <= now;
        let mut folders: Vec<String> =
            state.logs.extract_if(.., is_due).map(|log| log.folder).collect();
        let retention_ms = state.retention_ms;
        let mut note_keys = Vec::new();
        let mut expired_topics = Vec::new();
        state.topics.retain(|_, topic| {
            if !Arc::ptr_eq(&topic.directory, directory) {
                return true;
            }
            if topic.expired_at.is_none() && topic.note.expires_at(retention_ms) <= now {
                topic.expired_at = Some(now);
                folders.extend(topic.note.take_folders("has expired"));
                expired_topics.push(topic.note.deletion.topic.clone());
            }
            let linger_ms = if topic.note.keeps_remote { TIERED_NOTE_LINGER_MS } else { 0 };
            let is_note_expired =
                topic.expired_at.is_some_and(|at| at.saturating_add(linger_ms) <= now);
            note_keys.extend(is_note_expired.then(|| topic.note.key()));
            !is_note_expired
        });
        drop(state);
        for topic in expired_topics {
            info!(topic, dir = %directory.path().display(), "the time of a deleted topic is over: its files are removed");
        }
        remove_folders(directory, &folders);
        note_keys.iter().for_each(|key| directory.remove_note(key));
    }

    /// Removes the files of the oldest deletion in `directory` that no undelete holds. Returns `false` if there is none.
    pub(super) fn remove_oldest(&self, directory: &Arc<Directory>) -> bool {
        let dir = directory.path().display();
        let mut state = self.state.lock();
        let logs = state.logs.iter().filter(|log| log.is_in(directory));
        let oldest_log_at = logs.map(|log| log.deleted_at).min();
        // No hold ends before the first image is applied.
        let now = state.has_applied_first_image.then(clock::now);
        let oldest_topic = state
            .topics
            .values_mut()
            .filter(|topic| {
                Arc::ptr_eq(&topic.directory, directory)
                    && topic.note.held_until.is_none_or(|until| Some(until) <= now)
                    && topic.note.removable_copies().next().is_some()
            })
            .min_by_key(|topic| (topic.note.deleted_at, topic.note.deletion.offset))
            .filter(|topic| oldest_log_at.is_none_or(|at| topic.note.deleted_at < at));
        if let Some(oldest) = oldest_topic {
            let folders =
                oldest.note.take_folders("was removed early, because the disk was nearly full");
            let oldest = oldest.clone();
            drop(state);
            let TopicDeletion { topic, topic_id, .. } = &oldest.note.deletion;
            warn!(topic, topic_id = encode_uuid(*topic_id), %dir, "the disk is nearly full, so a deleted topic is removed early");
            remove_folders(directory, &folders);
            oldest.write_note();
            return true;
        }
        let Some(deleted_at) = oldest_log_at else {
            return false;
        };
        let oldest =
            state.logs.extract_if(.., |log| log.is_in(directory) && log.deleted_at == deleted_at);
        let folders: Vec<String> = oldest.map(|log| log.folder).collect();
        drop(state);
        warn!(%dir, logs = folders.len(), "the disk is nearly full, so the oldest deleted logs are removed early");
        remove_folders(directory, &folders);
        true
    }
}

/// The result of [`DeletedLogs::note_status`].
pub(super) struct NoteStatus {
    pub(super) keeps_remote: bool,
    pub(super) exists: bool,
}

impl DeletedState {
    fn insert(&mut self, topic: DeletedTopic) {
        let TopicDeletion { topic_id, offset, .. } = topic.note.deletion;
        self.topics.insert((topic_id, offset, topic.directory.id()), topic);
    }
}

impl PendingRemoval {
    pub(super) fn new(directory: &Arc<Directory>, folder: String, now: i64, delay_ms: i64) -> Self {
        Self {
            deleted_at: now,
            due_at: now.saturating_add(delay_ms),
            directory: Arc::clone(directory),
            folder,
            size_bytes: 0,
        }
    }

    /// Returns the removal of an open log that was renamed to `folder`.
    pub(super) fn of_open_log(location: &LogLocation, folder: String, now: i64) -> Self {
        let delay_ms = location.log.settings().file_delete_delay_ms;
        Self::new(&location.directory, folder, now, delay_ms).with_size(location.log.size())
    }

    pub(super) fn with_size(self, size_bytes: u64) -> Self {
        Self { size_bytes, ..self }
    }

    fn is_in(&self, directory: &Arc<Directory>) -> bool {
        Arc::ptr_eq(&self.directory, directory)
    }
}

fn keys_of(topic_id: Uuid) -> RangeInclusive<DeletionKey> {
    (topic_id, i64::MIN, Uuid::nil())..=(topic_id, i64::MAX, Uuid::max())
}

fn remove_folders(directory: &Directory, folders: &[String]) {
    if folders.is_empty() {
        return;
    }
    if let Err(err) = directory.sync_names() {
        return error!(%err, "cannot remove deleted logs");
    }
    for name in folders {
        if let Err(err) = directory.remove(name) {
            error!(name, %err, "cannot remove a deleted log");
        }
    }
}

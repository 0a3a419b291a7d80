//! The logs of a deleted topic in one directory, with the note that allows an [undelete](controller::decisions::undelete::plan).
//!
//! The note describes each log as a *copy* ([`LogCopy`]). A copy's *flaw* is the reason why it cannot be used. A *hold* checks the copies,
//! and keeps them from removal while an undelete relies on them.

use std::{collections::BTreeMap, sync::Arc};

use controller::decisions::undelete::plan::{LogCopy, TopicDeletion};
use serde::{Deserialize, Serialize};
use storage::{
    directory::Directory,
    log::{Log, ShutdownKind},
    properties::encode_uuid,
};
use tracing::warn;

/// The flaws of a copy that an operator can repair. A restart clears them, and the next hold checks the copy again.
pub(super) const LACKS_TIERING: &str = "needs tiered storage, which that broker lacks";
pub(super) const CANNOT_BE_OPENED: &str = "cannot be opened";

#[derive(Clone)]
pub(super) struct DeletedTopic {
    pub(super) directory: Arc<Directory>,
    pub(super) note: DeletionNote,
    /// The worst that may have happened to the logs since the note was written. It is `Clean` once this process has checked them.
    pub(super) shutdown: ShutdownKind,
    /// The time (ms) at which this process removed the logs for their age. That is final, even if the retention is raised afterwards.
    pub(super) expired_at: Option<i64>,
}

/// The description of a deleted topic's logs, which is stored as JSON in their directory. A new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DeletionNote {
    pub(super) deletion: TopicDeletion,
    /// The time of the deletion by this broker's clock (ms).
    pub(super) deleted_at: i64,
    /// The topic's `file.delete.delay.ms`.
    pub(super) delay_ms: i64,
    /// An undelete relies on the logs until this time (ms).
    pub(super) held_until: Option<i64>,
    /// The topic's remote segments stay as long as the logs.
    pub(super) keeps_remote: bool,
    /// The logs, by partition index.
    pub(super) copies: BTreeMap<i32, LogCopy>,
}

impl DeletedTopic {
    /// Writes the note, without an fsync. A failure, as on a full disk, only prevents an undelete after a restart.
    pub(super) fn write_note(&self) {
        if !self.directory.is_offline()
            && let Err(err) = self.directory.write_note(&self.note.key(), &self.note.encode())
        {
            let topic = &self.note.deletion.topic;
            let dir = self.directory.path().display();
            warn!(topic, %dir, %err, "cannot write the note of a deleted topic: after a restart, these logs cannot be undeleted");
        }
    }
}

impl DeletionNote {
    /// Returns the key under which the directory stores the note.
    pub(super) fn key(&self) -> String {
        format!("{}_{}", encode_uuid(self.deletion.topic_id), self.deletion.offset)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // All keys are strings or numbers, so this does not fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns the time at which the retention ends. A hold may keep the logs for longer.
    pub(super) fn retained_until(&self, retention_ms: Option<i64>) -> i64 {
        self.deleted_at.saturating_add(retention_ms.unwrap_or(self.delay_ms))
    }

    /// Returns the time at which both the retention and any hold have ended.
    pub(super) fn expires_at(&self, retention_ms: Option<i64>) -> i64 {
        self.retained_until(retention_ms).max(self.held_until.unwrap_or(i64::MIN))
    }

    pub(super) fn removable_copies(&self) -> impl Iterator<Item = &LogCopy> {
        self.copies.values().filter(|copy| is_removable(copy))
    }

    /// Returns the folders that may be removed, and gives their copies this flaw.
    pub(super) fn take_folders(&mut self, flaw: &str) -> Vec<String> {
        let take_folder = |copy: &mut LogCopy| {
            copy.flaw = Some(flaw.to_owned());
            copy.folder.take()
        };
        self.copies.values_mut().filter(|copy| is_removable(copy)).filter_map(take_folder).collect()
    }
}

/// Describes a log for a note, and stops the log's compaction.
pub(super) fn end_compaction_and_describe(log: &Log, high_watermark: i64) -> LogCopy {
    // Only its size shows that a compacted log has lost a segment, so compaction must not change that size any more.
    if log.settings().compact {
        log.end_compaction();
    }
    let end_offset = log.end_offset();
    let last_epoch = log.epochs().into_iter().rfind(|(_, start)| *start < end_offset);
    LogCopy {
        start_offset: log.start_offset(),
        local_start_offset: log.local_start_offset(),
        flushed_offset: log.flushed_offset(),
        high_watermark,
        end_offset,
        last_epoch: last_epoch.map(|(epoch, _)| epoch),
        size_bytes: log.size(),
        ..LogCopy::default()
    }
}

/// Whether the broker may remove the copy's folder. A stray log can be undeleted too, but only an operator removes it.
fn is_removable(copy: &LogCopy) -> bool {
    copy.folder.as_ref().is_some_and(|folder| folder.ends_with("-delete"))
}

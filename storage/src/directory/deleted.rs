//! Restores deleted logs whose renamed folders still exist, and stores the notes that the broker needs for that.
//!
//! A note is a file `.sordini_note_KEY` beside the logs, because Apache Kafka ignores unknown files there. The logs do not depend on it, so
//! a note that cannot be written does not take the directory offline.

use std::{io, sync::Arc};

use super::Directory;
use crate::{
    checkpoint,
    config::LogSettings,
    error::Error,
    files::read_small,
    log::{Log, RecoveryInput},
};

const NOTE: &str = ".sordini_note_";

/// A renamed log that [`Directory::inspect_deleted_log`] has found complete.
#[derive(Debug, Clone)]
pub struct RestorableLog {
    pub folder: String,
    pub name: String,
    pub start_offset: i64,
    pub end_offset: i64,
}

impl Directory {
    /// Returns the keys and contents of all notes. After a power cut, a note that was not synced may be incomplete.
    pub fn notes(&self) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let disk = &*self.volume.disk;
        let root = self.path();
        let mut notes = Vec::new();
        for entry in self.volume.check_io("list", root, disk.list(root))? {
            if let Some(key) = entry.name.strip_prefix(NOTE) {
                let path = root.join(&entry.name);
                let content = self.volume.check_io("read", &path, read_small(disk, &path))?;
                notes.push((key.to_owned(), content.unwrap_or_default()));
            }
        }
        Ok(notes)
    }

    /// Replaces a note. It survives a crash of the process, but perhaps not a power cut.
    pub fn write_note(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path().join(format!("{NOTE}{key}"));
        checkpoint::replace_unsynced(&*self.volume.disk, &path, content)
    }

    /// Replaces a note, durably.
    pub fn write_note_durably(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path().join(format!("{NOTE}{key}"));
        checkpoint::replace(&*self.volume.disk, &path, content)
    }

    /// Removes a note. It may return after a power cut, or stay after a failure.
    pub fn remove_note(&self, key: &str) {
        for suffix in ["", ".tmp"] {
            let _ =
                (self.volume.disk).remove_file(&self.path().join(format!("{NOTE}{key}{suffix}")));
        }
    }

    /// Recovers the renamed log in `folder`, passes it to `visit`, and closes it durably. Readers that still use the log from before its
    /// rename get [`Error::Gone`].
    pub fn inspect_deleted_log<T>(
        &self,
        folder: &str,
        settings: LogSettings,
        input: RecoveryInput,
        now: i64,
        visit: impl FnOnce(&Log) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.volume.leave_journal(folder)?;
        self.abandon(folder);
        let dir = self.path().join(folder);
        let log = Log::load_in(Arc::clone(&self.volume), dir, settings, input, now)?.into_shared();
        let result = visit(&log).and_then(|result| log.close().map(|()| result));
        log.abandon();
        self.volume.files.close_abandoned();
        self.volume.remove_checkpoint_entries(folder);
        result
    }

    /// Gives logs their names back, durably, so that [`Self::load_log`] finds them. Returns the logs that were restored. A log is skipped
    /// if its folder is gone or its name is taken.
    pub fn restore_logs(&self, mut logs: Vec<RestorableLog>) -> Result<Vec<RestorableLog>, Error> {
        self.volume.check_online()?;
        let disk = &*self.volume.disk;
        let exists = |name: &str| disk.size(&self.path().join(name)).is_ok();
        logs.retain(|log| exists(&log.folder) && !exists(&log.name));
        self.remove_from_checkpoints(&logs.iter().map(|log| log.name.clone()).collect::<Vec<_>>())?;
        // The checkpoints come first. After a crash, a log without them would serve the records that were deleted from it.
        for log in &logs {
            self.volume.set_restored_offsets(&log.name, log.start_offset, log.end_offset);
        }
        self.volume.write_checkpoints()?;
        for log in &logs {
            let from = self.path().join(&log.folder);
            let to = self.path().join(&log.name);
            self.volume.check_io("rename", &from, disk.rename(&from, &to))?;
        }
        self.sync_names().map(|()| logs)
    }

    /// Ends all use of the files of the log called `name`, and forgets it.
    pub(super) fn abandon(&self, name: &str) {
        let opened = self.volume.logs().remove(name);
        if let Some(opened) = opened {
            // A reader may still hold a segment. From now on it gets `Error::Gone`, and a missing file does not fail the directory.
            if let Some(folder) = opened.folder.upgrade() {
                folder.abandon();
            }
            if let Some(log) = opened.log.upgrade() {
                log.abandon();
            }
            self.volume.files.close_abandoned();
        }
        self.volume.remove_checkpoint_entries(name);
    }
}

//! The way back for renamed logs: the notes that their owner leaves about them, their inspection, and their return.
//!
//! A note is a file `.sordini_note_KEY` beside the logs, because Apache Kafka ignores unknown files there. The logs do not depend on
//! it, so a note that cannot be written does not take the directory offline.

use std::{io, sync::Arc};

use super::Directory;
use crate::{
    checkpoint,
    config::Config,
    error::Error,
    files::read_small,
    log::{Log, Start},
};

const NOTE: &str = ".sordini_note_";

/// A renamed log that [`Directory::inspect`] has found complete.
#[derive(Debug, Clone)]
pub struct Returning {
    pub folder: String,
    pub name: String,
    pub start_offset: i64,
    pub end_offset: i64,
}

#[doc(hidden)]
impl Directory {
    /// The keys and contents of all notes. A power cut may have left any part of one that was not synced.
    pub fn notes(&self) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let disk = &*self.volume.disk;
        let root = self.path();
        let mut notes = Vec::new();
        for entry in self.volume.done("list", root, disk.list(root))? {
            if let Some(key) = entry.name.strip_prefix(NOTE) {
                let path = root.join(&entry.name);
                let content = self.volume.done("read", &path, read_small(disk, &path))?;
                notes.push((key.to_owned(), content.unwrap_or_default()));
            }
        }
        Ok(notes)
    }

    /// Replaces a note. It survives the process, but perhaps not the machine.
    pub fn write_note(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path().join(format!("{NOTE}{key}"));
        checkpoint::replace_unsynced(&*self.volume.disk, &path, content)
    }

    /// Replaces a note, durably.
    pub fn sync_note(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let path = self.path().join(format!("{NOTE}{key}"));
        checkpoint::replace(&*self.volume.disk, &path, content)
    }

    /// The note may be back after a power cut, or stay after a failure.
    pub fn remove_note(&self, key: &str) {
        for suffix in ["", ".tmp"] {
            let _ =
                (self.volume.disk).remove_file(&self.path().join(format!("{NOTE}{key}{suffix}")));
        }
    }

    /// Recovers the renamed log in `folder`, shows it to `look`, and closes it durably. Readers of the log as it was renamed find it
    /// gone.
    pub fn inspect<T>(
        &self,
        folder: &str,
        config: Config,
        start: Start,
        now: i64,
        look: impl FnOnce(&Log) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.volume.release(folder)?;
        self.abandon(folder);
        let dir = self.path().join(folder);
        let log = Log::open_in(Arc::clone(&self.volume), dir, config, start, now)?.shared();
        let seen = look(&log).and_then(|seen| log.close().map(|()| seen));
        log.abandon();
        self.volume.files.close_abandoned();
        self.volume.forget(folder);
        seen
    }

    /// Gives logs their names back, durably, so that [`Self::open_log`] finds them. Returns those that it has renamed: a log whose
    /// folder is gone, or whose name is taken, is left out.
    pub fn restore(&self, mut logs: Vec<Returning>) -> Result<Vec<Returning>, Error> {
        self.volume.check()?;
        let disk = &*self.volume.disk;
        let exists = |name: &str| disk.size(&self.path().join(name)).is_ok();
        logs.retain(|log| exists(&log.folder) && !exists(&log.name));
        self.forget(&logs.iter().map(|log| log.name.clone()).collect::<Vec<_>>())?;
        // The checkpoints come first. After a crash, a log without them would serve the records that were deleted from it.
        for log in &logs {
            self.volume.set_returning(&log.name, log.start_offset, log.end_offset);
        }
        self.volume.write_positions()?;
        for log in &logs {
            let from = self.path().join(&log.folder);
            let to = self.path().join(&log.name);
            self.volume.done("rename", &from, disk.rename(&from, &to))?;
        }
        self.sync_names().map(|()| logs)
    }

    /// Ends all use of the files of the log called `name`, and forgets it.
    pub(super) fn abandon(&self, name: &str) {
        let known = self.volume.logs().remove(name);
        if let Some(known) = known {
            // A reader may still hold a segment. From now on it gets `Error::Gone`, and a missing file does not fail the directory.
            if let Some(place) = known.place.upgrade() {
                place.abandon();
            }
            if let Some(log) = known.log.upgrade() {
                log.abandon();
            }
            self.volume.files.close_abandoned();
        }
        self.volume.forget(name);
    }
}

//! The stray logs of a directory: those that the broker has set aside in folders with the suffix `-stray`. An operator may remove one at
//! any time, so a missing file is no failure here.

use std::{io, path::PathBuf};

use super::{Directory, FolderState, names::live_name};
use crate::error::Error;

impl Directory {
    /// Whether [`Self::strays`] may find any. Never waits for the disk.
    pub fn has_strays(&self) -> bool {
        !self.strays.lock().is_empty()
    }

    /// Returns the path and the size in bytes of each stray log that still exists. Blocks.
    pub fn strays(&self) -> Vec<(PathBuf, u64)> {
        let disk = &*self.volume.disk;
        let known = self.strays.lock().clone();
        let measure = |(folder, size_bytes): (String, Option<u64>)| {
            let path = self.path().join(&folder);
            if disk.size(&path).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
                self.strays.lock().remove(&folder);
                return None;
            }
            let size_bytes = size_bytes.or_else(|| {
                let files = disk.list(&path).ok()?;
                Some(files.iter().filter_map(|it| disk.size(&path.join(&it.name)).ok()).sum())
            });
            self.strays.lock().insert(folder, size_bytes);
            Some((path, size_bytes.unwrap_or(0)))
        };
        known.into_iter().filter_map(measure).collect()
    }

    /// Renames a stray log to a deleted one, and returns the new name. `None` if it is gone.
    pub fn delete_stray(&self, folder: &str) -> Result<Option<String>, Error> {
        self.volume.check_online()?;
        self.volume.leave_journal(folder)?;
        self.abandon(folder);
        let from = self.path().join(folder);
        let deleted = FolderState::Deleted.name_of(live_name(folder));
        match self.volume.disk.rename(&from, &self.path().join(&deleted)) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
            renamed => self.volume.check_io("rename", &from, renamed.map(|()| Some(deleted))),
        }
    }

    pub(super) fn add_stray(&self, folder: &str) {
        self.strays.lock().insert(folder.to_owned(), None);
    }
}

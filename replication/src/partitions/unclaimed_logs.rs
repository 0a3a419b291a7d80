//! The logs that are on disk under a partition's name, and that no replica has opened yet.

use std::{collections::HashMap, sync::Arc};

use storage::{
    directory::{Directory, FolderState},
    error::Error,
};

/// The directories that have a log, by the log's name. A log is in two if the broker stopped between the two renames of a
/// [move](super::relocation).
#[derive(Default)]
pub(super) struct UnclaimedLogs {
    by_name: HashMap<String, Vec<Arc<Directory>>>,
}

impl UnclaimedLogs {
    /// Adds the logs that a directory has at startup, apart from the metadata log.
    pub(super) fn load(&mut self, directory: &Arc<Directory>) -> Result<(), Error> {
        for log in directory.logs()? {
            if log.state == FolderState::Live && !is_metadata_log(&log.name) {
                self.by_name.entry(log.name).or_default().push(Arc::clone(directory));
            }
        }
        Ok(())
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    pub(super) fn directories_of(&self, name: &str) -> &[Arc<Directory>] {
        self.by_name.get(name).map_or(&[], Vec::as_slice)
    }

    pub(super) fn insert(&mut self, name: String, directories: Vec<Arc<Directory>>) {
        self.by_name.insert(name, directories);
    }

    /// Removes a name, and returns the directories that have a log of that name.
    pub(super) fn claim(&mut self, name: &str) -> Vec<Arc<Directory>> {
        self.by_name.remove(name).unwrap_or_default()
    }

    /// Keeps the logs of this name only in the directories for which `keep` returns true.
    pub(super) fn retain(&mut self, name: &str, keep: impl FnMut(&Arc<Directory>) -> bool) {
        if let Some(directories) = self.by_name.get_mut(name) {
            directories.retain(keep);
            if directories.is_empty() {
                self.by_name.remove(name);
            }
        }
    }

    pub(super) fn take_all(&mut self) -> HashMap<String, Vec<Arc<Directory>>> {
        std::mem::take(&mut self.by_name)
    }
}

fn is_metadata_log(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, _)| topic == controller::metadata::log::TOPIC)
}

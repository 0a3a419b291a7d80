//! The partitions of a log directory that hangs. They are suspended and not closed, because the directory may come back.

use std::sync::Arc;

use storage::directory::Directory;

use super::{Partitions, applying::leadership};
use crate::mutex::lock;

impl Partitions {
    /// Marks `directory` as hung. Its partitions refuse all requests from now on. Never waits. Call [`Self::replace_fetchers`] next.
    #[doc(hidden)]
    pub fn suspend(&self, directory: &Arc<Directory>) {
        directory.set_hung(true);
        self.all_in(directory).iter().for_each(|it| it.suspend());
    }

    /// Gives all partitions that are not suspended to new fetchers. An old one may be stuck in an append, with partitions of healthy
    /// directories. May wait for the disk.
    #[doc(hidden)]
    pub fn replace_fetchers(&self) {
        self.fetchers.abandon();
        self.fetchers.follow(&self.all());
    }

    /// Lets the partitions of `directory` serve again, with the newest leaders and configs. The caller has cleared the directory's
    /// mark. May wait for the disk.
    #[doc(hidden)]
    pub fn unsuspend(&self, directory: &Arc<Directory>, now: i64) {
        let told = lock(&self.told);
        let mut config_of = self.configs(&told);
        let partitions = self.all_in(directory);
        for partition in &partitions {
            let name = partition.name();
            let topic = told.topic_by_id(name.topic_id);
            // Otherwise it is about to be deleted.
            if let Some(info) = topic.and_then(|it| it.partitions.get(&name.index)) {
                let config = config_of(&name.topic);
                self.prepare_note(name.topic_id, &config);
                partition.unsuspend(leadership(info, &config), &config, now);
            }
        }
        self.fetchers.follow(&partitions);
    }

    /// The directories that have not failed, and do not hang.
    #[doc(hidden)]
    pub fn responsive(&self) -> impl Iterator<Item = &Arc<Directory>> {
        let directories = self.directories.iter();
        directories.filter(|it| !it.is_offline() && !it.is_hung())
    }
}

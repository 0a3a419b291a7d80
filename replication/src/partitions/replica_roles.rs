//! The partitions of a log directory that hangs. They are suspended and not closed, because the directory may come back.

use std::sync::Arc;

use network::mutex::lock;
use storage::directory::Directory;

use super::{
    Partitions,
    image_application::{leadership, limit_min_isr},
};
use crate::partition::Partition;

#[doc(hidden)]
impl Partitions {
    /// Marks `directory` as hung. Its partitions refuse all requests from now on. Never waits. Call [`Self::replace_fetchers`] next.
    pub fn suspend(&self, directory: &Arc<Directory>) {
        directory.set_hung(true);
        let all = self.all().into_iter();
        all.filter(|it| self.hangs(it)).for_each(|it| it.suspend());
    }

    /// Gives all partitions that are not suspended to new fetchers. An old one may be stuck in an append, with partitions of healthy
    /// directories. May wait for the disk.
    pub fn replace_fetchers(&self) {
        self.fetchers.abandon();
        let all = self.all();
        // An old fetcher may have been waiting for a flush. The new one reports the end of the log at once.
        let served = all.iter().filter(|it| !it.is_suspended());
        served.for_each(|it| it.flush_if_held());
        self.fetchers.follow(&all);
    }

    /// Lets the partitions serve again whose directories are no longer marked as hung, with the newest leaders and configs. May wait
    /// for the disk.
    pub fn unsuspend(&self, now: i64) {
        let told = lock(&self.told);
        let mut config_of = self.configs(&told);
        let mut partitions = self.all();
        partitions.retain(|it| it.is_suspended() && !self.hangs(it));
        for partition in &partitions {
            let name = partition.name();
            let topic = told.topic_by_id(name.topic_id);
            // Otherwise it is about to be deleted.
            if let Some(info) = topic.and_then(|it| it.partitions.get(&name.index)) {
                let config = config_of(&name.topic);
                self.prepare_note(name.topic_id, &config);
                partition.unsuspend(
                    leadership(info, &config),
                    &config,
                    || self.hangs(partition),
                    now,
                );
                limit_min_isr(partition, info);
            }
        }
        self.fetchers.follow(&partitions);
        drop(config_of);
        drop(told);
        self.complete_note();
    }

    /// Whether the partition's directory hangs, or the one that it holds its lock to move into.
    fn hangs(&self, partition: &Partition) -> bool {
        partition.home().directory.is_hung() || self.relocations.switches_to_hung(partition)
    }

    /// The directories that have not failed, and do not hang.
    pub fn responsive(&self) -> impl Iterator<Item = &Arc<Directory>> {
        let directories = self.directories.iter();
        directories.filter(|it| !it.is_offline() && !it.is_hung())
    }
}

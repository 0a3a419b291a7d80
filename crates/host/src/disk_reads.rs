//! The limit on the clients' concurrent reads from each disk.
//!
//! A read that misses the page cache holds a blocking thread. Metadata, Raft, replication and scrapes need those threads too, so clients
//! get only a part of them. Each log directory has its own turns, so that a slow disk holds up no reader of another.

use std::sync::Arc;

use network::task;
use replication::partition::Partition;
use storage::directory::Directory;
use tokio::{sync::Semaphore, task::JoinError};

/// The most reads of one directory at a time. That is enough to fill the queue of a fast disk.
const READS_MAX: usize = 64;

/// The most reads of all directories together. The runtime has 512 blocking threads.
const ALL_READS_MAX: usize = 256;

pub struct DiskReads(Vec<(Arc<Directory>, Arc<Semaphore>)>);

impl DiskReads {
    pub(super) fn new(directories: &[Arc<Directory>]) -> Self {
        let count = (ALL_READS_MAX / directories.len().max(1)).clamp(1, READS_MAX);
        let turns = |directory| (Arc::clone(directory), Arc::new(Semaphore::new(count)));
        Self(directories.iter().map(turns).collect())
    }

    /// The index of the partition's directory, for [`Self::run`].
    pub fn disk_of(&self, partition: &Partition) -> Option<usize> {
        let home = partition.location();
        self.0.iter().position(|(it, _)| Arc::ptr_eq(it, &home.directory))
    }

    /// Runs `read` on a blocking thread, when it has its turn at `disk`. Without a disk it starts at once.
    ///
    /// # Errors
    /// Fails if `read` panics, or the runtime shuts down.
    pub async fn run<T: Send + 'static>(
        &self,
        disk: Option<usize>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let turn = match disk.and_then(|index| self.0.get(index)) {
            Some((_, turns)) => Arc::clone(turns).acquire_owned().await.ok(),
            None => None,
        };
        task::spawn_blocking(move || {
            // The thread keeps the turn, because the read goes on if its client disconnects.
            let _turn = turn;
            read()
        })
        .await
    }
}

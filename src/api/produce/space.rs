//! The wait of a Produce while deleted files are removed from its disk. Without it, a fast producer would fill the disk down to its
//! reserved space before those files are gone.

use std::time::{Duration, Instant};

use storage::directory::Directory;

use super::ResolvedRequest;
use crate::broker::Broker;

/// The longest wait for space. A disk that takes longer may hang, so the append then goes ahead, and may be refused.
const WAIT_MAX: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl ResolvedRequest {
    /// Whether a batch is for a disk from which deleted files are being removed to make room. This usually costs one atomic load for each
    /// log directory.
    pub(super) fn must_wait_for_space(&self, broker: &Broker) -> bool {
        broker.partitions().directories().iter().any(|directory| is_freeing_space(directory))
            && self
                .target_partitions()
                .any(|partition| is_freeing_space(&partition.location().directory))
    }

    pub(super) async fn wait_for_space(&mut self, broker: &Broker) {
        let deadline = Instant::now() + WAIT_MAX;
        while self.must_wait_for_space(broker) && Instant::now() < deadline {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

fn is_freeing_space(directory: &Directory) -> bool {
    directory.file_system().is_some_and(|file_system| file_system.is_reclaim_pending())
}

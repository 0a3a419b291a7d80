//! The wait for a disk that is being freed of deleted files. A fast producer would otherwise reach the reserve before they are gone.

use std::time::{Duration, Instant};

use storage::directory::Directory;

use super::Request;
use crate::broker::Broker;

/// A disk that takes longer may hang. The append then goes ahead, and may be refused.
const WAIT_MAX: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl Request {
    /// Usually costs one atomic load for each log directory.
    pub(super) fn awaits_space(&self, broker: &Broker) -> bool {
        let is_freeing = |it: &Directory| it.file_system().is_some_and(|it| it.is_freeing());
        let mut directories = broker.partitions().directories().iter();
        let batches = self.topics.iter().flat_map(|topic| &topic.batches);
        let mut targets = batches.filter_map(|batch| batch.target.as_ref().ok());
        directories.any(|it| is_freeing(it))
            && targets.any(|(partition, _)| is_freeing(&partition.home().directory))
    }

    pub(super) async fn wait_for_space(&mut self, broker: &Broker) {
        let deadline = Instant::now() + WAIT_MAX;
        while self.awaits_space(broker) && Instant::now() < deadline {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

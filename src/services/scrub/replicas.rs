//! The other copies of a partition's records, for a repair on a blocking thread.

use std::sync::{Arc, mpsc};

use protocol::{batch::Batch, error::ErrorCode};
use replication::partition::Partition;
use storage::log::{Replica, Unrepaired};

use super::Scrubber;
use crate::{host::Host, services::tiering::Tiering};

const FETCH_MAX_BYTES: i32 = 1 << 20;

#[derive(Clone)]
pub(super) struct Remote {
    host: Arc<Host>,
    tiering: Option<Tiering>,
    partition: Arc<Partition>,
    /// `None` stands for remote storage.
    broker: Option<i32>,
}

impl Scrubber {
    /// The ISR first, and remote storage last.
    pub(super) fn replicas(&self, partition: &Arc<Partition>) -> Vec<Remote> {
        let leadership = partition.leadership();
        let brokers = leadership
            .replicas
            .iter()
            .filter(|id| **id != self.host.node_id())
            .map(|id| Some(*id));
        let bucket = partition.log().config().tiering.is_some().then_some(None);
        let mut all = Vec::from_iter(brokers.chain(bucket).map(|it| self.replica(partition, it)));
        all.sort_by_key(|it| !it.is_in_sync());
        all
    }

    pub(super) fn replica(&self, partition: &Arc<Partition>, broker: Option<i32>) -> Remote {
        Remote {
            host: Arc::clone(&self.host),
            tiering: self.tiering.clone(),
            partition: Arc::clone(partition),
            broker,
        }
    }
}

impl Remote {
    /// CORRUPT_MESSAGE if it lacks the records too.
    async fn read(&self, offset: i64) -> Result<Vec<Batch>, ErrorCode> {
        let Some(broker) = self.broker else {
            let tiering = self.tiering.as_ref().ok_or(ErrorCode::CorruptMessage)?;
            return tiering.read_copy(&self.partition, offset).await;
        };
        let name = self.partition.name();
        let leader = self.host.leader(&name.topic, name.index)?;
        if leader.topic_id != name.topic_id || !self.host.image().is_active(broker) {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        leader
            .fetch_to_repair(broker, offset, FETCH_MAX_BYTES)
            .await
    }
}

impl Replica for Remote {
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, Unrepaired> {
        let ((sender, outcome), remote) = (mpsc::channel(), self.clone());
        self.host
            .spawn(async move { drop(sender.send(remote.read(offset).await)) });
        match outcome.recv() {
            Ok(Ok(batches)) => Ok(batches),
            Ok(Err(ErrorCode::CorruptMessage)) => Err(Unrepaired::NoCopy),
            Ok(Err(_)) | Err(_) => Err(Unrepaired::Unavailable),
        }
    }

    fn is_in_sync(&self) -> bool {
        self.broker
            .is_some_and(|id| self.partition.leadership().isr.contains(&id))
    }
}

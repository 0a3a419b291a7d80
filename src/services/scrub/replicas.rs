//! The other copies of a partition's records, for a repair on a blocking thread.

use std::sync::{Arc, mpsc};

use protocol::{batch::Batch, error::ErrorCode};
use replication::partition::Partition;
use storage::{
    log::{Replica, Unrepaired},
    producers::Producers,
};

use super::Scrubber;
use crate::{
    host::{Host, leader::Leader},
    services::tiering::Tiering,
};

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
        self.client(broker)?
            .fetch_to_repair(broker, offset, FETCH_MAX_BYTES)
            .await
    }

    fn client(&self, broker: i32) -> Result<Leader<'_>, ErrorCode> {
        let name = self.partition.name();
        let leader = self.host.leader(&name.topic, name.index)?;
        if leader.topic_id != name.topic_id || !self.host.image().is_active(broker) {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        Ok(leader)
    }

    fn block_on<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, ErrorCode>> + Send + 'static,
    ) -> Result<T, Unrepaired> {
        let (sender, outcome) = mpsc::channel();
        self.host
            .spawn(async move { drop(sender.send(call.await)) });
        match outcome.recv() {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(ErrorCode::CorruptMessage)) => Err(Unrepaired::NoCopy),
            Ok(Err(_)) | Err(_) => Err(Unrepaired::Unavailable),
        }
    }
}

impl Replica for Remote {
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, Unrepaired> {
        let remote = self.clone();
        self.block_on(async move { remote.read(offset).await })
    }

    fn producer_state(&self) -> Result<Option<Producers>, Unrepaired> {
        let (Some(broker), remote) = (self.broker, self.clone()) else {
            return Ok(None);
        };
        self.block_on(async move { remote.client(broker)?.producer_state(broker).await })
    }

    fn is_in_sync(&self) -> bool {
        self.broker
            .is_some_and(|id| self.partition.leadership().isr.contains(&id))
    }
}

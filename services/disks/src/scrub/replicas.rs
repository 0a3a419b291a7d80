//! The other copies of a partition's records, for a repair on a blocking thread.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
};

use host::{Host, leader::LeaderClient};
use protocol::{batch::Batch, error::ErrorCode};
use replication::partition::Partition;
use storage::{
    log::{PurgeState, RepairError, RepairSource},
    producers::ProducerTable,
};
use tiering::Tiering;

use super::DirectoryScrubber;

const FETCH_MAX_BYTES: i32 = 1 << 20;

#[derive(Clone)]
pub(super) struct RemoteReplica {
    host: Arc<Host>,
    tiering: Option<Tiering>,
    partition: Arc<Partition>,
    /// The broker that has the replica, or `None` for remote storage.
    broker: Option<i32>,
    fetched_bytes: Arc<AtomicU64>,
}

impl DirectoryScrubber {
    /// Returns the sources for a repair: the members of the ISR first, and remote storage last.
    pub(super) fn replicas(&self, partition: &Arc<Partition>) -> Vec<RemoteReplica> {
        let leadership = partition.leadership();
        let brokers =
            leadership.replicas.iter().filter(|id| **id != self.host.node_id()).map(|id| Some(*id));
        let bucket = partition.log().settings().tiering.is_some().then_some(None);
        let mut all = Vec::from_iter(brokers.chain(bucket).map(|it| self.replica(partition, it)));
        all.sort_by_key(|it| !it.is_in_sync());
        all
    }

    pub(super) fn replica(&self, partition: &Arc<Partition>, broker: Option<i32>) -> RemoteReplica {
        RemoteReplica {
            host: Arc::clone(&self.host),
            tiering: self.tiering.clone(),
            partition: Arc::clone(partition),
            broker,
            fetched_bytes: Arc::default(),
        }
    }
}

impl RemoteReplica {
    pub(super) fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }

    /// Reads batches from the replica, and waits for the replication throttles. Fails with CORRUPT_MESSAGE if the replica lacks the records
    /// too.
    async fn read(&self, offsets: Range<i64>) -> Result<Vec<Batch>, ErrorCode> {
        let batches = match self.broker {
            Some(broker) => {
                let client = self.client(broker)?;
                client.fetch_to_repair(broker, offsets, FETCH_MAX_BYTES).await?
            }
            None => {
                let tiering = self.tiering.as_ref().ok_or(ErrorCode::CorruptMessage)?;
                tiering.read_copy(&self.partition, offsets.start).await?
            }
        };
        let size: usize = batches.iter().map(|it| it.bytes().len()).sum();
        self.fetched_bytes.fetch_add(size as u64, Ordering::Relaxed);
        let fetchers = self.host.partitions().fetchers();
        let wait = fetchers.record_repair_bytes(&self.partition, size);
        if !wait.is_zero() {
            let waited = self.host.until_stop(tokio::time::sleep(wait)).await;
            waited.ok_or(ErrorCode::BrokerNotAvailable)?;
        }
        Ok(batches)
    }

    fn client(&self, broker: i32) -> Result<LeaderClient<'_>, ErrorCode> {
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
    ) -> Result<T, RepairError> {
        let (sender, outcome) = mpsc::channel();
        self.host.spawn(async move { drop(sender.send(call.await)) });
        match outcome.recv() {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(ErrorCode::CorruptMessage)) => Err(RepairError::NoCopy),
            Ok(Err(_)) | Err(_) => Err(RepairError::Unavailable),
        }
    }
}

impl RepairSource for RemoteReplica {
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, RepairError> {
        self.fetch_range(offset..offset + 1)
    }

    fn fetch_range(&self, offsets: Range<i64>) -> Result<Vec<Batch>, RepairError> {
        let remote = self.clone();
        self.block_on(async move { remote.read(offsets).await })
    }

    fn purges(&self) -> Result<Option<PurgeState>, RepairError> {
        let (Some(broker), remote) = (self.broker, self.clone()) else {
            return Ok(None);
        };
        self.block_on(async move { remote.client(broker)?.purges(broker).await })
    }

    fn producer_state(&self) -> Result<Option<ProducerTable>, RepairError> {
        let (Some(broker), remote) = (self.broker, self.clone()) else {
            return Ok(None);
        };
        self.block_on(async move { remote.client(broker)?.producer_state(broker).await })
    }

    fn is_in_sync(&self) -> bool {
        self.broker.is_some_and(|id| self.partition.leadership().isr.contains(&id))
    }
}

//! The broker as a client of a partition. It calls its own replica if that leads, and otherwise sends requests to the leader.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        BrokerId, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
        TopicName,
        fetch_request::{FetchPartition, FetchTopic},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::Request,
};
use network::{clock, task};
use protocol::{batch::Batch, error::ErrorCode};
use replication::{
    admission,
    partition::{Error as PartitionError, Isolation, Partition, Source},
};
use storage::producers::Origin;
use tokio::time::timeout;
use uuid::Uuid;

use super::Broker;
use crate::request::Error;

/// How long the partition's leader may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a follower may take to name its epoch. One that stays silent soon leaves the ISR.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The last version of Produce and of Fetch that names topics.
const BY_NAME: i16 = 12;
const LIST_OFFSETS: i16 = 11;
const OFFSET_FOR_LEADER_EPOCH: i16 = 4;

/// The replica id of a consumer.
const CONSUMER: i32 = -1;

/// Timestamps of ListOffsets.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A partition and its leader.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) index: i32,
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
}

impl Target {
    /// Looks the leader up in the cluster image.
    pub(crate) fn find(broker: &Broker, topic: &str, index: i32) -> Result<Self, ErrorCode> {
        let image = broker.image();
        let found = image.topic(topic).zip(image.partition(topic, index));
        let (topic, info) = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if info.leader < 0 {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        Ok(Self {
            topic: Arc::clone(&topic.name),
            topic_id: topic.id,
            index,
            leader: info.leader,
            leader_epoch: info.leader_epoch,
        })
    }

    /// Appends a batch with `acks=all`.
    pub(crate) async fn produce(&self, broker: &Broker, batch: &Batch) -> Result<(), ErrorCode> {
        if let Some(partition) = self.local(broker)? {
            return self
                .append(broker, &partition, batch)
                .await
                .map_err(code_of);
        }
        let data = PartitionProduceData::default()
            .with_index(self.index)
            .with_records(Some(batch.bytes().clone()));
        let topic = TopicProduceData::default()
            .with_name(self.name())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(i32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
            .with_topic_data(vec![topic]);
        let response = self.call(broker, BY_NAME, &request).await?;
        let results = response
            .responses
            .into_iter()
            .flat_map(|it| it.partition_responses);
        only(results, |it| it.error_code).map(drop)
    }

    /// Committed batches from the one with `offset` on. The first may have more than `max_bytes`. Does not wait for new ones.
    pub(crate) async fn fetch(
        &self,
        broker: &Broker,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Vec<Batch>, ErrorCode> {
        if let Some(partition) = self.local(broker)? {
            return read(&partition, offset, max_bytes, Source::Leader).await;
        }
        let partition = FetchPartition::default()
            .with_partition(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default()
            .with_topic(self.name())
            .with_partitions(vec![partition]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let response = self.call(broker, BY_NAME, &request).await?;
        let results = response.responses.into_iter().flat_map(|it| it.partitions);
        batches(only(results, |it| it.error_code)?.records)
    }

    /// The log start offset.
    pub(crate) async fn start_offset(&self, broker: &Broker) -> Result<i64, ErrorCode> {
        match self.local(broker)? {
            Some(partition) => Ok(partition.log().start_offset()),
            None => self.list_offset(broker, CONSUMER, EARLIEST).await,
        }
    }

    /// The high watermark. OFFSET_NOT_AVAILABLE while that of a new leader may be below an earlier one.
    pub(crate) async fn end_offset(&self, broker: &Broker) -> Result<i64, ErrorCode> {
        let Some(partition) = self.local(broker)? else {
            return self.list_offset(broker, CONSUMER, LATEST).await;
        };
        partition.check_epoch(self.leader_epoch).map_err(code_of)?;
        match partition.knows_end() {
            true => Ok(partition.high_watermark()),
            false => Err(ErrorCode::OffsetNotAvailable),
        }
    }

    /// Sends ListOffsets to the leader, which is another broker. The offset is -1 if it finds none.
    pub(crate) async fn list_offset(
        &self,
        broker: &Broker,
        replica_id: i32,
        timestamp: i64,
    ) -> Result<i64, ErrorCode> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(self.name())
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(replica_id))
            .with_topics(vec![topic]);
        let response = self.call(broker, LIST_OFFSETS, &request).await?;
        let results = response.topics.into_iter().flat_map(|it| it.partitions);
        Ok(only(results, |it| it.error_code)?.offset)
    }

    /// Sends OffsetForLeaderEpoch to the leader, which is another broker. Returns the epoch's end, if the leader's log has the epoch.
    pub(crate) async fn end_of_epoch(
        &self,
        broker: &Broker,
        epoch: i32,
    ) -> Result<Option<i64>, ErrorCode> {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(self.name())
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(broker.node_id()))
            .with_topics(vec![topic]);
        let response = self.call(broker, OFFSET_FOR_LEADER_EPOCH, &request).await?;
        let results = response.topics.into_iter().flat_map(|it| it.partitions);
        let found = only(results, |it| it.error_code)?;
        Ok((found.leader_epoch == epoch).then_some(found.end_offset))
    }

    /// Succeeds if no other member of the ISR knows a later leader epoch. The next leader would be one of them, so nothing was committed
    /// under another leader before this call. A leader that was frozen or cut off does not know that by itself.
    pub(crate) async fn confirm(&self, broker: &Broker) -> Result<(), ErrorCode> {
        let image = broker.image();
        let partition = image.partition(&self.topic, self.index);
        let partition = partition.filter(|it| it.leader_epoch == self.leader_epoch);
        let isr = partition.ok_or(ErrorCode::FencedLeaderEpoch)?.isr.iter();
        for &follower in isr.filter(|id| ![self.leader, broker.node_id()].contains(id)) {
            let follower = Self {
                leader: follower,
                ..self.clone()
            };
            let listed = timeout(
                CONFIRM_TIMEOUT,
                follower.list_offset(broker, CONSUMER, LATEST),
            );
            match listed.await.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
                Ok(_) => return Err(ErrorCode::NotLeaderOrFollower),
                Err(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownLeaderEpoch) => (),
                Err(code) => return Err(code),
            }
        }
        Ok(())
    }

    /// Returns when the cluster image no longer has this leader.
    pub(crate) async fn replaced(&self, broker: &Broker) {
        let mut images = broker.link().watch();
        let replaced = images.wait_for(|image| {
            let partition = image.partition(&self.topic, self.index);
            partition.is_none_or(|it| it.leader != self.leader)
        });
        // An error means that the broker stops.
        let _ = replaced.await;
    }

    /// The replica here, if it is the leader.
    pub(crate) fn local(&self, broker: &Broker) -> Result<Option<Arc<Partition>>, ErrorCode> {
        if self.leader != broker.node_id() {
            return Ok(None);
        }
        let topic = broker.partitions().topic_by_id(self.topic_id);
        let partition = topic
            .ok_or(ErrorCode::UnknownTopicOrPartition)?
            .get(self.index);
        partition
            .map(Some)
            .map_err(|missing| Error::from(missing).code())
    }

    async fn append(
        &self,
        broker: &Broker,
        partition: &Arc<Partition>,
        batch: &Batch,
    ) -> Result<(), PartitionError> {
        let now = clock::now();
        let admitted = admission::admit(batch.bytes().clone(), &partition.rules(), now)?;
        let appended = partition.append(&admitted, Origin::Client, true, now)?;
        let (records, size) = (batch.header().record_count, batch.bytes().len());
        broker.metrics().count(&self.topic, |counts| {
            counts.appended(u64::from(records.unsigned_abs()), size)
        });
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        partition.committed(&appended, true, deadline).await
    }

    async fn call<R: Request>(
        &self,
        broker: &Broker,
        newest: i16,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let address = broker.address_of(self.leader);
        let address = address.ok_or(ErrorCode::LeaderNotAvailable)?;
        let response = broker
            .peers()
            .call(&address, newest, request, REQUEST_TIMEOUT);
        response.await.map_err(|_| ErrorCode::NetworkException)
    }

    fn name(&self) -> TopicName {
        TopicName(self.topic.to_string().into())
    }
}

/// Committed batches of a local replica, as [`Target::fetch`] returns them.
pub(crate) async fn read(
    partition: &Arc<Partition>,
    offset: i64,
    max_bytes: i32,
    source: Source,
) -> Result<Vec<Batch>, ErrorCode> {
    let partition = Arc::clone(partition);
    let read = task::spawn_blocking(move || {
        let reader = (Isolation::ReadUncommitted, source);
        let read = partition.read(offset, max_bytes as usize, true, reader, clock::now())?;
        Ok(read.slice.map(|slice| slice.read()).transpose()?)
    });
    let records = read.await.unwrap_or(Err(PartitionError::ShuttingDown));
    batches(records.map_err(code_of)?)
}

fn batches(records: Option<Bytes>) -> Result<Vec<Batch>, ErrorCode> {
    match records.filter(|records| !records.is_empty()) {
        Some(records) => Batch::whole(records).map_err(|_| ErrorCode::CorruptMessage),
        None => Ok(Vec::new()),
    }
}

pub(crate) fn code_of(err: PartitionError) -> ErrorCode {
    Error::Partition(err).code()
}

/// The result for the one partition of a request, unless it has an error code.
fn only<T>(
    mut results: impl Iterator<Item = T>,
    code: impl FnOnce(&T) -> i16,
) -> Result<T, ErrorCode> {
    let result = results.next().ok_or(ErrorCode::UnknownServerError)?;
    match code(&result) {
        0 => Ok(result),
        code => Err(ErrorCode::try_from_code(code).unwrap_or(ErrorCode::UnknownServerError)),
    }
}

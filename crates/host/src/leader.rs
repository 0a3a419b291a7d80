//! The broker as a client of one partition. It calls its own replica if that leads, and otherwise sends requests to the leader.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use cluster::ClusterImage;
use kafka_protocol::messages::{
    BrokerId, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
    TopicName,
    fetch_request::{FetchPartition, FetchTopic},
    fetch_response::PartitionData,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    produce_request::{PartitionProduceData, TopicProduceData},
};
use network::{clock, task};
use protocol::{batch::Batch, error::ErrorCode, extensions::tag};
use replication::{
    admission,
    partition::{Error as PartitionError, FetchIsolation, LeaderPurge, Partition, ReadSource},
};
use storage::{
    log::PurgeState,
    producers::{AppendOrigin, ProducerTable},
};
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    Host,
    router::{self, Outbound, Route, only},
};
use crate::request::Error;

/// The time that a follower may take to name its epoch. One that stays silent soon leaves the ISR.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of times that a repair repeats a Fetch that the other broker's replication throttle holds back. Each waits for two seconds.
const THROTTLED_FETCHES_MAX: usize = 30;

/// The replica id of a consumer.
const CONSUMER: i32 = -1;

/// The special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The leader of a partition, as the cluster image had it at one time.
#[derive(Clone)]
pub struct LeaderClient<'a> {
    host: &'a Host,
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub index: i32,
    pub id: i32,
    pub leader_epoch: i32,
}

impl Host {
    /// Returns the partition's leader according to the newest image.
    ///
    /// # Errors
    /// Fails with UNKNOWN_TOPIC_OR_PARTITION or LEADER_NOT_AVAILABLE.
    pub fn leader(&self, topic: &str, index: i32) -> Result<LeaderClient<'_>, ErrorCode> {
        let image = self.image();
        let found = image.topic(topic).zip(image.partition(topic, index));
        let (topic, info) = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if info.leader < 0 {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        Ok(LeaderClient {
            host: self,
            topic: Arc::clone(&topic.name),
            topic_id: topic.id,
            index,
            id: info.leader,
            leader_epoch: info.leader_epoch,
        })
    }
}

impl LeaderClient<'_> {
    pub fn is_local(&self) -> bool {
        self.id == self.host.node_id()
    }

    pub(super) fn leads_in(&self, image: &ClusterImage) -> bool {
        let partition = image.partition(&self.topic, self.index);
        partition.is_some_and(|it| it.leader == self.id)
    }

    /// Sends a request to the leader, which is another broker.
    pub async fn call<R: Outbound>(&self, request: &R) -> Result<R::Response, router::Error> {
        self.host.router().call(Route::Leader(self), request).await
    }

    /// Appends a batch with `acks=all`.
    pub async fn produce(&self, batch: &Batch) -> Result<(), ErrorCode> {
        if let Some(partition) = self.local()? {
            return self.append(&partition, batch).await.map_err(code_of);
        }
        let data = PartitionProduceData::default()
            .with_index(self.index)
            .with_records(Some(batch.bytes().clone()));
        let topic =
            TopicProduceData::default().with_name(self.name()).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(i32::try_from(ProduceRequest::TIMEOUT.as_millis()).unwrap_or(i32::MAX))
            .with_topic_data(vec![topic]);
        let response = self.call(&request).await?;
        let results = response.responses.into_iter().flat_map(|it| it.partition_responses);
        only(results, |it| it.error_code).map(drop)
    }

    /// Reads committed batches, beginning with the one that has `offset`. The first may have more than `max_bytes`. Does not wait for new
    /// ones.
    pub async fn fetch(&self, offset: i64, max_bytes: i32) -> Result<Vec<Batch>, ErrorCode> {
        if let Some(partition) = self.local()? {
            return read(&partition, offset, max_bytes, ReadSource::Leader).await;
        }
        let request =
            FetchRequest::default().with_unknown_tagged_field(tag::EMPTY_BATCHES, Bytes::new());
        let data = self.fetch_at(Route::Leader(self), request, offset, max_bytes);
        batches(data.await?.records)
    }

    /// Works like [`Self::fetch`], but reads from a follower. Fails with REPLICA_NOT_AVAILABLE unless that is in the ISR.
    pub async fn fetch_from(
        &self,
        follower: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Vec<Batch>, ErrorCode> {
        let image = self.host.image();
        let partition = image.partition(&self.topic, self.index);
        if !partition.is_some_and(|it| it.isr.contains(&follower)) {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        let request = repair_request(Bytes::new());
        let data = self.fetch_at(Route::Broker(follower), request, offset, max_bytes);
        batches(data.await?.records)
    }

    /// Works like [`Self::fetch`], from any other replica and within its replication throttle.
    pub async fn fetch_to_repair(
        &self,
        broker: i32,
        offsets: Range<i64>,
        max_bytes: i32,
    ) -> Result<Vec<Batch>, ErrorCode> {
        for _ in 0..THROTTLED_FETCHES_MAX {
            let request = repair_request(offsets.end.to_be_bytes().to_vec().into());
            let data = self.fetch_at(Route::Broker(broker), request, offsets.start, max_bytes);
            let data = data.await?;
            let batches = batches(data.records)?;
            if !batches.is_empty() || data.high_watermark <= offsets.start {
                return Ok(batches);
            }
        }
        Err(ErrorCode::RequestTimedOut)
    }

    async fn fetch_at(
        &self,
        route: Route<'_>,
        request: FetchRequest,
        offset: i64,
        max_bytes: i32,
    ) -> Result<PartitionData, ErrorCode> {
        let partition = FetchPartition::default()
            .with_partition(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default().with_topic(self.name()).with_partitions(vec![partition]);
        let request = request.with_topics(vec![topic]);
        let response = self.host.router().call(route, &request).await?;
        let results = response.responses.into_iter().flat_map(|it| it.partitions);
        only(results, |it| it.error_code)
    }

    /// Returns the leader's log start offset.
    pub async fn start_offset(&self) -> Result<i64, ErrorCode> {
        match self.local()? {
            Some(partition) => Ok(partition.log().start_offset()),
            None => self.list_offset(CONSUMER, EARLIEST).await,
        }
    }

    /// Returns the high watermark. Fails with OFFSET_NOT_AVAILABLE while that of a new leader may be below an earlier one.
    pub async fn end_offset(&self) -> Result<i64, ErrorCode> {
        let Some(partition) = self.local()? else {
            return self.list_offset(CONSUMER, LATEST).await;
        };
        partition.check_epoch(self.leader_epoch).map_err(code_of)?;
        if partition.is_high_watermark_current() {
            Ok(partition.high_watermark())
        } else {
            Err(ErrorCode::OffsetNotAvailable)
        }
    }

    /// Returns the log end offset. The records above the high watermark may be committed at any later time.
    pub async fn log_end_offset(&self) -> Result<i64, ErrorCode> {
        match self.local()? {
            Some(partition) => Ok(partition.log().end_offset()),
            None => self.list_offset(self.host.node_id(), LATEST).await,
        }
    }

    /// Sends ListOffsets to the leader, which is another broker. The offset is -1 if it finds none.
    pub async fn list_offset(&self, replica_id: i32, timestamp: i64) -> Result<i64, ErrorCode> {
        self.list_offset_at(Route::Leader(self), replica_id, timestamp).await
    }

    async fn list_offset_at(
        &self,
        route: Route<'_>,
        replica_id: i32,
        timestamp: i64,
    ) -> Result<i64, ErrorCode> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_timestamp(timestamp);
        let topic =
            ListOffsetsTopic::default().with_name(self.name()).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(replica_id))
            .with_topics(vec![topic]);
        let response = self.host.router().call(route, &request).await?;
        let results = response.topics.into_iter().flat_map(|it| it.partitions);
        Ok(only(results, |it| it.error_code)?.offset)
    }

    /// Sends OffsetForLeaderEpoch to the leader, which is another broker. Returns the epoch's end, if the leader's log has the epoch.
    pub async fn end_of_epoch(&self, epoch: i32) -> Result<Option<i64>, ErrorCode> {
        let response = self.call(&self.epoch_request(epoch)).await?;
        let results = response.topics.into_iter().flat_map(|it| it.partitions);
        let found = only(results, |it| it.error_code)?;
        Ok((found.leader_epoch == epoch).then_some(found.end_offset))
    }

    /// Requests the producer state of the replica on `broker`. Returns `None` if that broker does not send it.
    pub async fn producer_state(&self, broker: i32) -> Result<Option<ProducerTable>, ErrorCode> {
        let snapshot = self.request_field(broker, tag::PRODUCER_STATE).await?;
        Ok(snapshot.and_then(|it| ProducerTable::decode(&it).ok()))
    }

    /// Requests the purges of the replica on `broker`. Returns `None` if that broker does not send them.
    pub async fn purges(&self, broker: i32) -> Result<Option<PurgeState>, ErrorCode> {
        let field = self.request_field(broker, tag::PURGES).await?;
        Ok(field.and_then(|it| Some(LeaderPurge::decode(&it)?.purges)))
    }

    /// Requests a tagged field of OffsetForLeaderEpoch. A follower sends it beside its NOT_LEADER_OR_FOLLOWER.
    async fn request_field(&self, broker: i32, tag: i32) -> Result<Option<Bytes>, ErrorCode> {
        let request =
            self.epoch_request(self.leader_epoch).with_unknown_tagged_field(tag, Bytes::new());
        let call = self.host.router().call(Route::Broker(broker), &request);
        Ok(call.await?.unknown_tagged_fields.remove(&tag))
    }

    fn epoch_request(&self, epoch: i32) -> OffsetForLeaderEpochRequest {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(self.name())
            .with_partitions(vec![partition]);
        OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(self.host.node_id()))
            .with_topics(vec![topic])
    }

    /// Succeeds if no other member of the ISR knows a later leader epoch. The next leader would be one of them, so nothing was committed
    /// under another leader before this call. A leader that was frozen or cut off does not know that by itself.
    pub async fn confirm(&self) -> Result<(), ErrorCode> {
        let image = self.host.image();
        let partition = image.partition(&self.topic, self.index);
        let partition = partition.filter(|it| it.leader_epoch == self.leader_epoch);
        let isr = partition.ok_or(ErrorCode::FencedLeaderEpoch)?.isr.iter();
        for &follower in isr.filter(|id| ![self.id, self.host.node_id()].contains(id)) {
            let listed = self.list_offset_at(Route::Broker(follower), CONSUMER, LATEST);
            match timeout(CONFIRM_TIMEOUT, listed).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
            {
                Ok(_) => return Err(ErrorCode::NotLeaderOrFollower),
                Err(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownLeaderEpoch) => (),
                Err(code) => return Err(code),
            }
        }
        Ok(())
    }

    /// Returns this broker's replica if it is the leader, and `None` otherwise.
    pub fn local(&self) -> Result<Option<Arc<Partition>>, ErrorCode> {
        if !self.is_local() {
            return Ok(None);
        }
        let topic = self.host.partitions().topic_by_id(self.topic_id);
        let partition = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.get(self.index);
        partition.map(Some).map_err(|missing| Error::from(missing).code())
    }

    async fn append(
        &self,
        partition: &Arc<Partition>,
        batch: &Batch,
    ) -> Result<(), PartitionError> {
        let now = clock::now();
        let admitted = admission::admit(batch.bytes().clone(), &partition.rules(), now)?;
        let appended = partition.append(&admitted, AppendOrigin::Client, true, now)?;
        let records = batch.header().record_count;
        let size = batch.bytes().len();
        self.host
            .metrics()
            .count(&self.topic, |counts| counts.appended(u64::from(records.unsigned_abs()), size));
        let deadline = Instant::now() + ProduceRequest::TIMEOUT;
        partition.wait_for_commit(&appended, true, deadline).await
    }

    fn name(&self) -> TopicName {
        TopicName(self.topic.to_string().into())
    }
}

/// Reads committed batches of a local replica, as [`LeaderClient::fetch`] returns them.
pub async fn read(
    partition: &Arc<Partition>,
    offset: i64,
    max_bytes: i32,
    source: ReadSource,
) -> Result<Vec<Batch>, ErrorCode> {
    let partition = Arc::clone(partition);
    let read = task::spawn_blocking(move || {
        let reader = (FetchIsolation::ReadUncommitted, source);
        let read = partition.read(offset, max_bytes as usize, true, reader, clock::now())?;
        Ok(read.slice.map(|slice| slice.read()).transpose()?)
    });
    let records = read.await.unwrap_or(Err(PartitionError::ShuttingDown));
    batches(records.map_err(code_of)?)
}

/// Returns a Fetch for a repair. It waits a moment, because a follower learns the high watermark late.
fn repair_request(field: Bytes) -> FetchRequest {
    FetchRequest::default()
        .with_min_bytes(1)
        .with_max_wait_ms(2000)
        .with_unknown_tagged_field(tag::REPAIR, field)
}

fn batches(records: Option<Bytes>) -> Result<Vec<Batch>, ErrorCode> {
    match records.filter(|records| !records.is_empty()) {
        Some(records) => Batch::whole(records).map_err(|_| ErrorCode::CorruptMessage),
        None => Ok(Vec::new()),
    }
}

pub fn code_of(err: PartitionError) -> ErrorCode {
    Error::Partition(err).code()
}

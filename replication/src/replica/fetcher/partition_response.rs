//! Applies one partition of a Fetch response, including the further requests to the leader and the blocking work that this may need.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        BrokerId, ListOffsetsRequest, OffsetForLeaderEpochRequest, TopicName,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    },
    protocol::StrBytes,
};
use network::{peer, peer::Peer, task};
use protocol::{batch::Batch, error::ErrorCode, extensions::tag};
use storage::{
    error::Error as StorageError,
    log::{Log, first_gap},
    producers::ProducerTable,
};

use super::Fetcher;
use crate::{
    partition::{Error as PartitionError, LeaderPurge, Partition},
    replica::{
        fetchers::FetcherKind,
        follower::{FetchPosition, OutOfRangeAction, PartitionRequest, out_of_range_action},
        response::{FetchError, PartitionResponse},
    },
};

const LIST_OFFSETS_VERSION_MAX: i16 = 10;
const OFFSET_FOR_LEADER_EPOCH_VERSION: i16 = 4;
const LATEST_TIMESTAMP: i64 = -1;
const EARLIEST_TIMESTAMP: i64 = -2;

impl Fetcher {
    /// Whether the replica is outside the ISR and applying this response would need further requests to the leader. The backlog fetcher
    /// then takes the partition over, because the members of the ISR must not wait for such round trips.
    pub(super) fn needs_backlog_fetcher(
        &self,
        partition: &Partition,
        request: PartitionRequest,
        response: &Result<PartitionResponse, FetchError>,
    ) -> bool {
        if self.kind == FetcherKind::Backlog || partition.is_in_isr() {
            return false;
        }
        let Ok(PartitionResponse::Records(batches, leader)) = response else {
            return matches!(response, Err(FetchError::OutOfRange));
        };
        let log = partition.log();
        let now = (self.context.settings.now)();
        (log.settings().compact && first_gap(request.position.offset, batches).is_some())
            || log.needs_backlog(batches, leader.high_watermark, now)
    }

    /// Applies the response for one partition to its log, without a flush. Returns the position for the next fetch.
    pub(super) async fn apply_partition(
        &self,
        peer: &mut Peer,
        partition: &Arc<Partition>,
        request: PartitionRequest,
        response: Result<PartitionResponse, FetchError>,
    ) -> Result<FetchPosition, FetchError> {
        let now = (self.context.settings.now)();
        let response = match response {
            Err(FetchError::OutOfRange) => {
                let start = self.list_offset(peer, partition, request, EARLIEST_TIMESTAMP).await?;
                let end = self.list_offset(peer, partition, request, LATEST_TIMESTAMP).await?;
                if let OutOfRangeAction::StartOver(start) =
                    out_of_range_action(request.position.offset, start..end)
                {
                    let producers = self
                        .request_producer_state(peer, partition, request)
                        .await?
                        .unwrap_or_default();
                    let truncate = move |partition: &Partition| {
                        Ok(partition
                            .truncate_fully_with_producers(&request, start, producers, now)?)
                    };
                    return run_blocking(partition, truncate).await;
                }
                PartitionResponse::Bounds(start..end)
            }
            Err(FetchError::MovedToTier) => {
                // Another task restores the replica, because remote storage may be slow and the other partitions must not wait for it.
                let position = partition.position();
                if position.offset != request.position.offset {
                    return Ok(position);
                }
                self.context.notify_moved_to_tier(partition, request);
                return Err(FetchError::MovedToTier);
            }
            response => response?,
        };
        if let PartitionResponse::Records(batches, leader) = &response
            && !batches.is_empty()
            && partition.log().settings().compact
            && let Some(purge) = self
                .check_for_missed_purge(peer, partition, request, batches, leader.high_watermark)
                .await?
        {
            // The log has missed a purge, and must be copied from the leader again. The batches are dropped, because they may be from
            // before the purge. The leader's log start offset is still applied, since it may leave less to copy.
            let position = partition.append_fetched(&request, &[], *leader, now)?;
            if with_log(partition, move |log| log.mark_complete_copy_if_empty(purge.purges)).await?
            {
                partition.record_copy_after_purge(purge);
            } else {
                partition.request_copy(purge);
            }
            return Ok(position);
        }
        let has_records = response.has_records();
        if has_records && !partition.log().is_producer_state_loaded() {
            // The producer state is loaded on a blocking thread, because that reads the log from its last producer snapshot on.
            with_log(partition, move |log| log.load_producers(now)).await?;
        }
        // Old batches may bring back producer ids that have expired on the leader. The leader's producer state says which are active.
        if let PartitionResponse::Records(batches, leader) = &response
            && partition.location().log.needs_backlog(batches, leader.high_watermark, now)
        {
            let producers = self.request_producer_state(peer, partition, request).await?;
            partition.begin_backlog(&request, producers.as_ref(), leader.high_watermark)?;
        }
        // A backlog is written as fast as the disk takes it, so the kernel throttles these writes and they need a blocking thread.
        let may_block = response.may_block() || (has_records && self.kind == FetcherKind::Backlog);
        if may_block {
            run_blocking(partition, move |partition| response.apply(partition, &request, now)).await
        } else {
            response.apply(partition, &request, now)
        }
    }

    /// Checks whether the follower has missed a purge: the removal of tombstones or transaction markers by the leader's log cleaner.
    ///
    /// Returns the purge if the log must be copied from the leader before it accepts these batches. Otherwise it records the leader's
    /// purges in the log's compaction marks.
    async fn check_for_missed_purge(
        &self,
        peer: &mut Peer,
        partition: &Arc<Partition>,
        request: PartitionRequest,
        batches: &[Batch],
        high_watermark: i64,
    ) -> Result<Option<LeaderPurge>, FetchError> {
        let gap = first_gap(request.position.offset, batches);
        if gap.is_none()
            && (partition.is_in_isr()
                || !with_log(partition, Log::is_below_source_cleaned_end).await?)
        {
            return Ok(None);
        }
        let field = self.request_tagged_field(peer, partition, request, tag::PURGES).await?;
        let purge = field.and_then(|bytes| LeaderPurge::decode(&bytes));
        let purges = purge.map(|purge| purge.purges);
        let batches = batches.to_vec();
        let is_copied = purge.is_some_and(|purge| partition.was_copied_after_purge(purge));
        let check = move |log: &Log| {
            if let Some((purges, gap)) = purges.zip(gap)
                && !is_copied
                && log.would_miss_purge(purges, gap)?
            {
                return Ok(purge);
            }
            log.note_leader_purges(purges, &batches, high_watermark).map(|()| None)
        };
        with_log(partition, check).await
    }

    /// Requests the leader's producer state. Returns `None` if the leader does not send it.
    async fn request_producer_state(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        request: PartitionRequest,
    ) -> Result<Option<ProducerTable>, FetchError> {
        let snapshot =
            self.request_tagged_field(peer, partition, request, tag::PRODUCER_STATE).await?;
        snapshot
            .map(|bytes| ProducerTable::decode(&bytes))
            .transpose()
            .map_err(|why| FetchError::Unusable(why.to_owned()))
    }

    /// Requests one of sordini's own tagged fields of OffsetForLeaderEpoch. Returns `None` if the leader does not send it, which is the
    /// case for Apache Kafka.
    async fn request_tagged_field(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        fetch: PartitionRequest,
        tag: i32,
    ) -> Result<Option<Bytes>, FetchError> {
        // Earlier versions have no tagged fields.
        let version = peer.version::<OffsetForLeaderEpochRequest>(OFFSET_FOR_LEADER_EPOCH_VERSION);
        if version.ok() != Some(OFFSET_FOR_LEADER_EPOCH_VERSION) {
            return Ok(None);
        }
        let name = partition.name();
        let settings = &self.context.settings;
        let partition_request = OffsetForLeaderPartition::default()
            .with_partition(name.index)
            .with_current_leader_epoch(fetch.leader_epoch)
            .with_leader_epoch(fetch.leader_epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(name.topic.to_string().into()))
            .with_partitions(vec![partition_request]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(settings.node_id))
            .with_topics(vec![topic])
            .with_unknown_tagged_field(tag, Bytes::new());
        let response = peer
            .call(OFFSET_FOR_LEADER_EPOCH_VERSION, &request, settings.socket_timeout)
            .await
            .map_err(retry_later)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        if let Some(code) = results.find_map(|result| ErrorCode::try_from_code(result.error_code)) {
            return Err(FetchError::Later(format!("OffsetForLeaderEpoch: {code:?}")));
        }
        Ok(response.unknown_tagged_fields.get(&tag).cloned())
    }

    async fn list_offset(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        fetch: PartitionRequest,
        timestamp: i64,
    ) -> Result<i64, FetchError> {
        let name = partition.name();
        let partition_request = ListOffsetsPartition::default()
            .with_partition_index(name.index)
            .with_current_leader_epoch(fetch.leader_epoch)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.topic.to_string())))
            .with_partitions(vec![partition_request]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(self.context.settings.node_id))
            .with_topics(vec![topic]);
        let version =
            peer.version::<ListOffsetsRequest>(LIST_OFFSETS_VERSION_MAX).map_err(retry_later)?;
        let timeout = self.context.settings.socket_timeout;
        // After a failure the connection is unusable. The next Fetch notices that and reconnects.
        let response = peer.call(version, &request, timeout).await.map_err(retry_later)?;
        match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(result) if result.error_code == 0 && 0 <= result.offset => Ok(result.offset),
            result => {
                let code = result.and_then(|result| ErrorCode::try_from_code(result.error_code));
                Err(FetchError::Later(format!("ListOffsets: {code:?}")))
            }
        }
    }
}

fn retry_later(err: peer::Error) -> FetchError {
    FetchError::Later(err.to_string())
}

/// Runs `work` on a thread that may block on the disk.
async fn run_blocking<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Partition) -> Result<T, FetchError> + Send + 'static,
) -> Result<T, FetchError> {
    let partition = Arc::clone(partition);
    let done = task::spawn_blocking(move || work(&partition)).await;
    // The task fails only when the broker shuts down.
    done.unwrap_or(Err(FetchError::Here(PartitionError::ShuttingDown)))
}

/// Runs `work` with the partition's log, on a thread that may block on the disk.
async fn with_log<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Log) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, FetchError> {
    let work = |partition: &Partition| {
        work(&partition.log()).map_err(|err| PartitionError::from(err).into())
    };
    run_blocking(partition, work).await
}

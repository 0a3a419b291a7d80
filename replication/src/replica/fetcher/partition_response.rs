//! A fetcher's step for one partition of a response, with the calls and the threads that it may need.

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
    producers::Producers,
};

use super::Fetcher;
use crate::{
    partition::{Error as PartitionError, LeaderPurge, Partition},
    replica::{
        answer::{Answer, FetchError},
        fetchers::Lane,
        follower::{Position, Recovery, Wanted, recover},
    },
};

const LIST_OFFSETS: i16 = 10;
const OFFSET_FOR_LEADER_EPOCH: i16 = 4;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Fetcher {
    /// Whether the step for a replica outside of the ISR would call the leader. The replicas in sync must not wait for such round trips.
    pub(super) fn is_for_backlog(
        &self,
        partition: &Partition,
        asked: Wanted,
        answer: &Result<Answer, FetchError>,
    ) -> bool {
        if self.lane == Lane::Backlog || partition.is_in_isr() {
            return false;
        }
        let Ok(Answer::Records(batches, leader)) = answer else {
            return matches!(answer, Err(FetchError::OutOfRange));
        };
        let log = partition.log();
        let now = (self.shared.settings.now)();
        log.config().compact && first_gap(asked.position.offset, batches).is_some()
            || log.is_new_backlog(batches, leader.high_watermark, now)
    }

    /// Applies the response for one partition to its log, without a flush.
    pub(super) async fn step(
        &self,
        peer: &mut Peer,
        partition: &Arc<Partition>,
        asked: Wanted,
        answer: Result<Answer, FetchError>,
    ) -> Result<Position, FetchError> {
        let now = (self.shared.settings.now)();
        let answer = match answer {
            Err(FetchError::OutOfRange) => {
                let start = self.list_offset(peer, partition, asked, EARLIEST).await?;
                let end = self.list_offset(peer, partition, asked, LATEST).await?;
                if let Recovery::StartOver(start) = recover(asked.position.offset, start..end) {
                    let producers = self.producer_state(peer, partition, asked).await?;
                    let producers = producers.unwrap_or_default();
                    let begin = move |it: &Partition| {
                        Ok(it.start_over_with(&asked, start, producers, now)?)
                    };
                    return blocking(partition, begin).await;
                }
                Answer::Bounds(start..end)
            }
            Err(FetchError::MovedToTier) => {
                // Remote storage may be slow, and the other partitions must not wait for it. Another task changes the log.
                let position = partition.position();
                if position.offset != asked.position.offset {
                    return Ok(position);
                }
                self.shared.moved_to_tier(partition, asked);
                return Err(FetchError::MovedToTier);
            }
            answer => answer?,
        };
        if let Answer::Records(batches, leader) = &answer
            && !batches.is_empty()
            && partition.log().config().compact
            && let Some(purge) =
                self.missed_purge(peer, partition, asked, (batches, leader.high_watermark)).await?
        {
            // These batches may be from before the purge. The leader's start offset may make the copy shorter.
            let position = partition.append_fetched(&asked, &[], *leader, now)?;
            if with_log(partition, move |log| log.copy_if_empty(purge.purges)).await? {
                partition.note_copied_after(purge);
            } else {
                partition.request_copy(purge);
            }
            return Ok(position);
        }
        let has_records = answer.has_records();
        if has_records && !partition.log().knows_producers() {
            // This reads the log from its last producer snapshot on.
            with_log(partition, move |log| log.load_producers(now)).await?;
        }
        if let Answer::Records(batches, leader) = &answer
            && partition.home().log.is_new_backlog(batches, leader.high_watermark, now)
        {
            let producers = self.producer_state(peer, partition, asked).await?;
            partition.begin_backlog(&asked, producers.as_ref(), leader.high_watermark)?;
        }
        // A backlog is written as fast as the disk takes it, so the kernel lets these writes wait.
        let is_slow = answer.is_slow() || (has_records && self.lane == Lane::Backlog);
        if is_slow {
            blocking(partition, move |it| answer.apply(it, &asked, now)).await
        } else {
            answer.apply(partition, &asked, now)
        }
    }

    /// The leader's purge, if the log must be copied before it takes these batches. Otherwise the log has noted what they lack.
    async fn missed_purge(
        &self,
        peer: &mut Peer,
        partition: &Arc<Partition>,
        asked: Wanted,
        (batches, high_watermark): (&[Batch], i64),
    ) -> Result<Option<LeaderPurge>, FetchError> {
        let gap = first_gap(asked.position.offset, batches);
        if gap.is_none()
            && (partition.is_in_isr() || !with_log(partition, Log::is_behind_its_source).await?)
        {
            return Ok(None);
        }
        let field = self.request_field(peer, partition, asked, tag::PURGES);
        let purge = field.await?.and_then(|it| LeaderPurge::decode(&it));
        let purges = purge.map(|it| it.purges);
        let batches = batches.to_vec();
        let is_copied = purge.is_some_and(|it| partition.is_copied_after(it));
        let note = move |log: &Log| {
            if let Some((purges, gap)) = purges.zip(gap)
                && !is_copied
                && log.would_miss(purges, gap)?
            {
                return Ok(purge);
            }
            log.note_leader(purges, &batches, high_watermark).map(|()| None)
        };
        with_log(partition, note).await
    }

    async fn producer_state(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        wanted: Wanted,
    ) -> Result<Option<Producers>, FetchError> {
        let snapshot = self.request_field(peer, partition, wanted, tag::PRODUCER_STATE).await?;
        let decoded = snapshot.map(|it| Producers::decode(&it)).transpose();
        decoded.map_err(|why| FetchError::Unusable(why.to_owned()))
    }

    /// A tagged field of OffsetForLeaderEpoch. `None` if the leader does not send it, as Apache Kafka and earlier releases.
    async fn request_field(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        wanted: Wanted,
        tag: i32,
    ) -> Result<Option<Bytes>, FetchError> {
        // Earlier versions have no tagged fields.
        let version = peer.version::<OffsetForLeaderEpochRequest>(OFFSET_FOR_LEADER_EPOCH);
        if version.ok() != Some(OFFSET_FOR_LEADER_EPOCH) {
            return Ok(None);
        }
        let name = partition.name();
        let settings = &self.shared.settings;
        let asked = OffsetForLeaderPartition::default()
            .with_partition(name.index)
            .with_current_leader_epoch(wanted.leader_epoch)
            .with_leader_epoch(wanted.leader_epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(name.topic.to_string().into()))
            .with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(settings.node_id))
            .with_topics(vec![topic])
            .with_unknown_tagged_field(tag, Bytes::new());
        let response = peer.call(OFFSET_FOR_LEADER_EPOCH, &request, settings.patience);
        let response = response.await.map_err(|err| FetchError::Later(err.to_string()))?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        if let Some(code) = results.find_map(|it| ErrorCode::try_from_code(it.error_code)) {
            return Err(FetchError::Later(format!("OffsetForLeaderEpoch: {code:?}")));
        }
        Ok(response.unknown_tagged_fields.get(&tag).cloned())
    }

    async fn list_offset(
        &self,
        peer: &mut Peer,
        partition: &Partition,
        wanted: Wanted,
        time: i64,
    ) -> Result<i64, FetchError> {
        let name = partition.name();
        let asked = ListOffsetsPartition::default()
            .with_partition_index(name.index)
            .with_current_leader_epoch(wanted.leader_epoch)
            .with_timestamp(time);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.topic.to_string())))
            .with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(self.shared.settings.node_id))
            .with_topics(vec![topic]);
        let version = peer.version::<ListOffsetsRequest>(LIST_OFFSETS);
        let later = |err: peer::Error| FetchError::Later(err.to_string());
        let version = version.map_err(later)?;
        // After a failure the connection cannot be used any more. The next Fetch finds that out.
        let answer = peer.call(version, &request, self.shared.settings.patience).await;
        let answer = answer.map_err(later)?;
        let mut answers = answer.topics.iter().flat_map(|topic| &topic.partitions);
        match answers.next() {
            Some(answer) if answer.error_code == 0 && 0 <= answer.offset => Ok(answer.offset),
            answer => {
                let code = answer.and_then(|it| ErrorCode::try_from_code(it.error_code));
                Err(FetchError::Later(format!("ListOffsets: {code:?}")))
            }
        }
    }
}

/// Runs `work` on a thread that may wait for the disk.
async fn blocking<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Partition) -> Result<T, FetchError> + Send + 'static,
) -> Result<T, FetchError> {
    let partition = Arc::clone(partition);
    let done = task::spawn_blocking(move || work(&partition)).await;
    // Joining fails only if the broker stops.
    done.unwrap_or(Err(FetchError::Here(PartitionError::ShuttingDown)))
}

/// As [`blocking`], for work on the partition's log.
async fn with_log<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Log) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, FetchError> {
    let work = |it: &Partition| work(&it.log()).map_err(|err| PartitionError::from(err).into());
    blocking(partition, work).await
}

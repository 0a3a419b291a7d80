//! A fetcher's step for one partition of a response, with the calls and the threads that it may need.

use std::sync::Arc;

use kafka_protocol::{
    messages::{
        BrokerId, ListOffsetsRequest, TopicName,
        fetch_response::PartitionData,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    },
    protocol::StrBytes,
};
use network::{peer, peer::Peer, task};
use protocol::error::ErrorCode;

use super::Fetcher;
use crate::{
    partition::{Error as PartitionError, Partition},
    replica::{
        answer::{Answer, FetchError},
        fetchers::Lane,
        follower::{Position, Wanted},
    },
};

const LIST_OFFSETS: i16 = 10;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Fetcher {
    /// Applies the response for one partition to its log, without a flush.
    pub(super) async fn step(
        &self,
        peer: &mut Peer,
        partition: &Arc<Partition>,
        asked: Wanted,
        data: PartitionData,
    ) -> Result<Position, FetchError> {
        let answer = match Answer::read(data, partition, &asked) {
            Err(FetchError::OutOfRange) => {
                let start = self.list_offset(peer, partition, asked, EARLIEST).await?;
                let end = self.list_offset(peer, partition, asked, LATEST).await?;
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
        let now = (self.shared.settings.now)();
        let has_records = answer.has_records();
        if has_records && !partition.log().knows_producers() {
            // This reads the log from its last producer snapshot on.
            let load = move |it: &Partition| {
                let loaded = it.log().load_producers(now);
                loaded.map_err(|err| PartitionError::from(err).into())
            };
            blocking(partition, load).await?;
        }
        // A backlog is written as fast as the disk takes it, so the kernel lets these writes wait.
        let is_slow = answer.is_slow() || (has_records && self.lane == Lane::Backlog);
        match is_slow {
            true => blocking(partition, move |it| answer.apply(it, &asked, now)).await,
            false => answer.apply(partition, &asked, now),
        }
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
        let answer = peer
            .call(version, &request, self.shared.settings.patience)
            .await;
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

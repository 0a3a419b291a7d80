//! The client of `__remote_log_metadata`: it creates the topic, writes records, and reads them into the index.
//!
//! Nothing follows the topic all the time. A caller that needs the newest state reads one partition to its end, and callers that
//! come meanwhile share the next such read.

use std::{collections::HashMap, sync::Arc, time::Instant};

use bytes::Bytes;
use host::{
    leader::LeaderClient,
    replay::{ReplayReader, ReplayedState},
};
use network::clock;
use parking_lot::Mutex;
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode,
};
use tiered::{
    index::RemoteIndex,
    metadata::{self, TOPIC},
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use tracing::warn;

use super::{Error, Result, Tiering, segment_deletion::BATCH_MAX};

/// The index with the readers that feed it. They are replaced together, so no reader's progress is taken for that of another index.
pub(super) struct ReplayedIndex {
    pub(super) index: Arc<RemoteIndex>,
    /// The reader of each metadata partition.
    readers: Mutex<HashMap<i32, Arc<ReplayReader>>>,
}

impl From<RemoteIndex> for ReplayedIndex {
    fn from(index: RemoteIndex) -> Self {
        Self { index: Arc::new(index), readers: Mutex::default() }
    }
}

/// The index as a replica of the metadata partitions.
struct IndexReplica<'a> {
    tiering: &'a Tiering,
    index: Arc<RemoteIndex>,
}

/// Why one attempt to read or write the metadata topic has failed.
#[derive(derive_more::From)]
enum MetadataFailure {
    #[from]
    Refused(ErrorCode),
    Index(Error),
}

impl Tiering {
    /// Returns the index, with all of the partition's metadata that was committed before the call.
    pub(super) async fn current_index(&self, id: PartitionId) -> Result<Arc<RemoteIndex>> {
        let since = Some(Instant::now());
        self.retry(|| async { self.read_to_end(self.metadata_partition(id)?, since).await }).await
    }

    /// Works like [`Self::current_index`], and waits for the records that were written but not committed before the call.
    pub(super) async fn settled_index(&self, id: PartitionId) -> Result<Arc<RemoteIndex>> {
        self.retry(|| async {
            let leader = self.host.leader(TOPIC, self.metadata_partition(id)?)?;
            if leader.log_end_offset().await? <= leader.end_offset().await? {
                self.read_to_end(leader.index, Some(Instant::now())).await
            } else {
                Err(ErrorCode::OffsetNotAvailable.into())
            }
        })
        .await
    }

    /// Returns the committed state of a segment, or `None` if it is unknown or its deletion has finished.
    pub(super) async fn state_of(&self, segment: &RemoteSegment) -> Result<Option<SegmentState>> {
        let partition = segment.partition;
        let id = segment.id;
        let index = self.current_index(partition).await?;
        self.blocking(move || Ok(index.segment(partition, id)?.map(|it| it.state))).await
    }

    /// Returns the index, after at least one complete read of the partition's metadata. It may be stale.
    pub(super) async fn loaded_index(&self, id: PartitionId) -> Result<Arc<RemoteIndex>> {
        self.retry(|| async { self.read_to_end(self.metadata_partition(id)?, None).await }).await
    }

    /// Reads all metadata partitions that have a leader, and saves the index. Returns it with the partitions that were read to their end.
    pub(super) async fn read_all(&self) -> Result<(Arc<RemoteIndex>, Vec<i32>)> {
        let count = self.retry(|| self.create_topic()).await?;
        self.move_index_to_disk().await;
        let index = self.remote.index();
        let since = Some(Instant::now());
        let mut read = Vec::new();
        for partition in 0..count {
            // The partitions' own tasks report a metadata partition that they need.
            if self.read_to_end(partition, since).await.is_ok() {
                read.push(partition);
            }
        }
        let saved = Arc::clone(&index);
        self.blocking(move || Ok(saved.flush()?)).await?;
        Ok((index, read))
    }

    /// Whether the metadata topic describes any segment. Returns `None` if the readable part describes none, and another part is
    /// unreadable.
    pub async fn has_segments(&self) -> Option<bool> {
        let (index, read) = self.read_all().await.ok()?;
        let summaries = self.blocking(move || Ok(index.summaries()?)).await.ok()?;
        let is_current = |id| self.metadata_partition(id).is_ok_and(|at| read.contains(&at));
        if summaries.iter().any(|it| is_current(it.partition)) {
            return Some(true);
        }
        (read.len() == self.host.image().topic(TOPIC)?.partitions.len()).then_some(false)
    }

    /// Commits a new segment, and reads it back.
    pub(super) async fn record_start(&self, segment: &RemoteSegment) -> Result<()> {
        let values = [metadata::started(segment)];
        self.retry(|| self.write(segment.partition, &values)).await?;
        self.current_index(segment.partition).await.map(drop)
    }

    /// Commits the new state of segments of one partition, and reads it back. The index drops a change that is not allowed.
    pub(super) async fn record(
        &self,
        segments: &[RemoteSegment],
        state: SegmentState,
    ) -> Result<()> {
        let Some(first) = segments.first() else {
            return Ok(());
        };
        let values = self.updates(segments, state);
        self.retry(|| self.write(first.partition, &values)).await?;
        self.current_index(first.partition).await.map(drop)
    }

    /// Commits whole segments of one partition that were found in the bucket, the newest last, and reads them back.
    pub(super) async fn record_found(&self, segments: &[&RemoteSegment]) -> Result<()> {
        for batch in segments.chunks(BATCH_MAX) {
            let values = Vec::from_iter(batch.iter().flat_map(|it| metadata::found(it)));
            self.retry(|| self.write(batch[0].partition, &values)).await?;
            self.current_index(batch[0].partition).await?;
        }
        Ok(())
    }

    /// Works like [`Self::record`], without retries: for a decision that must not take effect much later.
    pub(super) async fn record_at_once(
        &self,
        id: PartitionId,
        segments: &[RemoteSegment],
        state: SegmentState,
    ) -> Result<()> {
        Ok(self.write(id, &self.updates(segments, state)).await?)
    }

    pub(super) fn metadata_partition(&self, id: PartitionId) -> Result<i32, ErrorCode> {
        Ok(metadata::partition_of(id, self.partition_count()?))
    }

    fn partition_count(&self) -> Result<i32, ErrorCode> {
        let count = self.host.image().topic(TOPIC).map(|topic| topic.partitions.len());
        let count = count.and_then(|count| i32::try_from(count).ok());
        count.ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Creates the topic unless it exists. Returns the number of its partitions.
    async fn create_topic(&self) -> Result<i32, MetadataFailure> {
        if let Err(refusal) = self.host.create_internal_topic(TOPIC).await
            && self.remote.log_throttle.should_log(TOPIC)
        {
            warn!(
                "tiered storage waits for {TOPIC}, which cannot be created yet (rlmm.config.remote.log.metadata.topic.*): {refusal}"
            );
        }
        Ok(self.partition_count()?)
    }

    fn updates(&self, segments: &[RemoteSegment], state: SegmentState) -> Vec<Bytes> {
        let updated =
            |segment| metadata::updated(segment, state, self.host.node_id(), clock::now());
        segments.iter().map(updated).collect()
    }

    async fn write(&self, id: PartitionId, values: &[Bytes]) -> Result<(), MetadataFailure> {
        let leader = self.host.leader(TOPIC, self.metadata_partition(id)?)?;
        let mut builder = BatchBuilder::new();
        for value in values {
            builder.push(clock::now(), None, Some(value), &[]);
        }
        match builder.build() {
            Some(batch) => Ok(leader.produce(&batch).await?),
            None => Ok(()),
        }
    }

    /// Returns the index, with all that was committed in a metadata partition before `since`. `None` accepts any complete read.
    async fn read_to_end(
        &self,
        partition: i32,
        since: Option<Instant>,
    ) -> Result<Arc<RemoteIndex>, MetadataFailure> {
        let replayed = self.remote.index.load_full();
        let reader = Arc::clone(replayed.readers.lock().entry(partition).or_default());
        let replica = IndexReplica { tiering: self, index: Arc::clone(&replayed.index) };
        let is_enough = || since.is_none() && reader.is_loaded();
        let mut read = Ok(());
        if !is_enough() {
            let turn = reader.turn().await;
            let leader = self.host.leader(TOPIC, partition)?;
            read = match since {
                Some(since) => turn.catch_up(&leader, &replica, since).await,
                None if is_enough() => Ok(()),
                None => turn.read_to_end(&leader, &replica).await,
            };
        }
        if replica.index.is_damaged() {
            self.rebuild(replica.index).await;
            return read.and(Err(ErrorCode::OffsetNotAvailable.into()));
        }
        read.map(|()| replica.index)
    }

    /// Repeats an attempt until `rlmm.config.remote.log.metadata.consume.wait.ms` has passed.
    async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, MetadataFailure>>,
    {
        let is_retriable = |failure: &MetadataFailure| match failure {
            MetadataFailure::Refused(code) => code.is_retriable(),
            MetadataFailure::Index(_) => true,
        };
        let timeout = self.remote.fixed_config.metadata_timeout;
        Ok(self.host.router().retry(timeout, is_retriable, attempt).await?)
    }
}

impl ReplayedState for IndexReplica<'_> {
    type Error = MetadataFailure;

    const FETCH_MAX_BYTES: i32 = 1 << 20;

    async fn next_offset(&self, leader: &LeaderClient<'_>) -> Result<i64, MetadataFailure> {
        self.apply(leader, Vec::new()).await
    }

    async fn apply(
        &self,
        leader: &LeaderClient<'_>,
        batches: Vec<Batch>,
    ) -> Result<i64, MetadataFailure> {
        let index = Arc::clone(&self.index);
        let topic_id = leader.topic_id;
        let partition = leader.index;
        let applied = self.tiering.blocking(move || {
            if !batches.is_empty() {
                index.apply(topic_id, partition, &batches)?;
            }
            Ok(index.next_offset(topic_id, partition)?)
        });
        applied.await.map_err(MetadataFailure::Index)
    }

    fn skip_to(&self, leader: &LeaderClient<'_>, start: i64) {
        let throttle = &self.tiering.remote.log_throttle;
        if throttle.should_log(&format!("{TOPIC} start")) {
            warn!(
                partition = leader.index,
                start,
                "records of {TOPIC} were deleted: remote segments that only they describe cannot be read"
            );
        }
    }

    async fn reset(&self, leader: &LeaderClient<'_>, read: i64, end: i64) {
        warn!(
            partition = leader.index,
            end,
            read,
            "{TOPIC} has lost records that this broker has read: building the index again"
        );
        self.tiering.rebuild(Arc::clone(&self.index)).await;
    }
}

impl From<MetadataFailure> for Error {
    fn from(failure: MetadataFailure) -> Self {
        match failure {
            MetadataFailure::Refused(code @ ErrorCode::TopicAuthorizationFailed) => {
                Self::Unavailable(format!(
                    "{code:?}: this broker's principal needs READ and WRITE on the topic {TOPIC}"
                ))
            }
            MetadataFailure::Refused(code) => {
                Self::Unavailable(format!("{TOPIC} is not available: {code:?}"))
            }
            MetadataFailure::Index(err) => err,
        }
    }
}

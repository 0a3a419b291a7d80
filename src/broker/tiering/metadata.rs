//! The client of `__remote_log_metadata`: it creates the topic, writes records, and reads them into the index.
//!
//! Nothing follows the topic all the time. A caller that needs the newest state reads one partition to its end, and callers that
//! come meanwhile share the next such read.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use network::clock;
use protocol::{
    batch::{Batch, Builder},
    error::ErrorCode,
};
use replication::error::Reason;
use tiered::{
    index::Index,
    metadata::{self, TOPIC},
    segment::{PartitionId, Segment, State},
};
use tokio::sync::Semaphore;
use tracing::warn;

use super::{Error, INDEX_DIR, Tiering};
use crate::{broker::own_client::Target, controller::internal_topics, process::lock};

/// The first pause between two attempts, and the longest.
const BACKOFF: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

const FETCH_MAX_BYTES: i32 = 1 << 20;

/// The readers of the metadata partitions, by partition.
#[derive(Default)]
pub(super) struct Readers(Mutex<HashMap<i32, Arc<Reader>>>);

struct Reader {
    turn: Semaphore,
    /// When the last complete read began, and the index that has its records.
    completed: Mutex<Option<(Instant, Weak<Index>)>>,
}

impl Readers {
    fn of(&self, partition: i32) -> Arc<Reader> {
        let new = || {
            Arc::new(Reader {
                turn: Semaphore::new(1),
                completed: Mutex::default(),
            })
        };
        Arc::clone(lock(&self.0).entry(partition).or_insert_with(new))
    }
}

impl Reader {
    /// The index, if it has all that was committed before `since`. `None` for `since` accepts any complete read.
    fn index(&self, since: Option<Instant>) -> Option<Arc<Index>> {
        let (began, index) = lock(&self.completed).clone()?;
        let index = index.upgrade().filter(|index| !index.is_damaged())?;
        (since < Some(began)).then_some(index)
    }
}

/// Why one attempt failed.
enum Failure {
    Refused(ErrorCode),
    Index(Error),
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

impl Tiering {
    /// The index, with all that is committed about the partition by now.
    pub(super) async fn current_index(&self, id: PartitionId) -> Result<Arc<Index>, Error> {
        let since = Some(Instant::now());
        self.retry(|| async { self.read_to_end(self.metadata_partition(id)?, since).await })
            .await
    }

    /// The index, with all that was committed about the partition at some time since this broker's start.
    pub(super) async fn loaded_index(&self, id: PartitionId) -> Result<Arc<Index>, Error> {
        self.retry(|| async { self.read_to_end(self.metadata_partition(id)?, None).await })
            .await
    }

    /// Reads all metadata partitions that have a leader, and saves the index. Returns it with the partitions that it has whole.
    pub(super) async fn read_all(&self) -> Result<(Arc<Index>, Vec<i32>), Error> {
        let count = self.retry(|| self.create_topic()).await?;
        let (index, since) = (self.remote.index.load_full(), Some(Instant::now()));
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

    /// Commits a new segment, and reads it back.
    pub(super) async fn record_start(&self, segment: &Segment) -> Result<(), Error> {
        let values = [metadata::started(segment)];
        self.retry(|| self.write(segment.partition, &values))
            .await?;
        self.current_index(segment.partition).await.map(drop)
    }

    /// Commits the new state of segments of one partition, and reads it back. The index drops a change that is not allowed.
    pub(super) async fn record(
        &self,
        segments: &[Segment],
        state: State,
    ) -> Result<Arc<Index>, Error> {
        let Some(first) = segments.first() else {
            return Ok(self.remote.index.load_full());
        };
        let values = self.updates(segments, state);
        self.retry(|| self.write(first.partition, &values)).await?;
        self.current_index(first.partition).await
    }

    /// As [`Self::record`], without retries: for a decision that must not take effect much later.
    pub(super) async fn record_at_once(
        &self,
        id: PartitionId,
        segments: &[Segment],
        state: State,
    ) -> Result<(), Error> {
        Ok(self.write(id, &self.updates(segments, state)).await?)
    }

    pub(super) fn metadata_partition(&self, id: PartitionId) -> Result<i32, ErrorCode> {
        Ok(metadata::partition_of(id, self.partition_count()?))
    }

    fn partition_count(&self) -> Result<i32, ErrorCode> {
        let count = self
            .broker
            .image()
            .topic(TOPIC)
            .map(|topic| topic.partitions.len());
        let count = count.and_then(|count| i32::try_from(count).ok());
        count.ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Creates the topic unless it exists. Returns the number of its partitions.
    async fn create_topic(&self) -> Result<i32, Failure> {
        if self.partition_count().is_err() {
            let (config, image) = (self.broker.config(), self.broker.image());
            let topic = internal_topics::new_topic(&config, &image, TOPIC);
            drop(config);
            if let Some(topic) = topic
                && let Ok(outcomes) = self.broker.link().create_topics(vec![topic]).await
                && let Some(Err(refusal)) = outcomes.first()
                && refusal.reason != Reason::TopicAlreadyExists
                && self.remote.log_throttle.should_log(TOPIC)
            {
                warn!(
                    "tiered storage waits for {TOPIC}, which cannot be created yet (rlmm.config.remote.log.metadata.topic.*): {refusal}"
                );
            }
        }
        Ok(self.partition_count()?)
    }

    fn updates(&self, segments: &[Segment], state: State) -> Vec<Bytes> {
        let updated =
            |segment| metadata::updated(segment, state, self.broker.node_id(), clock::now());
        segments.iter().map(updated).collect()
    }

    async fn write(&self, id: PartitionId, values: &[Bytes]) -> Result<(), Failure> {
        let target = Target::find(&self.broker, TOPIC, self.metadata_partition(id)?)?;
        let mut builder = Builder::new();
        for value in values {
            builder.push(clock::now(), None, Some(value), &[]);
        }
        match builder.build() {
            Some(batch) => Ok(target.produce(&self.broker, &batch).await?),
            None => Ok(()),
        }
    }

    async fn read_to_end(
        &self,
        partition: i32,
        since: Option<Instant>,
    ) -> Result<Arc<Index>, Failure> {
        let reader = self.remote.readers.of(partition);
        if let Some(index) = reader.index(since) {
            return Ok(index);
        }
        let _turn = reader.turn.acquire().await;
        if let Some(index) = reader.index(since) {
            return Ok(index);
        }
        let began = Instant::now();
        let target = Target::find(&self.broker, TOPIC, partition)?;
        let index = self.remote.index.load_full();
        let mut next = self.apply(&index, &target, Vec::new()).await?;
        let end = target.end_offset(&self.broker).await?;
        if end < next {
            warn!(
                partition,
                end,
                read = next,
                "{TOPIC} has lost records that this broker has read: building the index again"
            );
            self.rebuild(index).await;
            return Err(ErrorCode::OffsetNotAvailable.into());
        }
        while next < end {
            next = match target.fetch(&self.broker, next, FETCH_MAX_BYTES).await {
                Ok(batches) if batches.is_empty() => {
                    return Err(ErrorCode::OffsetNotAvailable.into());
                }
                Ok(batches) => self.apply(&index, &target, batches).await?,
                Err(ErrorCode::OffsetOutOfRange) => self.skip_deleted(&target, next).await?,
                Err(code) => return Err(code.into()),
            };
        }
        *lock(&reader.completed) = Some((began, Arc::downgrade(&index)));
        Ok(index)
    }

    /// Returns the next offset to read.
    async fn apply(
        &self,
        index: &Arc<Index>,
        target: &Target,
        batches: Vec<Batch>,
    ) -> Result<i64, Failure> {
        let (applying, topic_id, partition) = (Arc::clone(index), target.topic_id, target.index);
        let applied = self.blocking(move || {
            if !batches.is_empty() {
                applying.apply(topic_id, partition, &batches)?;
            }
            Ok(applying.next_offset(topic_id, partition)?)
        });
        let applied = applied.await;
        if index.is_damaged() {
            self.rebuild(Arc::clone(index)).await;
        }
        applied.map_err(Failure::Index)
    }

    /// Returns the start offset of a metadata partition whose oldest records were deleted.
    async fn skip_deleted(&self, target: &Target, next: i64) -> Result<i64, ErrorCode> {
        let start = target.start_offset(&self.broker).await?;
        if start <= next {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if self
            .remote
            .log_throttle
            .should_log(&format!("{TOPIC} start"))
        {
            let partition = target.index;
            warn!(
                partition,
                start,
                "records of {TOPIC} were deleted: remote segments that only they describe cannot be read"
            );
        }
        Ok(start)
    }

    /// Puts an empty index in the place of this one, unless another task has done so.
    async fn rebuild(&self, old: Arc<Index>) {
        let remote = Arc::clone(&self.remote);
        let directories = self.broker.partitions().directories().to_vec();
        let rebuilt = self.blocking(move || {
            let mut home = lock(&remote.index_home);
            if !Arc::ptr_eq(&remote.index.load(), &old) {
                return Ok(());
            }
            let mut new = old.rebuild();
            // Its disk may have failed, and the partitions on the others need an index.
            for other in directories.iter().filter(|it| !it.is_offline()) {
                if new.is_err() && other.path() != *home {
                    new = Index::open(&other.path().join(INDEX_DIR));
                    if new.is_ok() {
                        other.path().clone_into(&mut home);
                    }
                }
            }
            remote.index.store(Arc::new(new?));
            lock(&remote.readers.0).clear();
            Ok(())
        });
        if let Err(err) = rebuilt.await {
            self.report("replace the index of remote segments", TOPIC, 0, &err);
        }
    }

    /// Repeats an attempt until `rlmm.config.remote.log.metadata.consume.wait.ms` has passed.
    async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let (began, mut backoff) = (Instant::now(), BACKOFF);
        loop {
            let is_late = || self.remote.fixed_config.metadata_timeout <= began.elapsed();
            match attempt().await {
                Ok(done) => return Ok(done),
                Err(Failure::Refused(code)) if !code.is_retriable() => {
                    return Err(Failure::Refused(code).into());
                }
                Err(failure) if is_late() => return Err(failure.into()),
                Err(_) => tokio::time::sleep(backoff).await,
            }
            backoff = (2 * backoff).min(BACKOFF_MAX);
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(code @ ErrorCode::TopicAuthorizationFailed) => {
                Self::Unavailable(format!(
                    "{code:?}: this broker's principal needs READ and WRITE on the topic {TOPIC}"
                ))
            }
            Failure::Refused(code) => {
                Self::Unavailable(format!("{TOPIC} is not available: {code:?}"))
            }
            Failure::Index(err) => err,
        }
    }
}

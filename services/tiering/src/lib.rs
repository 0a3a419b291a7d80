//! Tiered storage (KIP-405): the IO around the rules of the crate `tiered`.
//!
//! ```text
//! decide -> record in __remote_log_metadata -> read it back into the index -> upload or delete -> record
//! ```
//!
//! - Only the index says what is in remote storage. It is read to the end of its topic before anything is deleted or called missing.
//! - No produce, fetch, fetcher or timer of local partitions waits for the bucket. Only a look-up by time awaits it in its request.
//! - Every step may be repeated, so the next round or the next leader completes what a crash has left.
//! - A record is committed before the step that it announces.
//! - A log is copied as far as an unbroken chain of its own remote segments reaches from the local start offset. That offset is
//!   computed from the index each time, and is not stored. Local retention deletes nothing above it, and only segments that have the same
//!   batches as their copies.
//! - A log that may have lost records is compared with the bucket before it takes a write (`resumption`).
//! - An object is deleted only for a recorded reason: its topic was deleted or its tiering turned off (`sweep`), retention or
//!   DeleteRecords has passed it (`tiered::retention`), or its copy has failed (`tiered::deletion`). An object that is merely unknown
//!   stays, because the metadata may be an old copy.
//! - The log start offset is on disk before a remote segment is deleted. Otherwise a leader raises it only on evidence: the record of a
//!   deletion, or leader epochs that begin later together with a bucket without earlier objects.
//! - A fetcher passes OFFSET_MOVED_TO_TIERED_STORAGE to another task. A ListOffsets by time delays the later requests of its
//!   connection.

mod follower;
mod index_home;
mod leader;
mod limits;
mod local_retention;
mod metadata;
mod offsets;
mod pending_reads;
mod remote_records;
mod repair;
mod replicas;
mod resumption;
mod segment_copy;
mod segment_deletion;
pub mod stats;
mod sweep;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::ControlFlow,
    path::Path,
    sync::{Arc, atomic::AtomicU64},
};

use arc_swap::ArcSwap;
use cluster::ClusterImage;
use config::TieringConfig;
use futures_util::future::BoxFuture;
use host::{Host, process::log_throttle::LogThrottle, request::Error as RequestError};
use network::{clock, task};
use parking_lot::Mutex;
use protocol::batch::BatchHeader;
use replication::partition::{self, Partition};
use storage::log::Log;
use tiered::{
    bucket::{self, Bucket},
    index::{self, RemoteIndex},
    lineage::Lineage,
    segment::{PartitionId, RemoteSegment},
};
use tokio::sync::Semaphore;
use tracing::{error, warn};
use uuid::Uuid;

use self::{
    limits::TieringLimits, metadata::ReplayedIndex, pending_reads::PendingReads,
    stats::TieringStats,
};
pub use self::{
    offsets::offset_for_timestamp, pending_reads::RemoteRead, remote_records::RemoteRecords,
};

/// The index's path below a log directory. Apache Kafka does not start if it finds an unknown directory there. It skips its own cache
/// directory, and within that a name that begins with an offset and a segment id.
const INDEX_DIR: &str = "remote-log-index-cache/0_AAAAAAAAAAAAAAAAAAAAAA.sordini";

/// The most threads that read the index at a time. Without a limit, each round would start one for each partition.
const INDEX_THREADS: usize = 8;

/// The bucket is searched for objects without metadata in one of this many rounds, because that lists all objects of a partition.
const ROUNDS_BETWEEN_LISTINGS: u64 = 1000;

type Result<T, E = Error> = std::result::Result<T, E>;

/// The part of a broker's state that belongs to tiered storage.
pub struct RemoteStorage {
    /// The configuration at startup, without dynamic changes.
    fixed_config: TieringConfig,
    bucket: Bucket,
    /// The index, which is replaced when it is damaged.
    index: ArcSwap<ReplayedIndex>,
    index_threads: Semaphore,
    /// The lock keeps a second task from destroying an index that was just rebuilt.
    index_home: Mutex<index_home::IndexHome>,
    pending: PendingReads,
    limits: TieringLimits,
    running: Mutex<HashSet<TieringTask>>,
    /// The offset of each replica below which this broker has found the copies of its local segments in the bucket.
    found_ends: Mutex<HashMap<PartitionId, i64>>,
    /// When this process has opened remote storage, in ms since the epoch.
    opened_at: i64,
    /// How many logs have been compared with the bucket.
    comparison_count: AtomicU64,
    /// The partitions of abandoned restores whose objects have been deleted.
    swept_restores: Mutex<HashSet<PartitionId>>,
    /// The size, by topic id, of the segments that are kept although their topic is unknown or not tiered.
    unowned_bytes: Mutex<BTreeMap<Uuid, u64>>,
    stats: TieringStats,
    /// This is separate from the host's throttle, which an unreachable bucket would fill.
    log_throttle: LogThrottle,
}

/// The service of tiered storage. A broker has it if `remote.log.storage.system.enable` is set.
#[derive(Clone)]
pub struct Tiering {
    host: Arc<Host>,
    remote: Arc<RemoteStorage>,
}

/// A background task, of which only one instance runs at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum TieringTask {
    Resume(PartitionId),
    Lead(PartitionId),
    Follow(PartitionId),
    Retain(PartitionId),
    FindUnknownObjects(PartitionId),
    ReadMetadata,
    DeleteUntiered,
}

/// Why a step failed. It is tried again in the next round, or with the client's next request.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The bucket, the metadata topic, the index or the disk cannot be used now.
    #[error("{0}")]
    Unavailable(String),
    /// An object is missing, short or altered.
    #[error("{0}")]
    Damaged(String),
    /// No remote segment has this offset.
    #[error("{topic} names no remote segment with offset {0}", topic = tiered::metadata::TOPIC)]
    NoSegment(i64),
    /// The partition has another leader, or the broker stops.
    #[error("the partition has another leader")]
    Superseded,
}

impl RemoteStorage {
    /// Opens the index in `log_dir`, or else in memory. Makes no request to the bucket. Blocks.
    pub fn open(config: &TieringConfig, log_dir: &Path) -> Result<Self> {
        Ok(Self {
            bucket: Bucket::open(&config.bucket)?,
            index: ArcSwap::from_pointee(index_home::open(log_dir)?.into()),
            index_threads: Semaphore::new(INDEX_THREADS),
            index_home: Mutex::new(index_home::IndexHome::new(log_dir)),
            pending: PendingReads::default(),
            limits: TieringLimits::new(config),
            running: Mutex::default(),
            found_ends: Mutex::default(),
            opened_at: clock::now(),
            comparison_count: AtomicU64::new(0),
            swept_restores: Mutex::default(),
            unowned_bytes: Mutex::default(),
            stats: TieringStats::default(),
            log_throttle: LogThrottle::default(),
            fixed_config: config.clone(),
        })
    }

    fn index(&self) -> Arc<RemoteIndex> {
        Arc::clone(&self.index.load().index)
    }

    pub fn stats(&self) -> &TieringStats {
        &self.stats
    }

    /// Returns the size of the segments of unknown or untiered topics, in the metadata partitions that this broker leads.
    pub fn unowned_bytes(&self) -> u64 {
        self.unowned_bytes.lock().values().sum()
    }

    pub fn cached_bytes(&self) -> u64 {
        self.bucket.cached_bytes()
    }

    /// Saves the index, so that the next start need not read its newest part again. Blocks.
    pub fn close(&self) {
        if let Err(err) = self.index().close() {
            warn!(%err, "cannot save the index of remote segments; the next start reads the metadata topic again");
        }
    }
}

impl Tiering {
    pub fn new(host: &Arc<Host>, remote: RemoteStorage) -> Self {
        Self { host: Arc::clone(host), remote: Arc::new(remote) }
    }

    pub fn remote_storage(&self) -> &RemoteStorage {
        &self.remote
    }

    /// Starts a round of each tiered partition that this broker leads, every `remote.log.manager.task.interval.ms`. Never returns.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.serve_followers();
            let tiering = self.clone();
            self.host.spawn(async move {
            if let Err(err) = tiering.remote.bucket.check().await {
                error!("tiered storage cannot be used yet, and no local segment is deleted until it can: {err}");
            }
        });
            self.host.spawn(self.clone().retain_locally());
            self.host.spawn(self.clone().follow_images());
            for round in 1..u64::MAX {
                self.remote.pending.forget_unclaimed();
                self.forget_stats();
                self.spawn(TieringTask::ReadMetadata, Self::sweep);
                for partition in self.host.partitions().all() {
                    self.resume_if_due(&partition);
                    if self.leads_tiered(&partition) {
                        let id = id_of(&partition);
                        if round % ROUNDS_BETWEEN_LISTINGS == 0 {
                            let partition = Arc::clone(&partition);
                            self.spawn(TieringTask::FindUnknownObjects(id), |it| {
                                it.find_unknown_objects(partition)
                            });
                        }
                        self.spawn(TieringTask::Lead(id), |tiering| tiering.lead(partition));
                    }
                }
                tokio::time::sleep(self.remote.fixed_config.task_interval).await;
            }
        })
    }

    /// Starts the work that must not wait for the next round. Never returns.
    async fn follow_images(self) {
        let partitions = self.host.partitions();
        let mut before = Arc::new(ClusterImage::empty(""));
        loop {
            partitions.wait_for_metadata_offset(before.offset + 1).await;
            let Some(image) = partitions.applied_image() else {
                return;
            };
            if image.has_tiering_ended_since(&before) {
                self.spawn(TieringTask::ReadMetadata, Self::sweep);
            }
            let changed = image.topics_changed_since(&before);
            for topic in changed.iter().filter_map(|it| partitions.topic_by_id(it.id)) {
                for partition in topic.iter().filter(|it| it.is_held_for_remote_check()) {
                    self.resume_if_due(partition);
                }
            }
            before = image;
        }
    }

    fn resume_if_due(&self, partition: &Arc<Partition>) {
        if resumption::is_due(partition) {
            self.spawn(TieringTask::Resume(id_of(partition)), |tiering| {
                tiering.resume(Arc::clone(partition))
            });
        }
    }

    pub fn leads_tiered(&self, partition: &Partition) -> bool {
        partition.check_epoch(-1).is_ok() && partition.log().settings().tiering.is_some()
    }

    /// Returns at most `max` remote segments that end at or after `offset`. The index may be behind its topic, so they must decide nothing.
    pub async fn known_segments(
        &self,
        partition: PartitionId,
        offset: i64,
        max: usize,
    ) -> Result<Vec<RemoteSegment>> {
        let index = self.remote.index();
        self.blocking(move || Ok(index.segments(partition, offset, max, |_| true)?)).await
    }

    /// Returns the current value of a setting, with dynamic changes.
    pub fn setting<T>(&self, read: impl FnOnce(&TieringConfig) -> T) -> T {
        let config = self.host.config();
        read(config.tiering.as_ref().unwrap_or(&self.remote.fixed_config))
    }

    fn forget_stats(&self) {
        let partitions = self.host.partitions();
        let is_led = |id: &PartitionId| {
            let partition =
                partitions.topic_by_id(id.topic_id).and_then(|topic| topic.get(id.index).ok());
            partition.is_some_and(|it| self.leads_tiered(&it))
        };
        self.remote.stats.retain(|topic| partitions.topic(topic).is_some(), is_led);
    }

    /// Starts the task, unless it still runs.
    fn spawn<F>(&self, task: TieringTask, work: impl FnOnce(Self) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        struct Running(Arc<RemoteStorage>, TieringTask);

        impl Drop for Running {
            fn drop(&mut self) {
                self.0.running.lock().remove(&self.1);
            }
        }

        if self.remote.running.lock().insert(task) {
            let running = Running(Arc::clone(&self.remote), task);
            let work = work(self.clone());
            self.host.spawn(async move {
                let _running = running;
                work.await;
            });
        }
    }

    /// Runs `work` where it may wait for the index or for a log's files.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let _thread = self.remote.index_threads.acquire().await;
        let done = task::spawn_blocking(work).await;
        done.unwrap_or(Err(Error::Superseded))
    }

    /// Logs a failure, once in a while for each action and topic.
    fn report(&self, action: &str, topic: &str, index: i32, err: &Error) {
        let subject = match err {
            Error::Superseded => return,
            // These are throttled by topic, because their text differs with each attempt.
            Error::Unavailable(_) | Error::NoSegment(_) => topic,
            Error::Damaged(object) => object,
        };
        if self.remote.log_throttle.should_log(&format!("{action} {subject}")) {
            error!(partition = %format_args!("{topic}-{index}"), "cannot {action}: {err}");
        }
    }
}

pub fn id_of(partition: &Partition) -> PartitionId {
    let partition::PartitionName { topic_id, index, .. } = *partition.name();
    PartitionId { topic_id, index }
}

/// Returns the header of the local batch that holds `offset` or follows it, or `None` if it cannot be read. Blocks.
fn batch_at(log: &Log, offset: i64) -> Option<BatchHeader> {
    let bytes = log.read(offset, 1, true, log.end_offset()).and_then(|it| it.read());
    BatchHeader::parse(&bytes.ok()?).ok()
}

fn lineage_of(log: &Log) -> Lineage {
    // Read the end first, so that no offset of a new epoch is attributed to the previous one.
    let end_offset = log.end_offset();
    Lineage { end_offset, epochs: log.epochs() }
}

/// Returns the end of the unbroken chain of copies that begins at `offset`. Blocks.
fn copied_end(index: &RemoteIndex, id: PartitionId, lineage: &Lineage, offset: i64) -> Result<i64> {
    let mut end = offset;
    index.scan(id, offset, |segment| {
        end = lineage.extend(end, &segment);
        ControlFlow::Continue(())
    })?;
    Ok(end)
}

/// Returns the result of a visitor that ends a scan of the index if `is_done`.
fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

impl From<bucket::Error> for Error {
    fn from(err: bucket::Error) -> Self {
        match err {
            bucket::Error::Unavailable(why) => Self::Unavailable(why),
            bucket::Error::Damaged(why) => Self::Damaged(why),
        }
    }
}

impl From<index::Error> for Error {
    fn from(err: index::Error) -> Self {
        Self::Unavailable(err.to_string())
    }
}

impl From<storage::error::Error> for Error {
    fn from(err: storage::error::Error) -> Self {
        match err {
            storage::error::Error::Gone { .. } => Self::Superseded,
            err => Self::Unavailable(err.to_string()),
        }
    }
}

impl From<partition::Error> for Error {
    fn from(err: partition::Error) -> Self {
        match err {
            partition::Error::Storage(err) => err.into(),
            partition::Error::Mirrored => Self::Unavailable(err.to_string()),
            _ => Self::Superseded,
        }
    }
}

impl From<Error> for RequestError {
    fn from(err: Error) -> Self {
        match err {
            Error::Unavailable(_) | Error::Superseded => Self::RemoteUnavailable,
            Error::Damaged(_) => Self::RemoteDamaged,
            Error::NoSegment(_) => Self::NoRemoteSegment,
        }
    }
}

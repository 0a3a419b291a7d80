//! Fetch (key 1), v4-v18: read record batches from partitions this broker leads.
//!
//! [`start`] reads each partition once, and responds at once if it can. Otherwise a [`DelayedFetch`] waits for more records or for the
//! disk, and reads again. The request bypasses the dispatch table, and allocates no future unless it has to wait.
//!
//! # Records
//!
//! - The [session](crate::broker::fetch_sessions) decides which partitions an incremental fetch reads. If a request names a partition
//!   twice, the partition is read once, at the last position given.
//! - The first batch of the first partition with data is returned whole, whatever the limits are, so that a consumer can get past an
//!   oversized batch. The last batch may be cut off anywhere, which consumers expect.
//! - The records end before a corrupt batch. A fetch that begins at that batch gets KAFKA_STORAGE_ERROR while a repair is expected, which
//!   clients retry silently. Otherwise it gets CORRUPT_MESSAGE, which they report.
//! - A consumer gets none of the batches that compaction has emptied, unless nothing else follows them.
//! - A request with a last fetched epoch gets the diverging epoch if the logs have diverged (KIP-595), or OFFSET_OUT_OF_RANGE if they have
//!   no epoch in common.
//!
//! # Waiting
//!
//! - With less than `min_bytes`, the response waits up to `max_wait_ms` for more. An error does not wait. Neither does a response that
//!   cannot grow, because it has reached `max_bytes`, a partition's limit or the end of a segment.
//! - A large request that is charged to the [memory budget](crate::broker::budget) stops waiting when other requests need that memory.
//! - Other tasks read records in [`remote`] storage. A fetch waits for them only while it has nothing else to return, and then for at
//!   least `remote.fetch.max.wait.ms`. Followers get OFFSET_MOVED_TO_TIERED_STORAGE.
//!
//! # Followers
//!
//! - A request with a replica id is a follower's. It reads up to the log end offset, and its fetch offset is the follower's own log end
//!   offset. An append wakes a waiting follower at once. A new high watermark does so only in a session and with `replica.selector.class`,
//!   because these wake-ups double the follower's fetches (KAFKA-9731).
//! - A consumer may also read from a follower, up to the high watermark that the follower knows, and waits there for more. The leader
//!   redirects consumers to a replica in their own rack if `replica.selector.class` says so (KIP-392).
//!
//! # From the file to the socket
//!
//! - A read yields a range of a segment file. A large range is sent with `sendfile`, and a small one is copied into the response.
//!   `sordini.fetch.sendfile.min.bytes` says which ranges are large. The response is encoded into one small buffer with holes for them.
//! - A blocking thread first reads and checks a range that comes from the disk, so that no connection waits for the disk reads of another
//!   (Apache Kafka stalls here, KAFKA-7504).
//! - Small batches that were just written come from `storage`'s tail cache, without a system call.
//!
//! Versions: v4 isolation level, v5 log start offset, v7 sessions, v9 leader epochs, v11 racks, v12 flexible, v13 topic ids (KIP-516), v15
//! replica state, v16 current leader (KIP-951).

pub(crate) mod metadata_log;
mod params;
mod partition_read;
mod read_replica;
mod remote;
mod replication_throttle;
mod response;
mod session_plan;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use host::request::{
    Context, Error,
    quotas::{QuotaUsage, Throttling},
};
use kafka_protocol::messages::FetchRequest;
use protocol::fetch::FetchResponse;
use replication::{
    partition::{Partition, readers::ChangedPartitions},
    partitions::TopicPartitions,
    watermark::Waiter,
};
use storage::log::LogSlice;

use self::{
    params::{FetchParams, ReadableTopics},
    partition_read::PartitionRead,
};
use super::common::producer_state;
use crate::broker::{
    Broker,
    budget::{HeldMemory, TICK},
    fetch_sessions::{FetchClient, FetchPlan, SessionEntry, TopicIdPartition},
};

/// The first version that names topics by id.
const TOPIC_IDS_VERSION: i16 = 13;
/// The first version with the replica's id and epoch in `ReplicaState`.
const REPLICA_STATE_VERSION: i16 = 15;

/// The stage that a Fetch has reached when [`start`] returns.
pub(crate) enum FetchStage {
    Ready(FetchOutcome),
    /// The fetch waits for more records, or for the disk.
    Waiting(DelayedFetch),
}

/// A response with the file ranges that hold its records.
pub(crate) struct FetchOutcome {
    pub(crate) response: FetchResponse,
    pub(crate) slices: Vec<LogSlice>,
    /// The quota usage and the throttle time of this response.
    pub(crate) throttling: Option<Throttling>,
}

/// A Fetch between its first read and its response. It outlives [`start`] only if it has to wait.
pub(crate) struct DelayedFetch {
    broker: Arc<Broker>,
    plan: FetchPlan,
    /// The partitions to read, sorted by [`SessionEntry::order`].
    reads: Vec<PartitionRead>,
    progress: ReadProgress,
    params: FetchParams,
    deadline: Instant,
    /// The request's charges to the [memory budget](crate::broker::budget).
    held_memory: HeldMemory,
    version: i16,
    listener: Arc<str>,
    /// The client's quota usage. A follower with a node's principal has none.
    usage: Option<Arc<QuotaUsage>>,
}

/// The result of the first read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadProgress {
    /// Producer state has to be loaded first.
    NotRead,
    /// The fetch must wait for more records.
    BelowMinBytes,
    /// The fetch needs no more records. Its response is sent as soon as those that it has are in memory.
    Satisfied,
}

/// Reads the partitions once. The response is ready if it has enough bytes, and they are in memory.
pub(crate) fn start(broker: &Arc<Broker>, ctx: &Context, req: FetchRequest) -> FetchStage {
    let mut max_wait = Duration::from_millis(u64::try_from(req.max_wait_ms).unwrap_or(0));
    let params = FetchParams::new(broker, ctx, &req);
    let client = FetchClient { isolation: params.isolation, follower: params.follower };
    let mut plan = match session_plan::plan(broker, ctx, req, client) {
        Ok(plan) => plan,
        Err(refusal) => return FetchStage::Ready(FetchOutcome::session_error(refusal)),
    };
    let entries = std::mem::take(&mut plan.entries);
    let mut fetch = DelayedFetch {
        broker: Arc::clone(broker),
        plan,
        reads: Vec::new(),
        progress: ReadProgress::NotRead,
        params,
        deadline: ctx.received_at + max_wait,
        held_memory: HeldMemory::default(),
        version: ctx.version,
        listener: Arc::clone(&ctx.listener),
        usage: ctx.usage.clone(),
    };
    fetch.add_partitions(entries);

    if fetch.has_producer_state() {
        let is_satisfied = fetch.read();
        if let Some(remote_wait) = fetch.reads.iter().find_map(PartitionRead::remote_wait) {
            max_wait = max_wait.max(remote_wait);
            fetch.deadline = ctx.received_at + max_wait;
        }
        fetch.progress = if is_satisfied || max_wait.is_zero() {
            ReadProgress::Satisfied
        } else {
            ReadProgress::BelowMinBytes
        };
    }
    if fetch.progress == ReadProgress::Satisfied && fetch.try_load_from_memory() {
        FetchStage::Ready(fetch.respond())
    } else {
        FetchStage::Waiting(fetch)
    }
}

impl DelayedFetch {
    /// Waits for enough bytes or for the deadline, and then until the records are in memory.
    pub(crate) async fn wait(mut self, held_memory: HeldMemory) -> FetchOutcome {
        self.held_memory = held_memory;
        if self.progress != ReadProgress::Satisfied {
            match self.plan.changes.clone() {
                Some(changes) => self.wait_in_session(&changes).await,
                None => self.wait_without_session().await,
            }
        }
        if !self.try_load_from_memory() {
            self.load_slices_from_disk().await;
        }
        self.respond()
    }

    /// Waits until the fetch is satisfied. After each wake-up, it reads only the partitions that have changed.
    async fn wait_in_session(&mut self, changes: &Arc<ChangedPartitions>) {
        let mut is_satisfied = self.progress == ReadProgress::NotRead && self.load_and_read().await;
        while !is_satisfied {
            let was_woken = self.wait_for_wakeup(changes.wait_for_wake_up()).await;
            self.add_changed(changes);
            is_satisfied = self.load_and_read().await || !was_woken;
        }
    }

    /// Waits until the fetch is satisfied. After each wake-up, it reads all partitions again.
    async fn wait_without_session(&mut self) {
        producer_state::load(
            &self.broker,
            self.params.is_node,
            self.partitions(),
            self.params.now_ms,
        )
        .await;
        let waiter = Arc::new(Waiter::default());
        let subscriptions: Vec<_> = self
            .partitions()
            .map(|partition| partition.listen(self.params.isolation, &waiter))
            .collect();
        // The waiter is registered before the read, so that an append in between wakes it.
        while !self.read() {
            if !self.wait_for_wakeup(waiter.woken()).await {
                self.read();
                break;
            }
        }
        drop(subscriptions);
    }

    /// Waits for `woken`. Returns `false` at the deadline, or when other requests need the memory of this one.
    async fn wait_for_wakeup(&self, woken: impl Future<Output = ()>) -> bool {
        let mut woken = pin!(woken);
        loop {
            let until = if self.held_memory.is_empty() {
                self.deadline
            } else {
                self.deadline.min(Instant::now() + TICK)
            };
            let was_woken = tokio::time::timeout_at(until.into(), &mut woken).await.is_ok();
            let must_yield =
                !self.held_memory.is_empty() && self.broker.budget.is_contended(self.held_memory);
            if must_yield || !was_woken && until == self.deadline {
                return false;
            }
            if was_woken {
                return true;
            }
        }
    }

    /// Loads the producer state that the next read needs, and reads. Returns whether the fetch is satisfied.
    async fn load_and_read(&mut self) -> bool {
        let unread = self
            .reads
            .iter()
            .filter(|read| !read.is_subscribed)
            .filter_map(|read| read.partition.as_ref());
        producer_state::load(&self.broker, self.params.is_node, unread, self.params.now_ms).await;
        self.read()
    }

    /// Adds partitions to the fetch. Adjacent partitions of one topic share its lookup and its authorization.
    fn add_partitions(&mut self, entries: Vec<SessionEntry>) {
        self.reads.reserve(entries.len());
        let mut topic: Option<Arc<TopicPartitions>> = None;
        for entry in entries {
            let key = &entry.key;
            let previous = self.reads.last().map(|read| &read.entry.key);
            let is_same_topic = previous.is_some_and(|previous| previous.has_topic_of(key));
            let partitions = match topic.take().filter(|_| is_same_topic) {
                Some(topic) => Ok(topic),
                None => find_topic(&self.broker, self.version, &self.params.readable_topics, key),
            };
            let partition =
                partitions.and_then(|partitions| Ok(topic.insert(partitions).get(key.index)?));
            self.reads.push(PartitionRead::new(partition, entry));
        }
    }

    /// Adds the partitions that have changed during the wait, and marks those that are in `reads` already for another read.
    fn add_changed(&mut self, changes: &ChangedPartitions) {
        if let [read] = &mut self.reads[..]
            && changes.clear_if_only(read.entry.number)
        {
            read.is_subscribed = false;
            return;
        }
        let mut changed = self.plan.changed();
        changed.retain(|entry| {
            let position = self.reads.binary_search_by_key(&entry.order, |read| read.entry.order);
            if let Ok(position) = position {
                self.reads[position].is_subscribed = false;
            }
            position.is_err()
        });
        self.add_partitions(changed);
        // The elements are large, and a sort by cached keys moves each of them once at most.
        self.reads.sort_by_cached_key(|read| read.entry.order);
    }

    /// Reads every partition that may have changed since the last read. Returns whether the fetch is satisfied: it has enough bytes or
    /// an error, or waiting cannot add to it.
    fn read(&mut self) -> bool {
        let mut remaining_bytes = self.params.max_bytes;
        let mut size = 0;
        let mut must_respond_at_once = false;
        // A partition has more records than fit into this response, so waiting adds nothing.
        let mut has_more = false;
        for read in &mut self.reads {
            match &self.plan.changes {
                // The session subscribes before the read, so that a change in between is not missed.
                Some(changes) if !read.is_subscribed => read.subscribe(&self.params, changes),
                Some(_) if read.is_caught_up(&self.params) => continue,
                _ => (),
            }
            let partition_max_bytes = usize::try_from(read.entry.position.max_bytes).unwrap_or(0);
            let max_bytes = partition_max_bytes.min(remaining_bytes);
            let read_size = read.read_log(&self.broker, max_bytes, size == 0, &self.params);
            must_respond_at_once |= read.must_respond_at_once()
                || self.params.follower_serves_consumers && read.has_new_high_watermark();
            has_more |= read.has_more();
            size += read_size;
            remaining_bytes = remaining_bytes.saturating_sub(read_size);
        }
        let is_empty = self.reads.is_empty() && self.plan.changes.is_none();
        must_respond_at_once || has_more || is_empty || self.params.min_bytes <= size
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.reads.iter().filter_map(|read| read.partition.as_ref())
    }

    /// Whether all partitions have their producer state in memory, so that their last stable offsets are known without a disk read.
    fn has_producer_state(&self) -> bool {
        self.partitions().all(|partition| partition.location().log.is_producer_state_loaded())
    }

    /// Returns whether the response can be sent without a disk read.
    fn try_load_from_memory(&mut self) -> bool {
        let sendfile_min_bytes = self.broker.config().sendfile_min_bytes;
        self.reads.iter_mut().all(|read| read.try_load_from_memory(sendfile_min_bytes))
    }

    /// Reads and checks the ranges that come from the disk, on a blocking thread.
    async fn load_slices_from_disk(&mut self) {
        let disk_reads = self.broker.disk_reads();
        // The key is the disk whose queue the read waits in. A read with `None` waits in no queue.
        let mut slices_by_disk: BTreeMap<Option<usize>, Vec<&mut LogSlice>> = BTreeMap::new();
        for read in self.reads.iter_mut().filter(|read| read.inline_records.is_none()) {
            let partition = read.partition.as_deref().filter(|_| !self.params.is_node);
            let disk = partition.and_then(|partition| disk_reads.disk_of(partition));
            let Some(slice) = read.slice_mut() else {
                continue;
            };
            // A range that is in the page cache and only needs its CRCs checked does not wait in the disk's queue.
            let is_resident = slice.resident();
            if !(is_resident && slice.is_checked()) {
                slices_by_disk.entry(disk.filter(|_| !is_resident)).or_default().push(slice);
            }
        }
        for (disk, slices) in slices_by_disk {
            let copies = Vec::from_iter(slices.iter().map(|slice| LogSlice::clone(slice)));
            let check = move || Vec::from_iter(copies.into_iter().map(LogSlice::valid_prefix));
            // The task fails only during shutdown. This thread then waits for the disk itself.
            let checked = disk_reads.run(disk, check).await.unwrap_or_default();
            for (slice, checked) in slices.into_iter().zip(checked) {
                // A failed read fails again when the response is built, and is reported then.
                if let Ok(checked) = checked {
                    *slice = checked;
                }
            }
        }
    }
}

/// Whether the request names a replica id. This says nothing about authorization.
pub(crate) fn is_from_follower(version: i16, req: &FetchRequest) -> bool {
    replica_id_and_epoch(version, req).is_some()
}

/// The id and the epoch of the broker that sends the request, or `None` for a consumer.
fn replica_id_and_epoch(version: i16, req: &FetchRequest) -> Option<(i32, i64)> {
    let (id, epoch) = match version {
        REPLICA_STATE_VERSION.. => (req.replica_state.replica_id, req.replica_state.replica_epoch),
        _ => (req.replica_id, -1),
    };
    (0 <= id.0).then_some((id.0, epoch))
}

/// Finds a topic that the sender may read, by its name or its id, depending on the request's version.
fn find_topic(
    broker: &Broker,
    version: i16,
    readable_topics: &ReadableTopics,
    key: &TopicIdPartition,
) -> Result<Arc<TopicPartitions>, Error> {
    let partitions = broker.partitions();
    if version < TOPIC_IDS_VERSION {
        readable_topics.check(&key.topic)?;
        return partitions.topic(&key.topic).ok_or(Error::UnknownTopicOrPartition);
    }
    match partitions.topic_by_id(key.topic_id) {
        Some(topic) => {
            readable_topics.check(topic.name())?;
            Ok(topic)
        }
        // A session outlives a topic and remembers its name, so an empty name means that the id was unknown from the start.
        None if key.topic.is_empty() => Err(Error::UnknownTopicId),
        None if partitions.topic(&key.topic).is_some() => Err(Error::InconsistentTopicId),
        None => Err(Error::UnknownTopicOrPartition),
    }
}

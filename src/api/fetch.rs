//! Fetch (key 1), v4-v18: read record batches from partitions this broker leads.
//!
//! - A read yields a range of a segment file. A large range is sent with `sendfile`, and a small one is copied into the response. A
//!   blocking thread first reads and checks a range that comes from the disk, so that no connection waits for the disk reads of another
//!   (Apache Kafka stalls here, KAFKA-7504).
//! - The response is encoded into one small buffer with holes for the ranges. `sordini.fetch.sendfile.min.bytes` says which ranges are
//!   large. Small batches that were just written come from `storage`'s tail cache, without a system call.
//! - The request bypasses the dispatch table, and allocates no future unless it has to wait.
//! - With less than `min_bytes`, the response waits up to `max_wait_ms` for more. An error does not wait. Neither does a response that
//!   cannot grow, because it has reached `max_bytes`, a partition's limit or the end of a segment.
//! - A large request that holds memory of the budget stops waiting when other requests need that memory.
//! - The records end before a corrupt batch. A fetch that begins at that batch gets KAFKA_STORAGE_ERROR while a repair is expected, which
//!   clients retry silently. Otherwise it gets CORRUPT_MESSAGE, which they report.
//! - The first batch of the first partition with data is returned whole, whatever the limits are, so that a consumer can get past an
//!   oversized batch. The last batch may be cut off anywhere, which consumers expect.
//! - A consumer gets none of the batches that compaction has emptied, unless nothing else follows them.
//! - A request with a last fetched epoch gets the diverging epoch if the logs have diverged (KIP-595), or OFFSET_OUT_OF_RANGE if they have
//!   no epoch in common.
//! - If a request names a partition twice, the partition is read once, at the last position given.
//! - A request with a replica id is a follower's. It reads up to the log end offset, and its fetch offset is the follower's own log end
//!   offset. An append wakes a waiting follower at once. A new high watermark does so only in a session and with `replica.selector.class`, because that
//!   doubles the follower's fetches (KAFKA-9731).
//! - A consumer may also read from a follower, up to the high watermark that the follower knows, and waits there for more. The leader
//!   redirects consumers to a replica in their own rack if `replica.selector.class` says so (KIP-392).
//! - Other tasks read records in remote storage (`remote`). A fetch waits for them only while it has nothing else to return, and then for
//!   at least `remote.fetch.max.wait.ms`. Followers get OFFSET_MOVED_TO_TIERED_STORAGE.
//! - [`fetch_sessions`] decides which partitions an incremental fetch reads.
//!
//! Versions: v4 isolation level, v5 log start offset, v7 sessions, v9 leader epochs, v11 racks, v12 flexible, v13 topic ids (KIP-516), v15
//! replica state, v16 current leader (KIP-951).

mod params;
pub(crate) mod metadata_log;
mod read_replica;
mod partition_read;
mod remote;
mod replication_throttle;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use kafka_protocol::{
    messages::{FetchRequest, TopicName},
    protocol::StrBytes,
};
use protocol::{
    error::ErrorCode,
    fetch::{FetchResponse, FetchableTopicResponse, NodeEndpoint, PartitionData},
};
use replication::{
    partition::{Partition, readers::Changes},
    partitions::TopicPartitions,
    watermark::Waiter,
};
use storage::{error::Kind, log::Slice};
use tracing::error;
use uuid::Uuid;

use self::{
    params::{Limits, Readable},
    partition_read::{PartitionRead, error_response},
};
use super::common::{leader_hints, producer_state};
use crate::{
    broker::{
        Broker,
        budget::{Held, TICK},
        fetch_sessions::{self, FetchPosition, Plan, Reader, SessionEntry, TopicIdPartition},
    },
    request::{
        Context, Error,
        quotas::{QuotaUsage, Throttling, Verdict, throttle_time},
    },
};

/// First version that names topics by id.
const TOPIC_IDS: i16 = 13;
/// First version with the replica's id and epoch in `ReplicaState`.
const REPLICA_STATE: i16 = 15;
/// First version that names the current leader.
const CURRENT_LEADER: i16 = 16;

/// The approximate size of a partition in a response, without its records.
const PARTITION_OVERHEAD: usize = 50;

/// The state of a Fetch after [`start`].
pub(crate) enum Fetched {
    Ready(Response),
    /// The fetch waits for more records, or for the disk.
    Waiting(Waiting),
}

/// A response with the file ranges that hold its records.
pub(crate) struct Response {
    pub(crate) response: FetchResponse,
    pub(crate) slices: Vec<Slice>,
    /// The quota usage and the throttle time of this response.
    pub(crate) throttling: Option<Throttling>,
}

pub(crate) struct Waiting {
    broker: Arc<Broker>,
    plan: Plan,
    /// Sorted by [`SessionEntry::order`].
    reads: Vec<PartitionRead>,
    progress: Progress,
    limits: Limits,
    deadline: Instant,
    /// The memory that the request holds.
    held: Held,
    version: i16,
    listener: Arc<str>,
    /// `None` for followers, which have no client quotas.
    usage: Option<Arc<QuotaUsage>>,
}

/// The result of the first read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Producer state has to be loaded first.
    NotRead,
    TooLittle,
    Enough,
}

/// Reads the partitions once. The response is ready if it has enough bytes, and they are in memory.
pub(crate) fn start(broker: &Arc<Broker>, ctx: &Context, req: FetchRequest) -> Fetched {
    let mut max_wait = Duration::from_millis(u64::try_from(req.max_wait_ms).unwrap_or(0));
    let limits = Limits::of(broker, ctx, &req);
    let reader = Reader { isolation: limits.isolation, follower: limits.follower };
    let mut plan = match plan(broker, ctx, req, reader) {
        Ok(plan) => plan,
        Err(refusal) => return Fetched::Ready(Response::refused(refusal)),
    };
    let entries = std::mem::take(&mut plan.entries);
    let mut waiting = Waiting {
        broker: Arc::clone(broker),
        plan,
        reads: Vec::new(),
        progress: Progress::NotRead,
        limits,
        deadline: ctx.received_at + max_wait,
        held: Held::default(),
        version: ctx.version,
        listener: Arc::clone(&ctx.listener),
        usage: ctx.usage.clone().filter(|_| reader.follower.is_none()),
    };
    waiting.add(entries);
    if waiting.knows_producers() {
        let is_enough = waiting.read();
        if let Some(wait) = waiting.reads.iter().find_map(PartitionRead::remote_wait) {
            max_wait = max_wait.max(wait);
            waiting.deadline = ctx.received_at + max_wait;
        }
        waiting.progress =
            if is_enough || max_wait.is_zero() { Progress::Enough } else { Progress::TooLittle };
    }
    if waiting.progress == Progress::Enough && waiting.is_in_memory() {
        Fetched::Ready(waiting.respond())
    } else {
        Fetched::Waiting(waiting)
    }
}

/// Does the request name a replica id? This says nothing about authorization.
pub(crate) fn is_from_follower(version: i16, req: &FetchRequest) -> bool {
    replica(version, req).is_some()
}

/// The id and the epoch of the broker that sends the request. `None` for a consumer.
fn replica(version: i16, req: &FetchRequest) -> Option<(i32, i64)> {
    let (id, epoch) = match version {
        REPLICA_STATE.. => (req.replica_state.replica_id, req.replica_state.replica_epoch),
        _ => (req.replica_id, -1),
    };
    (0 <= id.0).then_some((id.0, epoch))
}

fn plan(
    broker: &Broker,
    ctx: &Context,
    req: FetchRequest,
    reader: Reader,
) -> Result<Plan, fetch_sessions::Refusal> {
    let key = |topic: &TopicName, topic_id, index| TopicIdPartition {
        topic: topic.clone(),
        topic_id,
        index,
    };
    let by_id = TOPIC_IDS <= ctx.version;
    let positions = req.topics.iter().flat_map(|topic| {
        let name = if by_id { name_of(broker, topic.topic_id) } else { topic.topic.clone() };
        topic.partitions.iter().map(move |partition| {
            let position = FetchPosition {
                offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                start_offset: partition.log_start_offset,
            };
            (key(&name, topic.topic_id, partition.partition), position)
        })
    });
    let forgotten = req.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| key(&topic.topic, topic.topic_id, *index))
    });
    let count = req.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut request = fetch_sessions::Request {
        reader,
        session_id: req.session_id,
        epoch: req.session_epoch,
        by_id,
        positions: Vec::with_capacity(count),
        forgotten: forgotten.collect(),
    };
    request.positions.extend(positions);
    broker.fetch_sessions.plan(request, ctx.now, random_session_id)
}

/// A number from 1 to `i32::MAX`.
fn random_session_id() -> i32 {
    let random = Uuid::new_v4().as_fields().0.cast_signed();
    (random & i32::MAX).max(1)
}

/// The name of the topic with this id. It is empty if the id is unknown.
fn name_of(broker: &Broker, id: Uuid) -> TopicName {
    let topic = broker.partitions().topic_by_id(id);
    TopicName(topic.map_or_else(StrBytes::default, |topic| topic.name().to_string().into()))
}

fn find_topic(
    broker: &Broker,
    version: i16,
    readable: &Readable,
    key: &TopicIdPartition,
) -> Result<Arc<TopicPartitions>, Error> {
    let partitions = broker.partitions();
    if version < TOPIC_IDS {
        readable.check(&key.topic)?;
        return partitions.topic(&key.topic).ok_or(Error::UnknownTopicOrPartition);
    }
    match partitions.topic_by_id(key.topic_id) {
        Some(topic) => {
            readable.check(topic.name())?;
            Ok(topic)
        }
        // A session outlives a topic and remembers its name, so an empty name means that the id was unknown from the start.
        None if key.topic.is_empty() => Err(Error::UnknownTopicId),
        None if partitions.topic(&key.topic).is_some() => Err(Error::InconsistentTopicId),
        None => Err(Error::UnknownTopicOrPartition),
    }
}

impl Waiting {
    /// Waits for enough bytes or for the deadline, and then until the records are in memory.
    pub(crate) async fn wait(mut self, held: Held) -> Response {
        self.held = held;
        if self.progress != Progress::Enough {
            match self.plan.changes.clone() {
                Some(changes) => self.wait_in_session(&changes).await,
                None => self.wait_without_session().await,
            }
        }
        if !self.is_in_memory() {
            self.warm().await;
        }
        self.respond()
    }

    /// Adds partitions to the fetch. Adjacent partitions of one topic share its lookup and its authorization.
    fn add(&mut self, entries: Vec<SessionEntry>) {
        self.reads.reserve(entries.len());
        let mut topic: Option<Arc<TopicPartitions>> = None;
        for entry in entries {
            let key = &entry.key;
            let previous = self.reads.last().map(|read| &read.entry.key);
            let is_same = previous.is_some_and(|previous| previous.has_topic_of(key));
            let found = match topic.take().filter(|_| is_same) {
                Some(topic) => Ok(topic),
                None => find_topic(&self.broker, self.version, &self.limits.readable, key),
            };
            let found = found.and_then(|found| Ok(topic.insert(found).get(key.index)?));
            self.reads.push(PartitionRead::new(found, entry));
        }
    }

    /// After each wake-up, adds only the partitions that have changed.
    async fn wait_in_session(&mut self, changes: &Arc<Changes>) {
        let mut is_enough = self.progress == Progress::NotRead && self.load_and_read().await;
        while !is_enough {
            let is_woken = self.is_woken(changes.arrived()).await;
            self.add_changed(changes);
            is_enough = self.load_and_read().await || !is_woken;
        }
    }

    /// Waits for `woken`. Returns `false` at the deadline, or when other requests need the memory of this one.
    async fn is_woken(&self, woken: impl Future<Output = ()>) -> bool {
        let mut woken = pin!(woken);
        loop {
            let until = if self.held.is_empty() {
                self.deadline
            } else {
                self.deadline.min(Instant::now() + TICK)
            };
            let is_woken = tokio::time::timeout_at(until.into(), &mut woken).await.is_ok();
            let must_yield = !self.held.is_empty() && self.broker.budget.is_contended(self.held);
            if must_yield || !is_woken && until == self.deadline {
                return false;
            }
            if is_woken {
                return true;
            }
        }
    }

    async fn load_and_read(&mut self) -> bool {
        let unread = self.reads.iter().filter(|read| !read.is_listening);
        let unread = unread.filter_map(|read| read.partition.as_ref());
        producer_state::load(&self.broker, self.limits.is_node, unread, self.limits.now).await;
        self.read()
    }

    /// Adds the partitions that have changed during the wait, and marks those that are in `reads` already for another read.
    fn add_changed(&mut self, changes: &Changes) {
        if let [read] = &mut self.reads[..]
            && changes.take_of(read.entry.number)
        {
            read.is_listening = false;
            return;
        }
        let mut changed = self.plan.changed();
        changed.retain(|entry| {
            let known = self.reads.binary_search_by_key(&entry.order, |read| read.entry.order);
            known.map(|at| self.reads[at].is_listening = false).is_err()
        });
        self.add(changed);
        // Cached keys move each of the large elements once at most.
        self.reads.sort_by_cached_key(|read| read.entry.order);
    }

    /// After each wake-up, reads all partitions again.
    async fn wait_without_session(&mut self) {
        producer_state::load(&self.broker, self.limits.is_node, self.partitions(), self.limits.now)
            .await;
        let waiter = Arc::new(Waiter::default());
        let listening: Vec<_> = self
            .partitions()
            .map(|partition| partition.listen(self.limits.isolation, &waiter))
            .collect();
        // The waiter is registered before the read, so that an append in between wakes it.
        while !self.read() {
            if !self.is_woken(waiter.woken()).await {
                self.read();
                break;
            }
        }
        drop(listening);
    }

    /// Reads every partition that may have changed since the last read. Returns whether the response is due: it has enough bytes or an
    /// error, or waiting cannot add to it.
    fn read(&mut self) -> bool {
        let mut remaining_bytes = self.limits.max_bytes;
        let mut size = 0;
        let mut is_urgent = false;
        // A partition has more records than fit into this response, so waiting adds nothing.
        let mut has_more = false;
        for read in &mut self.reads {
            match &self.plan.changes {
                // Listening begins before the read, so that a change in between is not missed.
                Some(changes) if !read.is_listening => read.listen(&self.limits, changes),
                Some(_) if read.is_idle(&self.limits) => continue,
                _ => (),
            }
            let max_bytes = usize::try_from(read.entry.position.max_bytes).unwrap_or(0);
            let max_bytes = max_bytes.min(remaining_bytes);
            let found = read.read_log(&self.broker, max_bytes, size == 0, &self.limits);
            is_urgent |=
                read.is_urgent() || self.limits.follower_serves && read.has_new_high_watermark();
            has_more |= read.has_more();
            size += found;
            remaining_bytes = remaining_bytes.saturating_sub(found);
        }
        let is_empty = self.reads.is_empty() && self.plan.changes.is_none();
        is_urgent || has_more || is_empty || self.limits.min_bytes <= size
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.reads.iter().filter_map(|read| read.partition.as_ref())
    }

    /// Whether the last stable offsets are known without a disk read.
    fn knows_producers(&self) -> bool {
        self.partitions().all(|partition| partition.home().log.knows_producers())
    }

    /// Whether the response can be sent without a disk read.
    fn is_in_memory(&mut self) -> bool {
        let inline_max = self.broker.config().sendfile_min_bytes;
        self.reads.iter_mut().all(|it| it.is_in_memory(inline_max))
    }

    /// Reads and checks the ranges that come from the disk, on a blocking thread.
    async fn warm(&mut self) {
        let disk_reads = self.broker.disk_reads();
        let mut cold: BTreeMap<Option<usize>, Vec<&mut Slice>> = BTreeMap::new();
        for read in self.reads.iter_mut().filter(|read| read.inline.is_none()) {
            let partition = read.partition.as_deref().filter(|_| !self.limits.is_node);
            let disk = partition.and_then(|it| disk_reads.disk_of(it));
            let Some(slice) = read.slice_mut() else {
                continue;
            };
            // A range that is only unchecked needs no turn at the disk.
            let is_resident = slice.resident();
            if !(is_resident && slice.is_checked()) {
                cold.entry(disk.filter(|_| !is_resident)).or_default().push(slice);
            }
        }
        for (disk, slices) in cold {
            let copies = Vec::from_iter(slices.iter().map(|it| Slice::clone(it)));
            let check = move || Vec::from_iter(copies.into_iter().map(Slice::sound));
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

    fn respond(mut self) -> Response {
        let verdict = self.usage.take().map(|usage| usage.fetched(self.size()));
        let throttling = match verdict {
            None => None,
            Some(Verdict::Sent(throttling)) => Some(throttling),
            Some(Verdict::Withheld(throttling)) => return self.throttled(throttling),
        };
        self.update_session();
        let mut slices = Vec::new();
        let mut reads = std::mem::take(&mut self.reads);
        let by_topic =
            reads.chunk_by_mut(|read, next| read.entry.key.has_topic_of(&next.entry.key));
        let topics: Vec<_> =
            by_topic.map(|reads| self.topic_response(reads, &mut slices)).collect();
        let response = FetchResponse {
            throttle_time_ms: throttling
                .as_ref()
                .map_or(0, |it| throttle_time::in_ms(it.throttle_time)),
            session_id: self.plan.session_id,
            node_endpoints: match self.limits.follower {
                Some(_) => Vec::new(),
                None => leader_endpoints(&self.broker, &self.listener, &topics),
            },
            responses: topics,
            ..FetchResponse::default()
        };
        Response { response, slices, throttling }
    }

    /// The approximate size of the response, for the quota.
    fn size(&self) -> usize {
        let sizes = self.reads.iter().map(PartitionRead::size);
        let sizes = sizes.filter(|size| 0 < *size);
        sizes.map(|size| size + PARTITION_OVERHEAD).sum()
    }

    /// An empty response for a client that is over its quota. An existing session stays as it was. A new session is dropped, because
    /// clients ignore its id in such a response.
    fn throttled(&self, throttling: Throttling) -> Response {
        let session_id = if self.plan.incremental {
            self.plan.session_id
        } else {
            self.broker.fetch_sessions.end(&self.plan);
            0
        };
        let response = FetchResponse {
            throttle_time_ms: throttle_time::in_ms(throttling.throttle_time),
            session_id,
            ..FetchResponse::default()
        };
        Response { response, slices: Vec::new(), throttling: Some(throttling) }
    }

    /// Records each partition's status in the session, and drops the partitions that an incremental response leaves out.
    fn update_session(&mut self) {
        if let Some(mut recorder) = self.plan.recorder() {
            self.reads
                .retain(|read| recorder.record_status(&read.entry, read.status(&self.limits)));
        }
    }

    /// The response for partitions of one topic. `reads` is not empty.
    fn topic_response(
        &self,
        reads: &mut [PartitionRead],
        slices: &mut Vec<Slice>,
    ) -> FetchableTopicResponse {
        let inline_max = self.broker.config().sendfile_min_bytes;
        let partitions = reads.iter_mut().map(|read| {
            read.response(inline_max, &self.limits, slices).unwrap_or_else(|err| {
                let (partition, SessionEntry { key, position, .. }) =
                    (read.partition.as_deref(), &read.entry);
                let err = match partition {
                    Some(partition) if !self.limits.is_repair => err.unless_repaired(partition),
                    _ => err,
                };
                if err.is_ours() && !self.limits.is_repair {
                    log_failure(&self.broker, partition, key, position.offset, &err);
                }
                error_response(key.index, &err, self.version, partition)
            })
        });
        let partitions: Vec<_> = partitions.collect();
        self.count(reads, &partitions);
        let key = &reads[0].entry.key;
        FetchableTopicResponse { topic: key.topic.0.clone(), topic_id: key.topic_id, partitions }
    }

    /// Adds the responses for partitions of one topic to the metrics. Partitions that were not found do not count.
    fn count(&self, reads: &[PartitionRead], responses: &[PartitionData]) {
        let mut topic = None;
        let mut requests = 0;
        let mut failures = 0;
        let mut size = 0;
        for (read, data) in reads.iter().zip(responses) {
            let Some(partition) = &read.partition else {
                continue;
            };
            topic = Some(&partition.name().topic);
            requests += 1;
            failures += u64::from(data.error_code != 0);
            size += data.records.size();
            if replication_throttle::applies(&self.limits) {
                replication_throttle::sent(&self.broker, partition, data.records.size());
            }
        }
        let (Some(topic), metrics) = (topic, self.broker.metrics()) else {
            return;
        };
        if self.limits.follower.is_some() {
            metrics.replicated(std::mem::take(&mut size));
        }
        metrics.count(topic, |counts| {
            counts.fetch_requests.fetch_add(requests, Relaxed);
            counts.fetch_failures.fetch_add(failures, Relaxed);
            counts.bytes_out.fetch_add(size as u64, Relaxed);
        });
    }
}

/// Logs a failure on the broker's side. The log is throttled, because the client retries at once.
fn log_failure(
    broker: &Broker,
    partition: Option<&Partition>,
    key: &TopicIdPartition,
    offset: i64,
    err: &Error,
) {
    let name = format!("{}-{}", key.topic.0, key.index);
    if !broker.is_new_fault(&format!("{name}: {err}")) {
        return;
    }
    let damaged = partition.filter(|_| err.kind() == Kind::Corrupt);
    match damaged.map(|partition| partition.log().next_batch(offset)) {
        Some(Ok(next_offset)) => error!(
            partition = name,
            offset,
            next_offset,
            %err,
            "damaged records: consumers that reach offset get CORRUPT_MESSAGE, and can continue at next_offset"
        ),
        _ => error!(partition = name, topic_id = %key.topic_id, offset, %err, "a fetch failed"),
    }
}

fn leader_endpoints(
    broker: &Broker,
    listener: &str,
    topics: &[FetchableTopicResponse],
) -> Vec<NodeEndpoint> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let leaders = partitions.map(|partition| partition.current_leader.leader_id);
    leader_hints::endpoints(broker, listener, leaders, |leader, endpoint| NodeEndpoint {
        node_id: leader.id,
        host: endpoint.host.clone().into(),
        port: endpoint.port.into(),
        rack: leader.rack.clone().map(Into::into),
    })
}

impl Response {
    fn refused(refusal: fetch_sessions::Refusal) -> Self {
        let code = match refusal {
            fetch_sessions::Refusal::NotFound => ErrorCode::FetchSessionIdNotFound,
            fetch_sessions::Refusal::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
            fetch_sessions::Refusal::TopicIds => ErrorCode::FetchSessionTopicIdError,
        };
        let response = FetchResponse { error_code: code.code(), ..FetchResponse::default() };
        Self { response, slices: Vec::new(), throttling: None }
    }
}

//! Incremental fetch sessions (KIP-227). A client names its partitions once, and afterwards only the changes. Callers pass in the time.
//!
//! ```text
//! request (id, epoch)
//!   (any, 0)    full fetch; creates a session, and drops an older one with this id
//!   (any, -1)   full fetch without a session; drops an older one with this id
//!   (id, n)     incremental: the session's partitions, changed as the request says; n counts up from 1
//! ```
//!
//! Each session has a lock of its own. A fetch takes the table's read lock for one lookup, and a fetch without a session takes no lock.

mod session;

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::{Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use kafka_protocol::messages::TopicName;
use parking_lot::{Mutex, RwLock};
use protocol::topic_name;
use replication::{
    partition::{
        FetchIsolation,
        readers::{ChangedPartitions, ReadSubscription},
    },
    replica::sender::FetchingReplica,
};
use uuid::Uuid;

use self::session::FetchSession;
pub(crate) use self::session::StatusRecorder;

/// A new session may evict one that has been idle for this many milliseconds, if the cache is full. The value is Kafka's
/// `min.incremental.fetch.session.eviction.ms`, which cannot be configured there either.
const EVICTABLE_AFTER_MS: i64 = 120_000;

const EPOCH_NEW: i32 = 0;
const EPOCH_NONE: i32 = -1;

/// A partition as the request names it: by topic id from Fetch v13 on, and by topic name before.
#[derive(Debug, Clone)]
pub(crate) struct TopicIdPartition {
    /// With an id, this is the topic's name at the time of the request, or empty if the id was unknown. It is then no part of the identity.
    pub(crate) topic: TopicName,
    pub(crate) topic_id: Uuid,
    pub(crate) index: i32,
}

impl TopicIdPartition {
    pub(crate) fn has_topic_of(&self, other: &Self) -> bool {
        self.topic_id == other.topic_id && self.topic == other.topic
    }

    fn identity(&self) -> (Uuid, Option<&TopicName>, i32) {
        let name = self.topic_id.is_nil().then_some(&self.topic);
        (self.topic_id, name, self.index)
    }
}

impl PartialEq for TopicIdPartition {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for TopicIdPartition {}

impl Hash for TopicIdPartition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

/// The fetch parameters of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    pub(crate) offset: i64,
    /// The size limit for the partition's records. The first batch of a response may exceed it.
    pub(crate) max_bytes: i32,
    /// The leader epoch the client knows, or -1.
    pub(crate) leader_epoch: i32,
    /// The leader epoch of the client's last record, or -1.
    pub(crate) last_fetched_epoch: i32,
    /// The follower's log start offset, or -1.
    pub(crate) start_offset: i64,
}

/// The partitions that a request names, in its order.
pub(crate) type FetchPositions = Vec<(TopicIdPartition, FetchPosition)>;

/// The consumer or follower that sends a Fetch. A partition's response depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FetchClient {
    pub(crate) isolation: FetchIsolation,
    /// `None` for consumers.
    pub(crate) follower: Option<FetchingReplica>,
}

/// The result of reading a partition, which decides whether an incremental response includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionStatus {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) has_records: bool,
    pub(crate) is_error: bool,
    /// The client must act on the response: it has an error, a diverging epoch or another replica to fetch from.
    pub(crate) is_urgent: bool,
    /// The partition needs no further read until it changes, and the session will be notified of that.
    pub(crate) is_settled: bool,
}

/// The parts of a Fetch request that concern sessions.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub(crate) reader: FetchClient,
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    /// The request names its topics by id.
    pub(crate) by_id: bool,
    pub(crate) positions: FetchPositions,
    pub(crate) forgotten: Vec<TopicIdPartition>,
}

/// The reason why a request cannot continue its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotFound,
    InvalidEpoch,
    /// A session made with topic names was continued with ids, or the other way round.
    TopicIds,
}

/// The partitions that a Fetch reads, and the session in which it responds.
#[derive(Debug)]
pub(crate) struct FetchPlan {
    /// The id of the session, or 0 for a response without one.
    pub(crate) session_id: i32,
    session: Option<Arc<Mutex<FetchSession>>>,
    /// The session epoch of the next request.
    next_epoch: i32,
    /// The response leaves out unchanged partitions.
    pub(crate) incremental: bool,
    /// Collects the changes of the session's partitions; `None` without a session.
    pub(crate) changes: Option<Arc<ChangedPartitions>>,
    pub(crate) entries: Vec<SessionEntry>,
}

/// A partition that a request reads. A fetch without a session has entries too.
#[derive(Debug)]
pub(crate) struct SessionEntry {
    /// The sort key of the partition in responses.
    pub(crate) order: u64,
    /// Identifies the partition in its session and in [`ChangedPartitions`].
    pub(crate) number: u64,
    pub(crate) key: TopicIdPartition,
    pub(crate) position: FetchPosition,
    /// The high watermark in the session's last response for this partition. `None` without a session.
    pub(crate) sent_high_watermark: Option<i64>,
    /// The session's subscription to the partition's changes. `None` until it has subscribed.
    pub(crate) interest: Option<Arc<ReadSubscription>>,
}

/// All sessions of a broker. The table's lock is taken before that of a session.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    table: RwLock<SessionTable>,
    /// `max.incremental.fetch.session.cache.slots`.
    sessions_max: usize,
    /// The most partitions that all sessions together may have, which bounds the memory that clients control. Beyond it, a client fetches
    /// without a session.
    partitions_max: usize,
    partitions: AtomicUsize,
    evictions: AtomicU64,
    /// Before this time (ms) no session has been idle for long enough, so a consumer need not search a full table.
    evictable_at: AtomicI64,
}

/// The sessions by id. The broker chooses the ids, so their hash need not resist a client.
type SessionTable = HashMap<i32, Arc<Mutex<FetchSession>>, foldhash::fast::FixedState>;

impl FetchSessions {
    pub(crate) fn new(sessions_max: usize, partitions_max: usize) -> Self {
        Self {
            table: RwLock::default(),
            sessions_max,
            partitions_max,
            partitions: AtomicUsize::new(0),
            evictions: AtomicU64::new(0),
            evictable_at: AtomicI64::new(i64::MIN),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.table.read().len()
    }

    /// Returns the number of partitions in all sessions together.
    pub(crate) fn partitions(&self) -> usize {
        self.partitions.load(Relaxed)
    }

    /// Returns the number of sessions that have lost their slot to a new one.
    pub(crate) fn evictions(&self) -> u64 {
        self.evictions.load(Relaxed)
    }

    /// Decides which partitions a request reads. `random` proposes ids for a new session.
    pub(crate) fn plan(
        &self,
        mut request: SessionRequest,
        now: i64,
        random: impl FnMut() -> i32,
    ) -> Result<FetchPlan, SessionError> {
        // An incremental request needs no deduplication, because its session has each partition once.
        if 1 < request.positions.len() && matches!(request.epoch, EPOCH_NEW | EPOCH_NONE) {
            request.positions = deduplicate(request.positions);
        }
        // No topic has a longer name, and a session must not spend memory on one.
        let is_cacheable =
            request.positions.iter().all(|(key, _)| key.topic.len() <= topic_name::LENGTH_MAX);
        match request.epoch {
            EPOCH_NEW | EPOCH_NONE => {
                self.remove(request.session_id);
                let opened = match request.epoch {
                    EPOCH_NEW if is_cacheable => self.open(&request, now, random),
                    _ => None,
                };
                Ok(opened.unwrap_or_else(|| FetchPlan::without_session(request.positions)))
            }
            _ if is_cacheable => self.resume(request, now),
            _ => Err(SessionError::NotFound),
        }
    }

    /// Removes the session of a plan.
    pub(crate) fn end(&self, plan: &FetchPlan) {
        self.remove(plan.session_id);
    }

    fn open(
        &self,
        request: &SessionRequest,
        now: i64,
        random: impl FnMut() -> i32,
    ) -> Option<FetchPlan> {
        if self.sessions_max <= self.len() {
            self.evict(request.reader, now)?;
        }
        let add = |count: usize| {
            Some(count + request.positions.len()).filter(|sum| *sum <= self.partitions_max)
        };
        self.partitions.try_update(Relaxed, Relaxed, add).ok()?;
        let session = Arc::new(Mutex::new(FetchSession::new(request, now)));
        let Some(id) = self.insert(&session, random) else {
            self.partitions.fetch_sub(request.positions.len(), Relaxed);
            return None;
        };
        Some(session.lock().plan(&session, id, false))
    }

    /// Adds a session to the table, and returns its id. Returns `None` if another request has taken the last slot.
    fn insert(
        &self,
        session: &Arc<Mutex<FetchSession>>,
        random: impl FnMut() -> i32,
    ) -> Option<i32> {
        let mut table = self.table.write();
        if self.sessions_max <= table.len() {
            return None;
        }
        let id = std::iter::repeat_with(random).find(|id| 0 < *id && !table.contains_key(id))?;
        table.insert(id, Arc::clone(session));
        Some(id)
    }

    /// Evicts the least recently used of the sessions that `reader` may displace. Returns `None` if there is none.
    fn evict(&self, reader: FetchClient, now: i64) -> Option<()> {
        if reader.follower.is_none() && now < self.evictable_at.load(Relaxed) {
            return None;
        }
        let uses = Vec::from_iter(self.table.read().iter().map(|(id, session)| {
            let session = session.lock();
            (session.used_at, *id, session.reader)
        }));
        let oldest_use = uses.iter().map(|(used_at, ..)| *used_at).min()?;
        self.evictable_at.store(oldest_use + EVICTABLE_AFTER_MS, Relaxed);
        // A follower may evict an active consumer. Without a session the follower would name all its partitions in each request.
        let evictable = uses.iter().filter(|(used_at, _, owner)| {
            EVICTABLE_AFTER_MS <= now - used_at
                || reader.follower.is_some() && owner.follower.is_none()
        });
        let (_, id, _) = evictable.min_by_key(|(used_at, ..)| *used_at)?;
        self.remove(*id);
        self.evictions.fetch_add(1, Relaxed);
        Some(())
    }

    fn resume(&self, request: SessionRequest, now: i64) -> Result<FetchPlan, SessionError> {
        let id = request.session_id;
        let shared = self.table.read().get(&id).cloned().ok_or(SessionError::NotFound)?;
        let mut session = shared.lock();
        let before = session.len();
        session.update(request, now)?;
        let after = session.len();
        if after != before {
            // The addition wraps around if the session has shrunk.
            self.partitions.fetch_add(after.wrapping_sub(before), Relaxed);
        }
        if after == 0 || before < after && self.partitions_max < self.partitions() {
            // The session has no partitions left, or too many. A response with session id 0 makes the client send a full fetch.
            session.make_all_due();
            let entries = session.due_entries();
            drop(session);
            self.remove(id);
            let positions = entries.into_iter().map(|entry| (entry.key, entry.position));
            return Ok(FetchPlan::without_session(positions));
        }
        Ok(session.plan(&shared, id, true))
    }

    fn remove(&self, id: i32) {
        if id == 0 {
            return;
        }
        let removed = self.table.write().remove(&id);
        if let Some(mut session) = removed.as_deref().map(Mutex::lock) {
            session.is_removed = true;
            self.partitions.fetch_sub(session.len(), Relaxed);
        }
    }
}

impl FetchPlan {
    /// Returns the partitions that have changed while the request has waited.
    pub(crate) fn changed(&self) -> Vec<SessionEntry> {
        let session = self.session.as_deref().map(Mutex::lock);
        session.map_or_else(Vec::new, |mut session| session.changed_entries())
    }

    /// Locks the session to record a response in it. Returns `None` without a session.
    pub(crate) fn recorder(&self) -> Option<StatusRecorder<'_>> {
        let session = self.session.as_deref()?.lock();
        Some(StatusRecorder { plan: self, session })
    }

    fn without_session(
        positions: impl IntoIterator<Item = (TopicIdPartition, FetchPosition)>,
    ) -> Self {
        let entries = (0..).zip(positions).map(|(order, (key, position))| SessionEntry {
            order,
            number: order,
            key,
            position,
            sent_high_watermark: None,
            interest: None,
        });
        Self {
            session_id: 0,
            session: None,
            next_epoch: 0,
            incremental: false,
            changes: None,
            entries: entries.collect(),
        }
    }
}

/// Merges repeated partitions. Each keeps its first place in the list, and its last fetch position.
fn deduplicate(positions: FetchPositions) -> FetchPositions {
    let mut last: FetchPositions = Vec::with_capacity(positions.len());
    let mut indexes: HashMap<_, usize> = HashMap::with_capacity(positions.len());
    for (key, position) in positions {
        match indexes.entry(key.clone()) {
            Entry::Occupied(index) => last[*index.get()].1 = position,
            Entry::Vacant(index) => {
                index.insert(last.len());
                last.push((key, position));
            }
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn key(index: i32) -> TopicIdPartition {
        let topic = TopicName(StrBytes::from_static_str("t"));
        TopicIdPartition { topic, topic_id: Uuid::nil(), index }
    }

    fn request(session_id: i32, epoch: i32, positions: &[(i32, i64)]) -> SessionRequest {
        let position_of = |&(index, offset): &(i32, i64)| {
            let position = FetchPosition {
                offset,
                max_bytes: 1000,
                leader_epoch: -1,
                last_fetched_epoch: -1,
                start_offset: -1,
            };
            (key(index), position)
        };
        SessionRequest {
            reader: FetchClient { isolation: FetchIsolation::ReadUncommitted, follower: None },
            session_id,
            epoch,
            by_id: false,
            positions: positions.iter().map(position_of).collect(),
            forgotten: Vec::new(),
        }
    }

    fn indexes(plan: &FetchPlan) -> Vec<i32> {
        plan.entries.iter().map(|entry| entry.key.index).collect()
    }

    fn record_status(plan: &FetchPlan, index: i32, status: PartitionStatus) -> bool {
        let mut entries = plan.entries.iter();
        let entry = entries.find(|entry| entry.key.index == index);
        plan.recorder()
            .expect("a session")
            .record_status(entry.expect("the partition is read"), status)
    }

    fn id(plan: Result<FetchPlan, SessionError>) -> Result<i32, SessionError> {
        plan.map(|plan| plan.session_id)
    }

    const IDLE: PartitionStatus = PartitionStatus {
        high_watermark: 5,
        log_start_offset: 0,
        has_records: false,
        is_error: false,
        is_urgent: false,
        is_settled: false,
    };

    #[test]
    fn a_session_keeps_neither_the_frame_of_a_request_nor_a_long_name() {
        let frame = bytes::Bytes::from(vec![b't'; 1000]);
        let sessions = FetchSessions::new(10, 100);
        let call = |session_id, epoch, length| {
            let mut request = request(session_id, epoch, &[(0, 5)]);
            request.positions[0].0.topic =
                TopicName(StrBytes::from_utf8(frame.slice(..length)).unwrap());
            id(sessions.plan(request, 0, || 7))
        };
        assert_eq!(call(0, 0, 250), Ok(0));
        assert_eq!(call(0, 0, 249), Ok(7));
        assert_eq!(call(7, 1, 1), Ok(7));
        assert_eq!(call(7, 2, 250), Err(SessionError::NotFound));
        assert!(frame.is_unique());
    }

    #[test]
    fn an_incremental_response_leaves_out_unchanged_partitions() {
        let sessions = FetchSessions::new(10, 100);
        let plan = sessions.plan(request(0, 0, &[(0, 5), (1, 5)]), 0, || 7).expect("a new session");
        assert_eq!((plan.session_id, plan.incremental), (7, false));
        assert!(record_status(&plan, 0, IDLE), "a full response names every partition");
        assert!(record_status(&plan, 1, IDLE));

        let plan = sessions.plan(request(7, 1, &[]), 0, || 8).expect("the next epoch");
        assert_eq!(indexes(&plan), [0, 1]);
        assert!(!record_status(&plan, 0, IDLE));
        assert!(record_status(&plan, 1, PartitionStatus { high_watermark: 6, ..IDLE }));

        let plan = sessions.plan(request(7, 2, &[]), 0, || 8).expect("the next epoch");
        let failed = PartitionStatus {
            is_error: true,
            is_urgent: true,
            high_watermark: -1,
            log_start_offset: -1,
            ..IDLE
        };
        assert!(record_status(&plan, 0, failed));
        let plan = sessions.plan(request(7, 3, &[]), 0, || 8).expect("the next epoch");
        assert!(record_status(&plan, 0, failed), "an error is reported each time");
    }

    #[test]
    fn an_unchanged_partition_is_not_read_again() {
        let settled = PartitionStatus { is_settled: true, ..IDLE };
        let sessions = FetchSessions::new(10, 100);
        let first = sessions
            .plan(request(0, 0, &[(0, 5), (1, 5), (2, 5)]), 0, || 7)
            .expect("a new session");
        record_status(&first, 0, settled);
        record_status(&first, 1, settled);
        let plan = |epoch, positions: &[(i32, i64)]| {
            let plan = sessions.plan(request(7, epoch, positions), 0, || 8);
            indexes(&plan.expect("the next epoch"))
        };
        // Nothing was reported for the last partition: the response may not have been sent.
        assert_eq!(plan(1, &[]), [2]);
        assert_eq!(plan(2, &[(1, 6)]), [1, 2]);
        // An earlier request does not know the state that a later one has seen.
        record_status(&first, 1, settled);
        let other = SessionRequest {
            reader: FetchClient { isolation: FetchIsolation::ReadCommitted, follower: None },
            ..request(7, 3, &[])
        };
        let plan = sessions.plan(request(7, 3, &[]), 0, || 8);
        assert_eq!(indexes(&plan.expect("the next epoch")), [1, 2]);
        let plan = sessions.plan(SessionRequest { epoch: 4, ..other }, 0, || 8);
        assert_eq!(indexes(&plan.expect("the next epoch")), [0, 1, 2]);
    }

    #[test]
    fn a_partition_with_data_goes_to_the_end() {
        let sessions = FetchSessions::new(10, 100);
        sessions.plan(request(0, 0, &[(0, 0), (1, 0), (2, 0)]), 0, || 7).expect("a new session");
        let plan = sessions.plan(request(7, 1, &[]), 0, || 8).expect("the next epoch");
        record_status(&plan, 0, PartitionStatus { has_records: true, ..IDLE });
        let plan = sessions.plan(request(7, 2, &[(1, 9)]), 0, || 8).expect("the next epoch");
        assert_eq!(indexes(&plan), [1, 2, 0]);
        assert_eq!(plan.entries[0].position.offset, 9);
    }

    #[test]
    fn the_last_position_of_a_repeated_partition_counts() {
        let sessions = FetchSessions::new(10, 100);
        let request = request(0, -1, &[(1, 5), (0, 6), (1, 7)]);
        let plan = sessions.plan(request, 0, || 7).expect("a plan");
        assert_eq!(indexes(&plan), [1, 0]);
        assert_eq!(plan.entries[0].position.offset, 7);
    }

    #[test]
    fn epochs_count_up_and_a_wrong_one_changes_nothing() {
        let sessions = FetchSessions::new(10, 100);
        sessions.plan(request(0, 0, &[(0, 0)]), 0, || 7).expect("a new session");
        assert_eq!(id(sessions.plan(request(7, 2, &[]), 0, || 8)), Err(SessionError::InvalidEpoch));
        assert_eq!(id(sessions.plan(request(9, 1, &[]), 0, || 8)), Err(SessionError::NotFound));
        assert_eq!(id(sessions.plan(request(0, 1, &[]), 0, || 8)), Err(SessionError::NotFound));
        let by_id = SessionRequest { by_id: true, ..request(7, 1, &[]) };
        assert_eq!(id(sessions.plan(by_id, 0, || 8)), Err(SessionError::TopicIds));
        assert!(sessions.plan(request(7, 1, &[]), 0, || 8).is_ok());
    }

    #[test]
    fn a_full_fetch_ends_the_session_it_names() {
        let sessions = FetchSessions::new(10, 100);
        sessions.plan(request(0, 0, &[(0, 0)]), 0, || 7).expect("a new session");
        let plan = sessions.plan(request(7, 0, &[(0, 0)]), 0, || 8).expect("another session");
        assert_eq!(plan.session_id, 8);
        assert_eq!(id(sessions.plan(request(7, 1, &[]), 0, || 9)), Err(SessionError::NotFound));
        let plan = sessions.plan(request(8, -1, &[(0, 0)]), 0, || 9).expect("a last response");
        assert_eq!(plan.session_id, 0);
        assert_eq!((sessions.len(), sessions.partitions()), (0, 0));
    }

    #[test]
    fn forgetting_all_partitions_ends_the_session() {
        let sessions = FetchSessions::new(10, 100);
        sessions.plan(request(0, 0, &[(0, 0)]), 0, || 7).expect("a new session");
        let forget = SessionRequest { forgotten: vec![key(0)], ..request(7, 1, &[]) };
        assert_eq!(id(sessions.plan(forget, 0, || 8)), Ok(0));
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    fn with_all_slots_taken_only_an_idle_session_is_evicted() {
        let sessions = FetchSessions::new(1, 100);
        sessions.plan(request(0, 0, &[(0, 0)]), 0, || 7).expect("a new session");
        let busy = sessions.plan(request(0, 0, &[(1, 0)]), 119_999, || 8).expect("a plan");
        assert_eq!(busy.session_id, 0, "served without a session");
        let late = sessions.plan(request(0, 0, &[(1, 0)]), 120_000, || 8).expect("a plan");
        assert_eq!((late.session_id, sessions.len()), (8, 1));
    }

    #[test]
    fn a_follower_takes_the_slot_of_a_consumer_and_not_the_other_way_round() {
        let sessions = FetchSessions::new(1, 100);
        let by_follower = || SessionRequest {
            reader: FetchClient {
                isolation: FetchIsolation::LogEnd,
                follower: Some(FetchingReplica::default()),
            },
            ..request(0, 0, &[(0, 0)])
        };
        let open = |request, id| {
            let plan = sessions.plan(request, 0, || id).expect("a plan");
            plan.session_id
        };
        assert_eq!(open(request(0, 0, &[(0, 0)]), 7), 7);
        assert_eq!(open(by_follower(), 8), 8);
        assert_eq!(open(request(0, 0, &[(0, 0)]), 9), 0);
        assert_eq!(open(by_follower(), 9), 0);
    }

    #[test]
    fn a_fetch_waits_for_no_other_session() {
        let sessions = FetchSessions::new(2, 100);
        let open = |id, now| sessions.plan(request(0, 0, &[(0, 0)]), now, || id);
        let busy = open(7, 0).expect("a new session");
        open(8, 0).expect("another session");
        assert_eq!(id(open(9, 1)), Ok(0), "the table is full");

        let _responding = busy.recorder();
        assert_eq!(id(sessions.plan(request(8, 1, &[]), 2, || 9)), Ok(8));
        assert_eq!(id(open(9, 2)), Ok(0));
        let _inserting = sessions.table.write();
        assert_eq!(id(sessions.plan(request(0, -1, &[(0, 0)]), 2, || 9)), Ok(0));
    }

    #[test]
    fn the_partitions_of_all_sessions_are_bounded() {
        let sessions = FetchSessions::new(10, 2);
        let plan = sessions.plan(request(0, 0, &[(0, 0), (1, 0)]), 0, || 7).expect("fits");
        assert_eq!(plan.session_id, 7);
        let plan = sessions.plan(request(0, 0, &[(2, 0)]), 0, || 8).expect("a plan");
        assert_eq!(plan.session_id, 0);
        let plan = sessions.plan(request(7, 1, &[(2, 0)]), 0, || 8).expect("a plan");
        assert_eq!((plan.session_id, indexes(&plan)), (0, vec![0, 1, 2]));
        assert_eq!(sessions.partitions(), 0);
    }
}

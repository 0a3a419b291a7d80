//! The delivery of records to share groups, from the partitions that this broker leads (KIP-932).
//!
//! ```text
//! ShareFetch        -> session -> OpenShare::take         reads the log, and locks records for the member
//! ShareAcknowledge  -> session -> OpenShare::acknowledge  the share coordinator stores their outcomes
//! ```
//!
//! - [`partition`] tracks which member holds each record, and [`session`] which partitions a member fetches. Both are pure.
//! - An [`OpenShare`] is a group's share of a partition, in one leader epoch. Its state is read from the share coordinator when the first
//!   member fetches, and is dropped when the last one leaves.
//! - Outcomes are stored by tasks of their own, which finish even if the member's connection closes.
//! - A group's start offset is stored before a member gets the first record. Otherwise the next leader could start at another offset.
//!
//! Share groups have three parts, which do not know each other's state. The group coordinator assigns partitions. The partition's
//! leader, here, locks records for whichever member fetches. The share coordinator stores the outcomes, and fences earlier leaders.

pub mod acknowledgement;
mod batches;
mod dead_letters;
mod delivery;
pub mod lag;
#[cfg(test)]
mod model;
pub mod partition;
pub mod persister;
mod rewind;
pub mod session;
pub mod stats;

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    slice,
    sync::{Arc, OnceLock, atomic::AtomicUsize},
    time::Duration,
};

use cluster::ResourceKind;
use config::{OffsetReset, ShareGroupConfig};
use coordinator::{
    share::{
        ShareCoordinator, SharePartitionKey,
        request::{DeliveryState, ShareRequest, ShareResponse},
    },
    timers::Timers,
};
use host::{Host, process::log_throttle::LogThrottle, request::Error};
use network::{clock, task};
use parking_lot::{Mutex, MutexGuard};
use protocol::error::ErrorCode;
use replication::{
    partition::{FetchIsolation, Partition},
    watermark::{Waiter, Watermark},
};
use tiering::{Tiering, offset_for_timestamp};
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tracing::{debug, error, warn};

pub use self::{
    batches::BatchContent,
    delivery::{DeliveredRecords, DeliveryLimits},
};
use self::{
    partition::{
        AcknowledgeError, AcknowledgeType, DeliveryRules, OffsetRange, OutcomeWrite,
        SharePartition, StoredRange,
    },
    session::{SessionMember, ShareSessions, TopicIdPartition},
    stats::{ShareCounters, ShareStats},
};
use crate::runtime::CoordinatorRuntime;

/// The delay before expired locks are released again, after the write of their release has failed.
const RETRY_MS: i64 = 1000;

/// The first level of `share.version` that has dead letter queues.
const DEAD_LETTERS: i16 = 2;

/// The sleep of the timer task while no lock has a deadline.
const IDLE: Duration = Duration::from_secs(3600);

/// The assumed size of a record (bytes) until the first ones are read.
const RECORD_SIZE: usize = 1024;

/// The most partitions that all share sessions together may remember.
const SESSION_PARTITIONS_MAX: usize = 1_000_000;

pub struct ShareService {
    host: Arc<Host>,
    tiering: Option<Tiering>,
    sessions: Mutex<ShareSessions>,
    open: Mutex<HashMap<SharePartitionKey, Arc<OpenShare>>>,
    /// The time at which the next lock of each share expires, in milliseconds of the steady clock.
    locks: Mutex<Timers<SharePartitionKey>>,
    /// Wakes the timer task when the earliest deadline in `locks` becomes earlier.
    earlier_deadline: Notify,
    stats: Mutex<ShareStats>,
    coordinator: Arc<CoordinatorRuntime<ShareCoordinator>>,
    log_throttle: LogThrottle,
}

/// One group's share of a partition that this broker leads, in one leader epoch.
pub struct OpenShare {
    key: SharePartitionKey,
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// The start offset of a group that wants only new records: those written after its first request.
    latest: i64,
    state: Mutex<SharePhase>,
    /// A member holds this lock while it reads the log and acquires records.
    turn: AsyncMutex<()>,
    /// The lock that lets only one waiting writer of dead letters check whether the state still exists.
    stale_check: AsyncMutex<()>,
    /// Wakes fetches when records become available, or the state is loaded.
    changes: Watermark,
    /// The counters. They are set when the state has loaded, so that a group that does not exist has no metrics.
    counts: OnceLock<Arc<ShareCounters>>,
    /// The average number of bytes per offset in the last read.
    record_size: AtomicUsize,
}

enum SharePhase {
    Loading,
    Ready(LoadedShare),
    /// The state could not be loaded, or this broker was fenced.
    Failed(ErrorCode),
}

struct LoadedShare {
    state_epoch: i32,
    records: SharePartition,
}

impl ShareService {
    pub fn new(host: &Arc<Host>, tiering: Option<Tiering>) -> Self {
        let sessions_max = host.fixed_config().share.max_share_sessions;
        Self {
            host: Arc::clone(host),
            tiering,
            sessions: Mutex::new(ShareSessions::new(
                sessions_max,
                protocol::memory::scaled(SESSION_PARTITIONS_MAX),
            )),
            open: Mutex::default(),
            locks: Mutex::default(),
            earlier_deadline: Notify::new(),
            stats: Mutex::default(),
            coordinator: crate::shares(host),
            log_throttle: LogThrottle::default(),
        }
    }

    /// Returns the share coordinator on this broker.
    pub fn coordinator(&self) -> &Arc<CoordinatorRuntime<ShareCoordinator>> {
        &self.coordinator
    }

    pub fn sessions(&self) -> MutexGuard<'_, ShareSessions> {
        self.sessions.lock()
    }

    /// Returns a group's share of a partition that this broker leads. If it is not open yet, its state begins to load.
    pub fn open(
        self: &Arc<Self>,
        group_id: &Arc<str>,
        place: TopicIdPartition,
    ) -> Result<Arc<OpenShare>, Error> {
        let topic = self.host.partitions().topic_by_id(place.topic_id);
        let partition = topic.ok_or(Error::UnknownTopicId)?.get(place.index)?;
        let leader_epoch = partition.check_epoch(-1)?;
        let key = key(group_id, place);
        let mut open = self.open.lock();
        if let Some(known) = open.get(&key)
            && known.leader_epoch == leader_epoch
            && Arc::ptr_eq(&known.partition, &partition)
            && !known.has_failed()
        {
            return Ok(Arc::clone(known));
        }
        let share = Arc::new(OpenShare {
            key: key.clone(),
            counts: OnceLock::new(),
            latest: partition.high_watermark(),
            partition,
            leader_epoch,
            state: Mutex::new(SharePhase::Loading),
            turn: AsyncMutex::default(),
            stale_check: AsyncMutex::default(),
            changes: Watermark::new(0),
            record_size: AtomicUsize::new(RECORD_SIZE),
        });
        open.insert(key, Arc::clone(&share));
        task::spawn(load(Arc::clone(self), Arc::clone(&share)));
        Ok(share)
    }

    /// Drops states that the share coordinator no longer has, so that they are loaded again. Leaders are not told when a group's offsets
    /// are reset or the group is deleted. The group has no members then, so it is enough to check when a session adds partitions.
    pub async fn drop_stale(self: &Arc<Self>, group_id: &Arc<str>, places: &[TopicIdPartition]) {
        for place in places {
            let Some(share) = self.known(group_id, *place) else {
                continue;
            };
            let Ok(state_epoch) = share.with_state(|ready| ready.state_epoch) else {
                continue;
            };
            let request = ShareRequest::Summarize(share.key.clone());
            match persister::call_with_retries(self, request).await {
                // A new group of the same name may have the same epoch, but it has no start offset yet.
                Ok(ShareResponse::Summary(now))
                    if now.state_epoch != state_epoch || now.start_offset < 0 =>
                {
                    share.fail(ErrorCode::NotLeaderOrFollower);
                }
                // Do not make the member wait this long for each partition. The next write of a stale state is fenced anyway.
                Err(ErrorCode::CoordinatorNotAvailable) => return,
                _ => (),
            }
        }
    }

    /// Returns the share, or `None` if it is not open.
    pub fn known(&self, group_id: &Arc<str>, place: TopicIdPartition) -> Option<Arc<OpenShare>> {
        self.open.lock().get(&key(group_id, place)).cloned()
    }

    /// Returns the number of acquired records and the counters, by group and topic.
    pub fn stats(&self) -> BTreeMap<stats::GroupTopic, (i64, Arc<ShareCounters>)> {
        let mut rows: BTreeMap<_, _> = {
            let mut stats = self.stats.lock();
            let all = stats.all(clock::steady_now());
            all.map(|(place, counts)| (place.clone(), (0, Arc::clone(counts)))).collect()
        };
        let shares: Vec<Arc<OpenShare>> = self.open.lock().values().cloned().collect();
        for share in shares {
            let topic = Arc::clone(&share.partition.name().topic);
            let acquired = share.with_state(|ready| ready.records.acquired_count());
            if let Some(row) = rows.get_mut(&(Arc::clone(&share.key.group_id), topic)) {
                row.0 += acquired.unwrap_or(0);
            }
        }
        rows
    }

    /// Closes all sessions that were opened on a connection that has closed.
    pub fn disconnected(self: &Arc<Self>, peer: SocketAddr) {
        let members = self.sessions().opened_from(peer);
        for member in &members {
            self.leave(member, Some(peer));
        }
    }

    /// Closes the session of a member that has left or disconnected, and releases its records.
    pub fn leave(self: &Arc<Self>, member: &SessionMember, ended: Option<SocketAddr>) {
        // Locks are not stored: when this broker stops, the next leader finds none.
        if !self.sessions().end(member, ended) || self.host.is_stopping() {
            return;
        }
        let open = self.open.lock();
        let of_group = open.values().filter(|it| it.key.group_id == member.group_id);
        let of_group: Vec<Arc<OpenShare>> = of_group.cloned().collect();
        drop(open);
        let shares = Arc::clone(self);
        let member = member.clone();
        task::spawn(async move {
            for share in &of_group {
                let rules = rules(&share.config(&shares));
                let released = share.change(|records| records.release(&member.id, &rules));
                if let Some((state_epoch, write)) = released {
                    let _ = store(&shares, share, state_epoch, write).await;
                }
            }
            shares.forget(&member.group_id, &of_group);
        });
    }

    /// Drops the shares of a group without sessions, once the share coordinator has stored all their state.
    fn forget(&self, group_id: &str, shares: &[Arc<OpenShare>]) {
        if self.sessions().has_group(group_id) {
            return;
        }
        let mut open = self.open.lock();
        for share in shares {
            // The pending write drops the share when it completes.
            if share.with_state(|ready| ready.records.is_busy()) == Ok(true) {
                continue;
            }
            if open.get(&share.key).is_some_and(|it| Arc::ptr_eq(it, share)) {
                open.remove(&share.key);
            }
        }
    }

    /// Schedules the expiry of the share's locks for `deadline`, unless it is scheduled earlier.
    fn schedule_expiry(&self, share: &OpenShare, deadline: i64) {
        let mut locks = self.locks.lock();
        if locks.get(&share.key).is_some_and(|at| at <= deadline) {
            return;
        }
        let is_first = locks.next().is_none_or(|at| deadline < at);
        locks.set(share.key.clone(), deadline);
        if is_first {
            self.earlier_deadline.notify_one();
        }
    }

    /// Releases records whose locks have expired. Never returns.
    pub async fn run_timers(self: &Arc<Self>) {
        loop {
            let now = clock::steady_now();
            let (due, next) = {
                let mut locks = self.locks.lock();
                (locks.pop(now), locks.next())
            };
            let Some(key) = due else {
                let wait = next.and_then(|at| u64::try_from(at - now).ok());
                let wait = wait.map_or(IDLE, Duration::from_millis);
                let _ = tokio::time::timeout(wait, self.earlier_deadline.notified()).await;
                continue;
            };
            let share = self.open.lock().get(&key).cloned();
            if let Some(share) = share {
                self.expire(&share, now);
            }
        }
    }

    fn expire(self: &Arc<Self>, share: &Arc<OpenShare>, now: i64) {
        let rules = rules(&share.config(self));
        let expired = share.change(|records| records.expire(&rules, now));
        if let Some((state_epoch, write)) = expired {
            debug!(
                partition = %share.partition.name(), group_id = &*share.key.group_id, "locks of records have ended"
            );
            // The write finishes even though its future is dropped.
            drop(store(self, share, state_epoch, write));
        }
        let next = share.with_state(|ready| ready.records.next_deadline());
        if let Some(next) = next.ok().flatten() {
            self.schedule_expiry(share, next.max(now + 1));
        }
    }
}

impl OpenShare {
    /// Returns the group's current configuration.
    pub fn config(&self, shares: &ShareService) -> ShareGroupConfig {
        group_config(&shares.host, &self.key.group_id)
    }

    /// Wakes `waiter` when records are released or appended, until the result is dropped.
    pub fn listen(
        self: &Arc<Self>,
        isolation: FetchIsolation,
        waiter: &Arc<Waiter>,
    ) -> WaiterRegistration {
        self.changes.register(waiter);
        WaiterRegistration {
            _records: self.partition.listen(isolation, waiter),
            share: Arc::clone(self),
            waiter: Arc::clone(waiter),
        }
    }

    /// Applies a member's acknowledgements. The future completes when they are stored.
    pub fn acknowledge(
        self: &Arc<Self>,
        shares: &Arc<ShareService>,
        member: &str,
        acknowledgements: &[(OffsetRange, AcknowledgeType)],
    ) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
        let rules = rules(&self.config(shares));
        let now = clock::steady_now();
        let noted = self.with_state(|ready| {
            let write = ready.records.acknowledge(member, acknowledgements, &rules, now);
            write.map(|write| (ready.state_epoch, write))
        });
        let storing = match noted {
            Err(code) => Err(code),
            Ok(Err(AcknowledgeError::NeverDelivered)) => Err(ErrorCode::InvalidRequest),
            Ok(Err(AcknowledgeError::NotHeld)) => Err(ErrorCode::InvalidRecordState),
            Ok(Ok((_, None))) => Ok(None),
            Ok(Ok((state_epoch, Some(write)))) => Ok(Some(store(shares, self, state_epoch, write))),
        };
        let share = Arc::clone(self);
        let acknowledgements = acknowledgements.to_vec();
        async move {
            if let Some(storing) = storing? {
                storing.await?;
            }
            share.count(|it| it.acknowledged(&acknowledgements));
            Ok(())
        }
    }

    /// Returns whether the state is still valid, and this broker still leads in the epoch in which it was loaded.
    fn is_current(&self) -> bool {
        let epoch = self.partition.check_epoch(-1);
        !self.has_failed() && epoch.is_ok_and(|epoch| epoch == self.leader_epoch)
    }

    fn count(&self, count: impl FnOnce(&ShareCounters)) {
        if let Some(counts) = self.counts.get() {
            count(counts);
        }
    }

    fn has_failed(&self) -> bool {
        matches!(*self.state.lock(), SharePhase::Failed(_))
    }

    /// Runs a function on the state. Fails unless the state is loaded.
    fn with_state<T>(
        &self,
        with_state: impl FnOnce(&mut LoadedShare) -> T,
    ) -> Result<T, ErrorCode> {
        match &mut *self.state.lock() {
            SharePhase::Ready(ready) => Ok(with_state(ready)),
            SharePhase::Loading => Err(ErrorCode::UnknownTopicOrPartition),
            SharePhase::Failed(code) => Err(*code),
        }
    }

    /// Changes the state, and returns the write that stores the change, with the state epoch.
    fn change(
        &self,
        change: impl FnOnce(&mut SharePartition) -> Option<OutcomeWrite>,
    ) -> Option<(i32, OutcomeWrite)> {
        let changed =
            self.with_state(|ready| Some((ready.state_epoch, change(&mut ready.records)?)));
        changed.ok().flatten()
    }

    fn fail(&self, code: ErrorCode) {
        *self.state.lock() = SharePhase::Failed(code);
        self.changed();
    }

    fn changed(&self) {
        self.changes.wake();
    }
}

/// The registration of a waiter with a share, which ends when this is dropped.
pub struct WaiterRegistration {
    _records: replication::partition::WatermarkRegistration,
    share: Arc<OpenShare>,
    waiter: Arc<Waiter>,
}

impl Drop for WaiterRegistration {
    fn drop(&mut self) {
        self.share.changes.forget(&self.waiter);
    }
}

/// Stores the outcomes, and then unlocks their records. The task continues if the future is dropped.
fn store(
    shares: &Arc<ShareService>,
    share: &Arc<OpenShare>,
    state_epoch: i32,
    write: OutcomeWrite,
) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
    let shares = Arc::clone(shares);
    let share = Arc::clone(share);
    let task = task::spawn(async move {
        let request = ShareRequest::Write(
            share.key.clone(),
            persister::write(&write, state_epoch, share.leader_epoch),
        );
        let stored = persister::call_with_retries(&shares, request).await;
        match stored {
            // Another broker leads, or the group's state was initialized again.
            Err(code @ (ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch)) => {
                share.fail(member_code(code));
            }
            _ => {
                let next = share.with_state(|ready| {
                    ready.records.finish(&write, stored.is_ok());
                    ready.records.next_deadline()
                });
                share.changed();
                if stored.is_ok() {
                    share.count(|it| it.exhausted(write.exhausted_count()));
                    if write.has_dead_letters() {
                        dead_letters::spawn_write(&shares, &share, write.undeliverable);
                    }
                }
                if let (Err(_), Ok(Some(next))) = (&stored, next) {
                    let soon = clock::steady_now() + RETRY_MS;
                    shares.schedule_expiry(&share, next.max(soon));
                }
            }
        }
        // The last member may have left meanwhile.
        let group_id = &share.key.group_id;
        shares.forget(group_id, slice::from_ref(&share));
        stored.map(|_| ()).map_err(member_code)
    });
    async move { task.await.unwrap_or(Err(ErrorCode::UnknownServerError)) }
}

/// Reads the state of a share from the share coordinator.
async fn load(shares: Arc<ShareService>, share: Arc<OpenShare>) {
    let read = async {
        rewind::rewind_if_truncated(&shares, &share).await?;
        let request = ShareRequest::Read(share.key.clone(), share.leader_epoch);
        persister::call_with_retries(&shares, request).await
    };
    let ready = match read.await {
        Ok(ShareResponse::State(state)) => begin(&shares, &share, state).await,
        Ok(_) => Err(ErrorCode::UnknownServerError),
        Err(code) => Err(member_code(code)),
    };
    match ready {
        Ok(ready) => {
            share.counts.get_or_init(|| {
                let group_id = &share.key.group_id;
                let topic = &share.partition.name().topic;
                shares.stats.lock().of(group_id, topic, clock::steady_now())
            });
            let left = ready.records.dead_letters(&rules(&share.config(&shares)));
            *share.state.lock() = SharePhase::Ready(ready);
            share.changed();
            if !left.is_empty() {
                dead_letters::spawn_write(&shares, &share, left);
            }
        }
        Err(code) => {
            debug!(
                partition = %share.partition.name(), ?code, "a share group's state cannot be read"
            );
            share.fail(code);
        }
    }
}

async fn begin(
    shares: &Arc<ShareService>,
    share: &Arc<OpenShare>,
    state: DeliveryState,
) -> Result<LoadedShare, ErrorCode> {
    let log = share.partition.log();
    let start = match state.start_offset {
        0.. => state.start_offset,
        // Nothing was stored yet: the group begins where its configuration says.
        _ => match share.config(shares).auto_offset_reset {
            OffsetReset::Earliest => log.start_offset(),
            OffsetReset::Latest => share.latest,
            OffsetReset::ByDuration(ms) => {
                offset_since(shares, &share.partition, clock::now() - ms).await?
            }
        },
    };
    if state.start_offset < 0 {
        // The next leader must begin there too: members may by then have received records without acknowledging them.
        let write = persister::start(start, state.state_epoch, share.leader_epoch);
        let request = ShareRequest::Write(share.key.clone(), write);
        let stored = persister::call_with_retries(shares, request).await;
        stored.map_err(member_code)?;
    }
    let batches = state.batches.iter().filter_map(persister::stored);
    let batches: Vec<StoredRange> = batches.collect();
    let mut records = SharePartition::restore(start, &batches);
    records.log_starts(log.start_offset());
    // The stored start offset does not include the outcomes of the last write.
    if log.end_offset() < records.end() {
        warn!(
            partition = %share.partition.name(),
            group_id = &*share.key.group_id,
            group_offset = records.end(),
            end = log.end_offset(),
            "a share group is beyond the end of the log, and skips new records until there: reset its offsets"
        );
    }
    Ok(LoadedShare { state_epoch: state.state_epoch, records })
}

/// Returns the offset of the first record that is not older than `timestamp` (ms since the epoch).
async fn offset_since(
    shares: &Arc<ShareService>,
    partition: &Partition,
    timestamp: i64,
) -> Result<i64, ErrorCode> {
    match offset_for_timestamp(shares.tiering.as_ref(), partition, timestamp).await {
        Ok(found) => Ok(found.ok_or(ErrorCode::OffsetNotAvailable)?.offset),
        Err(err) => {
            if err.is_broker_fault() {
                error!(%err, "cannot find where a share group begins");
            }
            Err(ErrorCode::KafkaStorageError)
        }
    }
}

/// Maps an error of the share coordinator to the code of an acknowledgement. A fetch narrows it by [`Error::read_code`].
fn member_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::GroupIdNotFound
        | ErrorCode::UnknownTopicOrPartition => code,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::UnknownServerError,
    }
}

/// Returns the effective configuration of a share group.
pub fn group_config(host: &Host, group_id: &str) -> ShareGroupConfig {
    let image = host.image();
    let mut config = match image.config(ResourceKind::Group, group_id) {
        Some(overrides) => host.config().share_group(overrides),
        None => host.config().share_group(&BTreeMap::new()),
    };
    if image.feature("share.version") < DEAD_LETTERS {
        config.dead_letter_topic = None;
    }
    config
}

fn rules(config: &ShareGroupConfig) -> DeliveryRules {
    DeliveryRules {
        delivery_count_limit: config.delivery_count_limit,
        record_locks_max: config.partition_max_record_locks,
        lock_duration_ms: i64::from(config.record_lock_duration_ms),
        has_dead_letters: config.dead_letter_topic.is_some(),
    }
}

fn key(group_id: &Arc<str>, place: TopicIdPartition) -> SharePartitionKey {
    SharePartitionKey::new(group_id, place.topic_id, place.index)
}

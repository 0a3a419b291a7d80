//! The runtime of every coordinator: it loads the log, lets the state machine decide, appends and replays the records, and responds once
//! they are committed.
//!
//! A shard is the state machine of one partition of the internal topic, for one leader epoch of this broker. Its lock is held for a
//! decision, a write into the page cache and the replay of the written records. A request waits for the high watermark without the lock.
//!
//! - While a shard loads, its requests get COORDINATOR_LOAD_IN_PROGRESS at once.
//! - A machine that panics is rebuilt from its log. A shard whose log cannot be decoded is not served, and
//!   `..._num_partitions{state="failed"}` counts it.
//! - A machine keeps its deadlines in one sorted set. One task sleeps until the earliest deadline of all shards.

mod loader;

use std::{
    collections::HashMap,
    panic::{self, AssertUnwindSafe},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use cluster::ClusterImage;
use coordinator::{
    Effects, Env, ProducerIdAndEpoch, RecordOrigin, RequestResult, StateMachine, Ticket,
    batches::{DECOMPRESSED_MAX, batch_of},
};
use host::{
    Host, leader::LeaderClient, process::log_throttle::LogThrottle, request::Error as ApiError,
};
use network::{
    clock,
    disk_lock::{DiskLock, MutexGuard},
};
use protocol::{compression::Compression, error::ErrorCode};
use replication::partition::{AppendedBatch, Partition, marker::TxnMarker};
use storage::producers::{self, VerificationGuard};
use tokio::sync::{Notify, oneshot};
use tracing::{error, warn};
use uuid::Uuid;

/// The most ticks that a shard runs before it releases its lock.
const TICKS_MAX: usize = 64;

/// The highest compression ratio that the size limit of an append assumes.
const COMPRESSION_MAX: usize = 16;

/// The most characters of a record that the broker's log shows.
const RECORD_SHOWN_MAX: usize = 200;

/// The value of `wake_at` while no shard has a deadline.
const NEVER: i64 = i64::MAX;

#[derive(derive_more::Debug)]
#[debug("CoordinatorRuntime({topic})")]
pub struct CoordinatorRuntime<M: StateMachine> {
    topic: &'static str,
    host: Arc<Host>,
    /// Creates the state machine of a partition, before any replay.
    new_machine: Box<dyn Fn() -> M + Send + Sync>,
    /// Starts a task that a machine has requested.
    start_job: Box<dyn Fn(CoordinatorJob<M>) + Send + Sync>,
    shards: ArcSwap<HashMap<i32, Arc<Shard<M>>>>,
    /// The earliest deadline of all shards, in milliseconds of the steady clock.
    wake_at: AtomicI64,
    /// Wakes the timer task when `wake_at` becomes earlier.
    earlier_deadline: Notify,
    log_throttle: LogThrottle,
}

/// A task that a state machine has requested. It runs outside the shard's lock.
pub struct CoordinatorJob<M: StateMachine> {
    pub runtime: Arc<CoordinatorRuntime<M>>,
    /// The machine's partition.
    pub partition: Arc<Partition>,
    /// The epoch in which this broker leads the partition.
    pub leader_epoch: i32,
    pub task: M::Task,
    after: Option<AppendedBatch>,
}

impl<M: StateMachine> CoordinatorJob<M> {
    /// Waits until the records that led to the task are committed. Returns `false` after a timeout or a loss of leadership.
    pub async fn committed(&self, timeout: Duration) -> bool {
        let Some(after) = &self.after else {
            return true;
        };
        if self.partition.is_committed(after, true) {
            return true;
        }
        let deadline = Instant::now() + timeout;
        let committed = self.partition.wait_for_commit(after, true, deadline).await;
        committed.is_ok()
    }
}

struct Shard<M: StateMachine> {
    partition: Arc<Partition>,
    leader_epoch: i32,
    state: DiskLock<ShardState<M>>,
}

enum ShardState<M: StateMachine> {
    Loading,
    Active(ActiveShard<M>),
    /// The log cannot be decoded, or this broker no longer leads the partition.
    Unloaded,
}

struct ActiveShard<M: StateMachine> {
    machine: M,
    next_ticket: u64,
    waiting: HashMap<u64, oneshot::Sender<ShardReply<M>>>,
    /// The newest append. When it is committed, the machine's whole state is committed.
    newest: Option<AppendedBatch>,
}

/// The number of this broker's shards in each state.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ShardCounts {
    pub loading: usize,
    pub active: usize,
    /// The shards that could not be loaded, or whose log directory hangs.
    pub failed: usize,
}

/// A response, and the append that must commit before it is sent.
struct ShardReply<M: StateMachine> {
    response: RequestResult<M>,
    after: Option<AppendedBatch>,
}

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// The runtime has no shards until the first [`CoordinatorRuntime::follow`].
    pub fn new(
        topic: &'static str,
        host: Arc<Host>,
        new_machine: impl Fn() -> M + Send + Sync + 'static,
        start_job: impl Fn(CoordinatorJob<M>) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            topic,
            host,
            new_machine: Box::new(new_machine),
            start_job: Box::new(start_job),
            shards: ArcSwap::default(),
            wake_at: AtomicI64::new(NEVER),
            earlier_deadline: Notify::new(),
            log_throttle: LogThrottle::default(),
        })
    }

    pub fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// Returns the leader of the partition that owns `key`.
    pub fn leader_of(&self, key: &str) -> Option<LeaderClient<'_>> {
        self.host.leader(self.topic, self.partition_of(key)?).ok()
    }

    /// Fails if another broker may coordinate `key` by now. Without a lease, the partition's ISR must confirm that none does.
    pub async fn confirm_leadership(&self, key: &str) -> Result<(), ErrorCode> {
        // The lease comes first, because it resumes only with an image that names the current leader.
        let may_be_replaced = self.host.may_be_replaced();
        let leader =
            self.leader_of(key).filter(LeaderClient::is_local).ok_or(ErrorCode::NotCoordinator)?;
        if may_be_replaced {
            leader.confirm().await.or(Err(ErrorCode::NotCoordinator))?;
        }
        Ok(())
    }

    /// Returns the partition that owns `key`, such as a group id or a transactional id, or `None` while the topic does not exist.
    pub fn partition_of(&self, key: &str) -> Option<i32> {
        let image = self.host.image();
        let count = image.topic(self.topic)?.partitions.len();
        Some(partition_of(key, i32::try_from(count).ok()?))
    }

    /// Passes a request to the shard that owns `key`, and waits for the response.
    pub async fn call(self: &Arc<Self>, key: &str, request: M::Request) -> RequestResult<M> {
        let index = self.partition_of(key).ok_or(ErrorCode::NotCoordinator)?;
        self.call_partition(index, request).await
    }

    /// Works like [`Self::call`], for a caller that knows the partition.
    pub async fn call_partition(
        self: &Arc<Self>,
        index: i32,
        request: M::Request,
    ) -> RequestResult<M> {
        let guard = VerificationGuard::Unverified;
        self.decide(index, guard, |machine, ticket, env| machine.handle(ticket, request, env)).await
    }

    /// Works like [`Self::call_partition`], with `decision` in the place of [`StateMachine::handle`]. `guard` is the result of verifying
    /// the transaction whose records the decision may write.
    pub async fn decide(
        self: &Arc<Self>,
        index: i32,
        guard: VerificationGuard,
        decision: impl FnOnce(&mut M, Ticket, &mut Env<'_>) -> Effects<M>,
    ) -> RequestResult<M> {
        let shard = self.shards.load().get(&index).cloned();
        let shard = shard.ok_or(ErrorCode::NotCoordinator)?;
        let response = self.submit(&shard, decision, guard)?;
        let reply = tokio::select! {
            biased;
            // An unloaded shard drops the sender.
            reply = response => reply.map_err(|_| ErrorCode::NotCoordinator)?,
            _ = shard.partition.wait_for_suspension() => return Err(ErrorCode::NotCoordinator),
        };
        if let Some(appended) = reply.after.filter(|_| reply.response.is_ok())
            && !shard.partition.is_committed(&appended, true)
        {
            let timeout = self.host.config().groups.offsets_commit_timeout;
            let deadline = Instant::now() + timeout;
            let committed = shard.partition.wait_for_commit(&appended, true, deadline).await;
            committed.map_err(|err| client_code(ApiError::from(err).code()))?;
        }
        reply.response
    }

    /// Writes a transaction marker to one of the topic's partitions, and applies it to the state machine.
    pub fn end_transaction(
        self: &Arc<Self>,
        index: i32,
        marker: &TxnMarker,
    ) -> Result<(Arc<Partition>, AppendedBatch), ApiError> {
        let shard = self.shards.load().get(&index).cloned();
        let shard = shard.ok_or(ApiError::NotCoordinator)?;
        let ended = self.with_active(&shard, |active| {
            let now = clock::now();
            let (batch, origin) = marker.batch(now);
            let partition = Arc::clone(&shard.partition);
            let appended = partition.append_own(&batch, shard.leader_epoch, origin, now)?;
            let producer = ProducerIdAndEpoch::new(marker.producer_id, marker.producer_epoch);
            active.machine.end_transaction(producer, marker.commit);
            active.assert_continues(&appended, 1);
            active.newest = Some(appended.clone());
            Ok((partition, appended))
        });
        ended.unwrap_or_else(|code| {
            Err(match code {
                ErrorCode::CoordinatorLoadInProgress => ApiError::CoordinatorLoading,
                _ => ApiError::NotCoordinator,
            })
        })
    }

    /// Returns the partitions that this broker coordinates, loaded or not.
    pub fn coordinated(&self) -> Vec<i32> {
        self.shards.load().keys().copied().collect()
    }

    /// Calls `visit` with each loaded state machine, under its shard's lock. Returns the number of partitions in each state.
    pub fn each(&self, mut visit: impl FnMut(&M)) -> ShardCounts {
        let mut states = ShardCounts::default();
        for shard in self.shards.load().values() {
            match shard.lock().as_deref() {
                Some(ShardState::Loading) => states.loading += 1,
                Some(ShardState::Unloaded) | None => states.failed += 1,
                Some(ShardState::Active(active)) => {
                    states.active += 1;
                    visit(&active.machine);
                }
            }
        }
        states
    }

    /// Loads the partitions that this broker now leads, and unloads those that it has lost. Call it after the image has been applied to the
    /// partitions.
    pub fn follow(self: &Arc<Self>, image: &Arc<ClusterImage>) {
        let led = self.led(image);
        let before = self.shards.load_full();
        let mut after = HashMap::with_capacity(led.len());
        let mut fresh = Vec::new();
        for (index, (partition, leader_epoch)) in led {
            let shard = match before.get(&index) {
                Some(shard)
                    if shard.leader_epoch == leader_epoch
                        && Arc::ptr_eq(&shard.partition, &partition) =>
                {
                    Arc::clone(shard)
                }
                _ => {
                    let shard = Arc::new(Shard {
                        partition,
                        leader_epoch,
                        state: DiskLock::new(ShardState::Loading),
                    });
                    fresh.push(Arc::clone(&shard));
                    shard
                }
            };
            after.insert(index, shard);
        }
        let unloaded = before.iter().filter(|(index, shard)| {
            !after.get(index).is_some_and(|kept| Arc::ptr_eq(kept, shard))
        });
        let unloaded: Vec<Arc<Shard<M>>> = unloaded.map(|(_, shard)| Arc::clone(shard)).collect();
        self.shards.store(Arc::new(after));
        for shard in unloaded {
            shard.unload();
        }
        for shard in self.shards.load().values() {
            // A shard that is not loaded, or must be loaded again, sees the new image when it loads.
            let _ = self.with_active(shard, |active| {
                self.with_env(shard, |env| active.machine.image_changed(env));
            });
        }
        for shard in fresh {
            self.start_loading(shard);
        }
    }

    /// Unloads all shards at shutdown, which fails the waiting requests.
    pub fn close(&self) {
        for shard in self.shards.swap(Arc::default()).values() {
            shard.unload();
        }
    }

    /// Runs the timers of all state machines. Never returns.
    pub async fn run_timers(self: &Arc<Self>) {
        // The task that this one replaces may have been stuck in the middle of a round.
        self.wake();
        loop {
            let wake_at = self.wake_at.load(Ordering::SeqCst);
            let wait = u64::try_from(wake_at.saturating_sub(clock::steady_now())).unwrap_or(0);
            if wake_at == NEVER {
                self.earlier_deadline.notified().await;
            } else if wait > 0 {
                tokio::select! {
                    () = tokio::time::sleep(Duration::from_millis(wait)) => (),
                    () = self.earlier_deadline.notified() => continue,
                }
            }
            self.wake();
        }
    }

    /// Runs the due timers of every machine.
    fn wake(self: &Arc<Self>) {
        // The reset comes first, so that a deadline that is set during the loop is not lost.
        self.wake_at.store(NEVER, Ordering::SeqCst);
        for shard in self.shards.load().values() {
            // A shard that is loading schedules its timer when it is loaded.
            while let Ok(true) = self.with_active(shard, |active| self.tick(shard, active)) {}
        }
    }

    /// Runs some of the shard's due timers, and returns whether more may be due. Requests can lock the shard between two calls.
    fn tick(self: &Arc<Self>, shard: &Shard<M>, active: &mut ActiveShard<M>) -> bool {
        for _ in 0..TICKS_MAX {
            let Some(effects) = self.with_env(shard, |env| active.machine.tick(env)) else {
                return false;
            };
            self.apply_effects(shard, active, effects, VerificationGuard::Unverified);
        }
        true
    }

    /// Runs `work` on a loaded shard under its lock, and then schedules the shard's next deadline.
    ///
    /// A machine that panics may have half changed its state outside the log, and must not stop the timers of the others. It is rebuilt
    /// from the log, and the waiting clients get an error that makes them look up the coordinator again.
    fn with_active<T>(
        self: &Arc<Self>,
        shard: &Arc<Shard<M>>,
        work: impl FnOnce(&mut ActiveShard<M>) -> T,
    ) -> Result<T, ErrorCode> {
        let mut state = shard.lock().ok_or(ErrorCode::NotCoordinator)?;
        let active = match &mut *state {
            ShardState::Loading => return Err(ErrorCode::CoordinatorLoadInProgress),
            ShardState::Unloaded => return Err(ErrorCode::NotCoordinator),
            ShardState::Active(active) => active,
        };
        let done = panic::catch_unwind(AssertUnwindSafe(|| {
            let done = work(active);
            self.schedule_timer(active);
            done
        }));
        done.map_err(|_| {
            *state = ShardState::Loading;
            let partition = shard.partition.name();
            error!(
                %partition, "a coordinator panicked, which is a bug in the broker; loading it again"
            );
            self.start_loading(Arc::clone(shard));
            ErrorCode::CoordinatorLoadInProgress
        })
    }

    /// Returns the partitions of the topic that this broker leads, each with its leader epoch.
    fn led(&self, image: &ClusterImage) -> HashMap<i32, (Arc<Partition>, i32)> {
        let Some(topic) = image.topic(self.topic) else {
            return HashMap::new();
        };
        let led = topic.partitions.iter().filter(|(_, info)| info.leader == self.host.node_id());
        let found = led.filter_map(|(&index, info)| {
            let partition = self.host.partition(self.topic, index).ok()?;
            // A suspended partition has skipped this epoch, and a fetcher may still append to it.
            let has_begun = info.leader_epoch <= partition.leadership().leader_epoch;
            has_begun.then_some((index, (partition, info.leader_epoch)))
        });
        found.collect()
    }

    fn submit(
        self: &Arc<Self>,
        shard: &Arc<Shard<M>>,
        decision: impl FnOnce(&mut M, Ticket, &mut Env<'_>) -> Effects<M>,
        guard: VerificationGuard,
    ) -> Result<oneshot::Receiver<ShardReply<M>>, ErrorCode> {
        self.with_active(shard, |active| {
            let (sender, receiver) = oneshot::channel();
            let number = active.next_ticket;
            active.next_ticket += 1;
            active.waiting.insert(number, sender);
            let ticket = Ticket::new(number);
            let effects = self.with_env(shard, |env| decision(&mut active.machine, ticket, env));
            self.apply_effects(shard, active, effects, guard);
            receiver
        })
    }

    /// Appends and replays the records, sends the responses, and starts the tasks.
    fn apply_effects(
        self: &Arc<Self>,
        shard: &Shard<M>,
        active: &mut ActiveShard<M>,
        effects: Effects<M>,
        guard: VerificationGuard,
    ) {
        let Effects { append, producer, responses, then, tasks } = effects;
        let mut written = Ok(());
        if !append.is_empty() {
            let now = clock::now();
            match self.append(shard, &append, producer, guard, now) {
                Ok(appended) => {
                    active.assert_continues(&appended, append.len());
                    active.machine.set_record_timestamp(now);
                    for (offset, record) in (appended.base_offset..).zip(append) {
                        active.machine.replay(record, RecordOrigin { offset, producer });
                    }
                    active.newest = Some(appended);
                }
                Err(code) => {
                    written = Err(code);
                    let failed =
                        |env: &mut Env<'_>| active.machine.append_failed(append, code, env);
                    for (ticket, response) in self.with_env(shard, failed) {
                        active.respond(ticket, response);
                    }
                }
            }
        }
        for (ticket, response) in responses {
            active.respond(ticket, written.and(response));
        }
        if let Some(then) = then {
            let follow = |env: &mut Env<'_>| then.run(&mut active.machine, written, env);
            for (ticket, response) in self.with_env(shard, follow) {
                active.respond(ticket, response);
            }
        }
        for task in tasks.into_iter().filter(|_| written.is_ok()) {
            (self.start_job)(CoordinatorJob {
                runtime: Arc::clone(self),
                partition: Arc::clone(&shard.partition),
                leader_epoch: shard.leader_epoch,
                after: active.newest.clone(),
                task,
            });
        }
    }

    fn append(
        &self,
        shard: &Shard<M>,
        records: &[M::Record],
        producer: Option<ProducerIdAndEpoch>,
        guard: VerificationGuard,
        now: i64,
    ) -> Result<AppendedBatch, ErrorCode> {
        let partition = &shard.partition;
        let compression = M::compression(&self.host.config());
        let bytes_max = self.records_bytes_max(shard);
        let batch = batch_of::<M>(records, producer, compression, bytes_max, now);
        // The records may exceed a limit of the batch format, or `max.message.bytes`.
        let batch = batch.filter(|batch| batch.bytes().len() <= partition.max_message_bytes());
        let Some(batch) = batch else {
            self.log_too_large(shard, records);
            return Err(ErrorCode::UnknownServerError);
        };
        // The machine decides which records members may write, and in which order.
        let origin = producers::AppendOrigin::Offsets { standing: guard };
        let appended = partition.append_own(&batch, shard.leader_epoch, origin, now);
        appended.map_err(|err| {
            let err = ApiError::from(err);
            let name = partition.name();
            if err.is_broker_fault() {
                error!(
                    partition = %name, %err, "cannot append a coordinator's records"
                );
            // A refused transactional write is the producer's problem. Warnings of other failures, such as too small an ISR, are throttled.
            } else if producer.is_none() && self.log_throttle.should_log(&format!("{name} {err}")) {
                warn!(
                    partition = %name, %err, "cannot append a coordinator's records"
                );
            }
            client_code(err.code())
        })
    }

    /// Returns the size limit for the keys and values of one append.
    fn records_bytes_max(&self, shard: &Shard<M>) -> usize {
        let batch_bytes = shard.partition.max_message_bytes();
        match M::compression(&self.host.config()) {
            Compression::None => batch_bytes,
            // The compressed size is known only after compression.
            _ => batch_bytes.saturating_mul(COMPRESSION_MAX).min(DECOMPRESSED_MAX / 2),
        }
    }

    /// Logs the cause, because the client receives only UNKNOWN_SERVER_ERROR.
    fn log_too_large(&self, shard: &Shard<M>, records: &[M::Record]) {
        let partition = shard.partition.name();
        let first = records.first().map(|it| format!("{it:?}"));
        let first = first.iter().flat_map(|it| it.chars());
        let first: String = first.take(RECORD_SHOWN_MAX).collect();
        if self.log_throttle.should_log(&format!("{partition} {first}")) {
            let record_count = records.len();
            let max = shard.partition.max_message_bytes();
            error!(
                %partition, record_count, max_message_bytes = max, first_record = first,
                "cannot append a coordinator's records: their batch is larger than max.message.bytes",
            );
        }
    }

    /// Moves `wake_at` to the machine's next deadline, if that is earlier.
    fn schedule_timer(&self, active: &ActiveShard<M>) {
        let Some(deadline) = active.machine.next_deadline() else {
            return;
        };
        if deadline < self.wake_at.fetch_min(deadline, Ordering::SeqCst) {
            self.earlier_deadline.notify_one();
        }
    }

    fn with_env<T>(&self, shard: &Shard<M>, work: impl FnOnce(&mut Env<'_>) -> T) -> T {
        work(&mut Env {
            now: clock::now(),
            steady_now: clock::steady_now(),
            image: &self.host.image(),
            config: &self.host.config(),
            records_bytes_max: self.records_bytes_max(shard),
            new_id: &mut Uuid::new_v4,
        })
    }
}

impl<M: StateMachine> Shard<M> {
    /// Locks the state, or returns `None` while the log directory hangs.
    fn lock(&self) -> Option<MutexGuard<'_, ShardState<M>>> {
        // A machine's panic is caught while the lock is held, and a panic during loading leaves the state unchanged.
        self.state.lock_unless(|| self.partition.is_suspended())
    }

    /// Fails the waiting requests. While the log directory hangs they have failed already.
    fn unload(&self) {
        if let Some(mut state) = self.lock() {
            *state = ShardState::Unloaded;
        }
    }
}

impl<M: StateMachine> ActiveShard<M> {
    /// Asserts that the machine sees its records in the order of the log, and at their offsets.
    #[track_caller]
    fn assert_continues(&self, appended: &AppendedBatch, record_count: usize) {
        if !cfg!(debug_assertions) {
            return;
        }
        let newest = self.newest.as_ref();
        debug_assert!(
            newest.is_none_or(|it| it.end_offset <= appended.base_offset),
            "{appended:?} does not follow {newest:?}"
        );
        debug_assert!(
            usize::try_from(appended.end_offset - appended.base_offset) == Ok(record_count),
            "{appended:?} does not have {record_count} records"
        );
    }

    fn respond(&mut self, ticket: Ticket, response: RequestResult<M>) {
        if let Some(sender) = self.waiting.remove(&ticket.number()) {
            let after = self.newest.clone();
            // The caller may have stopped waiting.
            let _ = sender.send(ShardReply { response, after });
        }
    }
}

/// Returns a key's partition by Kafka's rule: the absolute value of its Java `hashCode`, modulo the partition count.
pub fn partition_of(key: &str, count: i32) -> i32 {
    let hash = key
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0) % count.max(1)
}

/// Translates the error of an append for a coordinator's client. Like Apache Kafka, it hides the errors of a log that the client does not
/// know, behind codes that make the client retry or look up the coordinator.
fn client_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected partitions come from the FindCoordinator responses of Apache Kafka with 50 partitions.
    #[test]
    fn keys_are_spread_as_javas_hash_spreads_them() {
        assert_eq!(partition_of("", 50), 0);
        assert_eq!(partition_of("a", 50), 47);
        // This key's hash is `i32::MIN`, which has no absolute value.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("grüße-😀", 7), partition_of("grüße-😀", 7));
    }
}

//! Assigns each partition that this broker follows to a replica fetcher.
//!
//! A [fetcher](super::fetcher) is a task with its own connection to one leading broker. It starts when it gets its first partition. The
//! partitions of one leading broker are spread over `num.replica.fetchers` fetchers.
//!
//! Replicas that are catching up have fetchers of their own (see [`FetcherKind`]). Their responses are large and come from the leader's
//! disk. In a shared Fetch they would delay the members of the ISR, and with them every producer with `acks=all`. Partitions that wait for
//! a flush after each response are kept apart for the same reason.
//!
//! A broker that leads all of its partitions has no fetcher, and takes no lock here.

use std::{
    collections::{HashMap, HashSet},
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
pub use cluster::settings::FetcherLimits;
use cluster::{NO_LEADER, PartitionKey};
use network::{clock, stream::ConnectionSecurity};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tracing::error;

use super::{
    cache_releaser::UnreleasedBytes, fetcher, follower::PartitionRequest, move_budget::MoveBudget,
    throttle::ReplicationQuota,
};
use crate::partition::{Error as PartitionError, Partition, PartitionName};

/// The settings of this broker's replica fetchers.
pub struct FetcherSettings {
    pub node_id: i32,
    /// The epoch of this broker's registration, or -1 until it has registered. A leader admits a replica to the ISR only with the broker
    /// epoch that the cluster knows.
    pub broker_epoch: Arc<AtomicI64>,
    /// Returns a broker's `host:port` on the inter-broker listener, or `None` if the cluster knows no such address.
    pub address_of: Box<dyn Fn(i32) -> Option<String> + Send + Sync>,
    /// The TLS and SASL settings for connections to that listener.
    pub security: ConnectionSecurity,
    /// Returns whether `follower.replication.throttled.replicas` lists this broker's replica of the partition.
    pub is_throttled: Box<dyn Fn(&PartitionName) -> bool + Send + Sync>,
    /// Returns the wall-clock time, in ms since the Unix epoch.
    pub now: fn() -> i64,
    /// `replica.fetch.wait.max.ms`
    pub wait_max: Duration,
    /// `replica.fetch.min.bytes`
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_max_bytes: i32,
    /// `replica.fetch.max.bytes`, for one partition.
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`
    pub backoff_max: Duration,
    /// `replica.socket.timeout.ms`: the time that a response may take in addition to `wait_max`.
    pub socket_timeout: Duration,
    /// `replication.quota.window.size.seconds` and `replication.quota.window.num`
    pub quota_window: (Duration, usize),
    /// The number of bytes at the end of a followed log that stay in the page cache. `None` leaves the decision to the kernel.
    pub cached_bytes: Option<u64>,
}

/// A callback for a partition whose next records the leader has only in remote storage. It also gets the request that the leader refused.
pub type MovedToTierCallback = dyn Fn(&Arc<Partition>, PartitionRequest) + Send + Sync;

/// A callback that recognizes a partition which the balancer is moving to this broker. It returns the rate, in bytes per second, that all
/// such moves share.
pub type MoveRateCallback = dyn Fn(&PartitionName) -> Option<u64> + Send + Sync;

/// The settings, rate limits and counters that all fetchers share.
pub(super) struct FetcherContext {
    pub(super) settings: FetcherSettings,
    limits: ArcSwap<FetcherLimits>,
    throttle: Mutex<ReplicationQuota>,
    received_bytes: AtomicU64,
    /// The leaders that a fetcher cannot reach, each with the time at which it lost the connection.
    lost_connections: Mutex<HashMap<i32, Instant>>,
    clock_start: Instant,
    moved_to_tier: OnceLock<Box<MovedToTierCallback>>,
    move_rate: OnceLock<Box<MoveRateCallback>>,
    pub(super) move_budget: Mutex<MoveBudget>,
}

impl FetcherContext {
    pub(super) fn notify_moved_to_tier(
        &self,
        partition: &Arc<Partition>,
        request: PartitionRequest,
    ) {
        if let Some(moved) = self.moved_to_tier.get() {
            moved(partition, request);
        }
    }

    /// Returns the rate limit for moves in bytes per second, or `None` unless the balancer is moving the partition to this broker.
    pub(super) fn move_rate(&self, partition: &Partition) -> Option<u64> {
        let rate = self.move_rate.get().filter(|_| !partition.is_in_isr())?;
        rate(partition.name())
    }

    /// Records that the connection to a leader has broken, or that a new one was refused.
    pub(super) fn record_lost_connection(&self, broker: i32) {
        self.lost_connections.lock().insert(broker, Instant::now());
    }

    /// Records that the leader responds again.
    pub(super) fn clear_lost_connection(&self, broker: i32) {
        self.lost_connections.lock().remove(&broker);
    }

    /// Counts the bytes that were fetched for a partition. If they exceed the replication quota, returns the time at which the partition
    /// may be fetched again.
    pub(super) fn record_received(&self, name: &PartitionName, bytes: usize) -> Option<i64> {
        let bytes = bytes as u64;
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        let limit = self.limits.load().throttled_rate?;
        if bytes == 0 || !(self.settings.is_throttled)(name) {
            return None;
        }
        let mut throttle = self.throttle.lock();
        throttle.record(bytes, limit, self.now())
    }

    /// Returns the time in ms on a monotonic clock.
    pub(super) fn now(&self) -> i64 {
        clock::millis(self.clock_start.elapsed())
    }

    /// Converts a time from [`Self::now`] to an instant.
    pub(super) fn instant(&self, at: i64) -> Instant {
        self.clock_start + Duration::from_millis(u64::try_from(at).unwrap_or(0))
    }
}

/// A command from [`Fetchers`] to one fetcher.
pub(super) enum FetcherCommand {
    /// Fetch the partition in this leader epoch.
    Follow(Arc<Partition>, i32, Arc<FetchProgress>),
    /// Stop fetching the partition.
    Leave(PartitionKey),
}

/// The state of a partition that its fetcher shares with [`Fetchers`], for metrics. Each assignment in a new leader epoch has its own.
#[derive(Debug, Default)]
pub(super) struct FetchProgress {
    lag: AtomicI64,
    failed: AtomicBool,
    pub(super) unreleased: UnreleasedBytes,
}

impl FetchProgress {
    pub(super) fn set_lag(&self, records: i64) {
        self.lag.store(records, Ordering::Relaxed);
    }

    pub(super) fn mark_failed(&self) {
        self.failed.store(true, Ordering::Relaxed);
    }
}

/// A partition that this broker follows.
#[derive(Debug)]
pub struct FollowedPartition {
    pub name: PartitionName,
    pub leader: i32,
    /// The index of the partition's fetcher among those that fetch from this leader.
    pub fetcher: usize,
    /// The number of committed records that this replica lacks.
    pub lag: i64,
    /// The partition is not fetched until there is a new leader epoch. The broker's log has the reason.
    pub has_failed: bool,
}

/// The activity of one fetcher, for metrics.
#[derive(Debug)]
pub struct FetcherActivity {
    /// A name that is unique among the fetchers of this broker.
    pub name: String,
    pub started: Instant,
    /// The number of Fetch requests that got a response.
    pub fetches: u64,
}

/// All replica fetchers of this broker.
pub struct Fetchers {
    context: Arc<FetcherContext>,
    /// The state is created when the first partition follows another broker.
    state: OnceLock<Arc<Mutex<FetchersState>>>,
}

#[derive(Default)]
struct FetchersState {
    /// The command channel of each fetcher that has been started.
    running: HashMap<FetcherId, UnboundedSender<FetcherCommand>>,
    /// The start time of each fetcher, and its count of responses.
    activity: HashMap<FetcherId, (Instant, Arc<AtomicU64>)>,
    assignments: HashMap<PartitionKey, Assignment>,
    stopped: bool,
}

/// A partition's assignment to a fetcher, as in the last command that was sent for it.
#[derive(Clone)]
struct Assignment {
    fetcher: FetcherId,
    leader_epoch: i32,
    partition: Arc<Partition>,
    progress: Arc<FetchProgress>,
}

/// Identifies a fetcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetcherId {
    /// The id of the broker that the fetcher fetches from.
    pub(super) broker: i32,
    /// The index among the fetchers for that broker, below `num.replica.fetchers`.
    pub(super) index: usize,
    pub(super) kind: FetcherKind,
}

/// The kind of partitions that a fetcher has. The names of the variants appear in the fetchers' metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum FetcherKind {
    /// The ordinary fetcher. A partition begins each leader epoch here or in [`Self::Synced`], unless the balancer is moving it to this
    /// broker, or it is compacted and outside the ISR.
    Current,
    /// The fetcher for partitions with `flush.messages`. It waits for the disk after each response.
    Synced,
    /// The fetcher for replicas that lack committed records. It keeps them until they are in the ISR.
    Backlog,
}

impl FetcherKind {
    pub(super) fn for_isr_member(partition: &Partition) -> Self {
        if partition.has_flush_messages() { Self::Synced } else { Self::Current }
    }
}

/// A fetcher's handle for passing a partition to the fetcher of another kind.
pub(super) struct PartitionTransfer(Weak<Mutex<FetchersState>>);

impl PartitionTransfer {
    /// Assigns the partition to the fetcher of `kind`. The caller must have no Fetch of the partition in flight, because the leader takes
    /// the fetch offset that arrives last as the follower's position.
    ///
    /// Returns `false` if `progress` belongs to an outdated assignment. The command for the newer assignment then decides.
    pub(super) fn assign_to(
        &self,
        context: &Arc<FetcherContext>,
        key: PartitionKey,
        progress: &Arc<FetchProgress>,
        kind: FetcherKind,
    ) -> bool {
        let Some(shared_state) = self.0.upgrade() else {
            return false;
        };
        let mut state = shared_state.lock();
        let Some(assignment) = state
            .assignments
            .get(&key)
            .filter(|assignment| Arc::ptr_eq(&assignment.progress, progress))
        else {
            return false;
        };
        let mut assignment = assignment.clone();
        assignment.fetcher.kind = kind;
        state.assign(key, assignment, context, &shared_state);
        true
    }
}

impl fmt::Debug for Fetchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.lock_if_created() {
            Some(state) => write!(f, "Fetchers({})", state.running.len()),
            None => f.write_str("Fetchers(never needed)"),
        }
    }
}

impl Fetchers {
    /// Sets the callback that restores a replica from remote storage through [`Partition::begin_at_tier`]. It must not block, and is called
    /// again for each retry of the fetch. Only the first callback that is set takes effect.
    pub fn on_moved_to_tier(&self, moved: Box<MovedToTierCallback>) {
        let _ = self.context.moved_to_tier.set(moved);
    }

    /// Sets the callback that recognizes the balancer's moves. It must not block. Only the first callback that is set takes effect.
    pub fn set_move_rate_callback(&self, rate: Box<MoveRateCallback>) {
        let _ = self.context.move_rate.set(rate);
    }

    pub fn new(settings: FetcherSettings, limits: FetcherLimits) -> Self {
        let (window, window_count) = settings.quota_window;
        let context = FetcherContext {
            settings,
            limits: ArcSwap::from_pointee(limits),
            throttle: Mutex::new(ReplicationQuota::new(clock::millis(window), window_count)),
            received_bytes: AtomicU64::new(0),
            lost_connections: Mutex::default(),
            clock_start: Instant::now(),
            moved_to_tier: OnceLock::new(),
            move_rate: OnceLock::new(),
            move_budget: Mutex::default(),
        };
        Self { context: Arc::new(context), state: OnceLock::new() }
    }

    /// Fetches these partitions from their current leaders. Stops fetching those that this broker leads, and those without a leader.
    ///
    /// It must be called within a tokio runtime, and may block on the disk.
    pub fn follow<'a>(&self, partitions: impl IntoIterator<Item = &'a Arc<Partition>>) {
        for partition in partitions {
            let leader = partition.leadership().leader;
            if self.state.get().is_some() || self.is_remote(leader) {
                self.follow_one(partition);
            }
        }
    }

    fn follow_one(&self, partition: &Arc<Partition>) {
        let mut state = self.lock();
        // The leadership is read under the lock, so that the later of two callers sees the newer leader.
        let leadership = partition.leadership();
        let name = partition.name();
        let key = (name.topic_id, name.index);
        // A replica that was moved away is about to be deleted, so it must not fetch: if it has been assigned again meanwhile, the leader
        // would count records as replicated that are about to be deleted.
        let is_replica = leadership.replicas.contains(&self.context.settings.node_id);
        // A replica that is suspended because its disk hangs must not fetch either, or it would be added to the ISR again.
        let is_followed =
            is_replica && self.is_remote(leadership.leader) && !partition.is_suspended();
        let fetcher = is_followed.then(|| FetcherId {
            broker: leadership.leader,
            index: self.fetcher_index(key),
            kind: match self.context.move_rate(partition) {
                Some(_) => FetcherKind::Backlog,
                // A compacted replica outside the ISR starts in the backlog fetcher. The first gap in its offsets would send it there
                // anyway, and waste a response.
                None if !partition.is_in_isr() && partition.log().settings().compact => {
                    FetcherKind::Backlog
                }
                None => FetcherKind::for_isr_member(partition),
            },
        });
        let leader_epoch = leadership.leader_epoch;
        if let Some(assignment) = state.assignments.get(&key) {
            let source = |id: FetcherId| (id.broker, id.index);
            if fetcher.map(source) == Some(source(assignment.fetcher))
                && assignment.leader_epoch == leader_epoch
            {
                return;
            }
            if Some(assignment.fetcher) != fetcher {
                state.send(assignment.fetcher, FetcherCommand::Leave(key));
            }
            state.assignments.remove(&key);
        }
        let Some(fetcher) = fetcher else { return };
        if state.stopped {
            return;
        }
        let now = (self.context.settings.now)();
        if let Err(err) = partition.begin_following(leader_epoch, now) {
            // The fetcher may still have the partition from the previous epoch.
            state.send(fetcher, FetcherCommand::Leave(key));
            // FencedLeaderEpoch means that there is already a newer epoch, for which another call follows.
            if !matches!(err, PartitionError::FencedLeaderEpoch) && !err.is_hung() {
                error!(partition = %name, %err, "cannot follow the partition's leader");
            }
            return;
        }
        let assignment = Assignment {
            fetcher,
            leader_epoch,
            partition: Arc::clone(partition),
            progress: Arc::default(),
        };
        state.assign(key, assignment, &self.context, self.state());
    }

    /// Changes the limits, and reassigns the partitions if the number of fetchers has changed. It must be called within a tokio runtime.
    pub fn set_limits(&self, limits: FetcherLimits) {
        let before = self.context.limits.swap(Arc::new(limits));
        if before.per_broker == limits.per_broker {
            return;
        }
        let followed = self.lock_if_created().map_or_else(Vec::new, |state| {
            state.assignments.values().map(|assignment| Arc::clone(&assignment.partition)).collect()
        });
        self.follow(&followed);
    }

    /// Stops all fetchers, and forgets their partitions. [`Self::follow`] starts new ones.
    pub(crate) fn discard_all(&self) {
        if let Some(mut state) = self.lock_if_created() {
            *state = FetchersState { stopped: state.stopped, ..FetchersState::default() };
        }
    }

    /// Stops all fetchers for good. They drop their requests in flight.
    pub fn stop(&self) {
        let mut state = self.lock();
        *state = FetchersState { stopped: true, ..FetchersState::default() };
    }

    /// Returns all partitions that are fetched from other brokers, in no particular order.
    pub fn followed(&self) -> Vec<FollowedPartition> {
        let Some(state) = self.lock_if_created() else {
            return Vec::new();
        };
        state
            .assignments
            .values()
            .map(|assignment| FollowedPartition {
                name: assignment.partition.name().clone(),
                leader: assignment.fetcher.broker,
                fetcher: assignment.fetcher.index,
                lag: assignment.progress.lag.load(Ordering::Relaxed),
                has_failed: assignment.progress.failed.load(Ordering::Relaxed),
            })
            .collect()
    }

    /// Returns the activity of the fetchers that have partitions, in no particular order.
    pub fn activity(&self) -> Vec<FetcherActivity> {
        let Some(state) = self.lock_if_created() else {
            return Vec::new();
        };
        let used: HashSet<FetcherId> =
            state.assignments.values().map(|assignment| assignment.fetcher).collect();
        state
            .activity
            .iter()
            .filter(|(id, _)| used.contains(id))
            .map(|(id, (started, fetches))| FetcherActivity {
                name: format!("{}-{}-{:?}", id.broker, id.index, id.kind),
                started: *started,
                fetches: fetches.load(Ordering::Relaxed),
            })
            .collect()
    }

    /// Counts the bytes that a repair has fetched for the partition. Returns how long the repair must wait to respect the replication quota
    /// and the rate limit for moves.
    pub fn record_repair_bytes(&self, partition: &Partition, bytes: usize) -> Duration {
        let context = &self.context;
        let now = context.now();
        let move_due = context.move_rate(partition).and_then(|rate| {
            let mut budget = context.move_budget.lock();
            budget.spend(bytes as u64, rate, now);
            budget.throttled_until(now)
        });
        let due = context.record_received(partition.name(), bytes).max(move_due);
        context.instant(due.unwrap_or(0)).saturating_duration_since(Instant::now())
    }

    /// Returns the total size of all fetched record batches.
    pub fn received_bytes(&self) -> u64 {
        self.context.received_bytes.load(Ordering::Relaxed)
    }

    /// Forgets the lost connections to the brokers for which `keep` returns `false`.
    pub(crate) fn retain_lost_connections(&self, keep: impl Fn(i32) -> bool) {
        self.context.lost_connections.lock().retain(|broker, _| keep(*broker));
    }

    /// Returns the leaders to which a fetcher has lost its connection within the last `period`. A loss is forgotten when the broker is
    /// fenced or registers again.
    pub fn disconnected_leaders(&self, period: Duration) -> Vec<i32> {
        let lost_connections = self.context.lost_connections.lock();
        lost_connections
            .iter()
            .filter(|(_, at)| at.elapsed() < period)
            .map(|(broker, _)| *broker)
            .collect()
    }

    /// Whether any partition follows another broker, or ever did.
    pub fn has_ever_followed(&self) -> bool {
        self.state.get().is_some()
    }

    /// Returns the number of fetchers that have exited while the broker runs. Only a bug makes one exit.
    pub fn dead_count(&self) -> usize {
        let Some(state) = self.lock_if_created() else { return 0 };
        state.running.values().filter(|fetcher| fetcher.is_closed()).count()
    }

    fn is_remote(&self, leader: i32) -> bool {
        leader != NO_LEADER && leader != self.context.settings.node_id
    }

    /// Returns the index of the fetcher that gets the partition.
    fn fetcher_index(&self, key: PartitionKey) -> usize {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let fetcher_count = self.context.limits.load().per_broker.max(1) as u64;
        usize::try_from(hasher.finish() % fetcher_count).unwrap_or(0)
    }

    fn state(&self) -> &Arc<Mutex<FetchersState>> {
        self.state.get_or_init(Arc::default)
    }

    fn lock(&self) -> MutexGuard<'_, FetchersState> {
        // A panic cannot leave the state half changed, because each change is one statement.
        self.state().lock()
    }

    /// Locks the state, or returns `None` if no partition has ever followed another broker.
    fn lock_if_created(&self) -> Option<MutexGuard<'_, FetchersState>> {
        let state = self.state.get()?;
        Some(state.lock())
    }
}

impl FetchersState {
    /// Sends the partition to its fetcher, and starts the fetcher if necessary. `shared_state` is the mutex that holds this state.
    fn assign(
        &mut self,
        key: PartitionKey,
        assignment: Assignment,
        context: &Arc<FetcherContext>,
        shared_state: &Arc<Mutex<FetchersState>>,
    ) {
        self.running.entry(assignment.fetcher).or_insert_with(|| {
            let (sender, commands) = unbounded_channel();
            let transfer = PartitionTransfer(Arc::downgrade(shared_state));
            let fetches = Arc::<AtomicU64>::default();
            self.activity.insert(assignment.fetcher, (Instant::now(), Arc::clone(&fetches)));
            network::run_queue::spawn(fetcher::run(
                Arc::clone(context),
                assignment.fetcher,
                transfer,
                fetches,
                commands,
            ));
            sender
        });
        self.assignments.insert(key, assignment.clone());
        self.send(
            assignment.fetcher,
            FetcherCommand::Follow(
                assignment.partition,
                assignment.leader_epoch,
                assignment.progress,
            ),
        );
    }

    fn send(&self, id: FetcherId, command: FetcherCommand) {
        if let Some(fetcher) = self.running.get(&id) {
            // A fetcher exits only when the broker shuts down.
            let _ = fetcher.send(command);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::{
        super::super::partition::tests::{NODE, leadership, partition},
        *,
    };

    thread_local! {
        /// An action that runs when the clock is next read.
        static ON_CLOCK_READ: RefCell<Option<Box<dyn FnOnce()>>> = const { RefCell::new(None) };
    }

    #[test]
    fn a_fetcher_does_not_keep_a_partition_whose_leader_changes_meanwhile() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        let fetchers = fetchers();
        let (sender, mut commands) = unbounded_channel();
        let id = FetcherId { broker: 2, index: 0, kind: FetcherKind::Current };
        fetchers.lock().running.insert(id, sender);
        let following = |epoch| crate::partition::Leadership {
            replicas: vec![2, NODE],
            ..leadership(2, epoch)
        };
        partition.set_leadership(following(4), 0);
        fetchers.follow([&partition]);
        assert!(matches!(commands.try_recv(), Ok(FetcherCommand::Follow(_, 4, _))));

        partition.set_leadership(following(5), 0);
        let led = Arc::clone(&partition);
        ON_CLOCK_READ.set(Some(Box::new(move || led.set_leadership(leadership(NODE, 6), 0))));
        fetchers.follow([&partition]);
        fetchers.follow([&partition]);
        assert!(matches!(commands.try_recv(), Ok(FetcherCommand::Leave(_))));
        assert!(commands.try_recv().is_err());
    }

    fn fetchers() -> Fetchers {
        let settings = FetcherSettings {
            node_id: NODE,
            broker_epoch: Arc::default(),
            address_of: Box::new(|_| None),
            security: ConnectionSecurity::default(),
            is_throttled: Box::new(|_| false),
            now: || {
                if let Some(action) = ON_CLOCK_READ.take() {
                    action();
                }
                0
            },
            wait_max: Duration::ZERO,
            min_bytes: 1,
            response_max_bytes: 1,
            partition_max_bytes: 1,
            backoff_max: Duration::ZERO,
            socket_timeout: Duration::ZERO,
            quota_window: (Duration::from_secs(1), 11),
            cached_bytes: None,
        };
        let limits = FetcherLimits { per_broker: 1, throttled_rate: None };
        Fetchers::new(settings, limits)
    }
}

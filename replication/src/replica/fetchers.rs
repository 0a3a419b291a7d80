//! Which partitions are fetched from which broker.
//!
//! A [fetcher](super::fetcher) is a task with its own connection to one leading broker. It starts with the first partition that
//! follows this broker. `num.replica.fetchers` fetchers share the partitions of one leading broker.
//!
//! Replicas that are behind have fetchers of their own ([`Lane`]). Their answers are large and come from the leader's disk. In
//! the same Fetch they would hold up the replicas in sync, and with them every producer with `acks=all`. So would partitions that wait for a flush.
//!
//! A broker that leads all of its partitions has no fetcher, and takes no lock here.

use std::{
    collections::{HashMap, HashSet},
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use cluster::NO_LEADER;
pub use cluster::settings::Limits;
use network::{clock, mutex::lock, stream::Security};
use storage::error::Kind;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tracing::error;

use super::{
    cache_releaser::Unreleased,
    fetcher,
    follower::{Key, Wanted},
    move_budget::Budget,
    throttle::Throttle,
};
use crate::partition::{Error as PartitionError, Name, Partition};

/// How this broker fetches from others.
pub struct Settings {
    pub node_id: i32,
    /// The epoch of this broker's registration; -1 before. Leaders admit a replica to the in-sync set only with the
    /// epoch that the cluster knows.
    pub broker_epoch: Arc<AtomicI64>,
    /// `host:port` of a broker on the inter-broker listener; `None` if the cluster knows no such address.
    pub address_of: Box<dyn Fn(i32) -> Option<String> + Send + Sync>,
    /// How connections to that listener are secured.
    pub security: Security,
    /// Does `follower.replication.throttled.replicas` name the partition's replica on this broker?
    pub is_throttled: Box<dyn Fn(&Name) -> bool + Send + Sync>,
    /// The wall clock (ms since the epoch).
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
    /// `replica.socket.timeout.ms`: how long an answer may take, on top of `wait_max`.
    pub patience: Duration,
    /// `replication.quota.window.size.seconds` and `replication.quota.window.num`
    pub quota_window: (Duration, usize),
    /// How many of the newest bytes of a followed log stay in the page cache; `None` leaves that to the kernel.
    pub cached_bytes: Option<u64>,
}

/// Is told of a partition whose next records the leader has only in remote storage, and of the request that has shown it.
pub type MovedToTier = dyn Fn(&Arc<Partition>, Wanted) + Send + Sync;

/// The bytes a second for all of the balancer's moves to this broker, if the partition is one of them.
#[doc(hidden)]
pub type MoveRate = dyn Fn(&Name) -> Option<u64> + Send + Sync;

/// What all fetchers share.
pub(super) struct Shared {
    pub(super) settings: Settings,
    limits: ArcSwap<Limits>,
    throttle: Mutex<Throttle>,
    received_bytes: AtomicU64,
    losses: Mutex<HashMap<i32, Instant>>,
    began: Instant,
    moved_to_tier: OnceLock<Box<MovedToTier>>,
    move_rate: OnceLock<Box<MoveRate>>,
    pub(super) moves: Mutex<Budget>,
}

impl Shared {
    pub(super) fn moved_to_tier(&self, partition: &Arc<Partition>, asked: Wanted) {
        if let Some(moved) = self.moved_to_tier.get() {
            moved(partition, asked);
        }
    }

    /// `None` unless the balancer is moving the partition to this broker.
    pub(super) fn move_rate(&self, partition: &Partition) -> Option<u64> {
        let rate = self.move_rate.get().filter(|_| !partition.is_in_isr())?;
        rate(partition.name())
    }

    /// Notes that a broker's connection has ended, or that a new one is refused.
    pub(super) fn lost(&self, broker: i32) {
        lock(&self.losses).insert(broker, Instant::now());
    }

    /// Notes that the broker answers again.
    pub(super) fn regained(&self, broker: i32) {
        lock(&self.losses).remove(&broker);
    }

    /// Counts bytes that were fetched for a partition. If it exceeds its quota, returns when it may be fetched again.
    pub(super) fn received(&self, name: &Name, bytes: usize) -> Option<i64> {
        let bytes = bytes as u64;
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        let limit = self.limits.load().throttled_rate?;
        if bytes == 0 || !(self.settings.is_throttled)(name) {
            return None;
        }
        let mut throttle = lock(&self.throttle);
        throttle.record(bytes, limit, self.now())
    }

    /// Milliseconds on a clock that never goes back.
    pub(super) fn now(&self) -> i64 {
        clock::millis(self.began.elapsed())
    }

    /// The instant of a time that [`Shared::now`] counts in.
    pub(super) fn instant(&self, at: i64) -> Instant {
        self.began + Duration::from_millis(u64::try_from(at).unwrap_or(0))
    }
}

/// What a fetcher is told to do.
pub(super) enum Command {
    /// Fetch the partition in this leader epoch.
    Follow(Arc<Partition>, i32, Arc<Progress>),
    /// Stop fetching the partition.
    Leave(Key),
}

/// What the fetcher reports of a partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    lag: AtomicI64,
    failed: AtomicBool,
    pub(super) unreleased: Unreleased,
}

impl Progress {
    pub(super) fn lags(&self, records: i64) {
        self.lag.store(records, Ordering::Relaxed);
    }

    pub(super) fn fail(&self) {
        self.failed.store(true, Ordering::Relaxed);
    }
}

/// A partition that this broker follows.
#[derive(Debug)]
pub struct Followed {
    pub name: Name,
    pub leader: i32,
    /// The number of the fetcher, among those that fetch from this leader.
    pub fetcher: usize,
    /// The number of committed records that are missing here.
    pub lag: i64,
    /// The partition is not fetched until there is a new leader epoch. The log says why.
    pub has_failed: bool,
}

/// How much a fetcher has worked.
#[derive(Debug)]
pub struct Activity {
    /// Tells it from the other fetchers of this broker.
    pub name: String,
    pub started: Instant,
    /// Fetch requests that got a response.
    pub fetches: u64,
}

pub struct Fetchers {
    shared: Arc<Shared>,
    /// Set when the first partition follows another broker.
    state: OnceLock<Arc<Mutex<State>>>,
}

#[derive(Default)]
struct State {
    running: HashMap<FetcherId, UnboundedSender<Command>>,
    /// When each has started, and its count of fetches.
    fetches: HashMap<FetcherId, (Instant, Arc<AtomicU64>)>,
    followed: HashMap<Key, Told>,
    stopped: bool,
}

/// The last command for a partition, and the fetcher that has it.
#[derive(Clone)]
struct Told {
    fetcher: FetcherId,
    leader_epoch: i32,
    partition: Arc<Partition>,
    progress: Arc<Progress>,
}

/// Which fetcher it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetcherId {
    /// The broker that it fetches from.
    pub(super) broker: i32,
    /// Its number, below `num.replica.fetchers`.
    pub(super) share: usize,
    pub(super) lane: Lane,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    /// A partition begins a leader epoch here or in [`Self::Synced`], unless the balancer is moving it to this broker, or it is a
    /// compacted one outside the ISR.
    Current,
    /// For partitions with `flush.messages`. Their fetcher waits for the disk after each response.
    Synced,
    /// For replicas that lack committed records, until they are in sync.
    Backlog,
}

impl Lane {
    pub(super) fn in_sync(partition: &Partition) -> Self {
        if partition.is_synced() { Self::Synced } else { Self::Current }
    }
}

/// How a fetcher gives a partition to the one in another lane.
pub(super) struct Handover(Weak<Mutex<State>>);

impl Handover {
    /// The caller must have no Fetch of the partition under way: the leader believes the position that it hears last.
    ///
    /// Returns `false` if `progress` is not that of the newest command for the partition. That command then says what to do.
    pub(super) fn give(
        &self,
        shared: &Arc<Shared>,
        key: Key,
        progress: &Arc<Progress>,
        lane: Lane,
    ) -> bool {
        let Some(all) = self.0.upgrade() else {
            return false;
        };
        let mut state = lock(&all);
        let Some(told) = state.followed.get(&key).filter(|it| Arc::ptr_eq(&it.progress, progress))
        else {
            return false;
        };
        let mut told = told.clone();
        told.fetcher.lane = lane;
        state.assign(key, told, shared, &all);
        true
    }
}

impl fmt::Debug for Fetchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.known() {
            Some(state) => write!(f, "Fetchers({})", state.running.len()),
            None => f.write_str("Fetchers(never needed)"),
        }
    }
}

impl Fetchers {
    /// Sets the function that begins a replica by [`Partition::begin_at_tier`]. It must not block, and is called again with each
    /// retry of the fetch. Only the first one that is set counts.
    pub fn on_moved_to_tier(&self, moved: Box<MovedToTier>) {
        let _ = self.shared.moved_to_tier.set(moved);
    }

    /// Sets the function that recognizes the balancer's moves. It must not block. Only the first one that is set counts.
    #[doc(hidden)]
    pub fn throttle_moves(&self, rate: Box<MoveRate>) {
        let _ = self.shared.move_rate.set(rate);
    }

    pub fn new(settings: Settings, limits: Limits) -> Self {
        let (span, spans_max) = settings.quota_window;
        let shared = Shared {
            settings,
            limits: ArcSwap::from_pointee(limits),
            throttle: Mutex::new(Throttle::new(clock::millis(span), spans_max)),
            received_bytes: AtomicU64::new(0),
            losses: Mutex::default(),
            began: Instant::now(),
            moved_to_tier: OnceLock::new(),
            move_rate: OnceLock::new(),
            moves: Mutex::default(),
        };
        Self { shared: Arc::new(shared), state: OnceLock::new() }
    }

    /// Fetches these partitions from the brokers that lead them now. Stops fetching those that this broker leads, and those
    /// without a leader. Needs tokio's runtime, and may wait for the disk.
    pub fn follow<'a>(&self, partitions: impl IntoIterator<Item = &'a Arc<Partition>>) {
        for partition in partitions {
            let leader = partition.leadership().leader;
            if self.state.get().is_some() || self.is_elsewhere(leader) {
                self.follow_one(partition);
            }
        }
    }

    fn follow_one(&self, partition: &Arc<Partition>) {
        let mut state = self.lock();
        // Read under the lock, so that the later of two callers has the newer leader.
        let leadership = partition.leadership();
        let name = partition.name();
        let key = (name.topic_id, name.index);
        // A replica that was moved away is about to be deleted. If its leader has added it again, it must not count those records.
        let is_replica = leadership.replicas.contains(&self.shared.settings.node_id);
        // A suspended replica that fetches would be added to the ISR again.
        let is_followed =
            is_replica && self.is_elsewhere(leadership.leader) && !partition.is_suspended();
        let fetcher = is_followed.then(|| FetcherId {
            broker: leadership.leader,
            share: self.share_of(key),
            lane: match self.shared.move_rate(partition) {
                Some(_) => Lane::Backlog,
                // A gap would send it there, and cost the first response.
                None if !partition.is_in_isr() && partition.log().config().compact => Lane::Backlog,
                None => Lane::in_sync(partition),
            },
        });
        let leader_epoch = leadership.leader_epoch;
        if let Some(told) = state.followed.get(&key) {
            let source = |it: FetcherId| (it.broker, it.share);
            if fetcher.map(source) == Some(source(told.fetcher))
                && told.leader_epoch == leader_epoch
            {
                return;
            }
            if Some(told.fetcher) != fetcher {
                state.tell(told.fetcher, Command::Leave(key));
            }
            state.followed.remove(&key);
        }
        let Some(fetcher) = fetcher else { return };
        if state.stopped {
            return;
        }
        let now = (self.shared.settings.now)();
        if let Err(err) = partition.begin_following(leader_epoch, now) {
            // The fetcher may still have the partition from the epoch before.
            state.tell(fetcher, Command::Leave(key));
            // Otherwise there is a newer epoch already, and another call for it.
            if !matches!(err, PartitionError::FencedLeaderEpoch) && err.kind() != Kind::Hung {
                error!(partition = %name, %err, "cannot follow the partition's leader");
            }
            return;
        }
        let told = Told {
            fetcher,
            leader_epoch,
            partition: Arc::clone(partition),
            progress: Arc::default(),
        };
        state.assign(key, told, &self.shared, self.state());
    }

    /// Changes the limits. Needs tokio's runtime.
    pub fn limit(&self, limits: Limits) {
        let before = self.shared.limits.swap(Arc::new(limits));
        if before.per_broker == limits.per_broker {
            return;
        }
        let followed = self.known().map_or_else(Vec::new, |state| {
            let told = state.followed.values();
            told.map(|told| Arc::clone(&told.partition)).collect()
        });
        self.follow(&followed);
    }

    /// Ends all fetchers, and forgets their partitions. [`Self::follow`] starts new ones.
    pub(crate) fn abandon(&self) {
        if let Some(mut state) = self.known() {
            *state = State { stopped: state.stopped, ..State::default() };
        }
    }

    /// Ends all fetchers. They drop their requests.
    pub fn stop(&self) {
        let mut state = self.lock();
        *state = State { stopped: true, ..State::default() };
    }

    /// All partitions that are fetched from other brokers, in no order.
    pub fn followed(&self) -> Vec<Followed> {
        let Some(state) = self.known() else {
            return Vec::new();
        };
        let followed = state.followed.values().map(|told| Followed {
            name: told.partition.name().clone(),
            leader: told.fetcher.broker,
            fetcher: told.fetcher.share,
            lag: told.progress.lag.load(Ordering::Relaxed),
            has_failed: told.progress.failed.load(Ordering::Relaxed),
        });
        followed.collect()
    }

    /// The fetchers that have partitions, in no order.
    pub fn activity(&self) -> Vec<Activity> {
        let Some(state) = self.known() else {
            return Vec::new();
        };
        let used: HashSet<FetcherId> = state.followed.values().map(|it| it.fetcher).collect();
        let fetchers = state.fetches.iter().filter(|(id, _)| used.contains(id));
        let activity = fetchers.map(|(id, (started, fetches))| Activity {
            name: format!("{}-{}-{:?}", id.broker, id.share, id.lane),
            started: *started,
            fetches: fetches.load(Ordering::Relaxed),
        });
        activity.collect()
    }

    /// Counts bytes that a repair has fetched for the partition. Returns how long it must wait for the replication throttle, and for the
    /// balancer's limit.
    #[doc(hidden)]
    pub fn count_repair(&self, partition: &Partition, bytes: usize) -> Duration {
        let shared = &self.shared;
        let now = self.shared.now();
        let move_due = shared.move_rate(partition).and_then(|rate| {
            let mut budget = lock(&shared.moves);
            budget.spend(bytes as u64, rate, now);
            budget.due(now)
        });
        let due = shared.received(partition.name(), bytes).max(move_due);
        shared.instant(due.unwrap_or(0)).saturating_duration_since(Instant::now())
    }

    /// The total size of all fetched record batches.
    pub fn received_bytes(&self) -> u64 {
        self.shared.received_bytes.load(Ordering::Relaxed)
    }

    /// Forgets that fetchers have lost a broker, unless `keep` holds for its id.
    pub(crate) fn retain_losses(&self, keep: impl Fn(i32) -> bool) {
        lock(&self.shared.losses).retain(|broker, _| keep(*broker));
    }

    /// Brokers that lead partitions, and that fetchers have lost within this time. A loss ends when its broker is fenced or registers again.
    pub fn lost_within(&self, time: Duration) -> Vec<i32> {
        let losses = lock(&self.shared.losses);
        let lost = losses.iter().filter(|(_, at)| at.elapsed() < time);
        lost.map(|(broker, _)| *broker).collect()
    }

    /// Does any partition follow another broker, or did one ever?
    pub fn are_needed(&self) -> bool {
        self.state.get().is_some()
    }

    /// Fetchers that have ended while the broker runs. Only a bug ends one.
    pub fn dead(&self) -> usize {
        let Some(state) = self.known() else { return 0 };
        let dead = state.running.values().filter(|fetcher| fetcher.is_closed());
        dead.count()
    }

    fn is_elsewhere(&self, leader: i32) -> bool {
        leader != NO_LEADER && leader != self.shared.settings.node_id
    }

    /// The number of the fetcher that gets the partition.
    fn share_of(&self, key: Key) -> usize {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let shares = self.shared.limits.load().per_broker.max(1) as u64;
        usize::try_from(hasher.finish() % shares).unwrap_or(0)
    }

    fn state(&self) -> &Arc<Mutex<State>> {
        self.state.get_or_init(Arc::default)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A panic cannot leave half a change behind: each is one statement.
        lock(self.state())
    }

    /// `None` if no partition has ever followed another broker.
    fn known(&self) -> Option<MutexGuard<'_, State>> {
        let state = self.state.get()?;
        Some(lock(state))
    }
}

impl State {
    /// Gives the partition to its fetcher, which is started if it does not run. `own` is where this state is.
    fn assign(&mut self, key: Key, told: Told, shared: &Arc<Shared>, own: &Arc<Mutex<State>>) {
        self.running.entry(told.fetcher).or_insert_with(|| {
            let (sender, commands) = unbounded_channel();
            let handover = Handover(Arc::downgrade(own));
            let fetches = Arc::<AtomicU64>::default();
            self.fetches.insert(told.fetcher, (Instant::now(), Arc::clone(&fetches)));
            network::run_queue::spawn(fetcher::run(
                Arc::clone(shared),
                told.fetcher,
                handover,
                fetches,
                commands,
            ));
            sender
        });
        self.followed.insert(key, told.clone());
        self.tell(told.fetcher, Command::Follow(told.partition, told.leader_epoch, told.progress));
    }

    fn tell(&self, id: FetcherId, command: Command) {
        if let Some(fetcher) = self.running.get(&id) {
            // A fetcher ends only when the broker stops.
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
        /// What happens when the clock is read the next time.
        static MEANWHILE: RefCell<Option<Box<dyn FnOnce()>>> = const { RefCell::new(None) };
    }

    #[test]
    fn a_fetcher_does_not_keep_a_partition_whose_leader_changes_meanwhile() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        let fetchers = fetchers();
        let (sender, mut commands) = unbounded_channel();
        let id = FetcherId { broker: 2, share: 0, lane: Lane::Current };
        fetchers.lock().running.insert(id, sender);
        let following = |epoch| crate::partition::Leadership {
            replicas: vec![2, NODE],
            ..leadership(2, epoch)
        };
        partition.lead(following(4), 0);
        fetchers.follow([&partition]);
        assert!(matches!(commands.try_recv(), Ok(Command::Follow(_, 4, _))));

        partition.lead(following(5), 0);
        let led = Arc::clone(&partition);
        MEANWHILE.set(Some(Box::new(move || led.lead(leadership(NODE, 6), 0))));
        fetchers.follow([&partition]);
        fetchers.follow([&partition]);
        assert!(matches!(commands.try_recv(), Ok(Command::Leave(_))));
        assert!(commands.try_recv().is_err());
    }

    fn fetchers() -> Fetchers {
        let settings = Settings {
            node_id: NODE,
            broker_epoch: Arc::default(),
            address_of: Box::new(|_| None),
            security: Security::default(),
            is_throttled: Box::new(|_| false),
            now: || {
                if let Some(happens) = MEANWHILE.take() {
                    happens();
                }
                0
            },
            wait_max: Duration::ZERO,
            min_bytes: 1,
            response_max_bytes: 1,
            partition_max_bytes: 1,
            backoff_max: Duration::ZERO,
            patience: Duration::ZERO,
            quota_window: (Duration::from_secs(1), 11),
            cached_bytes: None,
        };
        let limits = Limits { per_broker: 1, throttled_rate: None };
        Fetchers::new(settings, limits)
    }
}

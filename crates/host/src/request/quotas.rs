//! The enforcement of client quotas: each client's usage on this broker, and its throttle time.
//!
//! ```text
//! request -> QuotaUsage (only while there are quotas) -> handler -> charge -> response, with its throttle time
//!                                                                      |
//!                                               the connection is not read for as long
//! ```
//!
//! Each broker enforces the limits on its own, as in Apache Kafka. Without any quota, a request costs one atomic load.

mod stats;
pub mod throttle_time;
mod usage;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use cluster::{ClusterImage, PersistentMap, QuotaEntity};
use config::QuotaWindows;
use kafka_protocol::protocol::StrBytes;
use network::clock;
use parking_lot::Mutex;
use security::{
    principal::Principal,
    quotas::{
        buckets::QuotaBuckets, key::QuotaKey, rate::SampledRate, rules::QuotaRules,
        tokens::TokenBucket,
    },
};

use self::stats::ThrottleStats;
pub use self::{
    stats::ThrottledClient,
    usage::{FetchVerdict, QuotaUsage, Throttling},
};

/// The longest throttle time for `request_percentage` and for connection rates, in spans of the quota window, as in Apache Kafka. Those
/// quotas recover by themselves.
const THROTTLE_SPANS_MAX: i64 = 1;

pub struct ClientQuotas {
    /// Whether any user or client id has a quota.
    has_clients: AtomicBool,
    /// Whether any IP address has a quota.
    has_addresses: AtomicBool,
    applied: ArcSwap<AppliedQuotas>,
    windows: QuotaWindows,
    produce_bytes: Mutex<QuotaBuckets<SampledRate>>,
    fetch_bytes: Mutex<QuotaBuckets<SampledRate>>,
    /// The thread time that clients have used, for `request_percentage`.
    thread_time: Mutex<QuotaBuckets<SampledRate>>,
    mutations: Mutex<QuotaBuckets<TokenBucket>>,
    address_connections: Mutex<QuotaBuckets<SampledRate>>,
    /// The rate of new connections from all addresses.
    broker_connections: Mutex<SampledRate>,
    stats: Mutex<ThrottleStats>,
}

/// The quota rules in force, and the part of the cluster image that they were built from.
#[derive(Default)]
struct AppliedQuotas {
    quotas: PersistentMap<QuotaEntity, BTreeMap<String, f64>>,
    rules: QuotaRules,
}

impl ClientQuotas {
    pub fn new(windows: QuotaWindows) -> Self {
        Self {
            has_clients: AtomicBool::new(false),
            has_addresses: AtomicBool::new(false),
            applied: ArcSwap::default(),
            windows,
            produce_bytes: Mutex::default(),
            fetch_bytes: Mutex::default(),
            thread_time: Mutex::default(),
            mutations: Mutex::default(),
            address_connections: Mutex::default(),
            broker_connections: Mutex::default(),
            stats: Mutex::default(),
        }
    }

    /// Puts the quotas of this image in force.
    pub fn follow(&self, image: &ClusterImage) {
        let quotas = image.quotas();
        let applied = self.applied.load_full();
        // An image that was read from a snapshot shares nothing with the last one. It is kept even if its quotas are the same.
        let changes = quotas.changes_since(&applied.quotas, BTreeMap::eq);
        let mut rules = applied.rules.clone();
        for (entity, _, limits) in changes {
            rules.set(entity, limits.unwrap_or(&BTreeMap::new()));
        }
        let of_clients = |key: &QuotaKey| !key.applies_to_addresses() && rules.has(*key);
        let has_clients = QuotaKey::ALL.iter().any(of_clients);
        let has_addresses = rules.has_addresses();
        self.applied.store(Arc::new(AppliedQuotas { quotas: quotas.clone(), rules }));
        self.has_clients.store(has_clients, Relaxed);
        self.has_addresses.store(has_addresses, Relaxed);
    }

    /// Returns the usage that a request of `size` bytes is charged to, or `None` while no client quota is set.
    pub fn usage(
        self: &Arc<Self>,
        principal: &Principal,
        client_id: Option<&StrBytes>,
        size: usize,
    ) -> Option<Arc<QuotaUsage>> {
        if !self.has_clients.load(Relaxed) {
            return None;
        }
        let client =
            QuotaClient { user: principal.clone(), id: client_id.cloned().unwrap_or_default() };
        Some(Arc::new(QuotaUsage::new(Arc::clone(self), client, size)))
    }

    /// Records a client's bytes against one quota, and returns the throttle time.
    #[expect(clippy::cast_precision_loss, reason = "bytes of a request")]
    fn charge_bytes(&self, key: QuotaKey, client: &QuotaClient, bytes: usize) -> Duration {
        let buckets = match key {
            QuotaKey::ProducerByteRate => &self.produce_bytes,
            _ => &self.fetch_bytes,
        };
        self.charge(key, buckets, client, bytes as f64, i64::MAX)
    }

    /// Records a client's thread time against `request_percentage`, and returns the throttle time. That is zero unless `may_throttle` is
    /// set.
    fn charge_time(&self, client: &QuotaClient, time: Duration, may_throttle: bool) -> Duration {
        let percent = time.as_secs_f64() * 100.0;
        let longest_ms =
            if may_throttle { THROTTLE_SPANS_MAX * self.windows.clients.span_ms } else { 0 };
        let key = QuotaKey::RequestPercentage;
        self.charge(key, &self.thread_time, client, percent, longest_ms)
    }

    fn charge(
        &self,
        key: QuotaKey,
        buckets: &Mutex<QuotaBuckets<SampledRate>>,
        client: &QuotaClient,
        amount: f64,
        longest_ms: i64,
    ) -> Duration {
        let applied = self.applied.load();
        let user = client.user.name();
        let id = &*client.id;
        let Some(rule) = applied.rules.of(key, user, id) else {
            return Duration::ZERO;
        };
        let window = self.windows.clients;
        let now = clock::steady_now();
        let throttle_ms = {
            let mut buckets = buckets.lock();
            let rate = buckets.of((rule.user, rule.client_id), now, window);
            rate.record(amount, rule.limit, now, window).min(longest_ms)
        };
        self.record_throttle(key, rule.user, rule.client_id, throttle_ms, now)
    }

    /// Refunds the bytes of a Fetch response that was not sent.
    #[expect(clippy::cast_precision_loss, reason = "bytes of a response")]
    fn refund_fetch(&self, client: &QuotaClient, bytes: usize) {
        let key = QuotaKey::ConsumerByteRate;
        self.charge(key, &self.fetch_bytes, client, -(bytes as f64), 0);
    }

    /// Returns the most bytes that a Fetch response may have. A larger one would exceed the quota, and be withheld, each time.
    fn fetch_max(&self, client: &QuotaClient) -> Option<usize> {
        let applied = self.applied.load();
        let user = client.user.name();
        let id = &*client.id;
        let rule = applied.rules.of(QuotaKey::ConsumerByteRate, user, id)?;
        let seconds = Duration::from_millis(self.windows.clients.shortest_ms().unsigned_abs());
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "`as` saturates"
        )]
        Some((rule.limit * seconds.as_secs_f64()) as usize)
    }

    /// Charges the creation or deletion of partitions to `controller_mutation_rate`, and returns the throttle time. The partitions are
    /// counted only if that is zero. With `is_permissive` they are counted in any case.
    #[expect(clippy::cast_precision_loss, reason = "partitions")]
    pub fn charge_mutations(
        &self,
        principal: &Principal,
        client_id: Option<&StrBytes>,
        partitions: usize,
        is_permissive: bool,
    ) -> Duration {
        let applied = self.applied.load();
        let id = client_id.map_or("", |id| &**id);
        let key = QuotaKey::ControllerMutationRate;
        let Some(rule) = applied.rules.of(key, principal.name(), id) else {
            return Duration::ZERO;
        };
        let window = self.windows.mutations;
        let now = clock::steady_now();
        let throttle_ms = {
            let mut buckets = self.mutations.lock();
            let tokens = buckets.of((rule.user, rule.client_id), now, window);
            let before_ms = tokens.wait_ms(rule.limit, now, window);
            if before_ms == 0 || is_permissive {
                tokens.take(partitions as f64, rule.limit, now);
            }
            if is_permissive { tokens.wait_ms(rule.limit, now, window) } else { before_ms }
        };
        self.record_throttle(key, rule.user, rule.client_id, throttle_ms, now)
    }

    /// Charges a new connection to its address. If the address has exceeded its rate, the connection is not counted, and the result is the
    /// time for which to hold it open before closing it.
    pub fn charge_address_connection(&self, address: IpAddr) -> Duration {
        if !self.has_addresses.load(Relaxed) {
            return Duration::ZERO;
        }
        let applied = self.applied.load();
        let Some(limit) = applied.rules.of_address(address) else {
            return Duration::ZERO;
        };
        let window = self.windows.clients;
        let now = clock::steady_now();
        let longest_ms = THROTTLE_SPANS_MAX * window.span_ms;
        let mut buckets = self.address_connections.lock();
        let rate = buckets.of(address, now, window);
        let throttle_ms = rate.record(1.0, limit, now, window).min(longest_ms);
        if 0 < throttle_ms {
            rate.record(-1.0, limit, now, window);
        }
        milliseconds(throttle_ms)
    }

    /// Refunds a connection that [`Self::charge_address_connection`] has counted, and that has turned out to be a node's.
    pub fn refund_connection(&self, address: IpAddr) {
        if let Some(limit) = self.applied.load().rules.of_address(address) {
            let window = self.windows.clients;
            let now = clock::steady_now();
            let mut buckets = self.address_connections.lock();
            let rate = buckets.of(address, now, window);
            rate.record(-1.0, limit, now, window);
        }
    }

    /// Charges a new connection to the whole broker's `limit` of connections per second. Returns the time for which to accept no other.
    pub fn charge_broker_connection(&self, limit: f64) -> Duration {
        self.charge_listener_connection(&mut self.broker_connections.lock(), limit)
    }

    /// Charges a new connection to one listener's `limit` of connections per second. `rate` counts that listener's connections.
    pub fn charge_listener_connection(&self, rate: &mut SampledRate, limit: f64) -> Duration {
        let window = self.windows.clients;
        let now = clock::steady_now();
        let longest_ms = THROTTLE_SPANS_MAX * window.span_ms;
        let throttle_ms = rate.record(1.0, limit, now, window);
        milliseconds(throttle_ms.min(longest_ms))
    }

    /// Records a throttle time in the statistics, and returns it as a duration.
    fn record_throttle(
        &self,
        key: QuotaKey,
        user: Option<&str>,
        client_id: Option<&str>,
        throttle_ms: i64,
        now: i64,
    ) -> Duration {
        let throttle_time = milliseconds(throttle_ms);
        if !throttle_time.is_zero() {
            self.stats.lock().add(key, user, client_id, throttle_time, now);
        }
        throttle_time
    }

    /// Returns the clients that were throttled recently, with their total throttle times.
    pub fn throttled_clients(&self) -> Vec<ThrottledClient> {
        self.stats.lock().all(clock::steady_now())
    }
}

/// The user and client id that a request is charged to.
struct QuotaClient {
    user: Principal,
    id: StrBytes,
}

fn milliseconds(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

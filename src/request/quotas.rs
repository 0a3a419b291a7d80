//! Client quotas, as this broker enforces them: each client's usage here, and how long it must wait.
//!
//! ```text
//! request -> QuotaUsage (only while there are quotas) -> handler -> charge -> response, with its throttle time
//!                                                                      |
//!                                               the connection is not read for as long
//! ```
//!
//! Limits count for each broker alone, as in Apache Kafka. Without any quota a request costs one look at a flag.

mod stats;
pub(crate) mod throttle_time;
mod usage;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use cluster::{ClusterImage, Map, QuotaEntity};
use config::QuotaWindows;
use kafka_protocol::protocol::StrBytes;
use network::{clock, mutex::lock};
use security::{
    principal::Principal,
    quotas::{buckets::Buckets, key::Key, rate::Rate, rules::Rules, tokens::Tokens},
};

use self::stats::Stats;
pub(crate) use self::{
    stats::Waited,
    usage::{QuotaUsage, Throttling, Verdict},
};

/// The longest wait for request time and for connections: one span of the window, as in Apache Kafka. Those quotas recover by
/// themselves.
const SHORT_WAIT_SPANS: i64 = 1;

pub(crate) struct Quotas {
    /// Is there a quota for users or client ids?
    has_clients: AtomicBool,
    /// Is there one for addresses?
    has_addresses: AtomicBool,
    followed: ArcSwap<Followed>,
    windows: QuotaWindows,
    produced: Mutex<Buckets<Rate>>,
    fetched: Mutex<Buckets<Rate>>,
    /// Time of threads.
    worked: Mutex<Buckets<Rate>>,
    mutated: Mutex<Buckets<Tokens>>,
    connected: Mutex<Buckets<Rate>>,
    /// New connections from all addresses.
    accepted: Mutex<Rate>,
    stats: Mutex<Stats>,
}

/// The rules, and the part of the cluster image that they were made of.
#[derive(Default)]
struct Followed {
    quotas: Map<QuotaEntity, BTreeMap<String, f64>>,
    rules: Rules,
}

impl Quotas {
    pub(crate) fn new(windows: QuotaWindows) -> Self {
        Self {
            has_clients: AtomicBool::new(false),
            has_addresses: AtomicBool::new(false),
            followed: ArcSwap::default(),
            windows,
            produced: Mutex::default(),
            fetched: Mutex::default(),
            worked: Mutex::default(),
            mutated: Mutex::default(),
            connected: Mutex::default(),
            accepted: Mutex::default(),
            stats: Mutex::default(),
        }
    }

    /// From now on the quotas of this image hold.
    pub(crate) fn follow(&self, image: &ClusterImage) {
        let quotas = image.quotas();
        let followed = self.followed.load_full();
        // An image that was read from a snapshot shares nothing with the last one. It is kept even if its quotas are the same.
        let changes = quotas.changes_since(&followed.quotas, BTreeMap::eq);
        let mut rules = followed.rules.clone();
        for (entity, _, limits) in changes {
            rules.set(entity, limits.unwrap_or(&BTreeMap::new()));
        }
        let of_clients = |key: &Key| !key.is_of_addresses() && rules.has(*key);
        let has_clients = Key::ALL.iter().any(of_clients);
        let has_addresses = rules.has_addresses();
        self.followed.store(Arc::new(Followed { quotas: quotas.clone(), rules }));
        self.has_clients.store(has_clients, Relaxed);
        self.has_addresses.store(has_addresses, Relaxed);
    }

    /// The usage that a request is charged to; `None` while no quota is set.
    pub(crate) fn usage(
        self: &Arc<Self>,
        principal: &Principal,
        client_id: Option<&StrBytes>,
        size: usize,
    ) -> Option<Arc<QuotaUsage>> {
        if !self.has_clients.load(Relaxed) {
            return None;
        }
        let client = Client { user: principal.clone(), id: client_id.cloned().unwrap_or_default() };
        Some(Arc::new(QuotaUsage::new(Arc::clone(self), client, size)))
    }

    /// Records a client's bytes against one quota, and returns how long it must wait.
    #[expect(clippy::cast_precision_loss, reason = "bytes of a request")]
    fn charge_bytes(&self, key: Key, client: &Client, bytes: usize) -> Duration {
        let buckets = match key {
            Key::ProducerByteRate => &self.produced,
            _ => &self.fetched,
        };
        self.charge(key, buckets, client, bytes as f64, i64::MAX)
    }

    /// The same for time of this broker's threads. Without `is_told` the client does not wait for it now.
    fn charge_time(&self, client: &Client, time: Duration, is_told: bool) -> Duration {
        let percent = time.as_secs_f64() * 100.0;
        let longest_ms = if is_told { SHORT_WAIT_SPANS * self.windows.clients.span_ms } else { 0 };
        let key = Key::RequestPercentage;
        self.charge(key, &self.worked, client, percent, longest_ms)
    }

    fn charge(
        &self,
        key: Key,
        buckets: &Mutex<Buckets<Rate>>,
        client: &Client,
        amount: f64,
        longest_ms: i64,
    ) -> Duration {
        let followed = self.followed.load();
        let user = client.user.name();
        let id = &*client.id;
        let Some(rule) = followed.rules.of(key, user, id) else {
            return Duration::ZERO;
        };
        let window = self.windows.clients;
        let now = clock::steady_now();
        let waits_ms = {
            let mut buckets = lock(buckets);
            let rate = buckets.of((rule.user, rule.client_id), now, window);
            rate.record(amount, rule.limit, now, window).min(longest_ms)
        };
        self.waits(key, rule.user, rule.client_id, waits_ms, now)
    }

    /// Refunds the bytes of a Fetch response that was not sent.
    #[expect(clippy::cast_precision_loss, reason = "bytes of a response")]
    fn give_back(&self, client: &Client, bytes: usize) {
        let key = Key::ConsumerByteRate;
        self.charge(key, &self.fetched, client, -(bytes as f64), 0);
    }

    /// The most bytes that a Fetch response may have: a larger one would be thrown away each time.
    fn fetch_max(&self, client: &Client) -> Option<usize> {
        let followed = self.followed.load();
        let user = client.user.name();
        let id = &*client.id;
        let rule = followed.rules.of(Key::ConsumerByteRate, user, id)?;
        let seconds = Duration::from_millis(self.windows.clients.shortest_ms().unsigned_abs());
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "`as` saturates"
        )]
        Some((rule.limit * seconds.as_secs_f64()) as usize)
    }

    /// May a client create or delete partitions? Returns how long it must wait before it may: zero if it may now, and then
    /// they are counted. With `must` they are counted in any case.
    #[expect(clippy::cast_precision_loss, reason = "partitions")]
    pub(crate) fn mutate(
        &self,
        principal: &Principal,
        client_id: Option<&StrBytes>,
        partitions: usize,
        must: bool,
    ) -> Duration {
        let followed = self.followed.load();
        let id = client_id.map_or("", |id| &**id);
        let key = Key::ControllerMutationRate;
        let Some(rule) = followed.rules.of(key, principal.name(), id) else {
            return Duration::ZERO;
        };
        let window = self.windows.mutations;
        let now = clock::steady_now();
        let waits_ms = {
            let mut buckets = lock(&self.mutated);
            let tokens = buckets.of((rule.user, rule.client_id), now, window);
            let before_ms = tokens.wait_ms(rule.limit, now, window);
            if before_ms == 0 || must {
                tokens.take(partitions as f64, rule.limit, now);
            }
            if must { tokens.wait_ms(rule.limit, now, window) } else { before_ms }
        };
        self.waits(key, rule.user, rule.client_id, waits_ms, now)
    }

    /// Counts a new connection. If its address has opened too many, returns how long to hold it before it is closed; it does
    /// not count then.
    pub(crate) fn connect(&self, address: IpAddr) -> Duration {
        if !self.has_addresses.load(Relaxed) {
            return Duration::ZERO;
        }
        let followed = self.followed.load();
        let Some(limit) = followed.rules.of_address(address) else {
            return Duration::ZERO;
        };
        let window = self.windows.clients;
        let now = clock::steady_now();
        let longest_ms = SHORT_WAIT_SPANS * window.span_ms;
        let mut buckets = lock(&self.connected);
        let rate = buckets.of(address, now, window);
        let waits_ms = rate.record(1.0, limit, now, window).min(longest_ms);
        if 0 < waits_ms {
            rate.record(-1.0, limit, now, window);
        }
        milliseconds(waits_ms)
    }

    /// Refunds a connection that [`Self::connect`] has counted, and that has turned out to be a node's.
    pub(crate) fn refund_connection(&self, address: IpAddr) {
        if let Some(limit) = self.followed.load().rules.of_address(address) {
            let window = self.windows.clients;
            let now = clock::steady_now();
            let mut buckets = lock(&self.connected);
            let rate = buckets.of(address, now, window);
            rate.record(-1.0, limit, now, window);
        }
    }

    /// Counts a new connection from anywhere. Returns how long to accept no other, by `limit` connections a second.
    pub(crate) fn accept(&self, limit: f64) -> Duration {
        self.accept_at(&mut lock(&self.accepted), limit)
    }

    /// The same for one listener, whose connections `rate` counts.
    pub(crate) fn accept_at(&self, rate: &mut Rate, limit: f64) -> Duration {
        let window = self.windows.clients;
        let now = clock::steady_now();
        let longest_ms = SHORT_WAIT_SPANS * window.span_ms;
        let waits_ms = rate.record(1.0, limit, now, window);
        milliseconds(waits_ms.min(longest_ms))
    }

    fn waits(
        &self,
        key: Key,
        user: Option<&str>,
        client_id: Option<&str>,
        waits_ms: i64,
        now: i64,
    ) -> Duration {
        let waits = milliseconds(waits_ms);
        if !waits.is_zero() {
            lock(&self.stats).add(key, user, client_id, waits, now);
        }
        waits
    }

    /// The clients that were throttled lately, and for how long in all.
    pub(crate) fn waited(&self) -> Vec<Waited> {
        lock(&self.stats).all(clock::steady_now())
    }
}

/// The user and client id that a request is charged to.
struct Client {
    user: Principal,
    id: StrBytes,
}

fn milliseconds(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

//! The activity of one connection, for the console.
//!
//! Only the connection's task updates the counters, so a request costs a few relaxed loads and stores. The lock guards the fields that
//! rarely change.

mod failures;

use std::{
    cmp::Reverse,
    hash::{BuildHasher, Hash},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use console::reports::{
    connections::{ClientConnection, LastError, Throttling, TopicWrites, Traffic},
    events::EventClient,
};
use network::clock;
use parking_lot::Mutex;
use protocol::api::ApiKey;
use security::principal::Principal;
use uuid::Uuid;

use super::events::{RecentEvents, TEXT_MAX, cut};

/// The interval between the samples that rates are computed from.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The most topics whose writes a connection remembers.
const TOPICS_MAX: usize = 4;

/// The size limits in bytes of a client id, and of the client software's name and version.
const CLIENT_ID_MAX: usize = 256;
const SOFTWARE_MAX: usize = 64;

#[derive(Debug)]
pub struct ConnectionActivity {
    pub address: SocketAddr,
    pub listener: Arc<str>,
    events: Arc<RecentEvents>,
    opened_ms: i64,
    last_request_ms: AtomicI64,
    totals: Traffic<AtomicU64>,
    /// The number of responses that are not [for bootstrapping](is_for_bootstrap), and the total time of their requests in microseconds.
    served: [AtomicU64; 2],
    topics: [TopicSlot; TOPICS_MAX],
    /// A batch was refused here for a partition that this broker did not have, so no partition knows of that refusal.
    pub has_missed_partition: AtomicBool,
    /// The connection comes from another node. Nodes provoke errors on purpose, and are not clients of the cluster.
    is_node: AtomicBool,
    /// The number of groups that the client has described, less its offset resets. The audit log tells tools from consumers by it.
    described_groups: AtomicU64,
    state: Mutex<ConnectionDetails>,
}

#[derive(Debug, Default)]
struct TopicSlot {
    /// The topic's [`topic_key`].
    key: AtomicU64,
    /// The time of the last write, or 0 while the slot is unused.
    last_ms: AtomicI64,
    bytes: AtomicU64,
}

#[derive(Debug)]
struct ConnectionDetails {
    principal: Principal,
    client_id: Box<str>,
    software: Box<str>,
    /// The time, the API and the code of the last error.
    last_error: Option<(i64, ApiKey, i16)>,
    /// The time and the API of the last delay, and the sum of all delays in milliseconds.
    throttling: Option<(i64, ApiKey, i64)>,
    /// The last two samples with their times, the older first.
    samples: [(i64, Traffic<u64>); 2],
    /// The values of [`ConnectionActivity::served`] at those samples.
    served: [[u64; 2]; 2],
}

/// Folds a topic id into 64 bits, to fit an atomic. Ids are random, so keys do not collide in practice.
pub fn topic_key(id: Uuid) -> u64 {
    let (high, low) = id.as_u64_pair();
    high ^ low
}

impl ConnectionActivity {
    pub fn new(events: &Arc<RecentEvents>, address: SocketAddr, listener: &Arc<str>) -> Arc<Self> {
        let now = clock::now();
        Arc::new(Self {
            address,
            listener: Arc::clone(listener),
            events: Arc::clone(events),
            opened_ms: now,
            last_request_ms: AtomicI64::new(now),
            totals: Traffic::default(),
            served: Default::default(),
            topics: Default::default(),
            has_missed_partition: AtomicBool::new(false),
            is_node: AtomicBool::new(false),
            described_groups: AtomicU64::new(0),
            state: Mutex::new(ConnectionDetails {
                principal: Principal::anonymous(),
                client_id: Box::default(),
                software: Box::default(),
                last_error: None,
                throttling: None,
                samples: [(now, Traffic::default()); 2],
                served: Default::default(),
            }),
        })
    }

    /// Samples the totals. Call it once in every [`SAMPLE_INTERVAL`].
    pub fn sample(&self, now: i64) {
        let ConnectionDetails { samples, served, .. } = &mut *self.state.lock();
        *samples = [samples[1], (now, self.totals())];
        *served = [served[1], self.served()];
    }

    pub fn set_node(&self) {
        self.is_node.store(true, Relaxed);
    }

    pub fn is_node(&self) -> bool {
        self.is_node.load(Relaxed)
    }

    pub fn count_described_groups(&self, count: usize) {
        add(&self.described_groups, count);
    }

    /// Subtracts one from the count of described groups. Returns `false` if the count was already 0.
    pub fn take_described_group(&self) -> bool {
        let count = self.described_groups.load(Relaxed);
        self.described_groups.store(count.saturating_sub(1), Relaxed);
        0 < count
    }

    pub fn set_principal(&self, principal: &Principal) {
        self.state.lock().principal = principal.clone();
    }

    pub fn set_client_id(&self, id: Option<&str>) {
        self.state.lock().client_id = cut(id.unwrap_or_default(), CLIENT_ID_MAX).into();
    }

    pub fn set_software(&self, name: &str, version: &str) {
        let name = cut(name, SOFTWARE_MAX);
        let version = cut(version, SOFTWARE_MAX);
        self.state.lock().software = format!("{name} {version}").into();
    }

    /// Returns the client software's name and version, separated by a space. The text is empty if the client has named none.
    pub fn software(&self) -> Box<str> {
        self.state.lock().software.clone()
    }

    /// Calls `record` with the hash of `key` and this client, and with a function that describes the client. The connections of one
    /// client on one host have the same hashes, so their repeats are merged.
    pub(super) fn with_client(
        &self,
        key: impl Hash,
        record: impl FnOnce(&RecentEvents, u64, &dyn Fn() -> EventClient),
    ) {
        let (state, host) = (self.state.lock(), self.address.ip());
        let key = (&state.client_id, &state.principal, host, key);
        record(&self.events, self.events.hasher.hash_one(key), &|| EventClient {
            id: state.client_id.to_string(),
            principal: cut(state.principal.as_str(), TEXT_MAX),
            host,
        });
    }

    pub(super) fn set_last_error(&self, api_key: ApiKey, code: i16, now: i64) {
        self.state.lock().last_error = Some((now, api_key, code));
    }

    pub fn count_request(&self, size: usize, now: i64) {
        add(&self.totals.requests, 1);
        add(&self.totals.bytes_in, size);
        self.last_request_ms.store(now, Relaxed);
    }

    /// `time` runs from the last byte of the request to the last byte of the response.
    pub fn count_response(&self, api_key: ApiKey, size: usize, time: Duration) {
        if !is_for_bootstrap(api_key) {
            add(&self.served[0], 1);
            add(&self.served[1], time.as_micros().try_into().unwrap_or(0));
        }
        add(&self.totals.bytes_out, size);
    }

    /// Counts `size` bytes that were appended to a topic. A new topic replaces the one that was written to least recently.
    pub fn count_append(&self, topic_id: Uuid, size: usize, now: i64) {
        if size == 0 {
            return;
        }
        let key = topic_key(topic_id);
        let known = self.topics.iter().find(|it| it.key.load(Relaxed) == key);
        let slot = known.or_else(|| {
            let oldest = (self.topics.iter()).min_by_key(|it| it.last_ms.load(Relaxed))?;
            oldest.key.store(key, Relaxed);
            oldest.bytes.store(0, Relaxed);
            Some(oldest)
        });
        if let Some(slot) = slot {
            slot.last_ms.store(now, Relaxed);
            add(&slot.bytes, size);
        }
    }

    pub fn count_throttling(&self, api_key: ApiKey, delay: Duration) {
        let now = clock::now();
        let delay_ms = clock::millis(delay);
        self.record_throttling(api_key, now);
        let throttling = &mut self.state.lock().throttling;
        let before_ms = throttling.map_or(0, |(_, _, total_ms)| total_ms);
        *throttling = Some((now, api_key, before_ms.saturating_add(delay_ms)));
    }

    /// Returns the connection's report, or `None` before its first request, when the client may not have authenticated yet. `topic_name`
    /// resolves a [`topic_key`].
    #[expect(clippy::cast_precision_loss, reason = "rates are approximate")]
    pub fn report(
        &self,
        topic_name: impl Fn(u64) -> Option<String>,
        now: i64,
    ) -> Option<ClientConnection> {
        let totals = Some(self.totals()).filter(|totals| 0 < totals.requests)?;
        let topics = self.topics.iter().filter_map(|slot| {
            Some(TopicWrites {
                last_ms: Some(slot.last_ms.load(Relaxed)).filter(|ms| *ms != 0)?,
                topic: topic_name(slot.key.load(Relaxed))?,
                bytes: slot.bytes.load(Relaxed),
            })
        });
        let mut topics: Vec<TopicWrites> = topics.collect();
        topics.sort_by_key(|written| Reverse(written.last_ms));

        let state = self.state.lock();
        let (since_ms, before) = state.samples[0];
        let seconds = (now - since_ms).max(1000) as f64 / 1000.0;
        let rate = |total: u64, before: u64| total.saturating_sub(before) as f64 / seconds;
        Some(ClientConnection {
            client_id: state.client_id.to_string(),
            principal: state.principal.to_string(),
            address: self.address,
            listener: self.listener.to_string(),
            software: state.software.to_string(),
            opened_ms: self.opened_ms,
            last_request_ms: self.last_request_ms.load(Relaxed),
            totals,
            rates: Traffic {
                requests: rate(totals.requests, before.requests),
                bytes_in: rate(totals.bytes_in, before.bytes_in),
                bytes_out: rate(totals.bytes_out, before.bytes_out),
            },
            throttling: state.throttling.map(|(last_ms, api_key, total_ms)| Throttling {
                last_ms,
                request: format!("{api_key:?}"),
                total_ms,
            }),
            last_error: state.last_error.map(|(at_ms, api_key, code)| LastError {
                at_ms,
                request: format!("{api_key:?}"),
                code,
            }),
            topics,
        })
    }

    /// Returns the client id, the principal and the mean time of the recent requests, or `None` if there were none.
    #[expect(clippy::cast_precision_loss, reason = "a mean is approximate")]
    pub fn request_ms(&self) -> Option<(String, String, f64)> {
        let state = self.state.lock();
        let ([count, micros], before) = (self.served(), state.served[0]);
        (before[0] < count).then(|| {
            let ms = micros.wrapping_sub(before[1]) as f64 / (count - before[0]) as f64 / 1000.0;
            (state.client_id.to_string(), state.principal.to_string(), ms)
        })
    }

    fn served(&self) -> [u64; 2] {
        self.served.each_ref().map(|it| it.load(Relaxed))
    }

    fn totals(&self) -> Traffic<u64> {
        Traffic {
            requests: self.totals.requests.load(Relaxed),
            bytes_in: self.totals.bytes_in.load(Relaxed),
            bytes_out: self.totals.bytes_out.load(Relaxed),
        }
    }
}

/// Returns whether a client can send this request while it can reach only its bootstrap address.
fn is_for_bootstrap(api_key: ApiKey) -> bool {
    use ApiKey::{
        ApiVersions, FindCoordinator, GetTelemetrySubscriptions, Metadata, PushTelemetry,
        SaslAuthenticate, SaslHandshake,
    };
    matches!(
        api_key,
        ApiVersions
            | SaslHandshake
            | SaslAuthenticate
            | Metadata
            | FindCoordinator
            | GetTelemetrySubscriptions
            | PushTelemetry
    )
}

/// A counter has one writer, so it needs no locked instruction.
fn add(counter: &AtomicU64, amount: usize) {
    counter.store(counter.load(Relaxed).wrapping_add(amount as u64), Relaxed);
}

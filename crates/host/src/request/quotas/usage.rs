//! The quota usage of one request: its bytes, and the time that it keeps a thread busy.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use security::quotas::key::QuotaKey;

use super::{ClientQuotas, QuotaClient};

#[derive(derive_more::Debug)]
#[debug("QuotaUsage {{ size: {size} }}")]
pub struct QuotaUsage {
    quotas: Arc<ClientQuotas>,
    client: QuotaClient,
    /// The size of the request, in bytes.
    size: usize,
    begun: Instant,
    /// The time at which a thread last resumed the request, in nanoseconds since `begun`.
    resumed_at_ns: AtomicU64,
    /// The thread time that has not been charged yet, in nanoseconds.
    spent_ns: AtomicU64,
}

/// The result of charging a request, which accompanies its response.
pub struct Throttling {
    pub usage: Arc<QuotaUsage>,
    /// The time for which the connection is not read.
    pub throttle_time: Duration,
}

/// Whether a Fetch response is sent or withheld.
pub enum FetchVerdict {
    Sent(Throttling),
    Withheld(Throttling),
}

impl QuotaUsage {
    pub(super) fn new(quotas: Arc<ClientQuotas>, client: QuotaClient, size: usize) -> Self {
        Self {
            quotas,
            client,
            size,
            begun: Instant::now(),
            resumed_at_ns: AtomicU64::new(0),
            spent_ns: AtomicU64::new(0),
        }
    }

    /// Charges a Produce to the client's quotas. Without a response (`acks=0`), its thread time is not charged, as in Apache Kafka.
    pub fn charge_produce(self: &Arc<Self>, has_response: bool) -> Throttling {
        let key = QuotaKey::ProducerByteRate;
        let for_bytes = self.quotas.charge_bytes(key, &self.client, self.size);
        let for_time = if has_response { self.charge_time() } else { Duration::ZERO };
        self.throttling(for_bytes.max(for_time))
    }

    /// Charges a Fetch response of `size` bytes. If the client is throttled, the records are withheld and their bytes are refunded.
    pub fn charge_fetch(self: &Arc<Self>, size: usize) -> FetchVerdict {
        let throttling = self.charge_sent_records(size);
        // One batch may be larger than the quota of the whole window, and would then be withheld for ever.
        let is_too_large = || self.fetch_max().is_some_and(|max| max < size);
        if throttling.throttle_time.is_zero() || is_too_large() {
            return FetchVerdict::Sent(throttling);
        }
        self.quotas.refund_fetch(&self.client, size);
        FetchVerdict::Withheld(throttling)
    }

    /// Charges a response of `size` bytes whose records the client gets even if it is throttled, such as that of a ShareFetch.
    pub fn charge_sent_records(self: &Arc<Self>, size: usize) -> Throttling {
        let for_time = self.charge_time();
        let key = QuotaKey::ConsumerByteRate;
        self.throttling(for_time.max(self.quotas.charge_bytes(key, &self.client, size)))
    }

    /// Charges the thread time of any other request.
    pub fn charge_request(self: &Arc<Self>) -> Throttling {
        self.throttling(self.charge_time())
    }

    /// Returns the most bytes that a Fetch response may have within the client's quota.
    pub fn fetch_max(&self) -> Option<usize> {
        self.quotas.fetch_max(&self.client)
    }

    /// Runs `work`, and adds the time that its polls take. The time between polls costs nothing.
    pub async fn measure<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            self.resumed_at_ns.store(self.elapsed(), Relaxed);
            let done = work.as_mut().poll(cx);
            self.pause_timer();
            done
        })
        .await
    }

    /// Adds the time since a thread last resumed the request.
    pub fn pause_timer(&self) {
        let now = self.elapsed();
        let stretch = now.saturating_sub(self.resumed_at_ns.swap(now, Relaxed));
        self.spent_ns.fetch_add(stretch, Relaxed);
    }

    /// Adds time that another thread has spent on the request.
    pub fn add_time(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.spent_ns.fetch_add(nanos, Relaxed);
    }

    /// Charges the time that sending the response took. The client pays for it with its next request.
    pub fn charge_send_time(&self) {
        let time = Duration::from_nanos(self.spent_ns.swap(0, Relaxed));
        self.quotas.charge_time(&self.client, time, false);
    }

    fn charge_time(&self) -> Duration {
        self.pause_timer();
        let time = Duration::from_nanos(self.spent_ns.swap(0, Relaxed));
        self.quotas.charge_time(&self.client, time, true)
    }

    fn throttling(self: &Arc<Self>, throttle_time: Duration) -> Throttling {
        Throttling { usage: Arc::clone(self), throttle_time }
    }

    fn elapsed(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

//! The quota usage of one request: its bytes, and the time that it keeps a thread busy.

use std::{
    fmt,
    future::{Future, poll_fn},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use security::quotas::key::Key;

use super::{Client, Quotas};

pub(crate) struct QuotaUsage {
    quotas: Arc<Quotas>,
    client: Client,
    /// Bytes of the request.
    size: usize,
    begun: Instant,
    /// When a thread took the request up last, and how long others have had it before: nanoseconds, the first since `begun`.
    taken_up: AtomicU64,
    spent: AtomicU64,
}

impl fmt::Debug for QuotaUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuotaUsage").field("size", &self.size).finish()
    }
}

/// Goes with a response whose request was charged.
pub(crate) struct Throttling {
    pub(crate) usage: Arc<QuotaUsage>,
    /// For how long the connection is not read.
    pub(crate) throttle_time: Duration,
}

/// Whether a Fetch response is sent or withheld.
pub(crate) enum Verdict {
    Sent(Throttling),
    Withheld(Throttling),
}

impl QuotaUsage {
    pub(super) fn new(quotas: Arc<Quotas>, client: Client, size: usize) -> Self {
        Self {
            quotas,
            client,
            size,
            begun: Instant::now(),
            taken_up: AtomicU64::new(0),
            spent: AtomicU64::new(0),
        }
    }

    /// Charges a Produce. Returns how long its client must wait. The time of one with `acks=0` is not charged, as in Apache Kafka.
    pub(crate) fn produced(self: &Arc<Self>, has_response: bool) -> Throttling {
        let key = Key::ProducerByteRate;
        let for_bytes = self.quotas.charge_bytes(key, &self.client, self.size);
        let for_time = if has_response { self.charge_time() } else { Duration::ZERO };
        self.throttling(for_bytes.max(for_time))
    }

    /// Charges a Fetch response of `size` bytes. If its client must wait, it does not get them, and they do not count.
    pub(crate) fn fetched(self: &Arc<Self>, size: usize) -> Verdict {
        let throttling = self.shared(size);
        // One batch may be larger than what the limit gives in the whole window. It would be withheld for ever.
        let is_too_large = || self.fetch_max().is_some_and(|max| max < size);
        if throttling.throttle_time.is_zero() || is_too_large() {
            return Verdict::Sent(throttling);
        }
        self.quotas.give_back(&self.client, size);
        Verdict::Withheld(throttling)
    }

    /// The same for records that the client gets in any case.
    pub(crate) fn shared(self: &Arc<Self>, size: usize) -> Throttling {
        let for_time = self.charge_time();
        let key = Key::ConsumerByteRate;
        self.throttling(for_time.max(self.quotas.charge_bytes(key, &self.client, size)))
    }

    /// Charges any other request.
    pub(crate) fn served(self: &Arc<Self>) -> Throttling {
        self.throttling(self.charge_time())
    }

    /// The most bytes that a Fetch response may have.
    pub(crate) fn fetch_max(&self) -> Option<usize> {
        self.quotas.fetch_max(&self.client)
    }

    /// Does some of the work, and charges the time that it takes. Waiting costs nothing.
    pub(crate) async fn work<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            self.taken_up.store(self.elapsed(), Relaxed);
            let done = work.as_mut().poll(cx);
            self.put_down();
            done
        })
        .await
    }

    /// Adds the time since a thread last took the request up.
    pub(crate) fn put_down(&self) {
        let now = self.elapsed();
        let stretch = now.saturating_sub(self.taken_up.swap(now, Relaxed));
        self.spent.fetch_add(stretch, Relaxed);
    }

    /// Adds time that another thread has spent on the request.
    pub(crate) fn add_time(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.spent.fetch_add(nanos, Relaxed);
    }

    /// Charges the time that sending the response took. The client pays for it with its next request.
    pub(crate) fn close(&self) {
        let time = Duration::from_nanos(self.spent.swap(0, Relaxed));
        self.quotas.charge_time(&self.client, time, false);
    }

    fn charge_time(&self) -> Duration {
        self.put_down();
        let time = Duration::from_nanos(self.spent.swap(0, Relaxed));
        self.quotas.charge_time(&self.client, time, true)
    }

    fn throttling(self: &Arc<Self>, throttle_time: Duration) -> Throttling {
        Throttling { usage: Arc::clone(self), throttle_time }
    }

    fn elapsed(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

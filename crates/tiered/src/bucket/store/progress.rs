//! Timeouts that begin again whenever bytes move.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::bucket::upload::PART_SIZE;

/// Written bytes may wait unseen in the buffers of the kernel or of a proxy, so one more timeout is allowed for every so many bytes.
const BUFFERED_BYTES_PER_TIMEOUT: u64 = 512 << 10;

tokio::task_local! {
    /// The running call's clock. `object_store` has no parameter by which it could reach the call's HTTP requests.
    static CURRENT: ProgressClock;
}

/// The time from which a timeout counts. It lies in the future while written bytes may be in buffers.
#[derive(Debug, Clone)]
pub(super) struct ProgressClock(Arc<Mutex<Instant>>);

impl ProgressClock {
    pub(super) fn new() -> ProgressClock {
        ProgressClock(Arc::new(Mutex::new(Instant::now())))
    }

    /// Returns the progress of the enclosing [`limit`].
    pub(super) fn current() -> ProgressClock {
        let current = CURRENT.try_with(ProgressClock::clone);
        current.unwrap_or_else(|_| ProgressClock::new())
    }

    pub(super) fn note(&self) {
        self.allow(Duration::ZERO);
    }

    /// Notes progress, and postpones the start of the timeout by `time`.
    pub(super) fn allow(&self, time: Duration) {
        *self.0.lock() = Instant::now() + time;
    }

    /// Returns the result of `work`, or `None` after `timeout` without progress.
    pub(super) async fn watch<T>(
        &self,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let stalled = async {
            let mut deadline = Instant::now() + timeout;
            while Instant::now() < deadline {
                // The sleep is short, because later progress can bring a postponed deadline forward.
                sleep_until(deadline.min(Instant::now() + timeout)).await;
                deadline = *self.0.lock() + timeout;
            }
        };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = stalled => None,
        }
    }
}

/// Works like [`ProgressClock::watch`], with a progress of its own that `work` finds by [`ProgressClock::current`].
pub(super) async fn limit<T>(timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
    let progress = ProgressClock::new();
    progress.watch(timeout, CURRENT.scope(progress.clone(), work)).await
}

/// Returns how long `size` written bytes may take to leave the buffers, which is at most ten timeouts.
pub(super) fn buffer_time(size: u64, timeout: Duration) -> Duration {
    let count = size.min(PART_SIZE) / BUFFERED_BYTES_PER_TIMEOUT;
    timeout * u32::try_from(count).unwrap_or_default()
}

pub(super) fn timed_out(timeout: Duration) -> String {
    format!("timed out after {} ms without progress", timeout.as_millis())
}

//! Timeouts that begin again whenever bytes move.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

use crate::bucket::upload::PART_SIZE;

/// Written bytes may wait in the buffers of the kernel or of a proxy, where we cannot see them move. This many get one more timeout.
const BUFFERED_BYTES_PER_TIMEOUT: u64 = 512 << 10;

tokio::task_local! {
    /// The library has no parameter by which a call's progress could reach its HTTP requests.
    static CURRENT: Progress;
}

/// The time from which a timeout counts. It lies in the future while written bytes may be in buffers.
#[derive(Debug, Clone)]
pub(super) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    pub(super) fn new() -> Progress {
        Progress(Arc::new(Mutex::new(Instant::now())))
    }

    /// The progress of the enclosing [`limit`].
    pub(super) fn current() -> Progress {
        let current = CURRENT.try_with(Progress::clone);
        current.unwrap_or_else(|_| Progress::new())
    }

    pub(super) fn note(&self) {
        self.allow(Duration::ZERO);
    }

    /// Lets the timeout begin after `time`.
    pub(super) fn allow(&self, time: Duration) {
        *self.since() = Instant::now() + time;
    }

    /// The result of `work`, or `None` after `timeout` without progress.
    pub(super) async fn watch<T>(
        &self,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let stalled = async {
            let mut deadline = Instant::now() + timeout;
            while Instant::now() < deadline {
                // An allowance may end early.
                sleep_until(deadline.min(Instant::now() + timeout)).await;
                deadline = *self.since() + timeout;
            }
        };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = stalled => None,
        }
    }

    fn since(&self) -> MutexGuard<'_, Instant> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Works like [`Progress::watch`], with a progress of its own that `work` finds by [`Progress::current`].
pub(super) async fn limit<T>(timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
    let progress = Progress::new();
    progress.watch(timeout, CURRENT.scope(progress.clone(), work)).await
}

/// How long `size` written bytes may take to leave the buffers: at most ten timeouts.
pub(super) fn buffer_time(size: u64, timeout: Duration) -> Duration {
    let count = size.min(PART_SIZE) / BUFFERED_BYTES_PER_TIMEOUT;
    timeout * u32::try_from(count).unwrap_or_default()
}

pub(super) fn timed_out(timeout: Duration) -> String {
    format!("timed out after {} ms without progress", timeout.as_millis())
}

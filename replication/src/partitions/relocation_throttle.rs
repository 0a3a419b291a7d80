//! The rate limit that all moves between log directories share (`replica.alter.log.dirs.io.max.bytes.per.second`).

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use storage::lock_order::{RankedMutex, ranks};

use crate::replica::throttle::ReplicationQuota;

/// A throttled move sleeps at most this long at a time, because it may be cancelled, or the limit may change.
const SLEEP_MAX: Duration = Duration::from_millis(50);

const UNLIMITED: u64 = u64::MAX;

/// The rate is measured over 11 windows of one second each (`alter.log.dirs.replication.quota.window.num`).
const WINDOW_MS: i64 = 1000;
const WINDOW_COUNT: usize = 11;

#[derive(Debug)]
pub(super) struct RelocationThrottle {
    bytes_per_second: AtomicU64,
    copied: RankedMutex<ReplicationQuota, { ranks::RELOCATION_THROTTLE }>,
}

impl Default for RelocationThrottle {
    fn default() -> Self {
        Self {
            bytes_per_second: AtomicU64::new(UNLIMITED),
            copied: RankedMutex::new(ReplicationQuota::new(WINDOW_MS, WINDOW_COUNT)),
        }
    }
}

impl RelocationThrottle {
    pub(super) fn set_limit(&self, bytes_per_second: Option<u64>) {
        self.bytes_per_second.store(bytes_per_second.unwrap_or(UNLIMITED), Relaxed);
    }

    /// Counts `bytes` as copied, and waits until more may be copied. An error from `check` ends the wait.
    pub(super) fn record_and_wait<E>(
        &self,
        mut bytes: u64,
        clock: fn() -> i64,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            check()?;
            let limit = self.bytes_per_second.load(Relaxed);
            if limit == UNLIMITED {
                return Ok(());
            }
            let now = clock();
            let Some(until) = self.copied.lock().record(std::mem::take(&mut bytes), limit, now)
            else {
                return Ok(());
            };
            let left = Duration::from_millis(u64::try_from(until - now).unwrap_or(0));
            std::thread::sleep(left.min(SLEEP_MAX));
        }
    }
}

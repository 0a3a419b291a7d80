//! How fast replicas are moved to other log directories, all of them together (`replica.alter.log.dirs.io.max.bytes.per.second`).

use std::{
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use network::mutex::lock;

use crate::replica::throttle::Throttle;

/// Waiting is cut into pieces, because the move may be called off, or the limit changed.
const NAP: Duration = Duration::from_millis(50);

const UNLIMITED: u64 = u64::MAX;

/// How long the rate is measured: 11 spans of a second (`alter.log.dirs.replication.quota.window.num`).
const SPAN_MS: i64 = 1000;
const SPANS_MAX: usize = 11;

#[derive(Debug)]
pub(super) struct Pace {
    /// Bytes a second.
    limit: AtomicU64,
    copied: Mutex<Throttle>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            limit: AtomicU64::new(UNLIMITED),
            copied: Mutex::new(Throttle::new(SPAN_MS, SPANS_MAX)),
        }
    }
}

impl Pace {
    pub(super) fn limit(&self, bytes_per_second: Option<u64>) {
        let limit = bytes_per_second.unwrap_or(UNLIMITED);
        self.limit.store(limit, Relaxed);
    }

    /// Counts `bytes` that were copied, and waits until more may be. Ends early with what `check` says against the move.
    pub(super) fn keep<E>(
        &self,
        mut bytes: u64,
        clock: fn() -> i64,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            check()?;
            let limit = self.limit.load(Relaxed);
            if limit == UNLIMITED {
                return Ok(());
            }
            let now = clock();
            let mut copied = lock(&self.copied);
            let Some(until) = copied.record(std::mem::take(&mut bytes), limit, now) else {
                return Ok(());
            };
            drop(copied);
            let left = Duration::from_millis(u64::try_from(until - now).unwrap_or(0));
            std::thread::sleep(left.min(NAP));
        }
    }
}

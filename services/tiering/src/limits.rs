//! The limits of tiered storage: concurrent tasks, and bytes per second (KIP-956). Both follow dynamic configuration.

use std::time::Duration;

use config::{RemoteQuota, TieringConfig};
use network::clock;
use parking_lot::Mutex;
use replication::replica::throttle::ReplicationQuota;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(super) struct TieringLimits {
    pub(super) copiers: PermitPool,
    pub(super) expirers: PermitPool,
    pub(super) followers: PermitPool,
    pub(super) readers: PermitPool,
    pub(super) copy_quota: ByteRateQuota,
    pub(super) fetch_quota: ByteRateQuota,
}

impl TieringLimits {
    pub(super) fn new(config: &TieringConfig) -> Self {
        Self {
            copiers: PermitPool::new(),
            expirers: PermitPool::new(),
            followers: PermitPool::new(),
            readers: PermitPool::new(),
            copy_quota: ByteRateQuota::new(config.copy_quota),
            fetch_quota: ByteRateQuota::new(config.fetch_quota),
        }
    }
}

/// A resizable semaphore in place of one of Apache Kafka's thread pools.
pub(super) struct PermitPool {
    permits: Semaphore,
    size: Mutex<usize>,
}

impl PermitPool {
    fn new() -> Self {
        Self { permits: Semaphore::new(0), size: Mutex::new(0) }
    }

    /// Waits until fewer than `wanted_size` tasks have a permit.
    pub(super) async fn enter(
        &self,
        wanted_size: impl Fn() -> usize,
    ) -> Option<SemaphorePermit<'_>> {
        loop {
            self.grow(wanted_size().max(1));
            let permit = self.permits.acquire().await.ok()?;
            let mut size = self.size.lock();
            if *size <= wanted_size().max(1) {
                return Some(permit);
            }
            *size -= 1;
            permit.forget();
        }
    }

    fn grow(&self, wanted: usize) {
        let mut size = self.size.lock();
        self.permits.add_permits(wanted.saturating_sub(*size));
        *size = wanted.max(*size);
    }
}

pub(super) struct ByteRateQuota(Mutex<ReplicationQuota>);

impl ByteRateQuota {
    fn new(quota: RemoteQuota) -> Self {
        let window_ms = clock::millis(quota.window);
        Self(Mutex::new(ReplicationQuota::new(window_ms, quota.window_count)))
    }

    /// Waits until the quota allows these bytes. They are charged one second's worth at a time, because a segment can exceed the total of
    /// the quota's windows.
    pub(super) async fn charge(&self, mut bytes: u64, bytes_per_second: impl Fn() -> Option<u64>) {
        while let Some(limit) = bytes_per_second().filter(|_| 0 < bytes) {
            let part = bytes.min(limit.max(1));
            let now = clock::steady_now();
            bytes -= part;
            let until = self.0.lock().record(part, limit, now);
            if let Some(until) = until {
                tokio::time::sleep(Duration::from_millis(until.abs_diff(now))).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use super::*;

    #[tokio::test]
    async fn a_pool_grows_and_shrinks_while_it_is_in_use() {
        let pool = PermitPool::new();
        let has_room = |size| {
            pin!(pool.enter(|| size)).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        let first = pool.enter(|| 1).await;
        assert!(!has_room(1));
        assert!(has_room(2));
        assert!(!has_room(1));
        drop(first);
        assert!(has_room(1));
    }
}

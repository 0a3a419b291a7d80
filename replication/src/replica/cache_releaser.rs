//! Keeps the logs that this broker follows from filling the page cache.
//!
//! With three replicas, two thirds of the bytes that a broker writes are never read on that broker. They would evict the pages that the
//! consumers of the partitions it leads are reading. The dirty pages of a replica that catches up would also make the kernel throttle every
//! other append.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::task::{JoinHandle, spawn_blocking};

use crate::partition::Partition;

/// A log's pages are released each time that it has grown by this many bytes.
const RELEASE_INTERVAL_BYTES: usize = 16 << 20;

/// The number of bytes appended to a log since its pages were last released.
#[derive(Debug, Default)]
pub(super) struct UnreleasedBytes(AtomicUsize);

/// Releases the cached pages of one fetcher's logs, one log at a time. The work runs on a blocking thread, and the fetcher never waits for
/// it.
pub(super) struct CacheReleaser {
    /// See [`FetcherSettings::cached_bytes`](super::fetchers::FetcherSettings::cached_bytes).
    cached_bytes: Option<u64>,
    running: Option<JoinHandle<()>>,
}

impl CacheReleaser {
    pub(super) fn new(cached_bytes: Option<u64>) -> Self {
        Self { cached_bytes, running: None }
    }

    /// Counts `size` bytes that were appended to the partition's log, and starts a release if one is due.
    pub(super) fn record_append(
        &mut self,
        partition: &Partition,
        unreleased: &UnreleasedBytes,
        size: usize,
    ) {
        let Some(cached_bytes) = self.cached_bytes else { return };
        let is_due = RELEASE_INTERVAL_BYTES <= unreleased.0.fetch_add(size, Relaxed) + size;
        if !is_due || self.running.as_ref().is_some_and(|release| !release.is_finished()) {
            return;
        }
        unreleased.0.store(0, Relaxed);
        let log = partition.log();
        // A compacted log stays cached: the log cleaner reads it, and so does a coordinator that takes over.
        if !log.settings().compact {
            self.running = Some(spawn_blocking(move || log.release_cache(cached_bytes)));
        }
    }
}

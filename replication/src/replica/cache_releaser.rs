//! Keeps the logs that this broker follows from filling the page cache.
//!
//! With three replicas, two thirds of what a broker writes is not read there. It would displace what consumers of this broker's own
//! partitions read. Dirty pages of a replica that catches up would also make the kernel throttle every other append.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::task::{JoinHandle, spawn_blocking};

use crate::partition::Partition;

/// A log is released each time that it has grown by so many bytes.
const STEP: usize = 16 << 20;

/// How many bytes a log has got since it was last released.
#[derive(Debug, Default)]
pub(super) struct Unreleased(AtomicUsize);

/// Releases the logs of one fetcher, one at a time. The fetcher never waits for that.
pub(super) struct Releaser {
    /// See [`Settings::cached_bytes`](super::fetchers::Settings::cached_bytes).
    kept: Option<u64>,
    running: Option<JoinHandle<()>>,
}

impl Releaser {
    pub(super) fn new(kept: Option<u64>) -> Self {
        Self { kept, running: None }
    }

    /// Notes that `size` bytes were appended to the partition's log.
    pub(super) fn appended(&mut self, partition: &Partition, unreleased: &Unreleased, size: usize) {
        let Some(kept) = self.kept else { return };
        let is_due = STEP <= unreleased.0.fetch_add(size, Relaxed) + size;
        if !is_due || self.running.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        unreleased.0.store(0, Relaxed);
        let log = partition.log();
        // The cleaner reads a compacted log, and so does a coordinator that takes over.
        if !log.config().compact {
            self.running = Some(spawn_blocking(move || log.release_cache(kept)));
        }
    }
}

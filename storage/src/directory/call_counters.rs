//! Counts of the calls that clients wait for. They show whether the file system hangs: calls are in progress, and none returns.
//!
//! Background work is not counted. One flush of gigabytes can take long on a disk that works.

use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{Relaxed, SeqCst},
};

use super::Directory;

/// No file has this name.
const PROBE: &str = ".sordini_probe";

/// The calls of one kind at one moment.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    pub is_waiting: bool,
    /// Changes whenever a call returns.
    pub returned: u64,
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    pub(super) appends: Counter,
    pub(super) flushes: Counter,
    probes: Counter,
    is_hung: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    begun: AtomicU64,
    returned: AtomicU64,
}

impl Counter {
    pub(super) fn count<T>(&self, call: impl FnOnce() -> T) -> T {
        /// A call that panics has returned too.
        struct Returned<'a>(&'a AtomicU64);
        impl Drop for Returned<'_> {
            fn drop(&mut self) {
                self.0.fetch_add(1, Relaxed);
            }
        }
        self.begun.fetch_add(1, Relaxed);
        let _returned = Returned(&self.returned);
        call()
    }

    fn progress(&self) -> Progress {
        let returned = self.returned.load(Relaxed);
        Progress { is_waiting: returned < self.begun.load(Relaxed), returned }
    }
}

#[doc(hidden)]
impl Directory {
    /// The progress of appends, of small flushes that were asked for, and of [probes](Self::probe). Makes no system call.
    pub fn progress(&self) -> [Progress; 3] {
        let calls = &self.volume.calls;
        let [appends, flushes, mut probes] =
            [&calls.appends, &calls.flushes, &calls.probes].map(Counter::progress);
        // A probe can wait for a lock of the directory that appends do not need.
        probes.returned += appends.returned;
        [appends, flushes, probes]
    }

    /// Makes a call that waits while the file system takes no writes, so that an idle directory is found to hang too. It writes
    /// nothing. Returns at once while an earlier probe waits.
    pub fn probe(&self) {
        let probes = &self.volume.calls.probes;
        if !probes.progress().is_waiting {
            // The kernel asks for write access before it finds that the file is missing.
            let _ = probes.count(|| self.volume.disk.remove_file(&self.path().join(PROBE)));
        }
    }

    /// Whether its owner has found it to hang. Work that can wait should then leave it alone. Calls are still made, and block.
    pub fn is_hung(&self) -> bool {
        self.volume.calls.is_hung.load(SeqCst)
    }

    pub fn set_hung(&self, is_hung: bool) {
        self.volume.calls.is_hung.store(is_hung, SeqCst);
    }
}

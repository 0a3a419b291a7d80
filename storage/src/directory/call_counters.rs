//! Counters of the disk calls that clients wait for. They show that the file system hangs: calls are in progress, and none returns.
//!
//! Background work is not counted, because one flush of gigabytes can take long on a healthy disk.

use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{Relaxed, SeqCst},
};

use super::Directory;

/// The probe tries to remove this file, which never exists.
const PROBE: &str = ".sordini_probe";

/// A snapshot of the counters for one kind of call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallProgress {
    pub is_waiting: bool,
    /// A count that changes whenever a call returns.
    pub returned: u64,
}

#[derive(Debug, Default)]
pub(super) struct CallCounters {
    pub(super) appends: CallCounter,
    pub(super) flushes: CallCounter,
    probes: CallCounter,
    is_hung: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct CallCounter {
    begun: AtomicU64,
    returned: AtomicU64,
}

impl CallCounter {
    pub(super) fn count<T>(&self, call: impl FnOnce() -> T) -> T {
        /// Counts the return when it is dropped, so that a call that panics counts too.
        struct ReturnGuard<'a>(&'a AtomicU64);
        impl Drop for ReturnGuard<'_> {
            fn drop(&mut self) {
                self.0.fetch_add(1, Relaxed);
            }
        }
        self.begun.fetch_add(1, Relaxed);
        let _returned = ReturnGuard(&self.returned);
        call()
    }

    fn progress(&self) -> CallProgress {
        let returned = self.returned.load(Relaxed);
        CallProgress { is_waiting: returned < self.begun.load(Relaxed), returned }
    }
}

impl Directory {
    /// Returns the progress of appends, of small flushes that a caller waits for, and of [probes](Self::probe). Makes no system call.
    pub fn call_progress(&self) -> [CallProgress; 3] {
        let calls = &self.volume.calls;
        let [appends, flushes, mut probes] =
            [&calls.appends, &calls.flushes, &calls.probes].map(CallCounter::progress);
        // A probe can wait for a lock of the directory while appends go on. That is no hang, so their returns count as its progress too.
        probes.returned += appends.returned;
        [appends, flushes, probes]
    }

    /// Makes a call that blocks while the file system accepts no writes, so that a hang is detected in an idle directory too. It writes
    /// nothing. Returns at once while an earlier probe is blocked.
    pub fn probe(&self) {
        let probes = &self.volume.calls.probes;
        if !probes.progress().is_waiting {
            // The kernel acquires write access to the file system before it finds that the file is missing.
            let _ = probes.count(|| self.volume.disk.remove_file(&self.path().join(PROBE)));
        }
    }

    /// Whether the broker has found that the directory hangs. Work that can wait should then avoid it. Calls are still made, and block.
    pub fn is_hung(&self) -> bool {
        self.volume.calls.is_hung.load(SeqCst)
    }

    pub fn set_hung(&self, is_hung: bool) {
        self.volume.calls.is_hung.store(is_hung, SeqCst);
    }
}

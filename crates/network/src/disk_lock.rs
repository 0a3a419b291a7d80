//! A mutex that is held across disk IO, and so may be held for as long as that disk hangs.

use std::time::Duration;

use parking_lot::Mutex;
pub use parking_lot::MutexGuard;

use crate::run_queue::may_block;

/// The time for which a thread waits on its tokio worker. A holder that takes longer is probably waiting for the disk, so the wait
/// continues within [`may_block`].
const BRIEF_WAIT: Duration = Duration::from_millis(1);

/// The interval at which a waiting thread checks whether it should give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A mutex whose waiters do not keep a tokio worker from its other tasks, and can give up when the disk hangs.
#[derive(Debug, Default)]
pub struct DiskLock<T>(Mutex<T>);

impl<T> DiskLock<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Waits for the lock, however long that takes.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock_for(BRIEF_WAIT).unwrap_or_else(|| may_block(|| self.0.lock()))
    }

    /// Waits for the lock unless the disk hangs. Returns `None` if `hangs` is true before the wait, during it, or once the lock is
    /// acquired.
    pub fn lock_unless(&self, hangs: impl Fn() -> bool) -> Option<MutexGuard<'_, T>> {
        let wait = || {
            while !hangs() {
                if let Some(guard) = self.0.try_lock_for(CHECK_INTERVAL) {
                    return Some(guard);
                }
            }
            None
        };
        let guard = match self.0.try_lock() {
            None if !hangs() => self.0.try_lock_for(BRIEF_WAIT),
            guard => guard,
        };
        guard.or_else(|| may_block(wait)).filter(|_| !hangs())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_wait_ends_when_the_disk_hangs() {
        let lock = DiskLock::new(());
        let checks = Cell::new(0);
        let held = lock.lock();
        let hangs_later = || 3 <= checks.replace(checks.get() + 1);
        assert!(lock.lock_unless(hangs_later).is_none());
        drop(held);
        assert!(lock.lock_unless(|| true).is_none());
        assert!(lock.lock_unless(|| false).is_some());
    }
}

//! A mutex that is held across calls to a disk, and so may be held for as long as that disk hangs.

use std::time::Duration;

use parking_lot::Mutex;
pub use parking_lot::MutexGuard;

use crate::run_queue::may_block;

/// A holder that takes longer than this is probably waiting for the disk.
const BRIEF: Duration = Duration::from_millis(1);

/// The interval at which a waiting thread checks whether it should give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Waiting for it does not keep a worker from its other tasks. A panic does not poison it.
#[derive(Debug, Default)]
pub struct DiskLock<T>(Mutex<T>);

impl<T> DiskLock<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Waits for the lock, however long that takes.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let soon = self.0.try_lock_for(BRIEF);
        soon.unwrap_or_else(|| may_block(|| self.0.lock()))
    }

    /// `None` if `hangs` is true at first, while this waits, or when it has the lock.
    pub fn lock_unless(&self, hangs: impl Fn() -> bool) -> Option<MutexGuard<'_, T>> {
        let wait = || {
            while !hangs() {
                if let Some(guard) = self.0.try_lock_for(CHECK_INTERVAL) {
                    return Some(guard);
                }
            }
            None
        };
        let soon = match self.0.try_lock() {
            None if !hangs() => self.0.try_lock_for(BRIEF),
            free => free,
        };
        soon.or_else(|| may_block(wait)).filter(|_| !hangs())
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

//! An offset that only advances, with the requests that wait for it.
//!
//! A partition advances its high watermark without knowing which requests wait. A Fetch may wait on hundreds of partitions at once, so it
//! registers one [`Waiter`] with each of their watermarks.

use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicUsize, Ordering},
};

use storage::lock_order::{RankedMutex, ranks};
use tokio::sync::Notify;

/// An offset that only advances, except by [`Watermark::reset`].
#[derive(Debug)]
pub struct Watermark {
    position: AtomicI64,
    /// The length of `waiters`, so that an append without waiters takes no lock.
    waiter_count: AtomicUsize,
    waiters: RankedMutex<Vec<Arc<Waiter>>, { ranks::WAITERS }>,
}

/// A request that waits for any of several watermarks to move.
///
/// A wake-up before [`Waiter::woken`] is awaited is not lost. Callers therefore register, check their condition, and then wait.
#[derive(Debug, Default)]
pub struct Waiter {
    notify: Notify,
}

impl Waiter {
    /// Waits until one of the watermarks with which this waiter is registered has moved. A move since the last call counts.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}

impl Watermark {
    pub fn new(position: i64) -> Self {
        Self {
            position: AtomicI64::new(position),
            waiter_count: AtomicUsize::new(0),
            waiters: RankedMutex::default(),
        }
    }

    pub fn get(&self) -> i64 {
        self.position.load(Ordering::Acquire)
    }

    /// Moves forward to `position`, and ignores a lower one. Returns whether the watermark has moved.
    pub fn advance(&self, position: i64) -> bool {
        let before = self.position.fetch_max(position, Ordering::SeqCst);
        let has_moved = before < position;
        if has_moved {
            self.wake();
        }
        has_moved
    }

    /// Moves to `position`, even backward. A partition does that after a truncation, or when its log start offset passes the watermark.
    pub fn reset(&self, position: i64) {
        self.position.store(position, Ordering::SeqCst);
        self.wake();
    }

    /// Wakes all waiters without moving, because their condition may have become unreachable.
    pub fn wake(&self) {
        if self.waiter_count.load(Ordering::SeqCst) == 0 {
            return;
        }
        for waiter in self.waiters.lock().iter() {
            waiter.notify.notify_one();
        }
    }

    pub fn register(&self, waiter: &Arc<Waiter>) {
        let mut waiters = self.waiters.lock();
        waiters.push(Arc::clone(waiter));
        self.waiter_count.store(waiters.len(), Ordering::SeqCst);
    }

    pub fn forget(&self, waiter: &Arc<Waiter>) {
        let mut waiters = self.waiters.lock();
        if let Some(index) = waiters.iter().position(|other| Arc::ptr_eq(other, waiter)) {
            waiters.swap_remove(index);
        }
        if waiters.is_empty() {
            // A broker may have 10,000 partitions that had a waiter once. They must not keep the memory of their lists.
            *waiters = Vec::new();
        }
        self.waiter_count.store(waiters.len(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wake_up_between_the_check_and_the_wait_is_not_lost() {
        let a = Watermark::new(0);
        let b = Watermark::new(5);
        let waiter = Arc::new(Waiter::default());
        a.register(&waiter);
        b.register(&waiter);
        b.advance(6);
        waiter.woken().await;
        assert_eq!(b.get(), 6);
    }

    #[tokio::test]
    async fn only_movement_forward_wakes() {
        let mark = Watermark::new(10);
        let waiter = Arc::new(Waiter::default());
        mark.register(&waiter);
        mark.advance(9);
        assert_eq!(mark.get(), 10);
        tokio::select! {
            biased;
            () = waiter.woken() => panic!("nothing moved"),
            () = std::future::ready(()) => (),
        }
        mark.forget(&waiter);
        assert_eq!(mark.waiter_count.load(Ordering::SeqCst), 0);
    }
}

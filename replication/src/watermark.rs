//! An offset that only advances, with the requests that wait for it.
//!
//! A partition advances its high watermark without knowing which requests wait. A Fetch may wait on hundreds of partitions at once, so it
//! registers one [`Waiter`] with each of their watermarks.

use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicUsize, Ordering},
};

use storage::lock_order::RankedMutex;
use tokio::sync::Notify;

use crate::partition::ranks;

/// An offset that only advances, except by [`Watermark::reset`].
#[derive(Debug)]
pub struct Watermark {
    position: AtomicI64,
    /// The length of `waiters`, so that an append without waiters takes no lock.
    count: AtomicUsize,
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
    /// Returns when a watermark this waiter is registered with has moved since the last call.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}

impl Watermark {
    pub fn new(position: i64) -> Self {
        Self {
            position: AtomicI64::new(position),
            count: AtomicUsize::new(0),
            waiters: RankedMutex::default(),
        }
    }

    pub fn get(&self) -> i64 {
        self.position.load(Ordering::Acquire)
    }

    /// Moves forward to `position`; a smaller one changes nothing. Returns whether it has moved.
    pub fn advance(&self, position: i64) -> bool {
        let before = self.position.fetch_max(position, Ordering::SeqCst);
        let has_moved = before < position;
        if has_moved {
            self.wake();
        }
        has_moved
    }

    /// Moves to `position` even when that is backward: after a truncation, or when a log's start
    /// passes its watermark.
    pub fn reset(&self, position: i64) {
        self.position.store(position, Ordering::SeqCst);
        self.wake();
    }

    /// Wakes all waiters without moving, because their condition may have become unreachable.
    pub fn wake(&self) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        for waiter in self.waiters.lock().iter() {
            waiter.notify.notify_one();
        }
    }

    pub fn register(&self, waiter: &Arc<Waiter>) {
        let mut list = self.waiters.lock();
        list.push(Arc::clone(waiter));
        self.count.store(list.len(), Ordering::SeqCst);
    }

    pub fn forget(&self, waiter: &Arc<Waiter>) {
        let mut list = self.waiters.lock();
        if let Some(at) = list.iter().position(|other| Arc::ptr_eq(other, waiter)) {
            list.swap_remove(at);
        }
        if list.is_empty() {
            // 10,000 partitions that were once listened to must not keep their lists.
            *list = Vec::new();
        }
        self.count.store(list.len(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wake_up_between_looking_and_waiting_is_not_lost() {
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
        assert_eq!(mark.count.load(Ordering::SeqCst), 0);
    }
}

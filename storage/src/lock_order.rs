//! Locks that have a rank in the broker's one order of locks, which [`ranks`] lists.
//!
//! A thread takes locks in ascending order of their ranks, so no two threads can wait for each other. A debug build asserts that, and so
//! every test and every seed of the simulation checks it. In a release build these types are plain locks.

pub mod ranks;

use std::ops::{Deref, DerefMut};

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// A lock's position in the order. A thread may wait for a lock only while all locks that it holds have lower ranks.
pub type Rank = u16;

#[derive(Debug, Default)]
pub struct RankedMutex<T, const RANK: Rank>(Mutex<T>);

impl<T, const RANK: Rank> RankedMutex<T, RANK> {
    pub const fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    #[track_caller]
    pub fn lock(&self) -> RankedGuard<MutexGuard<'_, T>> {
        RankedGuard::acquire(RANK, || self.0.lock())
    }

    /// This call never waits, so it may break the order.
    pub(crate) fn try_lock(&self) -> Option<RankedGuard<MutexGuard<'_, T>>> {
        Some(RankedGuard { guard: self.0.try_lock()?, _rank: HeldRank::unchecked(RANK) })
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

#[derive(Debug, Default)]
pub(crate) struct RankedRwLock<T, const RANK: Rank>(RwLock<T>);

impl<T, const RANK: Rank> RankedRwLock<T, RANK> {
    pub(crate) const fn new(value: T) -> Self {
        Self(RwLock::new(value))
    }

    #[track_caller]
    pub(crate) fn read(&self) -> RankedGuard<RwLockReadGuard<'_, T>> {
        RankedGuard::acquire(RANK, || self.0.read())
    }

    #[track_caller]
    pub(crate) fn write(&self) -> RankedGuard<RwLockWriteGuard<'_, T>> {
        RankedGuard::acquire(RANK, || self.0.write())
    }
}

/// The guard of a lock, whose rank counts as held by this thread until the guard is dropped.
#[derive(Debug)]
pub struct RankedGuard<G> {
    guard: G,
    _rank: HeldRank,
}

impl<G> RankedGuard<G> {
    /// Checks the order, and then calls `lock`. Any kind of lock can get a rank this way.
    #[track_caller]
    pub fn acquire(rank: Rank, lock: impl FnOnce() -> G) -> Self {
        let rank = HeldRank::checked(rank);
        RankedGuard { guard: lock(), _rank: rank }
    }

    /// Works like [`Self::acquire`], for a lock whose wait can fail.
    #[track_caller]
    pub fn try_acquire<E>(rank: Rank, lock: impl FnOnce() -> Result<G, E>) -> Result<Self, E> {
        let rank = HeldRank::checked(rank);
        Ok(RankedGuard { guard: lock()?, _rank: rank })
    }

    /// Keeps the lock, but no longer counts its rank as held. The thread may then take any other lock.
    pub(crate) fn into_unranked(self) -> G {
        self.guard
    }
}

impl<G: Deref> Deref for RankedGuard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for RankedGuard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

#[cfg(debug_assertions)]
thread_local! {
    static HELD: std::cell::RefCell<Vec<Rank>> = const { std::cell::RefCell::new(Vec::new()) };
}

/// An entry in this thread's list of held ranks. It has no size in a release build.
#[derive(Debug)]
struct HeldRank(#[cfg(debug_assertions)] Rank);

#[cfg(debug_assertions)]
impl HeldRank {
    #[track_caller]
    fn checked(rank: Rank) -> HeldRank {
        // The check is skipped if `HELD` is gone: a thread that exits can drop a log after its thread-local variables were destroyed.
        let highest = HELD.try_with(|held| held.borrow().iter().copied().max());
        if let Ok(Some(highest)) = highest {
            assert!(
                highest < rank,
                "a thread that holds the lock of rank {highest} takes that of rank {rank}"
            );
        }
        HeldRank::unchecked(rank)
    }

    fn unchecked(rank: Rank) -> HeldRank {
        let _ = HELD.try_with(|held| held.borrow_mut().push(rank));
        HeldRank(rank)
    }
}

#[cfg(debug_assertions)]
impl Drop for HeldRank {
    fn drop(&mut self) {
        let _ = HELD.try_with(|held| {
            let mut held = held.borrow_mut();
            if let Some(position) = held.iter().rposition(|rank| *rank == self.0) {
                held.remove(position);
            }
        });
    }
}

#[cfg(not(debug_assertions))]
impl HeldRank {
    fn checked(_: Rank) -> HeldRank {
        HeldRank()
    }

    fn unchecked(_: Rank) -> HeldRank {
        HeldRank()
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn a_lower_rank_may_be_taken_after_the_higher_one_is_released() {
        let low = RankedMutex::<_, 1>::new(1);
        let high = RankedRwLock::<_, 2>::new(2);
        let first = low.lock();
        let second = high.read();
        drop(first);
        drop(second);
        assert_eq!(*low.lock() + *high.write(), 3);
    }

    #[test]
    #[should_panic(expected = "holds the lock of rank 2 takes that of rank 1")]
    fn a_wait_against_the_order_panics() {
        let low = RankedMutex::<(), 1>::default();
        let high = RankedMutex::<(), 2>::default();
        let _high = high.lock();
        assert!(low.try_lock().is_some());
        low.lock();
    }
}

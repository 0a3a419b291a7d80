//! A limit on concurrent work, of which one user gets at most half.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use security::principal::Principal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The user who holds a slot. Anonymous users are told apart by their addresses.
type SlotOwner = (String, Option<IpAddr>);

#[derive(Debug)]
pub struct FairSlots {
    all: Arc<Semaphore>,
    share: usize,
    /// The shares of the users who hold a slot or wait for one.
    shares: Mutex<HashMap<SlotOwner, Weak<Semaphore>>>,
}

/// A taken slot, which is freed when this is dropped.
#[derive(Debug)]
pub struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

impl FairSlots {
    /// Creates `count` slots. There must be at least 2.
    pub fn new(count: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(count)), share: count / 2, shares: Mutex::default() }
    }

    /// Waits in the order of arrival. A user's surplus waits for that user alone, and not in front of others.
    pub async fn acquire(&self, principal: &Principal, address: IpAddr) -> Slot {
        let acquire = async |it: Arc<Semaphore>| {
            it.acquire_owned().await.expect("the semaphore is never closed")
        };
        let own = acquire(self.share(principal, address)).await;
        Slot { _permits: [own, acquire(Arc::clone(&self.all)).await] }
    }

    /// Takes a slot without waiting. Returns `None` if all slots are taken, or the user's share of them.
    pub(crate) fn try_acquire(&self, principal: &Principal, address: IpAddr) -> Option<Slot> {
        let own = self.share(principal, address).try_acquire_owned().ok()?;
        Some(Slot { _permits: [own, Arc::clone(&self.all).try_acquire_owned().ok()?] })
    }

    fn share(&self, principal: &Principal, address: IpAddr) -> Arc<Semaphore> {
        let owner =
            (principal.to_string(), (*principal == Principal::anonymous()).then_some(address));
        let mut shares = self.shares.lock();
        shares.retain(|_, share| 0 < share.strong_count());
        shares.get(&owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Arc::new(Semaphore::new(self.share));
            shares.insert(owner, Arc::downgrade(&share));
            share
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_half_to_the_others() {
        let slots = FairSlots::new(2);
        let take =
            |principal: &Principal, host: u8| slots.try_acquire(principal, [10, 0, 0, host].into());
        let alice = Principal::user("alice");
        let anonymous = Principal::anonymous();
        let first = take(&alice, 1);
        assert!(first.is_some() && take(&alice, 2).is_none());
        let second = take(&anonymous, 1);
        assert!(second.is_some() && take(&anonymous, 2).is_none());
        drop(first);
        assert!(take(&anonymous, 1).is_none() && take(&anonymous, 2).is_some());
    }
}

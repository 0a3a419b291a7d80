//! The blocking threads that check records against schemas. One topic can take only a part of them, so it cannot hold up another.

use std::{
    collections::HashMap,
    num::NonZero,
    sync::{Arc, Weak},
    thread,
};

use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// This many topics can each have all of their threads. The limit bounds memory, and the scheduler shares the CPUs.
const BUSY_TOPICS_MAX: usize = 4;

pub struct ValidationThreads {
    all: Arc<Semaphore>,
    /// An entry lives while a request has or awaits one of its permits.
    topics: Mutex<HashMap<String, Weak<Semaphore>>>,
    per_topic: usize,
}

/// The permission to use one thread, until it is dropped.
pub struct ValidationPermit {
    _permits: [Result<OwnedSemaphorePermit, AcquireError>; 2],
}

impl ValidationThreads {
    fn new(per_topic: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(BUSY_TOPICS_MAX * per_topic)),
            topics: Mutex::default(),
            per_topic,
        }
    }

    pub async fn take(&self, topic: &str) -> ValidationPermit {
        // Only a closed semaphore fails, and these are never closed.
        let own = self.of(topic).acquire_owned().await;
        let shared = Arc::clone(&self.all).acquire_owned().await;
        ValidationPermit { _permits: [own, shared] }
    }

    fn of(&self, topic: &str) -> Arc<Semaphore> {
        let mut topics = self.topics.lock();
        topics.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let permits = Arc::new(Semaphore::new(self.per_topic));
            topics.retain(|_, permits| 0 < permits.strong_count());
            topics.insert(topic.to_owned(), Arc::downgrade(&permits));
            permits
        })
    }
}

impl Default for ValidationThreads {
    /// One topic gets half of the CPUs.
    fn default() -> Self {
        let cpus = thread::available_parallelism().map_or(1, NonZero::get);
        Self::new(cpus.div_ceil(2))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_topic_waits_for_its_own_checks_and_for_those_of_many_others() {
        let turns = ValidationThreads::new(1);
        let take = |topic: &str| turns.take(topic).now_or_never();
        let mut taken = vec![take("a").expect("a turn")];
        assert!(take("a").is_none());
        taken.extend(["b", "c", "d"].map(|topic| take(topic).expect("a turn")));
        assert!(take("e").is_none());
        taken.clear();
        assert!(take("f").is_some());
        assert_eq!(turns.topics.lock().len(), 1);
    }
}

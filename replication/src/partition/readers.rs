//! Readers that have seen all of a partition, and hear when it changes.
//!
//! A fetch session reads thousands of partitions. It looks again only at those that have changed: [`Changes`] has their numbers.
//! A reader stops listening when it can go on. A busy partition, and a reader that is gone, therefore cost an append nothing.

use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError, Weak,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use tokio::sync::Notify;

use super::{Isolation, Partition};

/// What has changed for a reader of many partitions. The reader gives each of them a number.
#[derive(Debug, Default)]
pub struct Changes {
    changed: Mutex<Vec<u64>>,
    /// There is a partition in which the reader can go on.
    arrived: Notify,
    /// Set while a wake-up is pending, so that one Produce wakes the reader once.
    is_woken: AtomicBool,
}

impl Changes {
    /// Returns when the reader can go on in a partition, if that has happened since the last call.
    pub async fn arrived(&self) {
        self.arrived.notified().await;
        self.is_woken.store(false, Ordering::SeqCst);
    }

    /// The numbers of partitions that have changed since the last call, in no order. One may be there twice.
    pub fn take(&self) -> Vec<u64> {
        // The list keeps its memory, so that appends do not allocate.
        lock(&self.changed).split_off(0)
    }

    /// Takes what has come if it is of this partition alone, or nothing. Returns whether it was.
    pub fn take_of(&self, number: u64) -> bool {
        let mut changed = lock(&self.changed);
        let is_only = changed.iter().all(|it| *it == number);
        if is_only {
            changed.clear();
        }
        is_only
    }
}

#[doc(hidden)]
pub use self::Changes as News;

/// A reader of a partition. It listens only after [`Interest::listen`], and until this is dropped.
#[derive(Debug)]
pub struct Interest {
    partition: Weak<Partition>,
    reader: Arc<Reader>,
}

impl Interest {
    pub fn new(
        partition: &Arc<Partition>,
        isolation: Isolation,
        changes: &Arc<Changes>,
        number: u64,
    ) -> Self {
        Self {
            partition: Arc::downgrade(partition),
            reader: Arc::new(Reader {
                isolation,
                changes: Arc::clone(changes),
                number,
            }),
        }
    }

    /// Is it for this partition, and not for one that was there before under the same name?
    pub fn is_for(&self, partition: &Arc<Partition>, isolation: Isolation) -> bool {
        std::ptr::eq(self.partition.as_ptr(), Arc::as_ptr(partition))
            && self.reader.isolation == isolation
    }

    /// From now on the reader hears of the next change. It must look at the partition after this, not before.
    pub fn listen(&self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.readers.listen(&self.reader);
        }
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.readers.forget(&self.reader);
        }
    }
}

#[derive(Debug)]
struct Reader {
    isolation: Isolation,
    changes: Arc<Changes>,
    number: u64,
}

/// What has happened to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The log has grown, and followers may read more.
    Appended,
    /// The high watermark has moved, and clients may read more.
    Committed,
    /// There is another leader epoch, or the partition is gone.
    LeaderChanged,
    /// Readers are told of it, but nobody waits for it.
    Other,
}

/// The readers that listen to a partition.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// How many there are: an append without readers must not take the lock.
    count: AtomicUsize,
    listening: Mutex<Vec<Listening>>,
}

#[derive(Debug)]
struct Listening {
    reader: Arc<Reader>,
    /// The reader knows of a change, and still waits for one that lets it go on.
    is_reported: bool,
}

impl Readers {
    pub(super) fn notify(&self, event: Event) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut listening = lock(&self.listening);
        listening.retain_mut(|it| it.on_event(event));
        self.update_count(&listening);
    }

    fn listen(&self, reader: &Arc<Reader>) {
        let mut listening = lock(&self.listening);
        let mut known = listening.iter_mut();
        match known.find(|it| Arc::ptr_eq(&it.reader, reader)) {
            Some(it) => it.is_reported = false,
            None => listening.push(Listening {
                reader: Arc::clone(reader),
                is_reported: false,
            }),
        }
        self.update_count(&listening);
    }

    fn forget(&self, reader: &Arc<Reader>) {
        let mut listening = lock(&self.listening);
        listening.retain(|it| !Arc::ptr_eq(&it.reader, reader));
        // 10,000 partitions that were once read must not keep their lists.
        listening.shrink_to_fit();
        self.update_count(&listening);
    }

    fn update_count(&self, listening: &[Listening]) {
        self.count.store(listening.len(), Ordering::SeqCst);
    }
}

impl Listening {
    /// Returns whether the reader goes on listening.
    fn on_event(&mut self, event: Event) -> bool {
        let is_follower = self.reader.isolation == Isolation::LogEnd;
        let wakes = match event {
            // Clients wait until it is committed.
            Event::Appended if !is_follower => return true,
            // It would double the followers' fetches (KAFKA-9731).
            Event::Committed => !is_follower,
            Event::Appended | Event::LeaderChanged => true,
            Event::Other => false,
        };
        let changes = &self.reader.changes;
        if !std::mem::replace(&mut self.is_reported, true) {
            lock(&changes.changed).push(self.reader.number);
        }
        if wakes && !changes.is_woken.swap(true, Ordering::SeqCst) {
            changes.arrived.notify_one();
        }
        !wakes
    }
}

/// Each change under these locks is one statement, so a panic elsewhere leaves the lists usable.
fn lock<T>(list: &Mutex<T>) -> MutexGuard<'_, T> {
    list.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{MARKER, NODE, leadership, partition},
        *,
    };

    #[test]
    fn a_reader_is_notified_of_the_next_change_only() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        let changes = Arc::<Changes>::default();
        let interest = Interest::new(&partition, Isolation::ReadUncommitted, &changes, 7);
        partition.append_marker(&MARKER, 0).unwrap();
        assert!(changes.take().is_empty(), "it does not listen yet");
        interest.listen();
        partition.append_marker(&MARKER, 0).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(changes.take(), [7]);
        interest.listen();
        interest.listen();
        partition.delete_records(1).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(changes.take(), [7]);
        interest.listen();
        drop(interest);
        partition.append_marker(&MARKER, 0).unwrap();
        assert!(changes.take().is_empty());
        assert_eq!(partition.readers.count.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn a_reader_is_woken_once_for_all_partitions_of_a_produce() {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let partitions = dirs.each_ref().map(|dir| Arc::new(partition(dir.path())));
        let changes = Arc::<Changes>::default();
        let interests = partitions.each_ref();
        let interests =
            interests.map(|it| Interest::new(it, Isolation::ReadUncommitted, &changes, 7));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..2 {
            interests.iter().for_each(Interest::listen);
            let mut arrived = std::pin::pin!(changes.arrived());
            assert!(arrived.as_mut().poll(&mut context).is_pending());
            for partition in &partitions {
                partition.append_marker(&MARKER, 0).unwrap();
            }
            arrived.await;
            assert_eq!(changes.take().len(), 3);
        }
    }

    #[tokio::test]
    async fn a_reader_is_woken_only_if_it_must_respond() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.append_marker(&MARKER, 0).unwrap();
        let changes = Arc::<Changes>::default();
        let interest = Interest::new(&partition, Isolation::ReadCommitted, &changes, 7);
        interest.listen();
        partition.delete_records(1).unwrap();
        tokio::select! {
            biased;
            () = changes.arrived() => panic!("nobody waits for deletions"),
            () = std::future::ready(()) => (),
        }
        // It still listens, although it has not looked.
        partition.lead(leadership(2, 4), 0);
        changes.arrived().await;
        assert_eq!(changes.take(), [7]);
        interest.listen();
        partition.lead(leadership(NODE, 5), 0);
        changes.arrived().await;
    }
}

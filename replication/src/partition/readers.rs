//! Change notifications from partitions to fetch sessions.
//!
//! A fetch session is a *reader*. It may have thousands of partitions, and reads again only those whose numbers are in its
//! [`ChangedPartitions`]. A reader stops listening to a partition once that partition has woken it. Appends to a busy partition therefore
//! do not pay for its readers, or for readers that are gone.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use storage::lock_order::{RankedMutex, ranks};
use tokio::sync::Notify;

use super::{FetchIsolation, Partition};

/// The partitions of a reader that have changed. The reader gives each partition a number.
#[derive(Debug, Default)]
pub struct ChangedPartitions {
    changed: RankedMutex<Vec<u64>, { ranks::CHANGED_PARTITIONS }>,
    /// A partition signals this when it has new records for the reader, or a new leader.
    wake_up: Notify,
    /// A wake-up is pending. The flag lets a Produce request to many partitions wake the reader only once.
    is_woken: AtomicBool,
}

impl ChangedPartitions {
    /// Waits until a partition has new records for the reader, or a new leader. A wake-up since the last call counts.
    pub async fn wait_for_wake_up(&self) {
        self.wake_up.notified().await;
        self.is_woken.store(false, Ordering::SeqCst);
    }

    /// Takes the numbers of the partitions that have changed since the last call. They are unordered, and may repeat.
    pub fn take(&self) -> Vec<u64> {
        // The list keeps its memory, so that appends do not allocate.
        self.changed.lock().split_off(0)
    }

    /// Clears the changes unless a partition other than `number` has changed. Returns whether it has cleared them.
    pub fn clear_if_only(&self, number: u64) -> bool {
        let mut changed = self.changed.lock();
        let is_only = changed.iter().all(|changed| *changed == number);
        if is_only {
            changed.clear();
        }
        is_only
    }
}

/// A reader's subscription to one partition. [`Self::listen`] arms it, and dropping it cancels it.
#[derive(Debug)]
pub struct ReadSubscription {
    partition: Weak<Partition>,
    reader: Arc<Reader>,
}

impl ReadSubscription {
    pub fn new(
        partition: &Arc<Partition>,
        isolation: FetchIsolation,
        changes: &Arc<ChangedPartitions>,
        number: u64,
    ) -> Self {
        let reader = Reader {
            isolation,
            wakes_on_commit: isolation != FetchIsolation::LogEnd,
            changes: Arc::clone(changes),
            number,
        };
        Self::with_reader(partition, reader)
    }

    /// Returns the subscription of a follower that serves consumers. A new high watermark wakes it, as well as an append.
    pub fn for_serving_follower(
        partition: &Arc<Partition>,
        changes: &Arc<ChangedPartitions>,
        number: u64,
    ) -> Self {
        let reader = Reader {
            isolation: FetchIsolation::LogEnd,
            wakes_on_commit: true,
            changes: Arc::clone(changes),
            number,
        };
        Self::with_reader(partition, reader)
    }

    fn with_reader(partition: &Arc<Partition>, reader: Reader) -> Self {
        Self { partition: Arc::downgrade(partition), reader: Arc::new(reader) }
    }

    /// Returns whether the subscription is for this isolation and this partition, and not for an earlier partition of the same name.
    pub fn is_for(&self, partition: &Arc<Partition>, isolation: FetchIsolation) -> bool {
        std::ptr::eq(self.partition.as_ptr(), Arc::as_ptr(partition))
            && self.reader.isolation == isolation
    }

    /// Subscribes to the next change. The caller must read the partition after this call, or it may miss a change.
    pub fn listen(&self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.watermarks.readers().listen(&self.reader);
        }
    }
}

impl Drop for ReadSubscription {
    fn drop(&mut self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.watermarks.readers().forget(&self.reader);
        }
    }
}

/// The part of a subscription that the partition keeps while the reader listens.
#[derive(Debug)]
struct Reader {
    isolation: FetchIsolation,
    wakes_on_commit: bool,
    changes: Arc<ChangedPartitions>,
    /// The number that the reader has given to the partition.
    number: u64,
}

/// A change of a partition that concerns its readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The log has grown, and followers may read more.
    Appended,
    /// The high watermark has moved, and clients may read more.
    Committed,
    /// There is another leader epoch, or the partition is gone.
    LeaderChanged,
    /// Something else has changed that the next response reports, such as the log start offset. This event wakes no reader.
    Other,
}

/// The readers that listen to a partition.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// The length of `listeners`, so that an append without readers takes no lock.
    count: AtomicUsize,
    listeners: RankedMutex<Vec<Listener>, { ranks::READERS }>,
}

#[derive(Debug)]
struct Listener {
    reader: Arc<Reader>,
    /// The partition's number has been added to the reader's [`ChangedPartitions`], by an event that did not wake the reader.
    is_reported: bool,
}

impl Readers {
    pub(super) fn notify(&self, event: Event) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut listeners = self.listeners.lock();
        listeners.retain_mut(|listener| listener.on_event(event));
        self.update_count(&listeners);
    }

    fn listen(&self, reader: &Arc<Reader>) {
        let mut listeners = self.listeners.lock();
        match listeners.iter_mut().find(|listener| Arc::ptr_eq(&listener.reader, reader)) {
            Some(listener) => listener.is_reported = false,
            None => listeners.push(Listener { reader: Arc::clone(reader), is_reported: false }),
        }
        self.update_count(&listeners);
    }

    fn forget(&self, reader: &Arc<Reader>) {
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| !Arc::ptr_eq(&listener.reader, reader));
        // A broker may have 10,000 partitions that were read once. They must not keep the memory of their lists.
        listeners.shrink_to_fit();
        self.update_count(&listeners);
    }

    fn update_count(&self, listeners: &[Listener]) {
        self.count.store(listeners.len(), Ordering::SeqCst);
    }
}

impl Listener {
    /// Returns whether the reader keeps listening.
    fn on_event(&mut self, event: Event) -> bool {
        let is_follower = self.reader.isolation == FetchIsolation::LogEnd;
        let wakes = match event {
            // Consumers see records only once they are committed.
            Event::Appended if !is_follower => return true,
            // A commit does not wake an ordinary follower, because that would double its fetches (KAFKA-9731).
            Event::Committed => self.reader.wakes_on_commit,
            Event::Appended | Event::LeaderChanged => true,
            Event::Other => false,
        };
        let changes = &self.reader.changes;
        if !std::mem::replace(&mut self.is_reported, true) {
            changes.changed.lock().push(self.reader.number);
        }
        if wakes && !changes.is_woken.swap(true, Ordering::SeqCst) {
            changes.wake_up.notify_one();
        }
        !wakes
    }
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
        let changes = Arc::<ChangedPartitions>::default();
        let subscription =
            ReadSubscription::new(&partition, FetchIsolation::ReadUncommitted, &changes, 7);
        partition.append_marker(&MARKER, 0).unwrap();
        assert!(changes.take().is_empty(), "it does not listen yet");
        subscription.listen();
        partition.append_marker(&MARKER, 0).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(changes.take(), [7]);
        subscription.listen();
        subscription.listen();
        partition.delete_records(1).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(changes.take(), [7]);
        subscription.listen();
        drop(subscription);
        partition.append_marker(&MARKER, 0).unwrap();
        assert!(changes.take().is_empty());
        assert_eq!(partition.watermarks.readers().count.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn a_reader_is_woken_once_for_all_partitions_of_a_produce() {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let partitions = dirs.each_ref().map(|dir| Arc::new(partition(dir.path())));
        let changes = Arc::<ChangedPartitions>::default();
        let subscriptions = partitions
            .each_ref()
            .map(|it| ReadSubscription::new(it, FetchIsolation::ReadUncommitted, &changes, 7));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..2 {
            subscriptions.iter().for_each(ReadSubscription::listen);
            let mut woken = std::pin::pin!(changes.wait_for_wake_up());
            assert!(woken.as_mut().poll(&mut context).is_pending());
            for partition in &partitions {
                partition.append_marker(&MARKER, 0).unwrap();
            }
            woken.await;
            assert_eq!(changes.take().len(), 3);
        }
    }

    #[tokio::test]
    async fn a_reader_is_woken_only_if_it_must_respond() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.append_marker(&MARKER, 0).unwrap();
        let changes = Arc::<ChangedPartitions>::default();
        let subscription =
            ReadSubscription::new(&partition, FetchIsolation::ReadCommitted, &changes, 7);
        subscription.listen();
        partition.delete_records(1).unwrap();
        tokio::select! {
            biased;
            () = changes.wait_for_wake_up() => panic!("a deletion wakes no reader"),
            () = std::future::ready(()) => (),
        }
        // The reader still listens, although it has not read the partition again.
        partition.set_leadership(leadership(2, 4), 0);
        changes.wait_for_wake_up().await;
        assert_eq!(changes.take(), [7]);
        subscription.listen();
        partition.set_leadership(leadership(NODE, 5), 0);
        changes.wait_for_wake_up().await;
    }
}

//! Change notifications from partitions to fetch sessions.
//!
//! A session may have thousands of partitions, and reads again only those whose numbers are in its [`Changes`]. A reader stops listening to
//! a partition once that has woken it. Appends to a busy partition therefore do not pay for its readers, or for readers that are gone.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use storage::lock_order::RankedMutex;
use tokio::sync::Notify;

use super::{Isolation, Partition, ranks};
pub use crate::released::readers::*;

/// The partitions of a reader that have changed. The reader gives each partition a number.
#[derive(Debug, Default)]
pub struct Changes {
    changed: RankedMutex<Vec<u64>, { ranks::CHANGED_PARTITIONS }>,
    /// Signalled when a partition has new records for the reader, or a new leader.
    arrived: Notify,
    /// Set while a wake-up is pending, so that one Produce wakes the reader once.
    is_woken: AtomicBool,
}

impl Changes {
    /// Waits until a partition has new records for the reader, or a new leader. A wake-up since the last call counts.
    pub async fn arrived(&self) {
        self.arrived.notified().await;
        self.is_woken.store(false, Ordering::SeqCst);
    }

    /// Takes the numbers of the partitions that have changed since the last call. They are unordered, and may repeat.
    pub fn take(&self) -> Vec<u64> {
        // The list keeps its memory, so that appends do not allocate.
        self.changed.lock().split_off(0)
    }

    /// Clears the changes unless another partition than `number` has changed. Returns whether it has cleared them.
    pub fn take_of(&self, number: u64) -> bool {
        let mut changed = self.changed.lock();
        let is_only = changed.iter().all(|it| *it == number);
        if is_only {
            changed.clear();
        }
        is_only
    }
}

/// A reader's subscription to one partition. [`Interest::listen`] arms it, and dropping it cancels it.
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
        let reader = Reader {
            isolation,
            wakes_on_commit: isolation != Isolation::LogEnd,
            changes: Arc::clone(changes),
            number,
        };
        Self::of(partition, reader)
    }

    /// As [`Self::new`], for a follower that serves consumers. A new high watermark wakes it too.
    #[doc(hidden)]
    pub fn of_serving_follower(
        partition: &Arc<Partition>,
        changes: &Arc<Changes>,
        number: u64,
    ) -> Self {
        let reader = Reader {
            isolation: Isolation::LogEnd,
            wakes_on_commit: true,
            changes: Arc::clone(changes),
            number,
        };
        Self::of(partition, reader)
    }

    fn of(partition: &Arc<Partition>, reader: Reader) -> Self {
        Self { partition: Arc::downgrade(partition), reader: Arc::new(reader) }
    }

    /// Is the subscription for this isolation and this very partition, and not for an earlier one of the same name?
    pub fn is_for(&self, partition: &Arc<Partition>, isolation: Isolation) -> bool {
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

impl Drop for Interest {
    fn drop(&mut self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.watermarks.readers().forget(&self.reader);
        }
    }
}

#[derive(Debug)]
struct Reader {
    isolation: Isolation,
    wakes_on_commit: bool,
    changes: Arc<Changes>,
    number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The log has grown, and followers may read more.
    Appended,
    /// The high watermark has moved, and clients may read more.
    Committed,
    /// There is another leader epoch, or the partition is gone.
    LeaderChanged,
    /// A change that the next response reports, such as a new log start offset. It wakes no reader.
    Other,
}

/// The readers that listen to a partition.
#[derive(Debug, Default)]
pub(super) struct Readers {
    /// The length of `listening`, so that an append without readers takes no lock.
    count: AtomicUsize,
    listening: RankedMutex<Vec<Listener>, { ranks::READERS }>,
}

#[derive(Debug)]
struct Listener {
    reader: Arc<Reader>,
    /// The partition's number has been added to the reader's [`Changes`], by an event that did not wake the reader.
    is_reported: bool,
}

impl Readers {
    pub(super) fn notify(&self, event: Event) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut listening = self.listening.lock();
        listening.retain_mut(|it| it.on_event(event));
        self.update_count(&listening);
    }

    fn listen(&self, reader: &Arc<Reader>) {
        let mut listening = self.listening.lock();
        let mut known = listening.iter_mut();
        match known.find(|it| Arc::ptr_eq(&it.reader, reader)) {
            Some(it) => it.is_reported = false,
            None => listening.push(Listener { reader: Arc::clone(reader), is_reported: false }),
        }
        self.update_count(&listening);
    }

    fn forget(&self, reader: &Arc<Reader>) {
        let mut listening = self.listening.lock();
        listening.retain(|it| !Arc::ptr_eq(&it.reader, reader));
        // 10,000 partitions that were once read must not keep their lists.
        listening.shrink_to_fit();
        self.update_count(&listening);
    }

    fn update_count(&self, listening: &[Listener]) {
        self.count.store(listening.len(), Ordering::SeqCst);
    }
}

impl Listener {
    /// Returns whether the reader keeps listening.
    fn on_event(&mut self, event: Event) -> bool {
        let is_follower = self.reader.isolation == Isolation::LogEnd;
        let wakes = match event {
            // Consumers see records only once they are committed.
            Event::Appended if !is_follower => return true,
            // Waking followers here doubles their fetches (KAFKA-9731).
            Event::Committed => self.reader.wakes_on_commit,
            Event::Appended | Event::LeaderChanged => true,
            Event::Other => false,
        };
        let changes = &self.reader.changes;
        if !std::mem::replace(&mut self.is_reported, true) {
            changes.changed.lock().push(self.reader.number);
        }
        if wakes && !changes.is_woken.swap(true, Ordering::SeqCst) {
            changes.arrived.notify_one();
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
        assert_eq!(partition.watermarks.readers().count.load(Ordering::SeqCst), 0);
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
        // The reader still listens, although it has not read the partition again.
        partition.lead(leadership(2, 4), 0);
        changes.arrived().await;
        assert_eq!(changes.take(), [7]);
        interest.listen();
        partition.lead(leadership(NODE, 5), 0);
        changes.arrived().await;
    }
}

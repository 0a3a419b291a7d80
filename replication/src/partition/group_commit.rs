//! The conditions for acknowledging an append: the ISR has it, and it is on disk if the topic requires that.
//!
//! While `flush.messages` asks for a flush, the high watermark stays at the flushed offset. The flusher's thread takes no partition's
//! lock, so the task that has waited for it moves the watermark.

use std::{
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use network::{run_queue, task};
use storage::{directory::Flushed, log::Log};
use tokio::sync::oneshot;

use super::{Appended, Error, Isolation, Partition, Role, readers::Event};
use crate::watermark::Waiter;

/// The flushes of several appends, which share one sync in each log directory.
#[derive(Debug, Default)]
pub struct GroupCommit(Vec<(Arc<Partition>, oneshot::Receiver<()>)>);

impl GroupCommit {
    /// Begins the flushes that these appends need. Their high watermarks move afterwards, also if this is dropped. Needs tokio's runtime.
    pub fn begin<'a>(
        appends: impl IntoIterator<Item = (&'a Arc<Partition>, &'a Appended)>,
    ) -> Self {
        let due = appends.into_iter().filter(|(_, appended)| appended.flush);
        let groups = flush_together(
            due.map(|(partition, appended)| (Arc::clone(partition), appended.end_offset)),
        );
        let commit = |(partitions, flushed): Flushes| {
            let first = Arc::clone(&partitions[0]);
            let (done, committing) = oneshot::channel();
            // In the run queue a waiting fetch runs once, after all high watermarks have moved.
            run_queue::spawn_detached(async move {
                let _ = flushed.await;
                partitions.iter().for_each(|it| it.commit_flushed());
                drop(done);
            });
            (first, committing)
        };
        Self(groups.into_iter().map(commit).collect())
    }

    /// Returns when the flushes have ended or hang. [`Partition::committed`] must follow for each append, and reports a failure.
    pub async fn wait(self) {
        for (partition, committing) in self.0 {
            tokio::select! {
                biased;
                _ = committing => (),
                _ = partition.suspended() => (),
            }
        }
    }
}

/// The partitions of one log directory, at least one. The channel closes when their flushes have ended, whether or not they have succeeded.
pub(crate) type Flushes = (Vec<Arc<Partition>>, oneshot::Receiver<()>);

/// Begins to flush each partition up to its offset.
pub(crate) fn flush_together(ends: impl Iterator<Item = (Arc<Partition>, i64)>) -> Vec<Flushes> {
    let mut left: Vec<_> = ends.map(|(it, end)| (it.home.load_full(), it, end)).collect();
    let mut groups = Vec::new();
    while let Some(directory) = left.first().map(|(home, ..)| Arc::clone(&home.directory)) {
        let (sender, flushed) = oneshot::channel();
        let sender = Arc::new(sender);
        let mut partitions = Vec::with_capacity(left.len());
        let here = left.extract_if(.., |(home, ..)| Arc::ptr_eq(&home.directory, &directory));
        directory.flush_all_then(here.map(|(home, partition, end)| {
            partitions.push(partition);
            let sender = Arc::clone(&sender);
            (Arc::clone(&home.log), end, Box::new(move |_| drop(sender)) as Flushed)
        }));
        groups.push((partitions, flushed));
    }
    groups
}

impl Partition {
    /// May `appended` be acknowledged at once? With `replicated`, the high watermark must have passed it.
    pub fn is_committed(&self, appended: &Appended, replicated: bool) -> bool {
        (!appended.flush || self.commit_if_flushed(appended))
            && (!replicated || matches!(self.is_replicated(appended), Ok(true)))
    }

    /// Waits until `appended` may be acknowledged: it is on disk if the topic requires that, and with `replicated` the high watermark has
    /// passed it.
    pub async fn committed(
        self: &Arc<Self>,
        appended: &Appended,
        replicated: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        if appended.flush && !self.commit_if_flushed(appended) {
            let this = Arc::clone(self);
            let flushed = self.flush(appended.end_offset);
            // A separate task advances the high watermark, because the caller may be cancelled.
            let committing =
                task::spawn(async move { flushed.await.map(|()| this.commit_flushed()) });
            tokio::select! {
                biased;
                committed = committing => committed.map_err(|_| Error::ShuttingDown)??,
                err = self.suspended() => return Err(err),
            }
        }
        if !replicated {
            return Ok(());
        }
        if self.is_replicated(appended)? {
            return self.check_enough_in_sync();
        }
        let waiter = Arc::new(Waiter::default());
        let waiting = self.listen(Isolation::ReadUncommitted, &waiter);
        let outcome = tokio::time::timeout_at(deadline.into(), async {
            while !self.is_replicated(appended)? {
                waiter.woken().await;
            }
            self.check_enough_in_sync()
        });
        let outcome = outcome.await.unwrap_or(Err(Error::ReplicationTimedOut));
        drop(waiting);
        outcome
    }

    /// Lets all waits for followers time out, now and later, because the node stops. Waits for the disk go on. Does not take the
    /// partition's lock.
    pub fn end_replication(&self) {
        if !self.is_alone() {
            self.is_replication_over.store(true, Ordering::SeqCst);
            self.high_watermark.wake();
        }
    }

    /// Advances the high watermark to [`Leader::committed`](crate::replica::leader::Leader::committed), or without followers to the log end
    /// offset. It does not move while the ISR is below its minimum, or past records that must be flushed first.
    pub(super) fn advance(&self, role: &Role) {
        self.assert_invariants(role);
        match role {
            Role::Alone => {
                let log = &self.home.load().log;
                self.commit(self.committable(log, log.end_offset()));
            }
            Role::Leader(leader) => {
                let log = &self.home.load().log;
                let log_end = log.end_offset();
                if self.log_end.advance(log_end) {
                    self.readers.notify(Event::Appended);
                }
                if let Some(committed) = leader.committed(self.committable(log, log_end))
                    && !self.leadership().is_under_min_isr()
                {
                    self.commit(committed);
                }
            }
            Role::Follower => (),
        }
    }

    /// A write below the high watermark would replace records that consumers have read. The caller holds the partition's lock.
    pub(super) fn check_positions(&self, log: &Log) -> Result<(), Error> {
        let high_watermark = self.high_watermark();
        let end = log.end_offset();
        if high_watermark <= end {
            return Ok(());
        }
        let what = format_args!("the high watermark {high_watermark} is beyond the log end {end}");
        Err(log.fail_invariant(what).into())
    }

    fn commit(&self, upto: i64) {
        if self.high_watermark.advance(upto) {
            self.readers.notify(Event::Committed);
        }
    }

    /// Moves the high watermark over the records that have waited for a flush.
    #[doc(hidden)]
    pub fn commit_flushed(&self) {
        if let Ok(role) = self.lock() {
            self.advance(&role);
        }
    }

    /// Returns whether `appended` is on disk.
    fn commit_if_flushed(&self, appended: &Appended) -> bool {
        let is_flushed = appended.end_offset <= self.log().flushed_offset();
        if is_flushed {
            self.commit_flushed();
        }
        is_flushed
    }

    /// Whether `flush.messages` is set.
    pub(crate) fn is_synced(&self) -> bool {
        self.flush_messages.load(Ordering::Relaxed) != i64::MAX
    }

    /// The highest high watermark that `flush.messages` allows for `log`, which ends at `end`.
    fn committable(&self, log: &Log, end: i64) -> i64 {
        let flush_messages = self.flush_messages.load(Ordering::Relaxed);
        if flush_messages == i64::MAX {
            return end;
        }
        let flushed = log.flushed_offset();
        if flush_messages <= end - flushed { flushed } else { end }
    }

    /// Flushes records for which no append waits: those that were found after a kill, fetched from the last leader, or written under
    /// another config. Blocks.
    pub(crate) fn flush_if_held(&self) {
        let log = self.log();
        let end = log.end_offset();
        // A failure takes the directory offline.
        if self.committable(&log, end) < end && log.flush().is_ok() {
            self.commit_flushed();
        }
    }

    /// Has the high watermark passed `appended`? Fails if another broker has led since, because other records may have those offsets.
    fn is_replicated(&self, appended: &Appended) -> Result<bool, Error> {
        // The order of the two loads matters: under a later leader, the high watermark moves only after `led_since` has changed.
        let passed = appended.end_offset <= self.high_watermark.get();
        if self.led_since.load(Ordering::SeqCst) <= appended.leader_epoch {
            return match passed {
                true => Ok(true),
                false if self.is_replication_over.load(Ordering::SeqCst) => {
                    Err(Error::ReplicationTimedOut)
                }
                false => self.check_not_suspended().map(|()| false),
            };
        }
        let leadership = self.leadership();
        Err(self.not_leader(leadership.leader, leadership.leader_epoch))
    }

    /// Checks the size of the ISR again, after the append has been replicated.
    fn check_enough_in_sync(&self) -> Result<(), Error> {
        if self.leadership().required() <= 1 {
            return Ok(());
        }
        let role = self.lock()?;
        match &*role {
            Role::Leader(leader) if leader.in_sync_max() < self.leadership().required() => {
                Err(Error::NotEnoughReplicasAfterAppend)
            }
            _ => Ok(()),
        }
    }

    /// Waits until all records below `upto` are on disk. Concurrent callers share a flush.
    pub fn flush(&self, upto: i64) -> impl Future<Output = Result<(), Error>> + use<> {
        let (done, waiting) = oneshot::channel();
        let home = self.home.load();
        let flushed = Box::new(move |outcome| {
            // The caller may have been cancelled, which does not affect the flush.
            let _ = done.send(outcome);
        });
        home.directory.flush_then(&home.log, upto, flushed);
        async move {
            match waiting.await {
                Ok(outcome) => outcome.map(|_| ()).map_err(Error::Storage),
                Err(_) => Err(Error::ShuttingDown),
            }
        }
    }
}

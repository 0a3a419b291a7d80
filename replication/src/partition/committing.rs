//! When an append may be acknowledged: the in-sync replicas have it, and it is on disk where the topic asks for that.

use std::{
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use super::{Appended, Error, Isolation, Partition, Role};
use crate::watermark::Waiter;

impl Partition {
    /// May `appended` be acknowledged at once? `replicated`: not before the high watermark passed it.
    pub fn is_committed(&self, appended: &Appended, replicated: bool) -> bool {
        let on_disk = || appended.end_offset <= self.log().flushed_offset();
        (!appended.flush || on_disk())
            && (!replicated || matches!(self.is_replicated(appended), Ok(true)))
    }

    /// Returns when `appended` may be acknowledged: it is on disk where the topic asks for that, and
    /// if `replicated`, the high watermark has passed it.
    pub async fn committed(
        self: &Arc<Self>,
        appended: &Appended,
        replicated: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        if appended.flush && self.log().flushed_offset() < appended.end_offset {
            self.flush(appended.end_offset).await?;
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

    /// Has the high watermark passed `appended`? Once another broker has led, other records may be in its place.
    fn is_replicated(&self, appended: &Appended) -> Result<bool, Error> {
        // In this order: the watermark of a later leader moves only after `led_since` has.
        let passed = appended.end_offset <= self.high_watermark.get();
        if self.led_since.load(Ordering::SeqCst) <= appended.leader_epoch {
            return Ok(passed);
        }
        let leadership = self.leadership();
        Err(Error::NotLeader {
            leader: leadership.leader,
            epoch: leadership.leader_epoch,
        })
    }

    /// Are there enough in-sync replicas, now that they have all records that were waited for?
    fn check_enough_in_sync(&self) -> Result<(), Error> {
        if self.leadership().required() <= 1 {
            return Ok(());
        }
        let role = self.lock();
        match &*role {
            Role::Leader(leader) if leader.in_sync_max() < self.leadership().required() => {
                Err(Error::NotEnoughReplicasAfterAppend)
            }
            _ => Ok(()),
        }
    }

    /// Waits until everything below `upto` is on disk, together with whoever else waits for it.
    pub fn flush(&self, upto: i64) -> impl Future<Output = Result<(), Error>> + use<> {
        let (done, waiting) = tokio::sync::oneshot::channel();
        let home = self.home.load();
        let flushed = Box::new(move |outcome| {
            // Whoever waited may have gone: the flush is done all the same.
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

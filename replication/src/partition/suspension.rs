//! The suspension of a partition whose log directory hangs.
//!
//! A thread may be stuck in the kernel while it holds the partition's lock. No request waits for that lock during a suspension: requests
//! fail, and changes of the leader and the configuration are skipped. The partition serves again only after it has been given the newest
//! leader and configuration.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(super) struct Suspension {
    is_active: AtomicBool,
    started: Notify,
}

impl Suspension {
    pub(super) fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    pub(super) fn begin(&self) {
        self.is_active.store(true, SeqCst);
        self.started.notify_waiters();
    }

    /// Ends the suspension, unless `is_hung` reports that a log directory which the partition needs hangs.
    pub(super) fn end_unless(&self, is_hung: impl Fn() -> bool) {
        self.is_active.store(false, SeqCst);
        // The check comes second, so that the store does not undo a suspension that has begun meanwhile.
        if is_hung() {
            self.is_active.store(true, SeqCst);
        }
    }

    /// Waits until the partition is suspended.
    pub(super) async fn wait(&self) {
        let started = self.started.notified();
        if !self.is_active() {
            started.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, mpsc},
        thread,
        time::{Duration, Instant},
    };

    use crate::partition::{
        Error, Leadership, Partition, PartitionSettings,
        tests::{MARKER, NODE, leadership, partition},
    };

    fn settings(partition: &Partition) -> PartitionSettings {
        PartitionSettings {
            log: storage::config::LogSettings::default(),
            rules: (*partition.rules()).clone(),
            min_isr: cluster::MinIsr::Fixed(1),
            flushes_single_replica: false,
        }
    }

    #[test]
    fn no_request_waits_for_a_stuck_append_and_the_newest_leader_counts_afterwards() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        thread::scope(|scope| {
            let (locked, is_locked) = mpsc::channel();
            let (stuck, is_stuck) = mpsc::channel::<()>();
            let partition = &partition;
            scope.spawn(move || {
                let _role = partition.lock().unwrap();
                locked.send(()).unwrap();
                let _ = is_stuck.recv();
            });
            is_locked.recv().unwrap();
            partition.suspend();
            assert!(partition.append_marker(&MARKER, 0).unwrap_err().is_hung());
            assert!(partition.check_epoch(-1).unwrap_err().is_hung());
            partition.set_leadership(leadership(NODE + 1, 4), 0);
            drop(stuck);
        });
        assert!(partition.append_marker(&MARKER, 0).unwrap_err().is_hung());

        let phase = crate::partition::MirrorPhase::Unmirrored;
        partition.unsuspend(leadership(NODE + 1, 4), phase, &settings(&partition), || false, 0);
        let refused = partition.append_marker(&MARKER, 0).unwrap_err();
        assert!(matches!(refused, Error::NotLeader { epoch: 4, .. }));
    }

    #[tokio::test]
    async fn a_request_that_waits_for_replicas_fails() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        let replicated = Leadership {
            replicas: vec![NODE, NODE + 1],
            isr: vec![NODE, NODE + 1],
            ..leadership(NODE, 4)
        };
        partition.set_leadership(replicated, 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let committed = partition.wait_for_commit(&appended, true, deadline);
        let (outcome, ()) = tokio::join!(biased; committed, async { partition.suspend() });
        assert!(outcome.unwrap_err().is_hung());
    }
}

//! A partition whose log directory hangs.
//!
//! A thread may be stuck in the kernel with the partition's lock. Nobody waits for that lock meanwhile: requests fail, and changes of
//! leader and config are skipped. The partition serves again only when it has been given the newest ones.

use std::sync::atomic::Ordering::SeqCst;

use network::disk_lock::MutexGuard;
use storage::error::Error as StorageError;

use super::{Config, Error, Leadership, Partition, Role};

#[doc(hidden)]
impl Partition {
    /// Whether the partition refuses all requests, because its log directory hangs.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(SeqCst)
    }

    /// The log directory has been marked as hung. Waiting requests fail.
    pub(crate) fn suspend(&self) {
        self.is_suspended.store(true, SeqCst);
        self.suspension.notify_waiters();
        self.wake();
    }

    /// Returns when the partition is suspended, with the error for a request that waits.
    pub async fn suspended(&self) -> Error {
        let suspension = self.suspension.notified();
        if !self.is_suspended() {
            suspension.await;
        }
        self.hang()
    }

    /// Serves again, unless a directory that it needs `hangs`. May wait for the disk.
    pub(crate) fn unsuspend(
        &self,
        leadership: Leadership,
        config: &Config,
        hangs: impl Fn() -> bool,
        now: i64,
    ) {
        let Some(mut role) = self.role.lock_unless(&hangs) else {
            return;
        };
        self.apply_leadership(&mut role, leadership, now);
        self.apply_config(&role, config);
        self.is_suspended.store(false, SeqCst);
        // This must not undo a suspension that has come meanwhile.
        if hangs() {
            self.is_suspended.store(true, SeqCst);
        }
        drop(role);
        self.flush_if_held();
    }

    /// Takes the partition's lock. Fails if the partition is suspended, also while this waits.
    pub(super) fn lock(&self) -> Result<MutexGuard<'_, Role>, Error> {
        let locked = self.role.lock_unless(|| self.is_suspended());
        locked.ok_or_else(|| self.hang())
    }

    pub(super) fn check_not_suspended(&self) -> Result<(), Error> {
        if self.is_suspended() { Err(self.hang()) } else { Ok(()) }
    }

    #[cold]
    fn hang(&self) -> Error {
        StorageError::hung(self.home().directory.path()).into()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::Arc,
        time::{Duration, Instant},
    };

    use super::super::tests::{MARKER, NODE, leadership, partition};
    use storage::error::Kind;

    use super::*;

    fn config(partition: &Partition) -> Config {
        Config {
            log: storage::config::Config::default(),
            rules: (*partition.rules()).clone(),
            min_insync_replicas: 1,
        }
    }

    #[test]
    fn nobody_waits_for_a_stuck_append_and_the_newest_leader_counts_afterwards() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        let stuck = partition.lock().unwrap();
        partition.suspend();
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap_err().kind(), Kind::Hung);
        assert_eq!(partition.check_epoch(-1).unwrap_err().kind(), Kind::Hung);
        partition.lead(leadership(NODE + 1, 4), 0);
        drop(stuck);
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap_err().kind(), Kind::Hung);

        partition.unsuspend(leadership(NODE + 1, 4), &config(&partition), || false, 0);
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
        partition.lead(replicated, 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let committed = partition.committed(&appended, true, deadline);
        let (outcome, ()) = tokio::join!(biased; committed, async { partition.suspend() });
        assert_eq!(outcome.unwrap_err().kind(), Kind::Hung);
    }
}

//! The time of this broker's last successful heartbeat, and its [lease](replication::lease).
//!
//! A broker that is cut off from the controllers receives no metadata. After `broker.session.timeout.ms` it must assume that other brokers
//! lead its partitions and coordinate its groups and transactions.

use std::{
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use network::clock;
use parking_lot::Mutex;
use replication::lease::Lease;

/// The time of the last heartbeat while none has succeeded. A single node sends none.
const NEVER: i64 = -1;

#[derive(Debug)]
pub struct ControllerContact {
    session_ms: i64,
    /// The time at which the last successful heartbeat was sent, in milliseconds of the steady clock.
    last_heartbeat: AtomicI64,
    lease: Mutex<Lease>,
    /// The end of `lease`, which Produce reads without a lock.
    lease_end: AtomicI64,
}

impl ControllerContact {
    pub fn new(session: Duration) -> Self {
        let session_ms = clock::millis(session);
        Self {
            session_ms,
            lease: Mutex::new(Lease::new(session_ms)),
            lease_end: AtomicI64::new(i64::MIN),
            last_heartbeat: AtomicI64::new(NEVER),
        }
    }

    /// Records the response to a heartbeat that was sent at `sent`.
    pub fn note(&self, sent: i64) {
        self.last_heartbeat.store(sent, Relaxed);
    }

    /// Returns the time at which the lease expires, in milliseconds of the steady clock.
    pub fn lease_end(&self) -> i64 {
        self.lease_end.load(Relaxed)
    }

    pub fn with_lease<T>(&self, change: impl FnOnce(&mut Lease) -> T) -> T {
        let mut lease = self.lease.lock();
        let result = change(&mut lease);
        self.lease_end.store(lease.expires_at(), Relaxed);
        result
    }

    pub fn is_lost(&self, now: i64) -> bool {
        let last_heartbeat = self.last_heartbeat.load(Relaxed);
        last_heartbeat != NEVER && self.session_ms < now.saturating_sub(last_heartbeat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_is_lost_when_the_session_is_over() {
        let contact = ControllerContact::new(Duration::from_millis(100));
        assert!(!contact.is_lost(1000), "a node alone sends no heartbeats");
        contact.note(1000);
        assert!(!contact.is_lost(1100));
        assert!(contact.is_lost(1101));
        contact.note(1101);
        assert!(!contact.is_lost(1101));
    }
}

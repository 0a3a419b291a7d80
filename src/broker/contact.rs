//! Whether the controllers have heard of this broker lately, and its [lease](replication::lease).
//!
//! A broker that is cut off from them learns nothing any more. Once `broker.session.timeout.ms` has passed, others have taken
//! over what it leads and coordinates.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use replication::lease::Lease;

use crate::process::lock;

/// No heartbeat was needed yet.
const NEVER: i64 = -1;

#[derive(Debug)]
pub(crate) struct Contact {
    session_ms: i64,
    /// When the last heartbeat was sent that was answered, by the steady clock (ms).
    heard: AtomicI64,
    lease: Mutex<Lease>,
    /// The end of `lease`, which Produce reads without a lock.
    lease_end: AtomicI64,
}

impl Contact {
    pub(super) fn new(session: Duration) -> Self {
        let session_ms = i64::try_from(session.as_millis()).unwrap_or(i64::MAX);
        Self {
            session_ms,
            lease: Mutex::new(Lease::new(session_ms)),
            lease_end: AtomicI64::new(i64::MIN),
            heard: AtomicI64::new(NEVER),
        }
    }

    /// A heartbeat was answered that was sent at this time.
    pub(super) fn note(&self, sent: i64) {
        self.heard.store(sent, Relaxed);
    }

    /// By the steady clock (ms).
    pub(super) fn lease_end(&self) -> i64 {
        self.lease_end.load(Relaxed)
    }

    pub(super) fn with_lease<T>(&self, change: impl FnOnce(&mut Lease) -> T) -> T {
        let mut lease = lock(&self.lease);
        let result = change(&mut lease);
        self.lease_end.store(lease.end(), Relaxed);
        result
    }

    pub(crate) fn is_lost(&self, now: i64) -> bool {
        let heard = self.heard.load(Relaxed);
        heard != NEVER && self.session_ms < now.saturating_sub(heard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_is_lost_when_the_session_is_over() {
        let contact = Contact::new(Duration::from_millis(100));
        assert!(!contact.is_lost(1000), "a node alone sends no heartbeats");
        contact.note(1000);
        assert!(!contact.is_lost(1100));
        assert!(contact.is_lost(1101));
        contact.note(1101);
        assert!(!contact.is_lost(1101));
    }
}

//! A broker's lease: the time until which the controller cannot have fenced it for silence and moved its leaderships (pure).
//!
//! A leader acknowledges `acks=1` without its followers only within its lease. The lease ends with the broker's session, or when its
//! [witnesses](controller::decisions::witnesses) may have waited for [`SILENCE_MS`]. `docs/internals/fencing.md` explains the rule and its
//! limits.
//!
//! All times are in milliseconds, from a clock that is never set back.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use controller::decisions::witnesses::SILENCE_MS;

/// The data that the active controller adds to a heartbeat response. The default stands for a controller that adds nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaseGrant {
    /// The newest offset of the controller's metadata.
    pub offset: i64,
    /// The time since a majority of the voters last confirmed the controller. A controller that is cut off from them still responds for a
    /// while.
    pub age_ms: i64,
}

#[derive(Debug)]
pub struct Lease {
    session_ms: i64,
    /// The latest time at which the controller is known to have heard from this broker.
    heard_at: i64,
    /// The send time of the last probe that each witness has responded to, by the witness's id.
    witnesses: BTreeMap<i32, i64>,
    renewal: Option<PendingRenewal>,
}

/// An expired lease begins again from `heard_at`, once the broker has applied the metadata up to `offset`.
#[derive(Debug, Clone, Copy)]
struct PendingRenewal {
    heard_at: i64,
    offset: i64,
}

impl Lease {
    /// Returns a lease that has not begun. `session_ms` is `broker.session.timeout.ms`.
    pub fn new(session_ms: i64) -> Lease {
        Lease { session_ms, heard_at: i64::MIN, witnesses: BTreeMap::new(), renewal: None }
    }

    /// Returns the time at which the lease expires.
    pub fn expires_at(&self) -> i64 {
        let session_end = self.heard_at.saturating_add(self.session_ms);
        let probed_at = self.witnesses.values().copied().min();
        probed_at.map_or(session_end, |at| {
            session_end.min(at.max(self.heard_at).saturating_add(SILENCE_MS))
        })
    }

    /// Records that the controller has responded to a heartbeat that was sent at `sent_at`, and has not fenced this broker.
    pub fn grant(&mut self, grant: LeaseGrant, sent_at: i64, now: i64) {
        let heard_at = sent_at.saturating_sub(grant.age_ms.max(0));
        if self.check_valid(now) {
            self.heard_at = self.heard_at.max(heard_at);
        } else {
            // An earlier pending renewal is not replaced, because a broker that is always a little behind would never reach the newest
            // offset.
            self.renewal.get_or_insert(PendingRenewal { heard_at, offset: grant.offset });
        }
    }

    /// Extends a valid lease as if the controller had heard from this broker at `at`. The caller knows that the broker was not replaced by
    /// then, because no majority of the controllers could decide without this node's knowledge. The next active controller gives every
    /// broker a whole session.
    pub fn extend(&mut self, at: i64, now: i64) {
        if self.check_valid(now) {
            self.heard_at = self.heard_at.max(at);
        }
    }

    /// Returns the metadata offset that an expired lease waits for.
    pub fn awaited_offset(&self) -> Option<i64> {
        self.renewal.map(|renewal| renewal.offset)
    }

    /// Records that the partitions have their leaders from the metadata up to `offset`.
    pub fn record_applied_offset(&mut self, offset: i64) {
        if let Some(renewal) = self.renewal.take_if(|renewal| renewal.offset <= offset) {
            self.heard_at = renewal.heard_at;
        }
    }

    /// Ends the lease, because the controller has fenced this broker or does not know it.
    pub fn revoke(&mut self) {
        self.heard_at = i64::MIN;
        self.renewal = None;
    }

    /// Makes these brokers the witnesses.
    pub fn set_witnesses(&mut self, ids: &[i32], now: i64) {
        // A lease that has expired under the old witnesses must stay expired.
        self.check_valid(now);
        let probed_at = |id: &i32| (*id, self.witnesses.get(id).copied().unwrap_or(i64::MIN));
        self.witnesses = ids.iter().map(probed_at).collect();
    }

    /// Records that a witness has responded to a probe that was sent at `sent_at`.
    pub fn record_probe_response(&mut self, id: i32, sent_at: i64, now: i64) {
        if self.check_valid(now)
            && let Some(at) = self.witnesses.get_mut(&id)
        {
            *at = sent_at.max(*at);
        }
    }

    /// Returns whether the lease is valid. An expired lease forgets its heartbeats, so that no change of the witnesses revives it.
    fn check_valid(&mut self, now: i64) -> bool {
        if self.expires_at() <= now {
            self.heard_at = i64::MIN;
        }
        now < self.expires_at()
    }
}

impl LeaseGrant {
    /// Returns the value of `tag::LEASE` in a response: both fields, big-endian.
    pub fn encode(self) -> Bytes {
        let mut field = Vec::new();
        field.put_i64(self.offset);
        field.put_i64(self.age_ms);
        field.into()
    }

    /// Returns `None` if the field is too short.
    pub fn decode(mut field: &[u8]) -> Option<LeaseGrant> {
        Some(LeaseGrant { offset: field.try_get_i64().ok()?, age_ms: field.try_get_i64().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(witnesses: &[i32]) -> Lease {
        let mut lease = Lease::new(9000);
        lease.set_witnesses(witnesses, 0);
        lease.grant(LeaseGrant::default(), 0, 0);
        lease.record_applied_offset(0);
        lease
    }

    #[test]
    fn without_witnesses_it_lasts_a_session() {
        assert_eq!(granted(&[]).expires_at(), 9000);
    }

    #[test]
    fn probes_extend_it_to_the_end_of_the_session_at_most() {
        let mut lease = granted(&[2]);
        assert_eq!(lease.expires_at(), 800);
        lease.record_probe_response(2, 300, 301);
        assert_eq!(lease.expires_at(), 1100);
        (1..40).for_each(|at| lease.record_probe_response(2, at * 300, at * 300));
        assert!(lease.expires_at() <= 9000);
    }

    #[test]
    fn it_needs_both_witnesses_or_the_controller() {
        let mut lease = granted(&[2, 5]);
        lease.record_probe_response(2, 300, 301);
        assert_eq!(lease.expires_at(), 800);
        lease.grant(LeaseGrant { offset: 7, age_ms: 100 }, 600, 601);
        assert_eq!(lease.expires_at(), 1300);
    }

    #[test]
    fn after_it_has_expired_only_the_metadata_of_a_later_heartbeat_renews_it() {
        let mut lease = granted(&[2, 3]);
        lease.record_probe_response(2, 5000, 5001);
        lease.set_witnesses(&[], 5001);
        lease.grant(LeaseGrant { offset: 7, age_ms: 0 }, 5002, 5003);
        lease.record_applied_offset(6);
        assert!(lease.expires_at() < 5000);
        lease.record_applied_offset(7);
        assert_eq!(lease.expires_at(), 5002 + 9000);
    }
}

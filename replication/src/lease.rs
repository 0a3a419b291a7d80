//! A broker's lease: the time until which the controller cannot have given its partitions to other brokers for its silence (pure).
//!
//! A leader acknowledges `acks=1` alone only within its lease. Otherwise it waits for the high watermark, which does not move for a leader
//! that has been replaced, and moves as ever if only the controllers are gone.
//!
//! - A session lasts from the last heartbeat that the active controller has had.
//! - [Witnesses](controller::decisions::witnesses) can end it after [`SILENCE_MS`]. Their responses to this broker's own probes show that
//!   they have no reason. One response is not enough, because the controller may take the other witness's word alone.
//!   A broker that is cut off just as the ring changes may not know its witnesses, and then holds its lease for too long.
//! - A lease that has expired begins again only when the broker has applied the metadata that the controller had at a later heartbeat.
//!
//! Times are milliseconds of a clock that is never set back.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use controller::decisions::witnesses::SILENCE_MS;

/// What the active controller adds to its response to a heartbeat. The default stands for a controller that adds nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Grant {
    /// The newest offset of its metadata.
    pub offset: i64,
    /// How long ago a majority of the voters has last confirmed it. One that is cut off from them responds for a while all the same.
    pub age_ms: i64,
}

#[derive(Debug)]
pub struct Lease {
    session_ms: i64,
    /// When the controller is known to have heard this broker.
    heard_at: i64,
    /// When the last probe was sent that each witness has responded to, by its id.
    witnesses: BTreeMap<i32, i64>,
    /// The lease has expired, and begins again at this time once the broker has applied this offset.
    renewal: Option<(i64, i64)>,
}

impl Lease {
    /// A lease that has not begun. `session_ms` is `broker.session.timeout.ms`.
    pub fn new(session_ms: i64) -> Lease {
        Lease { session_ms, heard_at: i64::MIN, witnesses: BTreeMap::new(), renewal: None }
    }

    /// When it expires.
    pub fn end(&self) -> i64 {
        let session_end = self.heard_at.saturating_add(self.session_ms);
        let probed_at = self.witnesses.values().copied().min();
        probed_at.map_or(session_end, |at| {
            session_end.min(at.max(self.heard_at).saturating_add(SILENCE_MS))
        })
    }

    /// The controller has responded to a heartbeat that was sent at `sent`, and has not fenced this broker.
    pub fn grant(&mut self, grant: Grant, sent: i64, now: i64) {
        let heard_at = sent.saturating_sub(grant.age_ms.max(0));
        if self.holds(now) {
            self.heard_at = self.heard_at.max(heard_at);
        } else {
            // The first offset stays, or a broker that is always a little behind would never get there. Its time stays with it.
            self.renewal.get_or_insert((heard_at, grant.offset));
        }
    }

    /// No majority of the controllers ran at `at`. The next active one gives every broker a whole session.
    pub fn extend(&mut self, at: i64, now: i64) {
        if self.holds(now) {
            self.heard_at = self.heard_at.max(at);
        }
    }

    /// The offset of the metadata that an expired lease waits for.
    pub fn awaited_offset(&self) -> Option<i64> {
        self.renewal.map(|(_, offset)| offset)
    }

    /// The partitions have the leaders of the metadata up to `offset`.
    pub fn apply(&mut self, offset: i64) {
        if let Some((heard_at, _)) = self.renewal.take_if(|(_, awaited)| *awaited <= offset) {
            self.heard_at = heard_at;
        }
    }

    /// The controller has fenced this broker, or does not know it.
    pub fn revoke(&mut self) {
        self.heard_at = i64::MIN;
        self.renewal = None;
    }

    /// These brokers are the witnesses now.
    pub fn set_witnesses(&mut self, ids: &[i32], now: i64) {
        // An expired lease stays so.
        self.holds(now);
        let probed_at = |id: &i32| (*id, self.witnesses.get(id).copied().unwrap_or(i64::MIN));
        self.witnesses = ids.iter().map(probed_at).collect();
    }

    /// A witness has responded to a probe that was sent at `sent`.
    pub fn probed(&mut self, id: i32, sent: i64, now: i64) {
        if self.holds(now)
            && let Some(at) = self.witnesses.get_mut(&id)
        {
            *at = sent.max(*at);
        }
    }

    /// Also forgets the heartbeats of a lease that has expired, so that no change of the witnesses revives it.
    fn holds(&mut self, now: i64) -> bool {
        if self.end() <= now {
            self.heard_at = i64::MIN;
        }
        now < self.end()
    }
}

impl Grant {
    /// The value of `tag::LEASE` in a response: both fields, big-endian.
    pub fn encode(self) -> Bytes {
        let mut field = Vec::new();
        field.put_i64(self.offset);
        field.put_i64(self.age_ms);
        field.into()
    }

    /// `None` if the field is too short.
    pub fn decode(mut field: &[u8]) -> Option<Grant> {
        Some(Grant { offset: field.try_get_i64().ok()?, age_ms: field.try_get_i64().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(witnesses: &[i32]) -> Lease {
        let mut lease = Lease::new(9000);
        lease.set_witnesses(witnesses, 0);
        lease.grant(Grant::default(), 0, 0);
        lease.apply(0);
        lease
    }

    #[test]
    fn without_witnesses_it_lasts_a_session() {
        assert_eq!(granted(&[]).end(), 9000);
    }

    #[test]
    fn probes_extend_it_to_the_end_of_the_session_at_most() {
        let mut lease = granted(&[2]);
        assert_eq!(lease.end(), 800);
        lease.probed(2, 300, 301);
        assert_eq!(lease.end(), 1100);
        (1..40).for_each(|at| lease.probed(2, at * 300, at * 300));
        assert!(lease.end() <= 9000);
    }

    #[test]
    fn it_needs_both_witnesses_or_the_controller() {
        let mut lease = granted(&[2, 5]);
        lease.probed(2, 300, 301);
        assert_eq!(lease.end(), 800);
        lease.grant(Grant { offset: 7, age_ms: 100 }, 600, 601);
        assert_eq!(lease.end(), 1300);
    }

    #[test]
    fn after_it_has_expired_only_the_metadata_of_a_later_heartbeat_renews_it() {
        let mut lease = granted(&[2, 3]);
        lease.probed(2, 5000, 5001);
        lease.set_witnesses(&[], 5001);
        lease.grant(Grant { offset: 7, age_ms: 0 }, 5002, 5003);
        lease.apply(6);
        assert!(lease.end() < 5000);
        lease.apply(7);
        assert_eq!(lease.end(), 5002 + 9000);
    }
}

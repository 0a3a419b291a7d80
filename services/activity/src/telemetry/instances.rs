//! The last push of each client instance (pure).
//!
//! Clients choose their ids. An id is therefore unique only within one principal. When memory is full, the principal that uses the most
//! loses instances first.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use protocol::{error::ErrorCode, memory};
use uuid::Uuid;

use super::points::MetricPoints;

/// The size limit of all instances together.
const SIZE_MAX: usize = 64 << 20;

/// The least size that an instance counts for. It limits the instances to 16,384, as in Apache Kafka.
const INSTANCE_SIZE_MIN: usize = 4 << 10;

/// An instance is forgotten after three intervals without a push, but no sooner than this.
const KEPT_MIN_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub struct ClientInstances {
    /// The instances by principal. Invariant: every principal has at least one.
    owners: BTreeMap<Arc<str>, PrincipalInstances>,
    size: usize,
}

#[derive(Debug, Default)]
struct PrincipalInstances {
    instances: BTreeMap<Uuid, ClientInstance>,
    size: usize,
}

#[derive(Debug)]
struct ClientInstance {
    push: Arc<TelemetryPush>,
    /// The client has fetched its subscription since its last push. Its next push comes at a random time, which may be early.
    has_subscribed_again: bool,
}

#[derive(Debug)]
pub struct TelemetryPush {
    pub principal: Arc<str>,
    pub instance_id: Uuid,
    pub client_id: String,
    pub host: IpAddr,
    /// The time of arrival, in milliseconds since the epoch.
    pub received_ms: i64,
    pub interval_ms: i32,
    pub is_terminating: bool,
    pub points: MetricPoints,
}

impl ClientInstances {
    /// Checks that an instance may push. Fails with INVALID_REQUEST after a terminating push, and with THROTTLING_QUOTA_EXCEEDED before the
    /// interval is over.
    pub fn check(
        &self,
        (principal, id): (&str, Uuid),
        is_terminating: bool,
        now: i64,
    ) -> Result<(), ErrorCode> {
        let owner = self.owners.get(principal);
        let Some(ClientInstance { push, has_subscribed_again }) =
            owner.and_then(|it| it.instances.get(&id))
        else {
            return Ok(());
        };
        if push.is_terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        // A clock that is set back must not throttle until it has caught up.
        let is_early = (0..push.interval_ms.into()).contains(&(now - push.received_ms));
        if is_early && !is_terminating && !has_subscribed_again {
            Err(ErrorCode::ThrottlingQuotaExceeded)
        } else {
            Ok(())
        }
    }

    pub fn note_subscription(&mut self, (principal, id): (&str, Uuid)) {
        let owner = self.owners.get_mut(principal);
        if let Some(instance) = owner.and_then(|it| it.instances.get_mut(&id)) {
            instance.has_subscribed_again = true;
        }
    }

    /// Replaces the instance's last push. Returns how many pushes were dropped for lack of memory, which may include this one.
    pub fn insert(&mut self, push: TelemetryPush) -> usize {
        let is_known = self.remove(&push.principal, push.instance_id);
        let size = push.size();
        let mut dropped = 0;
        let own_size = size + self.owners.get(&push.principal).map_or(0, |it| it.size);
        while memory::scaled(SIZE_MAX) < self.size + size {
            dropped += 1;
            let largest = self.owners.values().max_by_key(|it| it.size);
            // Made-up ids of the same principal would otherwise take the place of each client whose push grows.
            let largest = largest.filter(|it| is_known || own_size < it.size);
            let Some(victim) = largest.and_then(|it| it.instances.values().next()) else {
                return dropped;
            };
            let victim = Arc::clone(&victim.push);
            self.remove(&victim.principal, victim.instance_id);
        }
        let owner = self.owners.entry(Arc::clone(&push.principal)).or_default();
        owner.size += size;
        self.size += size;
        let instance = ClientInstance { push: Arc::new(push), has_subscribed_again: false };
        owner.instances.insert(instance.push.instance_id, instance);
        dropped
    }

    pub fn expire(&mut self, now: i64) {
        for push in self.pushes().iter().filter(|it| it.is_expired(now)) {
            self.remove(&push.principal, push.instance_id);
        }
    }

    /// Returns the last pushes, sorted by principal and instance id.
    pub fn pushes(&self) -> Vec<Arc<TelemetryPush>> {
        let instances = self.owners.values().flat_map(|it| it.instances.values());
        instances.map(|it| Arc::clone(&it.push)).collect()
    }

    /// Returns the first push of each principal, then the second of each, and so on.
    pub fn pushes_in_turns(&self) -> Vec<Arc<TelemetryPush>> {
        let owners = self.owners.values();
        let mut turns = Vec::from_iter(owners.flat_map(|it| it.instances.values().enumerate()));
        turns.sort_by_key(|(turn, _)| *turn);
        turns.iter().map(|(_, it)| Arc::clone(&it.push)).collect()
    }

    /// Removes an instance, and returns whether it existed.
    fn remove(&mut self, principal: &str, id: Uuid) -> bool {
        let Some(owner) = self.owners.get_mut(principal) else {
            return false;
        };
        let size = owner.instances.remove(&id).map_or(0, |it| it.push.size());
        owner.size -= size;
        self.size -= size;
        if owner.instances.is_empty() {
            self.owners.remove(principal);
        }
        0 < size
    }
}

impl TelemetryPush {
    fn size(&self) -> usize {
        let names = self.principal.len() + self.client_id.len();
        INSTANCE_SIZE_MIN.max(size_of::<Self>() + names + self.points.size())
    }

    fn is_expired(&self, now: i64) -> bool {
        let kept_ms = if self.is_terminating {
            KEPT_MIN_MS
        } else {
            KEPT_MIN_MS.max(3 * i64::from(self.interval_ms))
        };
        kept_ms < (now - self.received_ms).abs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid::from_u128(7);

    fn push(principal: &str, id: u128) -> TelemetryPush {
        TelemetryPush {
            principal: principal.into(),
            instance_id: Uuid::from_u128(id),
            client_id: String::new(),
            host: [127, 0, 0, 1].into(),
            received_ms: 0,
            interval_ms: 30_000,
            is_terminating: false,
            points: MetricPoints::default(),
        }
    }

    #[test]
    fn only_a_first_or_a_terminating_push_may_be_early() {
        let mut instances = ClientInstances::default();
        instances.insert(push("alice", 7));
        let alice = ("alice", ID);
        assert_eq!(instances.check(alice, false, 29_999), Err(ErrorCode::ThrottlingQuotaExceeded));
        for (is_terminating, now) in [(false, 30_000), (true, 1), (false, -1)] {
            assert_eq!(instances.check(alice, is_terminating, now), Ok(()));
        }
        instances.note_subscription(alice);
        assert_eq!(instances.check(alice, false, 1), Ok(()));
    }

    #[test]
    fn a_principal_cannot_terminate_or_replace_the_instance_of_another() {
        let mut instances = ClientInstances::default();
        instances.insert(push("alice", 7));
        instances.insert(TelemetryPush { is_terminating: true, ..push("mallory", 7) });
        assert_eq!(instances.check(("alice", ID), false, 30_000), Ok(()));
        assert_eq!(instances.check(("mallory", ID), false, 30_000), Err(ErrorCode::InvalidRequest));
        for (now, count) in [(60_000, 2), (60_001, 1), (90_001, 0)] {
            instances.expire(now);
            assert_eq!(instances.pushes().len(), count);
        }
        assert_eq!((instances.size, instances.owners.len()), (0, 0));
    }

    #[test]
    fn made_up_ids_displace_no_instance() {
        let mut instances = ClientInstances::default();
        instances.insert(push("alice", 0));
        let dropped: usize = (0..20_000).map(|id| instances.insert(push("mallory", id))).sum();
        assert_eq!((instances.pushes().len(), dropped), (16_384, 20_001 - 16_384));
        assert_eq!(instances.insert(push("mallory", 5)), 0);
        assert_eq!(instances.insert(push("bob", 0)), 1);
        let pushes = instances.pushes();
        assert_eq!([&*pushes[0].principal, &*pushes[1].principal], ["alice", "bob"]);

        let grown =
            TelemetryPush { client_id: "x".repeat(INSTANCE_SIZE_MIN), ..push("mallory", 5) };
        assert_eq!(instances.insert(grown), 1);
        assert!(instances.owners["mallory"].instances.contains_key(&Uuid::from_u128(5)));
        instances.insert(push("zoe", 0));
        assert_eq!(&*instances.pushes_in_turns()[3].principal, "zoe");
    }
}

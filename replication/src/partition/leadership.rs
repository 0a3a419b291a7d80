//! A partition's leader, replicas and ISR, as the controller has decided them.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use arc_swap::{ArcSwap, Guard};
use cluster::NO_LEADER;
use network::clock;

use super::Error;

/// The leader epoch of a closed partition. It is later than any real epoch.
const CLOSED: i32 = i32::MAX;

/// The part of the cluster image that governs one partition on this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The node id of the leader, or -1 if there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    /// This epoch grows with every change of the leader, the replicas or the ISR.
    pub partition_epoch: i32,
    /// The nodes that have a replica, in sync or not.
    pub replicas: Vec<i32>,
    /// The in-sync replicas, including the leader.
    pub isr: Vec<i32>,
    pub min_insync_replicas: usize,
}

impl Leadership {
    /// Returns the effective `min.insync.replicas`, which is at most the number of replicas.
    pub fn effective_min_isr(&self) -> usize {
        self.min_insync_replicas.min(self.replicas.len())
    }

    pub fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.effective_min_isr()
    }

    /// Fails if the ISR is too small for a write with `acks=all`.
    pub(super) fn check_min_isr(&self) -> Result<(), Error> {
        if self.is_under_min_isr() {
            let required = self.effective_min_isr();
            return Err(Error::NotEnoughReplicas { in_sync: self.isr.len(), required });
        }
        Ok(())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.leader_epoch == CLOSED
    }

    /// Returns whether the two are equal, apart from the configuration.
    pub(super) fn is_same_decision(&self, other: &Self) -> bool {
        self.leader == other.leader
            && self.epochs() == other.epochs()
            && self.replicas == other.replicas
            && self.isr == other.isr
    }

    pub(super) fn is_older_than(&self, other: &Self) -> bool {
        self.epochs() < other.epochs()
    }

    fn epochs(&self) -> (i32, i32) {
        (self.leader_epoch, self.partition_epoch)
    }
}

/// The [`Leadership`] that this broker has applied last, and the broker's own place in it.
///
/// The leadership is replaced as a whole, so a reader takes no lock. A caller that replaces it holds the partition's lock.
#[derive(Debug)]
pub(super) struct LeadershipView {
    node_id: i32,
    current: ArcSwap<Leadership>,
    /// The time at which this broker learned of the current leader epoch, in milliseconds of the steady clock.
    epoch_began_at: AtomicI64,
    /// The leader and its epoch, once this replica has been reassigned to another broker.
    successor: OnceLock<(i32, i32)>,
}

impl LeadershipView {
    pub(super) fn new(node_id: i32, leadership: Leadership) -> Self {
        Self {
            node_id,
            current: ArcSwap::from_pointee(leadership),
            epoch_began_at: AtomicI64::new(clock::steady_now()),
            successor: OnceLock::new(),
        }
    }

    pub(super) fn node_id(&self) -> i32 {
        self.node_id
    }

    pub(super) fn get(&self) -> Guard<Arc<Leadership>> {
        self.current.load()
    }

    pub(super) fn set(&self, leadership: Leadership) {
        if self.get().leader_epoch != leadership.leader_epoch {
            self.epoch_began_at.store(clock::steady_now(), Relaxed);
        }
        self.current.store(Arc::new(leadership));
    }

    pub(super) fn epoch_age_ms(&self) -> i64 {
        clock::steady_now().saturating_sub(self.epoch_began_at.load(Relaxed))
    }

    pub(super) fn set_isr(&self, partition_epoch: i32, isr: Vec<i32>) {
        self.set(Leadership { partition_epoch, isr, ..Leadership::clone(&self.get()) });
    }

    pub(super) fn set_min_isr(&self, min_insync_replicas: usize) {
        self.set(Leadership { min_insync_replicas, ..Leadership::clone(&self.get()) });
    }

    /// Leaves the partition without a leader for good: every real leadership is older than the closed one.
    pub(super) fn close(&self) {
        let current = Leadership::clone(&self.get());
        self.set(Leadership { leader: NO_LEADER, leader_epoch: CLOSED, ..current });
    }

    /// Makes every later [`Error::NotLeader`] name this leader. Only the first call has an effect.
    pub(super) fn set_successor(&self, leader: i32, epoch: i32) {
        self.successor.get_or_init(|| (leader, epoch));
    }

    pub(super) fn is_leader(&self) -> bool {
        self.get().leader == self.node_id
    }

    pub(super) fn is_in_isr(&self) -> bool {
        self.get().isr.contains(&self.node_id)
    }

    /// Fails unless this broker follows in `leader_epoch`.
    pub(super) fn check_follower(&self, leader_epoch: i32) -> Result<(), Error> {
        let current = self.get();
        if current.leader_epoch != leader_epoch || current.leader == self.node_id {
            return Err(Error::FencedLeaderEpoch);
        }
        Ok(())
    }

    /// Returns the error that sends a client to `leader`, or to the successor if this replica has been reassigned.
    pub(super) fn not_leader_error(&self, leader: i32, epoch: i32) -> Error {
        let (leader, epoch) = self.successor.get().copied().unwrap_or((leader, epoch));
        Error::NotLeader { leader, epoch }
    }
}

//! This broker's role for a partition, behind the partition's lock.
//!
//! Appends, changes of leadership and moves between log directories hold the lock. No append therefore lands in a log that is being
//! replaced, or in a leader epoch that has ended. Only a [`RoleGuard`] changes the role.

use std::sync::atomic::{AtomicI32, Ordering::SeqCst};

use network::disk_lock::{DiskLock, MutexGuard};
use storage::{
    lock_order::{RankedGuard, ranks},
    log::Log,
};

use super::{Leadership, PartitionName, leadership::LeadershipView, watermarks::Watermarks};
use crate::replica::leader::FollowerTracker;

/// The value of `led_since` while this broker does not lead. It is later than any real epoch.
const NEVER: i32 = i32::MAX;

#[derive(Debug)]
pub(super) enum Role {
    /// This broker leads, and there is no other replica. The high watermark is the log end offset.
    OnlyReplica,
    /// This broker leads, and tracks its followers and the ISR.
    Leader(FollowerTracker),
    /// Another broker leads, or none does.
    Follower,
}

/// The partition's lock.
#[derive(Debug)]
pub(super) struct RoleLock {
    role: DiskLock<Role>,
    /// The first of the epochs in which this broker has led without a break, or [`NEVER`]. A waiting producer reads it without the lock.
    led_since: AtomicI32,
}

impl RoleLock {
    /// Returns the lock of a partition that this broker does not lead yet.
    pub(super) fn new() -> Self {
        Self { role: DiskLock::new(Role::Follower), led_since: AtomicI32::new(NEVER) }
    }

    /// Waits for the lock, even if its holder is stuck on a hung disk.
    #[track_caller]
    pub(super) fn lock(&self) -> RoleGuard<'_> {
        let role = RankedGuard::acquire(ranks::ROLE, || self.role.lock());
        RoleGuard { role, led_since: &self.led_since }
    }

    /// Waits for the lock. Returns `None` if `is_hung` is true before, during or right after the wait.
    #[track_caller]
    pub(super) fn lock_unless(&self, is_hung: impl Fn() -> bool) -> Option<RoleGuard<'_>> {
        let role =
            RankedGuard::try_acquire(ranks::ROLE, || self.role.lock_unless(is_hung).ok_or(()));
        Some(RoleGuard { role: role.ok()?, led_since: &self.led_since })
    }

    /// Returns whether this broker has led without a break since `leader_epoch`. Takes no lock.
    pub(super) fn has_led_since(&self, leader_epoch: i32) -> bool {
        self.led_since.load(SeqCst) <= leader_epoch
    }
}

/// The guard of the partition's lock. A function that takes one runs under that lock.
#[derive(Debug)]
pub(super) struct RoleGuard<'a> {
    role: RankedGuard<MutexGuard<'a, Role>>,
    led_since: &'a AtomicI32,
}

impl RoleGuard<'_> {
    pub(super) fn get(&self) -> &Role {
        &self.role
    }

    pub(super) fn is_follower(&self) -> bool {
        matches!(*self.role, Role::Follower)
    }

    /// Returns the state of the followers and the ISR, if this broker leads and has followers.
    pub(super) fn follower_tracker(&self) -> Option<&FollowerTracker> {
        match &*self.role {
            Role::Leader(tracker) => Some(tracker),
            Role::OnlyReplica | Role::Follower => None,
        }
    }

    pub(super) fn follower_tracker_mut(&mut self) -> Option<&mut FollowerTracker> {
        match &mut *self.role {
            Role::Leader(tracker) => Some(tracker),
            Role::OnlyReplica | Role::Follower => None,
        }
    }

    /// Makes this broker the leader under `leadership`, while `view` still has the previous one. A new epoch begins at the log end offset.
    pub(super) fn become_leader(
        &mut self,
        view: &LeadershipView,
        leadership: &Leadership,
        is_new_epoch: bool,
        log: &Log,
        watermarks: &Watermarks,
        now: i64,
    ) {
        if self.is_follower() {
            self.led_since.store(leadership.leader_epoch, SeqCst);
        }
        if is_new_epoch {
            // This fails only if the log directory has failed, and then the partition is about to be taken offline.
            let _ = log.assign_epoch(leadership.leader_epoch);
        }
        let Leadership { replicas, isr, .. } = leadership;
        let epoch_start = log.end_offset();
        // The followers' positions are forgotten after a missed epoch: they may have truncated their logs under another leader.
        let has_missed_epoch = 1 < leadership.leader_epoch.saturating_sub(view.get().leader_epoch);
        if replicas[..] == [view.node_id()] {
            *self.role = Role::OnlyReplica;
        } else if let Some(tracker) = self.follower_tracker_mut()
            && !has_missed_epoch
        {
            if is_new_epoch {
                tracker.begin_epoch(epoch_start, now);
            }
            tracker.update_replicas_and_isr(replicas, isr, now);
        } else {
            watermarks.reset_log_end(epoch_start);
            let mut tracker = FollowerTracker::new(view.node_id(), replicas, isr, epoch_start, now);
            tracker.acknowledged_start_offset = log.start_offset();
            *self.role = Role::Leader(tracker);
        }
    }

    pub(super) fn become_follower(&mut self) {
        *self.role = Role::Follower;
        self.led_since.store(NEVER, SeqCst);
    }

    /// Forgets the followers' positions, because the log has been replaced. [`Self::become_leader`] must follow, and starts afresh.
    pub(super) fn reset(&mut self) {
        *self.role = Role::Follower;
    }

    /// Asserts in a debug build that the role fits the leadership.
    #[track_caller]
    pub(super) fn assert_invariants(&self, name: &PartitionName, view: &LeadershipView) {
        if !cfg!(debug_assertions) {
            return;
        }
        let role = self.get();
        let node_id = view.node_id();
        let leadership = view.get();
        let led_since = self.led_since.load(SeqCst);
        if self.is_follower() {
            debug_assert!(
                led_since == NEVER,
                "{name} follows, but acknowledges writes since epoch {led_since}"
            );
            return;
        }
        debug_assert!(
            leadership.leader == node_id,
            "{name} leads on node {node_id} despite {leadership:?}"
        );
        debug_assert!(
            led_since <= leadership.leader_epoch,
            "{name} leads since epoch {led_since}, after {leadership:?}"
        );
        debug_assert!(
            matches!(role, Role::OnlyReplica) == (leadership.replicas == [node_id]),
            "{name} is {role:?} despite {leadership:?}"
        );
        if let Some(tracker) = self.follower_tracker() {
            tracker.assert_invariants(&leadership.replicas, &leadership.isr);
        }
    }
}

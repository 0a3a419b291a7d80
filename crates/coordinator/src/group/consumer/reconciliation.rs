//! Reconciliation: the steps from a member's current assignment to its target (pure).
//!
//! ```text
//!                      must revoke partitions
//!   Stable, Unreleased --------------------------> Unrevoked
//!      ^        ^                                     |
//!      |        |  has revoked, others have not       |
//!      |        +-------------------------------------+
//!      |           has revoked, all are free          |
//!      +----------------------------------------------+
//! ```
//!
//! - The member revokes first, and stays in its epoch until it reports that it no longer owns those partitions.
//! - It then moves to the target epoch and gets the free partitions of its target. It gets the remaining ones as their owners revoke them.
//! - So no member is given a partition that another member may still be reading.
//!
//! A test with random members checks after each step that no partition has two owners.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{
    super::assignor::PartitionSet,
    member::{CurrentAssignment, MemberState, OwnedPartitions},
};

/// The target of a member's reconciliation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReconciliationGoal<'a> {
    pub(crate) epoch: i32,
    pub(crate) target: &'a PartitionSet,
    /// The topics that the member subscribes to now. The target may be older, but the member revokes unsubscribed topics at once.
    pub(crate) subscribed: &'a BTreeSet<Uuid>,
    pub(crate) subscription_changed: bool,
    /// The partitions that the member reports as owned; `None` if the request omits them.
    pub(crate) owned: Option<&'a PartitionSet>,
}

/// The error for a member state that this version does not know. The member must give up its assignment and rejoin.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownState;

impl CurrentAssignment {
    /// Returns the next step, or `None` if there is none to take. `is_free` tells whether a partition has no owner.
    pub(crate) fn reconcile(
        &self,
        goal: ReconciliationGoal<'_>,
        is_free: impl Fn(Uuid, i32) -> bool,
    ) -> Result<Option<Self>, UnknownState> {
        let next = match self.state {
            MemberState::Stable if self.epoch == goal.epoch => {
                goal.subscription_changed.then(|| self.unsubscribe(goal))
            }
            MemberState::Stable | MemberState::Unreleased => {
                Some(self.advance(goal, self.epoch, is_free))
            }
            MemberState::Unrevoked if may_own(goal.owned, &self.revoking) => {
                goal.subscription_changed.then(|| self.unsubscribe(goal))
            }
            // The member has completed the revocation for the epoch after its own, but the target may have advanced further since. If the
            // target is still in the member's epoch, the member has only revoked unsubscribed topics.
            MemberState::Unrevoked => {
                let epoch = goal.epoch.min(self.epoch + 1);
                Some(self.advance(goal, epoch, is_free))
            }
            MemberState::Unknown if goal.owned.is_some_and(BTreeMap::is_empty) => {
                Some(self.advance(goal, goal.epoch, is_free))
            }
            MemberState::Unknown => return Err(UnknownState),
        };
        // A result that differs only in the previous epoch is no step, and needs no record.
        let previous_epoch = self.previous_epoch;
        let is_step = |next: &Self| Self { previous_epoch, ..next.clone() } != *self;
        Ok(next.filter(is_step))
    }

    fn advance(
        &self,
        goal: ReconciliationGoal<'_>,
        epoch: i32,
        is_free: impl Fn(Uuid, i32) -> bool,
    ) -> Self {
        let target = |topic: &Uuid| {
            let target = goal.target.get(topic);
            target.filter(|_| goal.subscribed.contains(topic))
        };
        let mut assigned = OwnedPartitions::new();
        let mut revoking = OwnedPartitions::new();
        for (topic, partitions) in &self.assigned {
            let wanted = target(topic);
            for (&index, &since) in partitions {
                let stays = wanted.is_some_and(|wanted| wanted.contains(&index));
                let to = if stays { &mut assigned } else { &mut revoking };
                to.entry(*topic).or_default().insert(index, since);
            }
        }
        if !revoking.is_empty() && may_own(goal.owned, &revoking) {
            return Self {
                epoch,
                previous_epoch: self.epoch,
                state: MemberState::Unrevoked,
                assigned,
                revoking,
            };
        }
        let mut state = MemberState::Stable;
        for topic in goal.target.keys() {
            for &index in target(topic).into_iter().flatten() {
                let has = self.assigned.get(topic);
                if has.is_some_and(|has| has.contains_key(&index)) {
                    continue;
                }
                if is_free(*topic, index) {
                    let partitions = assigned.entry(*topic).or_default();
                    partitions.insert(index, goal.epoch);
                } else {
                    state = MemberState::Unreleased;
                }
            }
        }
        Self {
            previous_epoch: self.epoch,
            epoch: goal.epoch,
            state,
            assigned,
            revoking: OwnedPartitions::new(),
        }
    }

    /// Revokes the partitions of unsubscribed topics, and nothing else.
    fn unsubscribe(&self, goal: ReconciliationGoal<'_>) -> Self {
        let mut assigned = self.assigned.clone();
        let mut revoking = self.revoking.clone();
        let unread: Vec<Uuid> =
            assigned.keys().filter(|topic| !goal.subscribed.contains(topic)).copied().collect();
        if unread.is_empty() {
            return self.clone();
        }
        for topic in unread {
            let partitions = assigned.remove(&topic).unwrap_or_default();
            revoking.entry(topic).or_default().extend(partitions);
        }
        let state = if may_own(goal.owned, &revoking) {
            MemberState::Unrevoked
        } else {
            revoking = self.revoking.clone();
            self.state
        };
        Self { epoch: self.epoch, previous_epoch: self.epoch, state, assigned, revoking }
    }
}

/// Returns whether the member may still own one of the `revoking` partitions. A member that reports nothing may own them all.
fn may_own(owned: Option<&PartitionSet>, revoking: &OwnedPartitions) -> bool {
    let Some(owned) = owned else { return true };
    owned.iter().any(|(topic, indexes)| {
        let revoking = revoking.get(topic);
        revoking.is_some_and(|revoking| indexes.iter().any(|index| revoking.contains_key(index)))
    })
}

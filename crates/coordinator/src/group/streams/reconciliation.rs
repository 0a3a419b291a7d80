//! Reconciliation: the steps from a member's current tasks to its target (pure). As in the consumer protocol, the
//! member revokes first and then gets the free tasks, heartbeat by heartbeat.
//!
//! - One member processes a task at a time.
//! - A process holds a task in at most one role, because its threads share a directory and would use the same files.
//! - A member that changes its role in a task keeps the task's state meanwhile. A standby stays a standby until the member may process the
//!   task, and an active task becomes a standby at once.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    MemberState,
    member::CurrentTasks,
    tasks::{TaskSet, TasksByRole, add, has, of, remove},
};

/// The role that a member wants in a task that another member may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WantedRole {
    Process,
    Copy,
}

/// The error for a member state that this version does not know. The member must give up its assignment and rejoin.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnknownState;

impl CurrentTasks {
    /// Returns the next step, or `None` if there is none to take. `owned` holds the tasks that the member reports, if it reports any.
    /// `is_free` tells whether no other member blocks the task.
    pub(super) fn reconcile(
        &self,
        epoch: i32,
        target: &TasksByRole,
        owned: Option<&TasksByRole>,
        is_free: impl Fn(&str, i32, WantedRole) -> bool,
    ) -> Result<Option<Self>, UnknownState> {
        let next = match self.state {
            MemberState::Stable if self.epoch == epoch => return Ok(None),
            MemberState::Stable | MemberState::Unreleased => {
                self.advance(self.epoch, epoch, target, owned, is_free)
            }
            MemberState::Unrevoked if owned.is_none_or(|owned| owned.overlaps(&self.revoking)) => {
                return Ok(None);
            }
            // The member has completed the revocation for the epoch after its own. The target may have advanced further since.
            MemberState::Unrevoked => {
                let reached = epoch.min(self.epoch + 1);
                self.advance(reached, epoch, target, owned, is_free)
            }
            MemberState::Unknown if owned.is_some_and(TasksByRole::is_empty) => {
                self.advance(epoch, epoch, target, owned, is_free)
            }
            MemberState::Unknown => return Err(UnknownState),
        };
        // A result that differs only in the previous epoch is no step, and needs no record.
        let is_step = Self { previous_epoch: self.previous_epoch, ..next.clone() } != *self;
        Ok(is_step.then_some(next))
    }

    fn advance(
        &self,
        reached: i32,
        epoch: i32,
        target: &TasksByRole,
        owned: Option<&TasksByRole>,
        is_free: impl Fn(&str, i32, WantedRole) -> bool,
    ) -> Self {
        let is_to_process = |id: &str, index| has(&target.active, id, index);
        let copies = |had: &TaskSet, wanted: &TaskSet| {
            split(had, |id, index| has(wanted, id, index) || is_to_process(id, index))
        };
        let (active, active_goes) = split(&self.assigned.active, is_to_process);
        let (standby, standby_goes) = copies(&self.assigned.standby, &target.standby);
        let (warmup, warmup_goes) = copies(&self.assigned.warmup, &target.warmup);
        let mut assigned = TasksByRole { active, standby, warmup };
        let revoking =
            TasksByRole { active: active_goes, standby: standby_goes, warmup: warmup_goes };
        let mut state = MemberState::Stable;
        for (id, index) in of(&target.standby) {
            if has(&assigned.standby, id, index) {
                continue;
            }
            if is_free(id, index, WantedRole::Copy) {
                add(&mut assigned.standby, id, index);
            } else {
                state = MemberState::Unreleased;
            }
        }
        if !revoking.is_empty() && owned.is_none_or(|owned| owned.overlaps(&revoking)) {
            // Until the revocation is complete, the only new standbys are tasks that the member had as active.
            let had = &self.assigned;
            assigned.standby = split(&assigned.standby, |id, index| {
                has(&had.standby, id, index) || has(&revoking.active, id, index)
            })
            .0;
            return Self {
                epoch: reached,
                previous_epoch: self.epoch,
                state: MemberState::Unrevoked,
                epochs: self.epochs_of(&assigned, Some(&revoking), epoch),
                assigned,
                revoking,
            };
        }
        for (id, index) in of(&target.active) {
            if has(&assigned.active, id, index) {
                continue;
            }
            if is_free(id, index, WantedRole::Process) {
                remove(&mut assigned.standby, id, index);
                remove(&mut assigned.warmup, id, index);
                add(&mut assigned.active, id, index);
            } else {
                state = MemberState::Unreleased;
            }
        }
        Self {
            epoch,
            previous_epoch: self.epoch,
            state,
            epochs: self.epochs_of(&assigned, None, epoch),
            assigned,
            revoking: TasksByRole::default(),
        }
    }

    /// Returns the epoch in which the member got each active task. New tasks get `epoch`.
    fn epochs_of(
        &self,
        assigned: &TasksByRole,
        revoking: Option<&TasksByRole>,
        epoch: i32,
    ) -> BTreeMap<Arc<str>, BTreeMap<i32, i32>> {
        let mut epochs: BTreeMap<Arc<str>, BTreeMap<i32, i32>> = BTreeMap::new();
        let revoking = revoking.into_iter().flat_map(|roles| of(&roles.active));
        for (id, index) in of(&assigned.active).chain(revoking) {
            let since = self.since(id, index).unwrap_or(epoch);
            let of_subtopology = epochs.entry(Arc::clone(id)).or_default();
            of_subtopology.insert(index, since);
        }
        epochs
    }
}

/// Splits `tasks` into those that stay and those that go.
fn split(tasks: &TaskSet, stays: impl Fn(&str, i32) -> bool) -> (TaskSet, TaskSet) {
    let mut parts = (TaskSet::new(), TaskSet::new());
    for (id, index) in of(tasks) {
        let to = if stays(id, index) { &mut parts.0 } else { &mut parts.1 };
        add(to, id, index);
    }
    parts
}

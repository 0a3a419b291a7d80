//! The steps that lead from a cluster's state to its definition (pure).
//!
//! A run may be killed after any step, so the order of the steps matters:
//!
//! - A marker is written before its item and deleted after it. The next run then still knows what its owner has.
//! - A DENY is added before any ALLOW, and removed after it.
//! - ACLs are added before topics, and removed after them. A client whose ACL was rewritten keeps its access, and no topic lies open.
//! - An account gets its password when its ACLs are in place, and loses it before they go.
//! - The caller's password comes last: with a new one, it could not connect again to finish an interrupted run.

mod accounts;
mod settings;
mod subjects;
#[cfg(test)]
mod tests;
mod topics;

use super::{
    ClusterDefinition,
    marker::{MarkerOwner, OwnedItem},
    snapshot::ClusterSnapshot,
    step::PlanStep,
};

/// The number of ACLs, markers or holders of settings in one request. A controller accepts at most 10,000 records.
const ITEMS_PER_REQUEST: usize = 200;

/// The number of items that existed before, of which each gets a warning of its own.
const FOREIGN_WARNINGS_MAX: usize = 5;

#[derive(Debug)]
pub(crate) struct OwnershipPolicy {
    pub(crate) owner: MarkerOwner,
    pub(crate) prunes: bool,
    pub(crate) adopts: bool,
    /// The SASL user as which the tool is connected.
    pub(crate) caller: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterPlan {
    pub(crate) steps: Vec<PlanStep>,
    /// The changes among the steps that need the user's consent.
    pub(crate) risks: Vec<TopicRisk>,
    /// The differences that no step can remove.
    pub(crate) shortfalls: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// A change that may cost a topic records, or the order of its keys.
#[derive(Debug)]
pub(crate) struct TopicRisk {
    pub(crate) topic: String,
    /// A sentence that names the topic and the change.
    pub(crate) why: String,
}

/// Makes the plan, or fails with all the errors that need no request to find.
pub(crate) fn make(
    wanted: &ClusterDefinition,
    found: &ClusterSnapshot,
    policy: &OwnershipPolicy,
) -> Result<ClusterPlan, Vec<String>> {
    let mut planner = ClusterPlanner {
        wanted,
        found,
        policy,
        plan: ClusterPlan::default(),
        errors: Vec::new(),
        new: Vec::new(),
        foreign: Vec::new(),
        released: Vec::new(),
    };
    planner.remove_accounts();
    planner.add_acls();
    let changed = planner.change_settings();
    planner.change_topics(&changed);
    planner.change_subjects();
    planner.delete_topics();
    planner.remove_acls();
    planner.delete_markers();
    planner.set_passwords();
    planner.finish()
}

struct ClusterPlanner<'a> {
    wanted: &'a ClusterDefinition,
    found: &'a ClusterSnapshot,
    policy: &'a OwnershipPolicy,
    plan: ClusterPlan,
    errors: Vec<String>,
    /// The items that the plan creates, and that have no marker yet.
    new: Vec<OwnedItem>,
    /// The items of the definition that exist without a marker.
    foreign: Vec<OwnedItem>,
    /// The items whose markers are to be deleted.
    released: Vec<OwnedItem>,
}

impl ClusterPlanner<'_> {
    /// Notes an item of the definition. Returns whether it is the owner's after the run.
    fn claim(&mut self, item: OwnedItem, exists: bool) -> bool {
        if self.found.owned.contains(&item) {
            true
        } else if exists {
            self.foreign.push(item);
            self.policy.adopts
        } else {
            self.new.push(item);
            true
        }
    }

    /// Notes an item that has a marker, and that the definition lacks. Returns whether to remove it. `user` is the user that it is for.
    fn release(&mut self, item: &OwnedItem, exists: bool, user: Option<&str>) -> bool {
        if exists && !self.may_remove(item, user) {
            return false;
        }
        self.released.push(item.clone());
        // An item that a second owner has adopted stays for that one.
        exists && !self.found.owned_by_others.contains(item)
    }

    /// Returns whether this run may remove something that the definition lacks, and warns if not.
    fn may_remove(&mut self, what: &dyn std::fmt::Display, user: Option<&str>) -> bool {
        let why = if user.is_some_and(|user| self.is_caller(user)) {
            "because it is the caller's"
        } else if self.policy.prunes {
            return true;
        } else {
            "without --prune"
        };
        self.plan.warnings.push(format!("{what} is not in the files, and stays {why}"));
        false
    }

    fn is_caller(&self, user: &str) -> bool {
        self.policy.caller.as_deref() == Some(user)
    }

    fn delete_markers(&mut self) {
        self.plan.steps.extend(in_batches(PlanStep::Unmark, &self.released));
    }

    /// Puts the steps that write the markers before all others.
    fn finish(self) -> Result<ClusterPlan, Vec<String>> {
        let Self { mut plan, errors, new, foreign, policy, .. } = self;
        if !errors.is_empty() {
            return Err(errors);
        }
        let mut steps = in_batches(PlanStep::Mark, &new);
        if policy.adopts {
            steps.extend(in_batches(PlanStep::Adopt, &foreign));
        } else if let Some(first) = foreign.first().filter(|_| FOREIGN_WARNINGS_MAX < foreign.len())
        {
            let count = foreign.len() - 1;
            plan.warnings.push(format!(
                "{first} and {count} other items existed before, so --prune will not remove them. --adopt takes them over."
            ));
        } else {
            let warning = |item| {
                format!(
                    "{item} existed before, so --prune will not remove it. --adopt takes it over."
                )
            };
            plan.warnings.extend(foreign.iter().map(warning));
        }
        steps.append(&mut plan.steps);
        Ok(ClusterPlan { steps, ..plan })
    }
}

fn in_batches<T: Clone>(step: fn(Vec<T>) -> PlanStep, items: &[T]) -> Vec<PlanStep> {
    items.chunks(ITEMS_PER_REQUEST).map(|batch| step(batch.to_vec())).collect()
}

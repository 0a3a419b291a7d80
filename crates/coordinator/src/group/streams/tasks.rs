//! The tasks of a streams group, and the roles in which a member holds them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::{
    streams_group_heartbeat_request::{TaskIds, TaskOffset},
    streams_group_heartbeat_response as response,
};
use protocol::records::group;

/// Partition indexes by subtopology id. Invariant: every subtopology has at least one partition.
pub(super) type TaskSet = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// The offsets that a member's copies of state have reached, by subtopology and partition.
pub(super) type TaskPositions = BTreeMap<Arc<str>, BTreeMap<i32, i64>>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct TasksByRole {
    /// The tasks that the member processes.
    pub(super) active: TaskSet,
    /// The tasks of whose state the member keeps a copy.
    pub(super) standby: TaskSet,
    /// The tasks whose state the member copies in order to take them over. Like Apache Kafka 4.4, this broker assigns none, but records and
    /// clients may have some.
    pub(super) warmup: TaskSet,
}

impl TasksByRole {
    pub(super) fn is_empty(&self) -> bool {
        self.each().iter().all(|tasks| tasks.is_empty())
    }

    pub(super) fn each(&self) -> [&TaskSet; 3] {
        [&self.active, &self.standby, &self.warmup]
    }

    /// Returns whether both have a task in the same role.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let mut roles = self.each().into_iter().zip(other.each());
        roles.any(|(a, b)| of(a).any(|(id, index)| has(b, id, index)))
    }

    /// Returns whether `self` has every task of `other`, in the same role.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let mut roles = self.each().into_iter().zip(other.each());
        roles.all(|(a, b)| of(b).all(|(id, index)| has(a, id, index)))
    }

    pub(super) fn of_records(
        active: &[group::TaskIds],
        standby: &[group::TaskIds],
        warmup: &[group::TaskIds],
    ) -> Self {
        let read = |ids: &[group::TaskIds]| {
            let ids = ids.iter();
            collected(ids.map(|it| (&*it.subtopology_id, &*it.partitions)))
        };
        Self { active: read(active), standby: read(standby), warmup: read(warmup) }
    }

    pub(super) fn of_request(active: &[TaskIds], standby: &[TaskIds], warmup: &[TaskIds]) -> Self {
        let read = |ids: &[TaskIds]| {
            let ids = ids.iter();
            collected(ids.map(|it| (&*it.subtopology_id, &*it.partitions)))
        };
        Self { active: read(active), standby: read(standby), warmup: read(warmup) }
    }
}

/// The members that hold each task in any role, or still have to revoke it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct TaskHolders(BTreeMap<Arc<str>, BTreeMap<i32, BTreeSet<Arc<str>>>>);

impl TaskHolders {
    pub(super) fn of(&self, subtopology: &str, index: i32) -> impl Iterator<Item = &Arc<str>> {
        let holders = self.0.get(subtopology).and_then(|it| it.get(&index));
        holders.into_iter().flatten()
    }

    pub(super) fn add(&mut self, member: &Arc<str>, roles: [&TasksByRole; 2]) {
        for (id, index) in roles.into_iter().flat_map(TasksByRole::each).flat_map(of) {
            let of_subtopology = self.0.entry(Arc::clone(id)).or_default();
            let holders = of_subtopology.entry(index).or_default();
            holders.insert(Arc::clone(member));
        }
    }

    pub(super) fn remove(&mut self, member: &str, roles: [&TasksByRole; 2]) {
        for (id, index) in roles.into_iter().flat_map(TasksByRole::each).flat_map(of) {
            let Some(of_subtopology) = self.0.get_mut(id) else {
                continue;
            };
            if let Some(holders) = of_subtopology.get_mut(&index) {
                holders.remove(member);
                if holders.is_empty() {
                    of_subtopology.remove(&index);
                }
            }
            if of_subtopology.is_empty() {
                self.0.remove(id);
            }
        }
    }
}

fn collected<'a>(ids: impl Iterator<Item = (&'a str, &'a [i32])>) -> TaskSet {
    let mut tasks = TaskSet::new();
    for (id, partitions) in ids.filter(|(_, partitions)| !partitions.is_empty()) {
        tasks.entry(Arc::from(id)).or_default().extend(partitions);
    }
    tasks
}

/// Returns each task as its subtopology id and partition.
pub(super) fn of(tasks: &TaskSet) -> impl Iterator<Item = (&Arc<str>, i32)> {
    let tasks = tasks.iter();
    tasks.flat_map(|(id, partitions)| partitions.iter().map(move |index| (id, *index)))
}

pub(super) fn has(tasks: &TaskSet, subtopology: &str, index: i32) -> bool {
    let partitions = tasks.get(subtopology);
    partitions.is_some_and(|partitions| partitions.contains(&index))
}

pub(super) fn add(tasks: &mut TaskSet, subtopology: &Arc<str>, index: i32) {
    let partitions = tasks.entry(Arc::clone(subtopology)).or_default();
    partitions.insert(index);
}

pub(super) fn remove(tasks: &mut TaskSet, subtopology: &str, index: i32) {
    if let Some(partitions) = tasks.get_mut(subtopology) {
        partitions.remove(&index);
        if partitions.is_empty() {
            tasks.remove(subtopology);
        }
    }
}

/// Returns the tasks in the form of a heartbeat's response.
pub(super) fn ids(tasks: &TaskSet) -> Vec<response::TaskIds> {
    let ids = tasks.iter().map(|(id, partitions)| {
        response::TaskIds::default()
            .with_subtopology_id(id.to_string().into())
            .with_partitions(partitions.iter().copied().collect())
    });
    ids.collect()
}

/// Returns the tasks in the form of the records that have no epochs.
pub(super) fn records(tasks: &TaskSet) -> Vec<group::TaskIds> {
    let ids = tasks.iter().map(|(id, partitions)| group::TaskIds {
        subtopology_id: id.to_string(),
        partitions: partitions.iter().copied().collect(),
        ..group::TaskIds::default()
    });
    ids.collect()
}

/// Collects the offsets that a member reports for its copies of state. Tasks that do not exist are left out.
pub(super) fn positions(said: &[TaskOffset], is_task: impl Fn(&str, i32) -> bool) -> TaskPositions {
    let mut positions = TaskPositions::new();
    for said in said {
        if is_task(&said.subtopology_id, said.partition) {
            let of_subtopology = positions.entry(Arc::from(&*said.subtopology_id));
            of_subtopology.or_default().insert(said.partition, said.offset);
        }
    }
    positions
}

//! Tasks, and in which roles a member has them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::{
    streams_group_heartbeat_request::{TaskIds, TaskOffset},
    streams_group_heartbeat_response as response,
};
use protocol::records::group;

/// Partitions by subtopology. Invariant: no subtopology without partitions.
pub(super) type Tasks = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// How far copies of state are: offsets by subtopology and partition.
pub(super) type Positions = BTreeMap<Arc<str>, BTreeMap<i32, i64>>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Roles {
    /// The member processes these.
    pub(super) active: Tasks,
    /// It keeps a copy of their state.
    pub(super) standby: Tasks,
    /// It makes such a copy to take them over. Apache Kafka 4.4 assigns none either, but its records and clients may have some.
    pub(super) warmup: Tasks,
}

impl Roles {
    pub(super) fn is_empty(&self) -> bool {
        self.each().iter().all(|tasks| tasks.is_empty())
    }

    pub(super) fn each(&self) -> [&Tasks; 3] {
        [&self.active, &self.standby, &self.warmup]
    }

    /// Is there a task that both have in the same role?
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let mut roles = self.each().into_iter().zip(other.each());
        roles.any(|(a, b)| of(a).any(|(id, index)| has(b, id, index)))
    }

    /// Has it all that `other` has, in the same roles?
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
pub(super) struct Holders(BTreeMap<Arc<str>, BTreeMap<i32, BTreeSet<Arc<str>>>>);

impl Holders {
    pub(super) fn of(&self, subtopology: &str, index: i32) -> impl Iterator<Item = &Arc<str>> {
        let holders = self.0.get(subtopology).and_then(|it| it.get(&index));
        holders.into_iter().flatten()
    }

    pub(super) fn add(&mut self, member: &Arc<str>, roles: [&Roles; 2]) {
        for (id, index) in roles.into_iter().flat_map(Roles::each).flat_map(of) {
            let of_subtopology = self.0.entry(Arc::clone(id)).or_default();
            let holders = of_subtopology.entry(index).or_default();
            holders.insert(Arc::clone(member));
        }
    }

    pub(super) fn remove(&mut self, member: &str, roles: [&Roles; 2]) {
        for (id, index) in roles.into_iter().flat_map(Roles::each).flat_map(of) {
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

fn collected<'a>(ids: impl Iterator<Item = (&'a str, &'a [i32])>) -> Tasks {
    let mut tasks = Tasks::new();
    for (id, partitions) in ids.filter(|(_, partitions)| !partitions.is_empty()) {
        tasks.entry(Arc::from(id)).or_default().extend(partitions);
    }
    tasks
}

/// One after the other.
pub(super) fn of(tasks: &Tasks) -> impl Iterator<Item = (&Arc<str>, i32)> {
    let tasks = tasks.iter();
    tasks.flat_map(|(id, partitions)| partitions.iter().map(move |index| (id, *index)))
}

pub(super) fn has(tasks: &Tasks, subtopology: &str, index: i32) -> bool {
    let partitions = tasks.get(subtopology);
    partitions.is_some_and(|partitions| partitions.contains(&index))
}

pub(super) fn add(tasks: &mut Tasks, subtopology: &Arc<str>, index: i32) {
    let partitions = tasks.entry(Arc::clone(subtopology)).or_default();
    partitions.insert(index);
}

pub(super) fn remove(tasks: &mut Tasks, subtopology: &str, index: i32) {
    if let Some(partitions) = tasks.get_mut(subtopology) {
        partitions.remove(&index);
        if partitions.is_empty() {
            tasks.remove(subtopology);
        }
    }
}

/// Returns the tasks in the form of a heartbeat's response.
pub(super) fn ids(tasks: &Tasks) -> Vec<response::TaskIds> {
    let ids = tasks.iter().map(|(id, partitions)| {
        response::TaskIds::default()
            .with_subtopology_id(id.to_string().into())
            .with_partitions(partitions.iter().copied().collect())
    });
    ids.collect()
}

/// Returns the tasks in the form of the records that have no epochs.
pub(super) fn records(tasks: &Tasks) -> Vec<group::TaskIds> {
    let ids = tasks.iter().map(|(id, partitions)| group::TaskIds {
        subtopology_id: id.to_string(),
        partitions: partitions.iter().copied().collect(),
        ..group::TaskIds::default()
    });
    ids.collect()
}

/// The positions that a member reports for its copies of state, for tasks that exist.
pub(super) fn positions(said: &[TaskOffset], is_task: impl Fn(&str, i32) -> bool) -> Positions {
    let mut positions = Positions::new();
    for said in said {
        if is_task(&said.subtopology_id, said.partition) {
            let of_subtopology = positions.entry(Arc::from(&*said.subtopology_id));
            of_subtopology.or_default().insert(said.partition, said.offset);
        }
    }
    positions
}

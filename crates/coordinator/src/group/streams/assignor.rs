//! The task assignor of streams groups (pure): Apache Kafka's `sticky` assignor.
//!
//! - State on disk counts for more than balance: an active task stays with its member while that member is within its
//!   share. Otherwise it goes to a member with a copy of its state, and only then to the least loaded process.
//! - A standby goes to another process than its task. It stays where state of the task is.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use super::{
    tasks::{TaskPositions, TasksByRole, add, has, of},
    topology::SubtopologyLayout,
};

/// The assignor's input for one member.
#[derive(Debug, Clone, Copy)]
pub(super) struct AssignorMember<'a> {
    /// The member's process, whose threads share its state on disk.
    pub(super) process_id: &'a str,
    /// The member's previous target.
    pub(super) before: &'a TasksByRole,
    /// The offsets that the member's copies of state have reached.
    pub(super) positions: &'a TaskPositions,
}

type TaskId<'a> = (&'a Arc<str>, i32);

/// Returns the tasks of each of `members`, in their order.
pub(super) fn assign(
    members: &[AssignorMember<'_>],
    subtopologies: &BTreeMap<Arc<str>, SubtopologyLayout>,
    standby_replicas: usize,
) -> Vec<TasksByRole> {
    let mut work = AssignmentBuilder::new(members);
    if members.is_empty() {
        return work.given;
    }
    let all = |is_wanted: fn(&SubtopologyLayout) -> bool| -> Vec<TaskId<'_>> {
        let wanted = subtopologies.iter().filter(|(_, it)| is_wanted(it));
        let tasks = wanted.flat_map(|(id, it)| (0..it.task_count).map(move |index| (id, index)));
        tasks.collect()
    };
    let before = PreviousHolders::new(members);

    let mut active = all(|_| true);
    let mut share = TaskQuota::new(active.len(), members.len());
    // The tasks are ordered by partition number first, because partitions of the same number often belong together.
    active.sort_by_key(|(id, index)| (*index, *id));
    active.retain(|task| {
        let owner = before.owners.get(&(&**task.0, task.1)).copied();
        !work.give_active(&mut share, owner, *task)
    });
    active.retain(|task| {
        let copies = before.copies.get(&(&**task.0, task.1));
        let copy = copies.and_then(|copies| work.least_loaded(copies.iter().copied(), None));
        !work.give_active(&mut share, copy, *task)
    });
    active.sort();
    for task in active {
        work.give_to_least_loaded(task, true);
    }

    if standby_replicas == 0 {
        return work.given;
    }
    let mut stateful = all(|subtopology| subtopology.is_stateful);
    let total = work.counts.iter().sum::<usize>() + stateful.len() * standby_replicas;
    let mut share = TaskQuota::new(total, members.len());
    stateful.sort_by_key(|(id, index)| Reverse((*index, *id)));
    let mut rest = Vec::new();
    for task in stateful {
        let key = (&**task.0, task.1);
        for replica in 0..standby_replicas {
            let owner = before.owners.get(&key).copied();
            let copies = before.copies.get(&key).into_iter().flatten().copied();
            let has_room =
                |member: &usize| !work.has(*member, task) && work.counts[*member] < share.each;
            let member = owner.filter(has_room).or_else(|| {
                let copy = work.least_loaded(copies, Some(task));
                copy.filter(has_room)
            });
            let Some(member) = member else {
                rest.push((task, standby_replicas - replica));
                break;
            };
            share.took(work.give(member, task, false));
        }
    }
    rest.sort_by_key(|(task, _)| Reverse(*task));
    for (task, replicas) in rest {
        for _ in 0..replicas {
            if !work.give_to_least_loaded(task, false) {
                // The task has more copies than there are processes, so its further copies stay unassigned.
                break;
            }
        }
    }
    work.given
}

/// The previous holders of each task.
struct PreviousHolders<'a> {
    owners: HashMap<(&'a str, i32), usize>,
    /// The members that have state of each task, the best first.
    copies: HashMap<(&'a str, i32), Vec<usize>>,
}

/// The sort key of a member that has state of a task, the best first: whether the copy is only left over on its disk, the copy's offset,
/// and the member's index.
type CopyRank = (bool, Reverse<i64>, usize);

impl<'a> PreviousHolders<'a> {
    fn new(members: &[AssignorMember<'a>]) -> Self {
        let mut owners = HashMap::new();
        let mut ranked: HashMap<(&str, i32), Vec<CopyRank>> = HashMap::new();
        for (member, it) in members.iter().enumerate() {
            owners.extend(of(&it.before.active).map(|(id, index)| ((&**id, index), member)));
            let position = |id: &str, index: i32| {
                let position = it.positions.get(id).and_then(|it| it.get(&index));
                Reverse(position.copied().unwrap_or(0))
            };
            for (id, index) in of(&it.before.standby).chain(of(&it.before.warmup)) {
                let place = (false, position(id, index), member);
                ranked.entry((&**id, index)).or_default().push(place);
            }
            // Reported offsets count as copies too: a restarted member has a new id and no tasks, but its state is still on its disk.
            for (id, positions) in it.positions {
                for (index, offset) in positions {
                    let is_known = |tasks| has(tasks, id, *index);
                    if !is_known(&it.before.standby) && !is_known(&it.before.warmup) {
                        let place = (true, Reverse(*offset), member);
                        ranked.entry((&**id, *index)).or_default().push(place);
                    }
                }
            }
        }
        let copies = ranked.into_iter().map(|(task, mut places)| {
            places.sort_unstable();
            let members = places.into_iter().map(|(_, _, member)| member);
            (task, members.collect())
        });
        Self { owners, copies: copies.collect() }
    }
}

/// The number of tasks that a member may have. It is computed again for the others whenever a member is full.
struct TaskQuota {
    tasks: usize,
    members: usize,
    each: usize,
}

impl TaskQuota {
    fn new(tasks: usize, members: usize) -> Self {
        Self { tasks, members, each: tasks.div_ceil(members.max(1)) }
    }

    /// Notes that a member now has `count` tasks.
    fn took(&mut self, count: usize) {
        if count == self.each {
            let left = self.tasks.saturating_sub(count);
            *self = Self::new(left, self.members - 1);
        }
    }
}

/// The assignment built so far.
struct AssignmentBuilder<'a> {
    given: Vec<TasksByRole>,
    /// The number of tasks of each member.
    counts: Vec<usize>,
    /// The index of each member's process.
    process_of: Vec<usize>,
    processes: Vec<ProcessLoad>,
    /// The load and the index of each process, the least loaded first.
    by_load: BTreeSet<(u64, usize)>,
    tasks: HashSet<(usize, &'a str, i32)>,
}

#[derive(Default)]
struct ProcessLoad {
    members: Vec<usize>,
    count: u64,
}

impl ProcessLoad {
    /// Returns the number of tasks per member, as a fixed-point number.
    fn load(&self) -> u64 {
        (self.count << 20) / self.members.len().max(1) as u64
    }
}

impl<'a> AssignmentBuilder<'a> {
    fn new(members: &[AssignorMember<'_>]) -> Self {
        let mut processes: Vec<ProcessLoad> = Vec::new();
        let mut by_id = HashMap::new();
        let mut process_of = Vec::with_capacity(members.len());
        for (member, it) in members.iter().enumerate() {
            let process = *by_id.entry(it.process_id).or_insert_with(|| {
                processes.push(ProcessLoad::default());
                processes.len() - 1
            });
            processes[process].members.push(member);
            process_of.push(process);
        }
        Self {
            given: vec![TasksByRole::default(); members.len()],
            counts: vec![0; members.len()],
            process_of,
            by_load: (0..processes.len()).map(|process| (0, process)).collect(),
            processes,
            tasks: HashSet::new(),
        }
    }

    /// Returns whether the member's process has this task in any role.
    fn has(&self, member: usize, (id, index): TaskId<'_>) -> bool {
        self.tasks.contains(&(self.process_of[member], &**id, index))
    }

    /// Gives the member a task, and returns its new task count.
    fn give(&mut self, member: usize, (id, index): TaskId<'a>, is_active: bool) -> usize {
        let roles = &mut self.given[member];
        let tasks = if is_active { &mut roles.active } else { &mut roles.standby };
        add(tasks, id, index);
        let at = self.process_of[member];
        self.tasks.insert((at, id, index));
        let process = &mut self.processes[at];
        self.by_load.remove(&(process.load(), at));
        process.count += 1;
        self.by_load.insert((process.load(), at));
        self.counts[member] += 1;
        self.counts[member]
    }

    /// Gives the member an active task. Returns `false` if there is no member, or if it has reached its quota.
    fn give_active(
        &mut self,
        share: &mut TaskQuota,
        member: Option<usize>,
        task: TaskId<'a>,
    ) -> bool {
        let Some(member) = member.filter(|member| self.counts[*member] < share.each) else {
            return false;
        };
        share.took(self.give(member, task, true));
        true
    }

    /// Gives the task to the least loaded process that lacks it. Returns `false` if every process has it.
    fn give_to_least_loaded(&mut self, task: TaskId<'a>, is_active: bool) -> bool {
        let mut processes = self.by_load.iter().map(|(_, process)| &self.processes[*process]);
        let process = processes.find(|process| !self.has(process.members[0], task));
        let members = process.map(|process| process.members.iter().copied());
        let member = members.and_then(|members| members.min_by_key(|member| self.counts[*member]));
        member.map(|member| self.give(member, task, is_active)).is_some()
    }

    /// Returns the least loaded member, or the earliest one in a tie. Members whose process has the task `without` are skipped.
    fn least_loaded(
        &self,
        members: impl Iterator<Item = usize>,
        without: Option<TaskId<'_>>,
    ) -> Option<usize> {
        let members = members.filter(|member| without.is_none_or(|task| !self.has(*member, task)));
        members.min_by_key(|member| {
            let process = &self.processes[self.process_of[*member]];
            (process.load(), self.counts[*member])
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn subtopologies(text: &str) -> BTreeMap<Arc<str>, SubtopologyLayout> {
        let all = text.split_whitespace().map(|word| {
            let (id, count) = word.split_once('=').expect("a count");
            let subtopology = SubtopologyLayout {
                task_count: count.parse().expect("a number"),
                is_stateful: id.starts_with('s'),
                sources: Vec::new(),
            };
            (Arc::from(id), subtopology)
        });
        all.collect()
    }

    fn shown(roles: &TasksByRole) -> String {
        let list = |tasks| {
            let tasks = of(tasks).map(|(id, index)| format!("{id}_{index}"));
            tasks.collect::<Vec<_>>().join(" ")
        };
        let active = list(&roles.active);
        let standby = list(&roles.standby);
        if standby.is_empty() { active } else { format!("{active} ({standby})") }
    }

    /// Assigns to members given by process, each with its previous tasks. Returns the tasks of each.
    fn again(
        processes: &[&str],
        before: &[TasksByRole],
        positions: &[TaskPositions],
        tasks: &str,
        standbys: usize,
    ) -> Vec<TasksByRole> {
        let nothing = TasksByRole::default();
        let nowhere = TaskPositions::new();
        let members = processes.iter().enumerate();
        let members = members.map(|(member, process_id)| AssignorMember {
            process_id,
            before: before.get(member).unwrap_or(&nothing),
            positions: positions.get(member).unwrap_or(&nowhere),
        });
        let members: Vec<AssignorMember<'_>> = members.collect();
        assign(&members, &subtopologies(tasks), standbys)
    }

    #[test]
    fn tasks_spread_over_processes_and_stay() {
        let first = again(&["p", "p", "q"], &[], &[], "a=2 s=4", 0);
        let lists: Vec<String> = first.iter().map(shown).collect();
        assert_eq!(lists, ["a_0 s_1", "s_0 s_3", "a_1 s_2"].map(str::to_owned));
        assert_eq!(again(&["p", "p", "q"], &first, &[], "a=2 s=4", 0), first);
        // A new member takes no more than its share from the others.
        let more = again(&["p", "p", "q", "r"], &first, &[], "a=2 s=4", 0);
        let lists: Vec<String> = more.iter().map(shown).collect();
        assert_eq!(lists, ["a_0 s_1", "s_0", "a_1 s_2", "s_3"].map(str::to_owned));
    }

    #[test]
    fn standbys_are_in_other_processes_and_take_over() {
        let first = again(&["p", "q"], &[], &[], "s=2 a=2", 1);
        for roles in &first {
            assert_eq!((of(&roles.active).count(), of(&roles.standby).count()), (2, 1));
        }
        // `p` is gone: the holder of each standby now has the active task.
        let alone = again(&["q"], &first[1..], &[], "s=2 a=2", 1);
        assert_eq!(shown(&alone[0]), "a_0 a_1 s_0 s_1");
    }

    #[test]
    fn state_on_disk_counts_after_a_restart() {
        let position =
            |offset| TaskPositions::from([(Arc::from("s"), BTreeMap::from([(1, offset)]))]);
        let given = again(&["p", "q"], &[], &[position(5), position(9)], "s=2", 0);
        assert_eq!(shown(&given[1]), "s_1");
    }

    proptest! {
        #[test]
        fn every_task_is_processed_once_and_once_in_a_process(
            processes in proptest::collection::vec(0..4_usize, 1..9),
            counts in (0..9_i32, 0..9_i32),
            standbys in 0..3_usize,
        ) {
            let names = ["p", "q", "r", "t"];
            let members: Vec<&str> = processes.iter().map(|process| names[*process]).collect();
            let tasks = format!("a={} s={}", counts.0, counts.1);
            let given = again(&members, &[], &[], &tasks, standbys);
            let mut active = BTreeSet::new();
            let mut here = BTreeSet::new();
            let mut copies = 0;
            for (roles, process) in given.iter().zip(&members) {
                for (id, index) in of(&roles.active) {
                    prop_assert!(active.insert((id.clone(), index)));
                }
                for (id, index) in of(&roles.active).chain(of(&roles.standby)) {
                    prop_assert!(here.insert((*process, id.clone(), index)));
                }
                copies += of(&roles.standby).count();
            }
            prop_assert_eq!(i32::try_from(active.len()).expect("few"), counts.0 + counts.1);
            let distinct = members.iter().collect::<BTreeSet<_>>().len();
            let possible = standbys.min(distinct - 1);
            prop_assert_eq!(copies, possible * usize::try_from(counts.1).expect("few"));
            prop_assert_eq!(again(&members, &given, &[], &tasks, standbys), given);
        }
    }
}

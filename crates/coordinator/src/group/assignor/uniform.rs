//! The uniform assignor: balanced shares, with as little movement as the balance allows.
//!
//! - A member keeps its partitions of topics that it still subscribes to, up to its share. Other partitions go to the members
//!   that have the fewest.
//! - If all subscriptions are equal, a share is the mean, rounded up for as many members as needed. Members that
//!   already have that many are rounded up first, so that a balanced group does not change.
//! - If subscriptions differ, a partition moves as long as that improves the balance of two members. If no member can
//!   take one directly, partitions move along a chain of members that each take one and give one.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use uuid::Uuid;

use super::{MemberSubscription, PartitionSet, have_same_topics};

/// The limit on balancing steps: a few tenths of a second, during which no other request of the group's partition is
/// served, and members can trigger it every second. Realistic groups finish much earlier. The result at the limit is
/// always valid, and the next assignment continues from it.
const STEPS_MAX: usize = 1_000_000;

pub(super) fn assign<'a>(
    members: &[MemberSubscription<'a>],
    counts: &BTreeMap<Uuid, i32>,
) -> Vec<Cow<'a, PartitionSet>> {
    if members.is_empty() {
        return Vec::new();
    }
    let (kept, free) = keep(members, counts);
    if have_same_topics(members) {
        same_topics(members, kept, free)
    } else {
        let shares = different_topics(members, kept, &free, STEPS_MAX);
        shares.given.into_iter().map(Cow::Owned).collect()
    }
}

/// Returns the partitions that each member may keep, and the unassigned partitions.
fn keep<'a>(
    members: &[MemberSubscription<'a>],
    counts: &BTreeMap<Uuid, i32>,
) -> (Vec<Cow<'a, PartitionSet>>, Vec<(Uuid, i32)>) {
    let mut free: BTreeMap<Uuid, Vec<bool>> = counts
        .iter()
        .map(|(topic, count)| (*topic, vec![true; usize::try_from(*count).unwrap_or(0)]))
        .collect();
    let kept = members.iter().map(|member| {
        let mut kept = Cow::Borrowed(member.before);
        for (topic, indexes) in member.before {
            let free = free.get_mut(topic);
            let Some(free) = free.filter(|_| member.topics.contains(topic)) else {
                kept.to_mut().remove(topic);
                continue;
            };
            for index in indexes {
                let free = usize::try_from(*index).ok().and_then(|at| free.get_mut(at));
                if !free.is_some_and(std::mem::take) {
                    take(kept.to_mut(), topic, index);
                }
            }
        }
        kept
    });
    let kept = kept.collect();
    let free = free.into_iter().flat_map(|(topic, free)| {
        let indexes = (0..).zip(free).filter(|(_, free)| *free);
        indexes.map(move |(index, _)| (topic, index))
    });
    (kept, free.collect())
}

fn take(given: &mut PartitionSet, topic: &Uuid, index: &i32) {
    if let Some(indexes) = given.get_mut(topic) {
        indexes.remove(index);
        if indexes.is_empty() {
            given.remove(topic);
        }
    }
}

fn same_topics<'a>(
    members: &[MemberSubscription<'a>],
    mut kept: Vec<Cow<'a, PartitionSet>>,
    mut free: Vec<(Uuid, i32)>,
) -> Vec<Cow<'a, PartitionSet>> {
    let sizes: Vec<usize> = kept.iter().map(|it| size(it)).collect();
    let total = sizes.iter().sum::<usize>() + free.len();
    let share = total / members.len();
    let mut larger = total % members.len();

    let mut quotas = vec![share; members.len()];
    let by_need = |has_more: bool| {
        let sizes = &sizes;
        (0..sizes.len()).filter(move |&index| (share < sizes[index]) == has_more)
    };
    for index in by_need(true).chain(by_need(false)) {
        if larger == 0 {
            break;
        }
        quotas[index] += 1;
        larger -= 1;
    }
    for ((given, size), quota) in kept.iter_mut().zip(sizes).zip(&quotas) {
        if *quota < size {
            take_beyond(given.to_mut(), *quota, &mut free);
        }
    }
    // Sorting hands the free partitions out topic by topic.
    free.sort_unstable();
    let mut free = free.into_iter();
    for (given, quota) in kept.iter_mut().zip(&quotas) {
        let wanted = quota.saturating_sub(size(given));
        for (topic, index) in free.by_ref().take(wanted) {
            given.to_mut().entry(topic).or_default().insert(index);
        }
    }
    kept
}

/// Keeps the member's first `quota` partitions, and moves the others to `free`.
fn take_beyond(given: &mut PartitionSet, mut quota: usize, free: &mut Vec<(Uuid, i32)>) {
    given.retain(|topic, indexes| {
        if quota < indexes.len() {
            let beyond: Vec<i32> = indexes.iter().skip(quota).copied().collect();
            for index in beyond {
                indexes.remove(&index);
                free.push((*topic, index));
            }
        }
        quota -= indexes.len();
        !indexes.is_empty()
    });
}

fn size(given: &PartitionSet) -> usize {
    given.values().map(BTreeSet::len).sum()
}

fn different_topics(
    members: &[MemberSubscription<'_>],
    kept: Vec<Cow<'_, PartitionSet>>,
    free: &[(Uuid, i32)],
    steps_max: usize,
) -> AssignmentBalancer {
    let given: Vec<PartitionSet> = kept.into_iter().map(Cow::into_owned).collect();
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for topic in member.topics {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    let mut shares = AssignmentBalancer {
        sizes: given.iter().map(size).collect(),
        given,
        subscribers,
        steps: 0,
        steps_max,
    };
    shares.hand_out(free);
    while shares.even_out() && !shares.is_out_of_steps() {}
    shares.even_out_along_chains();
    shares
}

struct AssignmentBalancer {
    given: Vec<PartitionSet>,
    sizes: Vec<usize>,
    /// The subscribers of each topic.
    subscribers: BTreeMap<Uuid, Vec<usize>>,
    /// The work done so far. A step is one look at a subscriber, or one move of a partition.
    steps: usize,
    steps_max: usize,
}

impl AssignmentBalancer {
    fn is_out_of_steps(&self) -> bool {
        self.steps_max < self.steps
    }

    /// Gives each partition to the subscriber that has the fewest. Topics with few subscribers come first, because
    /// their partitions can go nowhere else.
    fn hand_out(&mut self, free: &[(Uuid, i32)]) {
        let mut by_topic: Vec<&[(Uuid, i32)]> = free.chunk_by(|a, b| a.0 == b.0).collect();
        by_topic.sort_by_key(|partitions| self.subscribers[&partitions[0].0].len());
        for partitions in by_topic {
            let readers = &self.subscribers[&partitions[0].0];
            let mut by_size: BTreeSet<(usize, usize)> =
                readers.iter().map(|&index| (self.sizes[index], index)).collect();
            for (topic, partition) in partitions {
                let Some((size, member)) = by_size.pop_first() else {
                    break;
                };
                self.given[member].entry(*topic).or_default().insert(*partition);
                self.sizes[member] = size + 1;
                by_size.insert((size + 1, member));
            }
        }
    }

    /// Moves partitions of each topic from its most loaded subscriber to its least loaded one. Returns `false` if
    /// nothing moved: no two members can then be balanced directly.
    fn even_out(&mut self) -> bool {
        let mut has_moved = false;
        for (topic, readers) in &self.subscribers {
            if self.is_out_of_steps() {
                break;
            }
            let of_topic = |given: &PartitionSet| given.contains_key(topic);
            self.steps += readers.len();
            let mut takers: BTreeSet<(usize, usize)> =
                readers.iter().map(|&index| (self.sizes[index], index)).collect();
            let mut givers: BTreeSet<(usize, usize)> =
                takers.iter().filter(|(_, index)| of_topic(&self.given[*index])).copied().collect();
            while let (Some(&most), Some(&least)) = (givers.last(), takers.first()) {
                if most.0 < least.0 + 2 {
                    break;
                }
                has_moved = true;
                self.steps += 1;
                let ((size, from), (least_size, to)) = (most, least);
                move_one(&mut self.given, *topic, from, to);
                takers.remove(&most);
                givers.remove(&most);
                takers.remove(&least);
                givers.remove(&least);
                self.sizes[from] = size - 1;
                self.sizes[to] = least_size + 1;
                takers.insert((size - 1, from));
                takers.insert((least_size + 1, to));
                if of_topic(&self.given[from]) {
                    givers.insert((size - 1, from));
                }
                givers.insert((least_size + 1, to));
            }
        }
        has_moved
    }

    /// Starts from each member, the most loaded first. While a chain leads to a member with two partitions fewer, one
    /// partition moves along every link of the chain.
    fn even_out_along_chains(&mut self) {
        let mut order: Vec<usize> = (0..self.given.len()).collect();
        order.sort_by_key(|&index| std::cmp::Reverse(self.sizes[index]));
        let mut settled = SettledSizes::new();
        for start in order {
            while let Some(chain) = self.chain(start, &mut settled) {
                settled.clear();
                self.sizes[start] -= 1;
                let mut from = start;
                for (topic, to) in chain {
                    move_one(&mut self.given, topic, from, to);
                    from = to;
                }
                self.sizes[from] += 1;
            }
            if self.is_out_of_steps() {
                return;
            }
        }
    }

    /// Returns the shortest chain from `start` to a member with at least two partitions fewer. A link is a topic and the member that takes
    /// it.
    fn chain(&mut self, start: usize, settled: &mut SettledSizes) -> Option<Vec<(Uuid, usize)>> {
        let most = self.sizes[start];
        let mut came_by: BTreeMap<usize, (Uuid, usize)> = BTreeMap::new();
        let mut seen_topics = BTreeSet::new();
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            for topic in self.given[from].keys() {
                let is_settled = settled.get(topic).is_some_and(|level| most <= *level);
                if is_settled || !seen_topics.insert(*topic) {
                    continue;
                }
                for &to in &self.subscribers[topic] {
                    self.steps += 1;
                    if to == start || came_by.contains_key(&to) {
                        continue;
                    }
                    came_by.insert(to, (*topic, from));
                    if self.sizes[to] + 2 <= most {
                        let mut chain = vec![(*topic, to)];
                        let mut at = from;
                        while let Some(&(topic, from)) = came_by.get(&at) {
                            chain.push((topic, at));
                            at = from;
                        }
                        chain.reverse();
                        return Some(chain);
                    }
                    queue.push_back(to);
                }
            }
            if self.is_out_of_steps() {
                return None;
            }
        }
        settled.extend(seen_topics.into_iter().map(|topic| (topic, most)));
        None
    }
}

/// For each topic, the member size from which a search found no member with two partitions fewer. A search from a member of at most that
/// size can skip the topic until a partition moves.
type SettledSizes = BTreeMap<Uuid, usize>;

/// Moves the last partition of `topic` from the member `from` to the member `to`.
fn move_one(given: &mut [PartitionSet], topic: Uuid, from: usize, to: usize) {
    let Some(indexes) = given[from].get_mut(&topic) else {
        return;
    };
    let moved = indexes.pop_last();
    if indexes.is_empty() {
        given[from].remove(&topic);
    }
    given[to].entry(topic).or_default().extend(moved);
}

#[cfg(test)]
mod tests {
    use std::{borrow::Cow, collections::BTreeMap};

    use uuid::Uuid;

    use super::super::{
        Assignor,
        tests::{Group, check, topic},
    };

    #[test]
    fn shares_differ_by_one_at_most() {
        check(
            Assignor::Uniform,
            4,
            "a 1 2
             b 1 2
             c 1 2",
            "a: 1-0 1-1 1-2
             b: 1-3 2-0 2-1
             c: 2-2 2-3",
        );
    }

    #[test]
    fn a_new_member_gets_a_share_of_the_partitions_of_the_others() {
        check(
            Assignor::Uniform,
            3,
            "a 1 2 : 1-0 1-1 1-2 2-0 2-1 2-2
             b 1 2",
            "a: 1-0 1-1 1-2
             b: 2-0 2-1 2-2",
        );
    }

    #[test]
    fn a_balanced_group_stays_as_it_is_whichever_member_has_more() {
        check(
            Assignor::Uniform,
            5,
            "a 1 : 1-4
             b 1 : 1-0 1-2
             c 1 : 1-1 1-3",
            "a: 1-4
             b: 1-0 1-2
             c: 1-1 1-3",
        );
    }

    #[test]
    fn only_the_partitions_of_a_member_that_leaves_move() {
        check(
            Assignor::Uniform,
            6,
            "a 1 : 1-0 1-1
             c 1 : 1-4 1-5",
            "a: 1-0 1-1 1-2
             c: 1-3 1-4 1-5",
        );
    }

    #[test]
    fn unsubscribed_and_deleted_partitions_are_given_up() {
        check(
            Assignor::Uniform,
            2,
            "a 2 : 1-0 1-1 2-0 2-7
             b 2 : 2-1",
            "a: 2-0
             b: 2-1",
        );
    }

    #[test]
    fn a_partition_claimed_twice_stays_with_the_first() {
        check(
            Assignor::Uniform,
            2,
            "a 1 : 1-0 1-1
             b 1 : 1-0 1-1",
            "a: 1-0
             b: 1-1",
        );
    }

    #[test]
    fn members_without_topics_get_nothing() {
        check(Assignor::Uniform, 2, "a\nb", "a:\nb:");
        check(Assignor::Uniform, 2, "", "");
    }

    #[test]
    fn subscriptions_that_differ_are_evened_out_as_far_as_they_allow() {
        check(
            Assignor::Uniform,
            4,
            "a 1
             b 1 2
             c 2 3",
            "a: 1-0 1-1 1-2 1-3
             b: 2-0 2-1 2-2 2-3
             c: 3-0 3-1 3-2 3-3",
        );
    }

    #[test]
    fn a_chain_balances_members_that_share_no_topic() {
        // c can take no partition from a, but one from b, and b can take one from a.
        check(
            Assignor::Uniform,
            3,
            "a 1 : 1-0 1-1 1-2
             b 1 2 : 2-0 2-1
             c 2 : 2-2",
            "a: 1-0 1-1
             b: 1-2 2-0
             c: 2-1 2-2",
        );
    }

    #[test]
    fn a_thousand_members_and_thousands_of_partitions_take_few_steps() {
        let mut different = String::new();
        let mut same = String::new();
        for member in 0..1000 {
            let topics: Vec<String> =
                (0..10).map(|it| ((member + it * 7) % 100).to_string()).collect();
            different += &format!("m{member:04} {}\n", topics.join(" "));
            same += &format!("m{member:04} 1 2 3 4 5 6 7 8 9 10\n");
        }
        for (text, count) in [(different, 50), (same, 500)] {
            let mut group = Group::parse(&text);
            assert!(steps(&group, count) < 200_000, "{}", steps(&group, count));
            let assigned = Assignor::Uniform.assign(&group.subscribers(), |_| count);
            let assigned: Vec<_> = assigned.into_iter().map(Cow::into_owned).collect();
            for (member, given) in group.members.iter_mut().zip(assigned) {
                assert_eq!(super::size(&given), 5);
                member.3 = given;
            }
            // One topic grows, one member goes.
            group.members.pop();
            let again = Assignor::Uniform
                .assign(&group.subscribers(), |it| count + i32::from(it == topic(1)) * 10);
            let moved = group.members.iter().zip(&again).filter(|(it, now)| it.3 != ***now);
            assert!(moved.count() < 30);
        }
    }

    /// Members choose their subscriptions, and a group may be reassigned every second. Here each member shares one
    /// topic with its predecessor and one with its successor, and the first members could get far too many partitions.
    #[test]
    fn an_endless_search_is_given_up_with_a_valid_result() {
        let count = 400_u16;
        let lines = (0..count).map(|member| format!("m{member:04} {member} {}\n", member + 1));
        let group = Group::parse(&lines.collect::<String>());
        let size_of = |topic: Uuid| i32::from(count) - i32::try_from(topic.as_u128()).unwrap();
        let subscribers = group.subscribers();
        let counts = (0..u128::from(count)).map(|it| (topic(it), size_of(topic(it))));
        let counts: BTreeMap<Uuid, i32> = counts.collect();
        let (kept, free) = super::keep(&subscribers, &counts);
        for (steps_max, ends) in [(10, false), (1_000, false), (super::STEPS_MAX, true)] {
            let shares = super::different_topics(&subscribers, kept.clone(), &free, steps_max);
            assert_eq!(shares.steps < steps_max, ends, "{}", shares.steps);
            assert!(shares.steps < steps_max + 1_000, "{}", shares.steps);
            let given = shares.given.iter().map(super::size);
            assert_eq!(given.sum::<usize>(), free.len());
        }
    }

    /// The number of steps needed to assign this group, whose members have different subscriptions.
    fn steps(group: &Group, count: i32) -> usize {
        let subscribers = group.subscribers();
        let topics = subscribers.iter().flat_map(|it| it.topics.iter().copied());
        let counts = topics.map(|topic| (topic, count)).collect();
        let (kept, free) = super::keep(&subscribers, &counts);
        super::different_topics(&subscribers, kept, &free, super::STEPS_MAX).steps
    }
}

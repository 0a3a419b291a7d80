//! The assignor of share groups: members share partitions if there are more members than partitions (KIP-932).
//!
//! - Every partition has enough members that each member gets a partition: ceil(members / partitions).
//! - A member keeps a partition as long as neither the member nor the partition exceeds its quota.
//! - Members of different subscriptions are assigned topic by topic.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use uuid::Uuid;

use super::{MemberSubscription, PartitionSet};

/// Returns the partitions of `available` that each of `members` gets, in the members' order.
pub(in crate::group) fn assign(
    members: &[MemberSubscription<'_>],
    available: &PartitionSet,
) -> Vec<PartitionSet> {
    let mut assigned = vec![PartitionSet::new(); members.len()];
    let mut by_subscription: BTreeMap<&BTreeSet<Uuid>, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        by_subscription.entry(member.topics).or_default().push(index);
    }
    if by_subscription.len() == 1 {
        let all_members: Vec<usize> = (0..members.len()).collect();
        let read = available.iter().filter(|(topic, _)| members[0].topics.contains(topic));
        share_out(members, &all_members, &list(read), &mut assigned);
        return assigned;
    }
    for topic in available {
        let readers = members.iter().enumerate();
        let readers = readers.filter(|(_, member)| member.topics.contains(topic.0));
        let readers: Vec<usize> = readers.map(|(index, _)| index).collect();
        share_out(members, &readers, &list(std::iter::once(topic)), &mut assigned);
    }
    assigned
}

fn list<'a>(topics: impl Iterator<Item = (&'a Uuid, &'a BTreeSet<i32>)>) -> Vec<(Uuid, i32)> {
    let partitions = topics.flat_map(|(topic, indexes)| indexes.iter().map(|it| (*topic, *it)));
    partitions.collect()
}

/// Distributes `partitions` among `readers`, which are indexes into `members`.
fn share_out(
    members: &[MemberSubscription<'_>],
    readers: &[usize],
    partitions: &[(Uuid, i32)],
    assigned: &mut [PartitionSet],
) {
    if readers.is_empty() || partitions.is_empty() {
        return;
    }
    let sharing = readers.len().div_ceil(partitions.len());
    let total = sharing * partitions.len();
    let least = total / readers.len();
    let mut with_more = total % readers.len();
    let mut free: BTreeMap<(Uuid, i32), usize> =
        partitions.iter().map(|partition| (*partition, sharing)).collect();

    // Each reader has the number of partitions that it still needs, and a flag for whether it may get one more than that.
    let mut wanted: Vec<usize> = Vec::with_capacity(readers.len());
    let mut may_have_more = vec![true; readers.len()];
    for &reader in readers {
        let mut count = 0;
        let before = members[reader].before.iter();
        let before = before.flat_map(|(topic, indexes)| indexes.iter().map(|it| (*topic, *it)));
        for partition in before {
            let may_have = least + usize::from(0 < with_more);
            if let Some(free) = free.get_mut(&partition).filter(|free| 0 < **free)
                && count < may_have
            {
                *free -= 1;
                count += 1;
                give(&mut assigned[reader], partition);
            }
        }
        if least < count {
            with_more -= 1;
            may_have_more[wanted.len()] = false;
        }
        wanted.push(least.saturating_sub(count));
    }
    // Unassigned partitions go first, and to the readers that have the fewest.
    let mut open: Vec<((Uuid, i32), usize)> = free.into_iter().filter(|it| 0 < it.1).collect();
    open.sort_by_key(|(_, free)| Reverse(*free));
    for round in 0..sharing {
        for (partition, free) in &open {
            if *free <= round {
                continue;
            }
            let has_not = |at: &usize| !has(&assigned[readers[*at]], *partition);
            let next = (0..readers.len()).filter(has_not);
            let Some(at) = next.max_by_key(|at| (wanted[*at], may_have_more[*at], Reverse(*at)))
            else {
                continue;
            };
            if wanted[at] == 0 {
                if with_more == 0 || !may_have_more[at] {
                    continue;
                }
                with_more -= 1;
                may_have_more[at] = false;
            }
            wanted[at] = wanted[at].saturating_sub(1);
            give(&mut assigned[readers[at]], *partition);
        }
    }
}

fn has(assigned: &PartitionSet, (topic, index): (Uuid, i32)) -> bool {
    let indexes = assigned.get(&topic);
    indexes.is_some_and(|indexes| indexes.contains(&index))
}

fn give(assigned: &mut PartitionSet, (topic, index): (Uuid, i32)) {
    assigned.entry(topic).or_default().insert(index);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn topic(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn partitions(counts: &[i32]) -> PartitionSet {
        let topics = (1..).map(topic).zip(counts.iter().map(|count| (0..*count).collect()));
        topics.collect()
    }

    /// Assigns anew until nothing changes, which is at once.
    fn check(
        subscriptions: &[BTreeSet<Uuid>],
        available: &PartitionSet,
        before: &[PartitionSet],
    ) -> Vec<PartitionSet> {
        let once = |before: &[PartitionSet]| {
            let members: Vec<MemberSubscription<'_>> = subscriptions
                .iter()
                .zip(before)
                .map(|(topics, before)| MemberSubscription {
                    id: "",
                    instance_id: None,
                    topics,
                    before,
                })
                .collect();
            assign(&members, available)
        };
        let assigned = once(before);
        assert_eq!(once(&assigned), assigned, "it is stable");
        assigned
    }

    proptest! {
        #[test]
        fn every_member_gets_a_partition_and_every_partition_a_member(
            members in 1..20_usize,
            counts in prop::collection::vec(1..6_i32, 1..4),
            more in 0..5_usize,
        ) {
            let available = partitions(&counts);
            let all: BTreeSet<Uuid> = available.keys().copied().collect();
            let nothing = vec![PartitionSet::new(); members];
            let mut assigned = check(&vec![all.clone(); members], &available, &nothing);
            for round in 0..2 {
                let total: usize = counts.iter().map(|count| *count as usize).sum();
                let sharing = assigned.len().div_ceil(total);
                for (topic, indexes) in &available {
                    for index in indexes {
                        let readers = assigned.iter().filter(|it| has(it, (*topic, *index))).count();
                        prop_assert!(1 <= readers && readers <= sharing, "{} of {}", readers, sharing);
                    }
                }
                let sizes = assigned.iter().map(|it| it.values().map(BTreeSet::len).sum::<usize>());
                let sizes: Vec<usize> = sizes.collect();
                let least = sizes.iter().min().unwrap();
                let most = sizes.iter().max().unwrap();
                prop_assert!(1 <= *least && *most <= *least + 1, "{:?}", sizes);
                if round == 0 {
                    assigned.extend(vec![PartitionSet::new(); more]);
                    let count = assigned.len();
                    assigned = check(&vec![all.clone(); count], &available, &assigned);
                }
            }
        }
    }

    #[test]
    fn members_of_different_subscriptions_share_topic_by_topic() {
        let available = partitions(&[2, 1]);
        let subscriptions = [BTreeSet::from([topic(1)]), BTreeSet::from([topic(1), topic(2)])];
        let nothing = vec![PartitionSet::new(); 2];
        let assigned = check(&subscriptions, &available, &nothing);
        let expected = [
            PartitionSet::from([(topic(1), BTreeSet::from([0]))]),
            PartitionSet::from([(topic(1), BTreeSet::from([1])), (topic(2), BTreeSet::from([0]))]),
        ];
        assert_eq!(assigned, expected);
    }
}

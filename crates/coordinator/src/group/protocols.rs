//! The rules for members of the classic protocol that classic and consumer groups share: how they join, and which
//! protocols they have in common (pure).
//!
//! Clients control how many protocols a member has, so everything here is linear in the total number of protocols, not
//! quadratic.

use std::collections::HashSet;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// From this version of JoinGroup on, a client is given its member id before it becomes a member.
pub(super) const MEMBER_ID_REQUIRED: i16 = 4;

/// Returns the names that occur in all of the lists, or `None` if there are no lists.
///
/// The members of one application have equal lists, so a list that equals the previous one is skipped.
pub(super) fn common<'a, L>(lists: impl Iterator<Item = L>) -> Option<HashSet<&'a str>>
where
    L: Iterator<Item = &'a str> + Clone,
{
    let mut common: Option<HashSet<&str>> = None;
    let mut before: Option<L> = None;
    for list in lists {
        let is_same = before.replace(list.clone()).is_some_and(|it| it.eq(list.clone()));
        if is_same {
            continue;
        }
        let left: HashSet<&str> = match &common {
            None => list.collect(),
            Some(common) => list.filter(|name| common.contains(name)).collect(),
        };
        if left.is_empty() {
            return Some(left);
        }
        common = Some(left);
    }
    common
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lists: &[&str], want: Option<&str>) {
        let lists = lists.iter().map(|list| list.split_whitespace());
        let want = want.map(|want| want.split_whitespace().collect());
        assert_eq!(common(lists), want);
    }

    #[test]
    fn names_in_every_list_are_common() {
        check(&[], None);
        check(&["a b"], Some("a b"));
        check(&["a b c", "c b", "b x c"], Some("b c"));
        check(&["a b", "c", "a"], Some(""));
        check(&["a a", "a"], Some("a"));
    }

    /// With 100,000 names a member, a JoinGroup compared each with each, and the partition's other groups waited.
    #[test]
    fn many_names_take_no_longer_each() {
        let names = |from: u32| -> Vec<String> {
            let names = from..from + 200_000;
            names.map(|number| number.to_string()).collect()
        };
        let one = names(0);
        let other = names(199_999);
        let lists = [&one, &other];
        let lists = lists.iter().map(|list| list.iter().map(|name| &**name));
        assert_eq!(common(lists), Some(HashSet::from(["199999"])));
    }
}

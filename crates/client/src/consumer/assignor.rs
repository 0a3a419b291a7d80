//! Kafka's range assignor (pure). Every member gets consecutive partitions of each topic. If they do not divide evenly, the first
//! members get one more.

use std::collections::BTreeMap;

use crate::Assignment;

/// A member of the group, with the topics that it subscribes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemberSubscription {
    pub(super) id: String,
    /// A static member keeps its place when it comes back under another id.
    pub(super) instance_id: Option<String>,
    pub(super) topics: Vec<String>,
}

/// Returns each member's assignment. `partitions` has the partition count of each topic.
pub(super) fn range(
    members: &[MemberSubscription],
    partitions: &BTreeMap<String, i32>,
) -> BTreeMap<String, Assignment> {
    let mut assigned: BTreeMap<String, Assignment> =
        members.iter().map(|member| (member.id.clone(), Assignment::new())).collect();
    // Static members come first, by their instance ids, as in Kafka's clients.
    let mut members: Vec<&MemberSubscription> = members.iter().collect();
    members.sort_by_key(|member| {
        let name = member.instance_id.as_ref().unwrap_or(&member.id);
        (member.instance_id.is_none(), name.clone())
    });
    for (topic, &count) in partitions {
        let subscribers = Vec::from_iter(members.iter().filter(|it| it.topics.contains(topic)));
        let Ok(subscriber_count @ 1..) = i32::try_from(subscribers.len()) else { continue };
        let (each, extra) = (count / subscriber_count, count % subscriber_count);
        let mut next = 0;
        for (at, subscriber) in (0..).zip(subscribers) {
            let size = each + i32::from(at < extra);
            if 0 < size {
                let mine = assigned.entry(subscriber.id.clone()).or_default();
                mine.insert(topic.clone(), (next..next + size).collect());
            }
            next += size;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_has_one_member_and_the_first_ones_get_more() {
        check(&["a:x", "b:x"], &[("x", 3)], "a=x:0,1 b=x:2");
        check(&["b:x", "a:x", "c:x"], &[("x", 2)], "a=x:0 b=x:1 c=");
        check(&["a:x,y", "b:y"], &[("x", 2), ("y", 2)], "a=x:0,1;y:0 b=y:1");
        check(&["a:x"], &[("x", 0)], "a=");
    }

    #[track_caller]
    fn check(members: &[&str], partitions: &[(&str, i32)], expected: &str) {
        let member = |text: &&str| {
            let (id, topics) = text.split_once(':').expect("id:topics");
            MemberSubscription {
                id: id.to_owned(),
                instance_id: None,
                topics: topics.split(',').map(str::to_owned).collect(),
            }
        };
        let members: Vec<MemberSubscription> = members.iter().map(member).collect();
        let partitions = partitions.iter().map(|(topic, count)| ((*topic).to_owned(), *count));
        let assigned = range(&members, &partitions.collect());
        let topic = |(topic, indexes): (&String, &Vec<i32>)| {
            let indexes: Vec<String> = indexes.iter().map(i32::to_string).collect();
            format!("{topic}:{}", indexes.join(","))
        };
        let shown: Vec<String> = assigned
            .iter()
            .map(|(id, of)| format!("{id}={}", of.iter().map(topic).collect::<Vec<_>>().join(";")))
            .collect();
        assert_eq!(shown.join(" "), expected);
    }
}

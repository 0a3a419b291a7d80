//! Reassignment plans: read from JSON, proposed, and written as JSON (pure).

use std::collections::{BTreeMap, BTreeSet};

use client::TopicPartition;
use controller::decisions::placement;
use serde_json::{Value, json};

use super::cluster::{OngoingReassignment, ReplicaLogDirs};
use crate::json_file::versioned;

/// The word in `log_dirs` that lets the broker choose the directory.
const ANY: &str = "any";

/// A replica, as its topic, its partition's index and its broker's id.
pub(super) type PartitionReplica = (String, i32, i32);

/// The replicas of each partition. The first one is the preferred leader.
pub(super) type ReplicaAssignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The content of a reassignment file.
#[derive(Debug, Default)]
pub(super) struct ReassignmentPlan {
    /// The partitions and their replicas in the file's order. A partition may occur twice.
    pub(super) partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The log directories that the file names for replicas.
    pub(super) directories: BTreeMap<PartitionReplica, String>,
}

impl ReassignmentPlan {
    pub(super) fn parse(text: &str) -> Result<ReassignmentPlan, String> {
        let json = versioned(text)?;
        let mut plan = ReassignmentPlan::default();
        for entry in list(&json, "partitions")? {
            let topic = field(entry, "topic")?.as_str().unwrap_or_default();
            let index = number(field(entry, "partition")?)?;
            let replicas = field(entry, "replicas")?.as_array();
            let replicas = replicas.into_iter().flatten().map(number);
            let replicas = replicas.collect::<Result<Vec<i32>, String>>()?;
            let dirs = entry.get("log_dirs").and_then(Value::as_array);
            let dirs: Option<Vec<&str>> =
                dirs.map(|dirs| dirs.iter().filter_map(Value::as_str).collect());
            if let Some(dirs) = dirs {
                if dirs.len() != replicas.len() {
                    let ids: Vec<String> = replicas.iter().map(i32::to_string).collect();
                    return Err(format!(
                        "Size of replicas list [{}] is different from size of log dirs list [{}] for partition {topic}-{index}",
                        ids.join(", "),
                        dirs.join(", ")
                    ));
                }
                let named = replicas.iter().zip(dirs).filter(|(_, dir)| *dir != ANY);
                plan.directories.extend(
                    named.map(|(broker, dir)| ((topic.to_owned(), index, *broker), dir.to_owned())),
                );
            }
            plan.partitions.push(((topic.to_owned(), index), replicas));
        }
        Ok(plan)
    }

    /// Returns the target assignment, or why the plan is invalid.
    pub(super) fn targets(&self) -> Result<ReplicaAssignment, String> {
        if self.partitions.is_empty() {
            return Err("Partition reassignment list cannot be empty".to_owned());
        }
        let mut targets = ReplicaAssignment::new();
        let mut twice = BTreeSet::new();
        for ((topic, index), replicas) in &self.partitions {
            if replicas.is_empty() {
                return Err("Partition replica list cannot be empty".to_owned());
            }
            let repeated = duplicates(replicas.iter().map(i32::to_string));
            if !repeated.is_empty() {
                return Err(format!(
                    "Partition replica lists may not contain duplicate entries: {topic}-{index} contains multiple entries for {}",
                    repeated.join(",")
                ));
            }
            if targets.insert((topic.clone(), *index), replicas.clone()).is_some() {
                twice.insert(format!("{topic}-{index}"));
            }
        }
        if twice.is_empty() {
            Ok(targets)
        } else {
            Err(format!(
                "Partition reassignment contains duplicate topic partitions: {}",
                crate::joined(twice, ",")
            ))
        }
    }

    pub(super) fn topics(&self) -> BTreeSet<String> {
        let partitions = self.partitions.iter();
        partitions.map(|((topic, _), _)| topic.clone()).collect()
    }
}

/// Returns the topics that a file names.
pub(super) fn topics(text: &str) -> Result<BTreeSet<String>, String> {
    let json = versioned(text)?;
    let mut names = Vec::new();
    for entry in list(&json, "topics")? {
        let name = field(entry, "topic")?.as_str().unwrap_or_default();
        names.push(name.to_owned());
    }
    match duplicates(names.iter().cloned()) {
        repeated if repeated.is_empty() => Ok(names.into_iter().collect()),
        repeated => Err(format!(
            "List of topics to reassign contains duplicate entries: [{}]",
            repeated.join(", ")
        )),
    }
}

/// Returns the brokers that `--broker-list` names.
pub(super) fn brokers(text: &str) -> Result<BTreeSet<i32>, String> {
    let words = text.split(',').map(str::trim);
    let ids =
        words.map(|word| word.parse::<i32>().map_err(|_| format!("For input string: \"{word}\"")));
    let ids = ids.collect::<Result<Vec<i32>, String>>()?;
    match duplicates(ids.iter().map(i32::to_string)) {
        repeated if repeated.is_empty() => Ok(ids.into_iter().collect()),
        repeated => {
            Err(format!("Broker list contains duplicate entries: [{}]", repeated.join(", ")))
        }
    }
}

/// Returns the racks over which replicas are spread. Either all brokers have one in the result, or none has.
pub(super) fn usable_racks(
    racks: BTreeMap<i32, Option<String>>,
    is_ignored: bool,
) -> Result<BTreeMap<i32, Option<String>>, String> {
    let without = racks.values().filter(|rack| rack.is_none()).count();
    match without {
        _ if is_ignored => Ok(racks.into_keys().map(|id| (id, None)).collect()),
        0 => Ok(racks),
        _ if without == racks.len() => Ok(racks),
        _ => Err(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment \
             without rack information."
                .to_owned(),
        ),
    }
}

/// Spreads the partitions of each topic over the brokers, with as many replicas as its first partition has.
pub(super) fn propose(
    current: &ReplicaAssignment,
    racks: &BTreeMap<i32, Option<String>>,
    seed: u64,
) -> Result<ReplicaAssignment, String> {
    let mut topics: BTreeMap<&str, Vec<(&TopicPartition, usize)>> = BTreeMap::new();
    for (partition, replicas) in current {
        let known = topics.entry(&partition.0).or_default();
        known.push((partition, replicas.len()));
    }
    let mut proposed = ReplicaAssignment::new();
    for partitions in topics.into_values() {
        let factor = partitions.first().map_or(0, |(_, factor)| *factor);
        let places = placement::propose(racks, seed, partitions.len(), factor)?;
        let partitions = partitions.into_iter().map(|(partition, _)| partition.clone());
        proposed.extend(partitions.zip(places));
    }
    Ok(proposed)
}

pub(super) fn replicas(assignment: &ReplicaAssignment) -> impl Iterator<Item = PartitionReplica> {
    let partitions = assignment.iter();
    partitions.flat_map(|((topic, index), brokers)| {
        let brokers = brokers.iter();
        brokers.map(|broker| (topic.clone(), *index, *broker))
    })
}

/// Returns the reassignment file for this assignment. Kafka's keys stand in Kafka's order, which a map would not keep.
pub(crate) fn to_json(
    assignment: &ReplicaAssignment,
    replica_dirs: &BTreeMap<PartitionReplica, ReplicaLogDirs>,
) -> String {
    let partitions = assignment.iter().map(|((topic, index), replicas)| {
        let dir = |broker: &i32| {
            let dirs = replica_dirs.get(&(topic.clone(), *index, *broker));
            dirs.map_or(ANY, |dirs| &dirs.current)
        };
        let dirs: Vec<&str> = replicas.iter().map(dir).collect();
        format!(
            "{{\"topic\":{},\"partition\":{index},\"replicas\":{},\"log_dirs\":{}}}",
            json!(topic),
            json!(replicas),
            json!(dirs)
        )
    });
    let partitions: Vec<String> = partitions.collect();
    format!("{{\"version\":1,\"partitions\":[{}]}}", partitions.join(","))
}

/// The brokers from which a partition's records are copied, and those to which they are copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionMove {
    pub(super) from: BTreeSet<i32>,
    pub(super) to: BTreeSet<i32>,
}

/// Returns the moves that lead to `targets`, together with those that are in progress.
pub(super) fn moves(
    underway: &BTreeMap<TopicPartition, OngoingReassignment>,
    current: &ReplicaAssignment,
    targets: &ReplicaAssignment,
) -> BTreeMap<TopicPartition, PartitionMove> {
    let mut moves: BTreeMap<TopicPartition, PartitionMove> = BTreeMap::new();
    for (partition, it) in underway {
        let to: BTreeSet<i32> = it.adding.iter().copied().collect();
        let from = it.replicas.iter().copied();
        let from = from.filter(|id| !to.contains(id)).collect();
        moves.insert(partition.clone(), PartitionMove { from, to });
    }
    for (partition, target) in targets {
        let from = match moves.get(partition) {
            Some(known) => known.from.clone(),
            None => {
                let replicas = current.get(partition).into_iter().flatten();
                replicas.copied().collect()
            }
        };
        let to = target.iter().copied();
        let to = to.filter(|id| !from.contains(id)).collect();
        moves.insert(partition.clone(), PartitionMove { from, to });
    }
    moves
}

/// Returns the value of a topic's `*.replication.throttled.replicas`: `partition:broker,...`
pub(super) fn throttled(replicas: impl Iterator<Item = (i32, i32)>) -> String {
    let names: BTreeSet<String> =
        replicas.map(|(index, broker)| format!("{index}:{broker}")).collect();
    crate::joined(names, ",")
}

/// Returns the entries of the list `name`. A missing list counts as empty.
fn list<'a>(json: &'a Value, name: &str) -> Result<&'a [Value], String> {
    match json.get(name) {
        None => Ok(&[]),
        Some(Value::Array(entries)) => Ok(entries),
        Some(other) => Err(format!("Expected JSON array, received {other}")),
    }
}

fn field<'a>(entry: &'a Value, name: &str) -> Result<&'a Value, String> {
    let value = entry.get(name);
    value.ok_or_else(|| format!("No such field exists: `{name}`"))
}

fn number(value: &Value) -> Result<i32, String> {
    let number = value.as_i64().and_then(|number| number.try_into().ok());
    number.ok_or_else(|| format!("Expected `Integer` value, received {value}"))
}

fn duplicates(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for item in items {
        if !seen.insert(item.clone()) {
            twice.insert(item);
        }
    }
    twice.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_moving_already_comes_from_its_original_replicas() {
        let partition = |index| ("t".to_owned(), index);
        let underway =
            OngoingReassignment { replicas: vec![1, 3, 2], adding: vec![3], removing: vec![2] };
        let underway = BTreeMap::from([(partition(0), underway)]);
        let current =
            ReplicaAssignment::from([(partition(0), vec![1, 3, 2]), (partition(1), vec![1])]);
        let targets =
            ReplicaAssignment::from([(partition(0), vec![1, 4]), (partition(1), vec![2])]);
        let moves = moves(&underway, &current, &targets);
        let ids = |index| {
            let it: &PartitionMove = &moves[&partition(index)];
            (it.from.iter().copied().collect(), it.to.iter().copied().collect())
        };
        assert_eq!(ids(0), (vec![1, 2], vec![4]));
        assert_eq!(ids(1), (vec![1], vec![2]));
    }

    #[test]
    fn proposals_spread_over_racks_if_all_brokers_have_one() {
        let rack = |name: &str| Some(name.to_owned());
        let racks = BTreeMap::from([(1, rack("a")), (2, rack("a")), (3, rack("b"))]);
        let current = ReplicaAssignment::from([(("t".to_owned(), 0), vec![1, 2])]);
        for seed in 0..20 {
            let usable = usable_racks(racks.clone(), false).expect("all have one");
            let proposed = propose(&current, &usable, seed).expect("enough brokers");
            let replicas = &proposed[&("t".to_owned(), 0)];
            assert!(replicas.contains(&3), "{replicas:?}");
        }
        let mixed = BTreeMap::from([(1, rack("a")), (2, None)]);
        assert!(usable_racks(mixed.clone(), false).is_err());
        assert!(usable_racks(mixed, true).is_ok());
    }
}

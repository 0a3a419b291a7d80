//! The layout of a topology on the existing topics (pure): the task counts, and the missing internal topics.
//!
//! - A subtopology has as many tasks as its largest source has partitions.
//! - A *repartition* topic passes records from one subtopology to another. Unless it has a partition count of its own, it gets as many
//!   partitions as the largest topic upstream.
//! - A *changelog* has a partition for each task. Tasks restore their state from it.
//! - Topics that are joined (a copartition group) must have equally many partitions. Repartition topics among them follow the others.
//!
//! The broker that receives the heartbeat creates missing internal topics: see `sordini::api::streams_group_heartbeat`.
//!
//! The subtopologies of a group read at most 100,000 partitions, which bounds its tasks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    mem,
    sync::Arc,
};

use cluster::{ClusterImage, NewTopic};
use kafka_protocol::messages::{TopicName, streams_group_heartbeat_request as request};
use protocol::records::group::{self, StreamsGroupTopologyValue, TopicInfo};
use uuid::Uuid;

use super::{super::consumer::hash, listed};

/// The most partitions that all subtopologies may read together. Without a limit, a small request could create millions of tasks.
const PARTITIONS_MAX: i64 = 100_000;

/// The reason why an application cannot run, as `StreamsGroupHeartbeatResponse.Status` reports it to members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamsStatus {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// The tasks that a topology has with the topics of one cluster image.
#[derive(Debug)]
pub(super) struct TopologyLayout {
    /// The offset of the image.
    offset: i64,
    /// The hash of all topics that the application uses. A different hash causes a new assignment.
    pub(super) hash: i64,
    /// The subtopologies by id. The map is empty while there is a problem.
    pub(super) subtopologies: BTreeMap<Arc<str>, SubtopologyLayout>,
    pub(super) problem: Option<TopologyProblem>,
    readers: HashMap<Uuid, Arc<str>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct SubtopologyLayout {
    pub(super) task_count: i32,
    pub(super) is_stateful: bool,
    /// The source topics, with their partition counts.
    pub(super) sources: Vec<(String, i32)>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct TopologyProblem {
    pub(super) status: StreamsStatus,
    pub(super) detail: String,
    /// The topics whose creation would solve the problem.
    pub(super) missing: Vec<NewTopic>,
}

type Subtopologies = BTreeMap<Arc<str>, SubtopologyLayout>;

/// Returns the source topics of these subtopologies, both external and repartition topics.
pub(super) fn sources<'a>(
    subtopologies: impl IntoIterator<Item = &'a group::Subtopology>,
) -> impl Iterator<Item = &'a str> {
    subtopologies.into_iter().flat_map(|subtopology| {
        let repartition = subtopology.repartition_source_topics.iter();
        let external = subtopology.source_topics.iter().map(|name| &**name);
        external.chain(repartition.map(|topic| &*topic.name))
    })
}

/// Copies the topology of a heartbeat into the form of its record, which does not hold on to the request's frame.
pub fn topology_record(topology: &request::Topology) -> StreamsGroupTopologyValue {
    let names = |names: &[TopicName]| names.iter().map(|name| name.to_string()).collect();
    let topic = |topic: &request::TopicInfo| TopicInfo {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(key_value_record).collect(),
    };
    let copartition_group = |it: &request::CopartitionGroup| group::CopartitionGroup {
        source_topics: it.source_topics.clone(),
        source_topic_regex: it.source_topic_regex.clone(),
        repartition_source_topics: it.repartition_source_topics.clone(),
    };
    let subtopologies = topology.subtopologies.iter().map(|it| group::Subtopology {
        subtopology_id: it.subtopology_id.to_string(),
        source_topics: names(&it.source_topics),
        source_topic_regex: it.source_topic_regex.iter().map(ToString::to_string).collect(),
        state_changelog_topics: it.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&it.repartition_sink_topics),
        repartition_source_topics: it.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: it.copartition_groups.iter().map(copartition_group).collect(),
    });
    StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies: subtopologies.collect() }
}

pub(super) fn key_value_record(pair: &request::KeyValue) -> group::KeyValue {
    group::KeyValue { key: pair.key.to_string(), value: pair.value.to_string() }
}

/// Returns the names of all source, changelog and repartition topics. A name may occur more than once.
pub fn topics(topology: &StreamsGroupTopologyValue) -> impl Iterator<Item = &str> {
    let changelogs = topology.subtopologies.iter();
    let changelogs = changelogs.flat_map(|it| &it.state_changelog_topics);
    let sinks = topology.subtopologies.iter();
    let sinks = sinks.flat_map(|it| &it.repartition_sink_topics);
    sources(&topology.subtopologies)
        .chain(changelogs.map(|topic| &*topic.name))
        .chain(sinks.map(|name| &**name))
}

impl TopologyLayout {
    pub(super) fn new(topology: &StreamsGroupTopologyValue, image: &ClusterImage) -> Self {
        let known = topics(topology).filter_map(|name| image.topic(name));
        let known: BTreeSet<&Arc<str>> = known.map(|topic| &topic.name).collect();
        let count = |name: &str| {
            let topic = image.topic(name)?;
            i32::try_from(topic.partitions.len()).ok()
        };
        let (subtopologies, problem) = match lay_out(&topology.subtopologies, &count) {
            Ok(subtopologies) => (subtopologies, None),
            Err(problem) => (BTreeMap::new(), Some(problem)),
        };
        // The readers are listed even while topics are missing, because members may still commit offsets of the topics that exist.
        let readers = topology.subtopologies.iter().flat_map(|subtopology| {
            let id: Arc<str> = Arc::from(&*subtopology.subtopology_id);
            let topics = sources([subtopology]).filter_map(|name| image.topic(name));
            topics.map(move |topic| (topic.id, Arc::clone(&id)))
        });
        Self {
            offset: image.offset,
            hash: hash(&known, image),
            readers: readers.collect(),
            subtopologies,
            problem,
        }
    }

    pub(super) fn is_computed_from(&self, image: &ClusterImage) -> bool {
        self.offset == image.offset
    }

    /// Returns the id of the subtopology that reads this topic.
    pub(super) fn reader_of(&self, topic: Uuid) -> Option<&str> {
        self.readers.get(&topic).map(|id| &**id)
    }

    pub(super) fn has_task(&self, subtopology: &str, index: i32) -> bool {
        let subtopology = self.subtopologies.get(subtopology);
        subtopology.is_some_and(|it| (0..it.task_count).contains(&index))
    }
}

impl TopologyProblem {
    fn new(status: StreamsStatus, detail: String) -> Self {
        Self { status, detail, missing: Vec::new() }
    }
}

/// Computes the tasks, or the problem that prevents them. `count` returns a topic's partition count, or `None` if it does not exist.
fn lay_out(
    subtopologies: &[group::Subtopology],
    count: &dyn Fn(&str) -> Option<i32>,
) -> Result<Subtopologies, TopologyProblem> {
    let wrong = |detail| TopologyProblem::new(StreamsStatus::IncorrectlyPartitionedTopics, detail);
    let internal = subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
    let internal: HashMap<&str, &TopicInfo> = internal.map(|it| (&*it.name, it)).collect();
    let external = subtopologies.iter().flat_map(|it| &it.source_topics);
    let external = external.map(|name| &**name);
    let external: HashSet<&str> = external.filter(|name| !internal.contains_key(name)).collect();
    let missing: Vec<&str> =
        external.iter().copied().filter(|name| count(name).is_none()).collect();
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", listed(missing));
        return Err(TopologyProblem::new(StreamsStatus::MissingSourceTopics, detail));
    }

    let mut counts: HashMap<&str, i32> =
        external.into_iter().filter_map(|name| Some((name, count(name)?))).collect();
    counts.extend(
        internal
            .values()
            .filter(|topic| 0 < topic.partitions)
            .map(|topic| (&*topic.name, topic.partitions)),
    );
    propagate_counts(subtopologies, &mut counts);
    if internal.keys().any(|name| !counts.contains_key(name)) {
        let detail = "Failed to compute number of partitions for all repartition topics.";
        return Err(wrong(detail.to_owned()));
    }
    for subtopology in subtopologies {
        copartition(subtopology, &internal, &mut counts).map_err(wrong)?;
    }

    let mut arranged = Subtopologies::new();
    let mut needed: BTreeMap<&str, (i32, &TopicInfo)> =
        internal.iter().map(|(name, topic)| (*name, (counts[name], *topic))).collect();
    for subtopology in subtopologies {
        let names: BTreeSet<&str> = sources([subtopology]).collect();
        let sources =
            names.iter().map(|name| ((*name).to_owned(), counts.get(name).copied().unwrap_or(0)));
        let sources: Vec<(String, i32)> = sources.collect();
        let task_count = sources.iter().map(|(_, count)| *count).max().unwrap_or(0);
        for changelog in &subtopology.state_changelog_topics {
            if !names.contains(&*changelog.name) {
                needed.insert(&changelog.name, (task_count, changelog));
            }
        }
        let one = SubtopologyLayout {
            task_count,
            is_stateful: !subtopology.state_changelog_topics.is_empty(),
            sources,
        };
        arranged.insert(Arc::from(&*subtopology.subtopology_id), one);
    }
    let read = arranged.values().flat_map(|it| &it.sources);
    let read: i64 = read.map(|(_, count)| i64::from(*count)).sum();
    if PARTITIONS_MAX < read {
        return Err(wrong(format!(
            "The subtopologies read {read} partitions, but at most {PARTITIONS_MAX} are allowed."
        )));
    }
    let mut missing = Vec::new();
    for (name, (wanted, topic)) in needed {
        match count(name) {
            None => missing.push(new_topic(topic, wanted)),
            Some(count) if count != wanted => {
                return Err(wrong(format!(
                    "Existing topic {name} has different number of partitions: expected {wanted}, found {count}"
                )));
            }
            Some(_) => (),
        }
    }
    if missing.is_empty() {
        return Ok(arranged);
    }
    let names = missing.iter().map(|topic| &*topic.name);
    Err(TopologyProblem {
        status: StreamsStatus::MissingInternalTopics,
        detail: format!("Internal topics are missing: {}", listed(names)),
        missing,
    })
}

/// Gives each repartition topic without a partition count the largest count upstream of it. Counts flow downstream, the
/// largest first, and each subtopology passes on the first that reaches it.
fn propagate_counts<'a>(
    subtopologies: &'a [group::Subtopology],
    counts: &mut HashMap<&'a str, i32>,
) {
    let mut readers: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, subtopology) in subtopologies.iter().enumerate() {
        for name in sources([subtopology]) {
            readers.entry(name).or_default().push(at);
        }
    }
    let sinks = subtopologies.iter().map(|it| &*it.repartition_sink_topics);
    let mut sinks: Vec<&[String]> = sinks.collect();
    let mut origins: Vec<(i32, &str)> = counts.iter().map(|(name, it)| (*it, *name)).collect();
    origins.sort_unstable();
    while let Some((count, name)) = origins.pop() {
        for reader in readers.remove(name).into_iter().flatten() {
            // Taking the sinks keeps a smaller count from passing through this subtopology later.
            for sink in mem::take(&mut sinks[reader]) {
                if !counts.contains_key(&**sink) {
                    counts.insert(sink, count);
                    origins.push((count, sink));
                }
            }
        }
    }
}

/// Gives the topics of each copartition group the same partition count. Fails if their fixed counts differ.
fn copartition<'a>(
    subtopology: &'a group::Subtopology,
    internal: &HashMap<&str, &TopicInfo>,
    counts: &mut HashMap<&'a str, i32>,
) -> Result<(), String> {
    for joined in &subtopology.copartition_groups {
        let at = |index: &i16| usize::try_from(*index).ok();
        let external = joined.source_topics.iter().filter_map(|index| {
            let name = subtopology.source_topics.get(at(index)?)?;
            Some(&**name)
        });
        let repartition = joined.repartition_source_topics.iter().filter_map(|index| {
            let topic = subtopology.repartition_source_topics.get(at(index)?)?;
            Some(&*topic.name)
        });
        let names: BTreeSet<&str> = external.chain(repartition).collect();
        let is_fixed = |name: &&&str| internal.get(**name).is_none_or(|it| 0 < it.partitions);
        let count = |name: &&str| counts.get(*name).copied().unwrap_or(0);
        let fixed: BTreeSet<i32> = names.iter().filter(is_fixed).map(&count).collect();
        if 1 < fixed.len() {
            let shown = names.iter().map(|name| format!("{name}={}", count(name)));
            let shown: Vec<String> = shown.collect();
            return Err(format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                shown.join(", ")
            ));
        }
        let largest = names.iter().map(count).max();
        let Some(common) = fixed.first().copied().or(largest) else {
            continue;
        };
        for name in names {
            counts.insert(name, common);
        }
    }
    Ok(())
}

fn new_topic(topic: &TopicInfo, partition_count: i32) -> NewTopic {
    let configs = topic.topic_configs.iter();
    NewTopic {
        name: topic.name.clone(),
        partition_count,
        replication_factor: match topic.replication_factor {
            0 => -1,
            factor => factor,
        },
        assignments: Vec::new(),
        configs: configs.map(|config| (config.key.clone(), Some(config.value.clone()))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::group::{self, CopartitionGroup, KeyValue};

    use super::*;

    fn info(name: &str, partitions: i32) -> TopicInfo {
        TopicInfo {
            name: name.to_owned(),
            partitions,
            replication_factor: 0,
            topic_configs: vec![KeyValue {
                key: "cleanup.policy".to_owned(),
                value: "delete".to_owned(),
            }],
        }
    }

    /// `0: in r*4 > s / c` reads `in` and the repartition topic `r` of 4 partitions, writes to `s`, and keeps `c`. Its
    /// sources are copartitioned if a `+` follows the number.
    fn parse(text: &str) -> Vec<group::Subtopology> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let subtopologies = lines.map(|line| {
            let (id, rest) = line.split_once(": ").expect("an id");
            let (rest, changelogs) = rest.split_once(" / ").unwrap_or((rest, ""));
            let (reads, writes) = rest.split_once(" > ").unwrap_or((rest, ""));
            let mut subtopology = group::Subtopology {
                subtopology_id: id.trim_end_matches('+').to_owned(),
                ..group::Subtopology::default()
            };
            for name in reads.split(' ') {
                match name.split_once('*') {
                    Some((name, count)) => {
                        let count = count.parse().unwrap_or(0);
                        let topics = &mut subtopology.repartition_source_topics;
                        topics.push(info(name, count));
                    }
                    None => subtopology.source_topics.push(name.to_owned()),
                }
            }
            let names = |text: &str| -> Vec<String> {
                text.split_whitespace().map(str::to_owned).collect()
            };
            subtopology.repartition_sink_topics = names(writes);
            let changelogs = names(changelogs);
            subtopology.state_changelog_topics =
                changelogs.iter().map(|name| info(name, 0)).collect();
            if id.ends_with('+') {
                let all = |count: usize| (0..i16::try_from(count).expect("few")).collect();
                subtopology.copartition_groups = vec![CopartitionGroup {
                    source_topics: all(subtopology.source_topics.len()),
                    source_topic_regex: Vec::new(),
                    repartition_source_topics: all(subtopology.repartition_source_topics.len()),
                }];
            }
            subtopology
        });
        subtopologies.collect()
    }

    /// `there` is `name=count ...`. The result is `id=tasks ...`, or the problem and `name=count ...` to create.
    #[track_caller]
    fn check(topology: &str, there: &str, want: &str) {
        let there: HashMap<&str, i32> = there
            .split_whitespace()
            .map(|it| it.split_once('=').expect("a count"))
            .map(|(name, count)| (name, count.parse().expect("a number")))
            .collect();
        let found = match lay_out(&parse(topology), &|name| there.get(name).copied()) {
            Ok(found) => {
                let found = found.iter();
                let found = found.map(|(id, it)| format!("{id}={}", it.task_count));
                found.collect::<Vec<_>>().join(" ")
            }
            Err(problem) => {
                let missing = problem.missing.iter();
                let missing =
                    missing.map(|topic| format!(" {}={}", topic.name, topic.partition_count));
                format!("{:?}{}", problem.status, missing.collect::<String>())
            }
        };
        assert_eq!(found, want);
    }

    #[test]
    fn tasks_are_as_many_as_the_largest_source_has_partitions() {
        check("0: a b", "a=2 b=5", "0=5");
        check("0: a b", "a=2", "MissingSourceTopics");
    }

    #[test]
    fn repartition_topics_follow_their_upstream_topics_and_changelogs_the_tasks() {
        let words = "0: lines > r
                     1: r* / counts";
        check(words, "lines=3", "MissingInternalTopics counts=3 r=3");
        check(words, "lines=3 r=3 counts=3", "0=3 1=3");
        check(words, "lines=3 r=2", "IncorrectlyPartitionedTopics");
        let chain = "0: a > r
                     1: b r* > s
                     2: s* > t
                     3: t*9 > u
                     4: u*";
        check(chain, "a=2 b=7", "MissingInternalTopics r=2 s=7 t=9 u=9");
        check("0: r* > r", "", "IncorrectlyPartitionedTopics");
    }

    #[test]
    fn joined_topics_have_equally_many_partitions() {
        check("0+: a b", "a=2 b=3", "IncorrectlyPartitionedTopics");
        let joined = "0: a > r
                      1+: b r*";
        check(joined, "a=2 b=3", "MissingInternalTopics r=3");
        let fixed = "0: a > r
                     1+: b r*4";
        check(fixed, "a=2 b=3", "IncorrectlyPartitionedTopics");
        let both = "0: a > r
                    1: b > s
                    2+: r* s*";
        // `r` and `s` alone decide, and the larger one wins.
        check(both, "a=2 b=3", "MissingInternalTopics r=3 s=3");
    }

    #[test]
    fn a_topology_reads_only_so_many_partitions() {
        let refused = "IncorrectlyPartitionedTopics";
        check("0: a\n1: a", "a=50000", "0=50000 1=50000");
        check("0: a\n1: a", "a=50001", refused);
        check("0: a b", "a=50001 b=50000", refused);
        check("0: r*2147483647\n1: s*2147483647", "", refused);
    }
}

//! The topics and leaders of a source, and how they relate to the topics here (pure).

use std::collections::BTreeMap;

use client::{BrokerError, PartitionLeader};
use cluster::{
    ClusterImage, PartitionKey,
    mirrors::{CopyMark, Mirror},
};
use controller::decisions::mirrors::{MirrorChange, PARTITIONS_MAX};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::{
    error::ErrorCode,
    topic_name::{self, OFFSETS},
};
use uuid::Uuid;

use super::permissions::denied_names;

/// The most partitions that are kept in memory. It exceeds a mirror's limit, so that the controller is the one to explain that.
const KNOWN_PARTITIONS_MAX: usize = 5 * PARTITIONS_MAX;

/// The joint knowledge of a source's brokers about the topics that a mirror wants.
#[derive(Debug, Default)]
pub(super) struct SourceTopology {
    topics: BTreeMap<String, LedTopic>,
    /// The topics that were requested by name and may exist, but that a broker has not described.
    refusals: BTreeMap<String, ErrorCode>,
    partition_count: usize,
    pub(super) offsets_topic: OffsetsTopic,
    /// The error of a live broker that has not responded. That broker may know later leaders.
    pub(super) silence: Option<String>,
}

/// The source's `__consumer_offsets`, as far as the mirror's user can see it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum OffsetsTopic {
    /// No group has used the source yet, or the source keeps its groups in another way.
    #[default]
    Absent,
    Hidden,
    Visible(TopicSet),
}

/// Topics of the source, by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TopicSet {
    pub(super) topics: BTreeMap<String, LedTopic>,
}

/// A topic with the leaders that its partitions have at the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LedTopic {
    /// The id in the keys of the topic's partitions. For a topic that is being copied, it is the id of the copy.
    pub(super) id: Uuid,
    /// The leaders, by the index of their partition.
    pub(super) leaders: Vec<PartitionLeader>,
}

/// The differences between a source and this cluster.
#[derive(Debug, Default)]
pub(super) struct TopicDifferences {
    /// The topics that are being copied, with the partitions that exist on both sides.
    pub(super) copies: TopicSet,
    /// The source has deleted these topics. They take no part in a round, or one deletion would freeze the offsets of all groups.
    pub(super) deleted: Vec<String>,
    /// The topics that this cluster lacks, with the source's ids.
    pub(super) missing: BTreeMap<String, LedTopic>,
    /// The changes that add partitions, each with the name of its topic.
    pub(super) growths: Vec<(String, MirrorChange)>,
    /// A difference that the mirror cannot remove.
    pub(super) obstacle: Option<String>,
}

impl SourceTopology {
    /// Adds one broker's response. The highest leader epoch counts, because a replaced leader would report an old high watermark.
    ///
    /// Returns the number of unwanted topics and partitions in the response.
    pub(super) fn merge(
        &mut self,
        topics: &[MetadataResponseTopic],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<usize, String> {
        let too_many =
            || format!("The source has more than {KNOWN_PARTITIONS_MAX} partitions that match.");
        let mut unwanted_count = 0;
        for topic in topics {
            let name = topic.name.as_ref().map_or("", |it| it.as_str());
            if !is_wanted(name) {
                unwanted_count += 1 + topic.partitions.len();
                continue;
            }
            if topic.partitions.is_empty() {
                let code = ErrorCode::try_from_code(topic.error_code)
                    .unwrap_or(ErrorCode::LeaderNotAvailable);
                if code != ErrorCode::UnknownTopicOrPartition {
                    self.refusals.insert(name.to_owned(), code);
                }
                continue;
            }
            let new = || LedTopic { id: topic.topic_id, leaders: Vec::new() };
            let known = self.topics.entry(name.to_owned()).or_insert_with(new);
            if known.id != topic.topic_id {
                return Err(format!("The brokers of the source disagree about the id of {name}."));
            }
            for partition in &topic.partitions {
                let index = usize::try_from(partition.partition_index).map_err(|_| too_many())?;
                if known.leaders.len() <= index {
                    self.partition_count += index + 1 - known.leaders.len();
                    if KNOWN_PARTITIONS_MAX < self.partition_count {
                        return Err(too_many());
                    }
                    known.leaders.resize(index + 1, PartitionLeader { epoch: -1, id: -1 });
                }
                let leader =
                    PartitionLeader { epoch: partition.leader_epoch, id: partition.leader_id.0 };
                known.leaders[index] = known.leaders[index].max(leader);
            }
        }
        Ok(unwanted_count)
    }

    pub(super) fn has(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Sets `__consumer_offsets` apart from the other topics, once all responses are merged. Returns whether the source hides it.
    pub(super) fn settle_offsets_topic(&mut self, was_hidden: bool) -> bool {
        let is_hidden = self.refusals.remove(OFFSETS).is_some() || was_hidden;
        self.offsets_topic = match self.topics.remove_entry(OFFSETS) {
            Some(entry) => OffsetsTopic::Visible(TopicSet { topics: [entry].into() }),
            None if is_hidden => OffsetsTopic::Hidden,
            None => OffsetsTopic::Absent,
        };
        self.offsets_topic == OffsetsTopic::Hidden
    }

    /// # Errors
    /// If the source has none of the topics that are being copied. It may then be another cluster.
    pub(super) fn compare(
        &self,
        mirror: &Mirror,
        image: &ClusterImage,
    ) -> Result<TopicDifferences, String> {
        let mut refusals = self.refusals.iter();
        let refusal = refusals.find(|(name, _)| !self.has(name) && is_wanted(name, mirror, image));
        let refusal = refusal.map(|(name, &code)| match code {
            ErrorCode::TopicAuthorizationFailed => denied_names("topic", [name]),
            _ => format!(
                "The source cannot describe {name}: {}",
                BrokerError { code, message: None }
            ),
        });
        let mut differences =
            TopicDifferences { obstacle: refusal.clone(), ..TopicDifferences::default() };
        for (name, theirs) in self.topics.iter().filter(|(name, _)| is_wanted(name, mirror, image))
        {
            if let Err(why) = differences.add(name, theirs, mirror, image) {
                differences.obstacle.get_or_insert(why);
            }
        }
        let mut copied =
            image.mirrored_topics(&mirror.name).filter(|it| it.is_mirroring()).peekable();
        if let Some(entry) = copied.peek().filter(|_| differences.copies.topics.is_empty()) {
            return Err(refusal.unwrap_or_else(|| format!(
                "The source has none of the topics that are being copied, such as {}. They were deleted or created again, or this is \
                 another cluster.",
                entry.name
            )));
        }
        differences.deleted =
            copied.filter(|it| !self.has(&it.name)).map(|it| it.name.clone()).collect();
        Ok(differences)
    }
}

/// Whether the mirror copies the source's topic of this name, or is to. A stopped topic stays out until a start takes it over.
pub(super) fn is_wanted(name: &str, mirror: &Mirror, image: &ClusterImage) -> bool {
    let entry = image.topic(name).and_then(|it| image.mirrored_topic(it.id));
    match entry.filter(|it| it.mirror == mirror.name) {
        Some(entry) => entry.is_mirroring(),
        None => topic_name::check(name).is_ok() && mirror.selects(name),
    }
}

impl TopicDifferences {
    fn add(
        &mut self,
        name: &str,
        theirs: &LedTopic,
        mirror: &Mirror,
        image: &ClusterImage,
    ) -> Result<(), String> {
        if theirs.id.is_nil() {
            return Err(format!(
                "{name} has no topic id at the source, which needs inter.broker.protocol.version 2.8 or later."
            ));
        }
        let Some(ours) = image.topic(name) else {
            self.missing.insert(name.to_owned(), theirs.clone());
            return Ok(());
        };
        let Some(entry) = image.mirrored_topic(ours.id).filter(|it| it.mirror == mirror.name)
        else {
            return Err(format!(
                "The name {name} is taken here. Exclude it, start it with --take-over, or save its records and delete it."
            ));
        };
        if entry.source_topic_id != theirs.id {
            return Err(format!(
                "The source has created {name} again. Stop the copy, save its records if they are needed, delete it, and start it."
            ));
        }
        if ours.partitions.len() < theirs.leaders.len() {
            let partition_count = theirs.partition_count();
            self.growths
                .push((name.to_owned(), MirrorChange::Grow { topic_id: ours.id, partition_count }));
        }
        let leaders = theirs.leaders.iter().take(ours.partitions.len()).copied().collect();
        self.copies.topics.insert(name.to_owned(), LedTopic { id: ours.id, leaders });
        if theirs.leaders.len() < ours.partitions.len() {
            return Err(format!("{name} has fewer partitions at the source than here."));
        }
        Ok(())
    }

    /// Whether this cluster has all topics and partitions of the source.
    pub(super) fn lacks_nothing(&self) -> bool {
        self.missing.is_empty() && self.growths.is_empty()
    }
}

impl LedTopic {
    pub(super) fn partition_count(&self) -> i32 {
        i32::try_from(self.leaders.len()).unwrap_or(i32::MAX)
    }

    /// Returns the id of the broker that leads partition 0, or -1.
    pub(super) fn first_leader(&self) -> i32 {
        self.leaders.first().map_or(-1, |it| it.id)
    }
}

impl TopicSet {
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, PartitionKey, PartitionLeader)> {
        self.topics.iter().flat_map(|(name, topic)| {
            let leaders = topic.leaders.iter().zip(0..);
            leaders.map(move |(leader, index)| (name.as_str(), (topic.id, index), *leader))
        })
    }

    /// Returns the key of a partition that the source has named, if the set has that partition.
    pub(super) fn key(&self, topic: &str, index: i32) -> Option<PartitionKey> {
        let topic = self.topics.get(topic)?;
        (usize::try_from(index).ok()? < topic.leaders.len()).then_some((topic.id, index))
    }

    pub(super) fn has_same_partitions(&self, other: &Self) -> bool {
        self.partitions().map(|it| it.1).eq(other.partitions().map(|it| it.1))
    }

    /// Fails if a topic has been stopped or deleted here, or if a partition has failed.
    pub(super) fn check_still_copied(&self, image: &ClusterImage) -> Result<(), String> {
        for (name, topic) in &self.topics {
            let entry = image.mirroring_topic(name).filter(|it| it.topic_id == topic.id);
            for (index, mark) in &entry.ok_or_else(|| format!("{name} has been stopped."))?.marks {
                if let CopyMark::Failed(why) = mark {
                    return Err(format!("{name}-{index} has failed: {why}"));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use cluster::mirrors::{MirrorEntry, MirrorPattern, MirrorRule, MirrorState, MirroredTopic};
    use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
    use protocol::records::metadata::{MetadataRecord, PartitionRecord, TopicRecord};

    use super::*;

    const MIRRORING: Option<MirrorState> = Some(MirrorState::Mirroring);
    const STOPPED: Option<MirrorState> =
        Some(MirrorState::Stopped { leader_epoch: 1, partition_count: 1, at_ms: 0 });

    fn mirror() -> Mirror {
        let rules = vec![MirrorRule::Start(MirrorPattern::new(".*", Some("private")).unwrap())];
        Mirror { name: "m".to_owned(), rules, ..Mirror::default() }
    }

    /// Topics with one partition. The first is a copy of the source's topic 1, the second of its topic 2, and so on.
    fn image(topics: &[(&str, Option<MirrorState>)]) -> ClusterImage {
        let mut records = Vec::new();
        for ((name, state), number) in topics.iter().zip(1..) {
            let topic_id = Uuid::from_u128(100 + number);
            records.push(MetadataRecord::Topic(TopicRecord { name: (*name).to_owned(), topic_id }));
            records.push(MetadataRecord::Partition(PartitionRecord {
                topic_id,
                ..PartitionRecord::default()
            }));
            let entry = state.map(|state| MirroredTopic {
                topic_id,
                name: (*name).to_owned(),
                mirror: "m".to_owned(),
                source_topic_id: Uuid::from_u128(number),
                started_at_ms: 0,
                complete_at_ms: 0,
                takeover_epoch: None,
                state,
                marks: BTreeMap::new(),
            });
            records.extend(entry.map(|it| MetadataRecord::from(MirrorEntry::Topic(&it))));
            records.extend(
                state.map(|state| MetadataRecord::from(MirrorEntry::State { topic_id, state })),
            );
        }
        let mut image = ClusterImage::empty("tests");
        for (record, offset) in records.iter().zip(0..) {
            image.replay(offset, record).unwrap();
        }
        image
    }

    /// A partition is its index, its leader epoch and its leader.
    fn topic(name: &str, id: u128, partitions: &[(i32, i32, i32)]) -> MetadataResponseTopic {
        let partitions = partitions.iter().map(|&(index, epoch, leader)| {
            let partition = MetadataResponsePartition::default().with_partition_index(index);
            partition.with_leader_epoch(epoch).with_leader_id(leader.into())
        });
        MetadataResponseTopic::default()
            .with_name(Some(client::topic_name(name)))
            .with_topic_id(Uuid::from_u128(id))
            .with_partitions(partitions.collect())
    }

    fn compared(
        image: &ClusterImage,
        topics: &[MetadataResponseTopic],
    ) -> Result<TopicDifferences, String> {
        let mut topology = SourceTopology::default();
        topology.merge(topics, |name| is_wanted(name, &mirror(), image))?;
        topology.compare(&mirror(), image)
    }

    #[test]
    fn the_highest_epoch_counts_and_so_does_a_partition_that_one_broker_knows() {
        let told = [
            topic("a", 1, &[(0, 4, 3)]),
            topic("a", 1, &[(0, 5, 1), (1, 0, 2)]),
            topic("a", 1, &[(0, 4, 3)]),
        ];
        let differences = compared(&image(&[("a", MIRRORING)]), &told).unwrap();
        assert_eq!(differences.copies.topics["a"].leaders, [PartitionLeader { epoch: 5, id: 1 }]);
        assert!(matches!(
            differences.growths[..],
            [(_, MirrorChange::Grow { partition_count: 2, .. })]
        ));
    }

    #[test]
    fn only_a_selected_topic_that_was_never_stopped_is_missing() {
        let told = ["stopped", "private", "__consumer_offsets", "no/name", "new"]
            .map(|it| topic(it, 1, &[(0, 0, 1)]));
        let differences = compared(&image(&[("stopped", STOPPED)]), &told).unwrap();
        assert_eq!(Vec::from_iter(differences.missing.keys()), ["new"]);
        assert_eq!(differences.obstacle, None);
    }

    #[test]
    fn a_taken_or_reused_name_is_an_obstacle_and_a_deletion_is_none() {
        let image = image(&[("a", MIRRORING), ("b", MIRRORING), ("own", None)]);
        let beside_a = |name, id| {
            compared(&image, &[topic("a", 1, &[(0, 0, 1)]), topic(name, id, &[(0, 0, 1)])]).unwrap()
        };
        assert!(beside_a("own", 3).obstacle.unwrap().contains("is taken here"));
        assert!(beside_a("b", 9).obstacle.unwrap().contains("created b again"));
        assert!(beside_a("b", 0).obstacle.unwrap().contains("no topic id"));
        let without_b = beside_a("a", 1);
        assert_eq!((without_b.obstacle, without_b.deleted), (None, vec!["b".to_owned()]));
    }

    #[test]
    fn nothing_is_copied_from_a_cluster_that_has_none_of_the_topics() {
        let told = [topic("a", 7, &[(0, 0, 1)]), topic("new", 8, &[(0, 0, 1)])];
        assert!(
            compared(&image(&[("a", MIRRORING)]), &told).unwrap_err().contains("another cluster")
        );
    }

    #[test]
    fn a_topic_that_the_source_refuses_by_name_is_an_obstacle_and_an_unknown_one_is_none() {
        let image = image(&[("a", MIRRORING)]);
        let obstacle = |code: ErrorCode| {
            let told =
                [topic("a", 1, &[(0, 0, 1)]), topic("b", 0, &[]).with_error_code(code.code())];
            compared(&image, &told).unwrap().obstacle
        };
        assert!(
            obstacle(ErrorCode::TopicAuthorizationFailed)
                .unwrap()
                .contains("DESCRIBE on the topic b")
        );
        assert_eq!(obstacle(ErrorCode::UnknownTopicOrPartition), None);
    }

    #[test]
    fn an_absurd_partition_index_allocates_nothing() {
        for index in [-1, i32::MAX] {
            assert!(compared(&image(&[]), &[topic("a", 1, &[(index, 0, 1)])]).is_err());
        }
    }
}
